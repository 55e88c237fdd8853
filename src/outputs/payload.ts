import { isUtf8 } from 'node:buffer'
import type { Value } from './expression.ts'
import { JsonDepthError, type JsonGoal, JsonReader, JsonSyntaxError } from './json-reader.ts'
import { asBuffer } from './json.ts'
import { addWork, largeSize, pauseIfDue } from './pausable.ts'
import { type OutputRecord, RecordError } from './sink.ts'

const maxJsonBytes = 4 * 1024 * 1024
const maxJsonDepth = 100

/** Saves an exception for most other texts. */
const jsonStart = /^[ \t\r\n]*(?:[[{"\d]|-\d|true|false|null)/
/** Not `[INFO] up`, `[12.5] up` or `{{name}}`. */
const meantAsJson = /^\s*(?:\{\s*(?:[^{\0-\x20]|$)|\[\s*(?:[[{"']|$|(?:[-+\d.e]+|true|false|null|nan)\s*(?:,|$)))/i
/** Binary data can begin with a bracket too. */
const meantAsJsonInBytes = /^[\s[]*\{\s*"[^\0-\x1f"]+"\s*:/
/** What `JSON.parse` would round, or what needs a check for `jsonb`. */
const needsReader = /\d{16}|\\u|\de[+-]?\d{4}/i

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
  /** Without a byte order mark. Undefined: it is not UTF-8. */
  readonly text: string | undefined
  /** `text` without the zero byte that ends a string in C. */
  readonly plainText: string | undefined
  /** Without the zero bytes at its end, and decoded if it begins like JSON in Latin-1 or UTF-16. */
  readonly #content: string | undefined
  readonly #isAsPublished: boolean
  readonly #isTooLarge: boolean
  readonly #readers: { [Goal in JsonGoal]?: JsonReader | Error } = {}
  #quick: { readonly value: Value } | false | undefined = undefined

  constructor(bytes: Uint8Array) {
    const buffer = asBuffer(bytes)
    const decoded = isUtf8(buffer) ? buffer.toString() : undefined
    this.text = decoded?.charCodeAt(0) === 0xfeff ? decoded.slice(1) : decoded
    const content = this.text ?? decodeLegacy(buffer)
    const stripped = (this.#content = content && withoutFinalZeros(content))
    // After other control characters, the zero bytes are probably data.
    const isString = this.text && stripped && stripped.length < this.text.length && !/[\0-\x08\x0e-\x1f]/.test(stripped)
    this.plainText = isString ? stripped : this.text
    this.#isAsPublished = this.#content?.length === decoded?.length
    this.#isTooLarge = bytes.length > maxJsonBytes
    addWork(bytes.length / 8)
  }

  /**
   * Integers that a double would round become `bigint`.
   * @returns undefined if it is not JSON
   * @throws RecordError if it is broken, too large or too deep
   */
  value(): Value | undefined {
    if (this.#isTooLarge && jsonStart.test(this.#content ?? ''))
      throw new RecordError('JSON of more than 4 MiB is not parsed')
    const quick = this.#parseQuickly()
    return quick ? quick.value : this.#read('value')?.value
  }

  /** @returns undefined if it is not JSON @throws RecordError if it is broken */
  json(goal: 'json' | 'jsonb'): PayloadJson | undefined {
    if (this.#parseQuickly()) return { json: this.#content!, isRepaired: !this.#isAsPublished, fits: true }
    const reader = this.#read(goal)
    if (reader === undefined) return undefined
    const fits = goal === 'jsonb' ? reader.fitsJsonb : reader.depth <= maxJsonDepth && !this.#isTooLarge
    return { json: reader.json, isRepaired: reader.isRepaired || !this.#isAsPublished, fits }
  }

  /** `JSON.parse` is several times as fast as the reader, and gives the same for usual payloads. */
  #parseQuickly(): { readonly value: Value } | false {
    if (this.#quick !== undefined) return this.#quick
    const content = this.#content ?? ''
    this.#quick = false
    if (content.length >= largeSize || !jsonStart.test(content) || needsReader.test(content)) return false
    if (content.length > 2 * maxJsonDepth && (content.match(/[[{]/g)?.length ?? 0) > maxJsonDepth) return false
    try {
      return (this.#quick = { value: JSON.parse(content) as Value })
    } catch {
      return false
    }
  }

  #read(goal: JsonGoal): JsonReader | undefined {
    const content = this.#content
    if (content === undefined || (this.#readers[goal] === undefined && !jsonStart.test(content))) return undefined
    let reader = (this.#readers[goal] ??= new JsonReader(content, goal, goal === 'value' ? maxJsonDepth : Infinity))
    try {
      if (reader instanceof JsonReader) reader.read()
    } catch (error) {
      if (!(error instanceof JsonSyntaxError || error instanceof JsonDepthError)) throw error
      reader = this.#readers[goal] = error
    }
    if (reader instanceof JsonReader) return reader
    if (reader instanceof JsonDepthError)
      throw new RecordError(`JSON with more than ${maxJsonDepth} levels is not parsed`)
    if ((this.text === undefined ? meantAsJsonInBytes : meantAsJson).test(content.slice(0, 1024)))
      throw new RecordError(`the payload is broken JSON: ${reader.message}`)
    return undefined
  }
}

let last: { readonly message: object; readonly payload: Payload } | undefined
const keptPayloads = new WeakMap<object, Payload>()
/** Outputs share a large payload while one of them has it, because its value may need 30 times its size. */
let recentLarge: WeakRef<Payload>[] = []
const largeBytes = new WeakMap<Payload, Buffer>()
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
  pauseIfDue()
  return payload
}

function sharedPayload(bytes: Uint8Array): Payload {
  for (const reference of recentLarge) {
    const known = reference.deref()
    if (known !== undefined && largeBytes.get(known)!.equals(bytes)) return known
  }
  const payload = new Payload(bytes)
  largeBytes.set(payload, Buffer.from(bytes))
  recentLarge = [new WeakRef(payload), ...recentLarge.slice(0, maxRecentLarge - 1)]
  return payload
}

/** Firmware may send the whole buffer of a string. */
function withoutFinalZeros(text: string): string {
  let end = text.length
  while (end > 0 && text.charCodeAt(end - 1) === 0) end--
  return end === text.length ? text : text.slice(0, end)
}

/** UTF-16 with a byte order mark, or Latin-1. Undefined: it does not begin like an object or array. */
function decodeLegacy(bytes: Buffer): string | undefined {
  const mark = bytes.length % 2 === 0 ? bytes.readUInt16BE(0) : 0
  if (mark === 0xfffe || mark === 0xfeff) {
    const text = (mark === 0xfffe ? bytes : Buffer.from(bytes).swap16()).toString('utf16le', 2)
    return /^\s*[[{]/.test(text) ? text : undefined
  }
  const start = bytes.toString('latin1', 0, 1024)
  if (!/^(\xef\xbb\xbf)?\s*[[{]/.test(start)) return undefined
  return fromLatin1(start.startsWith('\xef') ? bytes.subarray(3) : bytes)
}

/** Sequences that are valid UTF-8 stay so, because a device may have one text from its firmware and another from its user. */
function fromLatin1(bytes: Buffer): string {
  const utf16 = new Uint16Array(bytes.length)
  let length = 0
  for (let at = 0; at < bytes.length;) {
    const lead = bytes[at++]!
    const count = lead < 0xc2 || lead > 0xf4 ? 0 : lead < 0xe0 ? 1 : lead < 0xf0 ? 2 : 3
    let code = lead & (0x3f >> count)
    let taken = 0
    while (taken < count && (bytes[at + taken]! & 0xc0) === 0x80) code = (code << 6) | (bytes[at + taken++]! & 0x3f)
    const isShortest = code >= (count === 3 ? 0x10000 : count === 2 ? 0x800 : 0x80)
    if (count === 0 || taken < count || !isShortest || code > 0x10ffff || (code >= 0xd800 && code < 0xe000)) code = lead
    else at += count
    if (code > 0xffff) utf16[length++] = 0xd7c0 + (code >> 10)
    utf16[length++] = code > 0xffff ? 0xdc00 + (code & 0x3ff) : code
  }
  return Buffer.from(utf16.buffer, 0, length * 2).toString('utf16le')
}
