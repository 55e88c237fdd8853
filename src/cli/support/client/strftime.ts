// strftime(3) in the C locale, in local time, for `@Y` and its like in formats.

import strftime from 'strftime'

type Conversion = (at: Date) => string

const byPattern =
  (pattern: string): Conversion =>
  (at) =>
    strftime(pattern, at)
const dateOf = (at: Date): Temporal.PlainDate =>
  new Temporal.PlainDate(at.getFullYear(), at.getMonth() + 1, at.getDate())

/** The conversions by their letter. The library lacks the named ones, or writes them differently. `N` is mosquitto_sub's own. */
export const conversions: Record<string, Conversion> = {
  ...Object.fromEntries(
    'aAbBCdDeFhHIklmMnpPrRsStTuUwWyYz'.split('').map((letter) => [letter, byPattern(`%${letter}`)]),
  ),
  c: byPattern('%a %b %e %T %Y'),
  x: byPattern('%D'),
  X: byPattern('%T'),
  N: byPattern('%L000000'),
  // The library is a day behind in the first hour of a day with daylight saving time.
  j: (at) => String(dateOf(at).dayOfYear).padStart(3, '0'),
  g: (at) => String(dateOf(at).yearOfWeek).slice(-2),
  G: (at) => String(dateOf(at).yearOfWeek),
  V: (at) => String(dateOf(at).weekOfYear).padStart(2, '0'),
  Z: (at) => /[^ ]+$/.exec(at.toLocaleTimeString('en-US', { timeZoneName: 'short' }))![0],
}
