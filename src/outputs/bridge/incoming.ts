import type { Broker } from '../../broker/broker.ts'
import type { Host } from '../../host.ts'
import { Message } from '../../mqtt/message.ts'
import { checkPayloadFormat } from '../../mqtt/packets.ts'
import { CheckedProperties, checkProperties, forwardedProperties, PropertyPlace } from '../../mqtt/properties.ts'
import { ByteReader, malformed } from '../../mqtt/reader.ts'
import { allowedReason, MqttError, publishReasons, Reason } from '../../mqtt/reason.ts'
import { senderNote } from '../../mqtt/sender-note.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import { maxTopicBytes, type QoS, type Topic } from '../../mqtt/topic.ts'
import { invalidTopic } from '../../publish/admission/address.ts'
import type { SinkContext } from '../definition.ts'
import type { OutputState } from '../states.ts'
import type { AcceptedLink } from './connector.ts'
import { type BridgeLink, First } from './link.ts'
import type { LoopMark } from './loop-mark.ts'
import { type BridgeSettings, mappedTopic, ruleFor } from './settings.ts'
import { BridgeKey, incomingChecksum } from './state.ts'

type IncomingFrame = readonly [chunk: Uint8Array, start: number, body: number, end: number]

/** Above this, the connection is not read. Below it, acknowledgements of outgoing messages still arrive. */
const maxWaitingBytes = 8 * 1024 * 1024
const frameOverheadBytes = 100
const refusalShownMs = 60_000
/** Time after a SUBACK in which retained messages are taken as its result. */
const replayMs = 2000

/**
 * Publishes the messages that arrive on one connection.
 *
 *   PUBLISH ─▶ waits while a recipient is full ─▶ `Admission.submit` ─▶ durable ─▶ PUBACK or PUBREC
 */
export class BridgeIncoming {
  readonly #link: BridgeLink
  readonly #settings: BridgeSettings
  readonly #mark: LoopMark
  readonly #host: Host
  readonly #broker: Broker
  readonly #mayRun: () => boolean
  readonly #state: OutputState
  /** Stands for a session, which a slow subscriber can pause. */
  readonly #publisher: object
  /** Keeps the messages out of the buffer of this bridge. */
  readonly #sender: string
  readonly #reader = new ByteReader()
  readonly #properties = new CheckedProperties()
  #waiting: IncomingFrame[] = []
  #waitingBytes = 0
  #whyWaiting: string | undefined = undefined
  #holds = 0
  /** First byte, packet id and reason code of each acknowledgement of this turn. */
  #acks: number[] = []
  #lastTopic: { readonly remote: Topic; readonly local: Topic } | undefined = undefined
  #refusal: { readonly why: string; readonly atMs: number } | undefined = undefined
  #refused = 0
  #isClosed = false
  #syncs = 0
  #whenAcknowledged: (() => void) | undefined = undefined
  #replay: { readonly untilMs: number; readonly topics: Set<string> } | undefined = undefined

  constructor({ link, connack }: AcceptedLink, settings: BridgeSettings, mark: LoopMark, context: SinkContext) {
    const { host } = context
    const broker = context.broker!
    this.#link = link
    this.#settings = settings
    this.#mark = mark
    this.#host = host
    this.#broker = broker
    this.#mayRun = context.buffer!.mayRun
    this.#state = context.buffer!.state
    const release = (): void => void (--this.#holds === 0 && host.clock.endOfTurn(() => this.resume()))
    const clientId = `$bridge/${settings.name}`
    this.#sender = senderNote(settings.name, clientId, '')
    this.#publisher = { clientId, connection: { hold: () => this.#holds++, release } }
    if (!connack.sessionPresent)
      for (const [packetId] of this.#state.under(BridgeKey.incoming))
        this.#state.set(BridgeKey.incoming + packetId, undefined)
  }

  get warning(): string | undefined {
    if (this.#whyWaiting !== undefined) return `incoming messages wait: ${this.#whyWaiting}`
    const refusal = this.#refusal
    const isRecent = refusal !== undefined && this.#host.clock.now() - refusal.atMs < refusalShownMs
    return isRecent ? `an incoming message was refused: ${refusal.why}` : undefined
  }

  /** @throws MqttError for a malformed packet */
  receive(chunk: Uint8Array, start: number, body: number, end: number): void {
    const first = chunk[start]!
    const qos = (first >> 1) & 3
    const needed = first === First.pubrel ? 2 : 2 + ((chunk[body]! << 8) | chunk[body + 1]!) + (qos === 0 ? 0 : 2)
    if (qos === 3 || end - body < needed) throw malformed('MQTT-3.3.2-1', 'a PUBLISH or PUBREL is malformed')
    if (this.#waiting.length === 0 && this.#take(chunk, start, body, end)) return
    this.#waiting.push([chunk, start, body, end])
    this.#waitingBytes += frameOverheadBytes + end - start
    if (this.#waitingBytes > maxWaitingBytes) this.#link.pause(true)
  }

  /** Tries the messages that wait. */
  resume(): void {
    if (this.#waiting.length === 0 || this.#isClosed) return
    let taken = 0
    for (const frame of this.#waiting) {
      if (!this.#take(...frame)) break
      this.#waitingBytes -= frameOverheadBytes + frame[3] - frame[1]
      taken++
    }
    if (taken > 0) this.#waiting = this.#waiting.slice(taken)
    if (this.#waitingBytes <= maxWaitingBytes) this.#link.pause(false)
  }

  /** Call it at a SUBACK, which the retained messages of the filter follow. */
  expectRetained(): void {
    if (this.#link.version === 4) this.#replay = { untilMs: this.#host.clock.now() + replayMs, topics: new Set() }
  }

  /** Takes no more messages, so the remote broker sends them again. @param done called when those taken are acknowledged */
  close(done: () => void): void {
    this.#isClosed = true
    this.#sendWhenDurable()
    if (this.#syncs === 0) done()
    else this.#whenAcknowledged = done
  }

  /** False: the packet must wait. */
  #take(chunk: Uint8Array, start: number, body: number, end: number): boolean {
    if (!this.#mayRun()) return false
    const first = chunk[start]!
    const reader = this.#reader.over(chunk, body, end)
    if (first === First.pubrel) {
      const packetId = reader.u16()
      this.#state.set(BridgeKey.incoming + packetId, undefined)
      return this.#acknowledge(First.pubcomp, packetId, 0)
    }
    if (this.#holds > 0 || this.#broker.parts.store.behind) return false
    const qos = ((first >> 1) & 3) as QoS
    const topicStart = reader.skipPrefixed()
    const topicEnd = reader.at
    const packetId = qos === 0 ? 0 : reader.u16()
    let reason = 0
    try {
      const message = this.#message(first, this.#localTopic(chunk, topicStart, topicEnd), end - start)
      if (message && !(qos === 2 ? this.#submitOnce(message, first, packetId) : this.#submit(message))) return false
    } catch (error) {
      if (!(error instanceof MqttError)) throw error
      reason = allowedReason(publishReasons, error.reason)
      this.#refuse(Buffer.from(chunk.subarray(topicStart, Math.min(topicEnd, topicStart + 200))).toString(), error)
    }
    return qos === 0 || this.#acknowledge(qos === 1 ? First.puback : First.pubrec, packetId, reason)
  }

  #localTopic(chunk: Uint8Array, start: number, end: number): Topic {
    const { topics } = this.#broker.parts
    const remote = topics.at(chunk, start, end)
    if (remote === this.#lastTopic?.remote) return this.#lastTopic.local
    const rule = ruleFor(this.#settings.in, remote.name)
    const name = rule && mappedTopic(rule, remote.name)
    if (name === undefined) throw new MqttError(Reason.notAuthorized, 'godwit', 'no entry of `in` allows its topic')
    if (Buffer.byteLength(name) > maxTopicBytes) throw invalidTopic('with the local prefix, its topic is too long')
    const local = name === remote.name ? remote : topics.named(name)
    const address = this.#broker.admission.address('bridge', local)
    const denial = address instanceof MqttError ? address : this.#broker.admission.eventDenial(address)
    if (denial !== undefined) throw denial
    this.#lastTopic = { remote, local }
    return local
  }

  /** Reads the rest of a PUBLISH. Undefined: the message has passed this bridge before. */
  #message(first: number, topic: Topic, packetBytes: number): Message | undefined {
    const { limits } = this.#broker.parts
    const reader = this.#reader
    const source = reader.bytes
    if (packetBytes > limits.packetBytes)
      throw new MqttError(Reason.implementationError, 'godwit', 'it is larger than limits.packetBytes')
    const block = this.#properties
    if (this.#link.version === 5) checkProperties(reader, PropertyPlace.publish, limits, block)
    const { at: payloadStart, end: payloadEnd } = reader
    if (payloadEnd - payloadStart > limits.payloadBytes)
      throw new MqttError(Reason.implementationError, 'godwit', 'its payload is larger than limits.payloadBytes')
    const properties = forwardedProperties(source, block)
    if (block.payloadIsText) checkPayloadFormat(source.subarray(payloadStart, payloadEnd))
    if (this.#mark.isOn({ properties, source, payloadStart, payloadEnd })) return undefined
    if ((first & 1) === 1 && this.#isEcho(topic, source.subarray(payloadStart, payloadEnd))) return undefined
    const marked = this.#mark.addedTo(properties, source, payloadStart, payloadEnd)
    const seconds = block.messageExpirySeconds
    const expiresAtMs = seconds < 0 ? Infinity : this.#host.clock.now() + seconds * 1000
    const qos = ((first >> 1) & 3) as QoS
    const retain = (first & 1) === 1
    const message = new Message(
      topic,
      qos,
      retain,
      source,
      payloadStart,
      payloadEnd,
      marked,
      expiresAtMs,
      retain && topic.hiddenBytes > 0 ? this.#tenantPublisher(topic) : this.#publisher,
    )
    message.sender = this.#sender
    return message
  }

  /** The limit of a tenant for retained messages also holds for those of its bridge. */
  #tenantPublisher({ tenantPrefix }: Topic): object {
    return { ...this.#publisher, tenant: this.#broker.tenants.get(TenantTopicPrefix.tenantOf(tenantPrefix)) }
  }

  /** MQTT 3.1.1 drops the mark, and answers each subscription with all retained messages, also those that the bridge has sent. */
  #isEcho({ name }: Topic, payload: Uint8Array): boolean {
    if (this.#replay && this.#host.clock.now() > this.#replay.untilMs) this.#replay = undefined
    if (this.#replay === undefined || this.#replay.topics.has(name)) return false
    this.#replay.topics.add(name)
    const own = ruleFor(this.#settings.out, name) && this.#broker.parts.retained.get(name)
    return own !== undefined && !this.#mark.isOn(own) && Buffer.compare(own.payload(), payload) === 0
  }

  #submit(message: Message): boolean {
    this.#whyWaiting = this.#broker.admission.submit('bridge', message)?.message
    return this.#whyWaiting === undefined
  }

  #submitOnce(message: Message, first: number, packetId: number): boolean {
    const key = BridgeKey.incoming + packetId
    const sum = incomingChecksum(message)
    // The id alone could be left over in a copy of the state that has missed the last changes.
    if ((first & 8) !== 0 && this.#state.get(key) === sum) return true
    return this.#broker.parts.store.atomically(() => {
      if (!this.#submit(message)) return false
      this.#state.set(key, sum)
      return true
    })
  }

  #acknowledge(first: number, packetId: number, reason: number): true {
    if (this.#acks.push(first, packetId, reason) === 3) this.#host.clock.endOfTurn(this.#sendWhenDurable)
    return true
  }

  readonly #sendWhenDurable = (): void => {
    const { store } = this.#broker.parts
    const acks = this.#acks
    this.#acks = []
    if (acks.length === 0) return
    this.#syncs++
    store.whenDurable(store.sync(), () => {
      for (let at = 0; at < acks.length; at += 3) this.#link.acknowledge(acks[at]!, acks[at + 1]!, acks[at + 2])
      if (--this.#syncs === 0) this.#whenAcknowledged?.()
    })
  }

  #refuse(topic: string, { message: why }: MqttError): void {
    const atMs = this.#host.clock.now()
    this.#refused++
    if (this.#refusal !== undefined && atMs - this.#refusal.atMs < 1000) return
    this.#refusal = { why, atMs }
    this.#host.log.warn({ topic, why, refused: this.#refused }, 'the bridge has refused an incoming message')
  }
}
