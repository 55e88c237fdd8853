import { asBuffer, copyInto } from '../../base/message/bytes.ts'
import { Message } from '../../base/message/message.ts'
import type { Stamp } from '../../base/message/stamp.ts'
import { type QoS, Topic } from '../../base/message/topic.ts'
import { noOrigin } from '../../base/message/origin.ts'
import { anonymous } from '../../base/quotas/quotas.ts'
import { publisherOf } from './records.ts'
import { RecordReader, RecordWriter } from './codec.ts'
import { SpareArrays } from './spare-arrays.ts'

/**
 * A retained message without its topic, in one string or array. A string has one byte in each character.
 *
 *   flags u8 · [stamp: ms varint · count varint] · [length · properties] · [length · client id of the publisher] · payload
 */
export type PackedMessage = string | Uint8Array

/** `shared`: an unpacked message may refer to the array, so the array is never reused. */
const Flags = { qos: 3, properties: 4, publisher: 8, persistent: 16, shared: 32, stamp: 64, empty: 128 } as const

/**
 * Messages up to this size are strings, which take 16 bytes in V8's heap besides their content; an array takes 200.
 * Longer ones are arrays, whose content is outside of the heap, because the size of the heap is limited.
 */
const longestString = 512
const pageBytes = 16 * 1024

// Measured with V8's heap statistics for 200,000 messages of each kind.
/** The object, the headers of its two strings, and its entry in the ordered list. */
const fixedBytes = 128
/** Additional size of an array compared with a string. */
const arrayBytes = 176
/** The time, and the entry in the heap of expiries. */
const expiryBytes = 40
/** The stamp, and the entries in the tables of a cluster. */
export const stampBytes = 64
/** Keeps a `restoredSerial` among the small integers of V8. */
const maxAgeSeconds = 2 ** 29 - 1

/** When a retained message was set. */
export interface SetTime {
  readonly atMs: number
  /** False: it was set at this time or earlier. Formats before 13 have no such time in the index. */
  readonly isExact: boolean
}

/** The `serial` of a message from the store. It has the age at the start, which saves a field in each message. */
export function restoredSerial(ageMs: number, isExact: boolean): number {
  return 0 - (2 * Math.min(Math.max(0, Math.floor(ageMs / 1000)), maxAgeSeconds) + Number(isExact))
}

/** The reverse of `restoredSerial`. */
export function restoredTime(serial: number, startMs: number): SetTime {
  return { atMs: startMs - (-serial >> 1) * 1000, isExact: (serial & 1) === 1 }
}

/** A retained message in a form that takes little memory. `MessagePacker` converts it. */
export class PackedRetained {
  /** Index in the retained store's heap of expiries; below 0: it does not expire. */
  heapIndex = -1
  /** Value of the retained store's counter when it was set; 0 or less: a `restoredSerial`. */
  serial = 0
  /** Whose quotas it uses in the retained store. Undefined: it is not counted. */
  owner: string | undefined = undefined
  /** The number of its publisher in the quotas of the retained store; 0: none. */
  publisherNumber = 0

  constructor(
    /** Topic name. */
    readonly name: string,
    public packed: PackedMessage,
    /** Undefined: never. `Infinity` would take 16 bytes more. */
    public expiresAtMs: number | undefined,
    /** The rest of the stamp is in `packed`, where it takes an eighth of the memory of an object. */
    public stampNode: string | undefined,
  ) {}

  get stamp(): Stamp | undefined {
    const { packed, stampNode: node } = this
    return node === undefined
      ? undefined
      : { ms: varintAt(packed, 1), count: varintAt(packed, varintEnd(packed, 1)), node }
  }

  /** Memory that it takes, which counts in limits. */
  get bytes(): number {
    const { name } = this
    return fixedBytes + (hasCodesUpTo(name, 0xff) ? name.length : 2 * name.length) + this.contentBytes
  }

  /** The part of `bytes` in which two messages of a topic can differ. */
  get contentBytes(): number {
    const { packed } = this
    return (
      this.unstampedLength +
      (typeof packed === 'string' ? 0 : arrayBytes) +
      (this.expiresAtMs === undefined ? 0 : expiryBytes) +
      (this.stampNode === undefined ? 0 : stampBytes)
    )
  }

  /** The length of `packed` without the stamp, which is not known yet when the limits are checked. */
  get unstampedLength(): number {
    return 1 + this.packed.length - stampEnd(this.packed)
  }

  /** It records that its topic was cleared. */
  get isEmpty(): boolean {
    return (byteAt(this.packed, 0) & Flags.empty) !== 0
  }

  /** It is stored on disk: its durability class is not `memory`. */
  get isPersistent(): boolean {
    return (byteAt(this.packed, 0) & Flags.persistent) !== 0
  }

  /** The session key of its publisher. The text may keep the whole message in memory. */
  get publisher(): string | undefined {
    const { packed } = this
    const at = publisherAt(packed)
    if (at === 0) return undefined
    const end = blockEnd(packed, at)
    const start = varintEnd(packed, at)
    if (typeof packed !== 'string') return asBuffer(packed).toString('utf8', start, end)
    const bytes = packed.slice(start, end)
    return hasCodesUpTo(bytes, 0x7f) ? bytes : Buffer.from(bytes, 'latin1').toString()
  }

  /** Compares `publisher` without decoding it. */
  hasPublisherOf(other: PackedRetained): boolean {
    let at = publisherAt(this.packed)
    let otherAt = publisherAt(other.packed)
    if (at === 0 || otherAt === 0) return at === otherAt
    for (const end = blockEnd(this.packed, at); at < end; at++, otherAt++)
      if (byteAt(this.packed, at) !== byteAt(other.packed, otherAt)) return false
    return true
  }
}

/** Converts messages to their packed form and back. */
export class MessagePacker {
  readonly #writer = new RecordWriter()
  readonly #reader = new RecordReader()
  readonly #spares = new SpareArrays()
  /** Unpacked messages share pages. A page is freed with its last message. */
  #page = Buffer.allocUnsafeSlow(pageBytes)
  #used = 0
  /** Of the message between `begin` and `end`. */
  #stampLength = 0

  pack(message: Message): PackedRetained {
    const { topic, qos, persistent, properties, source, payloadStart, payloadEnd, expiresAtMs, stamp } = message
    const publisher = publisherOf(message)
    const writer = this.begin(qos, persistent, properties !== undefined, publisher !== undefined, stamp)
    if (properties !== undefined) writer.block(properties, 0, properties.length)
    if (publisher !== undefined) writer.text(publisher)
    const packed = this.end(source, payloadStart, payloadEnd)
    return new PackedRetained(topic.name, packed, expiresAtMs === Infinity ? undefined : expiresAtMs, stamp?.node)
  }

  /** Gives a stamp to a message that has none. */
  addStamp(kept: PackedRetained, stamp: Stamp): void {
    const message = this.peek(kept)
    message.stamp = stamp
    kept.packed = this.pack(message).packed
    kept.stampNode = stamp.node
  }

  /**
   * Begins a message. The caller writes the properties and the publisher's client id as blocks, if it has them, and
   * calls `end`.
   */
  begin(
    qos: QoS,
    isPersistent: boolean,
    hasProperties: boolean,
    hasPublisher: boolean,
    stamp: Stamp | undefined,
  ): RecordWriter {
    const writer = this.#writer
    writer.clear()
    writer.u8(
      qos |
        (isPersistent ? Flags.persistent : 0) |
        (hasProperties ? Flags.properties : 0) |
        (hasPublisher ? Flags.publisher : 0) |
        (stamp === undefined ? 0 : Flags.stamp),
    )
    if (stamp !== undefined) {
      writer.varint(stamp.ms)
      writer.varint(stamp.count)
    }
    this.#stampLength = writer.at - 1
    return writer
  }

  /** `source[start, end)` is the payload. */
  end(source: Uint8Array, start: number, end: number): PackedMessage {
    const writer = this.#writer
    if (start === end) {
      // Of a deletion, only the stamp matters.
      writer.buffer[0] = (writer.buffer[0]! & Flags.stamp) | Flags.empty
      writer.at = 1 + this.#stampLength
    }
    const length = writer.at + end - start
    if (length - this.#stampLength <= longestString) {
      writer.bytes(source, start, end)
      return writer.buffer.toString('latin1', 0, length)
    }
    const packed = this.#spares.take(length)
    copyInto(packed, 0, writer.buffer, 0, writer.at)
    copyInto(packed, writer.at, source, start, end)
    return packed
  }

  /** Takes back the content of a message that was replaced. */
  recycle(packed: PackedMessage): void {
    if (typeof packed !== 'string' && (packed[0]! & Flags.shared) === 0) this.#spares.give(packed)
  }

  /** The message stays valid when `kept` is replaced. */
  unpack(kept: PackedRetained): Message {
    if (typeof kept.packed !== 'string') kept.packed[0]! |= Flags.shared
    return this.peek(kept)
  }

  /** As `unpack`, but the message is valid only until `kept` is replaced. */
  peek({ name, packed, expiresAtMs, stamp, owner }: PackedRetained): Message {
    const isString = typeof packed === 'string'
    const nameBytes = Buffer.byteLength(name)
    this.#makeSpace(nameBytes + (isString ? packed.length : 0))
    const page = this.#page
    const topic = new Topic(name, page.subarray(this.#used, (this.#used += page.write(name, this.#used, 'utf8'))))
    const start = isString ? this.#used : 0
    if (isString) this.#used += page.write(packed, start, 'latin1')
    const reader = this.#reader.over(isString ? page : packed, start, isString ? this.#used : packed.length)
    const flags = reader.u8()
    reader.at = start + stampEnd(packed)
    const properties = flags & Flags.properties ? reader.block() : undefined
    const publisher = flags & Flags.publisher ? { clientId: reader.text() } : undefined
    const { buffer, at, end } = reader
    const qos = (flags & Flags.qos) as QoS
    const message = new Message(topic, qos, true, buffer, at, end, properties, expiresAtMs ?? Infinity, publisher)
    if (!isString) message.markKept()
    message.stamp = stamp
    if (owner !== undefined && owner !== anonymous) message.origin = { ...noOrigin, retainedOwner: owner }
    message.persistent = (flags & Flags.persistent) !== 0
    return message
  }

  #makeSpace(bytes: number): void {
    if (this.#used + bytes <= this.#page.length) return
    this.#page = Buffer.allocUnsafeSlow(Math.max(pageBytes, bytes))
    this.#used = 0
  }
}

/** Up to 0xff, V8 stores a text with one byte for each character. */
function hasCodesUpTo(text: string, maxCode: number): boolean {
  for (let at = 0; at < text.length; at++) if (text.charCodeAt(at) > maxCode) return false
  return true
}

function byteAt(packed: PackedMessage, at: number): number {
  return typeof packed === 'string' ? packed.charCodeAt(at) : packed[at]!
}

/** Where the block with the publisher begins; 0: there is none. */
function publisherAt(packed: PackedMessage): number {
  const flags = byteAt(packed, 0)
  if ((flags & Flags.publisher) === 0) return 0
  return flags & Flags.properties ? blockEnd(packed, stampEnd(packed)) : stampEnd(packed)
}

/** The position behind the flags and the stamp. */
function stampEnd(packed: PackedMessage): number {
  return byteAt(packed, 0) & Flags.stamp ? varintEnd(packed, varintEnd(packed, 1)) : 1
}

/** The end of the block whose length begins at `at`. */
function blockEnd(packed: PackedMessage, at: number): number {
  return varintEnd(packed, at) + (varintAt(packed, at) | 0)
}

function varintAt(packed: PackedMessage, at: number): number {
  for (let value = 0, scale = 1; ; scale *= 128) {
    const byte = byteAt(packed, at++)
    value += (byte & 0x7f) * scale
    if (byte <= 0x7f) return value
  }
}

function varintEnd(packed: PackedMessage, at: number): number {
  while (byteAt(packed, at) > 0x7f) at++
  return at + 1
}
