import type { Broker } from '../../../broker/broker.ts'
import { checkClient, type Client } from '../../../clients/connections/client.ts'
import { whyFull } from '../../../store/port.ts'

/** A protocol that can tell its client why messages wait has `blocked`. Undefined: they no longer do. */
type Publisher = Client & { blocked?(why: string | undefined): void }

/** The connections that have published while the disk or the memory is full. Those of AMQP get `connection.blocked`. */
export class BlockedPublishers {
  readonly #broker: Broker
  /** With what a held connection does first when it continues. */
  readonly #blocked = new Map<Publisher, (() => void) | undefined>()

  constructor(broker: Broker) {
    this.#broker = broker
  }

  get isActive(): boolean {
    const { store, memory } = this.#broker.parts
    return store.full || memory.slowsPublishers
  }

  /**
   * Tells a publisher of the shortage, and holds it until that is over. A connection that also consumes is not held, because its
   * acknowledgements make space. Its messages are refused or slowed like those of other protocols.
   * @returns false: it is not held, and `resume` is not called
   */
  hold(client: Publisher, resume: () => void): boolean {
    const { parts, consuming } = this.#broker
    client.blocked?.(parts.store.full ? whyFull(parts.store) : 'the broker is low on memory')
    const { feeds, cancelled } = consuming.port.feedsOf(client)
    const isHeld = feeds.size + cancelled.size === 0 && !client.ended
    this.#blocked.set(client, isHeld ? resume : undefined)
    if (isHeld) client.hold()
    return isHeld
  }

  tick(): void {
    if (this.#blocked.size === 0) return
    for (const [client, resume] of [...this.#blocked]) {
      // A client that has gone must not keep its memory and its exclusive queues.
      if (this.isActive && !client.ended) continue
      this.#blocked.delete(client)
      client.blocked?.(undefined)
      if (resume === undefined) continue
      checkClient(client, resume)
      client.release()
    }
  }

  closed(client: Publisher): void {
    this.#blocked.delete(client)
  }
}
