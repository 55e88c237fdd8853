import { isUtf8 } from 'node:buffer'
import { findTimeZone, type TimeZone } from '../../base/platform/text/time-zone.ts'
import { CelCompiler } from './cel/compiler.ts'
import { CostBudget } from './cel/cost.ts'
import { checkTypes, ExpressionError, parse } from './cel/library.ts'
import { keysOf } from './cel/operators.ts'
import { CelDuration, isMap, Uint } from './cel/types.ts'
import { publisherVariables } from './cel/variables.ts'
import { contentBytesOf } from './decoded-payload.ts'
import { NoFields, type OutputRecord, RecordError } from './record.ts'
import { portable } from '../formats/portable.ts'

/** What an expression gives: JSON, with 64-bit integers, bytes and times. */
export type Value =
  null | boolean | number | bigint | string | Uint8Array | Date | readonly Value[] | { readonly [key: string]: Value }

/** A checked CEL expression over the `variables` of a message. */
export interface Expression {
  readonly source: string
  /** The CEL type of the result; `dyn` if it depends on the message. */
  readonly type: string
  /** It reads one of the `publisherVariables`. */
  readonly usesPublisher: boolean
  readonly usesText: boolean
  readonly usesTime: boolean
  /** It reads `item` or `key`. */
  readonly usesElement: boolean
  /** The key `timezone` of its output: the zone of times that have none. */
  readonly timezone: TimeZone | undefined
  /** Undefined: it reads a field that is not there. @throws RecordError */
  evaluate(record: OutputRecord): Value | undefined
}

/**
 * Loads the CEL library on first use.
 * @param needsZone without `timezone`, a time of day in a message must have its own zone. Otherwise it is in UTC
 * @throws ExpressionError
 */
export const compileExpression = portable(
  'compileExpression',
  (source: string, timezone?: TimeZone, needsZone: boolean = false): Expression => {
    try {
      return compile(source, timezone, needsZone)
    } catch (error) {
      // The library limits brackets, but a chain like `1 + 1 + …` needs the stack just as much.
      throw error instanceof RangeError ? new ExpressionError('it has too many operators', 0) : error
    }
  },
)

/** A zone for `compileExpression` that can be sent to the payload worker. */
export const expressionZone = portable('expressionZone', findTimeZone)

function compile(source: string, timezone: TimeZone | undefined, needsZone: boolean): Expression {
  const tree = parse(source)
  const budget = new CostBudget()
  const compiler = new CelCompiler(budget, timezone, needsZone)
  const run = compiler.compile(tree)
  // A variable is as large as the message. Any other result may contain the message many times.
  const isVariable = tree.op === 'id' && compiler.used.size === 1
  return {
    source,
    timezone,
    type: checkTypes(source),
    usesPublisher: publisherVariables.some((name) => compiler.used.has(name)),
    usesText: compiler.used.has('text'),
    usesTime: compiler.used.has('time'),
    usesElement: compiler.used.has('item') || compiler.used.has('key'),
    evaluate(record) {
      try {
        budget.reset(contentBytesOf(record))
        const result = run(record)
        return isVariable || typeof result !== 'object' ? (result as Value | undefined) : checkedValue(result, budget)
      } catch (error) {
        if (!(error instanceof RecordError)) throw error
        record.fields?.failed(source)
        throw new (error instanceof NoFields ? NoFields : RecordError)(`${source}: ${error.message}`, error.summary)
      }
    },
  }
}

/** For an expression that has given undefined. */
export function whyNoValue({ source, usesText }: Expression, { message }: OutputRecord): string {
  const isBinary = usesText && !isUtf8(message.payload())
  return `${source} ${isBinary ? 'reads text, but the payload is not UTF-8; raw has its bytes' : 'reads a field that the message does not have'}`
}

/** Pays for writing the result, and replaces durations and uints. Only the lists and maps that the expression has made have these. */
function checkedValue(result: unknown, budget: CostBudget): Value {
  budget.spend(1)
  budget.read(result)
  if (typeof result !== 'object' || result === null || result instanceof Uint8Array || result instanceof Date)
    return result as Value
  if (result instanceof Uint) return result.value
  if (result instanceof CelDuration) return result.toString()
  checkMembers(result, budget)
  return result as Value
}

function checkMembers(result: object, budget: CostBudget): void {
  const members = result as Record<string | number, unknown>
  const check = (key: string | number): void => {
    const member = members[key]
    const value = checkedValue(member, budget)
    if (typeof value !== 'object' && typeof member === 'object') members[key] = value
  }
  if (Array.isArray(result)) for (const at of result.keys()) check(at)
  else if (isMap(result)) for (const key of keysOf(result, budget, 12)) check(checkedValue(key, budget) as string)
  else throw new RecordError('a type cannot be a result')
}
