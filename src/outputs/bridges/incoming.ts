import type { FleetBroker } from '../../fleet/fleet-broker.ts'
import { bufferAddress } from '../../destinations/address.ts'
import type { Host } from '../../base/host.ts'
import { changeBridgeId, topicChange } from '../../routing/bridge-id.ts'
import { Message } from '../../base/message/message.ts'
import { noPropertyLimits } from '../../base/message/message-properties.ts'
import { checkPayloadFormat } from '../../mqtt/packets.ts'
import {
  CheckedProperties,
  checkProperties,
  forwardedProperties,
  type PropertyLimits,
  PropertyPlace,
} from '../../base/message/properties.ts'
import { ByteReader, malformed } from '../../base/message/reader.ts'
import { allowedReason, MqttError, publishReasons, Reason } from '../../base/message/reason.ts'
import { maxTopicBytes, type QoS, type Topic } from '../../base/message/topic.ts'
import { noOrigin } from '../../base/message/origin.ts'
import { publishActions } from '../../broker/publish/admission/permission-checks.ts'
import type { Rights } from '../../sessions/rights.ts'
import { invalidTopic } from '../../broker/publish/admission/address.ts'
import { hiddenPrefixLength } from '../../base/message/tenant-name.ts'
import { BridgeSource } from '../../fleet/devices/gateways/reporter.ts'
import { bridgeClientId } from '../definition.ts'
import type { OutputState } from '../states.ts'
import { withoutRetain } from '../superseded.ts'
import type { BridgeParts } from './connection.ts'
import type { AcceptedLink } from './connector.ts'
import type { FilterChanges } from './filter-changes.ts'
import type { ImportedMessages } from './imported.ts'
import { type BridgeLink, First } from './link.ts'
import { circling } from './loop-tag.ts'
import type { IdleCheck } from './idle-check.ts'
import type { RetainedSync } from './retained-sync.ts'
import type { BridgeRule } from '../bridge-topics.ts'
import { type BridgeSettings, mappedTopic, ruleFor } from './settings.ts'
import { BridgeKey, incomingChecksum } from './state.ts'
import type { AckSender, AckRecipient } from '../../clients/connections/ack-gate.ts'

type IncomingFrame = readonly [chunk: Uint8Array, start: number, body: number, end: number]

interface IncomingParts extends Pick<BridgeParts, 'settings' | 'context' | 'tag' | 'memory' | 'echoes'> {
  readonly idleCheck: IdleCheck
  readonly imported: ImportedMessages
  readonly sync: RetainedSync
  readonly changes: FilterChanges
}

interface MappedTopic {
  readonly remote: Topic
  readonly local: Topic
  /** For `changeBridgeId`. */
  readonly change: number
  /** Only an entry that `in` no longer has matches it. */
  readonly isOfPreviousRule: boolean
  /** The topic stands for an invalid topic in a dead letter. */
  readonly isRepaired?: true
}

type RemoteBroker = AckRecipient & { readonly link: BridgeLink }

const puback: AckSender<RemoteBroker> = ({ link }, packetId, reason) => link.acknowledge(First.puback, packetId, reason)
const pubrec: AckSender<RemoteBroker> = ({ link }, packetId, reason) => link.acknowledge(First.pubrec, packetId, reason)
const pubcomp: AckSender<RemoteBroker> = ({ link }, packetId) => link.acknowledge(First.pubcomp, packetId)

/** Above this, the connection is not read. Below it, acknowledgements of outgoing messages still arrive. */
const maxWaitingBytes = 8 * 1024 * 1024
const frameOverheadBytes = 100
const maxPreviousRules = 1000
const repairedLevels = 50
const tooMany = 'it has too many user properties'
const refusalShownMs = 60_000

/**
 * Publishes the messages that arrive on one connection.
 *
 *   PUBLISH ─▶ waits while a recipient is full ─▶ `PublishPort.submit` ─▶ `AckGate` ─▶ PUBACK or PUBREC
 */
export class BridgeIncoming {
  readonly #link: BridgeLink
  readonly #isGodwit: boolean
  readonly #settings: BridgeSettings
  readonly #parts: IncomingParts
  readonly #host: Host
  readonly #broker: FleetBroker
  readonly #mayRun: () => boolean
  readonly #state: OutputState
  /** The remote session may still have messages for them. */
  readonly #previousRules: readonly BridgeRule[]
  readonly #reader = new ByteReader()
  readonly #properties = new CheckedProperties()
  #waiting: IncomingFrame[] = []
  readonly #waitingIds = new Set<number>()
  #waitingBytes = 0
  #whyWaiting: string | undefined = undefined
  /** The message of the first waiting packet, if a recipient has refused it. */
  #refusedMessage: Message | undefined = undefined
  /** The checksum of the last QoS 2 message that was read. */
  #checksum = 0
  /** Repeats come before new messages. Aedes 1, which has no MQTT 5, sends them without DUP. */
  #hasNewQos2 = false
  readonly #remote: RemoteBroker
  readonly #source: BridgeSource
  /** The last message that was read is no copy of a retained one. */
  #isLive = false
  #lastTopic: MappedTopic | undefined = undefined
  #refusal: { readonly why: string; readonly atMs: number } | undefined = undefined
  #refused = 0
  #rules: { readonly version: number; readonly rights: Rights | undefined } | undefined = undefined
  #isClosed = false

  constructor({ link, isGodwit, connack }: AcceptedLink, parts: IncomingParts) {
    const { settings, context, idleCheck, imported } = parts
    const { host } = context
    const broker = context.broker!
    this.#link = link
    this.#isGodwit = isGodwit
    this.#remote = { link, state: 'connected', heldAcks: 0, heldSyncs: 0 }
    this.#settings = settings
    this.#parts = parts
    this.#host = host
    this.#broker = broker
    this.#mayRun = context.buffer!.mayRun
    this.#state = context.buffer!.state
    const stored = this.#state.get<BridgeRule[]>(BridgeKey.inRules) ?? []
    const sources = new Set(settings.in.map(({ source }) => source))
    this.#previousRules = stored.filter(({ source }) => !sources.has(source)).slice(0, maxPreviousRules)
    const rules = [...settings.in, ...this.#previousRules]
    if (JSON.stringify(rules) !== JSON.stringify(stored)) this.#state.set(BridgeKey.inRules, rules)
    broker.fleet.births.bridgeConnected(
      bridgeClientId(settings.name),
      connack.sessionPresent ? settings.in.filter(({ qos }) => qos > 0).map(({ target }) => target) : [],
      this.#state.get(BridgeKey.births),
    )
    this.#state.set(BridgeKey.births, undefined)
    const target = settings.in[0]?.target ?? ''
    const tenant = hiddenPrefixLength(target) > 0 ? target.split('/')[1] : undefined
    this.#source = new BridgeSource(bridgeClientId(settings.name), tenant)
    broker.devices.sourceConnected(this.#source)
    imported.onReleased = () => host.clock.endOfTurn(() => this.resume())
    idleCheck.isBlocked = () => this.#waiting.length > 0
    idleCheck.heldAcks = () => this.#remote.heldAcks
  }

  get warning(): string | undefined {
    if (this.#whyWaiting !== undefined) return `incoming messages are waiting: ${this.#whyWaiting}`
    const refusal = this.#refusal
    const isRecent = refusal !== undefined && this.#host.clock.now() - refusal.atMs < refusalShownMs
    return isRecent ? `an incoming message was rejected: ${refusal.why}` : undefined
  }

  /** @throws MqttError for a malformed packet */
  receive(chunk: Uint8Array, start: number, body: number, end: number): void {
    const first = chunk[start]!
    const qos = (first >> 1) & 3
    const needed = first === First.pubrel ? 2 : 2 + ((chunk[body]! << 8) | chunk[body + 1]!) + (qos === 0 ? 0 : 2)
    if (qos === 3 || end - body < needed) throw malformed('MQTT-3.3.2-1', 'a PUBLISH or PUBREL is malformed')
    this.#parts.idleCheck.received(qos > 0, (first & 1) === 1, end - start)
    if (this.#waiting.length === 0 && this.#take(chunk, start, body, end)) return
    const frame = [chunk, start, body, end] as const
    const packetId = qos1IdOf(frame)
    // NATS repeats an unacknowledged message on the same connection.
    if (packetId !== 0 && (first & 8) !== 0 && this.#waitingIds.has(packetId)) return
    this.#waitingIds.add(packetId)
    this.#waiting.push(frame)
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
      this.#waitingIds.delete(qos1IdOf(frame))
      taken++
    }
    if (taken > 0) this.#waiting = this.#waiting.slice(taken)
    if (this.#waitingBytes <= maxWaitingBytes) this.#link.pause(false)
  }

  /** Takes no more messages, so the remote broker sends them again. @param done called when those taken are acknowledged */
  close(done: () => void): void {
    this.#isClosed = true
    this.#broker.devices.sourceClosed(this.#source, 'the bridge connection has closed')
    this.#state.set(BridgeKey.births, this.#broker.fleet.births.bridgeClosed(bridgeClientId(this.#settings.name)))
    this.#broker.parts.gate.sendWhenDurable(this.#remote, 0, done)
  }

  /** False: the packet must wait. */
  #take(chunk: Uint8Array, start: number, body: number, end: number): boolean {
    if (!this.#mayRun()) return false
    const first = chunk[start]!
    const reader = this.#reader.over(chunk, body, end)
    if (first === First.pubrel) {
      const packetId = reader.u16()
      this.#state.set(BridgeKey.incoming + packetId, undefined)
      return this.#acknowledge(pubcomp, packetId, 0)
    }
    if (this.#parts.imported.holds > 0 || this.#broker.parts.store.behind) return false
    if ((first & 1) === 1 && this.#parts.sync.defersRetained() && this.#waitingBytes <= maxWaitingBytes) return false
    const qos = ((first >> 1) & 3) as QoS
    const topicStart = reader.skipPrefixed()
    const topicEnd = reader.at
    const packetId = qos === 0 ? 0 : reader.u16()
    let reason = 0
    try {
      const topic = this.#mapped(chunk, topicStart, topicEnd)
      const isTaken =
        qos === 2
          ? this.#publishOnce(first, packetId, topic, end - start)
          : this.#publish(first, packetId, topic, end - start)
      if (!isTaken) return false
    } catch (error) {
      if (!(error instanceof MqttError)) throw error
      // Azure Event Grid ends the connection at an error code, so the bridge would never get past the message.
      if (this.#isGodwit) reason = allowedReason(publishReasons, error.reason)
      this.#refuse(Buffer.from(chunk.subarray(topicStart, Math.min(topicEnd, topicStart + 200))).toString(), error)
    }
    return qos === 0 || this.#acknowledge(qos === 1 ? puback : pubrec, packetId, reason)
  }

  #publish(first: number, packetId: number, topic: MappedTopic, packetBytes: number): boolean {
    const message = this.#refusedMessage ?? this.#message(first, packetId, topic, packetBytes)
    this.#refusedMessage = message === undefined || this.#submit(message) ? undefined : message
    return this.#refusedMessage === undefined
  }

  /** Also records a message that is dropped, because the repetition of an echo or a retained copy would pass as new. */
  #publishOnce(first: number, packetId: number, topic: MappedTopic, packetBytes: number): boolean {
    return this.#broker.parts.store.atomically(() => {
      if (!this.#publish(first, packetId, topic, packetBytes)) return false
      this.#state.set(BridgeKey.incoming + packetId, this.#checksum)
      return true
    })
  }

  #mapped(chunk: Uint8Array, start: number, end: number): MappedTopic {
    const { topics } = this.#broker.parts
    let remote: Topic
    try {
      remote = topics.at(chunk, start, end)
    } catch {
      const levels = Buffer.from(chunk.subarray(start, end)).toString().split('/', repairedLevels)
      return { ...this.#mappedFrom(topics.named(levels.join('/').replace(/[\p{C}+#]/gu, '?'))), isRepaired: true }
    }
    return this.#mappedFrom(remote)
  }

  #mappedFrom(remote: Topic): MappedTopic {
    const { topics } = this.#broker.parts
    if (remote === this.#lastTopic?.remote) return this.#lastTopic
    const current = ruleFor(this.#settings.in, remote.name)
    const rule = current ?? ruleFor(this.#previousRules, remote.name)
    const name = rule && mappedTopic(rule, remote.name)
    if (name === undefined) throw new MqttError(Reason.notAuthorized, 'godwit', 'no `in` entry allows its topic')
    if (Buffer.byteLength(name) > maxTopicBytes) throw invalidTopic('with the local prefix, its topic is too long')
    const local = name === remote.name ? remote : topics.named(name)
    const address = this.#broker.admission.address('bridge', local)
    const denial = address instanceof MqttError ? address : this.#broker.admission.eventDenial(address)
    if (denial !== undefined) throw denial
    const change = local === remote ? 0 : topicChange(remote.bytes, local.wire)
    return (this.#lastTopic = { remote, local, change, isOfPreviousRule: current === undefined })
  }

  /** Reads the rest of a PUBLISH. Undefined: this broker has the message already. */
  #message(
    first: number,
    packetId: number,
    { remote, local, change, isOfPreviousRule, isRepaired }: MappedTopic,
    packetBytes: number,
  ): Message | undefined {
    const { tag, echoes, sync, imported, changes } = this.#parts
    const { limits } = this.#broker.parts
    const reader = this.#reader
    const source = reader.bytes
    const block = this.#properties
    const fault = this.#link.version === 5 ? this.#readProperties(limits) : undefined
    const { at: payloadStart, end: payloadEnd } = reader
    const payload = source.subarray(payloadStart, payloadEnd)
    const properties = forwardedProperties(source, block)
    if (properties && change !== 0)
      changeBridgeId(Buffer.from(properties.buffer, properties.byteOffset, properties.length), change)
    const seconds = block.messageExpirySeconds
    const expiresAtMs = seconds < 0 ? Infinity : this.#host.clock.now() + seconds * 1000
    const qos = ((first >> 1) & 3) as QoS
    const retain = (first & 1) === 1
    const message = new Message(local, qos, retain, source, payloadStart, payloadEnd, properties, expiresAtMs)
    const isRepeated = (first & 8) !== 0
    if (qos === 2) this.#checksum = incomingChecksum(message)
    // The id alone could be left over in a copy of the state that has missed the last changes.
    const mayRepeat = isRepeated || (this.#link.version === 4 && !this.#hasNewQos2)
    if (qos === 2 && mayRepeat && this.#state.get(BridgeKey.incoming + packetId) === this.#checksum) return undefined
    if (qos === 2) this.#hasNewQos2 = true
    if (block.subscriptionId > 0 && changes.isSecondCopy(block.subscriptionId, packetId, remote.name, message))
      return undefined
    if (isRepaired)
      throw this.#keepAsLetter('output-rejected', message, retain, 'its topic is not valid here, and was changed')
    // The remote broker may have the state from `out`, or as the will.
    if (local.name === this.#settings.localStateTopic) return undefined
    if (!retain && echoes.take(remote.name, payload)) return undefined
    // If the entry returns, its subscription brings the current retained message, which a replay must not replace.
    if (isOfPreviousRule)
      throw this.#keepAsLetter('output-rejected', withoutRetain(message), false, 'its `in` entry was removed')
    const kind = sync.judge(message, { remoteTopic: remote.name, packetId, isRepeated })
    if (kind === 'known' || (kind === 'live' && retain && echoes.take(remote.name, payload))) return undefined
    if (tag.isCircling(message)) throw new MqttError(Reason.implementationError, 'godwit', circling)
    if (this.#isDenied(local, retain)) {
      const why = `an ACL rule denies its topic to the user ${this.#user}`
      throw this.#keepAsLetter('output-rejected', message, kind !== 'live', why)
    }
    const limit =
      packetBytes > limits.packetBytes ? 'packetBytes' : payload.length > limits.payloadBytes && 'payloadBytes'
    if (limit) throw this.#keepAsLetter('too-large', message, kind !== 'live', `it is larger than limits.${limit}`)
    if (fault !== undefined)
      throw this.#keepAsLetter(fault === tooMany ? 'too-large' : 'output-rejected', message, kind !== 'live', fault)
    const form = imported.formOf(message, kind)
    this.#isLive = kind === 'live'
    if (isRepeated) this.#broker.fleet.births.setDuplicate(form)
    return kind === 'repeated' && !imported.hasCapacityFor(form) ? undefined : form
  }

  /** The name by which ACL rules refer to the bridge. It has no slash, so that it can replace `%u`. */
  get #user(): string {
    return `$bridge:${this.#settings.name}`
  }

  /** An `in` entry counts as an allow rule, so only deny rules apply. */
  #isDenied({ shown }: Topic, retain: boolean): boolean {
    const { permissions, sessions } = this.#broker.parts
    if (this.#rules?.version !== sessions.rulesVersion) {
      const user = this.#user
      const rights = permissions.ofStored({ client: user, username: user, verifiedBy: 'other', remote: '', version: 5 })
      this.#rules = { version: sessions.rulesVersion, rights }
    }
    return this.#rules.rights?.denies(publishActions(retain, false), shown) === true
  }

  /** @returns why they are not accepted. Invalid ones are left out, so that the dead letter can be replayed */
  #readProperties(limits: PropertyLimits): string | undefined {
    const reader = this.#reader
    const { bytes, at, end } = reader
    try {
      checkProperties(reader, PropertyPlace.delivery, limits, this.#properties)
      if (this.#properties.payloadIsText) checkPayloadFormat(bytes.subarray(reader.at, end))
      return undefined
    } catch (error) {
      if (!(error instanceof MqttError)) throw error
      reader.over(bytes, at, end)
      if (error.reason === Reason.quotaExceeded) return this.#readProperties(noPropertyLimits) ?? tooMany
      const length = reader.varint()
      if (length > reader.left) throw error
      reader.at += length
      this.#properties.clear()
      return `${error.message.slice(0, 200)}; it is kept without its properties`
    }
  }

  /** The remote broker has acknowledged the message to its publisher, and does not send it again. */
  #keepAsLetter(loss: 'too-large' | 'output-rejected', message: Message, isCopy: boolean, why: string): MqttError {
    const { name } = this.#settings
    const { memory } = this.#parts
    const error = new MqttError(Reason.implementationError, 'godwit', why)
    const sum = incomingChecksum(message)
    // A retained message comes again with each connection.
    if (isCopy && memory.tooLarge.get(message.topic.name) === sum) return error
    if (message.retain) memory.tooLarge.set(message.topic.name, sum)
    message.origin = { ...noOrigin, client: bridgeClientId(name) }
    this.#broker.fleet.births.withheld(undefined, message.topic)
    this.#broker.parts.deadLetters.add(loss, bufferAddress(name), message, 1, `an incoming message: ${why}`)
    return error
  }

  #submit(message: Message): boolean {
    const { ledger, devices } = this.#broker
    const { notRetained } = ledger
    const result = this.#broker.publishing.submit('bridge', message)
    if (message.retain && !(result instanceof MqttError))
      this.#parts.sync.published(message, ledger.notRetained > notRetained)
    const refusal = result instanceof MqttError ? result : undefined
    if (devices.readsMessages && this.#isLive && refusal === undefined) devices.imported(this.#source, message)
    // A queue that does not exist may never be created, and all other topics would wait for it.
    const isFinal = refusal !== undefined && !refusal.isTemporary
    if (isFinal)
      this.#refuse(message.topic.name, this.#keepAsLetter('output-rejected', message, false, refusal.message))
    this.#whyWaiting = isFinal ? undefined : refusal?.message
    return this.#whyWaiting === undefined
  }

  /** The acknowledgement waits for all records so far: the state of the bridge and its dead letters are not part of the record of the message. */
  #acknowledge(send: AckSender<RemoteBroker>, packetId: number, reason: number): true {
    const { gate, store } = this.#broker.parts
    gate.sendWhenDurable(this.#remote, store.sync(), send, packetId, reason, store.highestDurability)
    return true
  }

  #refuse(topic: string, { message: why }: MqttError): void {
    const atMs = this.#host.clock.now()
    this.#refused++
    if (this.#refusal !== undefined && atMs - this.#refusal.atMs < 1000) return
    this.#refusal = { why, atMs }
    this.#host.log.warn({ topic, why, refused: this.#refused }, 'the bridge rejected an incoming message')
  }
}

/** 0: it is no PUBLISH with QoS 1. */
function qos1IdOf([chunk, start, body]: IncomingFrame): number {
  const at = body + 2 + ((chunk[body]! << 8) | chunk[body + 1]!)
  return (chunk[start]! & 0xf6) === 0x32 ? (chunk[at]! << 8) | chunk[at + 1]! : 0
}
