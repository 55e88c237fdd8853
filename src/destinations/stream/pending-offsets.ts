import { array, number, object, type Shape, string, tuple } from '../../coordination/port/wire/shapes.ts'

/** An offset that becomes the position of its group if its transaction commits. */
export interface PendingOffset {
  readonly transaction: {
    readonly owner: string
    readonly id: string
    readonly producerId: number
    readonly epoch: number
    readonly number: number
  }
  readonly offset: number
  readonly metadata: string
}

/** What Kafka's transactions store with the position of a group. A reset, or a commit without a transaction, removes it. */
export interface TransactionOffsets {
  /** The epoch of the group that has sent the last pending offset. */
  readonly epoch: number
  /** In the order of their arrival. */
  readonly pending: readonly PendingOffset[]
  /** The last ended transaction of the most recent producers, so that a delayed call does not add its offset again. */
  readonly ended: readonly (readonly [producerId: number, number: number])[]
}

export const pendingTransactionShape: Shape<PendingOffset['transaction']> = object({
  owner: string,
  id: string,
  producerId: number,
  epoch: number,
  number,
})

export const transactionOffsetsShape: Shape<TransactionOffsets> = object<TransactionOffsets>({
  epoch: number,
  pending: array(object<PendingOffset>({ transaction: pendingTransactionShape, offset: number, metadata: string })),
  ended: array(tuple<[number, number]>(number, number)),
})

/** The estimated memory of a pending offset, without its texts. */
const pendingBytes = 300

/** The memory that a commit adds to its position. */
export function sizeOfCommit(commit: { metadata: string; transactions?: TransactionOffsets | undefined }): number {
  const pending = commit.transactions?.pending ?? []
  return pending.reduce((sum, one) => sum + sizeOfPending(one), 2 * commit.metadata.length)
}

export function sizeOfPending({ transaction, metadata }: PendingOffset): number {
  return pendingBytes + 2 * (transaction.id.length + metadata.length)
}
