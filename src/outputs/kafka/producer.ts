/** Above all that a producer uses itself. */
export const fencingEpoch = 2 ** 15 - 2

export interface BatchNumbers {
  readonly producerId: bigint
  readonly producerEpoch: number
  readonly sequence: number
}

/**
 * Numbers the batches of an idempotent producer. After a failure, the partition gets a higher epoch (KIP-360), so the broker refuses
 * a request that has timed out and would be stored behind newer records.
 */
export class IdempotentProducer {
  /** A new id is needed. */
  isSpent = false
  readonly id: bigint
  readonly #next = new Map<number, { epoch: number; sequence: number }>()

  constructor(id: bigint) {
    this.id = id
  }

  /** The last request of each partition was confirmed. */
  get isSettled(): boolean {
    return [...this.#next.values()].every(({ sequence }) => sequence > 0)
  }

  /** The batch counts as failed until `confirm` is called, because the sink may be closed and opened before the answer. */
  number(partition: number, count: number): BatchNumbers & { confirm(): void } {
    const { epoch, sequence } = this.#next.get(partition) ?? { epoch: 0, sequence: 0 }
    this.isSpent ||= epoch >= fencingEpoch
    if (this.isSpent) throw new Error('the producer needs a new id')
    const afterFailure = { epoch: epoch + 1, sequence: 0 }
    this.#next.set(partition, afterFailure)
    const confirm = (): void => {
      if (this.#next.get(partition) === afterFailure)
        this.#next.set(partition, { epoch, sequence: (sequence + count) % 2 ** 31 })
    }
    return { producerId: this.id, producerEpoch: epoch, sequence, confirm }
  }
}
