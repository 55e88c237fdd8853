import { Message } from '../../message/message.ts'
import type { Stamp } from '../../message/stamp.ts'
import { parseTopicName, type QoS, type Topic, type TopicTable } from '../../message/topic.ts'
import { copyBytes, sameBytes } from '../../message/bytes.ts'
import { noOrigin, type Origin } from '../../message/origin.ts'
import { isOrigin, readOrigin, writeOrigin } from './origin.ts'
import { takesSenderNotes, writePublisherText } from '../../previous-release/sender-note.ts'
import { endOfClientId, parsePublisherText } from '../../older-formats/sender-note.ts'
import { directWriteBytes } from '../../mqtt/output.ts'
import { type MessagePacker, PackedRetained } from './packed-message.ts'
import { publisherOf, recipientFlags } from './records.ts'
import { CorruptRecordError, RecordReader, type RecordWriter } from './codec.ts'

// The format of messages in the log. The index contains only the bodies of retained messages.
//
//   body        flags u8 · size that counts in limits varint · topic · [expiry f64] · [properties] · [publisher] · [stamp]
//               · [source] · payload
//   stamp       ms varint · count varint · node         from format 2 on
//   publisher   [origin] · the client id, if the message is retained    the origin from format 10 on, see `origin.ts`
//   source      first node ('': this one) · serial varint               from format 2 on
//   recipients  blocks of 64: ( session: zigzag varint from the one before, from 0 at the start of a block · flags u8
//               · seq u16 · [seq >> 16 varint] · [ids] · [filter] · [arrival varint] · [note] )…   the last two from format 5 on
//   trailer     [where blocks 1 … n begin u32 · n u32] · [publishing session f64 · packet id u16] · flags u8
//
// The trailer is at the end because its content is known only after the last recipient. `seq` has the low 16 bits of
// the message's number in the queue. The number is the next one with these bits, and numbers missing before it are
// messages lost by damage. Blocks make it fast to find one recipient among thousands.

const Body = { qos: 3, retain: 4, expires: 8, properties: 16, publisher: 32, stamp: 64, source: 128 } as const
const Recipient = { ids: 1, filter: 2, wide: 32, arrival: 64, note: 128 } as const
const Trailer = { retains: 1, publisher: 2, blocks: 4 } as const
const blockRecipients = 64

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
  if (takesSenderNotes(writer)) return writePublisherText(writer, origin, clientId)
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

/** Writes the recipients of a message, and then the trailer of its record. */
export class RecipientWriter {
  /** Recipients of the current record. */
  count = 0
  /** Session number of the previous recipient in the block. */
  #before = 0
  /** Recipients in the current block. */
  #inBlock = 0
  /** Offset of the last recipient's flags in the record. */
  #flagsAt = 0
  /** Offsets of all blocks except the first. */
  readonly #blocks: number[] = []

  /** Begins a new record. */
  reset(): void {
    this.count = this.#before = this.#inBlock = 0
    // Setting the length is slow, and most messages have one block.
    if (this.#blocks.length > 0) this.#blocks.length = 0
  }

  /** @param wide writes all bits of `seq`, because they do not follow from the previous message of the queue */
  write(
    writer: RecordWriter,
    session: number,
    seq: number,
    flags: number,
    wide: boolean,
    ids: readonly number[] | undefined,
    filter: string | undefined,
  ): void {
    if (this.#inBlock === blockRecipients) {
      this.#blocks.push(writer.length)
      this.#before = this.#inBlock = 0
    }
    this.#inBlock++
    this.count++
    const delta = session - this.#before
    this.#before = session
    writer.varint(delta >= 0 ? delta * 2 : delta * -2 - 1)
    this.#flagsAt = writer.length
    writer.u8(
      (flags & recipientFlags) |
        (ids === undefined ? 0 : Recipient.ids) |
        (filter === undefined ? 0 : Recipient.filter) |
        (wide ? Recipient.wide : 0),
    )
    writer.u16(seq % 0x1_0000)
    if (wide) writer.varint(Math.floor(seq / 0x1_0000))
    if (ids !== undefined) {
      writer.varint(ids.length)
      for (let i = 0; i < ids.length; i++) writer.varint(ids[i]!)
    }
    if (filter !== undefined) writer.text(filter)
  }

  /** Adds to the last recipient. @param arrivalMs 0: none */
  addDetails(writer: RecordWriter, arrivalMs: number, note: string | undefined): void {
    const flags = (arrivalMs > 0 ? Recipient.arrival : 0) | (note === undefined ? 0 : Recipient.note)
    writer.buffer[writer.start + this.#flagsAt]! |= flags
    if (arrivalMs > 0) writer.varint(arrivalMs)
    if (note !== undefined) writer.text(note)
  }

  /** @param publisher 0: there is no QoS 2 packet id */
  trailer(writer: RecordWriter, retains: boolean, publisher: number, packetId: number): void {
    const blocks = this.#blocks
    for (let i = 0; i < blocks.length; i++) writer.u32(blocks[i]!)
    if (blocks.length > 0) writer.u32(blocks.length)
    if (publisher !== 0) {
      writer.f64(publisher)
      writer.u16(packetId)
    }
    writer.u8(
      (retains ? Trailer.retains : 0) |
        (publisher === 0 ? 0 : Trailer.publisher) |
        (blocks.length === 0 ? 0 : Trailer.blocks),
    )
  }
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
  /** It replaces the retained message of its topic. */
  retains = false
  /** Session of the publisher, which used the QoS 2 `packetId`; 0: none. */
  publisher = 0
  packetId = 0
  // The recipient that `next` has read.
  session = 0
  flags = 0
  /** The low 16 bits of its number in the queue, or all bits if `wide` is set. */
  seq = 0
  wide = false
  arrivalMs = 0
  readonly #reader = new RecordReader()
  /** Reads single fields, so that `#reader` stays at the next recipient. */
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
  #start = 0
  #recipientsEnd = 0
  /** Position of the list of blocks in the trailer, and its length. */
  #blocksAt = 0
  #blocks = 0
  #inBlock = 0
  /** The block in which `find` was successful last. */
  #lastBlock = 0
  #idsAt = -1
  #filterAt = -1
  #noteAt = -1

  /**
   * Reads a record's body and trailer; `next` then goes through its recipients.
   * @throws CorruptRecordError
   */
  over(bytes: Uint8Array, start: number, end: number): this {
    this.#readTrailer(bytes, start, end)
    this.#readBody(bytes, start, this.#recipientsEnd)
    return this
  }

  /**
   * Reads a body without recipients.
   * @throws CorruptRecordError
   */
  overBody(bytes: Uint8Array, start: number, end: number): this {
    this.retains = false
    this.publisher = this.packetId = this.#blocks = 0
    this.#recipientsEnd = end
    this.#readBody(bytes, start, end)
    return this
  }

  /** Reads the next recipient; false: there is none. @throws CorruptRecordError */
  next(): boolean {
    const reader = this.#reader
    if (reader.at >= this.#recipientsEnd) return false
    if (this.#inBlock === blockRecipients) this.session = this.#inBlock = 0
    this.#inBlock++
    const delta = reader.varint()
    this.session += delta % 2 === 0 ? delta / 2 : (delta + 1) / -2
    const flags = reader.u8()
    this.flags = flags & recipientFlags
    this.wide = (flags & Recipient.wide) !== 0
    this.seq = reader.u16()
    if (this.wide) this.seq += reader.varint() * 0x1_0000
    this.#idsAt = flags & Recipient.ids ? reader.at : -1
    if (flags & Recipient.ids) for (let left = reader.varint(); left > 0; left--) reader.varint()
    this.#filterAt = flags & Recipient.filter ? this.#skipText() : -1
    this.arrivalMs = flags & Recipient.arrival ? reader.varint() : 0
    this.#noteAt = flags & Recipient.note ? this.#skipText() : -1
    return true
  }

  /**
   * Reads the recipient that is message `seq` of a session's queue.
   * @param hint the block that is tried first
   * @returns its block; -1: there is no such recipient
   * @throws CorruptRecordError
   */
  find(session: number, seq: number, hint: number): number {
    const count = this.#blocks + 1
    if (hint < count && this.#findIn(hint, session, seq)) return hint
    // The recipients of a message often read it one after the other, in the order of the record.
    for (let i = 0, block = this.#lastBlock; i < count; i++, block++) {
      if (block >= count) block = 0
      if (this.#findIn(block, session, seq)) return (this.#lastBlock = block)
    }
    return -1
  }

  /** Subscription ids of the recipient, in a new array. */
  ids(): number[] | undefined {
    if (this.#idsAt < 0) return undefined
    const reader = this.#fieldAt(this.#idsAt)
    const ids = new Array<number>(reader.varint())
    for (let i = 0; i < ids.length; i++) ids[i] = reader.varint()
    return ids
  }

  /** The shared subscription of the recipient. */
  filter(): string | undefined {
    return this.#filterAt < 0 ? undefined : this.#fieldAt(this.#filterAt).text()
  }

  note(): string | undefined {
    return this.#noteAt < 0 ? undefined : this.#fieldAt(this.#noteAt).text()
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
    const stamp = readStamp(this.#fieldAt(this.#stampAt))
    return { ...stamp, node: this.#nodeOf(stamp.node) }
  }

  /** The retained message: a copy, with the client id of its publisher. Of its origin it has only the owner. */
  retained(topics: TopicTable, offsetMs: number): Message {
    const message = this.#message(topics, offsetMs, this.#publisherOfRetained())
    const { retainedOwner } = this.#origin()
    if (retainedOwner !== undefined) message.origin = { ...noOrigin, retainedOwner }
    return message.keep()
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
    const writer = packer.begin(this.qos, true, hasProperties, hasPublisher)
    if (hasProperties) writer.block(buffer, this.#propertiesStart, this.#propertiesEnd)
    if (hasPublisher) writer.block(buffer, this.#publisherStart, this.#publisherEnd)
    const packed = packer.end(buffer, this.payloadStart, this.payloadEnd)
    const expiry = this.expiryStoreMs === Infinity ? undefined : this.expiryStoreMs
    const retained = new PackedRetained(name, packed, expiry, this.stamp())
    retained.owner = this.#origin().retainedOwner
    return retained
  }

  /** Copies the encoded body. */
  copyBody(to: RecordWriter, start: number): void {
    to.bytes(this.#reader.buffer, start, this.payloadEnd)
  }

  #message(topics: TopicTable, offsetMs: number, publisher: object | undefined): Message {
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

  #findIn(block: number, session: number, seq: number): boolean {
    this.#reader.at = block === 0 ? this.payloadEnd : this.#start + this.#blockStart(block)
    this.session = this.#inBlock = 0
    for (let left = blockRecipients; left > 0 && this.next(); left--)
      if (this.session === session && this.seq % 0x1_0000 === seq % 0x1_0000) return true
    return false
  }

  #blockStart(block: number): number {
    return this.#reader.buffer.readUInt32LE(this.#blocksAt + (block - 1) * 4)
  }

  #readTrailer(bytes: Uint8Array, start: number, end: number): void {
    let at = end - 1
    const back = (count: number) => {
      at -= count
      if (at < start) throw new CorruptRecordError('a message record has no room for its trailer')
      return this.#reader.over(bytes, at, end)
    }
    const flags = back(0).u8()
    this.#start = start
    this.retains = (flags & Trailer.retains) !== 0
    this.publisher = this.packetId = this.#blocks = this.#lastBlock = 0
    if (flags & Trailer.publisher) {
      const reader = back(10)
      this.publisher = reader.f64()
      this.packetId = reader.u16()
    }
    if (flags & Trailer.blocks) {
      this.#blocks = back(4).u32()
      back(this.#blocks * 4)
    }
    this.#blocksAt = this.#recipientsEnd = at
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
    this.session = this.#inBlock = 0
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
    const node = reader.text()
    if (node !== '') message.firstNode = this.#nodeOf(node)
    message.serial = reader.varint()
  }

  #nodeOf(name: string): string {
    const node = this.#nodes.get(name)
    if (node === undefined) this.#nodes.set(name, name)
    return node ?? name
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
