import { FineDate } from '../formats/decoded.ts'
import { type Instant, isInYearRange, isLocalTime, parseTime } from '../../base/platform/text/parse-time.ts'
import type { TimeZone } from '../../base/platform/text/time-zone.ts'
import { RecordError } from './record.ts'

/**
 * The time that a value of a message names.
 * @param zone of a text that has none; undefined: UTC
 * @param arrivalMs decides in the hour that is repeated when the clocks go back
 * @throws RecordError
 */
export function instantOf(value: unknown, zone: TimeZone | undefined, arrivalMs: number): Instant {
  const nanos = value instanceof FineDate ? value.nanos : 0
  const instant =
    value instanceof Date ? { ms: value.getTime(), nanos } : isReadable(value) && parseTime(value, zone, arrivalMs)
  if (!instant) {
    const shown = typeof value === 'string' ? JSON.stringify(value.slice(0, 40)) : 'the value'
    throw new RecordError(`${shown} is not a time: use Unix seconds, or a string like 2030-01-31 12:00:00`)
  }
  if (!isInYearRange(instant.ms)) throw new RecordError('a time must be in the years 1 to 9999')
  return instant
}

/** Devices that send no zone mean UTC or their local time, and only the operator knows which. @throws RecordError */
export function checkZone(value: unknown, zone: TimeZone | undefined): void {
  if (zone !== undefined || !isReadable(value) || !isLocalTime(value)) return
  const why = "has no time zone: set the output's timezone to that of the devices, such as UTC or Europe/Berlin"
  throw new RecordError(`"${String(value).trim()}" ${why}`, `a time ${why}`)
}

const isReadable = (value: unknown): value is string | number | bigint =>
  typeof value === 'string' || typeof value === 'number' || typeof value === 'bigint'
