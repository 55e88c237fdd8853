// Times and sizes with units, as flags, the configuration and the admin API take them.

// For the dashboard, which imports only from this directory.
export { bytesText, durationText, plural } from '../../base/util/quantities.ts'

/** What a plain number counts. */
export type Unit = SizeUnit | TimeUnit
export type SizeUnit = 'bytes' | 'bytes per second'
export type TimeUnit = 'milliseconds' | 'seconds' | 'days'

const unitMs = { milliseconds: 1, seconds: 1000, days: 86_400_000 }

const timeUnits = [
  ['d', unitMs.days, /^d(ays?)?$/i],
  ['h', 3_600_000, /^h(rs?|ours?)?$/i],
  ['m', 60_000, /^m(ins?|inutes?)?$/i],
  ['s', unitMs.seconds, /^s(ecs?|econds?)?$/i],
  ['ms', unitMs.milliseconds, /^m(s|secs?|illis|illiseconds?)$/i],
] as const

const sizeUnits = ['', 'K', 'M', 'G', 'T']

/** The unit that the name of a key states, as in `packetBytes` or `timeoutMs`. */
export function unitOfKey(name: string): Unit | undefined {
  if (/[bB]ytes/.test(name)) return name.endsWith('PerSecond') ? 'bytes per second' : 'bytes'
  if (/[sS]econds$/.test(name)) return 'seconds'
  if (name.endsWith('Ms')) return 'milliseconds'
  return name === 'days' ? 'days' : undefined
}

/** A size or time as a number of `unit`, which digits alone count. A time can give a fraction. NaN for any other text. */
export function parseAmount(text: string, unit: Unit): number {
  if (/^[0-9]{1,16}$/.test(text)) return Number(text)
  if (unit === 'bytes') return parseSize(text)
  if (unit === 'bytes per second') return parseSize(text.replace(/\/s$/, ''))
  return unambiguousMs(text) / unitMs[unit]
}

/** The inverse of `parseAmount`, with the largest unit that gives a whole number. */
export function formatAmount(amount: number, unit: Unit): string {
  if (unit === 'bytes' || unit === 'bytes per second') {
    const power = amount === 0 ? 0 : sizeUnits.findLastIndex((_, at) => amount % 1024 ** at === 0)
    return `${amount / 1024 ** power}${sizeUnits[power]}`
  }
  const ms = amount * unitMs[unit]
  const [name, size] = timeUnits.find(([, size]) => ms > 0 && ms % size === 0) ?? ['s', unitMs.seconds]
  return `${ms / size}${name}`
}

/** A time such as 90s, 10m, 1.5h or 7d, in whole seconds. NaN for any other text. */
export function parseDuration(text: string): number {
  const seconds = unambiguousMs(text) / unitMs.seconds
  return Number.isInteger(seconds) ? seconds : NaN
}

/** The inverse of `parseDuration`. */
export function formatDuration(seconds: number): string {
  return formatAmount(seconds, 'seconds')
}

/** `M` is a size or a month, and `1.500s` is 1500 seconds in many languages. */
function unambiguousMs(text: string): number {
  return /[0-9] ?M(?![a-zA-Z])|^[1-9][0-9]{0,2}\.[0-9]{2}0(?![0-9])/.test(text) ? NaN : parseMilliseconds(text)
}

/** A time such as 500ms, 30 s or 1h30m. NaN for any other text. */
export function parseMilliseconds(text: string): number {
  if (!/^([0-9]{1,13}(\.[0-9]{1,20})? ?[a-z]{1,12} ?){1,5}$/i.test(text)) return NaN
  const parts = [...text.matchAll(/([0-9]+)\.?([0-9]*) ?([a-z]+)/gi)]
  return sum(parts, ([, whole = '', fraction = '', name = '']) => {
    const size = timeUnits.find(([, , names]) => names.test(name))?.[1] ?? NaN
    // Dividing last keeps 1.1h exact.
    return (Number(whole + fraction) * size) / 10 ** fraction.length
  })
}

/** A size such as 500M, 20Mi or 2 GiB, rounded to whole bytes. All units are powers of 1024. NaN for any other text. */
export function parseSize(text: string): number {
  const [, count, unit = ''] = /^([0-9]{1,15}(?:\.[0-9]{1,3})?) ?(?:([KMGT])i?)?(?:i?B|bytes?)?$/i.exec(text) ?? []
  // `10.000` is not 10 bytes.
  if (unit === '' && count?.includes('.')) return NaN
  return Math.round(Number(count) * 1024 ** sizeUnits.indexOf(unit.toUpperCase()))
}

/** One spelling for equal values of the key `name`. Other values stay as they are. */
export function plainAmount(name: string, value: unknown): unknown {
  if (typeof value !== 'string') return value
  // These keys take no plain number.
  if (name === 'maxAge' || name === 'keep' || name === 'silentAfter') {
    const seconds = parseDuration(value)
    return Number.isNaN(seconds) ? value : formatDuration(seconds)
  }
  const unit = unitOfKey(name)
  const amount = unit === undefined ? NaN : parseAmount(value, unit)
  return Number.isNaN(amount) ? value : amount
}

/** `plainAmount` for each key of a map. */
export function plainAmounts(settings: object): Record<string, unknown> {
  return Object.fromEntries(Object.entries(settings).map(([name, value]) => [name, plainAmount(name, value)]))
}

/** `logLevel` is `log-level` on the command line. */
export function flagName(key: string): string {
  return key.replace(/[A-Z]/g, '-$&').toLowerCase()
}

export function sum<T>(items: readonly T[], of: (item: T) => number): number {
  return items.reduce((total, item) => total + of(item), 0)
}

/** `site=north, floor=2` */
export function pairsText(values: Readonly<Record<string, string>>, separator = ', '): string {
  return Object.entries(values)
    .map((pair) => pair.join('='))
    .join(separator)
}
