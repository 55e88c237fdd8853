// `JSON.parse` has no limits, rounds long integers, and rejects `nan` and `inf`. So a scan checks the limits first, and replaces those
// tokens. A reviver could read their source text, but V8 then keeps that of each value, which multiplies the memory.

import { parseJson } from '../../base/util/attempt.ts'
import { heapCost, maxValueBytes, mayBeIndex, needsMoreHeap } from '../formats/heap-cost.ts'
import type { Value } from './expression.ts'

/** The time to convert a `bigint` grows faster than its length. */
const maxDigits = 100
/** Far below the limits of PostgreSQL for levels and digits, which depend on its settings. */
const jsonbLimit = 1000
/** V8 shares a hidden class between objects with the same keys, but only for so many keys and classes. */
const sharing = { keys: 16, classes: 500 }
/** From here on, a number in the parsed value stands for a replaced token. Doubles of this size are two apart. */
const firstPlaceholder = 2 ** 53

const numberToken = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y
/** As C, Python, JavaScript and Arduino print them. */
const nonFiniteToken = /[+-]?(?:nan|inf(?:inity)?|ovf)\b/iy

/** In each error for JSON that is above a limit. */
export const notParsed = 'is not parsed'

export class JsonLimitError extends Error {}

/** Integers that a double would round become `bigint`. @throws SyntaxError or JsonLimitError */
export function exactValue(text: string, maxDepth: number, limitBytes = maxValueBytes): Value {
  const numbers: (number | bigint)[] = []
  const { json } = scan(text, maxDepth, limitBytes, (token, kind) => {
    const number = kind === 'string' ? undefined : kind === 'number' ? longNumber(token) : nonFinite(token)
    // The spaces keep it from joining its neighbors in an invalid text.
    return number === undefined ? undefined : ` ${firstPlaceholder + 2 * (numbers.push(number) - 1)} `
  })
  const value = parsed(json, text)
  return numbers.length === 0 ? value : restored(value, numbers)
}

export interface CheckedJson {
  /** As it is written, with `null` for `nan` and `inf`. */
  readonly json: string
  readonly isRepaired: boolean
  readonly depth: number
  /** `jsonb` rejects `\u0000`, half a surrogate pair, numbers beyond `numeric`, and deep nesting. */
  readonly fitsJsonb: boolean
}

/**
 * @param goal for `jsonb`, characters outside of ASCII are not escaped, as a database in SQL_ASCII needs it
 * @throws SyntaxError or JsonLimitError
 */
export function checkedJson(text: string, goal: 'json' | 'jsonb'): CheckedJson {
  let [isRepaired, fitsJsonb] = [false, true]
  const { json, depth } = scan(text, Infinity, maxValueBytes, (token, kind) => {
    if (kind === 'word') {
      isRepaired = true
      return 'null'
    }
    if (kind === 'number') fitsJsonb &&= token.length <= jsonbLimit && !/e[+-]?\d{4}/i.test(token)
    if (kind === 'number' || goal === 'json' || !token.includes('\\u')) return undefined
    const value = (parseJson(token) as string | undefined) ?? ''
    if (/[\0\p{Cs}]/u.test(value)) fitsJsonb = false
    return fitsJsonb && /[^\0-\x7f]/.test(value) ? JSON.stringify(value) : undefined
  })
  parsed(json, text)
  return { json, isRepaired, depth, fitsJsonb: fitsJsonb && depth <= jsonbLimit }
}

function parsed(json: string, original: string): Value {
  try {
    return JSON.parse(json) as Value
  } catch (error) {
    // The position in the error must be that in the original text.
    if (json !== original) {
      const blank = (token: string): string => '[]'.padEnd(token.length)
      const aligned = scan(original, Infinity, Infinity, (token, kind) => (kind === 'word' ? blank(token) : undefined))
      parsed(aligned.json, aligned.json)
    }
    // The rest quotes the payload.
    throw new SyntaxError((error as Error).message.replace(/, (\.\.\.)?".*| \(line \d+.*/s, '').toWellFormed())
  }
}

function longNumber(token: string): number | bigint | undefined {
  const value = Number(token)
  if (Math.abs(value) < firstPlaceholder) return undefined
  return token.length <= maxDigits && !/[.e]/i.test(token) ? BigInt(token) : value
}

function nonFinite(word: string): number {
  if (!/inf/i.test(word)) return NaN
  return word.startsWith('-') ? -Infinity : Infinity
}

function restored(value: Value, numbers: readonly (number | bigint)[]): Value {
  if (typeof value === 'number') return value < firstPlaceholder ? value : numbers[(value - firstPlaceholder) / 2]!
  if (typeof value !== 'object' || value === null) return value
  const members = value as Record<string | number, Value>
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value))
    members[key] = restored(members[key]!, numbers)
  return value
}

/** A sequence of keys, with those that have followed it. Undefined: V8 shares nothing for it. */
type KeySequence = { readonly length: number; readonly next: Map<string, KeySequence> } | undefined

/** Does not check the syntax. @param replace gives undefined to keep the token @throws JsonLimitError */
function scan(
  text: string,
  maxDepth: number,
  limitBytes: number,
  replace: (token: string, kind: 'string' | 'number' | 'word') => string | undefined,
): { json: string; depth: number } {
  const pieces: string[] = []
  // A short text fits even if all its keys are new.
  const noKeys: KeySequence = text.length * heapCost.newKey > limitBytes ? { length: 0, next: new Map() } : undefined
  const open: KeySequence[] = []
  let [copied, depth, heldBytes, classes] = [0, 0, 0, 0]
  let token = ''
  for (let at = 0, end = 1; at < text.length; at = end++) {
    const code = text.charCodeAt(at)
    if (code <= 0x20 || code === 0x2c) continue
    if (code === 0x5d || code === 0x7d) open.pop()
    else if (code === 0x5b || code === 0x7b) {
      depth = Math.max(depth, open.push(noKeys))
      if (depth > maxDepth) throw new JsonLimitError(`JSON with more than ${maxDepth} levels ${notParsed}`)
      heldBytes += heapCost.member + heapCost.object
    } else if (code === 0x3a && open.length > 0) {
      const before = open.at(-1)
      const isIndex = mayBeIndex(token[1] ?? '') || token[1] === '\\'
      let sequence = before?.next.get(token)
      // V8 keeps one copy of a known key.
      if (sequence) heldBytes -= stringBytes(token)
      else heldBytes += isIndex ? 2 * heapCost.newKey : heapCost.newKey
      if (!sequence && before && !isIndex && before.length < sharing.keys && classes++ < sharing.classes)
        before.next.set(token, (sequence = { length: before.length + 1, next: new Map() }))
      open[open.length - 1] = sequence
    } else {
      const kind = code === 0x22 ? 'string' : startsAt(numberToken, text, at) ? 'number' : 'word'
      if (kind === 'word' && !startsAt(nonFiniteToken, text, at)) {
        // For the letters of `true`, `false` and `null`.
        heldBytes += heapCost.member / 4
        continue
      }
      end = kind === 'string' ? stringEnd(text, at) : (kind === 'number' ? numberToken : nonFiniteToken).lastIndex
      token = text.slice(at, end)
      heldBytes += kind === 'string' ? stringBytes(token) : heapCost.member + (/^\d{1,9}$/.test(token) ? 0 : 16)
      const replacement = replace(token, kind)
      if (replacement !== undefined) {
        pieces.push(text.slice(copied, at) + replacement)
        heldBytes += 2 * heapCost.object
        copied = end
      }
    }
    if (heldBytes > limitBytes) throw new JsonLimitError(`the JSON ${notParsed}: ${needsMoreHeap(limitBytes)}`)
  }
  return { json: pieces.join('') + text.slice(copied), depth }
}

const stringBytes = (token: string): number => heapCost.member + 20 + 2 * token.length

function startsAt(token: RegExp, text: string, at: number): boolean {
  token.lastIndex = at
  return token.test(text)
}

/** The position after the closing quote. */
function stringEnd(text: string, start: number): number {
  let at = start + 1
  while (at < text.length && text.charCodeAt(at) !== 0x22) at += text.charCodeAt(at) === 0x5c ? 2 : 1
  return at + 1
}
