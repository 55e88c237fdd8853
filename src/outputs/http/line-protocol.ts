import type { Value } from '../../payloads/expressions/expression.ts'
import { RecordError } from '../../payloads/expressions/record.ts'

// measurement,tag=text,tag=text number=1.5,count=2i,flag=true,text="a" 1700000000000000000

/** @throws RecordError */
export function measurementOf(name: string): string {
  if (name.startsWith('#')) throw new RecordError('the measurement begins with "#", which InfluxDB treats as a comment')
  return escaped(name, /[, ]/g, 'the measurement')
}

/** The name of a tag or field, or the value of a tag. @throws RecordError */
export function nameOf(name: string, what: string): string {
  return escaped(name, /[,= ]/g, what)
}

function escaped(name: string, special: RegExp, what: string): string {
  if (name === '') throw new RecordError(`${what} is empty`)
  if (!/[\x00-\x20,=\\]/.test(name)) return name
  // The protocol has no escape for these, and the versions of InfluxDB read such a backslash in different ways.
  if (/[\x00-\x1f]|\\([,= "\\]|$)/.test(name))
    throw new RecordError(
      `${what} has a control character, or a backslash at its end or before one of , = " \\ and space`,
    )
  return name.replace(special, '\\$&')
}

export type Scalar = boolean | number | bigint | string | Uint8Array | Date

export function isScalar(value: Value): value is Scalar {
  return typeof value !== 'object' || value instanceof Uint8Array || value instanceof Date
}

export function textOf(value: Scalar): string {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64')
  return value instanceof Date ? value.toISOString() : String(value)
}

export type FieldKind = 'number' | 'text' | 'flag'

/** The value of a field, as it is written. */
export interface Field {
  readonly kind: FieldKind
  readonly text: string
}

/**
 * Numbers are floats unless `isInteger`. InfluxDB fixes the type of a field with its first value, and 20 may be followed by 20.5.
 * It has no infinite numbers, so these are texts.
 * @throws RecordError
 */
export function fieldOf(name: string, value: Scalar, isInteger: boolean): Field {
  if (typeof value === 'boolean') return { kind: 'flag', text: String(value) }
  if (typeof value !== 'bigint' && !Number.isFinite(value))
    return { kind: 'text', text: `"${textOf(value).replace(/["\\]/g, '\\$&')}"` }
  if (!isInteger) return { kind: 'number', text: textOf(value) }
  const integer = typeof value === 'number' && Number.isInteger(value) ? BigInt(value) : value
  if (typeof integer === 'bigint' && BigInt.asIntN(64, integer) === integer)
    return { kind: 'number', text: `${integer}i` }
  throw new RecordError(`the field ${JSON.stringify(name)} is not a 64-bit integer`)
}

/** InfluxDB stores nanoseconds in 64 bits, which end in the year 2262. */
const maxMs = 9_223_372_036_853
/** Each has a series of its own. Their nanoseconds are 1,000 apart, so that the time gives their order. */
const maxRepeats = 1000

/**
 * InfluxDB replaces a point of the same series and time. With the offset as its nanoseconds, each message of a millisecond has a
 * point of its own, and a repeated message replaces itself.
 * @param repeats earlier points of this message with the same series and millisecond
 * @throws RecordError
 */
export function timestampOf(ms: number, offset: number, repeats: number): string {
  if (!(ms >= 0 && ms <= maxMs)) throw new RecordError('the timestamp is not between the years 1970 and 2262')
  if (repeats >= maxRepeats)
    throw new RecordError(`more than ${maxRepeats} points have the same measurement, tags and millisecond`)
  return `${Math.floor(ms)}${String((offset + repeats * (1_000_000 / maxRepeats)) % 1_000_000).padStart(6, '0')}`
}
