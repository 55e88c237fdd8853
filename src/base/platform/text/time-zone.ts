import { attempt } from '../../util/attempt.ts'
import { dayMs } from '../../util/units.ts'

export interface TimeZone {
  /** Local time minus UTC at a Unix time. */
  offsetMs(unixMs: number): number
}

export const utc: TimeZone = { offsetMs: () => 0 }

export const timeZoneRule = 'a time zone like Europe/Berlin, UTC or "+02:00"'

const maxKeptDays = 64
/** By name in lower case, so there are at most about 600. */
const namedZones = new Map<string, TimeZone>()

/** Reads `+02:00`, `+0200`, `+02` and `02:00`. NaN: it is none of these. */
export function parseOffsetMs(text: string): number {
  const [, sign, hours, minutes = 0, seconds = 0] =
    /^([+-]|(?=\d\d:))([01]\d|2[0-3])(?::?([0-5]\d)(?::([0-5]\d))?)?$/.exec(text) ?? []
  const ms = (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds)) * 1000
  return sign === '-' ? 0 - ms : ms
}

/** @param name from the IANA database, or an offset @returns undefined if there is no such zone */
export function findTimeZone(name: string): TimeZone | undefined {
  const fixedMs = /^(Z|UTC)$/i.test(name) ? 0 : parseOffsetMs(name)
  if (!Number.isNaN(fixedMs)) return { offsetMs: () => fixedMs }
  if (!/^[a-z][\w/+-]{1,63}$/i.test(name)) return undefined
  return attempt(() => namedZones.getOrInsertComputed(name.toLowerCase(), namedTimeZone))
}

/** Keeps the offsets at the start of days, because outputs need several for each message, and `Temporal` takes 2 µs instead of 0.2. */
function namedTimeZone(name: string): TimeZone {
  const { timeZoneId } = new Temporal.ZonedDateTime(0n, name)
  const lookUp = (unixMs: number): number =>
    Temporal.Instant.fromEpochMilliseconds(unixMs).toZonedDateTimeISO(timeZoneId).offsetNanoseconds / 1e6
  const days = new Map<number, number>()
  return {
    offsetMs(unixMs) {
      if (days.size >= maxKeptDays) days.clear()
      const dayStartMs = Math.floor(unixMs / dayMs) * dayMs
      const offsetMs = days.getOrInsertComputed(dayStartMs, lookUp)
      return offsetMs === days.getOrInsertComputed(dayStartMs + dayMs, lookUp) ? offsetMs : lookUp(unixMs)
    },
  }
}
