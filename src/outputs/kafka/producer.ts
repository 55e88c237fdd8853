/** Above all that a producer uses itself. */
export const fencingEpoch = 2 ** 15 - 2

export interface BatchNumbers {
  readonly producerId: bigint
  readonly producerEpoch: number
  readonly sequence: number
}

export interface NumberedBatch extends BatchNumbers {
  answered(isConfirmed: boolean): void
}

/**
 * Numbers the batches of an idempotent producer. After a failure, the partition gets a higher epoch (KIP-360), so the broker refuses
 * a request that has timed out and would be stored behind newer records.
 */
export class IdempotentProducer {
  /** A new id is needed. */
  isSpent = false
  /** A batch was confirmed, so the server has idempotent writes. */
  hasWritten = false
  /** The partitions for which a request without an answer may still arrive. */
  readonly unsettled = new Set<number>()
  readonly #next = new Map<number, { epoch: number; sequence: number }>()

  constructor(readonly id: bigint) {}

  /** The batch counts as failed until `answered` is called, because the sink may be closed and opened before the answer. */
  number(partition: number, count: number): NumberedBatch {
    const { epoch, sequence } = this.#next.get(partition) ?? { epoch: 0, sequence: 0 }
    this.isSpent ||= epoch >= fencingEpoch
    if (this.isSpent) throw new Error('the producer needs a new id')
    const afterFailure = { epoch: epoch + 1, sequence: 0 }
    this.#next.set(partition, afterFailure)
    const wasUnsettled = this.unsettled.has(partition)
    this.unsettled.add(partition)
    const answered = (isConfirmed: boolean): void => {
      if (this.#next.get(partition) !== afterFailure) return
      // A refused batch has not raised the epoch, so an earlier request can still be stored.
      if (isConfirmed || !wasUnsettled) this.unsettled.delete(partition)
      if (!isConfirmed) return
      this.hasWritten = true
      this.#next.set(partition, { epoch, sequence: (sequence + count) % 2 ** 31 })
    }
    return { producerId: this.id, producerEpoch: epoch, sequence, answered }
  }
}
