import type { Broker } from '../broker/broker.ts'
import { asBuffer } from '../base/message/bytes.ts'
import { Message } from '../base/message/message.ts'
import {
  decodeMessageProperties,
  encodeMessageProperties,
  noPropertyLimits,
} from '../base/message/message-properties.ts'
import { MqttError } from '../base/message/reason.ts'
import { TenantTopicPrefix } from '../mqtt/tenant-topic-prefix.ts'
import { type Topic, TopicTable } from '../base/message/topic.ts'
import { samePublisher, shareUserOf } from '../base/message/origin.ts'
import { withoutBrokerProperties } from '../broker/publish/admission/admission.ts'
import { republishedBy } from '../broker/publish/admission/ingresses.ts'
import { sessionKey } from '../sessions/client-key.ts'
import { whyFull, type Lsn } from '../store/port.ts'
import type { Codec, Table } from '../store/tables/table.ts'
import type { SinkContext } from './definition.ts'
import { type ElementConversion, convert } from '../payloads/expressions/each.ts'
import { type OutputRecord, RecordError } from '../payloads/expressions/record.ts'
import type { Batch, OpenResult, Position, SendResult, Sink } from './sink.ts'
import { originOf, type RetainedOrigin, withoutRetain } from './superseded.ts'
import { type TopicContent, topicConverter, type TopicSettings } from './topic-content.ts'

interface Republished extends Pick<OutputRecord, 'offset' | 'atMs'> {
  /** Elements of the message up to this one, if more follow. Otherwise 0. */
  elements: number
  /** Undefined: the message is in a loop. */
  readonly message: Message | undefined
  /** Only if it is to be retained. */
  readonly origin: RetainedOrigin | undefined
}

/** Outputs that feed each other would otherwise refuse a user for ever. */
const maxHoldMs = 600_000
const batchBytes = 1024 * 1024
/** Most elements that are published in one turn, which also ends after `batchBytes`. */
const turnElements = 500
/** In the `OutputState`: how much of an unfinished batch is published. The output may move before the rest follows. */
const partKey = 'published'

/** By output and stream: after a partition, an output reads two streams. */
interface PublishedPosition extends Omit<Position, 'stream'> {
  /** If it is above 0, only so many elements of the message before `offset` are published. */
  readonly elements?: number
}

const positionCodec: Codec<PublishedPosition> = {
  write(writer, { generation, offset, atMs, elements = 0 }) {
    for (const number of [generation, offset, atMs]) writer.f64(number)
    if (elements > 0) writer.varint(elements)
  },
  read: (reader) => ({
    generation: reader.f64(),
    offset: reader.f64(),
    atMs: reader.f64(),
    elements: reader.left > 0 ? reader.varint() : 0,
  }),
}

/** A table is opened once, and all topic outputs of a broker share it. */
const tables = new WeakMap<Broker, Table<PublishedPosition>>()

function positionsOf(broker: Broker): Table<PublishedPosition> {
  return tables.getOrInsertComputed(broker, () => broker.parts.store.table('republished', positionCodec))
}

/**
 * Publishes messages again in this broker. Each is stored atomically with its position, so it is left out when its batch is repeated
 * after a crash or a full recipient.
 */
export class TopicSink implements Sink {
  readonly window = 1
  readonly #settings: TopicSettings
  readonly #context: SinkContext
  readonly #topics: TopicTable
  readonly #content: (record: OutputRecord) => TopicContent
  /** Changes with `close`. */
  #epoch = 0
  /** The log position of the last batch. The next batch waits for it, so that the disk sets the pace. */
  #lsn = 0
  #loops = 0

  constructor(settings: TopicSettings, context: SinkContext) {
    this.#settings = settings
    this.#context = context
    this.#content = topicConverter(settings)
    this.#topics = context.broker?.parts.topics ?? new TopicTable()
  }

  get warning(): string | undefined {
    return this.#loops === 0 ? undefined : `messages in a loop, which were not published again: ${this.#loops}`
  }

  open(done: (result: OpenResult) => void): void {
    // Before that, subscribers on other nodes are not known.
    this.#context.broker!.parts.cluster.whenReady(this.#whileOpen(() => done({ type: 'open' })))
  }

  close(): void {
    this.#epoch++
  }

  batch(): Batch {
    const entries: Republished[] = []
    let bytes = 0
    const conversion: ElementConversion<TopicContent, Republished> = {
      each: this.#settings.each,
      content: this.#content,
      part: (content, record, element) => {
        const { offset, atMs } = record
        const message = this.#compute(content, record)
        const { broker } = this.#context
        const origin = broker && message?.retain ? originOf(record, broker.parts.retained) : undefined
        return { offset, atMs, elements: (element?.index ?? 0) + 1, message, origin }
      },
      keep(parts) {
        parts.at(-1)!.elements = 0
        for (const part of parts) {
          entries.push(part)
          bytes += part.message?.bytes ?? 0
        }
      },
    }
    return {
      get isFull() {
        return bytes >= batchBytes
      },
      add: (record) => convert(record, conversion),
      send: (end, done) => this.#send(entries, end, done),
      preview: () => entries.map(({ message }) => (message ? describe(message) : 'not published: it is in a loop')),
    }
  }

  /** Takes the entries of one turn from the start of the list. */
  #send(entries: Republished[], end: Position, done: (result: SendResult) => void, isContinued = false): void {
    const { host, broker, buffer } = this.#context
    const { store } = broker!.parts
    const publish = (): void => {
      if (isContinued && buffer?.mayRun() === false)
        return done({ type: 'retry', why: 'another node may have taken over' })
      const turn = entries.splice(0, this.#settings.each ? turnLength(entries) : entries.length)
      const result = this.#publishAll(broker!, turn, end, entries.length > 0)
      if (result.type === 'confirmed' && entries.length > 0) this.#send(entries, end, done, true)
      else done(result)
    }
    // The answer needs no sync: the progress of the output is stored atomically with the messages.
    const run = this.#whileOpen(() => store.atomically(publish))
    store.whenDurable(this.#lsn, () => host.clock.endOfTurn(run))
  }

  #whileOpen(run: () => void): () => void {
    const epoch = this.#epoch
    return () => {
      if (epoch === this.#epoch) run()
    }
  }

  /** Undefined: the message is in a loop. @throws RecordError */
  #compute(
    { topic: topicName, payload: computed, trail }: TopicContent,
    { message }: OutputRecord,
  ): Message | undefined {
    if (topicName === undefined) return undefined
    const { name, qos = message.qos, retain = message.retain, payload: expression } = this.#settings
    if (computed && computed.length > (this.#context.broker?.parts.limits.packetBytes ?? Infinity))
      throw new RecordError(`${expression?.source ?? 'item'}: the payload is larger than limits.packetBytes`)
    try {
      const topic = this.#topics.named(topicName)
      const payload = Buffer.from(computed ?? message.payload())
      const properties = propertiesOf(message, trail, computed !== undefined)
      const publisher = retain ? tenantPublisher(topic, this.#context.broker) : undefined
      const copy = new Message(
        topic,
        qos,
        retain,
        payload,
        0,
        payload.length,
        properties,
        message.expiresAtMs,
        publisher,
      )
      const origin = { ...samePublisher(message.origin), output: name }
      const { sparkplug, isDeletion } = message.origin
      // These two describe the payload, so they do not apply to a computed one.
      copy.origin = computed === undefined ? { ...origin, sparkplug, isDeletion } : origin
      return copy
    } catch (error) {
      throw error instanceof MqttError
        ? new RecordError(`it cannot be published: ${error.message.slice(0, 200)}`)
        : error
    }
  }

  #publishAll(
    broker: Broker,
    entries: readonly Republished[],
    { stream, generation }: Position,
    hasMore: boolean,
  ): SendResult {
    const { store } = broker.parts
    if (store.full) return { type: 'retry', why: whyFull(store) }
    const positions = positionsOf(broker)
    const key = `${this.#settings.name}\0${stream}`
    const state = this.#context.buffer?.state
    const copied = state?.get<Position & PublishedPosition>(partKey)
    const [last] = [positions.get(key), copied?.stream === stream ? copied : undefined]
      .filter((position) => position?.generation === generation)
      .sort((a, b) => b!.atMs - a!.atMs || compareProgress(b!, a!))
    let refusal: MqttError | undefined
    // The clock may have been set back between two messages.
    let latestMs = last?.atMs ?? 0
    for (const { offset, atMs, elements, message, origin } of entries) {
      const after = { offset: offset + 1, elements }
      // The time tells them from later messages at the same offsets, in a stream that another node has restored from a backup.
      if (last !== undefined && compareProgress(after, last) <= 0 && atMs <= last.atMs) continue
      latestMs = Math.max(latestMs, atMs)
      refusal = store.atomically(() => {
        const result = message ? this.#submit(broker, this.#inOrder(message, origin)) : this.#countLoop()
        if (result instanceof MqttError) return result
        positions.set(key, { generation, ...after, atMs: latestMs })
        return undefined
      })
      if (refusal) break
    }
    const reached = (refusal !== undefined || hasMore) && positions.get(key)
    if (reached && compareProgress(reached, last ?? { offset: 0 }) > 0) state?.set(partKey, { ...reached, stream })
    this.#lsn = store.sync()
    if (refusal === undefined) return { type: 'confirmed' }
    return { type: refusal.isTemporary ? 'retry' : 'blocked', why: refusal.message }
  }

  /**
   * Waiting for the share of one user would stop the messages of all. So its accepted messages exceed the share, and the buffer of this
   * output refuses further ones. A source that cannot refuse them has to wait.
   */
  #submit({ publishing, parts: { fullQueues } }: Broker, message: Message): Lsn | MqttError {
    const result = publishing.submit('output', message)
    const isFull = result instanceof MqttError && result.isTemporary === true
    if (!isFull || !fullQueues.exceedsShare(message)) return result
    const source = this.#context.buffer?.hosted.buffer
    if (source?.definition.overflow !== 'reject') return result
    const { clock } = this.#context.host
    const endMs = clock.now() + maxHoldMs
    const lasts = (): boolean => clock.now() < endMs && fullQueues.exceedsShare(message)
    source.shares.hold(shareUserOf(message.origin), lasts)
    return publishing.submit('output', message, { ignoresShares: true })
  }

  #inOrder(message: Message, origin: RetainedOrigin | undefined): Message {
    const { buffer, broker } = this.#context
    const isLate =
      origin && buffer?.retainedOrigins.admit(message, origin, broker!.parts.retained, buffer.state) === false
    return isLate ? withoutRetain(message) : message
  }

  #countLoop(): undefined {
    if (this.#loops++ === 0)
      this.#context.host.log.warn({}, 'a message looped back to the output that published it, and was not republished')
    return undefined
  }
}

type Reached = Pick<PublishedPosition, 'offset' | 'elements'>

function compareProgress(a: Reached, b: Reached): number {
  const whole = Number.MAX_SAFE_INTEGER
  return a.offset - b.offset || (a.elements || whole) - (b.elements || whole)
}

function turnLength(entries: readonly Republished[]): number {
  let length = 0
  for (let bytes = 0; length < Math.min(entries.length, turnElements) && bytes < batchBytes; length++)
    bytes += entries[length]!.message?.bytes ?? 0
  return length
}

/** @param isNewPayload the description of the old payload is left out */
function propertiesOf(message: Message, trail: string, isNewPayload: boolean): Uint8Array | undefined {
  const own = decodeMessageProperties(withoutBrokerProperties(message).properties)
  const userProperties = [...(own?.userProperties ?? []), [republishedBy, trail] as const]
  const format = isNewPayload ? { contentType: undefined, payloadFormatIndicator: undefined } : undefined
  return encodeMessageProperties({ ...own, ...format, userProperties }, noPropertyLimits)
}

/** The limit of a tenant for retained messages also holds for those of an output. */
function tenantPublisher(topic: Topic, broker: Broker | undefined): Message['publisher'] {
  if (topic.hiddenBytes === 0) return undefined
  const tenant = TenantTopicPrefix.tenantOf(topic.tenantPrefix)
  return { clientId: sessionKey(tenant, undefined, ''), tenant: broker?.tenants.get(tenant) }
}

function describe(message: Message): string {
  const { topic, qos, retain } = message
  return `${topic.shown} (QoS ${qos}${retain ? ', retained' : ''}) ${asBuffer(message.payload()).toString()}`
}
