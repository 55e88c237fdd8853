import type { Message } from '../../base/message/message.ts'
import type { Refusal } from '../../base/message/reason.ts'
import { noCapacity } from '../../base/message/remedies.ts'
import { shownAddress } from '../../destinations/address.ts'
import { HostedDestination } from '../../destinations/hosted-destination.ts'
import type { LogPacking } from '../../destinations/log/packing.ts'
import { wrap } from '../../destinations/partitions/envelope.ts'
import type { CapacityParts } from './capacity.ts'

type LagParts = Pick<CapacityParts, 'tree' | 'furtherCopies' | 'partitionRoutes'>

interface LaggingLog {
  readonly address: string
  readonly packing: LogPacking
}

/** For producers inside the broker, which have no connection that a log could pause. */
export class LaggingLogs {
  readonly #parts: LagParts
  readonly #isPacking: () => boolean

  constructor(parts: LagParts, isPacking: () => boolean) {
    this.#parts = parts
    this.#isPacking = isPacking
  }

  /** @param from the state of a recipient's packing from which the message is refused */
  refusal(message: Message, from: 'lags' | 'isOverrun'): Refusal | undefined {
    const log = this.#find(message, from)
    return log && noCapacity(`${shownAddress(log.address)} is receiving messages faster than it can store them`)
  }

  /** Resolves when a recipient of the message no longer lags. Undefined: none does. */
  pause(message: Message): Promise<void> | undefined {
    const log = this.#find(message, 'lags')
    return log && new Promise((release) => log.packing.pause({ hold() {}, release }))
  }

  #find(message: Message, state: 'lags' | 'isOverrun'): LaggingLog | undefined {
    if (!this.#isPacking()) return undefined
    for (const { address, destination } of this.#recipientsOf(message))
      for (const { packing } of destination.logs) if (packing[state]) return { address, packing }
    return undefined
  }

  *#recipientsOf(message: Message): Iterable<HostedDestination> {
    const { tree, furtherCopies, partitionRoutes } = this.#parts
    for (const copy of [message, ...furtherCopies.of(message).map((further) => further.message)]) {
      const wrapped = partitionRoutes.targetsOf(copy)?.map((target) => wrap(copy, target)) ?? []
      for (const { topic } of [copy, ...wrapped])
        for (const { subscriber } of tree.match(topic).deliveries)
          if (subscriber instanceof HostedDestination) yield subscriber
    }
  }
}
