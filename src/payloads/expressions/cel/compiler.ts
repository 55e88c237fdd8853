import { setMember } from '../../formats/heap-cost.ts'
import type { ASTNode } from '@marcbachmann/cel-js'
import type { TimeZone } from '../../../base/platform/text/time-zone.ts'
import { isList } from '../json.ts'
import { NoFields, type OutputRecord, RecordError } from '../record.ts'
import { checkZone, instantOf } from '../time-value.ts'
import { type CostBudget, CostError } from './cost.ts'
import { namespaces } from './extensions.ts'
import { findFunction } from './functions.ts'
import { bytesLiteral, ExpressionError, libraryFunction } from './library.ts'
import { binaryOperator, keysOf, mapKey, member } from './operators.ts'
import { timestampAt } from './times.ts'
import { checkedInt, CelDuration, isMap, isNumber, typeName, Uint, withoutUint, wrongTypes } from './types.ts'
import { variables } from './variables.ts'

/** Undefined: it has read a field that is not there. This spreads like an error of CEL, and is also the empty optional. */
export type Evaluation = (record: OutputRecord) => unknown

/** The variable of a macro. */
interface MacroVariable {
  readonly name: string
  value: unknown
}

const loops = new Set(['all', 'exists', 'exists_one', 'map', 'filter'])
const typeNames = new Set(['bool', 'bytes', 'double', 'int', 'list', 'map', 'null_type', 'string', 'type', 'uint'])
/** An exception takes as long as this many steps. */
const errorSteps = 200
const timestampSteps = 20
/** A map is an object, whose keys are texts. These are the keys of other types, by their texts. */
const typedKeys = new WeakMap<object, Map<string, unknown>>()

/** Turns a syntax tree into closures. */
export class CelCompiler {
  /** The variables of the message that the expression reads. */
  readonly used = new Set<string>()
  readonly #budget: CostBudget
  readonly #scope: MacroVariable[] = []
  readonly #timezone: TimeZone | undefined
  readonly #needsZone: boolean
  #nodes = 0
  /** The default that the expression has for the fields that are being compiled. */
  #default: ASTNode | undefined = undefined

  constructor(budget: CostBudget, timezone: TimeZone | undefined, needsZone: boolean) {
    this.#timezone = timezone
    this.#needsZone = needsZone
    this.#budget = budget
  }

  /** @throws ExpressionError */
  compile(node: ASTNode): Evaluation {
    this.#nodes++
    switch (node.op) {
      case 'value': {
        if (node.args instanceof Uint8Array) {
          const bytes = bytesLiteral(node.input.slice(node.start, node.end))
          return () => bytes
        }
        const isUint = typeof node.args === 'object' && node.args !== null
        const value = isUint ? new Uint(node.args.valueOf()) : node.args
        return () => value
      }
      case 'id':
        return this.#variable(node.args, node.start)
      case '.':
      case '.?':
      case '[]':
      case '[?]':
        return this.#access(node, false)
      case 'list':
        return this.#apply(node.args, (values) => values)
      case 'map':
        return this.#apply(node.args.flat(), (values) => this.#map(values))
      case '?:': {
        const condition = this.#condition(node.args[0])
        const [then, otherwise] = [this.compile(node.args[1]), this.compile(node.args[2])]
        return (record) => {
          const holds = condition(record)
          return holds === undefined ? undefined : holds ? then(record) : otherwise(record)
        }
      }
      case '&&':
      case '||': {
        const operands = node.args.map((operand) => this.#condition(operand))
        const decisive = node.op === '||'
        return (record) => this.#decide(decisive, operands, (operand) => operand(record))
      }
      case '!_': {
        const operand = this.#condition(node.args)
        return (record) => {
          const holds = operand(record)
          return holds === undefined ? undefined : !holds
        }
      }
      case '-_': {
        const operand = this.compile(node.args)
        return (record) => negate(operand(record))
      }
      case 'call':
        return this.#call(node.args[0], false, node.args[1], node.start)
      case 'rcall':
        return this.#method(...node.args, node.start)
      default:
        return this.#binary(node.args, binaryOperator(node.op, this.#budget))
    }
  }

  #variable(name: string, at: number): Evaluation {
    const local = this.#scope.findLast((variable) => variable.name === name)
    if (local) return () => local.value
    const variable = variables.get(name)
    if (variable) {
      this.used.add(name)
      return variable.read
    }
    if (!typeNames.has(name))
      throw new ExpressionError(
        // A long name may be a secret that was pasted at the wrong key.
        `${name.length > 10 ? 'the name' : `"${name}"`} is not one of ${[...variables.keys()].join(', ')}; a string needs quotes inside the expression`,
        at,
      )
    const type = libraryFunction(0, () => name)!()
    return () => type
  }

  /** @param isTest inside `has`, where it is no error if the container is neither a map nor a list */
  #access(node: ASTNode, isTest: boolean): Evaluation {
    if (node.op !== '.' && node.op !== '.?' && node.op !== '[]' && node.op !== '[?]') return this.compile(node)
    const [from, field] = node.args
    this.#nodes++
    const container = this.#access(from, isTest)
    const key = typeof field === 'string' ? () => field : this.compile(field)
    const isOptional = isTest || node.op.includes('?')
    const { input } = node
    const parent = input.slice(from.start, from.end)
    const access = {
      path: input.slice(node.start, node.end),
      from: parent,
      rest: input.slice(node.end),
      isOptional: this.#default !== undefined || isTest || isOptionalChain(node),
      mayBeAbsent: this.#default?.op === 'value' && this.#default.args === null,
    }
    return (record) => {
      const value = container(record)
      const name = withoutUint(key(record))
      if (value === undefined || name === undefined) return undefined
      if (typeof field !== 'string') this.#budget.read(name)
      const found = member(value, name)
      if (found === undefined && value !== null && !isOptional && !isMap(value) && !(isList(value) && isNumber(name)))
        throw new (parent === 'payload' ? NoFields : RecordError)(
          `${parent} is ${value === '' ? 'empty' : `of type ${typeName(value)}`}, not a JSON ${isNumber(name) ? 'array' : 'object'}`,
        )
      record.fields?.read(access, value, name, found !== undefined)
      return found
    }
  }

  #binary(nodes: readonly [ASTNode, ASTNode], operate: (left: unknown, right: unknown) => unknown): Evaluation {
    const [left, right] = [this.compile(nodes[0]), this.compile(nodes[1])]
    return (record) => {
      const a = left(record)
      const b = right(record)
      if (a === undefined || b === undefined) return undefined
      return operate(a, b)
    }
  }

  #apply(nodes: readonly ASTNode[], operate: (values: unknown[]) => unknown): Evaluation {
    const operands = nodes.map((node) => this.compile(node))
    return (record) => {
      const values = operands.map((operand) => operand(record))
      return values.includes(undefined) ? undefined : operate(values)
    }
  }

  #map(keysAndValues: readonly unknown[]): object {
    // Without a prototype, `__proto__` is a key like any other.
    const map = Object.create(null) as Record<string, unknown>
    this.#budget.spend(10)
    for (let at = 0; at < keysAndValues.length; at += 2) {
      const key = keysAndValues[at]
      this.#budget.read(key)
      const text = mapKey(key)
      if (text in map) throw new RecordError('a map has the same key twice')
      setMember(map, text, keysAndValues[at + 1])
      if (text !== key) typedKeys.set(map, (typedKeys.get(map) ?? new Map<string, unknown>()).set(text, key))
    }
    return map
  }

  #keysOf(map: Record<string, unknown>): readonly unknown[] {
    const texts = keysOf(map, this.#budget)
    const typed = typedKeys.get(map)
    return typed ? texts.map((text) => typed.get(text) ?? text) : texts
  }

  #condition(node: ASTNode): (record: OutputRecord) => boolean | undefined {
    const evaluate = this.compile(node)
    return (record) => asCondition(evaluate(record))
  }

  /** In CEL, one decisive operand gives the result, even if others fail. */
  #decide<T>(decisive: boolean, items: readonly T[], test: (item: T) => boolean | undefined): boolean | undefined {
    let failure: RecordError | undefined
    let isMissing = false
    for (const item of items) {
      try {
        const holds = test(item)
        if (holds === decisive) return decisive
        isMissing ||= holds === undefined
      } catch (error) {
        if (error instanceof CostError || !(error instanceof RecordError)) throw error
        this.#budget.spend(errorSteps)
        failure ??= error
      }
    }
    if (failure) throw failure
    return isMissing ? undefined : !decisive
  }

  #call(name: string, isMethod: boolean, nodes: readonly ASTNode[], at: number): Evaluation {
    const last = nodes.at(-1)
    if (name === (isMethod ? 'hasValue' : 'has') && nodes.length === 1) {
      const field = this.#access(last!, true)
      return (record) => field(record) !== undefined
    }
    if (name === 'timestamp' && !isMethod && nodes.length === 1) {
      const operand = this.compile(last!)
      const needsZone = this.#needsZone && last!.op !== 'value'
      return (record) => {
        const value = operand(record)
        this.#budget.spend(timestampSteps)
        if (value === undefined || value instanceof Date) return value
        if (needsZone) checkZone(withoutUint(value), this.#timezone)
        return timestampAt(instantOf(withoutUint(value), this.#timezone, record.atMs))
      }
    }
    try {
      const run = findFunction(name, isMethod, nodes.length, last?.op === 'value' ? last.args : undefined, this.#budget)
      if (run) return this.#apply(nodes, (values) => run(...values))
    } catch (error) {
      throw error instanceof RecordError ? new ExpressionError(error.message, last!.start) : error
    }
    const count = nodes.length - (isMethod ? 1 : 0)
    throw new ExpressionError(`there is no function ${name}() with ${count} argument${count === 1 ? '' : 's'}`, at)
  }

  #method(name: string, receiver: ASTNode, nodes: readonly ASTNode[], at: number): Evaluation {
    const [first, ...rest] = nodes
    if (
      receiver.op === 'id' &&
      namespaces.has(receiver.args) &&
      !this.#scope.some(({ name }) => name === receiver.args)
    )
      return this.#call(`${receiver.args}.${name}`, false, nodes, at)
    if (name === 'value' && first === undefined) return this.compile(receiver)
    if ((name === 'orValue' || name === 'or') && nodes.length === 1) {
      const outer = this.#default
      this.#default = first
      const optional = this.compile(receiver)
      this.#default = outer
      const otherwise = this.compile(first!)
      return (record) => {
        const value = optional(record)
        return value === undefined ? otherwise(record) : value
      }
    }
    if (first?.op === 'id' && loops.has(name) && (rest.length === 1 || (name === 'map' && rest.length === 2)))
      return this.#loop(name, this.compile(receiver), { name: first.args, value: undefined }, rest)
    if (first?.op === 'id' && name === 'bind' && receiver.args === 'cel' && rest.length === 2) {
      const value = this.compile(rest[0]!)
      const variable: MacroVariable = { name: first.args, value: undefined }
      const body = this.#within(variable, rest[1]!)
      return (record) => body(record, value(record))
    }
    return this.#call(name, true, [receiver, ...nodes], at)
  }

  /** Each run of the body costs one step for each of its nodes. */
  #within(variable: MacroVariable, node: ASTNode): (record: OutputRecord, value: unknown) => unknown {
    const before = this.#nodes
    this.#scope.push(variable)
    const body = this.compile(node)
    this.#scope.pop()
    const steps = this.#nodes - before
    return (record, value) => {
      this.#budget.spend(steps)
      variable.value = value
      return body(record)
    }
  }

  #loop(name: string, range: Evaluation, variable: MacroVariable, nodes: readonly ASTNode[]): Evaluation {
    const bodies = nodes.map((node) => this.#within(variable, node))
    const transform = name === 'map' ? bodies.pop() : undefined
    const [predicate] = bodies
    return (record) => {
      const container = range(record)
      if (container === undefined) return undefined
      const items: unknown = isMap(container) ? this.#keysOf(container) : container
      if (!isList(items)) throw wrongTypes(`${name}()`, container)
      const test = (item: unknown): boolean | undefined => (predicate ? asCondition(predicate(record, item)) : true)
      if (name === 'all' || name === 'exists') return this.#decide(name === 'exists', items, test)
      const results: unknown[] = []
      for (const item of items) {
        const holds = test(item)
        if (holds === false) continue
        const result = holds && (transform ? transform(record, item) : item)
        if (result === undefined) return undefined
        results.push(result)
      }
      return name === 'exists_one' ? results.length === 1 : results
    }
  }
}

function isOptionalChain(node: ASTNode): boolean {
  if (node.op === '.' || node.op === '[]') return isOptionalChain(node.args[0])
  return node.op === '.?' || node.op === '[?]'
}

function asCondition(value: unknown): boolean | undefined {
  if (value === undefined || typeof value === 'boolean') return value
  throw wrongTypes('a condition', value)
}

function negate(value: unknown): unknown {
  if (typeof value === 'number') return -value
  if (typeof value === 'bigint') return checkedInt(-value)
  if (value instanceof CelDuration) return new CelDuration(-value.nanos)
  if (value === undefined) return undefined
  throw wrongTypes('"-"', value)
}
