// strftime(3) in the C locale, in local time, for `@Y` and its like in formats.

const days = ['Sunday', 'Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday']
const months = [
  'January',
  'February',
  'March',
  'April',
  'May',
  'June',
  'July',
  'August',
  'September',
  'October',
  'November',
  'December',
]

/** The conversions by their letter. `N`, nanoseconds, is mosquitto_sub's own. */
export const conversions: Record<string, (at: Date) => string> = {
  a: (at) => days[at.getDay()]!.slice(0, 3),
  A: (at) => days[at.getDay()]!,
  b: (at) => months[at.getMonth()]!.slice(0, 3),
  B: (at) => months[at.getMonth()]!,
  c: (at) => joinConversions('a b e T Y', ' ', at),
  C: (at) => twoDigits(Math.floor(at.getFullYear() / 100)),
  d: (at) => twoDigits(at.getDate()),
  D: (at) => joinConversions('m d y', '/', at),
  e: (at) => String(at.getDate()).padStart(2),
  F: (at) => joinConversions('Y m d', '-', at),
  g: (at) => twoDigits(isoWeek(at).year % 100),
  G: (at) => String(isoWeek(at).year),
  h: (at) => joinConversions('b', '', at),
  H: (at) => twoDigits(at.getHours()),
  I: (at) => twoDigits(hour12(at)),
  j: (at) => String(dayOfYear(at) + 1).padStart(3, '0'),
  k: (at) => String(at.getHours()).padStart(2),
  l: (at) => String(hour12(at)).padStart(2),
  m: (at) => twoDigits(at.getMonth() + 1),
  M: (at) => twoDigits(at.getMinutes()),
  n: () => '\n',
  N: (at) => `${String(at.getMilliseconds()).padStart(3, '0')}000000`,
  p: (at) => (at.getHours() < 12 ? 'AM' : 'PM'),
  P: (at) => (at.getHours() < 12 ? 'am' : 'pm'),
  r: (at) => `${joinConversions('I M S', ':', at)} ${joinConversions('p', '', at)}`,
  R: (at) => joinConversions('H M', ':', at),
  s: (at) => String(Math.floor(at.getTime() / 1000)),
  S: (at) => twoDigits(at.getSeconds()),
  t: () => '\t',
  T: (at) => joinConversions('H M S', ':', at),
  u: (at) => String(at.getDay() || 7),
  U: (at) => twoDigits(Math.floor((dayOfYear(at) + 7 - at.getDay()) / 7)),
  V: (at) => twoDigits(isoWeek(at).week),
  w: (at) => String(at.getDay()),
  W: (at) => twoDigits(Math.floor((dayOfYear(at) + 7 - ((at.getDay() + 6) % 7)) / 7)),
  x: (at) => joinConversions('D', '', at),
  X: (at) => joinConversions('T', '', at),
  y: (at) => twoDigits(at.getFullYear() % 100),
  Y: (at) => String(at.getFullYear()),
  z: (at) => {
    const minutes = -at.getTimezoneOffset()
    return `${minutes < 0 ? '-' : '+'}${twoDigits(Math.floor(Math.abs(minutes) / 60))}${twoDigits(Math.abs(minutes) % 60)}`
  },
  Z: (at) => /[^ ]+$/.exec(at.toLocaleTimeString('en-US', { timeZoneName: 'short' }))![0],
}

/** Several conversions with a separator: `joinConversions('Y m d', '-', at)`. */
export function joinConversions(letters: string, separator: string, at: Date): string {
  return letters
    .split(' ')
    .map((letter) => conversions[letter]!(at))
    .join(separator)
}

function twoDigits(value: number): string {
  return String(value).padStart(2, '0')
}

function hour12(at: Date): number {
  return at.getHours() % 12 || 12
}

/** From 0. In UTC, whose days all have 24 hours. */
function dayOfYear(at: Date): number {
  return (Date.UTC(at.getFullYear(), at.getMonth(), at.getDate()) - Date.UTC(at.getFullYear(), 0, 1)) / 86_400_000
}

/** ISO 8601: a week belongs to the year of its Thursday. */
function isoWeek(at: Date): { readonly year: number; readonly week: number } {
  const thursday = new Date(at.getFullYear(), at.getMonth(), at.getDate() + 4 - (at.getDay() || 7))
  return { year: thursday.getFullYear(), week: Math.floor(dayOfYear(thursday) / 7) + 1 }
}
