import type { SourceSummary } from '../api/destinations.ts'

export { bytesText, durationText, pairsText, plural, sum } from '../api/units.ts'

const decimal = new Intl.NumberFormat('en', { maximumFractionDigits: 1 })

export function number(value: number): string {
  return decimal.format(value >= 100 ? Math.round(value) : value)
}

/** A total that says when a part is missing from it. */
export function atLeast(total: number, isIncomplete: boolean): string {
  return isIncomplete ? `at least ${number(total)}` : number(total)
}

/** Whether a queue or stream has parts that its total does not count. */
export function lacksMessages({ partitions = [], partitionCount = 0, earlierParts }: SourceSummary): boolean {
  return partitions.length < partitionCount || earlierParts !== undefined
}

/** Local time, with the date unless it is today. */
export function time(at: string | number): string {
  const date = new Date(at)
  // The Swedish format is that of ISO 8601.
  return date.toDateString() === new Date().toDateString() ? date.toLocaleTimeString('sv') : date.toLocaleString('sv')
}

/** The forms of a position that are times without a zone. Eight digits alone are an offset. */
const extendedTime = /^(\d{4})[-/](\d\d?)[-/](\d\d?)(?:[T\s](\d\d?):(\d\d?)(?::(\d\d?(?:[.,]\d+)?))?)?$/i
const basicTime = /^(19\d\d|20\d\d)(\d\d)(\d\d)(?:T|(?=\d{6}$))(\d\d)(\d\d)(\d\d(?:[.,]\d+)?)?$/i

/** Adds the zone of the browser to a time that has none. The pages show local times, but the admin API would read UTC. */
export function withLocalZone(position: string): string {
  const parts = extendedTime.exec(position.trim()) ?? basicTime.exec(position.trim())
  if (!parts) return position
  const [, year, month, day, hour = 0, minute = 0, second = 0] = parts
  const fields = [Number(year), Number(month) - 1, Number(day), Number(hour), Number(minute)] as const
  const offsetMs = Date.UTC(...fields) - new Date(...fields).getTime()
  const offset = new Date(Math.abs(offsetMs)).toISOString().slice(11, 16)
  return `${year}-${month}-${day}T${hour}:${minute}:${second}${offsetMs < 0 ? '-' : '+'}${offset}`
}

/** Escapes control characters, which could hide or reorder text here, or act in a terminal that it is pasted into. */
export function visible(text: string, most = 500): string {
  const start = text.length > most ? `${text.slice(0, most)}…` : text
  return start.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`)
}

/** Only where the broker puts identifiers, as the rest of a reason may be the text of a client. */
const identifier =
  /(?<=^|(?:left|away|disconnected|refused|rejected|the message): |packet (?:id|ID) \d+, )[a-z]+(?:[A-Z][a-z]*|-[a-z]+)+(?=: | \(|$)/g

/** Writes identifiers such as `administrativeAction` and `queue-full` as words, also within a reason. */
export function words(text: string): string {
  return text.replace(identifier, (name) => name.replace(/[A-Z]/g, ' $&').replaceAll('-', ' ').toLowerCase())
}

/** The name of a queue or stream as its AMQP client declared it: `eu~20orders` is `eu orders`. */
export function destinationName(stored: string): string {
  const bytesOf = (escapes: string): number[] => escapes.match(/\w\w/g)!.map((digits) => parseInt(digits, 16))
  return stored.replace(/(~[0-9A-F]{2})+/g, (escapes) => new TextDecoder().decode(Uint8Array.from(bytesOf(escapes))))
}

export function offsetText({ partition, offset }: { partition?: number | undefined; offset: number }): string {
  return partition === undefined ? String(offset) : `${partition}:${offset}`
}

/** Several as JSON, which the form of a queue accepts. A filter can contain any separator. */
export function filtersText(filters: readonly unknown[]): string | undefined {
  const [first] = filters
  return filters.length <= 1 && (typeof first === 'string' || first === undefined) ? first : JSON.stringify(filters)
}
