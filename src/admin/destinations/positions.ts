import { partitionPoint } from '../../base/util/search.ts'
import type { MessageLog } from '../../destinations/log/message-log.ts'

export interface LogPosition {
  readonly log: MessageLog
  readonly priority: number
  readonly offset: number
}

/** The offsets [first, end) of each log, and the direction in which they are read. */
export interface LogRange {
  readonly first: number
  readonly end: number
  readonly newest: boolean
}

/** A gap of up to so many offsets is faster to step through than to search. */
const shortGap = 64

export function cursorAt({ priority = 0, offset }: { priority?: number | undefined; offset: number }): string {
  return `${priority}-${offset}`
}

/** The committed messages from the cursor on, the highest priority first. The logs may change between two of them. */
export function* positions(
  logs: readonly MessageLog[],
  { first, end, newest }: LogRange,
  cursor: string | undefined,
): Generator<LogPosition, void> {
  const [highest = Infinity, start = 0] = cursor?.split('-').map(Number) ?? []
  for (let priority = Math.min(highest, logs.length - 1); priority >= 0; priority--) {
    const log = logs[priority]!
    const from = priority === highest ? start : newest ? Infinity : 0
    const { committed } = log
    let offset = newest
      ? previous(log, Math.min(committed.end, end, from + 1))
      : committed.seek(Math.max(first, from), end)
    while (offset >= first && offset < Math.min(end, committed.end)) {
      yield { log, priority, offset }
      offset = newest ? previous(log, offset) : committed.seek(offset + 1, end)
    }
  }
}

/** How many messages `positions` gives from this one on, or more in a stream with transactions. */
export function countFrom(
  logs: readonly MessageLog[],
  range: LogRange,
  { log, priority, offset }: LogPosition,
): number {
  const [first, end] = range.newest ? [range.first, offset + 1] : [offset, range.end]
  const inLog = log.sizeFrom(first).messages - log.sizeFrom(end).messages
  return logs.slice(0, priority).reduce((sum, { messages }) => sum + messages, inLog)
}

/** Offsets have gaps after a compaction or an expiry, so the messages are counted. */
export function offsetOfLast(log: MessageLog, count: number): number {
  const { hidden, end } = log.committed
  if (hidden.pages > 0 || end < log.end) return offsetOfLastCommitted(log, count)
  let skipped = log.messages - count
  let offset = 0
  for (const { summary } of log.segments) {
    if (summary.messages > skipped) break
    skipped -= summary.messages
    offset = summary.end
  }
  for (; skipped > 0; skipped--) offset = log.seek(offset) + 1
  return offset
}

function offsetOfLastCommitted(log: MessageLog, count: number): number {
  let offset = log.committed.end
  for (let left = count; left > 0 && offset > 0; left--) {
    offset = previous(log, offset)
    const summary = offset < 0 ? undefined : log.segmentAt(offset)?.summary
    // The rest of a segment without removals is counted at once.
    if (summary === undefined || summary.messages < summary.end - summary.first || offset - summary.first >= left)
      continue
    left -= offset - summary.first - log.committed.hidden.count(summary.first, offset)
    offset = summary.first
  }
  return Math.max(0, offset)
}

/** As `previousStored`, for a message that is not hidden. */
function previous(log: MessageLog, end: number): number {
  const { hidden } = log.committed
  let offset = previousStored(log, end)
  while (hidden.has(offset)) offset = previousStored(log, hidden.skip(offset, -1) + 1)
  return offset
}

/** The offset of the last message before `end`, or -1. A log only seeks forwards, so a long gap needs a binary search. */
function previousStored(log: MessageLog, end: number): number {
  for (let offset = end - 1; offset >= Math.max(0, end - shortGap); offset--) if (log.has(offset)) return offset
  return partitionPoint(end, (offset) => log.seek(offset) < end) - 1
}
