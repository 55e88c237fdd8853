import { attempt } from '../../base/util/attempt.ts'
import { mayBeSecret, minSecretLength } from './secrets.ts'

/** A mistake in the configuration, and its place. */
export interface Problem {
  /** The file, or the flag (`--listen`) or variable (`GODWIT_LISTEN`) that the value came from. */
  readonly source: string
  /** In the file, counted from 1. */
  readonly line?: number
  readonly column?: number
  /** Path of the key: `listeners.0.url`. */
  readonly key?: string
  readonly message: string
}

/** All mistakes in the configuration. `message` contains the first ones. */
export class ConfigError extends Error {
  override readonly name = 'ConfigError'
  constructor(readonly problems: readonly Problem[]) {
    super(firstProblems(problems).join('\n'))
  }
}

/** A line for each of the first problems, and the number of further ones. */
export function firstProblems(problems: readonly Problem[], maxShown = 20): readonly string[] {
  const more = problems.length - maxShown
  const lines = problems.slice(0, maxShown).map(problemText).map(shortened)
  return more > 0 ? [...lines, `and ${more.toLocaleString('en')} more`] : lines
}

/** Lines of binary files can be very long. */
function shortened(line: string): string {
  return line.length > 1000 ? `${line.slice(0, 999)}…` : line
}

/** `godwit.yaml:3:1: listners: unknown key, did you mean "listeners"?` */
export function problemText(problem: Problem): string {
  const place = problem.line === undefined ? '' : `:${problem.line}:${problem.column ?? 1}`
  const key = problem.key ? `${problem.key}: ` : ''
  return `${problem.source}${place}: ${key}${problem.message}`
}

/**
 * A value for a message: quoted, on one line, and shortened. Of values that may contain a secret, only the type is shown.
 * @param isSecret its key takes a secret
 */
export function shown(value: unknown, isSecret = false): string {
  if (typeof value === 'object' && value !== null && Object.keys(value).length > 0)
    return Array.isArray(value) ? 'a list' : 'a map'
  if (typeof value === 'number' && isSecret) return 'a number'
  if (typeof value === 'string' && value.length >= minSecretLength && (isSecret || mayBeSecret(value)))
    return 'a string that may be secret'
  // Functions, symbols and big integers have no JSON.
  const text =
    value === undefined ? 'nothing' : (attempt(() => JSON.stringify(value)) ?? `a value of type ${typeof value}`)
  return text.length > 80 ? `${text.slice(0, 77)}...` : text
}

export type KeyPath = readonly PropertyKey[]
