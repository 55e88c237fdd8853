import { streamNames } from '../../../base/message/added-properties.ts'
import {
  claimedTopicHeader,
  decodeHeaders,
  encodedValueAt,
  hasPropertyAt,
  isRecord,
  isTombstone,
  keyPosition,
  RecordProperty,
  recordTimestamp,
  topicHeader,
} from '../../../payloads/formats/kafka-record.ts'
import type { LogEntry } from '../../../destinations/log/tail.ts'
import type { KeyOf } from '../../../destinations/message-key.ts'
import { readMarker, type TransactionMarker } from '../../../destinations/stream/transaction-marker.ts'
import { copyInto, RepeatedCopy, sameBytes, varintLength, writeVarint } from '../../../base/message/bytes.ts'
import type { Message } from '../../../base/message/message.ts'
import { endOfText, isOneOf } from '../../../base/message/user-properties.ts'
import { RecordWriter } from '../../../store/records/codec.ts'
import { BatchAttribute, BatchField, batchMagic } from './batch-format.ts'
import { crc32c } from './crc32c.ts'

const userProperty = 0x26
const payloadFormatIndicator = 0x01
/** -1 as a zigzag varint. */
const nullLength = 1
/** Space for the record that turns out not to fit. */
const slackBytes = 1024
const payloads = new RepeatedCopy()
/** A control record has the key `version i16 · type i16`, and the value `version i16 · epoch of the coordinator i32`. */
const Control = {
  abort: Uint8Array.of(0, 0, 0, 0),
  commit: Uint8Array.of(0, 0, 0, 1),
  value: new Uint8Array(6),
  recordBytes: 17,
} as const

/** The most offsets that one batch can cover. */
export const batchOffsets = 2 ** 30

/** A record that is not a message of a stream. */
export interface RecordFields {
  readonly timestamp: number
  readonly key: Uint8Array | null
  readonly value: Uint8Array | null
  readonly headers: readonly (readonly [name: Uint8Array, value: Uint8Array | null])[]
}

/** Writes the length and the checksum of a batch, whose other bytes are final. */
export function sealBatch(batch: Buffer): Buffer {
  batch.writeInt32BE(batch.length - BatchField.leaderEpoch, BatchField.length)
  batch.writeUInt32BE(crc32c(batch, BatchField.attributes), BatchField.crc)
  return batch
}

/** What the header of a batch says about its records. */
class BatchHeader {
  count = 0
  baseMs = -1
  maxMs = -1
  /** Set for a control batch, which has no other record. */
  marker: TransactionMarker | undefined = undefined

  /** @param start its position in the written bytes */
  constructor(
    readonly start: number,
    readonly baseOffset: number,
  ) {}
}

/**
 * Writes records as one batch without compression. With `usesAppendTime`, each new timestamp begins another batch, because
 * consumers then take the timestamp of a batch for all its records. The marker of a transaction is a batch of its own.
 */
export class BatchWriter {
  count = 0
  #maxBytes = 0
  /** It grows in few steps, because large buffers that are given up cause major garbage collections. */
  readonly #writer = new RecordWriter(BatchField.records, (bytes) =>
    Buffer.allocUnsafe(Math.max(bytes, Math.min(4 * bytes, this.#maxBytes + slackBytes))),
  )
  readonly #keyOf: KeyOf
  readonly #usesAppendTime: boolean
  /** Of the batch that takes the next record. */
  #header: BatchHeader
  readonly #earlierHeaders: BatchHeader[] = []
  /** Bytes of the length of the last record. The next one usually needs as many, and is moved otherwise. */
  #lengthBytes = 1
  /** The last record that was encoded, with the positions of its key and headers. Messages like it copy them. */
  #model: Message | undefined = undefined
  #modelMs: number | undefined = undefined
  #keyStart = 0
  #keyEnd = 0
  #headersStart = 0
  #headersEnd = 0

  constructor(baseOffset = 0, keyOf: KeyOf = ({ topic }) => topic.shown, usesAppendTime = false) {
    this.#header = new BatchHeader(0, baseOffset)
    this.#usesAppendTime = usesAppendTime
    this.#keyOf = keyOf
    this.#writer.at = BatchField.records
  }

  get bytes(): number {
    return this.count === 0 ? 0 : this.#writer.at
  }

  /** False: the batch would be larger than `maxBytes`, and is unchanged. */
  add(entry: LogEntry, maxBytes: number): boolean {
    const { offset, atMs, message } = entry
    const header = this.#header
    const writer = this.#writer
    const start = writer.at
    if (start + message.payloadLength > maxBytes) return false
    if (maxBytes !== Infinity) this.#maxBytes = maxBytes
    const isTransactionMarker = message.origin.kafka?.isTransactionMarker === true
    if (header.count > 0 && (isTransactionMarker || header.marker)) return this.#addInNewBatch(entry, maxBytes)
    if (isTransactionMarker) return this.#addMarker(entry, maxBytes)
    const isAlike = this.#model !== undefined && differsOnlyInValue(this.#model, message)
    if (!isAlike) this.#modelMs = isRecord(message) ? recordTimestamp(message.properties!) : undefined
    const timestamp = this.#modelMs ?? atMs
    if (this.#usesAppendTime && header.count > 0 && timestamp !== header.baseMs)
      return this.#addInNewBatch(entry, maxBytes)
    this.#begin(timestamp, offset - header.baseOffset)
    if (isAlike) this.#copyModel(message)
    else this.#encode(message)
    const reserved = this.#lengthBytes
    this.#lengthBytes = this.#insert(start, reserved, writer.at - start - reserved)
    if (!isAlike && this.#lengthBytes !== reserved) this.#model = undefined
    if (writer.at > maxBytes) {
      this.#model = undefined
      writer.at = start
      return false
    }
    this.#countRecord(timestamp)
    return true
  }

  /** Adds a record with the next offset. */
  addFields({ timestamp, key, value, headers }: RecordFields): void {
    const writer = this.#writer
    const start = writer.at
    this.#begin(timestamp, this.#header.count)
    this.#nullable(key)
    this.#nullable(value)
    writer.varint(2 * headers.length)
    for (const header of headers) for (const part of header) this.#nullable(part)
    this.#lengthBytes = this.#insert(start, this.#lengthBytes, writer.at - start - this.#lengthBytes)
    this.#countRecord(timestamp)
  }

  /** @param end where the consumer continues, which takes it over a gap after the last record */
  finish(end: number): Buffer {
    const bytes = this.#writer.view()
    const headers = [...this.#earlierHeaders, this.#header]
    for (const [at, header] of headers.entries()) {
      const next = headers[at + 1]
      this.#writeHeader(bytes.subarray(header.start, next?.start), header, next?.baseOffset ?? end)
    }
    return bytes
  }

  #writeHeader(batch: Buffer, { baseOffset, baseMs, maxMs, count, marker }: BatchHeader, end: number): void {
    // The leader epoch and the fields of the producer are -1.
    batch.fill(0xff, 0, BatchField.records)
    batch.writeBigInt64BE(BigInt(baseOffset), BatchField.baseOffset)
    batch[BatchField.magic] = batchMagic
    batch.writeInt16BE(this.#usesAppendTime ? BatchAttribute.appendTime : 0, BatchField.attributes)
    batch.writeInt32BE(end - 1 - baseOffset, BatchField.lastOffsetDelta)
    batch.writeBigInt64BE(BigInt(baseMs), BatchField.baseTimestamp)
    batch.writeBigInt64BE(BigInt(maxMs), BatchField.maxTimestamp)
    batch.writeInt32BE(count, BatchField.count)
    if (marker) {
      batch.writeInt16BE(BatchAttribute.transactional | BatchAttribute.control, BatchField.attributes)
      batch.writeBigInt64BE(marker.producer, BatchField.producerId)
      batch.writeInt16BE(marker.epoch, BatchField.producerEpoch)
    }
    sealBatch(batch)
  }

  /** Turns the current batch, which is empty, into a control batch. */
  #addMarker({ offset, atMs, message }: LogEntry, maxBytes: number): boolean {
    if (this.#writer.at + Control.recordBytes > maxBytes) return false
    const marker = readMarker(message)
    this.#header = new BatchHeader(this.#header.start, offset)
    this.#header.marker = marker
    const key = marker.commits ? Control.commit : Control.abort
    this.addFields({ timestamp: atMs, key, value: Control.value, headers: [] })
    return true
  }

  #addInNewBatch(entry: LogEntry, maxBytes: number): boolean {
    const writer = this.#writer
    const before = this.#header
    const start = writer.at
    this.#header = new BatchHeader(start, entry.offset)
    this.#model = undefined
    writer.need(BatchField.records)
    writer.at += BatchField.records
    const fits = this.add(entry, maxBytes)
    if (fits) this.#earlierHeaders.push(before)
    else {
      this.#header = before
      writer.at = start
    }
    return fits
  }

  #countRecord(timestamp: number): void {
    const header = this.#header
    this.count++
    header.count++
    header.maxMs = Math.max(header.maxMs, timestamp)
  }

  /** Leaves space for the length of a record, and writes the fields before its key. */
  #begin(timestamp: number, offsetDelta: number): void {
    const writer = this.#writer
    const header = this.#header
    if (header.count === 0) header.baseMs = timestamp
    const deltaMs = timestamp - header.baseMs
    writer.need(this.#lengthBytes + 1)
    writer.at += this.#lengthBytes
    writer.buffer[writer.at++] = 0
    writer.varint(deltaMs < 0 ? -2 * deltaMs - 1 : 2 * deltaMs)
    writer.varint(2 * offsetDelta)
  }

  #encode(message: Message): void {
    this.#keyStart = this.#writer.at
    if (this.#modelMs === undefined) this.#message(message)
    else this.#record(message, message.properties!)
    this.#headersEnd = this.#writer.at
    // A tombstone has no value.
    this.#model = message.payloadLength > 0 ? message : undefined
  }

  #copyModel(message: Message): void {
    this.#repeat(this.#keyStart, this.#keyEnd)
    this.#payload(message)
    this.#repeat(this.#headersStart, this.#headersEnd)
  }

  #repeat(start: number, end: number): void {
    const writer = this.#writer
    writer.need(end - start)
    copyInto(writer.buffer, writer.at, writer.buffer, start, end)
    writer.at += end - start
  }

  #record(message: Message, block: Uint8Array): void {
    const writer = this.#writer
    const { key, binaryKey } = RecordProperty
    let at = keyPosition(block)
    if (hasPropertyAt(block, at, key)) at = this.#text(block, at + key.length)
    else if (hasPropertyAt(block, at, binaryKey)) {
      const { text, end } = encodedValueAt(block, at)
      this.#field(Buffer.from(text, 'base64'))
      at = end
    } else writer.u8(nullLength)
    if (isTombstone(message)) writer.u8(nullLength)
    else this.#value(message)
    writer.u8(0)
    if (at < block.length) this.#insert(writer.at - 1, 1, this.#headers(block, at, true))
  }

  #message(message: Message): void {
    const writer = this.#writer
    const { topic, properties } = message
    const key = this.#keyOf(message)
    if (key === topic.name || key === topic.shown) this.#field(topic.bytes, topic.hiddenBytes)
    else this.#field(Buffer.from(key))
    this.#value(message)
    const countAt = writer.at
    writer.u8(0)
    const count = properties ? this.#headers(properties, 0, false) : 0
    this.#field(topicHeader)
    this.#field(topic.bytes, topic.hiddenBytes)
    this.#insert(countAt, 1, count + 1)
  }

  /** Writes the user properties from `at` on. @returns their number */
  #headers(block: Uint8Array, at: number, isOfRecord: boolean): number {
    let count = 0
    while (at < block.length) {
      const start = at
      at = block[start] === payloadFormatIndicator ? start + 2 : endOfText(block, start + 1)
      if (block[start] !== userProperty) continue
      const nameEnd = at
      at = endOfText(block, at)
      // A client must not be able to name another topic as its own.
      const namesTopic = sameBytes(topicHeader, block, start + 3, nameEnd)
      if (namesTopic ? !isOfRecord : isOneOf(streamNames, block, start + 3, nameEnd)) continue
      if (isOfRecord && hasPropertyAt(block, start, RecordProperty.header)) {
        const { text, end } = encodedValueAt(block, start)
        count += this.#listedHeaders(text)
        at = end
        continue
      }
      count++
      if (namesTopic) this.#field(claimedTopicHeader)
      else this.#text(block, start + 1)
      this.#text(block, nameEnd)
    }
    return count
  }

  /** @returns their number */
  #listedHeaders(text: string): number {
    let count = 0
    for (const [name, value] of decodeHeaders(text)) {
      this.#field(name)
      this.#nullable(value)
      count++
    }
    return count
  }

  #value(message: Message): void {
    this.#keyEnd = this.#writer.at
    this.#payload(message)
    this.#headersStart = this.#writer.at
  }

  #payload({ source, payloadStart, payloadEnd, payloadLength }: Message): void {
    const writer = this.#writer
    writer.varint(2 * payloadLength)
    writer.need(payloadLength)
    payloads.into(writer.buffer, writer.at, source, payloadStart, payloadEnd)
    writer.at += payloadLength
  }

  /** Copies a string of MQTT. @returns its end */
  #text(block: Uint8Array, at: number): number {
    const end = endOfText(block, at)
    this.#field(block, at + 2, end)
    return end
  }

  #nullable(bytes: Uint8Array | null): void {
    if (bytes === null) this.#writer.u8(nullLength)
    else this.#field(bytes)
  }

  #field(bytes: Uint8Array, start = 0, end = bytes.length): void {
    const writer = this.#writer
    writer.varint(2 * (end - start))
    writer.need(end - start)
    copyInto(writer.buffer, writer.at, bytes, start, end)
    writer.at += end - start
  }

  /** Replaces `reserved` bytes with a number that is known only after what follows it. @returns its bytes */
  #insert(at: number, reserved: number, value: number): number {
    const writer = this.#writer
    const bytes = value < 2 ** 27 ? varintLength(2 * value) : 5
    if (bytes !== reserved) {
      writer.need(bytes)
      writer.buffer.copyWithin(at + bytes, at + reserved, writer.at)
      writer.at += bytes - reserved
    }
    writeVarint(writer.buffer, at, 2 * value)
    return bytes
  }
}

function differsOnlyInValue(one: Message, other: Message): boolean {
  return one.topic === other.topic && one.properties === other.properties && other.payloadLength > 0
}
