import type { Value } from './expression.ts'
import { RecordError } from './sink.ts'

const maxJsonBytes = 4 * 1024 * 1024
const maxJsonDepth = 100
/** Integers with fewer digits are exact as doubles. */
const longDigits = 16
/** The time to convert a `bigint` grows faster than its length. */
const maxDigits = 100

/** Integers keep all digits. Bytes become Base64, times RFC 3339, and NaN and infinities null. */
export function toJson(value: Value): string {
  if (typeof value === 'bigint') return String(value)
  if (typeof value !== 'object' || value === null || value instanceof Date) return JSON.stringify(value)
  if (value instanceof Uint8Array) return `"${asBuffer(value).toString('base64')}"`
  if (isList(value)) return `[${value.map(toJson).join(',')}]`
  let members = ''
  for (const key of Object.keys(value)) members += `${members && ','}${JSON.stringify(key)}:${toJson(value[key]!)}`
  return `{${members}}`
}

export const isList: (value: unknown) => value is readonly Value[] = Array.isArray

export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
}

/** Saves the exception of `JSON.parse` for most other texts. */
const jsonStart = /^[ \t\r\n]*(?:[[{"\d]|-\d|true|false|null)/

/**
 * Integers that a double would round become `bigint`.
 * @returns undefined if the text is not JSON
 * @throws RecordError if it is too large or too deep
 */
export function parseJson(text: string): Value | undefined {
  if (text.charCodeAt(0) !== 0x7b && !jsonStart.test(text)) return undefined
  if (text.length > maxJsonBytes / 3 && Buffer.byteLength(text) > maxJsonBytes)
    throw new RecordError('JSON of more than 4 MiB is not parsed')
  let value: Value
  try {
    value = JSON.parse(text) as Value
  } catch {
    return undefined
  }
  const quoted = quoteLongIntegers(text)
  return quoted === undefined ? value : withExactIntegers(value, JSON.parse(quoted) as Value)
}

/** Also checks the depth. @param json valid JSON @returns undefined if it has no long integer */
function quoteLongIntegers(json: string): string | undefined {
  let quoted = ''
  let copied = 0
  for (let at = 0, depth = 0; at < json.length;) {
    const start = at
    const code = json.charCodeAt(at++)
    if (code === 0x22) {
      for (let next = json.charCodeAt(at++); next !== 0x22; next = json.charCodeAt(at++)) if (next === 0x5c) at++
    } else if (code === 0x7b || code === 0x5b) {
      if (++depth > maxJsonDepth) throw new RecordError(`JSON with more than ${maxJsonDepth} levels is not parsed`)
    } else if (code === 0x7d || code === 0x5d) depth--
    else if (code === 0x2d || (code >= 0x30 && code <= 0x39)) {
      while (at < json.length && isInNumber(json.charCodeAt(at))) at++
      if (at - start < longDigits || at - start > maxDigits || /[.eE]/.test(json.slice(start, at))) continue
      quoted += `${json.slice(copied, start)}"${json.slice(start, at)}"`
      copied = at
    }
  }
  return copied === 0 ? undefined : quoted + json.slice(copied)
}

/** A digit, or one of `+-.eE`. */
function isInNumber(code: number): boolean {
  return (code >= 0x2d && code <= 0x39) || code === 0x2b || (code | 0x20) === 0x65
}

/** Both values have the same shape. A long integer is a number in the first, and a text in the second. */
function withExactIntegers(value: Value, quoted: Value): Value {
  if (typeof value === 'number')
    return typeof quoted === 'string' && !Number.isSafeInteger(value) ? BigInt(quoted) : value
  if (typeof value !== 'object' || value === null) return value
  if (isList(value)) return value.map((item, at) => withExactIntegers(item, (quoted as Value[])[at]!))
  const members = value as Record<string, Value>
  // A key `__proto__` is an own property here, so this assignment does not change the prototype.
  for (const key of Object.keys(members))
    members[key] = withExactIntegers(members[key]!, (quoted as Record<string, Value>)[key]!)
  return value
}
