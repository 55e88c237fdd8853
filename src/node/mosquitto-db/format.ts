import { Message } from '../../base/message/message.ts'
import { noPropertyLimits } from '../../base/message/message-properties.ts'
import {
  CheckedProperties,
  checkProperties,
  forwardedProperties,
  PropertyPlace,
} from '../../base/message/properties.ts'
import { ByteReader } from '../../base/message/reader.ts'
import { MqttError } from '../../base/message/reason.ts'
import { isTenantTopic } from '../../base/message/tenant-name.ts'
import { readText } from '../../base/message/text.ts'
import { type QoS, TopicTable } from '../../base/message/topic.ts'
import type { FileBytes } from '../../base/platform/files/import-files.ts'
import type { Grant } from '../../routing/delivery.ts'

// mosquitto.db, in the formats 5 (Mosquitto 1.6) and 6 (later releases of 1.6, 2.0, 2.1). It has no checksums.
//
//   file           magic 15 · 0 u32 · format u32 · ( type u32 · length u32 · record )…
//   settings       last id u64 · was shut down u8 · size of an id u8 · padding
//   message        id u64 · expiry i64 · payload u32 · packet id u16 · client u16 · user u16 · topic u16 · port u16 · QoS u8
//                  · retain u8 · client · user · topic · payload · [properties]
//   client         expiry i64 · interval u32 · last packet id u16 · client u16 · [port u16 · user u16 · padding] · client · [user]
//   queued         id u64 · packet id u16 · client u16 · QoS u8 · state u8 · retain and DUP u8 · direction u8 · client · [properties]
//   subscription   id u32 · client u16 · filter u16 · QoS u8 · options u8 · padding 2 · client · filter
//   retained       id u64
//
// Numbers of 64 bits have the byte order of the machine, and all others are big-endian. Padding goes to a multiple of 8 bytes,
// on 32-bit x86 to one of 4. Times are Unix seconds; 0: none.

const magic = Buffer.from('\x00\xb5\x00mosquitto db', 'latin1')
const fileHeaderBytes = 23
const headerBytes = 8
const Type = { settings: 1, message: 2, queued: 3, retained: 4, subscription: 5, client: 6 } as const
const messageBytes = 32
const maxPacketBytes = 268_435_455
/** Mosquitto's states of a queued message. */
const State = { resendPubrel: 6, waitForPubcomp: 9, queued: 11 } as const

/** The file as a whole cannot be read. */
export class UnknownFormatError extends Error {}

class InvalidFieldError extends Error {}

/** The upper and lower 32 bits of the id of a message. */
export type MessageId = readonly [high: number, low: number]

export interface ClientRecord {
  readonly clientId: string
  readonly username: string | undefined
  /** 0xffffffff: never, as for MQTT 3.x. */
  readonly expirySeconds: number
  readonly endsAtSeconds: number
  /** 0: not known, or a bridge. */
  readonly port: number
}

export interface QueuedRecord {
  readonly clientId: string
  readonly id: MessageId
  readonly packetId: number
  readonly qos: QoS
  readonly retain: boolean
  /** `incoming`: from the client, and not published until PUBREL. `sent` may also mean that it was about to be sent. */
  readonly state: 'incoming' | 'waiting' | 'sent' | 'released'
  /** 0: none. */
  readonly subscriptionId: number
}

export interface RecordVisitor {
  message(id: MessageId, position: number): void
  client(record: ClientRecord): void
  queued(record: QueuedRecord): void
  /** @throws MqttError for an invalid filter */
  subscription(clientId: string, filter: string, grant: Grant): void
  retained(id: MessageId): void
}

/** Reads the records of a mosquitto.db. No allocation is larger than the record that it is for. */
export class MosquittoFile {
  /** The number of parts that could not be read, and a description of the first ones. */
  readonly damage = { count: 0, first: [] as string[] }
  readonly #file: FileBytes
  readonly #format: number
  readonly #topics = new TopicTable(undefined, 4096)
  readonly #reader = new ByteReader()
  readonly #properties = new CheckedProperties()
  #isBigEndian = false

  /** @throws UnknownFormatError */
  constructor(file: FileBytes) {
    const header = file.read(0, fileHeaderBytes)
    // Mosquitto accepts an empty file, too.
    if (file.size > 0 && (header.length < fileHeaderBytes || !magic.equals(header.subarray(0, magic.length))))
      throw new UnknownFormatError('it does not have a Mosquitto database header')
    const format = file.size === 0 ? 6 : header.readUInt32BE(19)
    if (format < 5)
      throw new UnknownFormatError(`it has format ${format}, which Mosquitto 1.6 or newer converts when it is run once`)
    if (format > 6) throw new UnknownFormatError(`it has format ${format}, and only 5 and 6 can be read`)
    this.#file = file
    this.#format = format
  }

  /** Visits all records. After a damaged part, it continues at the next record that it recognises. */
  visit(visitor: RecordVisitor): void {
    const { size } = this.#file
    for (let position = fileHeaderBytes; position < size;) {
      const end = this.#endOf(position)
      if (end === undefined) {
        const from = position++
        while (position < size && !this.#beginsRecords(position)) position++
        const why = position === size ? 'the file ends with an incomplete record' : 'no record was recognized'
        this.#damaged(from, `${why} (${position - from} bytes)`)
        continue
      }
      try {
        this.#visitRecord(position, end, visitor)
      } catch (error) {
        this.#failed(position, error)
      }
      position = end
    }
  }

  /**
   * The message at a position that `visit` has reported. Its payload is valid until the next read. Undefined: it is damaged.
   * @param epochMs the monotonic time of Unix time 0
   */
  message(position: number, isRetained: boolean, epochMs: number): Message | undefined {
    const length = this.#file.read(position, headerBytes).readUInt32BE(4)
    const bytes = this.#file.read(position + headerBytes, length)
    const clientEnd = messageBytes + bytes.readUInt16BE(22)
    const topicStart = clientEnd + bytes.readUInt16BE(24)
    const start = topicStart + bytes.readUInt16BE(26)
    const end = start + bytes.readUInt32BE(16)
    try {
      const topic = this.#topics.at(bytes, topicStart, start)
      if (isTenantTopic(topic.name)) throw new InvalidFieldError('the topic is reserved for tenants')
      const reader = this.#reader.over(bytes, end, length)
      const block = end < length && checkProperties(reader, PropertyPlace.publish, noPropertyLimits, this.#properties)
      if (reader.left > 0) throw new InvalidFieldError('a message has extra bytes after its properties')
      const properties = block ? forwardedProperties(bytes, block) : undefined
      const seconds = timeAt(bytes, 8)
      const expiresAtMs = seconds === 0 ? Infinity : epochMs + seconds * 1000
      const retain = isRetained || bytes[31] !== 0
      const publisher = retain ? { clientId: readText(bytes, messageBytes, clientEnd) } : undefined
      return new Message(topic, qosOf(bytes[30]!), retain, bytes, start, end, properties, expiresAtMs, publisher)
    } catch (error) {
      return void this.#failed(position, error)
    }
  }

  /** Undefined: the lengths at this position contradict each other or the file. */
  #endOf(position: number): number | undefined {
    const bytes = this.#file.read(position, headerBytes + messageBytes)
    if (bytes.length < headerBytes + 8) return undefined
    const length = bytes.readUInt32BE(4)
    const end = position + headerBytes + length
    if (end > this.#file.size) return undefined
    const u16 = (at: number): number => bytes.readUInt16BE(headerBytes + at)
    switch (bytes.readUInt32BE(0)) {
      case Type.settings:
        return length === 12 || length === 16 ? end : undefined
      case Type.retained:
        return length === 8 ? end : undefined
      case Type.subscription:
        return length >= 12 && length === 12 + u16(4) + u16(6) ? end : undefined
      case Type.client: {
        if (this.#format === 5) return length >= 16 && length === 16 + u16(14) ? end : undefined
        return length >= 20 && [20, 24].includes(length - u16(14) - u16(18)) ? end : undefined
      }
      case Type.queued:
        return length >= 16 && this.#fitsProperties(position + headerBytes + 16 + u16(10), end) ? end : undefined
      case Type.message: {
        if (length < messageBytes) return undefined
        const payload = bytes.readUInt32BE(headerBytes + 16)
        const start = position + headerBytes + messageBytes + u16(22) + u16(24) + u16(26) + payload
        return payload <= maxPacketBytes && this.#fitsProperties(start, end) ? end : undefined
      }
      default:
        return undefined
    }
  }

  #fitsProperties(start: number, end: number): boolean {
    if (start >= end) return start === end
    const bytes = this.#file.read(start, Math.min(4, end - start))
    let length = 0
    for (let at = 0; at < bytes.length; at++) {
      length |= (bytes[at]! & 0x7f) << (7 * at)
      if (bytes[at]! < 0x80) return start + at + 1 + length === end
    }
    return false
  }

  /** Bytes of a payload may look like one record by chance, so the type of the next one is checked, too. */
  #beginsRecords(position: number): boolean {
    const end = this.#hasType(position) ? this.#endOf(position) : undefined
    return end !== undefined && (end === this.#file.size || this.#hasType(end))
  }

  #hasType(position: number): boolean {
    const bytes = this.#file.read(position, 4)
    const type = bytes.length < 4 ? 0 : bytes.readUInt32BE(0)
    return type >= Type.settings && type <= Type.client
  }

  #visitRecord(position: number, end: number, visitor: RecordVisitor): void {
    const type = this.#file.read(position, 4).readUInt32BE(0)
    const start = position + headerBytes
    const bytes = this.#file.read(start, type === Type.message ? 8 : end - start)
    // Only the order of the ids depends on it.
    if (type === Type.settings) this.#isBigEndian = bytes.readUInt32BE(0) === 0
    else if (type === Type.message) visitor.message(this.#idOf(bytes), position)
    else if (type === Type.retained) visitor.retained(this.#idOf(bytes))
    else if (type === Type.client) visitor.client(this.#client(bytes))
    else if (type === Type.queued) visitor.queued(this.#queued(bytes))
    else {
      const filterStart = 12 + bytes.readUInt16BE(4)
      const subscriptionId = bytes.readUInt32BE(0)
      if (subscriptionId > maxPacketBytes) throw new InvalidFieldError('a subscription identifier is too large')
      const options = { noLocal: (bytes[9]! & 4) !== 0, retainAsPublished: (bytes[9]! & 8) !== 0 }
      const grant = { qos: qosOf(bytes[8]!), subscriptionId, ...options }
      visitor.subscription(clientIdAt(bytes, 12, filterStart), readText(bytes, filterStart, bytes.length), grant)
    }
  }

  #idOf(bytes: Buffer): MessageId {
    return this.#isBigEndian
      ? [bytes.readUInt32BE(0), bytes.readUInt32BE(4)]
      : [bytes.readUInt32LE(4), bytes.readUInt32LE(0)]
  }

  #client(bytes: Buffer): ClientRecord {
    const hasUser = this.#format > 5
    const userStart = bytes.length - (hasUser ? bytes.readUInt16BE(18) : 0)
    // For a client without a user name, some releases write the previous name and the memory behind it.
    const isAnonymous = userStart === bytes.length || bytes.includes(0, userStart)
    return {
      clientId: clientIdAt(bytes, userStart - bytes.readUInt16BE(14), userStart),
      username: isAnonymous ? undefined : readText(bytes, userStart, bytes.length),
      expirySeconds: bytes.readUInt32BE(8),
      endsAtSeconds: timeAt(bytes, 0),
      port: hasUser ? bytes.readUInt16BE(16) : 0,
    }
  }

  #queued(bytes: Buffer): QueuedRecord {
    const clientEnd = 16 + bytes.readUInt16BE(10)
    const packetId = bytes.readUInt16BE(8)
    const qos = qosOf(bytes[12]!)
    const state = bytes[13]!
    const direction = bytes[15]!
    if (state > State.queued || direction > 1 || (qos > 0 && packetId === 0) || (direction === 0 && qos !== 2))
      throw new InvalidFieldError('a queued message has an unknown state')
    const reader = this.#reader.over(bytes, clientEnd, bytes.length)
    const hasId = reader.left > 0 && reader.varint() > 0 && reader.u8() === 0x0b
    const isReleased = qos === 2 && (state === State.resendPubrel || state === State.waitForPubcomp)
    const outgoing = isReleased ? 'released' : qos === 0 || state === State.queued ? 'waiting' : 'sent'
    return {
      clientId: clientIdAt(bytes, 16, clientEnd),
      id: this.#idOf(bytes),
      packetId,
      qos,
      retain: bytes[14]! >> 4 !== 0,
      state: direction === 0 ? 'incoming' : outgoing,
      subscriptionId: hasId ? reader.varint() : 0,
    }
  }

  #failed(position: number, error: unknown): void {
    if (!(error instanceof MqttError || error instanceof InvalidFieldError)) throw error
    this.#damaged(position, error.message.slice(0, 200))
  }

  #damaged(position: number, why: string): void {
    if (this.damage.count++ < 3) this.damage.first.push(`at byte ${position}: ${why}`)
  }
}

function clientIdAt(bytes: Buffer, start: number, end: number): string {
  if (start === end) throw new InvalidFieldError('a client ID is empty')
  return readText(bytes, start, end)
}

function qosOf(byte: number): QoS {
  if (byte > 2) throw new InvalidFieldError(`a record has QoS ${byte}`)
  return byte as QoS
}

/** Only one byte order gives a plausible time. Others count as none: a 32-bit machine writes negative ones after 2038. */
function timeAt(bytes: Buffer, at: number): number {
  if (bytes.readUInt32LE(at + 4) < 2) return Number(bytes.readBigUInt64LE(at))
  return bytes.readUInt32BE(at) < 2 ? Number(bytes.readBigUInt64BE(at)) : 0
}
