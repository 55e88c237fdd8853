import type { BinaryOperator } from '@marcbachmann/cel-js'
import { isList } from '../json.ts'
import { RecordError } from '../record.ts'
import type { CostBudget } from './cost.ts'
import { compareTexts } from './strings.ts'
import { calculateTime, nanosOf } from './times.ts'
import {
  type CelNumber,
  checkedInt,
  CelDuration,
  isInt,
  isMap,
  isNumber,
  isUint,
  typeName,
  Uint,
  withoutUint,
  wrongTypes,
} from './types.ts'

// A JSON number is a double, and a literal such as `1` is an int. Unlike in strict CEL, arithmetic may mix the types of numbers.

type CelOperator = (left: unknown, right: unknown) => unknown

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
  if (typeName(key) === 'number' || typeof key === 'boolean') return String(withoutUint(key))
  throw new RecordError(`a key cannot be of type ${typeName(key)}`)
}

/** The members of a large object take much longer than other steps. */
export function keysOf(map: object, budget: CostBudget, stepsPerKey = 4): readonly string[] {
  const keys = Object.keys(map)
  budget.spend(keys.length * stepsPerKey)
  return keys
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

function calculateExactly(op: keyof typeof arithmetic, a: bigint, b: bigint): bigint {
  if ((op === '/' || op === '%') && b === 0n) throw new RecordError('division by zero')
  return (arithmetic[op] as unknown as (a: bigint, b: bigint) => bigint)(a, b)
}

function calculate(op: keyof typeof arithmetic, a: CelNumber, b: CelNumber): CelNumber {
  const areIntegers = typeof a === 'bigint' && typeof b === 'bigint'
  const rounded = arithmetic[op](Number(a), Number(b))
  // Whole numbers stay exact where a double would round them.
  if (!areIntegers && !(isWhole(a) && isWhole(b) && (isLong(a) || (op !== '/' && (isLong(b) || isLong(rounded))))))
    return rounded
  if (!areIntegers && (op === '/' || op === '%') && Number(b) === 0) return rounded
  const exact = calculateExactly(op, BigInt(a), BigInt(b))
  if (areIntegers && isInt(a) && isInt(b)) return checkedInt(exact)
  return isInt(exact) || isUint(exact) ? exact : areIntegers ? checkedInt(exact) : rounded
}

/** Two uints give a uint. With another integer, the result may have either type. */
function calculateUnsigned(op: keyof typeof arithmetic, left: unknown, right: unknown): unknown {
  const [a, b] = [withoutUint(left), withoutUint(right)]
  if (!isNumber(a) || !isNumber(b)) throw wrongTypes(`"${op}"`, a, b)
  if (typeof a === 'number' || typeof b === 'number') return calculate(op, a, b)
  const exact = calculateExactly(op, a, b)
  return (left instanceof Uint && right instanceof Uint) || !isInt(exact) ? new Uint(exact) : exact
}

const isTime = (value: unknown): value is Date | CelDuration => value instanceof Date || value instanceof CelDuration

function calculateOther(op: keyof typeof arithmetic, a: unknown, b: unknown, budget: CostBudget): unknown {
  if (a instanceof Uint || b instanceof Uint) return calculateUnsigned(op, a, b)
  budget.read(a)
  budget.read(b)
  if (op === '+') {
    if (typeof a === 'string' && typeof b === 'string') return a + b
    if (a instanceof Uint8Array && b instanceof Uint8Array) return Buffer.concat([a, b])
    if (isList(a) && isList(b)) {
      budget.spend(a.length + b.length)
      return a.concat(b)
    }
  }
  const time = (op === '+' || op === '-') && isTime(a) && isTime(b) && calculateTime(op, a, b)
  if (time) return time
  throw wrongTypes(`"${op}"`, a, b)
}

/** Two numbers that have the order of the values. Undefined: these have none. */
function ranksOf(a: unknown, b: unknown): readonly [CelNumber, CelNumber] | undefined {
  if (typeName(a) !== typeName(b)) return undefined
  if (typeof a === 'string') return [compareTexts(a, b as string), 0]
  if (typeof a === 'boolean') return [Number(a), Number(b)]
  if (a instanceof Uint8Array) return [Buffer.compare(a, b as Uint8Array), 0]
  if (isTime(a)) return [nanosOf(a), nanosOf(b as typeof a)]
  return typeName(a) === 'number' ? [withoutUint(a) as CelNumber, withoutUint(b) as CelNumber] : undefined
}

function equals(a: unknown, b: unknown, budget: CostBudget): boolean {
  budget.spend(1)
  if (isNumber(a) && isNumber(b)) return a <= b && a >= b
  budget.read(a)
  if (b instanceof Uint) return equals(a, b.value, budget)
  if (typeof a !== 'object' || a === null || a === b) return a === b
  if (isList(a)) return isList(b) && a.length === b.length && a.every((item, at) => equals(item, b[at], budget))
  if (isMap(a)) {
    if (!isMap(b)) return false
    const keys = keysOf(a, budget)
    return keys.length === keysOf(b, budget).length && keys.every((key) => equals(a[key], member(b, key), budget))
  }
  const ranks = ranksOf(a, b)
  return ranks !== undefined && ranks[0] <= ranks[1] && ranks[0] >= ranks[1]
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
  if (op === '<' || op === '<=' || op === '>' || op === '>=') {
    const compare = comparisons[op]
    return (a, b) => {
      if (isNumber(a) && isNumber(b)) return compare(a, b)
      budget.read(a)
      budget.read(b)
      const ranks = ranksOf(a, b)
      if (ranks === undefined) throw wrongTypes(`"${op}"`, a, b)
      return compare(...ranks)
    }
  }
  return (a, b) => (isNumber(a) && isNumber(b) ? calculate(op, a, b) : calculateOther(op, a, b, budget))
}
