import { parseAmount, plainAmounts, unitOfKey } from '../../admin/api/units.ts'
import { attempt } from '../../base/util/attempt.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import { closest } from '../../base/platform/text/spelling.ts'
import { aedesHooks } from '../../clients/connections/hook-arguments.ts'
import { hookShape, isHook } from '../../clients/connections/hooks.ts'
import { defaultLimits, type Limits } from '../../clients/limits/limits.ts'
import { isNetwork, networkShape } from './networks.ts'
import { isOrigin, originShape } from './origins.ts'
import { ConfigError, type Problem, shown } from './problem.ts'
import { didYouMean } from './suggest.ts'

/** Prefix of option names in messages of `createBroker`. */
export const optionPrefix = 'option '

// Not from `schema.ts`: loading zod would take a third of the time that the test kit needs.
const limitNames = Object.keys(defaultLimits)

/** Limits as a program gives them. Sizes and times are numbers, or texts like `20M` and `30s`. */
export type LimitOptions = {
  readonly [Name in keyof Limits]?: Name extends `${string}${'Bytes' | 'bytes' | 'Seconds'}${string}`
    ? number | string
    : number
}

/** @param options checked by `checkOptions` */
export function givenLimits(options: LimitOptions | undefined): Partial<Limits> {
  return definedOnly(plainAmounts(options ?? {}))
}

type OptionType = 'hook' | 'boolean' | 'text' | 'texts' | 'origins' | 'networks' | 'limits' | 'section' | 'log'

const kinds: Record<OptionType, readonly [fits: (value: unknown) => boolean, message: string]> = {
  hook: [isHook, hookShape],
  boolean: [(value) => typeof value === 'boolean' || value === null, 'must be true or false'],
  text: [(value) => typeof value === 'string', 'must be a string'],
  texts: [(value) => [value].flat().every((text) => typeof text === 'string'), 'must be a string or a list of strings'],
  origins: [(value) => isListOf(value, isOrigin), `must be a list, and each entry ${originShape}`],
  networks: [(value) => isListOf(value, isNetwork), `must be a list, and each entry ${networkShape}`],
  limits: [(value) => typeof value === 'object', 'must be an object with limits'],
  section: [
    (value) =>
      typeof value === 'object' && !(value instanceof Map) && attempt(() => JSON.stringify(value)) !== undefined,
    'must be a plain object with entries by name',
  ],
  log: [
    (value) => ['debug', 'info', 'warn', 'error'].every((level) => typeof (value as never)?.[level] === 'function'),
    'must have the functions debug, info, warn and error',
  ],
}

// Names of these options in other libraries.
const otherNames = new Map([
  ['port', 'listen'],
  ['host', 'listen'],
])

/**
 * Checks the options of `createBroker`. Misspelt options are errors, because ignoring them could leave the broker open.
 * @param known all options and their types
 * @throws ConfigError with all mistakes
 */
export function checkOptions<T extends object>(options: T, known: Record<keyof T, OptionType>): void {
  const problems: Problem[] = []
  const names = Object.keys(known)
  for (const name of unknownIn(options, names)) {
    const other = otherNames.get(name)
    const hint = other === undefined ? didYouMean(name, names) : `, did you mean "${other}"?`
    const replacement = aedesHooks.get(name)
    problems.push({ source: optionPrefix + name, message: `unknown option${replacement ? `; ${replacement}` : hint}` })
  }
  for (const [name, kind] of Object.entries<OptionType>(known)) {
    const value = options[name as keyof T]
    const [fits, message] = kinds[kind]
    if (value === undefined) continue
    if (!fits(value)) problems.push({ source: optionPrefix + name, message: `${message}, not ${shown(value)}` })
    else if (kind === 'limits') checkLimits(name, value, problems)
  }
  if (problems.length > 0) throw new ConfigError(problems)
}

/** Programs may exceed the bounds of the configuration file: any number from 0 on, also Infinity. */
function checkLimits(option: string, limits: LimitOptions | null, problems: Problem[]): void {
  for (const [name, value] of Object.entries(limits ?? {})) {
    const source = `${optionPrefix}${option}.${name}`
    const unit = unitOfKey(name)
    const amount = unit !== undefined && typeof value === 'string' ? parseAmount(value, unit) : value
    const withUnit = unit === undefined ? '' : ` or a ${unit === 'bytes' ? 'size like 20M' : 'time like 30s'}`
    if (!limitNames.includes(name)) problems.push({ source, message: `unknown limit${didYouMean(name, limitNames)}` })
    else if (value !== undefined && !(typeof amount === 'number' && amount >= 0))
      problems.push({ source, message: `must be a non-negative number${withUnit}, not ${shown(value)}` })
  }
}

/** Class instances may have other members; for them, only hooks of Aedes and names similar to an option are mistakes. */
function unknownIn(options: object, known: readonly string[]): readonly string[] {
  const prototype: unknown = Object.getPrototypeOf(options)
  const own = Object.keys(options).filter((name) => !known.includes(name))
  if (prototype === null || prototype === Object.prototype) return own
  const inherited: string[] = []
  for (let from = prototype as object; from !== Object.prototype; from = Object.getPrototypeOf(from) as object)
    inherited.push(...Object.getOwnPropertyNames(from).filter((name) => !known.includes(name)))
  return [...own, ...inherited].filter((name) => aedesHooks.has(name) || closest(name, known) !== undefined)
}

function isListOf(value: unknown, fits: (text: string) => boolean): boolean {
  return Array.isArray(value) && value.every((one) => typeof one === 'string' && fits(one))
}
