import { sameBytes, varintLength, viewOf } from '../../base/message/bytes.ts'
import { Message } from '../../base/message/message.ts'
import { maxTopicBytes, type QoS, type Topic, type TopicTable } from '../../base/message/topic.ts'
import { noOrigin, type Origin } from '../../base/message/origin.ts'
import { compress, decompress } from '../../base/platform/compression.ts'
import { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { withShortenedTopic } from '../older-formats/long-topics.ts'
import { timestampOf } from '../../payloads/formats/kafka-record.ts'
import { readOrigin, writeOrigin } from '../../store/records/origin.ts'
import { parseSenderNote, parseStreamNote } from '../../store/older-formats/sender-note.ts'

// A segment has its messages as the packets that a reader with MQTT 5 and QoS 0 gets, so these are sent in one piece.
//
//   content   encoding u8 · PUBLISH packets · origins · a row for each packet · number of rows u32     encoding 1: the rest is deflated
//   origins   for each message that has one: offset in the segment u16 · origin. With `sameOrigin` in the offset, that is left out
//   row       offset in the segment u16 · QoS u8 · bytes of properties that the broker added u8 · bytes of the packet u32
//             · arrival time f64 · expiry in the store's time f64
//
// In the buffer of an output, the QoS has the retain flag beside it, and the origin follows the packet and counts as part of it.

const Encoding = { plain: 0, deflate: 1 } as const
const Row = { index: 0, qos: 2, added: 3, length: 4, atMs: 8, expiry: 16, bytes: 24 } as const
const Flags = { qos: 3, retain: 4 } as const
const publishHeader = 0x30
/** The origin equals the one before it, as the properties of an AMQP client often do. From format 11 on. */
const sameOrigin = 0x8000

/** Most offsets of a segment. */
export const segmentOffsets = 4096
/** A segment ends with the message that exceeds this size. */
export const segmentBytes = 256 * 1024
/** Compressing more at once would delay clients. */
const maxCompressedBytes = 2 * segmentBytes

export class SegmentEncoder {
  /** For `SegmentSummary.latestMs`. */
  latestMs = 0
  readonly #packets = new RecordWriter(segmentBytes + 4096)
  readonly #rows = new RecordWriter(segmentOffsets * Row.bytes)
  readonly #origins = new RecordWriter(64)
  readonly #offsetMs: number
  #lastOrigin = noOrigin
  /** The last message for `recordTime`, and its arrival time. */
  #timed: Message | undefined = undefined
  #timedMs = 0

  /** @param offsetMs `Store.offsetMs` */
  constructor(offsetMs: number) {
    this.#offsetMs = offsetMs
    this.#packets.u8(Encoding.plain)
  }

  get bytes(): number {
    return this.#packets.at + this.#rows.at + this.#origins.at
  }

  recordTime(message: Message, atMs: number): void {
    const last = this.#timed
    if (atMs === this.#timedMs && last?.topic === message.topic && last.properties === message.properties) return
    this.#timed = message
    this.#timedMs = atMs
    this.latestMs = Math.max(this.latestMs, timestampOf(message, atMs))
  }

  /** @param addedBytes so many bytes at the start of the message's properties were added by the broker */
  add(index: number, message: Message, atMs: number, addedBytes: number): void {
    const start = this.#packets.at
    this.#addPacket(message)
    this.#addRow(index, message, message.qos, atMs, addedBytes, start)
  }

  /** For a message of `add`. */
  addOrigin(index: number, origin: Origin): void {
    if (origin === noOrigin) return
    if (origin === this.#lastOrigin) return this.#origins.u16(index | sameOrigin)
    this.#lastOrigin = origin
    this.#origins.u16(index)
    writeOrigin(this.#origins, origin)
  }

  addWithOrigin(index: number, message: Message, atMs: number): void {
    const start = this.#packets.at
    this.#addPacket(message)
    if (message.origin !== noOrigin) writeOrigin(this.#packets, message.origin)
    this.#addRow(index, message, message.qos | (message.retain ? Flags.retain : 0), atMs, 0, start)
  }

  #addRow(index: number, message: Message, flags: number, atMs: number, addedBytes: number, start: number): void {
    const rows = this.#rows
    rows.u16(index)
    rows.u8(flags)
    rows.u8(addedBytes)
    rows.u32(this.#packets.at - start)
    rows.f64(atMs)
    rows.f64(message.expiresAtMs + this.#offsetMs)
  }

  finish(compresses: boolean): Buffer {
    const rows = this.#rows
    this.#packets.bytes(this.#origins.buffer, 0, this.#origins.at)
    this.#packets.bytes(rows.buffer, 0, rows.at)
    this.#packets.u32(rows.at / Row.bytes)
    const plain = this.#packets.view()
    if (!compresses || plain.length > maxCompressedBytes) return plain
    const packed = Buffer.concat([Uint8Array.of(Encoding.deflate), compress(plain.subarray(1))])
    return packed.length < plain.length ? packed : plain
  }

  #addPacket({ topic, source, payloadStart, payloadEnd, properties }: Message): void {
    const writer = this.#packets
    const { length } = topic.bytes
    const propertyBytes = properties?.length ?? 0
    writer.u8(publishHeader)
    writer.varint(2 + length + varintLength(propertyBytes) + propertyBytes + payloadEnd - payloadStart)
    writer.u8(length >> 8)
    writer.u8(length & 0xff)
    writer.bytes(topic.bytes, 0, length)
    writer.varint(propertyBytes)
    if (properties !== undefined) writer.bytes(properties, 0, propertyBytes)
    writer.bytes(source, payloadStart, payloadEnd)
  }
}

/** The messages of a segment in memory. "index" is the offset in the segment. */
export class SegmentContent {
  /** Messages, including those that were removed since. */
  readonly count: number
  #bytes: Buffer
  #view: DataView
  /** Where the row and the packet of each message begin, by index. */
  readonly #rows: Uint32Array
  readonly #packets: Uint32Array
  /** Where the origin of each message begins; 0: it has none. */
  #origins: Uint32Array | undefined = undefined
  readonly #reader = new RecordReader()
  /** The end of the packet whose topic was read last. */
  #payloadEnd = 0
  /** The properties of the last message that had any. The records of a batch often have the same. */
  #properties: Uint8Array | undefined = undefined

  constructor(content: Uint8Array, offsets: number) {
    const rest = Buffer.from(content.buffer, content.byteOffset + 1, content.length - 1)
    const bytes = (this.#bytes = content[0] === Encoding.deflate ? decompress(rest) : rest)
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
    this.count = bytes.readUInt32LE(bytes.length - 4)
    this.#rows = new Uint32Array(offsets)
    this.#packets = new Uint32Array(offsets)
    this.#index(bytes.length - 4)
  }

  /** The memory that it takes. */
  get bytes(): number {
    return this.#bytes.buffer.byteLength
  }

  atMs(index: number): number {
    return this.#view.getFloat64(this.#rows[index]! + Row.atMs, true)
  }

  /** The packets of the messages from `first` to `last`, which must all exist. */
  packets(first: number, last: number): Uint8Array {
    return this.#bytes.subarray(this.#packets[first], this.#endOf(last))
  }

  topic(index: number, topics: TopicTable): Topic {
    const reader = this.#reader.over(this.#bytes, this.#packets[index]! + 1, this.#endOf(index))
    this.#payloadEnd = reader.varint() + reader.at
    const length = (reader.u8() << 8) | reader.u8()
    return topics.at(this.#bytes, reader.at, (reader.at += length))
  }

  /** Without the properties that the broker added. */
  message(index: number, topics: TopicTable, offsetMs: number, needsOrigin = true): Message {
    const bytes = this.#bytes
    const reader = this.#reader
    const row = this.#rows[index]!
    const topic = this.topic(index, topics)
    const payloadStart = reader.varint() + reader.at
    const ownStart = reader.at + bytes[row + Row.added]!
    const properties = ownStart < payloadStart ? this.#propertiesAt(ownStart, payloadStart) : undefined
    const expiresAtMs = this.#view.getFloat64(row + Row.expiry, true) - offsetMs
    const qos = (bytes[row + Row.qos]! & Flags.qos) as QoS
    const retain = (bytes[row + Row.qos]! & Flags.retain) !== 0
    const message = new Message(topic, qos, retain, bytes, payloadStart, this.#payloadEnd, properties, expiresAtMs)
    if (!needsOrigin) return message
    reader.at = this.#payloadEnd
    if (reader.left > 0) message.origin = readOrigin(reader, parseSenderNote)
    const originAt = this.#origins?.[index]
    if (originAt) message.origin = readOrigin(reader.over(bytes, originAt, bytes.length), parseStreamNote)
    return message
  }

  #propertiesAt(start: number, end: number): Uint8Array {
    const last = this.#properties
    return last && sameBytes(last, this.#bytes, start, end)
      ? last
      : (this.#properties = viewOf(this.#bytes, start, end))
  }

  #index(rowsEnd: number): void {
    const rowsStart = rowsEnd - this.count * Row.bytes
    let at = 0
    for (let row = rowsStart; row < rowsEnd; row += Row.bytes) {
      const index = this.#view.getUint16(row + Row.index, true)
      this.#rows[index] = row
      this.#packets[index] = at
      const length = this.#view.getUint32(row + Row.length, true)
      if (length > maxTopicBytes && this.#repair(row, at, at + length)) return this.#index(this.#bytes.length - 4)
      at += length
    }
    let originAt = 0
    for (const reader = this.#reader.over(this.#bytes, at, rowsStart); reader.left > 0;) {
      const index = reader.u16()
      if (index < sameOrigin) {
        originAt = reader.at
        reader.skipBlock()
      }
      this.#origins ??= new Uint32Array(this.#rows.length)
      this.#origins[index & ~sameOrigin] = originAt
    }
  }

  #repair(row: number, start: number, end: number): boolean {
    const packet = withShortenedTopic(this.#bytes.subarray(start, end))
    if (packet === undefined) return false
    const bytes = (this.#bytes = Buffer.concat([this.#bytes.subarray(0, start), packet, this.#bytes.subarray(end)]))
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
    this.#view.setUint32(row + start + packet.length - end + Row.length, packet.length, true)
    return true
  }

  #endOf(index: number): number {
    return this.#packets[index]! + this.#view.getUint32(this.#rows[index]! + Row.length, true)
  }
}
