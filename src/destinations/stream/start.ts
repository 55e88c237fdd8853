import type { StartTime, StreamStart } from '../consumer.ts'
import type { ArrivalTimes } from '../log/arrival-times.ts'
import { gapAt, restoredOffsets, smallGapOffsets } from '../log/gaps.ts'
import type { OffsetRange } from '../tables.ts'
import type { LogContext, MessageLog } from '../log/message-log.ts'
import { isInYearRange, parseTime } from '../../base/platform/text/parse-time.ts'
import { utc } from '../../base/platform/text/time-zone.ts'

export const startRule = 'earliest, latest, an offset, a Unix time, or a time like 2030-01-31T14:00:00Z'

/** Numbers from here on are times after the year 2001. */
const firstMilliseconds = 1e12
const firstSeconds = 1e9
/** How far the clock of a client may be ahead. */
const aheadMs = 86_400_000

/**
 * The value of the user property `stream-offset`.
 * @param zone of a time that has none
 * @returns undefined if it does not follow `startRule`
 */
export function parseStart(given: string, zone = utc): StreamStart | undefined {
  const text = given.trim().toLowerCase()
  if (text === 'earliest' || text === 'latest') return text
  const offset = /^\d+$/.test(text) ? Number(text) : Infinity
  if (offset < firstMilliseconds || (offset >= restoredOffsets.from && offset < restoredOffsets.to)) return { offset }
  // A small number with a sign or a fraction is more likely a mistake than a time in 1970.
  const time = Number(text) < firstSeconds ? undefined : parseTime(text, zone)
  return time && isInYearRange(time.ms) ? { atMs: time.ms + Math.sign(time.nanos) } : undefined
}

/** Unix seconds look like an offset. They are a time if the stream, which ends at `end`, has not reached that offset. */
export function resolvedStart(start: StreamStart, end: number): StreamStart {
  const isTime = typeof start === 'object' && 'offset' in start && start.offset > end && start.offset >= firstSeconds
  return isTime ? { atMs: parseTime(start.offset)?.ms ?? start.offset * 1000 } : start
}

/** Whether a number is an offset in a gap. Unix seconds in the past are also in a large one, but mean a time. */
export function isLostInRestore(gaps: readonly OffsetRange[], offset: number, wallMs: number): boolean {
  const gap = gapAt(gaps, offset)
  if (gap === undefined) return false
  return gap[1] - gap[0] < smallGapOffsets || offset < firstSeconds || offset * 1000 > wallMs + aheadMs
}

/** As `resolvedStart`, for a log that may have gaps. */
export function startInLog(start: StreamStart, { gaps, end }: MessageLog, wallMs: number): StreamStart {
  const offset = typeof start === 'object' && 'offset' in start ? start.offset : -1
  return resolvedStart(start, gapAt(gaps, offset) && !isLostInRestore(gaps, offset, wallMs) ? 0 : end)
}

/** The offset of a place in a stream. May wait for the disk. */
export function offsetOf(
  { log, arrivals, context }: { log: MessageLog; arrivals: ArrivalTimes; context: LogContext },
  given: StreamStart,
): number {
  const start = startInLog(given, log, context.clock.wall())
  if (typeof start === 'string') return start === 'earliest' ? log.seek(0) : log.committed.end
  return 'offset' in start ? log.seek(start.offset) : arrivals.offsetAt(timeOf(start, context.clock.wall()))
}

/** Allows for the time in which a request travels between nodes. */
const transitMs = 1000

/** The Unix time by the clock of this node. A time that is later than its age allows is from a clock that is ahead of this one. */
function timeOf({ atMs, agoMs }: StartTime, wallMs: number): number {
  return agoMs === undefined || atMs <= Math.ceil(wallMs - agoMs) ? atMs : Math.floor(wallMs - agoMs) - transitMs
}
