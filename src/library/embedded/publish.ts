import { errorOf } from '../../base/message/reason.ts'
import { type Broker, closedError } from '../../broker/broker.ts'
import type { AckRecipient } from '../../clients/connections/ack-gate.ts'
import { fullStore } from '../../store/port.ts'
import { ownMessageOf, type PublishOptions } from '../client/publish-options.ts'

/** Publishes messages whose callers wait for the disk. */
export class ConfirmedPublisher {
  readonly #broker: Broker
  readonly #rejects = new Set<(error: Error) => void>()
  #ended: Error | undefined = undefined

  constructor(broker: Broker) {
    this.#broker = broker
  }

  publish(options: PublishOptions): Promise<void> {
    const { gate, store } = this.#broker.parts
    return new Promise((resolve, reject) => {
      const lsn = this.#ended ?? this.#broker.submitOwn(ownMessageOf(options, 1), true)
      if (lsn instanceof Error) return reject(lsn)
      const settle = (error?: Error): void => {
        this.#rejects.delete(settle)
        recipient.state = 'closed'
        if (error) reject(error)
        else resolve()
      }
      const recipient: Recipient = { state: 'connected', heldAcks: 0, heldSyncs: 0, fail: settle }
      const confirm = (): void => settle()
      confirm.refuse = (): void => settle(errorOf(fullStore(store), 'MQTT-4.3.2'))
      this.#rejects.add(settle)
      gate.sendWhenDurable(recipient, lsn, confirm, 0, 0, store.highestDurability)
    })
  }

  /** The store is closed, or has failed with this error. */
  end(error: Error = closedError()): void {
    this.#ended ??= error
    for (const reject of this.#rejects) reject(error)
  }
}

type Recipient = { -readonly [Name in keyof AckRecipient]: AckRecipient[Name] }
