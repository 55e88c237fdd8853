import type { Log } from '../base/host.ts'
import type { Lsn } from './port.ts'
import type { WriteAheadLog } from './wal/wal.ts'

/** Counts the recipients in each segment of the log across restarts, and removes the segments that a checkpoint has replaced. */
export class LogSegments {
  /** Since the start of the broker. */
  droppedBytes = 0
  readonly #wal: WriteAheadLog
  readonly #log: Log
  /** By segment: recipients that were written before the log was opened and that `SegmentInfo.countedRecords` lacks. */
  readonly #earlierRecipients: Map<Lsn, number>

  /** @param recovered the recipients that recovery has found, by the first lsn of their segment */
  constructor(wal: WriteAheadLog, recovered: ReadonlyMap<Lsn, number>, log: Log) {
    this.#wal = wal
    this.#log = log
    this.#earlierRecipients = new Map(recovered)
    for (const { first, countedRecords } of wal.segments())
      this.#earlierRecipients.set(first, Math.max(0, this.earlierRecipients(first) - countedRecords))
  }

  /** Recipients that were written to a segment before `SegmentInfo.countedRecords` began to count them. */
  earlierRecipients(first: Lsn): number {
    return this.#earlierRecipients.get(first) ?? 0
  }

  /** All recipients that were written, by the first lsn of their segment. */
  recipients(): Map<Lsn, number> {
    const segments = this.#wal.segments()
    return new Map(segments.map(({ first, countedRecords }) => [first, countedRecords + this.earlierRecipients(first)]))
  }

  /** Removes the segments before `replayFrom` that no queue needs. */
  removeBefore(replayFrom: Lsn): void {
    try {
      this.droppedBytes += this.#wal.dropBefore(replayFrom)
    } catch (error) {
      this.#log.warn({ fault: String(error) }, 'old log segments could not be removed')
    }
    const left = new Set(this.#wal.segments().map(({ first }) => first))
    for (const first of this.#earlierRecipients.keys()) if (!left.has(first)) this.#earlierRecipients.delete(first)
  }
}
