import { isList } from '../json.ts'
import { RecordError } from '../record.ts'

// The values of CEL. A double is a `number`, an int a `bigint`, and a timestamp a `Date`. An integer of a payload that is too large for
// an int is a `bigint` too.

export type CelNumber = number | bigint

export const isInt = (value: bigint): boolean => BigInt.asIntN(64, value) === value
export const isUint = (value: bigint): boolean => BigInt.asUintN(64, value) === value

/** @throws RecordError */
export function checkedInt(value: bigint): bigint {
  if (isInt(value)) return value
  throw new RecordError('integer overflow')
}

export class Uint {
  /** @throws RecordError */
  constructor(readonly value: bigint) {
    if (!isUint(value)) throw new RecordError('unsigned integer overflow')
  }
}

/** For operations that treat an int and a uint alike. */
export const withoutUint = (value: unknown): unknown => (value instanceof Uint ? value.value : value)

export class CelDuration {
  /** @throws RecordError */
  constructor(readonly nanos: bigint) {
    if (!isInt(nanos)) throw new RecordError('a duration must be shorter than 292 years')
  }

  toString(): string {
    const digits = String(this.nanos < 0n ? -this.nanos : this.nanos).padStart(10, '0')
    const fraction = `.${digits.slice(-9)}`.replace(/\.?0*$/, '')
    return `${this.nanos < 0n ? '-' : ''}${digits.slice(0, -9)}${fraction}s`
  }
}

export function isNumber(value: unknown): value is CelNumber {
  return typeof value === 'number' || typeof value === 'bigint'
}

export function isMap(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null) return false
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === Object.prototype || prototype === null
}

export function typeName(value: unknown): string {
  if (value === null) return 'null'
  if (isNumber(value) || value instanceof Uint) return 'number'
  if (typeof value !== 'object') return typeof value === 'boolean' ? 'bool' : 'string'
  if (isList(value)) return 'list'
  if (isMap(value)) return 'map'
  if (value instanceof Uint8Array) return 'bytes'
  return value instanceof Date ? 'timestamp' : value instanceof CelDuration ? 'duration' : 'type'
}

export function wrongTypes(operation: string, ...values: unknown[]): RecordError {
  return new RecordError(`${operation} is not defined for ${values.map(typeName).join(' and ')}`)
}
