import type { StreamReader } from '../../../destinations/stream/reader.ts'
import type { MessageStream } from '../../../destinations/stream/stream.ts'
import type { PendingOffset, TransactionOffsets } from '../../../destinations/stream/pending-offsets.ts'
import type { CopiedStreams } from './copied-streams.ts'
import { applyCommit, pendingOf } from './group-positions.ts'

type TransactionName = PendingOffset['transaction']

/** Each change writes the whole position. Usually one producer uses it, and two after a rebalance. */
const maxPending = 32
const maxEnded = 4

/** Replaces an earlier offset of the same transaction. Undefined: the transaction has ended here, or too many are open. */
export function withPending(
  known: TransactionOffsets | undefined,
  added: PendingOffset,
  epoch: number,
): TransactionOffsets | undefined {
  const { pending = [], ended = [] } = known ?? {}
  const { transaction } = added
  const hasEnded = ended.some(([id, number]) => id === transaction.producerId && number >= transaction.number)
  const others = pending.filter((one) => !isOf(one, transaction))
  return hasEnded || others.length >= maxPending ? undefined : { epoch, pending: [...others, added], ended }
}

/** Ends transactions in the positions of the groups of this node. That needs no space, and takes no offset of the stream. */
export class PendingOffsets {
  readonly #copied: CopiedStreams

  constructor(copied: CopiedStreams) {
    this.#copied = copied
  }

  *pending(stream: MessageStream): Iterable<TransactionName> {
    for (const reader of stream.readers) for (const { transaction } of pendingOf(reader)) yield transaction
  }

  /** A repetition changes nothing. The caller waits until the stream is recorded. */
  end(stream: MessageStream, transaction: TransactionName, commits: boolean): void {
    for (const reader of stream.readers) {
      const at = pendingOf(reader).findIndex((one) => isOf(one, transaction))
      if (at >= 0) this.#endIn(stream, reader, at, commits)
    }
  }

  /** The epoch of the group may have grown meanwhile, but its new members wait for this outcome. */
  #endIn(stream: MessageStream, reader: StreamReader, at: number, commits: boolean): void {
    const commit = reader.commit!
    const { epoch, pending, ended } = commit.transactions!
    const { transaction, offset, metadata } = pending[at]!
    const ofOthers = ended.filter(([id]) => id !== transaction.producerId).slice(1 - maxEnded)
    const transactions: TransactionOffsets = {
      epoch,
      // As in Kafka, the offset that has arrived last wins, in whatever order the transactions commit.
      pending: commits ? pending.slice(at + 1) : pending.toSpliced(at, 1),
      ended: [...ofOthers, [transaction.producerId, transaction.number]],
    }
    if (commits) {
      applyCommit(stream, reader, offset, { epoch: commit.epoch, metadata, transactions })
      // The row of a reset also wins over an earlier commit that a node has stored in place of this one, and has not sent yet.
      reader.copyId = undefined
      this.#copied.write(stream, reader.group!)
    } else stream.setCommit(reader, { ...commit, transactions })
    reader.save()
  }
}

function isOf({ transaction }: PendingOffset, { owner, producerId, number }: TransactionName): boolean {
  return transaction.producerId === producerId && transaction.number === number && transaction.owner === owner
}
