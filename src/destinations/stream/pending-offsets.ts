import {
  array,
  number,
  objectWith,
  type ObjectWith,
  string,
  tuple,
  type TypeOf,
} from '../../coordination/port/wire/shapes.ts'

/** An offset that becomes the position of its group if its transaction commits. */
export type PendingOffset = ObjectWith<typeof pendingOffsetFields>
export const pendingOffsetFields = {
  transaction: objectWith({ owner: string, id: string, producerId: number, epoch: number, number }),
  offset: number,
  metadata: string,
}

/** What Kafka's transactions store with the position of a group. A reset, or a commit without a transaction, removes it. */
export type TransactionOffsets = TypeOf<typeof transactionOffsetsShape>
export const transactionOffsetsShape = objectWith({
  /** The epoch of the group that has sent the last pending offset. */
  epoch: number,
  /** In the order of their arrival. */
  pending: array(objectWith(pendingOffsetFields)),
  /** The last ended transaction of the most recent producers, so that a delayed call does not add its offset again. */
  ended: array(tuple<[producerId: number, number: number]>(number, number)),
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
