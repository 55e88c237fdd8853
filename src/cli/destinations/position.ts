import { InvalidArgumentError } from 'commander'
import { parseDuration } from '../../api/units.ts'
import { parseStart } from '../../destinations/stream/start.ts'

export const positionRule =
  'earliest, latest, an offset, an age like 10m, a local time like 14:00 or "2030-01-31 14:00", or ISO 8601 with a zone'

/** Converts a position in a stream to the form that the admin API takes. */
export function parsePosition(text: string, now: Date = new Date()): string {
  const time = timeOf(text.trim(), now)
  const position = time === undefined ? text : Number.isNaN(time.getTime()) ? '' : time.toISOString()
  if (parseStart(position) === undefined) throw new InvalidArgumentError(`It is ${positionRule}.`)
  return position
}

function timeOf(text: string, now: Date): Date | undefined {
  const ageSeconds = parseDuration(text)
  if (ageSeconds >= 0) return new Date(now.getTime() - ageSeconds * 1000)
  const [, day, time = '00:00'] = /^(\d{4}-\d\d-\d\d)(?:[T\s](\d\d:\d\d(?::\d\d(?:\.\d+)?)?))?$/i.exec(text) ?? []
  if (day === undefined) return timeOfDay(text, now)
  const date = new Date(`${day}T${time}`)
  // Date turns February 30 into a day of March.
  return date.getDate() === Number(day.slice(-2)) ? date : new Date(NaN)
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
