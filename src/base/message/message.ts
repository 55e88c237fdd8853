import { copyBytes, RepeatedCopy } from './bytes.ts'
import type { Stamp } from './stamp.ts'
import { type QoS, Topic } from './topic.ts'
import { amqpFactsOf, amqpOriginOf, noOrigin, type Origin } from './origin.ts'
import type { Publisher } from './publisher.ts'

/**
 * Estimated memory of a message in addition to its bytes. It counts for all byte limits, so that they also limit tiny
 * messages.
 */
export const overheadBytes = 120

class RareFields {
  stamp: Stamp | undefined = undefined
  firstNode: string | undefined = undefined
  serial = 0
  origin = noOrigin
  originBytes = 0
}

/**
 * One application message. Its content never changes. The payload is first a range of the received chunk. `keep` copies
 * it, so that a small message that is queued does not keep a chunk of 64 KiB in memory.
 */
export class Message {
  /**
   * `source[frameStart, frameEnd)` is the complete PUBLISH packet, which can be forwarded as it is; -1 when it cannot.
   */
  frameStart = -1
  frameEnd = -1
  /** Position of the packet id in that packet; 0 for QoS 0. */
  packetIdOffset = 0
  /** MQTT version of that packet. */
  frameVersion = 0
  /** Whether the store keeps the message for persistent sessions. */
  persistent = false
  /** Fields that only a cluster, an output or a retained message needs. One more field in each message would make a single broker 1 % slower. */
  #rare: RareFields | undefined = undefined
  #isOwnCopy = false

  // Without `declare`, each field would first be set to undefined. Two need that: V8 would allocate a number for `expiresAtMs`, and
  // discard optimized code at the first message without a `publisher`.
  declare readonly topic: Topic
  declare readonly qos: QoS
  declare readonly retain: boolean
  /** The payload is `source[payloadStart, payloadEnd)`. */
  declare source: Uint8Array
  declare payloadStart: number
  declare payloadEnd: number
  /** Encoded MQTT 5 properties that are forwarded unchanged. */
  declare readonly properties: Uint8Array | undefined
  /** Monotonic milliseconds; Infinity: never. */
  readonly expiresAtMs: number
  /** Undefined: the broker itself publishes, or the message was read from the store. */
  readonly publisher: Publisher | undefined

  /** The arguments are positional, because an options object would be a second allocation for each PUBLISH. */
  constructor(
    topic: Topic,
    qos: QoS,
    retain: boolean,
    source: Uint8Array,
    payloadStart = 0,
    payloadEnd = source.length,
    properties?: Uint8Array,
    expiresAtMs = Infinity,
    publisher?: Publisher,
  ) {
    this.topic = topic
    this.qos = qos
    this.retain = retain
    this.source = source
    this.payloadStart = payloadStart
    this.payloadEnd = payloadEnd
    this.properties = properties
    this.expiresAtMs = expiresAtMs
    this.publisher = publisher
  }

  /** For changes of retained messages in a cluster. */
  get stamp(): Stamp | undefined {
    return this.#rare?.stamp
  }

  set stamp(stamp: Stamp | undefined) {
    if (stamp !== this.stamp) (this.#rare ??= new RareFields()).stamp = stamp
  }

  /** The node where the message was published, in a cluster; undefined: this node. */
  get firstNode(): string | undefined {
    return this.#rare?.firstNode
  }

  set firstNode(node: string | undefined) {
    if (node !== this.firstNode) (this.#rare ??= new RareFields()).firstNode = node
  }

  /** Sequence number of the message on its first node, in a cluster; 0: none. */
  get serial(): number {
    return this.#rare === undefined ? 0 : this.#rare.serial
  }

  set serial(serial: number) {
    if (serial !== this.serial) (this.#rare ??= new RareFields()).serial = serial
  }

  /** Who has published the message, and what has happened to it since. `PublisherOrigins` decides whether it names a client. */
  get origin(): Origin {
    return this.#rare === undefined ? noOrigin : this.#rare.origin
  }

  set origin(origin: Origin) {
    if (origin === this.origin) return
    const rare = (this.#rare ??= new RareFields())
    rare.origin = origin
    const { properties, routingKeys } = amqpFactsOf(origin)
    rare.originBytes = (origin.sparkplug?.birth.length ?? 0) + (properties?.length ?? 0)
    for (let i = 0; i < routingKeys.length; i++) rare.originBytes += routingKeys[i]!.length
  }

  /** For a new copy of `original` that needs no other part of its origin. */
  withAmqpOriginOf(original: Message): this {
    if (original.#rare !== undefined) this.origin = amqpOriginOf(original.#rare.origin)
    return this
  }

  get payloadLength(): number {
    return this.payloadEnd - this.payloadStart
  }

  /** Memory that the message counts for limits. */
  get bytes(): number {
    // The names of Sparkplug metrics and the headers of AMQP can be many times as large as the payload.
    const originBytes = this.#rare === undefined ? 0 : this.#rare.originBytes
    return overheadBytes + this.topic.bytes.length + this.payloadLength + (this.properties?.length ?? 0) + originBytes
  }

  /** Bytes of the topic, payload and properties. */
  get contentBytes(): number {
    return this.topic.wire.length + this.payloadLength + (this.properties?.length ?? 0)
  }

  /**
   * Whether it has only a topic, QoS 1 or 2, a retain flag, a publisher, a serial, and a payload that fits into a `Slab` and has not
   * been copied yet.
   */
  get isPlain(): boolean {
    const rare = this.#rare
    if (rare !== undefined && (rare.stamp !== undefined || rare.firstNode !== undefined || rare.origin !== noOrigin))
      return false
    const hasMore = this.properties !== undefined || this.expiresAtMs !== Infinity
    return !hasMore && this.qos > 0 && !this.#isOwnCopy && this.payloadLength <= maxSlabPayloadBytes
  }

  /** The payload as a view, which must not be changed. */
  payload(): Uint8Array {
    return this.source.subarray(this.payloadStart, this.payloadEnd)
  }

  /**
   * Copies the payload out of the received chunk or the store's buffer. Call it before keeping the message beyond this
   * turn.
   * @param slab for messages that are kept for a short time, such as queued ones; without it, the payload gets a buffer
   * of its own
   */
  keep(slab?: Slab): this {
    if (!this.#isOwnCopy) {
      this.#isOwnCopy = true
      this.frameStart = -1
      if (slab) slab.store(this)
      else copyPayload(this)
    }
    return this
  }

  /** Declares that `source` never changes and contains little else, so that `keep` need not copy it. */
  markKept(): void {
    this.#isOwnCopy = true
  }

  /** Remaining lifetime in whole seconds, at least 0 [MQTT-3.3.2-6]; -1: never expires. */
  expirySecondsLeft(nowMs: number): number {
    if (this.expiresAtMs === Infinity) return -1
    // Subtract a microsecond: a rounding error must not make the lifetime longer than the received one.
    return Math.max(0, Math.ceil((this.expiresAtMs - nowMs - 0.001) / 1000))
  }
}

function copyPayload(message: Message): void {
  message.source = copyBytes(message.source, message.payloadStart, message.payloadEnd)
  message.payloadEnd -= message.payloadStart
  message.payloadStart = 0
}

const slabBytes = 16 * 1024
const maxSlabPayloadBytes = slabBytes / 4

/** Packs small payloads into shared pages of 16 KiB. A page is freed when none of its messages is left. */
export class Slab {
  #page = Buffer.allocUnsafeSlow(slabBytes)
  #used = 0
  readonly #copy = new RepeatedCopy()

  /** The page of the last payload. */
  get page(): Uint8Array {
    return this.#page
  }

  store(message: Message): void {
    const length = message.payloadLength
    if (length > maxSlabPayloadBytes) return copyPayload(message)
    const start = this.append(message)
    message.source = this.#page
    message.payloadStart = start
    message.payloadEnd = start + length
  }

  /** Copies a small payload and leaves the message as it is. @returns its start in `page` */
  append({ source, payloadStart, payloadEnd }: Message): number {
    const length = payloadEnd - payloadStart
    if (this.#used + length > slabBytes) {
      this.#page = Buffer.allocUnsafeSlow(slabBytes)
      this.#used = 0
    }
    const start = this.#used
    this.#copy.into(this.#page, start, source, payloadStart, payloadEnd)
    this.#used += length
    return start
  }
}

// V8 takes the fields that `keep` changes for constants until its first call, and would then discard the optimized code of PUBLISH.
new Message(new Topic('', Buffer.alloc(0)), 0, false, Buffer.alloc(2), 1).keep()
