import { Message } from '../../base/message/message.ts'
import type { Stamp } from '../../base/message/stamp.ts'
import { parseTopicName, type QoS, type Topic, type TopicTable } from '../../base/message/topic.ts'
import { copyBytes, sameBytes } from '../../base/message/bytes.ts'
import { noOrigin, type Origin } from '../../base/message/origin.ts'
import { isOrigin, readOrigin, writeOrigin } from './origin.ts'
import { endOfClientId, parsePublisherText } from '../older-formats/sender-note.ts'
import { directWriteBytes } from '../../mqtt/send-buffer.ts'
import { type MessagePacker, PackedRetained } from './packed-message.ts'
import { RecipientReader } from './recipients.ts'
import { publisherOf } from './records.ts'
import { RecordReader, type RecordWriter } from './codec.ts'
import type { Publisher } from '../../base/message/publisher.ts'

// The format of messages in the log. The index contains only the bodies of retained messages.
//
//   body        flags u8 · size that counts in limits varint · topic · [expiry f64] · [properties] · [publisher] · [stamp]
//               · [source] · payload
//   stamp       ms varint · count varint · node         from format 2 on
//   publisher   [origin] · the client id, if the message is retained    the origin from format 10 on, see `origin.ts`
//   source      first node ('': this one) · serial varint               from format 2 on
//   recipients  blocks of 64: ( session: zigzag varint from the one before, from 0 at the start of a block · flags u8
//               · seq u16 · [seq >> 16 varint] · [ids] · [filter] · [arrival varint] · [annotation] )…   the last two from format 5 on
//   trailer     [where blocks 1 … n begin u32 · n u32] · [publishing session f64 · packet id u16] · flags u8
//
// The trailer is at the end because its content is known only after the last recipient. `seq` has the low 16 bits of
// the message's number in the queue. The number is the next one with these bits, and numbers missing before it are
// messages lost by damage. Blocks make it fast to find one recipient among thousands.

const Body = { qos: 3, retain: 4, expires: 8, properties: 16, publisher: 32, stamp: 64, source: 128 } as const

/** Writes a message without its recipients. */
export function writeBody(writer: RecordWriter, message: Message, offsetMs: number): void {
  const { properties, expiresAtMs, origin } = message
  const expires = expiresAtMs !== Infinity
  const clientId = message.retain ? publisherOf(message) : undefined
  const stamp = message.retain ? message.stamp : undefined
  writer.u8(
    message.qos |
      (message.retain ? Body.retain : 0) |
      (expires ? Body.expires : 0) |
      (properties ? Body.properties : 0) |
      (origin === noOrigin && clientId === undefined ? 0 : Body.publisher) |
      (stamp === undefined ? 0 : Body.stamp) |
      (message.serial === 0 ? 0 : Body.source),
  )
  writer.varint(message.bytes)
  writer.block(message.topic.bytes, 0, message.topic.bytes.length)
  if (expires) writer.f64(expiresAtMs + offsetMs)
  if (properties) writer.block(properties, 0, properties.length)
  if (origin !== noOrigin) writePublisher(writer, message, clientId)
  else if (clientId !== undefined) writer.text(clientId)
  if (stamp !== undefined) writeStamp(writer, stamp)
  if (message.serial !== 0) {
    writer.text(message.firstNode ?? '')
    writer.varint(message.serial)
  }
  writer.block(message.source, message.payloadStart, message.payloadEnd)
}

function writePublisher(writer: RecordWriter, { origin, retain }: Message, clientId = ''): void {
  writeOrigin(writer, origin)
  if (retain) writer.text(clientId)
}

export function writeStamp(writer: RecordWriter, { ms, count, node }: Stamp): void {
  writer.varint(ms)
  writer.varint(count)
  writer.text(node)
}

/** @throws CorruptRecordError */
export function readStamp(reader: RecordReader): Stamp {
  return { ms: reader.varint(), count: reader.varint(), node: reader.text() }
}

function isAsciiOf(text: string, bytes: Uint8Array, start: number, end: number): boolean {
  if (text.length !== end - start) return false
  for (let at = start; at < end; at++) if (bytes[at]! > 0x7f || bytes[at] !== text.charCodeAt(at - start)) return false
  return true
}

/** Reads one message record at a time. Results are views of the record's buffer unless stated otherwise. */
export class MessageReader {
  qos: QoS = 0
  retain = false
  /** Size of the message that counts in limits. */
  countedBytes = 0
  /** Infinity: never. */
  expiryStoreMs = Infinity
  payloadStart = 0
  payloadEnd = 0
  /** The recipients and the trailer of the record that `over` has read. */
  readonly recipients = new RecipientReader()
  readonly #reader = new RecordReader()
  /** Reads single fields, after `#reader` has found them. */
  readonly #fields = new RecordReader()
  #topicStart = 0
  #topicEnd = 0
  /** The last copy of properties. The records of a batch often have the same. */
  #copied: Uint8Array | undefined = undefined
  #propertiesStart = -1
  #propertiesEnd = 0
  #publisherStart = -1
  #publisherEnd = 0
  #originAt = -1
  #stampAt = -1
  #sourceAt = -1
  /** Names of nodes. All stamps of a node share one string. */
  readonly #nodes = new Map<string, string>()
  #lastNode = ''

  /**
   * Reads a record's body and trailer; `recipients.next` then goes through its recipients.
   * @throws CorruptRecordError
   */
  over(bytes: Uint8Array, start: number, end: number): this {
    this.#readBody(bytes, start, this.recipients.readTrailer(bytes, start, end))
    this.recipients.startAt(this.payloadEnd)
    return this
  }

  /**
   * Reads a body without recipients.
   * @throws CorruptRecordError
   */
  overBody(bytes: Uint8Array, start: number, end: number): this {
    this.#readBody(bytes, start, end)
    return this
  }

  /** @throws MqttError when the topic name is not valid */
  topic(topics: TopicTable): Topic {
    return topics.at(this.#reader.buffer, this.#topicStart, this.#topicEnd)
  }

  /**
   * The message for a recipient. A small payload is a view. A large one is copied, because the socket uses it without a
   * copy.
   * @param isImmutable the buffer never changes, so a payload that fills most of it needs no copy
   */
  message(topics: TopicTable, offsetMs: number, isImmutable = false): Message {
    // Another node retains a message that has waited for it, and needs the publisher for No Local and to recognise a will.
    const hasPublisher = this.#stampAt >= 0 && this.#publisherStart >= 0 && this.#publisherEnd > this.#publisherStart
    const message = this.#message(topics, offsetMs, hasPublisher ? this.#publisherOfRetained() : undefined)
    if (this.#sourceAt >= 0) this.#readSource(message)
    if (this.#originAt >= 0) message.origin = this.#origin()
    if (message.payloadLength < directWriteBytes) return message
    if (isImmutable && message.payloadLength > 0.9 * message.source.buffer.byteLength) message.markKept()
    return message.keep()
  }

  /** The stamp of a retained message. @throws CorruptRecordError */
  stamp(): Stamp | undefined {
    if (this.#stampAt < 0) return undefined
    const reader = this.#fieldAt(this.#stampAt)
    return { ms: reader.varint(), count: reader.varint(), node: this.#readNode(reader) }
  }

  /** The retained message, with the client id of its publisher. Its payload is a view. Of its origin it has only the owner. */
  retained(topics: TopicTable, offsetMs: number): Message {
    const message = this.#message(topics, offsetMs, this.#publisherOfRetained())
    const { retainedOwner } = this.#origin()
    if (retainedOwner !== undefined) message.origin = { ...noOrigin, retainedOwner }
    return message
  }

  #publisherOfRetained(): { readonly clientId: string } | undefined {
    if (this.#publisherStart < 0) return undefined
    return { clientId: this.#reader.buffer.toString('utf8', this.#publisherStart, this.#publisherEnd) }
  }

  /**
   * The retained message in packed form. Its expiry is in the store's time.
   * @throws MqttError when the topic name is not valid
   */
  packed(packer: MessagePacker): PackedRetained {
    const { buffer } = this.#reader
    const name = parseTopicName(buffer.toString('utf8', this.#topicStart, this.#topicEnd))
    const hasProperties = this.#propertiesStart >= 0
    const hasPublisher = this.#publisherStart >= 0
    const stamp = this.stamp()
    const writer = packer.begin(this.qos, true, hasProperties, hasPublisher, stamp)
    if (hasProperties) writer.block(buffer, this.#propertiesStart, this.#propertiesEnd)
    if (hasPublisher) writer.block(buffer, this.#publisherStart, this.#publisherEnd)
    const packed = packer.end(buffer, this.payloadStart, this.payloadEnd)
    const expiry = this.expiryStoreMs === Infinity ? undefined : this.expiryStoreMs
    const retained = new PackedRetained(name, packed, expiry, stamp?.node)
    retained.owner = this.#origin().retainedOwner
    return retained
  }

  /** Copies the encoded body. */
  copyBody(to: RecordWriter, start: number): void {
    to.bytes(this.#reader.buffer, start, this.payloadEnd)
  }

  #message(topics: TopicTable, offsetMs: number, publisher: Publisher | undefined): Message {
    const { qos, retain, payloadStart, payloadEnd } = this
    const source = this.#reader.buffer
    const expiresAtMs = this.expiryStoreMs - offsetMs
    const topic = this.topic(topics)
    const properties =
      this.#propertiesStart < 0 ? undefined : this.#copy(source, this.#propertiesStart, this.#propertiesEnd)
    const message = new Message(
      topic,
      qos,
      retain,
      source,
      payloadStart,
      payloadEnd,
      properties,
      expiresAtMs,
      publisher,
    )
    message.stamp = this.stamp()
    return message
  }

  #copy(source: Uint8Array, start: number, end: number): Uint8Array {
    const last = this.#copied
    return last && sameBytes(last, source, start, end) ? last : (this.#copied = copyBytes(source, start, end))
  }

  #origin(): Origin {
    return this.#originAt < 0 ? noOrigin : readOrigin(this.#fieldAt(this.#originAt), parsePublisherText)
  }

  #readBody(bytes: Uint8Array, start: number, end: number): void {
    const reader = this.#reader.over(bytes, start, end)
    const flags = reader.u8()
    this.qos = (flags & Body.qos) as QoS
    this.retain = (flags & Body.retain) !== 0
    this.countedBytes = reader.varint()
    this.#topicStart = reader.skipBlock()
    this.#topicEnd = reader.at
    this.expiryStoreMs = flags & Body.expires ? reader.f64() : Infinity
    this.#propertiesStart = flags & Body.properties ? reader.skipBlock() : -1
    this.#propertiesEnd = reader.at
    this.#publisherStart = this.#originAt = -1
    if (flags & Body.publisher) this.#findPublisher(bytes)
    this.#stampAt = flags & Body.stamp ? this.#skipStamp() : -1
    this.#sourceAt = flags & Body.source ? this.#skipSource() : -1
    this.payloadStart = reader.skipBlock()
    this.payloadEnd = reader.at
  }

  /** Finds the origin and the client id. Beside an origin, an empty client id stands for none. */
  #findPublisher(bytes: Uint8Array): void {
    const reader = this.#reader
    const { at } = reader
    let start = reader.skipBlock()
    let end = reader.at
    if (isOrigin(bytes, start, end)) {
      this.#originAt = at
      start = this.retain ? reader.skipBlock() : reader.at
      end = reader.at
    } else if ((end = endOfClientId(bytes, start, end)) < reader.at) this.#originAt = at
    if (start < end || this.#originAt < 0) this.#publisherStart = start
    this.#publisherEnd = end
  }

  #readSource(message: Message): void {
    const reader = this.#fieldAt(this.#sourceAt)
    const node = this.#readNode(reader)
    if (node !== '') message.firstNode = node
    message.serial = reader.varint()
  }

  #readNode(reader: RecordReader): string {
    const start = reader.skipBlock()
    const { buffer, at } = reader
    if (start === at) return ''
    if (isAsciiOf(this.#lastNode, buffer, start, at)) return this.#lastNode
    const name = buffer.toString('utf8', start, at)
    if (!this.#nodes.has(name)) this.#nodes.set(name, name)
    return (this.#lastNode = this.#nodes.get(name)!)
  }

  #fieldAt(at: number): RecordReader {
    return this.#fields.over(this.#reader.buffer, at, this.#reader.end)
  }

  /** Skips a text, and returns its position. */
  #skipText(): number {
    const start = this.#reader.at
    this.#reader.skipBlock()
    return start
  }

  #skipSource(): number {
    const start = this.#skipText()
    this.#reader.varint()
    return start
  }

  #skipStamp(): number {
    const reader = this.#reader
    const start = reader.at
    reader.varint()
    reader.varint()
    reader.bytes(reader.varint())
    return start
  }
}
