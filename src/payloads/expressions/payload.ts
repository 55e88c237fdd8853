import { asBuffer } from '../../base/message/bytes.ts'
import type { Value } from './expression.ts'
import { type JsonGoal, JsonLimitError, JsonReader, JsonSyntaxError, notParsed } from './json-reader.ts'
import { largeSize } from './pausable.ts'
import { decodePayload, type PayloadText } from './payload-text.ts'
import { type OutputRecord, RecordError } from './record.ts'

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
export interface PayloadJson {
  readonly json: string
  /** As it was published, it is not valid JSON in UTF-8. */
  readonly isRepaired: boolean
  /** For the goal `jsonb`: that type can hold it. For `json`: expressions can read it. */
  readonly fits: boolean
}

/** The readings of a payload. Each is made once, and can pause. */
export class Payload {
  readonly bytes: Buffer
  readonly #isTooLarge: boolean
  readonly #decoded: PayloadText
  #isExact: boolean | undefined = undefined
  #beginsLikeJson: boolean | undefined = undefined
  #readers: { [Goal in JsonGoal]?: JsonReader | Error } | undefined = undefined
  #quick: { readonly value: Value } | false | undefined = undefined

  /** @param bytes must not change before the first reading is made */
  constructor(bytes: Uint8Array) {
    this.bytes = asBuffer(bytes)
    this.#decoded = decodePayload(this.bytes)
    this.#isTooLarge = bytes.length > maxJsonBytes
  }

  get text(): PayloadText['text'] {
    return this.#decoded.text
  }

  get plainText(): PayloadText['plainText'] {
    return this.#decoded.plainText
  }

  /**
   * Integers that a double would round become `bigint`.
   * @returns undefined if it is not JSON
   * @throws RecordError if it is broken, too large or too deep
   */
  value(): Value | undefined {
    if (this.#isTooLarge && this.#mayBeJson()) throw new RecordError(`JSON of more than 4 MiB ${notParsed}`)
    const quick = (this.#isExact ??= this.#isShortWithout(longNumber)) && this.#parseQuickly()
    return quick ? quick.value : this.#read('value')?.value
  }

  /** @returns undefined if it is not JSON @throws RecordError if it is broken */
  json(goal: 'json' | 'jsonb'): PayloadJson | undefined {
    const { content, isAsPublished } = this.#decoded
    if (this.#isShortWithout(needsCheck) && this.#parseQuickly())
      return { json: content!, isRepaired: !isAsPublished, fits: true }
    const reader = this.#read(goal)
    if (reader === undefined) return undefined
    const fits = goal === 'jsonb' ? reader.fitsJsonb : reader.depth <= maxJsonDepth && !this.#isTooLarge
    return { json: reader.json, isRepaired: reader.isRepaired || !isAsPublished, fits }
  }

  #isShortWithout(pattern: RegExp): boolean {
    const { content = '' } = this.#decoded
    return content.length < largeSize && !pattern.test(content)
  }

  #mayBeJson(): boolean {
    return (this.#beginsLikeJson ??= jsonStart.test(this.#decoded.content ?? ''))
  }

  /** `JSON.parse` is several times as fast as the reader, and gives the same for usual payloads. */
  #parseQuickly(): { readonly value: Value } | false {
    if (this.#quick !== undefined) return this.#quick
    const { content = '' } = this.#decoded
    this.#quick = false
    if (!this.#mayBeJson()) return false
    if (content.length > 2 * maxJsonDepth && (content.match(/[[{]/g)?.length ?? 0) > maxJsonDepth) return false
    try {
      return (this.#quick = { value: JSON.parse(content) as Value })
    } catch {
      return false
    }
  }

  #read(goal: JsonGoal): JsonReader | undefined {
    const { content } = this.#decoded
    if (content === undefined || !this.#mayBeJson()) return undefined
    const readers = (this.#readers ??= {})
    let reader = (readers[goal] ??= new JsonReader(content, goal, goal === 'value' ? maxJsonDepth : Infinity))
    try {
      if (reader instanceof JsonReader) reader.read()
    } catch (error) {
      if (!(error instanceof JsonSyntaxError || error instanceof JsonLimitError)) throw error
      // The frames of its stack refer to the reader, with all values so far.
      error.stack = ''
      reader = readers[goal] = error
    }
    if (reader instanceof JsonReader) return reader
    if (reader instanceof JsonLimitError) throw new RecordError(reader.message)
    if ((this.text === undefined ? meantAsJsonInBytes : meantAsJson).test(content.slice(0, 1024)))
      throw new RecordError(`the payload is invalid JSON: ${reader.message}`)
    return undefined
  }
}

let last: { readonly message: object; readonly payload: Payload } | undefined
const keptPayloads = new WeakMap<object, Payload>()
/** Outputs share a large payload while one of them has it, because its value may need 30 times its size. */
let recentLarge: WeakRef<Payload>[] = []
const maxRecentLarge = 8

/** The same object for all expressions and elements of a message. */
export function payloadOf(record: Pick<OutputRecord, 'message' | 'element'>): Payload {
  const { message, element } = record
  const isLarge = message.payloadLength >= largeSize
  if (!isLarge && element === undefined) {
    if (last?.message !== message) last = { message, payload: new Payload(message.payload()) }
    return last.payload
  }
  // Other outputs run during a pause, and between two elements.
  const owner = element?.shared ?? record
  const known = keptPayloads.get(owner)
  if (known !== undefined) return known
  const payload = isLarge ? sharedPayload(message.payload()) : payloadOf({ message })
  keptPayloads.set(owner, payload)
  return payload
}

function sharedPayload(bytes: Uint8Array): Payload {
  for (const reference of recentLarge) {
    const known = reference.deref()
    if (known?.bytes.equals(bytes) === true) return known
  }
  const payload = new Payload(Buffer.from(bytes))
  recentLarge = [new WeakRef(payload), ...recentLarge.slice(0, maxRecentLarge - 1)]
  return payload
}
