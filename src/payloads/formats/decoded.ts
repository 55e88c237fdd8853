import { isUtf8 } from 'node:buffer'
import { heapCost, maxValueBytes, mayBeIndex, memberBytes, needsMoreHeap, setMember } from './heap-cost.ts'

/** A decoded payload. As in JSON payloads, an integer is a `bigint` only if a double would round it. */
export type Decoded = null | boolean | number | bigint | string | Uint8Array | Date | Decoded[] | DecodedMap

export interface DecodedMap {
  [key: string]: Decoded
}

/** A payload does not have its format. The message may quote it. */
export class FormatError extends Error {
  override readonly name = 'FormatError'
  /** The reason without any part of the payload, for alarms. Undefined: there is no such wording. */
  readonly summary: string | undefined

  constructor(message: string, summary?: string) {
    super(message)
    this.summary = summary
  }
}

/** The payload as a whole exceeds a limit, so the field that was being read is not the cause. */
export class FormatLimitError extends FormatError {
  constructor(message: string) {
    super(message, message)
  }
}

const maxPayloadMiB = 4
const maxValues = 1_000_000
const maxDepth = 64
/** A larger object takes too long to grow, or to list its keys. */
const maxKeys = 10_000

/** Bounds the result by the heap, and by the size of the payload, because defaults and names let a few bytes stand for many values. */
export class ValueBudget {
  readonly #limit: number
  readonly #limitBytes: number
  #spent = 0
  #heldBytes = 0

  constructor(payloadBytes: number, limitBytes = maxValueBytes, most = maxValues) {
    if (payloadBytes > maxPayloadMiB * 2 ** 20) throw new FormatLimitError(`it is larger than ${maxPayloadMiB} MiB`)
    this.#limit = Math.min(most, 4096 + 32 * payloadBytes)
    this.#limitBytes = limitBytes
  }

  /** For the content of a compressed payload. */
  renewed(payloadBytes: number): ValueBudget {
    return new ValueBudget(payloadBytes, this.#limitBytes)
  }

  /** Counts memory of the result. */
  hold(bytes: number): void {
    this.#heldBytes += bytes
    if (this.#heldBytes > this.#limitBytes) throw new FormatLimitError(needsMoreHeap(this.#limitBytes))
  }

  /** Counts a value of the result. */
  member<T>(value: T): T {
    this.hold(memberBytes(value))
    return value
  }

  /** For keys that a client chooses. Add them with `set`. */
  emptyMap(): DecodedMap {
    this.hold(heapCost.container)
    return Object.create(null) as DecodedMap
  }

  set(map: DecodedMap, key: string, value: Decoded): void {
    this.hold(mayBeIndex(key) ? heapCost.newKey : heapCost.entry)
    setMember(map, key, value)
  }

  spend(values = 1): void {
    this.#spent += values
    if (this.#spent > this.#limit) throw new FormatLimitError(`it has more than ${this.#limit} values`)
  }
}

export function checkDepth(depth: number): void {
  if (depth > maxDepth) throw new FormatLimitError(`it has more than ${maxDepth} levels`)
}

export function checkKeyCount(count: number): void {
  if (count > maxKeys) throw new FormatError(`a map has more than ${maxKeys} keys`)
}

export const quoted = (text: string): string => JSON.stringify(text.slice(0, 100))

export function exactInteger(value: bigint): number | bigint {
  const number = Number(value)
  return Number.isSafeInteger(number) ? number : value
}

/** The shortest decimal for a float of 32 bits: 21.7, not 21.700000762939453. */
export function shortFloat(value: number): number {
  if (Number.isSafeInteger(value) || !Number.isFinite(value)) return value
  for (let digits = 6; digits <= 9; digits++) {
    const short = Number(value.toPrecision(digits))
    if (Math.fround(short) === value) return short
  }
  return value
}

const [firstMs, lastMs] = [-62_135_596_800_000, 253_402_300_799_999]

/** A time with digits below a millisecond, for JSON and time columns. Calculations ignore them. */
export class FineDate extends Date {
  readonly nanos: number

  constructor(unixMs: number, nanos: number) {
    super(unixMs)
    this.nanos = nanos
  }

  override toJSON(): string {
    return `${this.toISOString().slice(0, -1)}${String(this.nanos).padStart(6, '0').replace(/000$/, '')}Z`
  }
}

/** @param nanos after `unixMs`: 0 to 999,999 */
export function dateOf(unixMs: number | bigint, nanos = 0): Date {
  if (!(unixMs >= firstMs && unixMs <= lastMs)) throw new FormatError('a time is not in the years 1 to 9999')
  return nanos > 0 ? new FineDate(Number(unixMs), nanos) : new Date(Number(unixMs))
}

export function utf8Of(bytes: Buffer, start = 0, end = bytes.length): string {
  const text = bytes.toString('utf8', start, end)
  if (text.includes('\uFFFD') && !isUtf8(bytes.subarray(start, end)))
    throw new FormatError('a string is not valid UTF-8')
  return text
}

/** Firmware and PLCs may send the whole buffer of a string. */
export function withoutFinalZeros(text: string): string {
  let end = text.length
  while (end > 0 && text.charCodeAt(end - 1) === 0) end--
  return text.slice(0, end)
}
