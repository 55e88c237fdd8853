import type { Value } from '../expression.ts'
import { RecordError } from '../sink.ts'

// measurement,tag=text,tag=text number=1.5,count=2i,flag=true,text="a" 1700000000000000000

/** @throws RecordError */
export function measurementOf(name: string): string {
  if (name.startsWith('#')) throw new RecordError('the measurement begins with "#", which InfluxDB takes for a comment')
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

/**
 * Numbers are floats unless `isInteger`. InfluxDB fixes the type of a field with its first value, and 20 may be followed by 20.5.
 * @throws RecordError
 */
export function fieldValueOf(name: string, value: Scalar, isInteger: boolean): string {
  if (isInteger) {
    const integer = typeof value === 'number' && Number.isInteger(value) ? BigInt(value) : value
    if (typeof integer === 'bigint' && BigInt.asIntN(64, integer) === integer) return `${integer}i`
    throw new RecordError(`the field ${JSON.stringify(name)} is no integer of 64 bits`)
  }
  if (typeof value === 'number' && !Number.isFinite(value))
    throw new RecordError(`the field ${JSON.stringify(name)} is no finite number`)
  if (typeof value === 'string' || typeof value === 'object') return `"${textOf(value).replace(/["\\]/g, '\\$&')}"`
  return String(value)
}

/** InfluxDB stores nanoseconds in 64 bits, which end in the year 2262. */
const maxMs = 9_223_372_036_853

/**
 * InfluxDB replaces a point of the same series and time. With the offset as its nanoseconds, each message of a millisecond has a
 * point of its own, and a repeated message replaces itself.
 * @throws RecordError
 */
export function timestampOf(ms: number, offset: number): string {
  if (!(ms >= 0 && ms <= maxMs)) throw new RecordError('the timestamp is no time between the years 1970 and 2262')
  return `${Math.floor(ms)}${String(offset % 1_000_000).padStart(6, '0')}`
}
