import type { RE2JS } from 're2js'
import { isInYearRange } from '../../platform/parse-time.ts'
import { asBuffer, isList, parseJson } from '../json.ts'
import { RecordError } from '../sink.ts'
import { charactersPerStep, type CostBudget } from './cost.ts'
import { type CelFunction, compilePattern, libraryFunction } from './library.ts'
import { checkedInteger, isMap, keysOf, typeName, wrongTypes } from './operators.ts'

const maxPatternLength = 256

/** @throws RecordError */
export function checkedTime(time: Date): Date {
  if (isInYearRange(time.getTime())) return time
  throw new RecordError('a time must be in the years 1 to 9999')
}

/** @param constant the pattern, if the expression has it as a literal */
function matcher(budget: CostBudget, constant: unknown): CelFunction {
  let compiled: RE2JS | undefined = typeof constant === 'string' ? compilePattern(constant) : undefined
  return (text, pattern) => {
    if (typeof text !== 'string' || typeof pattern !== 'string') throw wrongTypes('matches()', text, pattern)
    if (constant === undefined) {
      if (pattern.length > maxPatternLength)
        throw new RecordError(`a computed pattern may have ${maxPatternLength} characters at most`)
      budget.spend(pattern.length * 200)
      if (compiled?.pattern() !== pattern) compiled = compilePattern(pattern)
      budget.spend(compiled.programSize() * 10)
    }
    budget.spend((compiled!.programSize() * (text.length + 1)) / 4)
    return compiled!.test(text)
  }
}

/** The steps of a function of the library, in addition to one pass over its arguments. */
function extraSteps(name: string, first: unknown, second: unknown): number {
  const length = typeof first === 'string' ? first.length : 0
  const otherLength = typeof second === 'string' ? second.length : 0
  // The library parses a duration with a backtracking pattern, and converts time zones with `Intl`.
  if (name === 'duration') return length ** 3 / 16
  if (first instanceof Date && second !== undefined) return 5000
  const search = (length * otherLength) / 128
  if (name === 'split') return search + length / 2
  return name === 'contains' || name === 'indexOf' || name === 'lastIndexOf' ? search : 0
}

function join(budget: CostBudget, list: unknown, separator: unknown = ''): string {
  if (!isList(list) || typeof separator !== 'string') throw wrongTypes('join()', list, separator)
  const texts = list.map((item) => {
    if (typeof item !== 'string') throw wrongTypes('join()', item)
    budget.spend(1 + (item.length + separator.length) / charactersPerStep)
    return item
  })
  return texts.join(separator)
}

/**
 * A function, or a method whose receiver is the first of `count` values.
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
  const library = libraryFunction(count, (names) =>
    isMethod ? `${names[0]}.${name}(${names.slice(1).join()})` : `${name}(${names.join()})`,
  )
  if (library === undefined) return undefined
  const standard: CelFunction = (...values) => {
    budget.spend(10 + extraSteps(name, values[0], values[1]))
    for (const value of values) {
      if (isList(value) || isMap(value)) throw wrongTypes(`${name}()`, ...values)
      budget.read(value)
    }
    // Positions are ints, and may come from JSON.
    return library(...values.map((value, at) => (at > 0 && Number.isInteger(value) ? BigInt(value as number) : value)))
  }
  switch (name) {
    case 'dyn':
      return (value) => value
    case 'type':
      return (value) => library(isList(value) ? [] : isMap(value) ? {} : value)
    case 'size':
      return (value) =>
        isList(value) ? BigInt(value.length) : isMap(value) ? BigInt(keysOf(value, budget).length) : standard(value)
    case 'join':
      return (list, separator) => join(budget, list, separator)
    case 'string':
      return (value) => {
        if (value instanceof Date) return checkedTime(value).toISOString()
        return typeName(value) === 'duration' ? String(value) : standard(value)
      }
    case 'double':
      return (value) => (value instanceof Date ? value.getTime() / 1000 : standard(value))
    case 'int':
    case 'uint':
      return (value) => {
        if (value === '') throw new RecordError(`${name}() is not defined for an empty text`)
        const number = value instanceof Date ? Math.floor(value.getTime() / 1000) : value
        return checkedInteger((standard(number) as bigint).valueOf())
      }
    case 'json':
      return (bytes) => {
        if (!(bytes instanceof Uint8Array)) throw wrongTypes('json()', bytes)
        budget.spend(200 + bytes.length)
        const value = parseJson(asBuffer(bytes).toString())
        if (value === undefined) throw new RecordError('json() needs valid JSON')
        return value
      }
    default:
      return standard
  }
}
