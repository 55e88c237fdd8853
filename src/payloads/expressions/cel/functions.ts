import { isUtf8 } from 'node:buffer'
import type { RE2JS } from 're2js'
import { isList } from '../json.ts'
import { Payload } from '../payload.ts'
import { RecordError } from '../record.ts'
import type { CostBudget } from './cost.ts'
import { overloads } from './extensions.ts'
import { type CelFunction, compilePattern, libraryFunction } from './library.ts'
import { listFunctions } from './math.ts'
import { keysOf } from './operators.ts'
import { expandedSize } from './pattern-size.ts'
import { codePoints } from './strings.ts'
import { checkedInt, CelDuration, isMap, Uint, withoutUint, wrongTypes } from './types.ts'

const maxPatternLength = 256
/** Bounds the time to compile a pattern. */
const maxExpandedSize = 6000

/** @param constant the pattern, if the expression has it as a literal */
function matcher(budget: CostBudget, constant: unknown): CelFunction {
  let compiled: RE2JS | undefined = typeof constant === 'string' ? compilePattern(constant) : undefined
  return (text, pattern) => {
    if (typeof text !== 'string' || typeof pattern !== 'string') throw wrongTypes('matches()', text, pattern)
    if (constant === undefined) {
      if (pattern.length > maxPatternLength)
        throw new RecordError(`a computed pattern must not exceed ${maxPatternLength} characters`)
      budget.spend(pattern.length * 200)
      if (compiled?.pattern() !== pattern) {
        if (expandedSize(pattern) > maxExpandedSize)
          throw new RecordError('a computed pattern has too many repetitions')
        compiled = compilePattern(pattern)
      }
      budget.spend(compiled.programSize() * 10)
    }
    const program = compiled!
    budget.spend((program.programSize() * (text.length + 1)) / 4)
    return program.test(text)
  }
}

/** Devices pad their numbers, and end them with a line break or a zero byte. */
function unpadded(value: unknown): unknown {
  return typeof value === 'string' && value.length <= 100 ? value.replace(/\0+$/, '').trim() : value
}

/** For `int()` and `uint()`, which check the range. */
function integerOf(name: string, given: unknown): bigint {
  const value = unpadded(withoutUint(given))
  if (typeof value === 'bigint') return value
  if (value instanceof Date) return BigInt(Math.floor(value.getTime() / 1000))
  if (typeof value === 'number') {
    // The specification excludes the least int too, because a double of that value may be a rounded one.
    if (!(value > -(2 ** 63) && value < 2 ** 64)) throw new RecordError(`integer overflow: ${name}(${value})`)
    return BigInt(Math.trunc(value))
  }
  if (typeof value !== 'string') throw wrongTypes(`${name}()`, value)
  if (/^[+-]?\d{1,100}$/.test(value)) return BigInt(value)
  throw new RecordError(`${name}() needs a string that contains an integer`)
}

function ownFunction(name: string, count: number, budget: CostBudget): CelFunction | undefined {
  if (listFunctions.has(name) && count > 0) {
    const ofList = overloads.find((overload) => overload.name === name)!
    return (...values) => ofList.call(budget, count === 1 && isList(values[0]) ? values : [values])
  }
  const forms = overloads.filter((overload) => overload.name === name && overload.parameters.length === count)
  if (forms.length === 0) return undefined
  return (...values) => {
    for (const form of forms) {
      const result = form.call(budget, values)
      if (result !== undefined) return result
    }
    throw wrongTypes(`${name.replace(/^\./, '')}()`, ...values)
  }
}

/**
 * A function, or a method whose receiver is the first of `count` values.
 * @param name with its namespace, if it has one
 * @param constant the last argument, if it is a literal
 * @returns undefined if there is none
 * @throws RecordError for an invalid pattern
 */
export function findFunction(
  name: string,
  isMethod: boolean,
  count: number,
  constant: unknown,
  budget: CostBudget,
): CelFunction | undefined {
  if (name === 'matches' && count === 2) return matcher(budget, constant)
  const own = ownFunction(isMethod ? `.${name}` : name, count, budget)
  if (own !== undefined || name.includes('.')) return own
  const library = libraryFunction(count, (names) =>
    isMethod ? `${names[0]}.${name}(${names.slice(1).join()})` : `${name}(${names.join()})`,
  )
  if (library === undefined) return undefined
  const standard: CelFunction = (...values) => {
    budget.spend(10)
    for (const value of values) {
      if (isList(value) || isMap(value) || value instanceof CelDuration) throw wrongTypes(`${name}()`, ...values)
      budget.read(value)
    }
    // Positions are ints, and may come from JSON.
    return library(
      ...values.map((value, at) => (at > 0 && Number.isInteger(value) ? BigInt(value as number) : withoutUint(value))),
    )
  }
  switch (name) {
    case 'dyn':
      return (value) => value
    case 'type': {
      const uint = libraryFunction(0, () => 'uint')!()
      const duration = libraryFunction(0, () => 'google.protobuf.Duration')!()
      return (value) => {
        if (value instanceof Uint || value instanceof CelDuration) return value instanceof Uint ? uint : duration
        return library(isList(value) ? [] : isMap(value) ? {} : value instanceof Date ? new Date(0) : value)
      }
    }
    case 'size':
      return (value) => {
        if (isList(value) || isMap(value)) return BigInt((isList(value) ? value : keysOf(value, budget)).length)
        if (typeof value !== 'string') return standard(value)
        budget.read(value)
        return BigInt(codePoints(value))
      }
    case 'string':
      return (value) => {
        if (value instanceof Date) return value.toISOString()
        const text = value instanceof CelDuration ? value.toString() : standard(value)
        if (!isMethod && value instanceof Uint8Array && !isUtf8(value))
          throw new RecordError('string() needs valid UTF-8')
        return text
      }
    case 'double':
      return (value) => {
        if (value instanceof Date) return value.getTime() / 1000
        return value instanceof CelDuration ? Number(value.nanos) / 1e9 : standard(unpadded(value))
      }
    case 'int':
      return (value) => checkedInt(integerOf(name, value))
    case 'uint':
      return (value) => new Uint(integerOf(name, value))
    case 'json':
      return (bytes) => {
        if (!(bytes instanceof Uint8Array)) throw wrongTypes('json()', bytes)
        budget.spend(200 + bytes.length)
        const value = new Payload(bytes).value()
        if (value === undefined) throw new RecordError('json() needs valid JSON')
        return value
      }
    default:
      return standard
  }
}
