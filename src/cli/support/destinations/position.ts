import { InvalidArgumentError } from 'commander'
import { parseDuration } from '../../../admin/api/units.ts'
import { parseStart } from '../../../destinations/stream/start.ts'
import { isInYearRange, parseTime } from '../../../base/platform/text/parse-time.ts'
import type { TimeZone } from '../../../base/platform/text/time-zone.ts'

export const positionRule =
  'earliest, latest, an offset, an age such as 10m, a Unix time, a local time such as 14:00 or "2030-01-31 14:00", or ISO 8601 with a time zone'

const localZone: TimeZone = { offsetMs: (unixMs) => Math.round(-60_000 * new Date(unixMs).getTimezoneOffset()) }

/** Converts a position in a stream to the form that the admin API takes. */
export function parsePosition(text: string): string {
  const time = recentTime(text)
  const start = parseStart(time === undefined ? text : (time.toJSON() ?? ''), localZone)
  if (start === undefined) throw new InvalidArgumentError(`It must be ${positionRule}.`)
  return typeof start === 'object' && 'atMs' in start ? new Date(start.atMs).toISOString() : text
}

export const timeRule =
  'an age such as 10m, a Unix time, a local time such as 14:00 or "2030-01-31 14:00", or ISO 8601 with a time zone'

/** Converts a time to the form that the admin API takes. */
export function parseMoment(text: string): string {
  const ms = recentTime(text)?.getTime() ?? parseTime(text, localZone)?.ms
  // A small number is more likely an age without its unit than a time in 1970.
  if (ms === undefined || !(ms >= 1e11) || !isInYearRange(ms)) throw new InvalidArgumentError(`It must be ${timeRule}.`)
  return new Date(ms).toISOString()
}

/** An age, or a time of day. */
function recentTime(text: string): Date | undefined {
  const now = new Date()
  const ageSeconds = parseDuration(text.trim())
  return ageSeconds >= 0 ? new Date(now.getTime() - ageSeconds * 1000) : timeOfDay(text.trim(), now)
}

/** A time that is still to come today means yesterday. */
function timeOfDay(text: string, now: Date): Date | undefined {
  const [, hours, minutes, seconds = 0] = /^([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d))?$/.exec(text) ?? []
  if (hours === undefined) return undefined
  const date = new Date(now)
  date.setHours(Number(hours), Number(minutes), Number(seconds), 0)
  if (date > now) date.setDate(date.getDate() - 1)
  return date
}
