// What one binding of AMQP selects: a topic filter, and a test for what a filter cannot express.
import { number, objectWith, oneOf, string, type TypeOf, when } from '../../coordination/port/wire/shapes.ts'
import { decodeTable, encodeTable, type FieldTable, type FieldValue } from '../../base/message/amqp/field-table.ts'
import { encodeName, exchangePrefix, levelOfWord, mqttExchange, topicOfRoute } from '../../base/message/amqp/names.ts'
import { attempt } from '../../base/util/attempt.ts'

export const hashType = 'x-consistent-hash'
/** The ways to route. A delayed exchange has one of them too. */
export const exchangeTypes = ['direct', 'fanout', 'topic', 'headers', hashType] as const
export type ExchangeType = (typeof exchangeTypes)[number]

/** Connects an exchange with a queue, a stream or another exchange of its tenant. */
export type ExchangeBinding = TypeOf<typeof bindingShape>
export const bindingShape = objectWith({
  exchange: string,
  type: oneOf(...exchangeTypes),
  /** The identity of the exchange, which tells it from a later one with its name. */
  declaredMs: number,
  routingKey: string,
  /** The result of `encodeArguments`. */
  arguments: when<string>((text) => typeof text === 'string' && attempt(() => decodeArguments(text)) !== undefined),
  /** Whose share it uses. */
  owner: string,
})

export const headerMatches = ['all', 'any', 'all-with-x', 'any-with-x']

/** A message as a test sees it. */
export interface TestedMessage {
  /** Those of its routing key. */
  readonly words: readonly string[]
  readonly headers: FieldTable
}

export type BindingTest = (message: TestedMessage) => boolean

/** A filter has fewer levels than a topic, whose last level can hold several words. */
const maxFilterWords = 90

/** Equal arguments give the same text, in any order. */
export function encodeArguments(table: FieldTable): string {
  return encodeTable(new Map([...table].sort(([a], [b]) => (a < b ? -1 : 1)))).toString('base64')
}

export function decodeArguments(text: string): FieldTable {
  return decodeTable(Buffer.from(text, 'base64'))
}

/** Tells the bindings of one destination apart. */
export function bindingKey(binding: Pick<ExchangeBinding, 'exchange' | 'routingKey' | 'arguments'>): string {
  return JSON.stringify([binding.exchange, binding.routingKey, binding.arguments])
}

/** Matches at least the messages of the binding. It lacks the prefix of the tenant. */
export function filterOf({
  exchange,
  type,
  routingKey,
}: Pick<ExchangeBinding, 'exchange' | 'type' | 'routingKey'>): string {
  if (type === 'direct' || (type === 'topic' && routingKey === '')) return topicOfRoute(exchange, routingKey)
  const words = type === 'topic' ? routingKey.split('.') : ['#']
  const end = filteredWords(words)
  const levels = words.slice(0, end).map((word) => (word === '*' ? '+' : levelOfWord(word, exchange)))
  if (end < words.length) levels.push('#')
  return (exchange === mqttExchange ? '' : `${exchangePrefix}${encodeName(exchange)}/`) + levels.join('/')
}

/** For the messages that match `filterOf`. Undefined: the binding takes all of them. */
export function testOf(binding: ExchangeBinding): BindingTest | undefined {
  if (binding.type === 'headers') return headersTest(decodeArguments(binding.arguments))
  if (binding.type !== 'topic') return undefined
  const pattern = binding.routingKey.split('.')
  if (pattern.slice(filteredWords(pattern)).every((word) => word === '#')) return undefined
  return ({ words }) => wordsMatch(pattern, words)
}

function filteredWords(pattern: readonly string[]): number {
  return Math.min(pattern.includes('#') ? pattern.indexOf('#') : pattern.length, maxFilterWords)
}

/** After a mismatch only the last "#" takes one more word, so the time is at most the product of the lengths. */
function wordsMatch(pattern: readonly string[], words: readonly string[]): boolean {
  let at = 0
  let afterHash = -1
  let hashEnd = 0
  for (let word = 0; word < words.length;) {
    if (pattern[at] === '#') {
      afterHash = ++at
      hashEnd = word
    } else if (pattern[at] === '*' || pattern[at] === words[word]) {
      at++
      word++
    } else if (afterHash < 0) return false
    else {
      at = afterHash
      word = ++hashEnd
    }
  }
  while (pattern[at] === '#') at++
  return at === pattern.length
}

/** An argument without a value asks only that the header is present. */
function headersTest(table: FieldTable): BindingTest {
  const given = table.get('x-match')
  const how = typeof given === 'string' ? given : 'all'
  const wanted = [...table].filter(
    ([name]) => name !== 'x-match' && (how.endsWith('-with-x') || !name.startsWith('x-')),
  )
  const quantifier = how.startsWith('any') ? 'some' : 'every'
  return ({ headers }) =>
    wanted[quantifier](([name, value]) => headers.has(name) && (value === null || isSame(value, headers.get(name)!)))
}

function isSame(a: FieldValue, b: FieldValue): boolean {
  if (typeof a !== 'object' || typeof b !== 'object') return a === b
  return encodeTable(new Map([['', a]])).equals(encodeTable(new Map([['', b]])))
}
