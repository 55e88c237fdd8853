import { asBuffer } from '../../base/message/bytes.ts'
import type { Value } from './expression.ts'
import { type CheckedJson, checkedJson, exactValue, JsonLimitError, notParsed } from './parse-json.ts'
import { decodePayload, type PayloadText } from './payload-text.ts'
import { type OutputRecord, RecordError } from './record.ts'
import { parseJson } from '../../base/util/attempt.ts'

/** A smaller payload takes too little time to be worth another thread. */
export const largeSize = 8192
const maxJsonBytes = 4 * 1024 * 1024
const maxJsonDepth = 100

/** Saves an exception for most other texts. */
const jsonStart = /^[ \t\r\n]*(?:[[{"\d]|-\d|true|false|null)/
/** Not `[INFO] up`, `[12.5] up` or `{{name}}`. */
const meantAsJson = /^\s*(?:\{\s*(?:[^{\0-\x20]|$)|\[\s*(?:[[{"']|$|(?:[-+\d.e]+|true|false|null|nan)\s*(?:,|$)))/i
/** Binary data can begin with a bracket too. */
const meantAsJsonInBytes = /^[\s[]*\{\s*"[^\0-\x1f"]+"\s*:/
/** What `JSON.parse` would round. */
const longNumber = /\d{16}/
/** What needs a check for `jsonb`. */
const needsCheck = /\d{16}|\\u|\de[+-]?\d{4}/i

/** A sensor without a reading sends this as its whole payload. It stays a text for expressions, which may compare it. */
export const isNanText = (value: unknown): boolean =>
  typeof value === 'string' && value.length < 100 && /^\s*[+-]?nan\s*$/i.test(value)

/** A payload that is JSON, as valid JSON in which numbers keep their digits. */
interface PayloadJson {
  readonly json: string
  /** As it was published, it is not valid JSON in UTF-8. */
  readonly isRepaired: boolean
  /** For the goal `jsonb`: that type can hold it. For `json`: expressions can read it. */
  readonly fits: boolean
}

/** The readings of a payload. Each is made once. */
export class Payload {
  readonly bytes: Buffer
  readonly text: PayloadText['text']
  readonly plainText: PayloadText['plainText']
  /** Undefined: it does not begin like JSON. */
  readonly #content: string | undefined
  readonly #isAsPublished: boolean
  #isExact: boolean | undefined = undefined
  #quick: { readonly value: Value } | false | undefined = undefined
  #value: { readonly value: Value } | Error | undefined = undefined
  #checked: { [Goal in 'json' | 'jsonb']?: CheckedJson | Error } | undefined = undefined

  constructor(bytes: Uint8Array) {
    this.bytes = asBuffer(bytes)
    const { text, plainText, content, isAsPublished } = decodePayload(this.bytes)
    this.text = text
    this.plainText = plainText
    this.#content = jsonStart.test(content ?? '') ? content : undefined
    this.#isAsPublished = isAsPublished
  }

  /**
   * Integers that a double would round become `bigint`.
   * @returns undefined if it is not JSON
   * @throws RecordError if it is broken, too large or too deep
   */
  value(): Value | undefined {
    const content = this.#content
    if (content === undefined) return undefined
    if (this.bytes.length > maxJsonBytes) throw new RecordError(`JSON of more than 4 MiB ${notParsed}`)
    const quick = (this.#isExact ??= isShortWithout(content, longNumber)) && this.#parseQuickly(content)
    if (quick) return quick.value
    return this.#resultOf((this.#value ??= outcomeOf(() => ({ value: exactValue(content, maxJsonDepth) }))))?.value
  }

  /** @returns undefined if it is not JSON @throws RecordError if it is broken, or too large for the heap */
  json(goal: 'json' | 'jsonb'): PayloadJson | undefined {
    const content = this.#content
    if (content === undefined) return undefined
    if (isShortWithout(content, needsCheck) && this.#parseQuickly(content))
      return { json: content, isRepaired: !this.#isAsPublished, fits: true }
    const found = this.#resultOf(((this.#checked ??= {})[goal] ??= outcomeOf(() => checkedJson(content, goal))))
    if (found === undefined) return undefined
    const fits = goal === 'jsonb' ? found.fitsJsonb : found.depth <= maxJsonDepth && this.bytes.length <= maxJsonBytes
    return { json: found.json, isRepaired: found.isRepaired || !this.#isAsPublished, fits }
  }

  /** Usual payloads need no scan, which takes longer than parsing them. */
  #parseQuickly(content: string): { readonly value: Value } | false {
    if (this.#quick !== undefined) return this.#quick
    const mayBeDeep = content.length > 2 * maxJsonDepth && (content.match(/[[{]/g)?.length ?? 0) > maxJsonDepth
    const value = mayBeDeep ? undefined : (parseJson(content) as Value | undefined)
    return (this.#quick = value !== undefined && { value })
  }

  #resultOf<T>(outcome: T | Error): T | undefined {
    if (!(outcome instanceof Error)) return outcome
    if (outcome instanceof JsonLimitError) throw new RecordError(outcome.message)
    if ((this.text === undefined ? meantAsJsonInBytes : meantAsJson).test(this.#content!.slice(0, 1024)))
      throw new RecordError(`the payload is invalid JSON: ${outcome.message}`)
    return undefined
  }
}

const isShortWithout = (text: string, pattern: RegExp): boolean => text.length < largeSize && !pattern.test(text)

function outcomeOf<T>(parse: () => T): T | Error {
  try {
    return parse()
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof JsonLimitError) return error
    throw error
  }
}

let last: { readonly message: object; readonly payload: Payload } | undefined

/** The same object for all expressions and elements of a message. */
export function payloadOf({ message, element }: Pick<OutputRecord, 'message' | 'element'>): Payload {
  // Other outputs run between two elements.
  if (element) return element.shared.getOrInsertComputed(Payload, () => payloadOf({ message })) as Payload
  if (last?.message === message) return last.payload
  const bytes = message.payload()
  if (bytes.length < largeSize) last = { message, payload: new Payload(bytes) }
  // Each job of the worker has its own message. The bytes are copied for the comparison, because the store reuses its buffers.
  else last = { message, payload: last?.payload.bytes.equals(bytes) ? last.payload : new Payload(Buffer.from(bytes)) }
  return last.payload
}
