import { changeBridgeId, topicChange } from '../../routing/bridge-id.ts'
import { copyInto, varintLength, writeVarint } from '../../base/message/bytes.ts'
import { producerOffsetProperty } from '../../base/message/producer-offset.ts'
import type { Message } from '../../base/message/message.ts'
import { maxTopicBytes, type QoS, type Topic } from '../../base/message/topic.ts'
import { type OutputRecord, RecordError } from '../../payloads/expressions/record.ts'
import type { Batch, Position, SendResult } from '../sink.ts'
import type { BridgeLink } from './link.ts'
import { circling, type LoopTag } from './loop-tag.ts'
import type { BridgeRule } from '../bridge-topics.ts'
import { type BridgeSettings, exportedTopic, mappedTopic, ruleFor } from './settings.ts'

/** A message for the remote broker. */
export interface OutgoingMessage {
  /** The topic as text, once it was needed: each probe compares those of all waiting messages. */
  topicText?: string
  readonly batch: BridgeBatch
  readonly offset: number
  readonly atMs: number
  topic: Uint8Array
  /** With the prefix of the tenant. */
  readonly localTopic: string
  readonly qos: QoS
  retain: boolean
  /** A limit has kept this broker from retaining the message. */
  readonly isUnretained: boolean
  readonly expiresAtMs: number
  /** The properties of the message are `batch.bytes[start, payloadStart)`, and its payload follows. */
  readonly start: number
  readonly payloadStart: number
  readonly end: number
  /** Undefined: the message is not settled. True: it is delivered or has expired. A text: why it is a dead letter. */
  outcome: true | string | undefined
}

/** How a message is sent on one connection. */
export interface PublishForm {
  readonly first: number
  readonly packetId: number
  /** -1: none. */
  readonly expirySeconds: number
  /** The value of `producer-offset`, in ASCII. */
  readonly producerOffset: string | undefined
}

interface RemoteTopic {
  readonly bytes: Uint8Array
  readonly qos: QoS
  /** For `changeBridgeId`. */
  readonly change: number
}

const maxBatchBytes = 256 * 1024
const offsetName = Buffer.from([0x26, 0, producerOffsetProperty.length, ...Buffer.from(producerOffsetProperty)])

/** What the batches of a bridge share. */
export class BatchContext {
  /** Messages before this offset are sent again after a rewind, so the remote broker must not drop them by their id. */
  rewoundEnd = (): number => 0
  /** A PUBLISH was given to the link. */
  onWritten = (_message: OutgoingMessage): void => {}
  /** A retained message was read from the buffer. False: it must not be sent. */
  onRetained = (_message: Message): boolean => true
  /** A disconnected bridge cannot take back a `1`, so the remote broker must not retain the state that `out` forwards. */
  readonly unretainedTopic: string | undefined
  readonly #rules: readonly BridgeRule[]
  readonly #topics = new Map<string, RemoteTopic | undefined>()

  constructor(
    settings: BridgeSettings,
    readonly tag: LoopTag,
    readonly send: (batch: BridgeBatch, end: Position) => void,
  ) {
    const topic = settings.localStateTopic
    this.#rules = settings.out
    // Below `$SYS`, a remote godwit accepts only a retained state.
    this.unretainedTopic = topic && exportedTopic(settings, topic)?.startsWith('$SYS/') ? undefined : topic
  }

  /** Undefined: no rule sends this topic. @throws RecordError */
  remoteTopic({ name, wire }: Topic): RemoteTopic | undefined {
    const known = this.#topics.get(name)
    if (known !== undefined) return known
    const rule = ruleFor(this.#rules, name)
    if (rule === undefined) return undefined
    const bytes = Buffer.from(mappedTopic(rule, name) ?? '')
    if (bytes.length === 0 || bytes.length > maxTopicBytes)
      throw new RecordError("with the bridge's prefixes, the topic is empty, too long or begins with $")
    if (this.#topics.size >= 10_000) this.#topics.clear()
    const topic = { bytes, qos: rule.qos, change: topicChange(wire, bytes) }
    if (bytes.length <= 256) this.#topics.set(name, topic)
    return topic
  }
}

/** Copies of messages. They are encoded when they are sent, because that depends on the connection. */
export class BridgeBatch implements Batch {
  readonly messages: OutgoingMessage[] = []
  bytes = Buffer.allocUnsafe(1024)
  /** Messages without an outcome. */
  unsettled = 0
  done: (result: SendResult) => void = () => {}
  readonly #rewoundEnd: number
  #used = 0

  constructor(readonly context: BatchContext) {
    this.#rewoundEnd = context.rewoundEnd()
  }

  get isFull(): boolean {
    return this.#used >= maxBatchBytes
  }

  add(record: OutputRecord): void {
    // The remote broker recognises a repetition by offset and time, so the time of a replay must not go back.
    const { message, offset, storedMs: atMs = record.atMs } = record
    const { tag } = this.context
    if (tag.isOn(message)) return
    if (tag.isCircling(message)) throw new RecordError(circling)
    const topic = this.context.remoteTopic(message.topic)
    if (topic === undefined)
      throw new RecordError('the `out` entry for this topic was removed or changed while the message was queued')
    const { properties, source, payloadStart: from, payloadEnd: to, expiresAtMs } = message
    const retain = message.retain && !message.origin.isOutdated && message.topic.name !== this.context.unretainedTopic
    if (retain && !this.context.onRetained(message)) return
    const start = this.#used
    const tagStart = start + (properties?.length ?? 0)
    const end = tagStart + tag.bytes + to - from
    if (end > this.bytes.length) {
      const larger = Buffer.allocUnsafe(Math.max(end, this.bytes.length * 4))
      this.bytes.copy(larger, 0, 0, start)
      this.bytes = larger
    }
    if (properties) copyInto(this.bytes, start, properties, 0, properties.length)
    const change = topic.change ^ (offset < this.#rewoundEnd ? 1 : 0)
    if (properties && change !== 0) changeBridgeId(this.bytes.subarray(start, tagStart), change)
    const payloadStart = tag.write(this.bytes, tagStart, message)
    copyInto(this.bytes, payloadStart, source, from, to)
    this.#used = end
    // QoS 0 is raised, so that the remote broker confirms the message.
    const qos = Math.min(topic.qos, Math.max(1, message.qos)) as QoS
    this.unsettled++
    this.messages.push({
      batch: this,
      offset,
      atMs,
      topic: topic.bytes,
      localTopic: message.topic.name,
      qos,
      retain,
      isUnretained: retain && message.origin.isUnretained,
      expiresAtMs,
      start,
      payloadStart,
      end,
      outcome: undefined,
    })
  }

  expired({ message }: OutputRecord): void {
    if (message.retain) this.context.onRetained(message)
  }

  send(end: Position, done: (result: SendResult) => void): void {
    this.done = done
    this.context.send(this, end)
  }

  preview(): string[] {
    return this.messages.map(
      ({ topic, qos, retain, payloadStart, end }) =>
        `PUBLISH ${Buffer.from(topic).toString()} (QoS ${qos}${retain ? ', retained' : ''}) ${this.bytes.toString('utf8', payloadStart, end)}`,
    )
  }
}

/** Sends a PUBLISH, unless it has more than `maxBytes`. @returns its size */
export function writePublish(link: BridgeLink, message: OutgoingMessage, form: PublishForm, maxBytes: number): number {
  const { topic, start, payloadStart, end, batch } = message
  const { first, packetId, expirySeconds, producerOffset } = form
  const hasProperties = link.version === 5
  const added = (expirySeconds < 0 ? 0 : 5) + (producerOffset ? offsetName.length + 2 + producerOffset.length : 0)
  const propertyBytes = added + payloadStart - start
  const header = 2 + topic.length + (packetId === 0 ? 0 : 2)
  const length = header + (hasProperties ? varintLength(propertyBytes) + propertyBytes : 0) + end - payloadStart
  const size = 1 + varintLength(length) + length
  if (size > maxBytes) return size
  let at = link.reserve(size)
  const { page } = link
  page[at] = first
  at = page.writeUInt16BE(topic.length, writeVarint(page, at + 1, length))
  copyInto(page, at, topic, 0, topic.length)
  at += topic.length
  if (packetId !== 0) at = page.writeUInt16BE(packetId, at)
  if (hasProperties) {
    at = writeVarint(page, at, propertyBytes)
    if (expirySeconds >= 0) {
      page[at] = 0x02
      at = page.writeUInt32BE(expirySeconds, at + 1)
    }
    if (producerOffset) {
      copyInto(page, at, offsetName, 0, offsetName.length)
      at = page.writeUInt16BE(producerOffset.length, at + offsetName.length)
      at += page.write(producerOffset, at, 'latin1')
    }
  }
  copyInto(page, at, batch.bytes, hasProperties ? start : payloadStart, end)
  batch.context.onWritten(message)
  return size
}
