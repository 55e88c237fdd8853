import { type Instant, isInYearRange } from '../../../base/platform/text/parse-time.ts'
import { findTimeZone, type TimeZone, timeZoneRule } from '../../../base/platform/text/time-zone.ts'
import { dayMs } from '../../../base/util/units.ts'
import { RecordError } from '../record.ts'
import { type Overload, overload } from './overload.ts'
import { CelDuration } from './types.ts'

/** Has the digits below a millisecond, for comparisons and differences. */
class PreciseDate extends Date {
  readonly nanos: number

  constructor({ ms, nanos }: Instant) {
    super(ms)
    this.nanos = nanos
  }
}

/** @throws RecordError */
export function timestampAt(instant: Instant): Date {
  if (!isInYearRange(instant.ms)) throw new RecordError('a time must be in the years 1 to 9999')
  return instant.nanos === 0 ? new Date(instant.ms) : new PreciseDate(instant)
}

/** For a timestamp, since 1970. */
export function nanosOf(value: Date | CelDuration): bigint {
  if (value instanceof CelDuration) return value.nanos
  return BigInt(value.getTime()) * 1_000_000n + BigInt(value instanceof PreciseDate ? value.nanos : 0)
}

/** Undefined: it is not defined for these types. @throws RecordError */
export function calculateTime(
  op: '+' | '-',
  a: Date | CelDuration,
  b: Date | CelDuration,
): Date | CelDuration | undefined {
  if (b instanceof Date && a instanceof Date === (op === '+')) return undefined
  const all = op === '+' ? nanosOf(a) + nanosOf(b) : nanosOf(a) - nanosOf(b)
  if (a instanceof Date === b instanceof Date) return new CelDuration(all)
  const nanos = ((all % 1_000_000n) + 1_000_000n) % 1_000_000n
  return timestampAt({ ms: Number((all - nanos) / 1_000_000n), nanos: Number(nanos) })
}

const unitNanos = { h: 3600e9, m: 60e9, s: 1e9, ms: 1e6, us: 1e3, µs: 1e3, μs: 1e3, ns: 1 }
const durationPart = /(\d+|(?=\.\d))(?:\.(\d*))?(h|ms|m|s|[uµμn]s)/gy
const maxDurationLength = 100

function parseDuration(text: string): CelDuration {
  const unsigned = text.replace(/^[+-]/, '')
  const parts = text.length > maxDurationLength ? [] : [...unsigned.matchAll(durationPart)]
  if (unsigned !== '0' && (unsigned === '' || parts.map(([part]) => part).join('') !== unsigned))
    throw new RecordError('duration() needs a string like 90s, -1.5h or 2h45m')
  let nanos = 0n
  for (const [, whole, fraction = '', unit] of parts)
    nanos += (BigInt(whole + fraction) * BigInt(unitNanos[unit as 'h'])) / 10n ** BigInt(fraction.length)
  return new CelDuration(text.startsWith('-') ? -nanos : nanos)
}

/** Each takes a date whose fields in UTC are the local ones. */
const calendar: Readonly<Record<string, (local: Date) => number>> = {
  getFullYear: (local) => local.getUTCFullYear(),
  getMonth: (local) => local.getUTCMonth(),
  getDate: (local) => local.getUTCDate(),
  getDayOfMonth: (local) => local.getUTCDate() - 1,
  getDayOfWeek: (local) => local.getUTCDay(),
  getDayOfYear: (local) => (local.getTime() - new Date(local).setUTCMonth(0, 1)) / dayMs,
  getHours: (local) => local.getUTCHours(),
  getMinutes: (local) => local.getUTCMinutes(),
  getSeconds: (local) => local.getUTCSeconds(),
  getMilliseconds: (local) => local.getUTCMilliseconds(),
}

/** What `Temporal` needs for a zone or a day that is not kept. */
const zoneSteps = 5000

function zoneNamed(name: string): TimeZone {
  const zone = findTimeZone(name)
  if (zone === undefined) throw new RecordError(`${JSON.stringify(name.slice(0, 40))} is not ${timeZoneRule}`)
  return zone
}

export const timeFunctions: readonly Overload[] = [
  overload('duration', ['string'], 'duration', ([text], budget) => {
    budget.spend(text.length * 10)
    return parseDuration(text)
  }),
  overload('duration', ['duration'], 'duration', ([duration]) => duration),
  overload('.getHours', ['duration'], 'int', ([{ nanos }]) => nanos / BigInt(unitNanos.h)),
  overload('.getMinutes', ['duration'], 'int', ([{ nanos }]) => nanos / BigInt(unitNanos.m)),
  overload('.getSeconds', ['duration'], 'int', ([{ nanos }]) => nanos / BigInt(unitNanos.s)),
  // Unlike the others, the specification defines this one as a part of the duration.
  overload('.getMilliseconds', ['duration'], 'int', ([{ nanos }]) => (nanos / BigInt(unitNanos.ms)) % 1000n),
  ...Object.entries(calendar).flatMap(([name, read]) => [
    overload(`.${name}`, ['timestamp'], 'int', ([time]) => BigInt(read(time))),
    overload(`.${name}`, ['timestamp', 'string'], 'int', ([time, zone], budget) => {
      budget.spend(zoneSteps)
      return BigInt(read(new Date(time.getTime() + zoneNamed(zone).offsetMs(time.getTime()))))
    }),
  ]),
]
