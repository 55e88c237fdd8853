import mqttPacket, { type ISubackPacket, type Packet } from 'mqtt-packet'
import type { Clock, ByteStream } from '../base/host.ts'
import { varintLength, writeVarint } from '../base/message/bytes.ts'
import { Message } from '../base/message/message.ts'
import type { ExpectedTopics } from './rewriting.ts'
import { SendBuffer } from './send-buffer.ts'
import type { SendTurn } from './send-turn.ts'
import type { ConnectPacket, ProtocolVersion } from './packets.ts'
import { maxUncountedTopicBytes } from './topic-aliases.ts'
import { Reason } from '../base/message/reason.ts'
import { asPropertyText } from '../base/message/text.ts'
import type { QoS, Topic } from '../base/message/topic.ts'

mqttPacket.writeToStream.cacheNumbers = false

/** More than any packet can have. Unlike Infinity, a small integer needs no memory of its own. */
const noPacketLimit = 2 ** 30

/** Decides which clients get control characters and non-characters intact. `client` is the `listener` of a sender. */
export interface TextGuard {
  /** The message as this client gets it, with the same size. @param packetId 0 for QoS 0 */
  adapt(client: unknown, message: Message, dup: boolean, packetId: number): Message
  /** Whether encoded packets may be sent to this client without `adapt`. */
  allowsUnchecked(client: unknown): boolean
}

interface SentAliases {
  readonly maximum: number
  /** Characters that the topics of further aliases may have. Their memory counts in no limit. */
  space: number
  byTopic: Map<string, number> | undefined
}

/**
 * Encodes packets for one client, according to its version, maximum packet size and topic alias maximum. It extends
 * `SendBuffer` and does not own one, as one more object would cost each delivery one more cache line.
 */
export class PacketSender extends SendBuffer {
  textGuard: TextGuard | undefined = undefined
  /** Undefined: none of the client's subscriptions was rewritten. */
  expectedTopics: ExpectedTopics | undefined = undefined
  readonly #clock: Clock
  #version: ProtocolVersion = 4
  /** Whether acknowledgements may have reason strings and user properties. */
  sendsReasonStrings = true
  /** The client has set Request Problem Information explicitly: acknowledgements then name the durability, and an unknown packet id. */
  #sendsDetails = false
  #maximumPacketBytes = noPacketLimit
  /** Undefined: the client gets no topic aliases. */
  #aliases: SentAliases | undefined = undefined

  constructor(stream: ByteStream, turn: SendTurn, limitBytes: number, clock: Clock) {
    super(stream, turn, limitBytes)
    this.#clock = clock
  }

  /** Sets the version before CONNECT is decoded, so that a refusal can be sent. */
  setVersion(version: ProtocolVersion): void {
    this.#version = version
  }

  /** Applies the options of CONNECT. `aliases`: our own limit for topic aliases. */
  configure(packet: ConnectPacket, aliases: number): void {
    this.#version = packet.version
    this.sendsReasonStrings = packet.wantsProblemInformation
    this.#sendsDetails = packet.asksForProblemInformation
    this.#maximumPacketBytes = Math.min(packet.maximumPacketBytes, noPacketLimit) | 0
    const maximum = Math.min(packet.topicAliasMaximum, aliases)
    if (maximum > 0) this.#aliases = { maximum, space: maxUncountedTopicBytes + 80 * aliases, byTopic: undefined }
  }

  /**
   * Sends a PUBLISH.
   * @param packetId 0 for QoS 0
   * @returns false when it exceeds the client's maximum packet size [MQTT-3.1.2-25] and was not sent
   */
  send(
    message: Message,
    qos: QoS,
    retain: boolean,
    dup: boolean,
    packetId: number,
    subscriptionIds: readonly number[] | undefined,
  ): boolean {
    if (subscriptionIds !== undefined && subscriptionIds.length > 1) {
      if (!this.fits(message, qos, subscriptionIds)) return false
      subscriptionIds = this.#sendFurtherIds(message, retain, subscriptionIds)
    }
    if (this.expectedTopics !== undefined) message = this.#asExpected(message, retain, subscriptionIds)
    if (message.properties !== undefined || message.topic.hasDisallowedText)
      message = this.#guarded(message, dup, packetId)
    const v5 = this.#version === 5
    if (
      message.frameStart >= 0 &&
      message.qos === qos &&
      v5 === (message.frameVersion === 5) &&
      !retain &&
      !dup &&
      subscriptionIds === undefined &&
      this.#aliases === undefined
    ) {
      if (message.frameEnd - message.frameStart > this.#maximumPacketBytes) return false
      if (qos === 0) this.forward(message)
      else this.forwardAs(message, packetId)
      return true
    }
    return this.#encode(message, 0x30 | (dup ? 8 : 0) | (qos << 1) | (retain ? 1 : 0), packetId, subscriptionIds)
  }

  /**
   * A client can expect one message under several topics, but it has only one packet id. The further copies are sent first, with
   * QoS 0, so that the acknowledgement confirms them too, and a redelivery repeats them.
   */
  #asExpected(message: Message, retain: boolean, subscriptionIds: readonly number[] | undefined): Message {
    const topics = this.expectedTopics!.of(message.topic)
    for (let at = 1; at < topics.length; at++)
      this.#encode(this.#guarded(under(topics[at]!, message), false, 0), retain ? 0x31 : 0x30, 0, subscriptionIds)
    return under(topics[0]!, message)
  }

  /**
   * A command, or a message that was imported or that 0.9.0 has queued, has one packet id for several subscription ids. Node-RED
   * would discard it, so the further ids get copies as in `#asExpected`.
   * @returns the id that is left
   */
  #sendFurtherIds(message: Message, retain: boolean, subscriptionIds: readonly number[]): number[] {
    const further = [...new Set(subscriptionIds)]
    const last = further.splice(-1)
    for (const id of further) this.send(message, 0, retain, false, 0, [id])
    return last
  }

  #guarded(message: Message, dup: boolean, packetId: number): Message {
    const { textGuard, listener } = this
    return textGuard === undefined || listener === undefined
      ? message
      : textGuard.adapt(listener, message, dup, packetId)
  }

  /** A separate method, so that V8 can inline `send`. */
  #encode(message: Message, header: number, packetId: number, subscriptionIds: readonly number[] | undefined): boolean {
    if (this.#version !== 5) {
      this.publish(message, header, packetId, -1, 0, -1, undefined)
      return true
    }
    const expirySeconds = message.expiresAtMs === Infinity ? -1 : message.expirySecondsLeft(this.#clock.now())
    let properties = (expirySeconds >= 0 ? 5 : 0) + (message.properties?.length ?? 0)
    if (subscriptionIds) for (const id of subscriptionIds) properties += 1 + varintLength(id)
    const content = 2 + message.topic.wire.length + (packetId ? 2 : 0) + message.payloadLength
    if (this.#packetBytes(content, properties) > this.#maximumPacketBytes) return false
    // No alias is set if that would make the packet too large.
    const aliased =
      this.#aliases !== undefined && this.#packetBytes(content, properties + 3) <= this.#maximumPacketBytes
    const alias = aliased ? this.#alias(message.topic) : 0
    if (alias !== 0) properties += 3
    this.publish(message, header, packetId, properties, alias, expirySeconds, subscriptionIds)
    return true
  }

  /** Infinity: no limit. */
  get maximumPacketBytes(): number {
    return this.#maximumPacketBytes === noPacketLimit ? Infinity : this.#maximumPacketBytes
  }

  /** Whether `send` would accept the message. */
  fits(message: Message, qos: QoS, subscriptionIds: readonly number[] | undefined): boolean {
    let properties = (message.expiresAtMs === Infinity ? 0 : 5) + (message.properties?.length ?? 0)
    for (const id of subscriptionIds ?? []) properties += 1 + varintLength(id)
    const topic = this.expectedTopics?.of(message.topic)[0] ?? message.topic
    const content = 2 + topic.wire.length + (qos > 0 ? 2 : 0) + message.payloadLength
    return this.#packetBytes(content, properties) <= this.#maximumPacketBytes
  }

  #packetBytes(content: number, properties: number): number {
    const remaining = content + varintLength(properties) + properties
    return 1 + varintLength(remaining) + remaining
  }

  /** The alias of a topic: negative when this PUBLISH must set it, 0 when it gets none. */
  #alias({ name }: Topic): number {
    const aliases = this.#aliases!
    const byTopic = (aliases.byTopic ??= new Map<string, number>())
    const alias = byTopic.get(name)
    if (alias !== undefined) return alias
    if (byTopic.size >= aliases.maximum || name.length > Math.min(maxUncountedTopicBytes, aliases.space)) return 0
    aliases.space -= name.length
    byTopic.set(name, byTopic.size + 1)
    return -byTopic.size
  }

  pubrel(packetId: number, reason: number = Reason.success): void {
    this.ack(0x62, packetId, reason)
  }

  /**
   * Sends PUBACK (0x40), PUBREC (0x50), PUBREL (0x62) or PUBCOMP (0x70). `why` (a reason string) and `durability` are
   * only sent if the client has asked for them.
   */
  ack(first: 0x40 | 0x50 | 0x62 | 0x70, packetId: number, reason: number, why?: string, durability?: string): void {
    if (reason === 0 && !this.#sendsDetails) this.shortPacket(first, packetId)
    else this.#explainedAck(first, packetId, reason, why, durability)
  }

  /** A separate method, so that V8 can inline `ack`. */
  #explainedAck(
    first: keyof typeof ackNames,
    packetId: number,
    reason: number,
    why?: string,
    durability?: string,
  ): void {
    if (this.#sendsDetails && durability !== undefined) {
      const properties = { userProperties: { durability } }
      const packet = { cmd: ackNames[first], messageId: packetId, reasonCode: reason, properties } as Packet
      if (this.packet(packet)) return
    }
    if (reason === 0 || this.#version !== 5) return this.shortPacket(first, packetId)
    // A client repeats PUBREL if it has missed PUBCOMP. At "packet id not found", mqtt.js reports the delivered message as failed.
    if (first === 0x70 && !this.#sendsDetails) return this.shortPacket(first, packetId)
    if (why === undefined || !this.sendsReasonStrings)
      return this.frame(Uint8Array.of(first, 3, packetId >> 8, packetId & 0xff, reason))
    this.packet({ cmd: ackNames[first], messageId: packetId, reasonCode: reason, properties: { reasonString: why } })
  }

  /**
   * Sends any other packet, encoded by mqtt-packet. The reason string is left out if the client does not want it
   * [MQTT-3.1.2-29] or it does not fit [MQTT-3.2.2-19].
   * @returns false when the packet exceeds the client's maximum packet size and was not sent
   */
  packet(packet: Packet): boolean {
    const options = { protocolVersion: this.#version }
    const { properties } = packet as { properties?: { reasonString?: string } }
    if (properties?.reasonString !== undefined) {
      if (this.sendsReasonStrings || packet.cmd === 'connack' || packet.cmd === 'disconnect') {
        properties.reasonString = asPropertyText(properties.reasonString)
        const frame = mqttPacket.generate(packet, options)
        if (frame.length <= this.#maximumPacketBytes) {
          this.frame(frame)
          return true
        }
      }
      delete properties.reasonString
    }
    const isPlainSuback = packet.cmd === 'suback' && properties === undefined
    const frame = isPlainSuback ? encodeSuback(packet, this.#version) : mqttPacket.generate(packet, options)
    if (frame.length > this.#maximumPacketBytes) return false
    this.frame(frame)
    return true
  }
}

function under(topic: Topic, message: Message): Message {
  if (topic === message.topic) return message
  const { qos, retain, source, payloadStart, payloadEnd, properties, expiresAtMs } = message
  return new Message(topic, qos, retain, source, payloadStart, payloadEnd, properties, expiresAtMs)
}

/** A SUBACK without properties. Most devices get one in each connection, and mqtt-packet would create several buffers for it. */
function encodeSuback({ messageId = 0, granted }: ISubackPacket, version: ProtocolVersion): Uint8Array {
  // In MQTT 5, a zero for the length of the properties follows the packet id.
  const remaining = (version === 5 ? 3 : 2) + granted.length
  const frame = Buffer.alloc(1 + varintLength(remaining) + remaining)
  frame[0] = 0x90
  frame.writeUInt16BE(messageId, writeVarint(frame, 1, remaining))
  frame.set(granted as number[], frame.length - granted.length)
  return frame
}

const ackNames = { 0x40: 'puback', 0x50: 'pubrec', 0x62: 'pubrel', 0x70: 'pubcomp' } as const
