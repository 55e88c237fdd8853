import { dropSeconds } from '../../store/store-time.ts'
import type { MessageLog } from './message-log.ts'
import type { LogEntry } from './tail.ts'

/** The times of a search are monotonic. */
export interface ExpirySearch {
  readonly nowMs: number
  /** `Store.offsetMs`. */
  readonly offsetMs: number
  /** Called for each expired message. */
  expired(entry: LogEntry): void
}

/**
 * Finds the expired messages of a log. The log knows only the second of each expiry, so messages are read once that second has begun.
 * @yields after each message; false: it waits for the disk
 * @returns a time before which no other message expires
 */
export function* findExpired(log: MessageLog, search: ExpirySearch): Generator<boolean, number> {
  let nextMs = Infinity
  const { end, tail } = log
  const { nowMs, offsetMs } = search
  for (let offset = log.seek(0); offset < end; offset = log.seek(offset)) {
    const summary = log.segmentAt(offset)?.summary
    const to = summary?.end ?? offset + 1
    const second = summary?.nextExpiry ?? tail.expiryOf(offset)
    let expiryMs = second === 0 ? Infinity : (second - 1) * 1000 - offsetMs
    if (expiryMs <= nowMs) {
      expiryMs = yield* findIn(log, summary?.first ?? offset, to, search)
      if (summary) summary.nextExpiry = dropSeconds(expiryMs + offsetMs)
    }
    nextMs = Math.min(nextMs, expiryMs)
    offset = to
    yield true
  }
  return nextMs
}

function* findIn(log: MessageLog, from: number, to: number, search: ExpirySearch): Generator<boolean, number> {
  let nextMs = Infinity
  for (let offset = log.seek(from); offset < to; offset = log.seek(offset)) {
    const entry = log.read(offset)
    if (entry !== undefined) {
      const { expiresAtMs } = entry.message
      if (expiresAtMs <= search.nowMs) search.expired(entry)
      if (log.has(offset++)) nextMs = Math.min(nextMs, expiresAtMs)
    }
    yield entry !== undefined
  }
  return nextMs
}
