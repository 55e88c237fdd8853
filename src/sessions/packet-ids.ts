import { dataViewOf } from '../base/message/bytes.ts'
import type { Message } from '../base/message/message.ts'
import { checksum } from '../base/platform/files/checksum.ts'
import type { Lsn } from '../store/port.ts'

/** A larger set is stored as bits. */
const maxListed = 256
/** The lists are compacted only when at least this many places are free. */
const minFreedPlaces = 8
const words = 65_536 / 32
/** A set of bits has the fingerprints of so many consecutive ids, which is the default receive maximum of the broker. */
const fingerprintSlots = 1024

export const unknownFingerprint = 0

/**
 * 24 bits for the topic and the payload. A client may change the expiry or the topic alias when it repeats a message.
 * Fingerprints are stored, so the function must not change.
 */
export function fingerprintOf({ topic: { bytes }, source, payloadStart, payloadEnd }: Message): number {
  let sum = 0
  for (let at = 0; at < bytes.length; at++) sum = (Math.imul(sum, 257) + bytes[at]!) | 0
  return Math.max(1, hash(source, payloadStart, payloadEnd, mix(sum, 0)) >>> 8)
}

/** For fewer bytes, the call of `checksum` takes longer than a loop. */
const minChecksumBytes = 256

/** The messages of one chunk share a view, which reads four bytes at a time. */
let viewed: Uint8Array = new Uint8Array(0)
let view = dataViewOf(viewed)

function hash(bytes: Uint8Array, start: number, end: number, seed: number): number {
  if (end - start >= minChecksumBytes) return checksum(bytes, start, end, seed >>> 0) | 0
  if (bytes !== viewed) view = dataViewOf((viewed = bytes))
  const source = view
  let sum = mix(seed, end - start)
  let at = start
  for (; at + 4 <= end; at += 4) sum = mix(sum, source.getInt32(at, true))
  for (; at < end; at++) sum = mix(sum, bytes[at]!)
  return mix(sum, 0)
}

function mix(sum: number, word: number): number {
  const product = Math.imul(sum ^ word, 0x9e37_79b1)
  return product ^ (product >>> 15)
}

/**
 * A set of packet ids with the fingerprints of their messages: a list of up to 256 ids, else one bit for each possible id. A client that never sends PUBREL
 * thus uses 12 KiB at most, even if it ignores the receive maximum.
 */
export class PacketIds {
  size = 0
  /** PUBREC for these ids waits until this record is durable. */
  lsn: Lsn = 0
  /** Clients release their ids in the order of use, and a `Set` would be rehashed all the time. */
  readonly #list: number[] = []
  readonly #fingerprints: number[] = []
  /** The place of the oldest id in both lists. The places before it are free, because `shift` would move all ids. */
  #first = 0
  /** The bits, and then for each `id % fingerprintSlots` a fingerprint with the rest of its id. */
  #bits: Uint32Array | undefined = undefined
  #expectedId = 0
  #expectedFingerprint = 0
  /** No id in the set is higher. Most clients count upwards, so a new id needs no search. */
  #highest = 0

  has(id: number): boolean {
    if (id > this.#highest) return false
    if (this.#bits !== undefined) return (this.#bits[id >>> 5]! & (1 << (id & 31))) !== 0
    return this.#placeOf(id) >= 0
  }

  /** Gives an id its fingerprint for `add`, which follows only if the message is accepted. */
  expect(id: number, fingerprint: number): void {
    this.#expectedId = id
    this.#expectedFingerprint = fingerprint
  }

  /** For an id that is in the set. */
  fingerprintOf(id: number): number {
    if (this.#bits === undefined) return this.#fingerprints[this.#placeOf(id)]!
    const slot = this.#bits[words + (id % fingerprintSlots)]!
    return (slot & 63) === id >>> 10 ? slot >>> 6 : unknownFingerprint
  }

  add(id: number): void {
    if (this.has(id)) return
    const fingerprint = id === this.#expectedId ? this.#expectedFingerprint : unknownFingerprint
    this.#expectedId = 0
    this.#highest = this.size === 0 ? id : Math.max(this.#highest, id)
    this.size++
    if (this.#bits === undefined && this.size > maxListed) this.#switchToBits()
    if (this.#bits !== undefined) return setBit(this.#bits, id, fingerprint)
    this.#list.push(id)
    this.#fingerprints.push(fingerprint)
  }

  /** False when the id was not in the set. */
  delete(id: number): boolean {
    if (!this.has(id)) return false
    this.size--
    if (this.#bits === undefined) this.#unlist(id)
    else if (this.size === 0) this.#bits = undefined
    else this.#bits[id >>> 5]! &= ~(1 << (id & 31))
    return true
  }

  *[Symbol.iterator](): Generator<number> {
    if (this.#bits === undefined) return yield* this.#list.slice(this.#first)
    for (let id = 0; id < words * 32; id++) if (this.has(id)) yield id
  }

  /** Size of the bit set. */
  get bytes(): number {
    return this.#bits?.byteLength ?? 0
  }

  #placeOf(id: number): number {
    return this.#list[this.#first] === id ? this.#first : this.#list.indexOf(id, this.#first)
  }

  #unlist(id: number): void {
    const at = this.#placeOf(id)
    if (at > this.#first) this.#cut(at, 1)
    else if (++this.#first >= Math.max(minFreedPlaces, this.size)) this.#compact()
  }

  #compact(): void {
    this.#cut(0, this.#first)
    this.#first = 0
  }

  #cut(at: number, count: number): void {
    this.#list.splice(at, count)
    this.#fingerprints.splice(at, count)
  }

  #switchToBits(): void {
    const bits = (this.#bits = new Uint32Array(words + fingerprintSlots))
    this.#compact()
    for (const [at, id] of this.#list.entries()) setBit(bits, id, this.#fingerprints[at]!)
    this.#list.length = this.#fingerprints.length = 0
  }
}

function setBit(bits: Uint32Array, id: number, fingerprint: number): void {
  bits[id >>> 5]! |= 1 << (id & 31)
  bits[words + (id % fingerprintSlots)] = (fingerprint << 6) | (id >>> 10)
}
