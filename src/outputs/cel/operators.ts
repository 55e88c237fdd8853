import type { BinaryOperator } from '@marcbachmann/cel-js'
import { isList } from '../json.ts'
import { RecordError } from '../sink.ts'
import type { CostBudget } from './cost.ts'
import { libraryFunction } from './library.ts'

// A JSON number is a double, and a literal such as `1` is an int. Unlike in strict CEL, arithmetic may mix them. An int and a uint are
// both a `bigint`.

type CelNumber = number | bigint
type CelOperator = (left: unknown, right: unknown) => unknown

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
  if (typeof value === 'object') {
    if (isList(value)) return 'list'
    if (isMap(value)) return 'map'
    if (value instanceof Uint8Array) return 'bytes'
    return value instanceof Date ? 'timestamp' : 'nanos' in value ? 'duration' : 'type'
  }
  return isNumber(value) ? 'number' : typeof value === 'boolean' ? 'bool' : 'string'
}

export function wrongTypes(operation: string, ...values: unknown[]): RecordError {
  return new RecordError(`${operation} is not defined for ${values.map(typeName).join(' and ')}`)
}

/** Undefined: there is no such field or element. */
export function member(container: unknown, key: unknown): unknown {
  if (isList(container)) return isNumber(key) ? container[Number(key)] : undefined
  if (!isMap(container)) return undefined
  const name = mapKey(key)
  return Object.hasOwn(container, name) ? container[name] : undefined
}

/** Keys are texts, as in JSON. */
export function mapKey(key: unknown): string {
  if (typeof key === 'string') return key
  if (isNumber(key) || typeof key === 'boolean') return String(key)
  throw new RecordError(`a key cannot be of type ${typeName(key)}`)
}

/** Listing the keys of a large object takes much longer than other steps. */
export function keysOf(map: object, budget: CostBudget, stepsPerKey = 4): string[] {
  const keys = Object.keys(map)
  budget.spend(keys.length * stepsPerKey)
  return keys
}

const fitsInteger = (value: bigint): boolean => value >= -(2n ** 63n) && value < 2n ** 64n

export function checkedInteger(value: bigint): bigint {
  if (fitsInteger(value)) return value
  throw new RecordError('integer overflow')
}

/** JavaScript has the same operators for two numbers and for two bigints. */
const arithmetic = {
  '+': (a: number, b: number) => a + b,
  '-': (a: number, b: number) => a - b,
  '*': (a: number, b: number) => a * b,
  '/': (a: number, b: number) => a / b,
  '%': (a: number, b: number) => a % b,
}

const comparisons = {
  '<': (a: CelNumber, b: CelNumber) => a < b,
  '<=': (a: CelNumber, b: CelNumber) => a <= b,
  '>': (a: CelNumber, b: CelNumber) => a > b,
  '>=': (a: CelNumber, b: CelNumber) => a >= b,
}

const isWhole = (value: CelNumber): boolean => typeof value === 'bigint' || Number.isSafeInteger(value)
const isLong = (value: CelNumber): boolean => Math.abs(Number(value)) > Number.MAX_SAFE_INTEGER

function calculate(op: keyof typeof arithmetic, a: CelNumber, b: CelNumber): CelNumber {
  const areIntegers = typeof a === 'bigint' && typeof b === 'bigint'
  const rounded = arithmetic[op](Number(a), Number(b))
  // Whole numbers stay exact where a double would round them.
  if (!areIntegers && !(isWhole(a) && isWhole(b) && (isLong(a) || (op !== '/' && (isLong(b) || isLong(rounded))))))
    return rounded
  if ((op === '/' || op === '%') && Number(b) === 0) {
    if (areIntegers) throw new RecordError('division by zero')
    return rounded
  }
  const exact = (arithmetic[op] as unknown as (a: bigint, b: bigint) => bigint)(BigInt(a), BigInt(b))
  return areIntegers || fitsInteger(exact) ? checkedInteger(exact) : rounded
}

function equals(a: unknown, b: unknown, budget: CostBudget): boolean {
  budget.spend(1)
  if (isNumber(a) && isNumber(b)) return a <= b && a >= b
  budget.read(a)
  if (typeof a !== 'object' || a === null || a === b) return a === b
  if (isList(a)) return isList(b) && a.length === b.length && a.every((item, at) => equals(item, b[at], budget))
  if (a instanceof Uint8Array) return b instanceof Uint8Array && Buffer.compare(a, b) === 0
  if (typeName(a) !== typeName(b)) return false
  if (!isMap(a)) return Number(a) === Number(b)
  const keys = keysOf(a, budget)
  return keys.length === keysOf(b!, budget).length && keys.every((key) => equals(a[key], member(b, key), budget))
}

export function binaryOperator(op: BinaryOperator, budget: CostBudget): CelOperator {
  if (op === '==') return (a, b) => equals(a, b, budget)
  if (op === '!=') return (a, b) => !equals(a, b, budget)
  if (op === 'in')
    return (a, b) => {
      if (isList(b)) return b.some((item) => equals(a, item, budget))
      budget.read(a)
      if (isMap(b)) return member(b, a) !== undefined
      throw wrongTypes('"in"', a, b)
    }
  const standard = libraryFunction(2, ([a, b]) => `${a} ${op} ${b}`)!
  const other: CelOperator = (a, b) => {
    if (op === '+' && isList(a) && isList(b)) {
      budget.spend(a.length + b.length)
      return [...a, ...b]
    }
    if (a === null || b === null || [a, b].some((value) => isList(value) || isMap(value) || isNumber(value)))
      throw wrongTypes(`"${op}"`, a, b)
    budget.read(a)
    budget.read(b)
    return op === '+' && typeof a === 'string' && typeof b === 'string' ? a + b : standard(a, b)
  }
  if (op === '<' || op === '<=' || op === '>' || op === '>=') {
    const compare = comparisons[op]
    return (a, b) => (isNumber(a) && isNumber(b) ? compare(a, b) : other(a, b))
  }
  return (a, b) => (isNumber(a) && isNumber(b) ? calculate(op, a, b) : other(a, b))
}
