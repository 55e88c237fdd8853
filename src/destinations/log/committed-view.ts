import type { Table } from '../../store/tables/table.ts'
import type { MessageLog } from './message-log.ts'
import { type OffsetPage, OffsetSet } from './offset-set.ts'

/**
 * A log for the readers that get only committed messages. `StreamTransactions` changes it; without transactions it is the whole log.
 *
 *   plain · committed · (marker) · (aborted) · (marker) │ open · plain · committed · (marker)        ( ): hidden
 *                                                    heldFrom
 */
export class CommittedView {
  /** The first offset of the oldest transaction whose marker is not durable. */
  heldFrom = Infinity
  /** The offsets of markers and aborted records. */
  readonly hidden: OffsetSet
  readonly #log: MessageLog

  constructor(log: MessageLog, name: string, pages: Table<OffsetPage>) {
    this.#log = log
    this.hidden = new OffsetSet(pages, `${name}/hidden`)
  }

  /** `MessageLog.end`, unless a transaction holds readers back. Retention may have removed the first records of that. */
  get end(): number {
    return this.heldFrom === Infinity ? this.#log.end : this.#log.seek(this.heldFrom)
  }

  /** The messages before this offset are durable and decided. Kafka calls it the last stable offset. */
  get stableEnd(): number {
    return Math.min(this.#log.durable, this.end)
  }

  /** `stableEnd`, for a reader. See `MessageLog.readableEnd`. */
  readableEnd(): number {
    return Math.min(this.#log.readableEnd(), this.end)
  }

  /** As `MessageLog.seek`, and passes the hidden messages before `end`. */
  seek(from: number, end: number): number {
    let offset = this.#log.seek(from)
    while (offset < end && this.hidden.has(offset)) offset = this.#log.seek(Math.min(end, this.hidden.skip(offset, 1)))
    return offset
  }
}
