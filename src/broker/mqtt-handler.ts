import type { ByteStream } from '../base/host.ts'
import { defaultTemporaryRefusals } from '../mqtt/refused-connect.ts'
import { defaultListenerRules, type ListenerRules } from '../mqtt/listener-rules.ts'
import { Connection, type ConnectionContext } from '../mqtt/connection.ts'
import type { ConnectionEvents } from '../mqtt/connection-events.ts'
import { lacksExpiry, missingExpiry } from '../mqtt/session-expiry.ts'
import type { Message } from '../base/message/message.ts'
import {
  type AuthPacket,
  type ConnectPacket,
  type DisconnectPacket,
  PacketDecoder,
  type SubscribeEntry,
  type SubscribePacket,
  type UnsubscribePacket,
} from '../mqtt/packets.ts'
import { MqttError, Reason } from '../base/message/reason.ts'
import type { Session } from '../sessions/session.ts'
import { StoredFingerprints } from '../sessions/stored-fingerprints.ts'
import type { Durability } from '../store/port.ts'
import type { MqttClient } from '../clients/connections/mqtt-client.ts'
import { defaultLimits } from '../clients/limits/limits.ts'
import { ConnectHandshake } from './connect/connect.ts'
import type { BrokerParts } from './parts.ts'
import type { Presence } from './presence/presence.ts'
import type { PublishPort } from './publish/publish-port.ts'
import type { ConsumerRegistry } from '../destinations/consumers/consumer-registry.ts'
import { StrictSubscribers } from './strict-subscribers.ts'
import { SubscribeHandler } from './subscribe-handler.ts'
import type { Tracing } from '../clients/monitoring/trace.ts'
import type { Wills } from './connect/wills.ts'
import type { Broker } from './broker.ts'

/** A few such messages, each with its copy in the store, fill a small memory limit before it is measured again. */
const hugeMessageBytes = 2 * 2 ** 20

export interface MqttParts extends BrokerParts, Pick<Broker, 'clients' | 'publishing' | 'consuming' | 'rewriting'> {
  readonly wills: Wills
  readonly presence: Presence
}

/**
 * Handles the events of all MQTT connections. Each event runs to completion.
 *
 *   CONNECT ─▶ `ConnectHandshake`     SUBSCRIBE ─▶ `SubscribeHandler`     PUBLISH ─▶ `PublishPort`
 *   PUBACK, PUBREC ─▶ the queue or stream that has sent the message, or else the session; then `CommandOrdering`
 */
export class MqttHandler implements ConnectionEvents<Session> {
  readonly context: ConnectionContext<Session>
  /** CONNECT packets since the start. */
  connects = 0
  protected readonly parts: MqttParts
  readonly #handshake: ConnectHandshake
  readonly #subscribing: SubscribeHandler
  readonly #strictSubscribers: StrictSubscribers
  /** Undefined in a cluster. */
  readonly #fingerprints: StoredFingerprints | undefined
  #programDecoder: PacketDecoder | undefined = undefined
  // These are fields because every PUBLISH or PUBACK reads them.
  readonly #publishing: PublishPort
  readonly #packetTrace: Tracing
  readonly #consuming: ConsumerRegistry
  readonly #commandOrdering: MqttParts['commandOrdering']

  constructor(parts: MqttParts, createSender?: ConnectionContext<Session>['createSender']) {
    const { limits, topics, turn, pace, clock } = (this.parts = parts)
    this.#subscribing = new SubscribeHandler(parts)
    this.#handshake = new ConnectHandshake({ ...parts, subscribing: this.#subscribing })
    this.#strictSubscribers = new StrictSubscribers(clock, parts.host.log)
    this.#fingerprints = parts.cluster.alone ? new StoredFingerprints(parts.store) : undefined
    this.#publishing = parts.publishing
    this.#packetTrace = parts.packetTrace
    this.#consuming = parts.consuming
    this.#commandOrdering = parts.commandOrdering
    parts.sessions.listeners.onUnacknowledged = (key, messages) => parts.warnings.unacknowledged(key, messages)
    this.context = {
      events: this,
      createSender,
      decoder: new PacketDecoder(limits),
      limits: { ...limits },
      temporaryRefusals: defaultTemporaryRefusals,
      topics,
      turn,
      pace,
      clock,
      log: parts.host.log,
    }
  }

  /**
   * A client has opened a stream. Pass its bytes to the returned connection.
   * @param durability of messages that no rule covers
   */
  accept(stream: ByteStream, durability?: Durability, listener: ListenerRules = defaultListenerRules): MqttClient {
    const connection = new Connection<Session>(stream, listener.isProgram ? this.#programContext() : this.context)
    connection.durability = durability ?? this.parts.durabilityPolicy.durability
    connection.listener = listener
    connection.sender.textGuard = this.#strictSubscribers
    if (this.parts.clients.open(connection, stream.openedMs)) return connection
    connection.destroy()
    connection.closed()
    return connection
  }

  /** The library writes the packets of an internal subscriber, so the operator's limits on packets do not apply. */
  #programContext(): ConnectionContext<Session> {
    const { packetBytes, packetBytesBeforeConnect } = defaultLimits
    const limits = { ...this.context.limits, packetBytes, packetBytesBeforeConnect }
    return { ...this.context, limits, decoder: (this.#programDecoder ??= new PacketDecoder(defaultLimits)) }
  }

  connect(from: MqttClient, packet: ConnectPacket): void {
    const { memory } = this.parts
    // Whether the client has a session is known only after its log-in.
    const isMemoryShort = packet.clean ? memory.refusesNew : memory.refusesKnown
    if (isMemoryShort && !from.listener.isProgram) return memory.refuse(from)
    from.connectNumber = ++this.connects
    if (this.#packetTrace.active) this.#packetTrace.connect(from, packet)
    this.#handshake.connect(from, packet)
  }

  auth(from: MqttClient, packet: AuthPacket): void {
    this.parts.clients.authentication.auth(from, packet)
  }

  subscribe(from: MqttClient, packet: SubscribePacket): void {
    if (this.#packetTrace.active) this.#packetTrace.subscribe(from, packet)
    this.parts.clientObserver?.requested(from, packet.packetId)
    const { maxQos } = from.listener
    const limited = (entry: SubscribeEntry): SubscribeEntry => (entry.qos > maxQos ? { ...entry, qos: maxQos } : entry)
    this.#subscribing.subscribe(from, maxQos === 2 ? packet : { ...packet, entries: packet.entries.map(limited) })
  }

  unsubscribe(from: MqttClient, packet: UnsubscribePacket): void {
    if (this.#packetTrace.active) this.#packetTrace.unsubscribe(from, packet)
    this.parts.clientObserver?.requested(from, packet.packetId)
    this.#subscribing.unsubscribe(from, packet)
  }

  publish(from: MqttClient, message: Message, packetId: number, isRepeated: boolean): void {
    if (message.payloadLength >= hugeMessageBytes) this.parts.memory.countGarbage(2 * message.payloadLength)
    if (message.qos === 2 && this.#answerDuplicate(from, message, packetId, isRepeated)) return
    if (isRepeated) this.parts.sparkplug?.setDuplicate(message)
    this.#publishing.publish(from, message, packetId)
  }

  /** A duplicate QoS 2 message is acknowledged but not delivered again [MQTT-4.3.3-10]. False: it is new. */
  #answerDuplicate(from: MqttClient, message: Message, packetId: number, isRepeated: boolean): boolean {
    const { cluster } = this.parts
    const session = from.session!
    // A cluster stores the checksums for persistent sessions, and hands them over with the session.
    if (cluster.alone || !session.persistent) session.receivedQos2(packetId, message, this.#fingerprints)
    else cluster.handover.heldIds.received(session, packetId, message, isRepeated)
    const lsn = session.incomingLsn(packetId)
    if (lsn === undefined) return false
    from.allowance?.admits(message)
    this.parts.gate.sendWhenDurable(from, lsn, pubrecAgain, packetId)
    return true
  }

  pubrel(from: MqttClient, packetId: number): void {
    const { store, gate } = this.parts
    const session = from.session!
    const reason = session.releaseIncoming(packetId) ? Reason.success : Reason.packetIdNotFound
    // Recorded even if the id is free already: that may not be on disk yet, and after a crash a new message with this id would be
    // taken for a duplicate.
    const lsn = session.persistent ? store.pubrel(session.number, packetId) : 0
    this.#fingerprints?.delete(session.number, packetId)
    this.parts.cluster.handover.heldIds.released(session, packetId)
    gate.sendWhenDurable(from, lsn, pubcomp, packetId, reason)
  }

  puback(from: MqttClient, packetId: number, reason: number, reasonString?: string): void {
    if (this.#packetTrace.active) this.#packetTrace.acknowledged(from, 'PUBACK', packetId, reason)
    // The refusal of a command is its outcome, and no loss of a message.
    const isRefusedCommand = reason >= 0x80 && this.#commandOrdering?.holds(from, packetId) === true
    if (this.#consuming.feedsOf(from)?.puback(packetId, reason, reasonString) !== true)
      from.session!.puback(packetId, isRefusedCommand ? Reason.success : reason)
    this.#commandOrdering?.acknowledged(from, packetId, reason)
  }

  pubrec(from: MqttClient, packetId: number, reason: number, reasonString?: string): void {
    if (this.#packetTrace.active) this.#packetTrace.acknowledged(from, 'PUBREC', packetId, reason)
    if (this.#consuming.feedsOf(from)?.pubrec(packetId, reason, reasonString) === true) return
    // PUBREL also answers an unknown packet id, so that the client can finish its exchange.
    const lsn = from.session!.pubrec(packetId, reason)
    if (reason >= 0x80) return this.#commandOrdering?.wake(from)
    // PUBREL waits until PUBREC is on disk: else a crash would send the message again after the client has forgotten its packet id.
    const answer = lsn < 0 ? Reason.packetIdNotFound : Reason.success
    this.parts.gate.sendWhenDurable(from, Math.max(0, lsn), pubrel, packetId, answer)
  }

  pubcomp(from: MqttClient, packetId: number): void {
    if (this.#packetTrace.active) this.#packetTrace.acknowledged(from, 'PUBCOMP', packetId, 0)
    from.session!.pubcomp(packetId)
    this.#commandOrdering?.wake(from)
    this.#consuming.feedsOf(from)?.wake()
  }

  disconnect(from: MqttClient, packet: DisconnectPacket): void {
    const session = from.session!
    const { sessionExpirySeconds } = packet
    this.#consuming.feedsOf(from)?.disconnected(packet.reason)
    if (sessionExpirySeconds === undefined) return
    if (sessionExpirySeconds > 0 && !session.persistent)
      throw new MqttError(
        Reason.protocolError,
        'MQTT-3.14.2.2.2',
        'DISCONNECT sets a session expiry, but CONNECT did not',
      )
    session.setExpiry(Math.min(sessionExpirySeconds, this.parts.limits.sessionExpirySeconds))
    this.parts.sessions.record(session)
  }

  drained(from: MqttClient): void {
    from.session?.drained()
    this.#commandOrdering?.wake(from)
    this.#consuming.feedsOf(from)?.wake()
  }

  closed(from: MqttClient, error: Error | undefined): void {
    const { host, events } = this.parts
    this.#strictSubscribers.closed(from, error)
    // Computes the permissions for the will while the identity of the client is still known.
    void from.session?.rights
    // The observer needs the identity of the client too.
    this.parts.clientObserver?.closed(from, error)
    this.#consuming.closed(from, error)
    const reason = error?.message ?? 'disconnected'
    const report = this.parts.clients.closed(from, error)
    const session = from.session
    if (this.#packetTrace.active) this.#packetTrace.closed(from, reason)
    if (session?.connection !== from) return
    session.closeWindow(error !== undefined)
    if (this.#fingerprints !== undefined) session.saveFingerprints(this.#fingerprints)
    this.parts.sessions.detach(session, error !== undefined)
    host.log.debug({ client: from.clientId, remote: from.remote }, reason)
    const isExpiryMissing = lacksExpiry(from.version, from.cleanStart, session.expirySeconds)
    events.disconnected(from, reason, report ?? (isExpiryMissing ? endedSession : undefined))
    this.parts.presence.closed(session.clientId, error)
  }
}

const endedSession = { detail: missingExpiry.detail, remedy: missingExpiry.remedy }

function pubrel(client: MqttClient, packetId: number, reason: number): void {
  client.sender.pubrel(packetId, reason)
}
// A subscriber stays connected during an outage of the replica, because it could not connect again.
pubrel.mayWait = true

function pubrecAgain(client: MqttClient, packetId: number): void {
  client.pubrecAgain(packetId)
}

function pubcomp(client: MqttClient, packetId: number, reason: number): void {
  client.pubcomp(packetId, reason)
}
