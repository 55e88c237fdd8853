import type { StartTime, StreamStart } from '../consumer.ts'
import type { ArrivalTimes } from '../log/arrival-times.ts'
import type { LogContext, MessageLog } from '../log/message-log.ts'
import { isoTimeText } from '../../platform/typed-text.ts'

export const startRule =
  'earliest, latest, an offset, a Unix time in milliseconds or microseconds, or a time like 2030-01-31T14:00:00Z'

/** Numbers from here on are times, which are after the year 2001. */
const firstMilliseconds = 1e12
const firstMicroseconds = 1e15
const isoTime = /^\d{4}-\d\d-\d\d(T\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d))?$/

/** The value of the user property `stream-offset`. Undefined: it does not follow `startRule`. */
export function parseStart(given: string): StreamStart | undefined {
  const text = given.trim().toLowerCase()
  if (text === 'earliest' || text === 'latest') return text
  if (/^\d{1,16}$/.test(text)) {
    const number = Number(text)
    if (number < firstMilliseconds) return { offset: number }
    return { atMs: number < firstMicroseconds ? number : Math.ceil(number / 1000) }
  }
  const time = isoTimeText(text)
  const atMs = isoTime.test(time) ? Date.parse(time) : NaN
  return Number.isNaN(atMs) ? undefined : { atMs }
}

/** The offset of a place in a stream. May wait for the disk. */
export function offsetOf(
  { log, arrivals, context }: { log: MessageLog; arrivals: ArrivalTimes; context: LogContext },
  start: StreamStart,
): number {
  if (typeof start === 'string') return start === 'earliest' ? log.seek(0) : log.end
  return 'offset' in start ? log.seek(start.offset) : arrivals.offsetAt(timeOf(start, context.clock.wall()))
}

/** Allows for the time in which a request travels between nodes. */
const transitMs = 1000

/** The Unix time by the clock of this node. A time that is later than its age allows is from a clock that is ahead of this one. */
function timeOf({ atMs, agoMs }: StartTime, wallMs: number): number {
  return agoMs === undefined || atMs <= Math.ceil(wallMs - agoMs) ? atMs : Math.floor(wallMs - agoMs) - transitMs
}
