import { isUtf8 } from 'node:buffer'
import { type IAuthPacket, type IDisconnectPacket, type ISubscribePacket, type IUnsubscribePacket } from 'mqtt-packet'
import { asBuffer, copyBytes, sameBytes } from '../base/message/bytes.ts'
import type { PublisherFacts } from '../base/message/origin.ts'
import {
  CheckedProperties,
  checkProperties,
  forwardedProperties,
  PropertyPlace,
  type PropertyLimits,
} from '../base/message/properties.ts'
import { malformed, protocolError, ByteReader } from '../base/message/reader.ts'
import { MqttError, publishReasons, Reason } from '../base/message/reason.ts'
import { type ConnectProperties, noConnectProperties, readConnectProperties } from './connect-properties.ts'
import { ReferenceDecoder } from './reference-decoder.ts'
import { parseTopicName, type QoS } from '../base/message/topic.ts'
import { readText } from '../base/message/text.ts'
import { remedies } from '../base/message/remedies.ts'
import { declaresTool } from './tool-declaration.ts'

// Decoding of all packets except PUBLISH. They are checked here where mqtt-packet accepts more than the standard
// allows, then decoded by mqtt-packet. The checks of CONNECT read all its fields, so it needs no second pass.

export type ProtocolVersion = 3 | 4 | 5

export interface WillPacket {
  readonly topic: string
  readonly payload: Uint8Array
  readonly qos: QoS
  readonly retain: boolean
  readonly delaySeconds: number
  /** -1: never expires. */
  readonly expirySeconds: number
  /** Encoded MQTT 5 properties that are forwarded unchanged. */
  readonly properties: Uint8Array | undefined
  /** The broker adds this field to an accepted will. A will from before format 7 has none. */
  readonly left?: WillSource | undefined
}

/** The connection that has left a will. Bans are compared with `remote`, `fingerprint` and `atMs`. */
export interface WillSource {
  readonly remote: string
  readonly atMs: number
  /** Undefined: the will was stored before format 11. */
  readonly facts?: PublisherFacts | undefined
  /** Of its certificate. It is stored only together with `facts`. */
  readonly fingerprint?: string | undefined
}

export interface ConnectPacket {
  /** Size of the whole packet. */
  readonly bytes: number
  readonly version: ProtocolVersion
  /** An MQTT 3.x client that has identified itself as a bridge, as Mosquitto does. */
  readonly bridge: boolean
  readonly clean: boolean
  readonly keepAliveSeconds: number
  readonly clientId: string
  readonly username: string | undefined
  readonly password: Uint8Array | undefined
  readonly will: WillPacket | undefined
  /** Session expiry. MQTT 3.x: 0 with clean session, else Infinity. */
  readonly sessionExpirySeconds: number
  readonly receiveMaximum: number
  /** Infinity: no limit. */
  readonly maximumPacketBytes: number
  readonly topicAliasMaximum: number
  readonly wantsResponseInformation: boolean
  /** A bridge of another godwit: see producer-offset.ts. */
  readonly numbersMessages: boolean
  /** CONNACK is to confirm the marker of retained-end.ts. */
  readonly asksForRetainedEnd: boolean
  /** The client has the declaration of tool-declaration.ts. */
  readonly isTool: boolean
  readonly wantsProblemInformation: boolean
  /** Whether the client has set the option explicitly; it is on by default. */
  readonly asksForProblemInformation: boolean
  readonly authenticationMethod: string | undefined
  readonly authenticationData: Uint8Array | undefined
}

export interface SubscribeEntry {
  readonly filter: string
  readonly qos: QoS
  readonly noLocal: boolean
  readonly retainAsPublished: boolean
  readonly retainHandling: 0 | 1 | 2
}

export interface SubscribePacket {
  readonly packetId: number
  /** 0: none. */
  readonly subscriptionId: number
  readonly entries: readonly SubscribeEntry[]
  /** Absent when there are none. */
  readonly userProperties?: readonly (readonly [name: string, value: string])[]
}

export interface UnsubscribePacket {
  readonly packetId: number
  readonly filters: readonly string[]
}

export interface DisconnectPacket {
  readonly reason: number
  readonly sessionExpirySeconds: number | undefined
}

export interface AuthPacket {
  readonly reason: number
  readonly method: string | undefined
  readonly data: Uint8Array | undefined
}

export interface DecoderLimits extends PropertyLimits {
  /** Most filters in a SUBSCRIBE or UNSUBSCRIBE; at least 1000 are allowed. */
  readonly subscriptionsPerSession: number
}

/** Decodes the packets of all clients. It keeps no state between packets. */
export class PacketDecoder {
  readonly #limits: DecoderLimits
  readonly #reader = new ByteReader()
  readonly #properties = new CheckedProperties()
  readonly #willProperties = new CheckedProperties()
  readonly #reference = new ReferenceDecoder()

  constructor(limits: DecoderLimits) {
    this.#limits = limits
  }

  /**
   * Decodes CONNECT. `frame` is the whole packet; its content starts at `body`. This holds for all methods.
   * @throws MqttError; 0x84 for an unsupported version
   */
  connect(frame: Uint8Array, body: number): ConnectPacket {
    const reader = this.#reader.over(frame, body, frame.length)
    const level = checkProtocol(reader)
    const bridge = (level & bridgeBit) !== 0
    const version = (level & ~bridgeBit) as ProtocolVersion
    const flags = reader.u8()
    checkConnectFlags(flags, version)
    // MQTT 3.1 does not use the low bits of the first byte and of the connect flags, and some clients set them.
    if (version !== 3 && frame[0] !== 0x10) throw malformed('MQTT-2.1.3-1', 'bad flags in CONNECT')
    const clean = (flags & 0x02) !== 0
    const keepAliveSeconds = reader.u16()
    const requested = version === 5 ? this.#connectProperties() : noConnectProperties
    const clientId = reader.text()
    const will = flags & 0x04 ? this.#will(flags, version) : undefined
    // In MQTT 3.1, user name and password may be missing although their flags are set. The remaining length decides.
    const username = flags & 0x80 && (version !== 3 || reader.left > 0) ? reader.text() : undefined
    const password = flags & 0x40 && (version !== 3 || reader.left > 0) ? Buffer.from(reader.binary()) : undefined
    if (reader.left > 0) throw malformed('MQTT-3.1.4-1', 'bytes are left behind the last field of CONNECT')
    if (requested.authenticationData && requested.authenticationMethod === undefined)
      throw protocolError('MQTT-3.1.2.11.10', 'authentication data without a method')
    if (will && this.#willProperties.payloadIsText) checkPayloadFormat(will.payload)
    return {
      bytes: frame.length,
      version,
      bridge,
      clean,
      keepAliveSeconds,
      clientId,
      username,
      password,
      will,
      sessionExpirySeconds: version === 5 ? (requested.sessionExpirySeconds ?? 0) : clean ? 0 : Infinity,
      receiveMaximum: requested.receiveMaximum ?? (bridge ? bridgeWindow : 65_535),
      maximumPacketBytes: requested.maximumPacketBytes ?? Infinity,
      topicAliasMaximum: requested.topicAliasMaximum ?? 0,
      numbersMessages: requested.numbersMessages,
      asksForRetainedEnd: requested.asksForRetainedEnd,
      isTool: requested.isTool || declaresTool(clientId),
      wantsResponseInformation: requested.wantsResponseInformation === true,
      wantsProblemInformation: requested.wantsProblemInformation !== false,
      asksForProblemInformation: requested.wantsProblemInformation === true,
      authenticationMethod: requested.authenticationMethod,
      authenticationData: requested.authenticationData,
    }
  }

  #connectProperties(): ConnectProperties {
    const reader = this.#reader
    const { bytes, end: packetEnd } = reader
    const { start, end } = this.#check(PropertyPlace.connect)
    const properties = readConnectProperties(reader.over(bytes, start, end))
    reader.over(bytes, end, packetEnd)
    return properties
  }

  /** @param flags the connect flags */
  #will(flags: number, version: ProtocolVersion): WillPacket {
    const reader = this.#reader
    const properties = this.#willProperties
    properties.clear()
    if (version === 5) checkProperties(reader, PropertyPlace.will, this.#limits, properties)
    const topic = reader.topic()
    parseTopicName(topic)
    const payloadStart = reader.skipPrefixed()
    return {
      topic,
      payload: copyBytes(reader.bytes, payloadStart, reader.at),
      qos: ((flags >> 3) & 3) as QoS,
      retain: (flags & 0x20) !== 0,
      delaySeconds: properties.willDelaySeconds,
      expirySeconds: properties.messageExpirySeconds,
      properties: forwardedProperties(reader.bytes, properties),
    }
  }

  /**
   * Decodes SUBSCRIBE. Filters are checked later, as each invalid one gets its own reason code in SUBACK.
   * @param bridge an MQTT 3.x bridge: its subscriptions get the options that a bridge would set in MQTT 5
   */
  subscribe(frame: Uint8Array, body: number, version: ProtocolVersion, bridge = false): SubscribePacket {
    const reader = this.#reader.over(frame, body, frame.length)
    const packetId = readPacketId(reader)
    const block = version === 5 ? this.#check(PropertyPlace.subscribe) : undefined
    if (reader.left === 0) throw protocolError('MQTT-3.8.3-2', 'SUBSCRIBE without a topic filter')
    const entries: SubscribeEntry[] = []
    while (reader.left > 0) {
      this.#checkFilters(entries.length + 1)
      const filter = reader.topic()
      const options = reader.u8()
      if ((options & 3) === 3) throw malformed('MQTT-3.8.3-5', 'subscription QoS 3')
      if (options & (version === 5 ? 0xc0 : 0xfc)) throw malformed('MQTT-3.8.3-5', 'reserved subscription options')
      if ((options & 0x30) === 0x30) throw protocolError('MQTT-3.8.3.1', 'retain handling 3')
      if (options & 4 && filter.startsWith('$share/'))
        throw protocolError('MQTT-3.8.3-4', 'no local on a shared subscription')
      entries.push({
        filter,
        qos: (options & 3) as QoS,
        noLocal: (options & 4) !== 0 || (bridge && !filter.startsWith('$share/')),
        retainAsPublished: (options & 8) !== 0 || bridge,
        retainHandling: (options >> 4) as 0 | 1 | 2,
      })
    }
    if (block === undefined || block.start === block.end) return { packetId, subscriptionId: 0, entries }
    const { properties } = this.#reference.decode(frame, version) as ISubscribePacket
    const userProperties = Object.entries(properties?.userProperties ?? {}).flatMap(([name, values]) =>
      [values].flat().map((value) => [name, value] as const),
    )
    const subscriptionId = properties?.subscriptionIdentifier ?? 0
    return { packetId, subscriptionId, entries, ...(userProperties.length > 0 && { userProperties }) }
  }

  unsubscribe(frame: Uint8Array, body: number, version: ProtocolVersion): UnsubscribePacket {
    const reader = this.#reader.over(frame, body, frame.length)
    readPacketId(reader)
    if (version === 5) this.#check(PropertyPlace.unsubscribe)
    if (reader.left === 0) throw protocolError('MQTT-3.10.3-2', 'UNSUBSCRIBE without a topic filter')
    for (let filters = 1; reader.left > 0; filters++) {
      this.#checkFilters(filters)
      reader.topic()
    }
    const packet = this.#reference.decode(frame, version) as IUnsubscribePacket
    return { packetId: packet.messageId!, filters: packet.unsubscriptions }
  }

  disconnect(frame: Uint8Array, body: number, version: ProtocolVersion): DisconnectPacket {
    const reader = this.#reader.over(frame, body, frame.length)
    if (version !== 5 && reader.left > 0) throw malformed('MQTT-3.14.1-1', 'DISCONNECT with content')
    if (reader.left === 0) return { reason: Reason.success, sessionExpirySeconds: undefined }
    const reason = reader.u8()
    if (!clientDisconnectReasons.includes(reason))
      throw protocolError('MQTT-3.14.2-1', `a client may not disconnect with 0x${reason.toString(16)}`)
    if (reader.left > 0) this.#check(PropertyPlace.disconnect)
    if (reader.left > 0) throw malformed('MQTT-3.14.2', 'bytes are left behind DISCONNECT')
    const packet = this.#reference.decode(frame, version) as IDisconnectPacket
    return { reason, sessionExpirySeconds: packet.properties?.sessionExpiryInterval }
  }

  auth(frame: Uint8Array, body: number): AuthPacket {
    const reader = this.#reader.over(frame, body, frame.length)
    const reason = reader.left === 0 ? Reason.success : reader.u8()
    if (reason !== Reason.continueAuthentication && reason !== Reason.reauthenticate)
      throw protocolError('MQTT-3.15.2-1', `a client may not send AUTH with 0x${reason.toString(16)}`)
    if (reader.left > 0) this.#check(PropertyPlace.auth)
    if (reader.left > 0) throw malformed('MQTT-3.15.2', 'bytes are left behind AUTH')
    const packet = this.#reference.decode(frame, 5) as IAuthPacket
    const data = packet.properties?.authenticationData
    return { reason, method: packet.properties?.authenticationMethod, data: data && Buffer.from(data) }
  }

  /** Reads the reason code and properties at `at` of a v5 PUBACK, PUBREC, PUBREL or PUBCOMP. */
  ackReason(bytes: Uint8Array, at: number, end: number, place: AckPlace): number {
    const reader = this.#reader.over(bytes, at, end)
    const reason = reader.u8()
    const { codes, clause } = ackReasons[place]
    if (!codes.includes(reason)) throw protocolError(clause, `0x${reason.toString(16)} is no reason of this packet`)
    if (reader.left > 0) this.#check(place)
    if (reader.left > 0) throw malformed(clause, 'bytes are left behind an acknowledgement')
    return reason
  }

  /** The Reason String of an acknowledgement that `ackReason` has accepted. It may have control characters. */
  ackReasonString(bytes: Uint8Array, at: number, end: number, place: AckPlace): string | undefined {
    const reader = this.#reader.over(bytes, at + 1, end)
    const textAt = reader.left > 0 ? this.#check(place).reasonStringAt : 0
    return textAt === 0 ? undefined : asBuffer(reader.over(bytes, textAt, end).binary()).toString()
  }

  /** Checks the properties of a PUBLISH. Their end is in `end` of the result, which is valid until the next call. */
  publishProperties(bytes: Uint8Array, at: number, end: number): CheckedProperties {
    this.#reader.over(bytes, at, end)
    return this.#check(PropertyPlace.publish)
  }

  // A packet within the size limit could have millions of filters, which are all decoded at once.
  #checkFilters(count: number): void {
    const maxFilters = Math.min(Math.max(1000, this.#limits.subscriptionsPerSession), 50_000)
    if (count > maxFilters)
      throw new MqttError(Reason.quotaExceeded, 'MQTT-3.8.3', `a packet may name ${maxFilters} topic filters at most`, {
        remedy: remedies.subscriptions,
      })
  }

  #check(place: PropertyPlace): CheckedProperties {
    return checkProperties(this.#reader, place, this.#limits, this.#properties)
  }
}

/** Mosquitto sets this bit in the protocol version of a 3.x bridge. */
const bridgeBit = 0x80

/**
 * Mosquitto drops QoS 2 messages above its `max_inflight_messages`, which MQTT 3.x cannot announce. This is its
 * default.
 */
const bridgeWindow = 20

/** @returns the protocol version, including the bridge bit */
function checkProtocol(reader: ByteReader): number {
  const start = reader.skipPrefixed()
  // Decoding a text takes longer than comparing four bytes.
  const name = sameBytes(protocolName, reader.bytes, start, reader.at)
    ? 'MQTT'
    : readText(reader.bytes, start, reader.at)
  const level = reader.u8()
  const version = level & ~bridgeBit
  if (name === 'MQTT' ? version === 4 || level === 5 : name === 'MQIsdp' && version === 3) return level
  if (name !== 'MQTT' && name !== 'MQIsdp')
    throw malformed('MQTT-3.1.2-1', `the protocol name is "${name}": ${protocols}`)
  throw new MqttError(
    Reason.unsupportedProtocolVersion,
    'MQTT-3.1.2-2',
    `the protocol name is ${name} and the level ${level}: ${protocols}`,
  )
}

const protocolName = Buffer.from('MQTT')
const protocols = 'MQTT 3.1 has the name MQIsdp and level 3, MQTT 3.1.1 has MQTT and 4, MQTT 5.0 has MQTT and 5'

function checkConnectFlags(flags: number, version: ProtocolVersion): void {
  if (flags & 0x01 && version !== 3) throw malformed('MQTT-3.1.2-3', 'the reserved connect flag is set')
  const willQos = (flags >> 3) & 3
  if (willQos === 3) throw malformed('MQTT-3.1.2-12', 'will QoS 3')
  if (!(flags & 0x04)) {
    if (willQos !== 0) throw malformed('MQTT-3.1.2-11', 'a will QoS without a will')
    if (flags & 0x20) throw malformed('MQTT-3.1.2-13', 'will retain without a will')
  }
  if (version !== 5 && (flags & 0xc0) === 0x40) throw malformed('MQTT-3.1.2-22', 'a password without a user name')
}

/**
 * The first byte of an MQTT 3.1 packet with the flags that 3.1.1 requires. MQTT 3.1 allows DUP in SUBSCRIBE,
 * UNSUBSCRIBE and PUBREL, and ignores the flags of other packets.
 */
export function withoutUnusedFlags(first: number): number {
  const type = first >> 4
  return (type << 4) | (type === 6 || type === 8 || type === 10 ? 2 : 0)
}

function readPacketId(reader: ByteReader): number {
  const packetId = reader.u16()
  if (packetId === 0) throw protocolError('MQTT-2.2.1-3', 'packet id 0')
  return packetId
}

/** @throws MqttError 0x99 when a payload that is marked as text is not UTF-8 (MQTT 5.0, 3.3.2.3.2) */
export function checkPayloadFormat(payload: Uint8Array): void {
  if (!isUtf8(payload))
    throw new MqttError(Reason.payloadFormatInvalid, 'MQTT-3.3.2.3.2', 'the payload is not the UTF-8 that it claims')
}

const clientDisconnectReasons: readonly number[] = [
  0x00, 0x04, 0x80, 0x81, 0x82, 0x83, 0x90, 0x93, 0x94, 0x95, 0x96, 0x97, 0x98, 0x99,
]

const releaseReasons: readonly number[] = [0x00, 0x92]
export type AckPlace =
  typeof PropertyPlace.puback | typeof PropertyPlace.pubrec | typeof PropertyPlace.pubrel | typeof PropertyPlace.pubcomp
const ackReasons: Record<AckPlace, { codes: readonly number[]; clause: string }> = {
  [PropertyPlace.puback]: { codes: publishReasons, clause: 'MQTT-3.4.2-1' },
  [PropertyPlace.pubrec]: { codes: publishReasons, clause: 'MQTT-3.5.2-1' },
  [PropertyPlace.pubrel]: { codes: releaseReasons, clause: 'MQTT-3.6.2-1' },
  [PropertyPlace.pubcomp]: { codes: releaseReasons, clause: 'MQTT-3.7.2-1' },
}
