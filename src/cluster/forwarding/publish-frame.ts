import { copyBytes } from '../../base/message/bytes.ts'
import { Message } from '../../base/message/message.ts'
import { MqttError } from '../../base/message/reason.ts'
import type { QoS, Topic, TopicTable } from '../../base/message/topic.ts'
import { noOrigin, type Origin } from '../../base/message/origin.ts'
import { parseSenderNote } from '../../store/older-formats/sender-note.ts'
import { readOrigin, writeOrigin } from '../../store/records/origin.ts'
import type { HeldPublisher } from '../../sessions/backpressure.ts'
import { readStamp, writeStamp } from '../../store/records/message.ts'
import { type Durability, lowerDurability, type Store } from '../../store/port.ts'
import { publisherOf } from '../../store/records/records.ts'
import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import type { NodeId } from '../transport/peers.ts'
import { WireError } from '../transport/wire.ts'

// A `publish` frame:
//
//   flags u8 · more u8 · [position] · serial varint · topic · [expiry in ms varint] · [properties] · [stamp] · [publisher]
//   · [count varint · groups] · payload · [first node · serial varint · [origin]]
//
//   position   QoS 1 and 2 only: stream varint, an index into the `streams` frame · seq varint · seq - resendFrom varint
//   topic      a number that this link has assigned, or the next number and the name that it is assigned to, or 0 and the name.
//              In a queue that moves to another node (`entry-frame.ts`): only the name
//   serial     0 for a message that was published on a third node: its first node and serial follow at the end.
//              They also precede an origin

const Flags = { qos: 3, retain: 4, dup: 8, plain: 16, stored: 32, expires: 64, properties: 128 } as const
const More = { durability: 3, groups: 4, stamp: 8, publisher: 16, split: 32 } as const

/** A durability on the wire. It is relative to the store of a node, so nodes with and without a replica can work together. */
export const DurabilityCode = { highest: 0, lower: 1, memory: 2 } as const

export function encodeDurability(durability: Durability, store: Store): number {
  if (durability === store.highestDurability) return DurabilityCode.highest
  return durability === 'memory' ? DurabilityCode.memory : DurabilityCode.lower
}

export function decodeDurability(code: number, store: Store): Durability {
  if (code === DurabilityCode.highest) return store.highestDurability
  return code === DurabilityCode.memory ? 'memory' : lowerDurability(store)
}

/** The `DurabilityCode` in the lowest two bits. */
export function durabilityCodeOf(bits: number): number {
  const code = bits & More.durability
  if (code > DurabilityCode.memory) throw new WireError('an unknown durability class')
  return code
}

/** Topics that get a number on one link. */
const maxTopics = 0x1_0000
/** Both nodes keep these topics while the link exists. Short ones are limited by their number. */
const shortTopicBytes = 64
const maxLongTopicBytes = 2 * 1024 * 1024

export interface StreamPosition {
  /** The index of the stream in the `streams` frame. */
  readonly stream: number
  readonly seq: number
  /** Messages before this one are never sent again. */
  readonly resendFrom: number
  /** The sender has stored the message, and may send it again after a crash. */
  readonly stored: boolean
}

/**
 * In place of a shared subscription, whose names begin with `$`: the sessions that have moved and lack the message (`LostRelays`).
 */
export const movedSessions = 'moved'
/** The same for one session, whose claim key follows (`LostSubscribers`). */
export const returnedSession = 'returned '
/**
 * The same for a message that no member of the shared subscription, whose name follows, may receive. The node keeps a dead letter if a
 * member has lost its ACL rule. Otherwise it returns the message, as 0.9.0 does for a name that it does not know.
 */
export const deniedGroup = 'denied '

export function isForSessions(name: string): boolean {
  return name === movedSessions || name.startsWith(returnedSession) || name.startsWith(deniedGroup)
}

/** Who gets a message on the other node. */
export interface PublishRecipients {
  readonly durabilityCode: number
  /** Sessions with a matching subscription that is not shared. */
  readonly plain: boolean
  /** One member of each of these shared subscriptions. */
  readonly groups: readonly string[]
  /**
   * It is one of two copies of a QoS 0 message. That with QoS 1 is only for subscribers that await QoS 0 (`awaitsQos0`), and that with
   * QoS 0 is for the others.
   */
  readonly isSplit?: boolean
}

/** Writes the messages of one link. */
export class PublishWriter {
  readonly #topics = new Map<string, number>()
  #longTopicBytes = 0
  readonly #isEntry: boolean
  readonly #self: NodeId | undefined

  /** @param self this node; undefined: the message is part of an `entry` frame, which contains its first node and no origin */
  constructor(self: NodeId | undefined) {
    this.#isEntry = self === undefined
    this.#self = self
  }

  /** @param now called only for a message that expires */
  write(
    writer: RecordWriter,
    message: Message,
    qos: QoS,
    dup: boolean,
    position: StreamPosition | undefined,
    recipients: PublishRecipients,
    now: () => number,
  ): void {
    const { properties, expiresAtMs, stamp, serial } = message
    const firstNode = this.#isEntry ? undefined : message.firstNode
    const publisher = message.retain ? publisherOf(message) : undefined
    const expires = expiresAtMs !== Infinity
    const groups = recipients.groups.length
    writer.u8(
      qos |
        (message.retain ? Flags.retain : 0) |
        (dup ? Flags.dup : 0) |
        (recipients.plain ? Flags.plain : 0) |
        (position?.stored ? Flags.stored : 0) |
        (expires ? Flags.expires : 0) |
        (properties ? Flags.properties : 0),
    )
    writer.u8(
      recipients.durabilityCode |
        (groups > 0 ? More.groups : 0) |
        (stamp ? More.stamp : 0) |
        (recipients.isSplit === true ? More.split : 0) |
        (publisher === undefined ? 0 : More.publisher),
    )
    if (position) {
      writer.varint(position.stream)
      writer.varint(position.seq)
      writer.varint(position.seq - position.resendFrom)
    }
    writer.varint(firstNode === undefined ? serial : 0)
    this.#topic(writer, message.topic)
    if (expires) writer.varint(Math.max(0, Math.ceil(expiresAtMs - now())))
    if (properties) writer.block(properties, 0, properties.length)
    if (stamp) writeStamp(writer, stamp)
    if (publisher !== undefined) writer.text(publisher)
    if (groups > 0) {
      writer.varint(groups)
      for (const group of recipients.groups) writer.text(group)
    }
    writer.block(message.source, message.payloadStart, message.payloadEnd)
    const { origin } = message
    if (this.#self === undefined || (firstNode === undefined && origin === noOrigin)) return
    writer.text(firstNode ?? this.#self)
    writer.varint(serial)
    if (origin !== noOrigin) writeOrigin(writer, origin)
  }

  #topic(writer: RecordWriter, topic: Topic): void {
    const { bytes, name } = topic
    if (!this.#isEntry) {
      const known = this.#topics.get(name)
      if (known !== undefined) return writer.varint(known)
      const hasSpace = bytes.length <= shortTopicBytes || this.#longTopicBytes < maxLongTopicBytes
      if (hasSpace && bytes.length > shortTopicBytes) this.#longTopicBytes += bytes.length
      const number = hasSpace && this.#topics.size < maxTopics ? this.#topics.size + 1 : 0
      if (number > 0) this.#topics.set(name, number)
      writer.varint(number)
    }
    writer.block(bytes, 0, bytes.length)
  }
}

/** Reads the messages of one link. Each call of `read` overwrites the fields. */
export class PublishReader implements PublishRecipients {
  message!: Message
  durabilityCode: number = DurabilityCode.highest
  plain = false
  groups: readonly string[] = noGroups
  isSplit = false
  /** The QoS of the frame. It differs from the QoS of the message if `isSplit`. */
  qos = 0
  // The position: QoS 1 and 2 only.
  stream = 0
  seq = 0
  resendFrom = 0
  stored = false
  readonly #topics: Topic[] = []
  readonly #table: TopicTable

  constructor(
    readonly from: NodeId,
    /** Stands for the publisher, which sessions here may slow down. */
    readonly source: HeldPublisher,
    table: TopicTable,
    /** As for `PublishWriter`. */
    readonly isEntry = false,
  ) {
    this.#table = table
  }

  /** @throws WireError, CorruptRecordError */
  read(reader: RecordReader, now: () => number): void {
    const flags = reader.u8()
    const more = reader.u8()
    const qos = flags & Flags.qos
    if (qos === 3) throw new WireError('a message of QoS 3')
    this.qos = qos
    this.isSplit = (more & More.split) !== 0
    this.plain = (flags & Flags.plain) !== 0
    this.stored = (flags & Flags.stored) !== 0
    this.durabilityCode = durabilityCodeOf(more)
    if (qos > 0) {
      this.stream = reader.varint()
      this.seq = reader.varint()
      this.resendFrom = this.seq - reader.varint()
      if (this.resendFrom < 0) throw new WireError('a negative resendFrom')
    }
    const serial = reader.varint()
    const topic = this.#topic(reader)
    const expiresAtMs = flags & Flags.expires ? now() + reader.varint() : Infinity
    const properties = flags & Flags.properties ? reader.block() : undefined
    const stamp = more & More.stamp ? readStamp(reader) : undefined
    const publisher =
      more & More.publisher ? { clientId: reader.text(), connection: this.source.connection } : this.source
    this.groups = more & More.groups ? readGroups(reader) : noGroups
    const payloadStart = skipBlock(reader)
    const payloadEnd = reader.at
    const message = new Message(
      topic,
      this.isSplit ? 0 : (qos as QoS),
      (flags & Flags.retain) !== 0,
      reader.buffer,
      payloadStart,
      payloadEnd,
      properties && copyBytes(properties, 0, properties.length),
      expiresAtMs,
      publisher,
    )
    const isOfSender = reader.left === 0
    message.firstNode = isOfSender ? this.from : reader.text()
    message.serial = isOfSender ? serial : reader.varint()
    if (reader.left > 0) message.origin = readOrigin(reader, readNoteAndOwner)
    message.stamp = stamp
    this.message = message
  }

  #topic(reader: RecordReader): Topic {
    const number = this.isEntry ? 0 : reader.varint()
    if (number > 0 && number <= this.#topics.length) return this.#topics[number - 1]!
    if (number > this.#topics.length + 1) throw new WireError('an unknown topic number')
    const start = skipBlock(reader)
    const topic = topicAt(this.#table, reader.buffer, start, reader.at)
    if (number > 0) this.#topics.push(topic)
    return topic
  }
}

/** @throws WireError if the topic name is invalid */
function topicAt(table: TopicTable, bytes: Uint8Array, start: number, end: number): Topic {
  try {
    return table.at(bytes, start, end)
  } catch (error) {
    throw error instanceof MqttError ? new WireError(error.message) : error
  }
}

/** Skips a block without creating a view. Returns where its content begins. @throws WireError */
function skipBlock(reader: RecordReader): number {
  const length = reader.varint()
  if (length > reader.left) throw new WireError('a block is longer than its frame')
  reader.at += length
  return reader.at - length
}

const noGroups: readonly string[] = []

/** A closure in `read` would cost each message a context. */
function readGroups(reader: RecordReader): string[] {
  return reader.list(() => reader.text())
}

/** An entry that a store of format 8 or older holds has a sender note in place of the origin. @throws CorruptRecordError */
function readNoteAndOwner(note: string, reader: RecordReader): Origin {
  const origin = parseSenderNote(note)
  return reader.left > 0 ? { ...origin, retainedOwner: reader.text() } : origin
}
