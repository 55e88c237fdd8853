import { isUtf8 } from 'node:buffer'
import type { IAuthPacket, IConnectPacket, IDisconnectPacket, ISubscribePacket, IUnsubscribePacket } from 'mqtt-packet'
import { asBuffer, copyBytes } from '../base/message/bytes.ts'
import type { PublisherFacts } from '../base/message/origin.ts'
import { producerOffsetProperty, producerOffsetVersion } from '../base/message/producer-offset.ts'
import {
  CheckedProperties,
  checkProperties,
  forwardedProperties,
  PropertyPlace,
  userPropertyPairs,
} from '../base/message/properties.ts'
import { malformed, protocolError, ByteReader } from '../base/message/reader.ts'
import { MqttError, publishReasons, Reason } from '../base/message/reason.ts'
import { retainedEndProperty } from '../base/message/retained-end.ts'
import type { QoS } from '../base/message/topic.ts'
import { PacketChecker, type PacketLimits } from './packet-checker.ts'
import { PacketParser } from './packet-parser.ts'
import { declaresTool, toolProperty } from './tool-declaration.ts'

// CONNECT, SUBSCRIBE, UNSUBSCRIBE, DISCONNECT and AUTH are validated by `PacketChecker`, decoded by mqtt-packet, and converted
// here to the broker's types. PUBLISH and its acknowledgements are read in place: see docs/architecture.md.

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
  /** For a user who is in no file. It is stored only together with `facts`, like `wasDenied`. */
  readonly grant?: WillGrant | undefined
  /** The listener has accepted the client although its will was denied. */
  readonly wasDenied?: boolean | undefined
}

/** What a token, a database or an HTTP service has said about the client of a will. */
export interface WillGrant {
  readonly groups?: readonly string[] | undefined
  /** The actions that its own rules allowed on the topic of the will; undefined: it had no such rules. */
  readonly granted?: number | undefined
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
  /** In the client's order. Absent when there are none. */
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

/** Decodes the packets of all clients. No packet affects how a later one is decoded. */
export class PacketDecoder {
  readonly #limits: PacketLimits
  readonly #reader = new ByteReader()
  readonly #properties = new CheckedProperties()
  readonly #checker: PacketChecker
  readonly #parser = new PacketParser()

  constructor(limits: PacketLimits) {
    this.#limits = limits
    this.#checker = new PacketChecker(limits)
  }

  /**
   * Decodes CONNECT. `frame` is the whole packet; its content starts at `body`. This holds for all methods.
   * @throws MqttError; 0x84 for an unsupported version
   */
  connect(frame: Uint8Array, body: number): ConnectPacket {
    const packet = this.#parser.connect(this.#checker.connect(frame, body))
    const { clientId, password, will, properties = noProperties } = packet
    const { authenticationMethod, authenticationData, requestProblemInformation, userProperties } = properties
    if (authenticationData && authenticationMethod === undefined)
      throw protocolError('MQTT-3.1.2.11.10', 'authentication data without a method')
    const version = packet.protocolVersion!
    const bridge = packet.bridgeMode === true
    const clean = packet.clean!
    return {
      bytes: frame.length,
      version,
      bridge,
      clean,
      keepAliveSeconds: packet.keepalive!,
      clientId,
      username: packet.username,
      password: password && Buffer.from(password),
      will: will && this.#will(will, frame),
      sessionExpirySeconds: version === 5 ? (properties.sessionExpiryInterval ?? 0) : clean ? 0 : Infinity,
      receiveMaximum: properties.receiveMaximum ?? (bridge ? bridgeWindow : 65_535),
      maximumPacketBytes: properties.maximumPacketSize ?? Infinity,
      topicAliasMaximum: properties.topicAliasMaximum ?? 0,
      numbersMessages: lastValue(userProperties?.[producerOffsetProperty]) === producerOffsetVersion,
      asksForRetainedEnd: userProperties?.[retainedEndProperty] !== undefined,
      isTool: userProperties?.[toolProperty] !== undefined || declaresTool(clientId),
      wantsResponseInformation: properties.requestResponseInformation === true,
      wantsProblemInformation: requestProblemInformation !== false,
      asksForProblemInformation: requestProblemInformation === true,
      authenticationMethod,
      authenticationData: authenticationData && Buffer.from(authenticationData),
    }
  }

  #will(will: NonNullable<IConnectPacket['will']>, frame: Uint8Array): WillPacket {
    const { properties } = will
    const payload = will.payload as Buffer
    if (properties?.payloadFormatIndicator) checkPayloadFormat(payload)
    return {
      topic: will.topic,
      payload: copyBytes(payload, 0, payload.length),
      qos: will.qos!,
      retain: will.retain!,
      delaySeconds: properties?.willDelayInterval ?? 0,
      expirySeconds: properties?.messageExpiryInterval ?? -1,
      // mqtt-packet loses the order of user properties, which subscribers must see [MQTT-3.1.3-10].
      properties: properties && forwardedProperties(frame, this.#checker.block),
    }
  }

  /** @param bridge an MQTT 3.x bridge: its subscriptions get the options that a bridge would set in MQTT 5 */
  subscribe(frame: Uint8Array, body: number, version: ProtocolVersion, bridge = false): SubscribePacket {
    this.#checker.subscribe(frame, body, version)
    const { messageId, subscriptions, properties } = this.#parser.parse(frame, version) as ISubscribePacket
    const entries = subscriptions.map(({ topic, qos, nl, rap, rh }): SubscribeEntry => ({
      filter: topic,
      qos,
      noLocal: nl === true || (bridge && !topic.startsWith('$share/')),
      retainAsPublished: rap === true || bridge,
      retainHandling: (rh ?? 0) as 0 | 1 | 2,
    }))
    const packet = { packetId: messageId!, subscriptionId: properties?.subscriptionIdentifier ?? 0, entries }
    // mqtt-packet groups user properties by name, which loses their order.
    return properties?.userProperties
      ? { ...packet, userProperties: userPropertyPairs(frame, this.#checker.block) }
      : packet
  }

  unsubscribe(frame: Uint8Array, body: number, version: ProtocolVersion): UnsubscribePacket {
    this.#checker.unsubscribe(frame, body, version)
    const { messageId, unsubscriptions } = this.#parser.parse(frame, version) as IUnsubscribePacket
    return { packetId: messageId!, filters: unsubscriptions }
  }

  disconnect(frame: Uint8Array, body: number, version: ProtocolVersion): DisconnectPacket {
    this.#checker.disconnect(frame, body, version)
    const { reasonCode, properties } = this.#parser.parse(frame, version) as IDisconnectPacket
    return { reason: reasonCode ?? Reason.success, sessionExpirySeconds: properties?.sessionExpiryInterval }
  }

  auth(frame: Uint8Array, body: number): AuthPacket {
    this.#checker.auth(frame, body)
    const { reasonCode, properties } = this.#parser.parse(frame, 5) as IAuthPacket
    const data = properties?.authenticationData
    return { reason: reasonCode, method: properties?.authenticationMethod, data: data && Buffer.from(data) }
  }

  /** Reads the reason code and properties at `at` of a v5 PUBACK, PUBREC, PUBREL or PUBCOMP. */
  ackReason(bytes: Uint8Array, at: number, end: number, place: AckPlace): number {
    const reader = this.#reader.over(bytes, at, end)
    const reason = reader.u8()
    const { codes, clause } = ackReasons[place]
    if (!codes.includes(reason))
      throw protocolError(clause, `0x${reason.toString(16)} is not a valid reason code for this packet`)
    if (reader.left > 0) this.#check(place)
    if (reader.left > 0) throw malformed(clause, 'unexpected bytes at the end of an acknowledgement')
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

  #check(place: PropertyPlace): CheckedProperties {
    return checkProperties(this.#reader, place, this.#limits, this.#properties)
  }
}

const noProperties: NonNullable<IConnectPacket['properties']> = {}

/**
 * Mosquitto drops QoS 2 messages above its `max_inflight_messages`, which MQTT 3.x cannot announce. This is its
 * default.
 */
const bridgeWindow = 20

/** mqtt-packet returns an array for a repeated user property. */
function lastValue(values: string | string[] | undefined): string | undefined {
  return Array.isArray(values) ? values.at(-1) : values
}

/**
 * The first byte of an MQTT 3.1 packet with the flags that 3.1.1 requires. MQTT 3.1 allows DUP in SUBSCRIBE,
 * UNSUBSCRIBE and PUBREL, and ignores the flags of other packets.
 */
export function withoutUnusedFlags(first: number): number {
  const type = first >> 4
  return (type << 4) | (type === 6 || type === 8 || type === 10 ? 2 : 0)
}

/** @throws MqttError 0x99 when a payload that is marked as text is not UTF-8 (MQTT 5.0, 3.3.2.3.2) */
export function checkPayloadFormat(payload: Uint8Array): void {
  if (!isUtf8(payload))
    throw new MqttError(
      Reason.payloadFormatInvalid,
      'MQTT-3.3.2.3.2',
      'the payload is marked as UTF-8, but is not valid UTF-8',
    )
}

const releaseReasons: readonly number[] = [0x00, 0x92]
export type AckPlace =
  typeof PropertyPlace.puback | typeof PropertyPlace.pubrec | typeof PropertyPlace.pubrel | typeof PropertyPlace.pubcomp
const ackReasons: Record<AckPlace, { codes: readonly number[]; clause: string }> = {
  [PropertyPlace.puback]: { codes: publishReasons, clause: 'MQTT-3.4.2-1' },
  [PropertyPlace.pubrec]: { codes: publishReasons, clause: 'MQTT-3.5.2-1' },
  [PropertyPlace.pubrel]: { codes: releaseReasons, clause: 'MQTT-3.6.2-1' },
  [PropertyPlace.pubcomp]: { codes: releaseReasons, clause: 'MQTT-3.7.2-1' },
}
