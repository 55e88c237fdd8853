import type { ASTNode, Environment } from '@marcbachmann/cel-js'
import type { RE2JS } from 're2js'
import { loadPackage } from '../../../base/platform/load-package.ts'
import { RecordError } from '../record.ts'
import { namespaces, overloads } from './extensions.ts'
import { variables } from './variables.ts'

// The library parses, checks types and provides some standard functions. Its evaluator is not used for whole expressions: it has no
// cost limit, throws for each missing field, and fails for JSON with a key `constructor`.

/** The source is not a valid expression. */
export class ExpressionError extends Error {
  override readonly name = 'ExpressionError'

  /** @param at index in the source */
  constructor(why: string, at: number, hint = '') {
    super(`${why} (column ${at + 1})${hint}`)
  }
}

interface LibraryError extends Error {
  readonly summary?: string
  readonly range?: { readonly start: number }
}

const parameters = ['_0', '_1', '_2', '_3']
let loaded: Environment | undefined

function environment(): Environment {
  if (loaded) return loaded
  const cel = loadPackage('@marcbachmann/cel-js') as { Environment: typeof Environment }
  loaded = new cel.Environment({ homogeneousAggregateLiterals: false, enableOptionalTypes: true })
  for (const [name, { type }] of variables) loaded.registerVariable(name, type)
  for (const name of parameters) loaded.registerVariable(name, 'dyn')
  declareExtensions(loaded)
  return loaded
}

/** For the type check only. A namespace is a variable with a type of its own. */
function declareExtensions(environment: Environment): void {
  const known = new Set(environment.getDefinitions().functions.map(({ name }) => name))
  for (const name of namespaces)
    environment.registerType(`${name}Namespace`, class {}).registerVariable(name, `${name}Namespace`)
  for (const { name, parameters, result } of overloads) {
    const [namespace, method] = name.split('.')
    if (method === undefined || known.has(method)) continue
    const types = parameters.map((type) => (type === 'string' || type === 'bytes' ? type : 'dyn'))
    const receiver = namespace === '' ? types.shift() : `${namespace}Namespace`
    environment.registerFunction(`${receiver}.${method}(${types.join(', ')}): ${result}`, () => undefined)
  }
}

/** @throws ExpressionError */
export function parse(source: string): ASTNode {
  try {
    return environment().parse(source).ast
  } catch (error) {
    throw invalid(error as LibraryError, syntaxHint(source))
  }
}

const operators: Readonly<Record<string, string>> = { AND: '&&', OR: '||', NOT: '!' }

/** For the syntax of SQL and of templates, which people know from the rule engines of other brokers. */
function syntaxHint(source: string): string {
  const code = source.replace(/'[^']*'|"[^"]*"/g, "''")
  if (code.includes('${')) return "; instead of ${…}, join quoted text and values with +, as in 'alarms/' + client"
  const word = /(?<![\w.])(?:and|or|not)\b/i.exec(code)?.[0]
  return word === undefined ? '' : `; use ${operators[word.toUpperCase()]} instead of ${word}`
}

/** The library keeps one byte of each character of a bytes literal, where CEL has its UTF-8. */
export function bytesLiteral(written: string): unknown {
  const escaped = written.replace(/\P{ASCII}+/gu, (text) => Buffer.from(text).toString('hex').replace(/../g, '\\x$&'))
  return parse(escaped).args
}

/** What the library refuses, but `operators.ts` and `functions.ts` accept. */
const accepted = [
  /^no such overload: (dyn|u?int|double) \S+ (dyn|u?int|double)$|^no such overload: .*\bnull\b/,
  /^no such overload: bytes [<>]=? bytes$/,
  /^no such overload: (u?int|double) in list<(u?int|double)>$/,
  /^found no matching overload for '(timestamp|duration|string|int|double|matches|mathNamespace\.(greatest|least))\(/,
  /^(Ternary branches|has\(\) invalid|List index must be int, got 'double|optional\.or)/,
]

/** @returns the type of the result; `dyn` if it depends on the message @throws ExpressionError */
export function checkTypes(source: string): string {
  const { type, error } = environment().check(source)
  if (error && !accepted.some((pattern) => pattern.test(error.summary))) throw invalid(error)
  return type ?? 'dyn'
}

function invalid({ summary, message, range }: LibraryError, hint = ''): ExpressionError {
  return new ExpressionError((summary ?? message).replace('Namespace.', '.'), range?.start ?? 0, hint)
}

export type CelFunction = (...values: unknown[]) => unknown

/**
 * @param write gives an expression over the names of `count` parameters
 * @returns undefined if the library does not know it
 */
export function libraryFunction(count: number, write: (names: string[]) => string): CelFunction | undefined {
  if (count > parameters.length) return undefined
  const run = environment().parse(write(parameters.slice(0, count)))
  if (!run.check().valid) return undefined
  return (_0, _1, _2, _3) => {
    try {
      return run({ _0, _1, _2, _3 }) as unknown
    } catch (error) {
      throw failure(error as LibraryError)
    }
  }
}

/** A regular expression that runs in linear time. @throws RecordError */
export function compilePattern(pattern: string): RE2JS {
  const re2 = loadPackage('re2js') as { RE2JS: typeof RE2JS }
  try {
    return re2.RE2JS.compile(pattern)
  } catch (error) {
    throw failure(error as Error)
  }
}

/** The message may quote a payload of any length. */
function failure({ summary, message }: LibraryError): RecordError {
  return new RecordError((summary ?? message).slice(0, 200))
}
