import type { KafkaRules } from '../../../destinations/definition.ts'
import type { BatchSequence } from '../../../destinations/log/producer-sequences.ts'
import { maxTimestampMs } from '../../../payloads/formats/kafka-record.ts'
import type { Limits } from '../../../clients/limits/limits.ts'
import { Message } from '../../../base/message/message.ts'
import type { Topic } from '../../../base/message/topic.ts'
import { MiB } from '../../../base/util/units.ts'
import { BatchAttribute, BatchField, batchMagic } from './batch-format.ts'
import { BoundedInput, type Budget, malformedRecords } from './bounded.ts'
import { decompressRecords } from './compression.ts'
import { crc32c } from './crc32c.ts'
import { RecordProperties } from './record-properties.ts'
import { type RecordFault, RecordFaults, RefusedBatch } from './refused-batch.ts'
import type { Publisher } from '../../../base/message/publisher.ts'

export interface BatchContext {
  readonly topic: Topic
  readonly publisher: Publisher | undefined
  readonly limits: Pick<Limits, 'packetBytes' | 'payloadBytes'>
  readonly budget: Budget
  /** The messages stay in memory, so each needs properties in a buffer of their own. */
  readonly areKept: boolean
  /** The stream is compacted. */
  readonly needsKeys: boolean
  readonly rules: KafkaRules | undefined
  /** Unix time. */
  readonly nowMs: number
}

const Fault = {
  noKey: { refusal: 'invalid', why: 'a record of a compacted topic needs a key' },
  timestamp: { refusal: 'timestamp', why: "a record's timestamp is negative, or too large for Unix milliseconds" },
  past: { refusal: 'timestamp', why: 'a timestamp is earlier than message.timestamp.before.max.ms allows' },
  future: { refusal: 'timestamp', why: 'a timestamp is later than message.timestamp.after.max.ms allows' },
  recordBytes: { refusal: 'too-large', why: 'a record is larger than limits.packetBytes' },
  storedBytes: { refusal: 'too-large', why: 'a record is larger than 255 MiB as it is stored' },
  valueBytes: { refusal: 'too-large', why: "a record's value is larger than limits.payloadBytes" },
} as const satisfies Record<string, RecordFault>

/** What a batch, a record and a header count in the budget besides their bytes. A Kafka output decodes all headers of a list at once. */
const CostBytes = { batch: 1024, record: 64, header: 16, listedHeader: 64 } as const
/** Further headers share one list, because dead letters, expressions and the admin API decode all properties in one step. */
const maxSingleHeaders = 10_000
/** With the properties that the broker adds, a message must fit into a packet of MQTT. */
const maxStoredBytes = 255 * MiB

/** Turns a batch into messages: see `RecordProperty`. @throws RefusedBatch, or MqttError if the connection must close */
export function readBatch(
  bytes: Buffer,
  context: BatchContext,
): { messages: Message[]; sequence: BatchSequence | undefined } {
  const { budget } = context
  budget.spend(CostBytes.batch)
  if ((bytes[BatchField.magic] ?? batchMagic) !== batchMagic)
    throw new RefusedBatch('old-format', 'records need format 2')
  const input = new BoundedInput(bytes)
  input.skip(BatchField.records)
  const count = bytes.readInt32BE(BatchField.count)
  if (bytes.readInt32BE(BatchField.length) !== bytes.length - BatchField.leaderEpoch || count < 1)
    throw new RefusedBatch('invalid', 'a partition takes one batch with at least one record')
  if (bytes.readUInt32BE(BatchField.crc) !== crc32c(bytes, BatchField.attributes))
    throw new RefusedBatch('checksum', 'the batch CRC does not match')
  const attributes = bytes.readUInt16BE(BatchField.attributes)
  if (attributes & BatchAttribute.control) throw new RefusedBatch('invalid', 'only the broker writes control batches')
  const sequence = sequenceOf(bytes, (attributes & BatchAttribute.transactional) !== 0)
  const { maxBatchBytes = Infinity } = context.rules ?? {}
  if (bytes.length > maxBatchBytes)
    throw new RefusedBatch(
      'batch-too-large',
      `a batch has ${bytes.length} bytes; max.message.bytes is ${maxBatchBytes}`,
    )
  budget.spend(count * CostBytes.record)
  const records = new BoundedInput(
    decompressRecords(attributes & BatchAttribute.compression, input.part(input.left), budget),
  )
  const decoder = new RecordDecoder(records, Number(bytes.readBigInt64BE(BatchField.baseTimestamp)), context)
  const messages: Message[] = []
  while (messages.length < count) messages.push(decoder.next(messages.length))
  if (records.left > 0) throw malformedRecords('bytes follow the last record')
  decoder.faults.check()
  return { messages, sequence }
}

function sequenceOf(bytes: Buffer, isTransactional: boolean): BatchSequence | undefined {
  const id = bytes.readBigInt64BE(BatchField.producerId)
  const epoch = bytes.readInt16BE(BatchField.producerEpoch)
  const first = bytes.readInt32BE(BatchField.baseSequence)
  if (id < 0 && isTransactional) throw new RefusedBatch('invalid', 'a transactional batch needs a producer id')
  return id < 0 ? undefined : { producer: String(id), epoch, first, isTransactional }
}

class RecordDecoder {
  readonly faults = new RecordFaults()
  readonly #input: BoundedInput
  readonly #baseMs: number
  readonly #context: BatchContext
  readonly #writer: RecordProperties
  #timestamp = NaN
  /** The property with `#timestamp`. Records without others share it. */
  #timeProperty: Uint8Array = Buffer.alloc(0)

  constructor(input: BoundedInput, baseMs: number, context: BatchContext) {
    this.#input = input
    this.#baseMs = baseMs
    this.#context = context
    this.#writer = new RecordProperties(input.bytes, context.areKept)
  }

  /** @param index the position of the record in its batch */
  next(index: number): Message {
    const input = this.#input
    const { topic, publisher, rules, nowMs } = this.#context
    const length = input.zigzag()
    const end = input.skip(1) + length
    const createdMs = this.#baseMs + input.zigzag()
    const timestamp = rules?.usesAppendTime ? nowMs : createdMs
    if (timestamp !== this.#timestamp) this.#setTimestamp(timestamp)
    // The position in the batch gives the offset.
    input.zigzag()
    const key = this.#nullable()
    const keyEnd = input.at
    const value = this.#nullable()
    const valueEnd = input.at
    const headers = input.zigzag()
    const isPlain = key < 0 && value >= 0 && headers === 0
    const properties = isPlain ? this.#timeProperty : this.#properties(key, keyEnd, value < 0, headers)
    if (input.at !== end || headers < 0) throw malformedRecords('a record has the wrong length')
    const message = new Message(
      topic,
      1,
      false,
      input.bytes,
      value < 0 ? valueEnd : value,
      valueEnd,
      properties,
      Infinity,
      publisher,
    )
    const fault = this.#faultOf(message, length, key >= 0)
    if (fault !== undefined) this.faults.add(index, fault)
    return message
  }

  /** @param length the bytes of the record in its batch, without compression */
  #faultOf(message: Message, length: number, hasKey: boolean): RecordFault | undefined {
    const { limits, needsKeys, rules, nowMs } = this.#context
    if (needsKeys && !hasKey) return Fault.noKey
    if (this.#timestamp < -1 || this.#timestamp > maxTimestampMs) return Fault.timestamp
    // -1: the record has no timestamp.
    if (rules !== undefined && this.#timestamp !== -1) {
      if (nowMs - this.#timestamp > (rules.maxPastMs ?? Infinity)) return Fault.past
      if (this.#timestamp - nowMs > (rules.maxFutureMs ?? Infinity)) return Fault.future
    }
    if (length > limits.packetBytes) return Fault.recordBytes
    if (message.contentBytes > maxStoredBytes) return Fault.storedBytes
    return message.payloadLength > limits.payloadBytes ? Fault.valueBytes : undefined
  }

  /** Skips a key or a value. @returns where it begins; -1: it is null */
  #nullable(): number {
    const length = this.#input.zigzag()
    return length === -1 ? -1 : this.#input.skip(length)
  }

  #setTimestamp(ms: number): void {
    this.#timestamp = ms
    this.#writer.timestamp(ms)
    this.#timeProperty = this.#writer.take()
  }

  #properties(key: number, keyEnd: number, isNull: boolean, headers: number): Uint8Array {
    const input = this.#input
    const writer = this.#writer
    writer.copy(this.#timeProperty)
    if (isNull) writer.tombstone()
    if (key >= 0) writer.key(key, keyEnd)
    for (let count = 0; count < headers; count++) {
      const isListed = count >= maxSingleHeaders
      this.#context.budget.spend(isListed ? CostBytes.listedHeader : CostBytes.header)
      const name = input.skip(input.zigzag())
      const nameEnd = input.at
      const value = this.#nullable()
      if (isListed) writer.listHeader(name, nameEnd, value, input.at, count === maxSingleHeaders)
      else writer.header(name, nameEnd, value, input.at)
    }
    return writer.take()
  }
}
