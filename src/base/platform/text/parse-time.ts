// `Temporal` rejects most of the documented formats that devices send: slashes, dates as digits, Unix times and `GMT+0200`.

import { dayMs } from '../../util/units.ts'
import { parseOffsetMs, type TimeZone, utc } from './time-zone.ts'

export interface Instant {
  /** Whole Unix milliseconds. */
  readonly ms: number
  /** After `ms`: 0 to 999,999. */
  readonly nanos: number
}

/** The end of the year 9999. As milliseconds, it is in 1978. */
const maxSeconds = 253_402_300_799
const minSeconds = -62_135_596_800
const maxLength = 64
/** How far the clock of a device may be ahead, for the choice in a repeated hour. */
const aheadMs = 10 * 60_000

const zonePart = String.raw`(?:[.,](\d+))?)?\s?(Z|UTC|GMT|(?:UTC|GMT)?[+-]\d\d(?::?\d\d)?)?)?$`
const extended = new RegExp(
  String.raw`^(\d{4})[-/](\d\d?)[-/](\d\d?)(?:[T\s](\d\d?):(\d\d?)(?::(\d\d?)${zonePart}`,
  'i',
)
/** As Unix times, these digits would be in 1970 or after 2500. */
const basic = new RegExp(String.raw`^(19\d\d|20\d\d)(\d\d)(\d\d)(?:T(\d\d)(\d\d)(?:(\d\d)${zonePart}`, 'i')
/** The same without the `T`, up to minutes, seconds, milliseconds or a fraction after a point. It may be a number. */
const compact = /^(19\d\d|20\d\d)(\d\d)(\d\d)(\d\d)(\d\d)(?:(\d\d)(?:(?:\.|(?=\d{3}$))(\d+))?)?$/

/** Whether a time is in the years 1 to 9999. */
export function isInYearRange(ms: number): boolean {
  return ms >= minSeconds * 1000 && ms < (maxSeconds + 1) * 1000
}

/**
 * Reads ISO 8601, also with a space for the `T` and without seconds or time, and Unix times as numbers or texts. A number that is too
 * large for seconds is taken as milliseconds, microseconds or nanoseconds.
 * @param zone of a text that has none
 * @param nowMs when the clocks go back and a local time occurs twice, it is the second one, unless that is still to come
 * @returns undefined if it is no time. The result may be outside of `isInYearRange`
 */
export function parseTime(value: string | number | bigint, zone = utc, nowMs = -Infinity): Instant | undefined {
  const text = String(value).trim()
  if (text.length > maxLength) return undefined
  const parts = calendarParts(text, typeof value === 'string')
  if (parts) return fromCalendar(parts, zone, nowMs)
  const day = text.length === 8 ? fromCompact(text, zone, nowMs) : undefined
  if (day || mayBeCurrentDate(text, nowMs)) return day
  return typeof value === 'number' ? fromDouble(value) : fromDigits(text)
}

/** Whether `parseTime` reads a time of day that has no zone. */
export function isLocalTime(value: string | number | bigint): boolean {
  const text = String(value).trim()
  const parts = text.length > maxLength ? null : calendarParts(text, typeof value === 'string')
  const [hour, offset] = [parts?.[4], parts?.[8]]
  return hour !== undefined && offset === undefined
}

function calendarParts(text: string, isString: boolean): RegExpExecArray | null {
  return compact.exec(text) ?? (isString ? (extended.exec(text) ?? basic.exec(text)) : null)
}

/** Meters send YYMMDDhhmmss, YYMMDDhhmm, YYMMDDhh and YYYYMMDDhh, which cannot be told from DDMMYY… or from a Unix time. */
function mayBeCurrentDate(text: string, nowMs: number): boolean {
  if (![8, 10, 12].includes(text.length) || Math.abs(Number(text) * 1000 - nowMs) < 366 * dayMs) return false
  // Ten digits may be a true Unix time in the future, such as an expiry, so few of them are refused.
  const nearMs = (text.length === 10 ? 7 : 366) * dayMs
  return [text, `20${text}`].some((digits) => Math.abs((fromCompact(digits, utc, nowMs)?.ms ?? NaN) - nowMs) < nearMs)
}

function fromCompact(digits: string, zone: TimeZone, nowMs: number): Instant | undefined {
  const parts = compact.exec(digits.padEnd(12, '0'))
  return parts ? fromCalendar(parts, zone, nowMs) : undefined
}

/** The number of digits between the unit of a Unix time and nanoseconds. */
function scaleOf(time: number): number {
  return time <= maxSeconds ? 9 : time <= maxSeconds * 1e3 ? 6 : time <= maxSeconds * 1e6 ? 3 : 0
}

/** A double does not have the digits below a millisecond. */
function fromDouble(time: number): Instant | undefined {
  if (Number.isNaN(time)) return undefined
  const scale = scaleOf(time)
  return { ms: scale === 9 ? Math.round(time * 1000) : Math.trunc(time / 10 ** (6 - scale)), nanos: 0 }
}

function fromDigits(text: string): Instant | undefined {
  const [, whole, fraction = ''] = /^(-?\d+)(?:\.(\d+))?$/.exec(text) ?? []
  if (whole === undefined) return undefined
  const scale = scaleOf(Number(whole))
  const all = BigInt(whole + fraction.padEnd(scale, '0').slice(0, scale))
  const nanos = ((all % 1_000_000n) + 1_000_000n) % 1_000_000n
  return { ms: Number((all - nanos) / 1_000_000n), nanos: Number(nanos) }
}

function fromCalendar(parts: RegExpExecArray, zone: TimeZone, nowMs: number): Instant | undefined {
  const [year = 0, month = 0, day, hour = 0, minute = 0, second = 0] = parts
    .slice(1, 7)
    .map((part) => Number(part ?? 0))
  const [fraction = '', offset] = parts.slice(7)
  const date = new Date(0)
  date.setUTCFullYear(year, month - 1, day)
  // `Date` turns February 30 into a day of March. 24:00 and a leap second are valid, and count as the time that follows.
  if (date.getUTCMonth() !== month - 1 || minute > 59 || second > 60 || hour * 3600 + minute * 60 + second > 86_400)
    return undefined
  const digits = fraction.padEnd(9, '0')
  const localMs = date.setUTCHours(hour, minute, second, Number(digits.slice(0, 3)))
  const ms =
    offset === undefined
      ? fromLocal(localMs, zone, nowMs)
      : localMs - parseOffsetMs(offset.replace(/^[a-z]+/i, '') || '+00')
  return Number.isNaN(ms) ? undefined : { ms, nanos: Number(digits.slice(3, 9)) }
}

/** A time in a skipped hour is from a clock that has not been put forward yet, so it has the offset from before. */
function fromLocal(localMs: number, zone: TimeZone, nowMs: number): number {
  const before = localMs - zone.offsetMs(localMs - dayMs)
  const after = localMs - zone.offsetMs(localMs + dayMs)
  if (before === after || after + zone.offsetMs(after) !== localMs) return before
  const isRepeated = before + zone.offsetMs(before) === localMs
  return isRepeated && after > nowMs + aheadMs ? before : after
}
