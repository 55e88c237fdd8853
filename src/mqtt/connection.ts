import type { IConnackPacket, Packet } from 'mqtt-packet'
import type { Bytes, Clock, Log, ByteStream, StreamEvents } from '../base/host.ts'
import { sameBytes, varintLength } from '../base/message/bytes.ts'
import { ConnectionBase } from './connection-base.ts'
import type { ConnectionEvents } from './connection-events.ts'
import { handleAuth, handleControlPacket } from './control-packets.ts'
import { bodyOfSinglePacket, FrameDecoder } from './frame-decoder.ts'
import { Message } from '../base/message/message.ts'
import type { SendTurn } from './send-turn.ts'
import type { SendBuffer } from './send-buffer.ts'
import type { Pace } from '../base/util/pace.ts'
import { checkPayloadFormat, type PacketDecoder, type ProtocolVersion } from './packets.ts'
import { forwardedProperties } from '../base/message/properties.ts'
import { malformed, protocolError } from '../base/message/reader.ts'
import { ProducerState } from '../base/message/producer-offset.ts'
import {
  asError,
  disconnectReasons,
  MqttError,
  Reason,
  reasonName,
  allowedReason,
  type Refusal,
} from '../base/message/reason.ts'
import { maxUncountedTopicBytes, TopicAliases } from './topic-aliases.ts'
import type { Rewriter } from './rewriting.ts'
import { PacketSender } from './sender.ts'
import { unsupportedBy } from './listener-rules.ts'
import { isTls, wrongProtocol } from './wrong-protocol.ts'
import type { QoS, Topic, TopicTable } from '../base/message/topic.ts'
import { ClosedByBroker, type CloseOptions } from './closed-by-broker.ts'
import { isPlainDeparture, omitsConnack, refusingConnack, type TemporaryRefusals } from './refused-connect.ts'
import { answerTooLarge, packetTooLarge, withPacketFacts } from './refused-packet.ts'

/** Services that all connections of a broker share. */
export interface ConnectionContext<S> {
  readonly events: ConnectionEvents<S>
  readonly decoder: PacketDecoder
  readonly topics: TopicTable
  readonly turn: SendTurn
  readonly pace: Pace
  readonly clock: Clock
  readonly log: Log
  /** Default: creates a `PacketSender`. */
  readonly createSender?:
    ((client: Connection<S>, ...options: ConstructorParameters<typeof PacketSender>) => PacketSender) | undefined
  /** A reload replaces it. */
  temporaryRefusals: TemporaryRefusals
  /** A reload replaces the limits. A connection keeps the limits that it began with, as CONNACK has told them to the client. */
  limits: {
    readonly packetBytes: number
    readonly packetBytesBeforeConnect: number
    readonly topicAliases: number
    readonly unsentBytes: number
  }
}

/** Why the packets of a connection wait. It exists only while they do, so an idle connection needs no memory for it. */
class ReadPause {
  /** Calls of `hold` without their `release`. */
  holds = 0
  /** One of the holds lasts until the client reads its answers. */
  isOutputFull = false
  isStreamPaused = false
  /** Why the stream has ended, while packets that arrived before are still to be handled. */
  end: Error | undefined = undefined
}

/**
 * The server's side of one MQTT connection. It decodes packets and passes them to `ConnectionEvents`, and sends packets
 * to the client. It owns the state that ends with the network connection, such as topic aliases. The session belongs to
 * the broker. It does not use the holds of `StreamClient`, which take memory also while a connection is idle.
 */
export class Connection<S> extends ConnectionBase<S> implements StreamEvents {
  readonly sender: PacketSender
  version: ProtocolVersion = 4
  /** An MQTT 3.x client that has identified itself as a bridge of another broker. */
  bridge = false
  /** The client has declared that it is a tool of godwit, and no device. */
  isTool = false
  /** No Local does not apply to the retained messages of its subscriptions. */
  getsOwnRetained = false
  /** Undefined: the client does not number its messages. */
  producer: ProducerState | undefined = undefined
  /** Undefined: no `rewrite` rule applies to the client. */
  rewriter: Rewriter | undefined = undefined
  keepAliveSeconds = 0
  /** The client has asked for a new session. */
  cleanStart = false
  /** Sequence number of the client's CONNECT among all connections. */
  connectNumber = 0
  readonly #context: ConnectionContext<S>
  /** The decoder exists only while received data is kept, or a chunk with several packets is handled. */
  #frames: FrameDecoder | undefined = undefined
  readonly #limits: ConnectionContext<S>['limits']
  #unacked = 0
  #pause: ReadPause | undefined = undefined
  /** While a packet is handled, this is its time of arrival. The initial value makes V8 update the number in place. */
  #lastSeenMs = Number.NaN
  #lastTopic: Topic | undefined = undefined
  /** The name of `#lastTopic` as the client writes it. */
  #lastTopicBytes: Uint8Array = noBytes
  #topicAliases: TopicAliases | undefined = undefined

  constructor(stream: ByteStream, context: ConnectionContext<S>) {
    super()
    this.#context = context
    this.#limits = context.limits
    const { turn, clock, createSender } = context
    const { unsentBytes } = this.#limits
    this.sender =
      createSender?.(this, stream, turn, unsentBytes, clock) ?? new PacketSender(stream, turn, unsentBytes, clock)
    this.sender.listener = this
    this.#lastSeenMs = clock.now()
  }

  get output(): SendBuffer {
    return this.sender
  }

  /** Whether the client's packets wait for the broker. */
  get isHeld(): boolean {
    return this.#pause !== undefined && this.#pause.holds > 0
  }

  /** Whether a restart never causes a CONNACK with an error for this client. */
  get waitsOutRestarts(): boolean {
    return omitsConnack(this.#context.temporaryRefusals, this, true)
  }

  /** Monotonic milliseconds from which the keep alive counts. A held connection counts as active. */
  get lastSeenMs(): number {
    return this.isHeld ? this.#context.clock.now() : this.#lastSeenMs
  }

  /** Received bytes that were not handled, because a packet is incomplete or the connection is held. */
  get unreadBytes(): number {
    return this.#frames?.keptBytes ?? 0
  }

  get inputBytes(): number {
    return (this.#frames?.partialBytes ?? 0) + (this.#topicAliases?.bytes ?? 0)
  }

  /** All bytes that wait in the connection, in both directions. */
  get heldBytes(): number {
    return this.output.waitingBytes + this.unreadBytes
  }

  /** Whether the stream has ended. Packets that arrived before may still be handled. */
  get ended(): boolean {
    return this.#pause?.end !== undefined
  }

  /**
   * Handles a chunk from the stream. Errors of the client close the connection with a reason code; nothing is thrown.
   */
  data(chunk: Bytes): void {
    if (this.state === 'closed') return
    this.output.traffic.bytesIn += chunk.length
    if (this.output.waitingBytes > 2 * this.output.limitBytes) this.#stopReading()
    // The stream is paused only when more data arrives during a hold: most holds are shorter.
    const pause = this.#pause
    if (pause !== undefined && pause.holds > 0 && !pause.isStreamPaused)
      this.sender.stream.pause((pause.isStreamPaused = true))
    try {
      // Most devices send one packet at a time, which needs no decoder.
      const body = this.#frames === undefined && !this.isHeld ? bodyOfSinglePacket(chunk) : 0
      if (body === 0) return this.#decode(chunk)
      this.#lastSeenMs = this.#context.clock.now()
      this.checkHeader(chunk[0]!, chunk.length - body, chunk, body)
      this.frame(chunk, 0, body, chunk.length)
    } catch (error) {
      this.fail(asError(error))
    }
  }

  freeSpace(): Bytes | undefined {
    return this.#frames?.freeSpace()
  }

  #decode(chunk: Bytes): void {
    const { clock, turn } = this.#context
    const frames = (this.#frames ??= new FrameDecoder(this, turn.input, turn.input.maxBytes))
    if (this.isHeld) frames.hold()
    const seenMs = this.#lastSeenMs
    this.#lastSeenMs = clock.now()
    // Each byte of an incomplete packet adds a millisecond to the keep alive: enough for a slow link, but not for single bytes.
    if (!frames.receive(chunk)) this.#lastSeenMs = Math.min(this.#lastSeenMs, seenMs + chunk.length)
    if (frames.isEmpty) this.#frames = undefined
    else this.#limitInput()
  }

  /** Keeps the input of all clients within its limit, which may close this connection. */
  #limitInput(): void {
    const { input } = this.#context.turn
    if (input.bytes > input.maxBytes && this.inputBytes >= minLimitedInputBytes) input.makeSpace()
  }

  closed(error?: Error): void {
    this.output.close()
    const ended = error ?? closedWithoutDisconnect
    if (!this.isHeld && this.state !== 'closed' && this.#context.pace.endMustWait(this)) this.hold()
    // Packets that arrived before the end are still handled; one may be a DISCONNECT.
    const pause = this.#pause
    if (pause === undefined || pause.holds === 0) return this.#streamEnded(ended)
    pause.end = ended
    this.endedWhileHeld?.()
    // The output will not drain any more, so nothing else would end this hold.
    this.#continueReading()
  }

  /**
   * Stops handling packets until `release`, for example while the broker authenticates the client. Received data is
   * kept in order.
   */
  hold(): void {
    this.#hold()
  }

  #hold(): ReadPause {
    const pause = (this.#pause ??= new ReadPause())
    if (pause.holds++ === 0) this.#frames?.hold()
    return pause
  }

  /** Stops reading from a client that does not read its answers. Deliveries have limits of their own. */
  #stopReading(): void {
    if (this.#pause?.isOutputFull === true || this.output.answerBytes * 16 < this.output.limitBytes) return
    this.#hold().isOutputFull = true
  }

  #continueReading(): void {
    if (this.#pause?.isOutputFull !== true) return
    this.#pause.isOutputFull = false
    this.release()
  }

  /** `SendBuffer` calls this when the socket has taken most of the data. */
  drained(): void {
    this.sender.answerBytes = 0
    this.#continueReading()
    this.#context.events.drained(this)
  }

  /** Ends one `hold`. */
  release(): void {
    const pause = this.#pause
    if (pause === undefined || --pause.holds > 0 || this.state === 'closed') return
    // Packets that were held count as received now, for the keep alive and the message expiry [MQTT-3.3.2-5].
    this.#lastSeenMs = this.#context.clock.now()
    try {
      this.#frames?.release()
    } catch (error) {
      this.fail(asError(error))
    }
    // The packets may have held the connection again, and may also have released it.
    if (pause.holds > 0 || pause !== this.#pause) return
    if (pause.end === undefined) this.#pause = undefined
    if (pause.isStreamPaused) this.sender.stream.pause((pause.isStreamPaused = false))
    if (pause.end) this.#streamEnded(pause.end)
  }

  /** Handles one complete packet, `chunk[start, end)`, with its content from `body`. Called by `FrameDecoder`. */
  frame(chunk: Uint8Array, start: number, body: number, end: number): void {
    try {
      if (chunk[start]! >> 4 === 3 && this.state === 'connected') {
        this.output.traffic.messagesIn++
        this.#publish(chunk, start, body, end)
      } else this.#control(chunk, start, body, end)
    } catch (error) {
      throw withPacketFacts(error, chunk[start]!, chunk, body, end)
    }
    // Other clients may be due before the rest of the chunk.
    const { pace } = this.#context
    if (--pace.steps < 0 && end < chunk.length && pace.mustWait(this, this.#lastSeenMs)) this.hold()
  }

  /** Handles the other packets, apart from `frame`, which runs for each PUBLISH and must stay small enough for V8 to inline it. */
  #control(chunk: Uint8Array, start: number, body: number, end: number): void {
    this.output.traffic.othersIn++
    if (this.state === 'connected') handleControlPacket(this, this.#context, chunk, start, body, end)
    else this.#beforeConnack(chunk, start, body, end)
  }

  /** Checks a packet by its first byte and remaining length, before it is buffered. */
  checkHeader(first: number, length: number, chunk: Uint8Array, body: number): void {
    if (this.state !== 'connected' || length + 5 > this.#limits.packetBytes)
      this.#checkRareHeader(first, length, chunk, body)
  }

  #checkRareHeader(first: number, length: number, chunk: Uint8Array, body: number): void {
    if (this.state === 'opened' && (first >> 4 !== 1 || isTls(first, length)))
      throw wrongProtocol(first, length, chunk.subarray(body), this.sender.stream.protocol)
    const isConnected = this.state === 'connected'
    const limit = isConnected ? this.#limits.packetBytes : this.#limits.packetBytesBeforeConnect
    if (1 + varintLength(length) + length > limit)
      throw withPacketFacts(packetTooLarge(length, limit, isConnected), first, chunk, body, chunk.length)
  }

  #beforeConnack(chunk: Uint8Array, start: number, body: number, end: number): void {
    const first = chunk[start]!
    if (this.state === 'opened') {
      this.beginLogIn()
      // Set the version first, so that a v5 client gets a reason code even when its CONNECT is invalid.
      if (sameBytes(connectV5Start, chunk, body, Math.min(body + connectV5Start.length, end))) this.version = 5
      this.sender.setVersion(this.version)
      const frame = end - start === chunk.length ? chunk : chunk.subarray(start, end)
      const packet = this.#context.decoder.connect(frame, body - start)
      this.clientId = packet.clientId
      this.version = packet.version
      this.bridge = packet.bridge
      this.isTool = packet.isTool
      if (packet.numbersMessages) this.producer = new ProducerState()
      this.username = packet.username
      this.cleanStart = packet.clean
      this.authenticationMethod = packet.authenticationMethod
      this.sender.configure(packet, this.#limits.topicAliases)
      this.#context.events.connect(this, packet)
    } else if (first >> 4 === 15 && this.authenticationMethod !== undefined)
      handleAuth(this, this.#context, chunk, start, body, end)
    else if (first >> 4 === 14) this.finish(new Error('the client left before CONNACK'))
    else throw protocolError('MQTT-3.1.2-30', 'only AUTH and DISCONNECT may come before CONNACK')
  }

  #publish(chunk: Uint8Array, start: number, body: number, end: number): void {
    const first = chunk[start]!
    const qos = ((first >> 1) & 3) as QoS
    const topicEnd = body + 2 + ((chunk[body]! << 8) | chunk[body + 1]!)
    let at = qos === 0 ? topicEnd : topicEnd + 2
    if (end - body < 2 || at > end) throw malformed('MQTT-3.3.2-1', 'PUBLISH is shorter than its topic and packet ID')
    if (qos === 0 ? first & 8 : (qos as number) === 3)
      throw qos === 0 ? malformed('MQTT-3.3.1-2', 'DUP on QoS 0') : malformed('MQTT-3.3.1-4', 'QoS 3')
    let packetId = 0
    if (qos > 0) {
      packetId = (chunk[topicEnd]! << 8) | chunk[topicEnd + 1]!
      if (packetId === 0) throw protocolError('MQTT-2.2.1-3', 'packet ID 0 is not allowed')
      if (++this.#unacked > maxUnackedPublishes && this.version === 5)
        throw new MqttError(
          Reason.receiveMaximumExceeded,
          'MQTT-3.3.4-7',
          'more messages in flight than there are packet IDs',
        )
    }
    let topic = this.#lastTopic
    if (topic === undefined || !sameBytes(this.#lastTopicBytes, chunk, body + 2, topicEnd)) {
      topic = undefined
      if (topicEnd > body + 2 || this.version !== 5) topic = this.#findTopic(chunk, body + 2, topicEnd)
    }
    const retain = (first & 1) === 1
    const unsupported = qos > 0 || retain ? unsupportedBy(this.listener, qos, retain) : undefined
    if (unsupported) throw unsupported
    let whole = !retain
    let properties: Uint8Array | undefined
    let expiresAtMs = Infinity
    if (this.version === 5) {
      // Most packets have no properties, which is one byte.
      if (at < end && chunk[at] === 0) {
        at++
        if (topic === undefined) throw protocolError('MQTT-3.3.2-8', 'PUBLISH with neither topic nor alias')
      } else {
        const block = this.#context.decoder.publishProperties(chunk, at, end)
        at = block.end
        topic = this.#resolveAlias(topic, block.topicAlias)
        if (this.state === 'closed') return
        if (block.messageExpirySeconds >= 0) expiresAtMs = this.#lastSeenMs + block.messageExpirySeconds * 1000
        properties = forwardedProperties(chunk, block)
        if (block.payloadIsText) checkPayloadFormat(chunk.subarray(at, end))
        whole &&= block.forwardWhole
      }
    }
    if (this.rewriter !== undefined) {
      const sent = topic!
      topic = this.rewriter.topic(sent)
      whole &&= topic === sent
    }
    const message = new Message(
      topic!,
      qos,
      retain,
      chunk,
      at,
      end,
      properties,
      expiresAtMs,
      this.session as object | undefined,
    )
    if (whole) {
      message.frameStart = start
      message.frameEnd = end
      message.frameVersion = this.version
      message.packetIdOffset = topicEnd - start
    }
    this.#context.events.publish(this, message, packetId, (first & 8) !== 0)
  }

  #findTopic(chunk: Uint8Array, start: number, end: number): Topic {
    const { topics } = this.#context
    const prefix = this.topicPrefix
    const topic = prefix === undefined ? topics.at(chunk, start, end) : topics.atPrefix(prefix.bytes, chunk, start, end)
    if (end - start > maxUncountedTopicBytes) return topic
    this.#lastTopicBytes = prefix === undefined ? topic.bytes : topic.wire
    return (this.#lastTopic = topic)
  }

  /** Applies the topic alias of a PUBLISH: sets it if there is a topic, else looks it up. */
  #resolveAlias(topic: Topic | undefined, alias: number): Topic {
    if (alias > this.#limits.topicAliases)
      throw new MqttError(Reason.topicAliasInvalid, 'MQTT-3.3.2-9', `topic alias ${alias} is above the maximum`)
    if (alias > 0) {
      const { input } = this.#context.turn
      const aliases = (this.#topicAliases ??= new TopicAliases(input))
      if (topic === undefined) return aliases.get(alias)
      if (aliases.set(alias, topic) && input.bytes > input.maxBytes) input.makeSpace()
    }
    if (topic === undefined) throw protocolError('MQTT-3.3.2-8', 'PUBLISH with neither topic nor alias')
    return topic
  }

  // ── Packets to the client ──────────────────────────────────────────────────────────────────────────────────────

  /** Accepts the client with CONNACK. */
  accept(sessionPresent: boolean, properties: NonNullable<IConnackPacket['properties']>): void {
    this.state = 'connected'
    if (this.version === 5) this.#send({ cmd: 'connack', sessionPresent, reasonCode: Reason.success, properties })
    // In MQTT 3.1, the session-present byte is reserved.
    else this.output.frame(sessionPresent && this.version === 4 ? connackV3.resumed : connackV3.new)
  }

  /** Answers a PUBLISH with PUBACK or PUBREC. */
  receipt(packetId: number, qos: QoS, reason: number, why?: string, durability?: string): void {
    if (qos === 1 || reason >= 0x80) this.#unacked--
    this.sender.ack(qos === 1 ? 0x40 : 0x50, packetId, reason, why, durability)
  }

  /** Answers a repeated QoS 2 PUBLISH. The message was counted as unacknowledged when it first came. */
  pubrecAgain(packetId: number): void {
    this.#unacked--
    this.output.shortPacket(0x50, packetId)
  }

  pubcomp(packetId: number, reason: number): void {
    if (this.#unacked > 0) this.#unacked--
    this.sender.ack(0x70, packetId, reason, undefined)
  }

  /** @param userProperties left out if the client wants none [MQTT-3.1.2-29], or the packet would be too large [MQTT-3.9.2-2] */
  suback(packetId: number, granted: number[], why?: string, userProperties?: Record<string, string>): void {
    const properties = this.#reasonStringOf(why)
    if (userProperties && this.sender.sendsReasonStrings) {
      const all = { ...properties, userProperties }
      if (this.sender.packet({ cmd: 'suback', messageId: packetId, granted, properties: all })) return
    }
    this.#send({ cmd: 'suback', messageId: packetId, granted, ...(properties && { properties }) })
  }

  unsuback(packetId: number, granted: number[]): void {
    this.#send({ cmd: 'unsuback', messageId: packetId, granted })
  }

  /** Sends AUTH: 0x18 to continue, 0x00 when a re-authentication succeeded. */
  authenticate(reason: number, data: Uint8Array | undefined): void {
    const method = this.authenticationMethod
    const properties = {
      ...(method !== undefined && { authenticationMethod: method }),
      ...(data && { authenticationData: Buffer.from(data) }),
    }
    this.#send({ cmd: 'auth', reasonCode: reason, properties })
  }

  /** Closes the connection because of an error of the client (`MqttError`) or of the broker. */
  fail(error: Error): void {
    if (this.state === 'closed') return
    if (error instanceof MqttError) this.#sendRefusal(error, error.peerMessage)
    else {
      this.#logFailure(error)
      this.#sendRefusal({ reason: Reason.unspecifiedError }, undefined)
    }
    this.finish(error)
  }

  /** Logs an error of the broker, because of which the connection ends. */
  #logFailure(err: unknown): void {
    const fields = { client: this.clientId, remote: this.remote, err }
    this.#context.log.error(fields, 'internal broker error; the connection is closed')
  }

  /** Closes the connection with a reason code: in CONNACK before the client is accepted, else in DISCONNECT (v5). */
  close(reason: Reason, why?: string, options?: CloseOptions): void {
    // Packets that have already arrived are handled first; one may be a DISCONNECT.
    this.#context.pace.runNow(this)
    if (this.state === 'closed') return
    const closed = new ClosedByBroker(reason, why, options)
    this.#sendRefusal(closed, why, options?.serverReference)
    this.finish(closed)
  }

  /** Closes the connection after a DISCONNECT of the client. */
  disconnected(reason: number): void {
    this.finish(reason === Reason.success ? undefined : new Error(`the client left: ${reasonName(reason)}`))
  }

  #sendRefusal(
    { reason, isTemporary, facts }: Pick<Refusal, 'reason' | 'isTemporary' | 'facts'>,
    why: string | undefined,
    serverReference?: string,
  ): void {
    const properties = { ...this.#reasonStringOf(why), ...(serverReference !== undefined && { serverReference }) }
    if (this.state === 'connected') {
      const reasonCode = allowedReason(disconnectReasons, reason)
      if (this.version === 5) this.sender.packet({ cmd: 'disconnect', reasonCode, properties })
    } else if (this.state === 'connecting') {
      const mayBeRestart = facts?.mayBeRestart ?? isPlainDeparture(reason, serverReference)
      if (isTemporary && omitsConnack(this.#context.temporaryRefusals, this, mayBeRestart)) return
      const connack = refusingConnack(this.version, reason, properties)
      if (connack) this.sender.packet(connack)
    }
  }

  #reasonStringOf(why: string | undefined): { reasonString: string } | undefined {
    return why !== undefined && this.version === 5 ? { reasonString: why } : undefined
  }

  /**
   * Sends a packet that the client cannot do without. If it exceeds the client's maximum packet size, the connection
   * ends.
   */
  #send(packet: Packet): void {
    if (this.sender.packet(packet)) return
    this.finish(answerTooLarge(packet.cmd))
  }

  #streamEnded(ended: Error): void {
    if (ended instanceof MqttError) this.fail(ended)
    else this.finish(ended)
  }

  protected discardInput(): void {
    this.#topicAliases?.close()
    this.#topicAliases = undefined
    this.#frames?.close()
  }

  protected reportClosed(error: Error | undefined): void {
    try {
      this.#context.events.closed(this, error)
    } catch (failure) {
      // The caller may have further clients to close.
      this.#logFailure(failure)
    }
  }
}

/**
 * QoS 1 and 2 messages that a v5 client may have in flight. Many clients ignore the receive maximum that we send, and
 * the PUBREL that frees an id may be behind all their messages. So the limit is the number of packet ids; each costs
 * one bit.
 */
const maxUnackedPublishes = 65_535

/** A client with fewer `inputBytes` causes no disconnects. */
const minLimitedInputBytes = 64 * 1024

/** All connections share this error, because a stack trace takes longer than the rest of a disconnect. */
const closedWithoutDisconnect = new Error('the client closed without DISCONNECT')

const noBytes = Buffer.alloc(0)

const connackV3 = { new: Buffer.of(0x20, 2, 0, 0), resumed: Buffer.of(0x20, 2, 1, 0) }

// The first bytes of an MQTT 5.0 CONNECT: protocol name and version.
const connectV5Start = Uint8Array.of(0, 4, 0x4d, 0x51, 0x54, 0x54, 5)
