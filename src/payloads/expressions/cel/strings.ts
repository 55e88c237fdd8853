import { asBuffer } from '../../../base/message/bytes.ts'
import { RecordError } from '../record.ts'
import { charactersPerStep, type CostBudget } from './cost.ts'
import { format } from './format.ts'
import { type Overload, overload } from './overload.ts'
import { wrongTypes } from './types.ts'

// The extensions `strings` and `encoders` of CEL. Its positions count code points, and those of JavaScript count units of UTF-16.

const surrogate = /[\ud800-\udfff]/
const quoteEscapes = new Map([...'\x07\b\f\n\r\t\v\\"'].map((character, at) => [character, `\\${'abfnrtv\\"'[at]}`]))

const widthAt = (text: string, unit: number): number => (text.codePointAt(unit)! > 0xffff ? 2 : 1)

/** The code points before a unit. */
export function codePoints(text: string, end = text.length): number {
  if (!surrogate.test(text)) return end
  let count = 0
  for (let unit = 0; unit < end; unit += widthAt(text, unit)) count++
  return count
}

/** @throws RecordError */
function unitAt(text: string, position: number): number {
  let unit = position
  if (position > 0 && surrogate.test(text)) {
    unit = 0
    for (let count = 0; count < position && unit <= text.length; count++) unit += widthAt(text, unit)
  }
  if (unit < 0 || unit > text.length) throw new RecordError(`the position ${position} is out of range`)
  return unit
}

/** Negative, 0 or positive, in the order of code points. */
export function compareTexts(a: string, b: string): number {
  if (surrogate.test(a) || surrogate.test(b)) return Buffer.compare(Buffer.from(a), Buffer.from(b))
  return a < b ? -1 : a > b ? 1 : 0
}

/** Pays for the worst case. */
function payForSearch(budget: CostBudget, text: string, wanted: string): void {
  budget.spend((text.length * wanted.length) / 128)
}

function search(
  budget: CostBudget,
  how: 'indexOf' | 'lastIndexOf',
  text: string,
  wanted: string,
  from?: number,
): bigint {
  payForSearch(budget, text, wanted)
  const unit = text[how](wanted, from === undefined ? undefined : unitAt(text, from))
  return BigInt(unit < 0 ? -1 : codePoints(text, unit))
}

function substring(text: string, start: number, end?: number): string {
  if (end !== undefined && end < start) throw new RecordError('the end of a substring is before its start')
  return text.slice(unitAt(text, start), end === undefined ? undefined : unitAt(text, end))
}

/** @param limit most parts; negative: all */
function split(budget: CostBudget, text: string, separator: string, limit = -1): string[] {
  payForSearch(budget, text, separator)
  budget.spend(text.length / 2)
  if (limit === 0 || (text === '' && separator === '')) return []
  const parts: string[] = []
  for (let start = 0; ;) {
    const end = separator === '' ? start + widthAt(text, start) : text.indexOf(separator, start)
    const isLast = end < 0 || end >= text.length || parts.length + 1 === limit
    parts.push(text.slice(start, isLast ? undefined : end))
    if (isLast) return parts
    start = end + separator.length
  }
}

function join(budget: CostBudget, list: readonly unknown[], separator = ''): string {
  for (const item of list) {
    if (typeof item !== 'string') throw wrongTypes('join()', item)
    budget.spend(1 + (item.length + separator.length) / charactersPerStep)
  }
  return list.join(separator)
}

/** @param limit most replacements; negative: all */
function replace(budget: CostBudget, text: string, old: string, replacement: string, limit = -1): string {
  if (limit === 0) return text
  if (old !== '') return join(budget, split(budget, text, old, limit < 0 ? -1 : limit + 1), replacement)
  // The empty text is found before each character, and at the end.
  const parts = split(budget, text, '', limit)
  const hasEnd = text !== '' && (limit < 0 || limit > parts.length)
  return replacement + join(budget, parts, replacement) + (hasEnd ? replacement : '')
}

/** Unlike `String.trim`, with the white space of Unicode. */
function trim(text: string): string {
  const start = text.search(/\P{White_Space}/u)
  if (start < 0) return ''
  let end = text.length
  while (end > start + 1024 && /^\p{White_Space}+$/u.test(text.slice(end - 1024, end))) end -= 1024
  while (/\p{White_Space}/u.test(text[end - 1]!)) end--
  return text.slice(start, end)
}

function withCase(text: string, letters: RegExp, change: 'toLowerCase' | 'toUpperCase'): string {
  if (!/[^\0-\x7f]/.test(text)) return text[change]()
  return text.replace(letters, (word) => word[change]())
}

function quote(text: string): string {
  const escape = (character: string): string => quoteEscapes.get(character) ?? '\uFFFD'
  return `"${text.replace(/[\x07-\r\\"\p{Cs}]/gu, escape)}"`
}

/** `Buffer` would leave out the characters that it does not know. */
function decodeBase64(text: string): Uint8Array {
  const digits = text.length - (text.endsWith('==') ? 2 : text.endsWith('=') ? 1 : 0)
  if (
    /[^A-Za-z\d+/]/.test(text.slice(0, digits)) ||
    digits % 4 === 1 ||
    (digits < text.length && text.length % 4 !== 0)
  )
    throw new RecordError('base64.decode() needs a Base64 string')
  return Buffer.from(text, 'base64')
}

export const stringFunctions: readonly Overload[] = [
  overload('.charAt', ['string', 'index'], 'string', ([text, position]) => {
    const unit = unitAt(text, position)
    return text.slice(unit, unit + widthAt(text, unit))
  }),
  ...(['indexOf', 'lastIndexOf'] as const).flatMap((how) => [
    overload(`.${how}`, ['string', 'string'], 'int', (values, budget) => search(budget, how, ...values)),
    overload(`.${how}`, ['string', 'string', 'index'], 'int', (values, budget) => search(budget, how, ...values)),
  ]),
  overload('.contains', ['string', 'string'], 'bool', ([text, wanted], budget) => {
    payForSearch(budget, text, wanted)
    return text.includes(wanted)
  }),
  overload('.substring', ['string', 'index'], 'string', (values) => substring(...values)),
  overload('.substring', ['string', 'index', 'index'], 'string', (values) => substring(...values)),
  overload('.split', ['string', 'string'], 'list', (values, budget) => split(budget, ...values)),
  overload('.split', ['string', 'string', 'index'], 'list', (values, budget) => split(budget, ...values)),
  overload('.join', ['list'], 'string', (values, budget) => join(budget, ...values)),
  overload('.join', ['list', 'string'], 'string', (values, budget) => join(budget, ...values)),
  overload('.replace', ['string', 'string', 'string'], 'string', (values, budget) => replace(budget, ...values)),
  overload('.replace', ['string', 'string', 'string', 'index'], 'string', (values, budget) =>
    replace(budget, ...values),
  ),
  overload('.reverse', ['string'], 'string', ([text], budget) => join(budget, split(budget, text, '').reverse())),
  overload('.trim', ['string'], 'string', ([text]) => trim(text)),
  overload('.lowerAscii', ['string'], 'string', ([text]) => withCase(text, /[A-Z]+/g, 'toLowerCase')),
  overload('.upperAscii', ['string'], 'string', ([text]) => withCase(text, /[a-z]+/g, 'toUpperCase')),
  overload('.format', ['string', 'list'], 'string', ([text, values], budget) => format(text, values, budget)),
  overload('strings.quote', ['string'], 'string', ([text]) => quote(text)),
  overload('base64.encode', ['bytes'], 'string', ([bytes]) => asBuffer(bytes).toString('base64')),
  overload('base64.decode', ['string'], 'bytes', ([text]) => decodeBase64(text)),
]
