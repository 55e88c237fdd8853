import type { IConnackPacket } from 'mqtt-packet'
import type { Host } from '../../base/host.ts'
import { unsupportedBy } from '../../mqtt/listener-rules.ts'
import type { ConnectPacket, WillPacket } from '../../mqtt/packets.ts'
import { retainedCopiesProperty } from '../../routing/bridge-id.ts'
import { producerOffsetProperty, producerOffsetVersion } from '../../base/message/producer-offset.ts'
import { errorOf, MqttError, Reason } from '../../base/message/reason.ts'
import { retainedEndProperty, retainedEndVersion } from '../../base/message/retained-end.ts'
import type { Session } from '../../sessions/session.ts'
import { Entry, isAlive, type Lsn, skipsWaiting, fullStore, replicaUnreachable } from '../../store/port.ts'
import type { Client } from '../../peers/connections/mqtt-client.ts'
import { holdUntilAnswered, holdWhileConnected } from '../../peers/connections/peer.ts'
import type { SessionDecision } from '../../coordination/port/cluster-port.ts'
import type { Limits } from '../../peers/limits/limits.ts'
import type { MqttParts } from '../mqtt-handler.ts'
import { noCapacity, remedies } from '../../base/message/remedies.ts'

/** The CONNECT of a client that has logged in. */
interface ConnectRequest {
  readonly client: Client
  readonly packet: ConnectPacket
  /** For CONNACK: the last data of an exchange such as SCRAM. */
  readonly authenticationData: Uint8Array | undefined
}

/**
 * From CONNECT to CONNACK (MQTT 5.0, 3.1.4).
 *
 *   valid, no ban?   ─▶ who is the client? ─▶ will allowed? ─▶ session free, here? ─▶ session opened ─▶ on disk ─▶ CONNACK
 *                       connected-peers.ts    wills.ts         tenant limits, cluster    takeover
 */
export class ConnectHandshake {
  readonly #parts: MqttParts
  readonly #takeoverLoops: TakeoverLoops

  constructor(parts: MqttParts) {
    this.#parts = parts
    this.#takeoverLoops = new TakeoverLoops(parts.host)
  }

  /** Each step either refuses the client or continues with the next step, at once or when an answer has come. */
  connect(client: Client, packet: ConnectPacket): void {
    if (packet.clientId === '' && packet.version !== 5 && !(packet.version === 4 && packet.clean))
      return client.fail(
        new MqttError(Reason.clientIdNotValid, 'MQTT-3.1.3-8', 'an empty client ID requires a clean session'),
      )
    this.#parts.peers.identify(client, packet, (authenticationData) => {
      const request = { client, packet, authenticationData }
      if (packet.will) this.#authorizeWill(request, packet.will)
      else this.#locateSession(request)
    })
  }

  #authorizeWill(request: ConnectRequest, will: WillPacket): void {
    const { client, packet } = request
    const unsupported = unsupportedBy(client.listener, will.qos, will.retain)
    const refuse = (error: MqttError): void => client.fail(error.with({ topic: will.topic }))
    if (unsupported) return refuse(unsupported)
    if (will.payload.length > this.#parts.limits.payloadBytes) return refuse(willTooLarge)
    const { topicPrefix } = client
    const prefixed = topicPrefix ? { ...will, topic: topicPrefix.topic(will.topic) } : will
    this.#parts.wills.authorize(client, prefixed, (denied) => {
      const isTolerated = client.listener.acceptDeniedWills && denied?.reason === Reason.notAuthorized
      if (denied && !isTolerated) refuse(denied)
      else this.#locateSession(topicPrefix ? { ...request, packet: { ...packet, will: prefixed } } : request)
    })
  }

  // ── owner and node of the session ───────────────────────────────────────────────────────────────────────────────

  #locateSession(request: ConnectRequest): void {
    const { sessions, peers } = this.#parts
    const holder = sessions.get(peers.sessionIdOf(request.client))?.connection
    if (holder) this.#catchUp(request.client, holder, () => this.#claimSession(request))
    else this.#claimSession(request)
  }

  /**
   * I/O threads can report two connections of a client in the wrong order. Before a takeover both are read to their end, so that
   * the last packets of the old one count, and an attempt that the client has given up does not replace its next one.
   */
  #catchUp(client: Client, holder: Client, then: () => void): void {
    const caughtUp = (): void => {
      if (--waiting > 0) return
      const current = this.#parts.sessions.get(this.#parts.peers.sessionIdOf(client))?.connection
      if (current && client.transport.wasReplacedBy?.(current.transport))
        client.close(Reason.sessionTakenOver, 'another client connected with this client ID')
      answer()
    }
    let answer: () => void
    let waiting = [holder, client].filter(({ transport }) => transport.catchUp?.(caughtUp)).length
    if (waiting === 0) then()
    else holdWhileConnected<void>(client, (given) => (answer = given), then)
  }

  /** @param hasWaited for the connection that has the session now */
  #claimSession(request: ConnectRequest, hasWaited = false): void {
    const { client, packet } = request
    const { cluster, peers, memory, sessions } = this.#parts
    const sessionId = peers.sessionIdOf(client)
    if (peers.refuses(client, sessionId)) return
    if (memory.refusesNew && !client.listener.isProgram && sessions.get(sessionId)?.persistent !== true)
      return memory.refuse(client)
    if (this.#lacksReplica(sessionId, packet))
      return client.fail(errorOf({ ...replicaUnreachable, reason: Reason.serverUnavailable }, 'MQTT-3.2.2'))
    const holder = sessions.get(sessionId)?.connection
    // A throttled client may have left already, with its last messages and its DISCONNECT still unread.
    if (!hasWaited && holder?.allowance?.canFinish && holder.hasUnreadInput)
      return holdWhileConnected<void>(
        client,
        (answer) => holder.allowance!.finish(answer),
        () => this.#claimSession(request, true),
      )
    if (cluster.alone) this.#openSession(request, sessionId, 0)
    else this.#fetchSession(request, sessionId)
  }

  /** Fetches the session if another node has it. */
  #fetchSession(request: ConnectRequest, clientId: string): void {
    const { client, packet } = request
    const { cluster, peers } = this.#parts
    const { clean } = packet
    const { connectNumber, username } = client
    const noRoom = this.#refuseInCluster(request, clientId)
    if (noRoom !== undefined) return client.fail(errorOf(noCapacity(noRoom), 'MQTT-3.2.2'))
    const claimant = peers.needsOwnSession(client) ? { user: username, account: peers.accountOf(client) } : undefined
    holdWhileConnected<SessionDecision>(
      client,
      (answer) => cluster.locateSession({ client, clientId, clean, connectNumber, claimant }, answer),
      (decision) => {
        if (!('epoch' in decision)) return client.close(decision.refused, decision.why, decision.options)
        const sessionId = peers.sessionIdOf(client)
        // Checked again: another client may have connected with this client id while the answer was awaited.
        if (!peers.refuses(client, sessionId)) this.#openSession(request, sessionId, decision.epoch)
      },
    )
  }

  /** Call it before the session is fetched, because a clean start ends the session by which a device is known. */
  #refuseInCluster({ client, packet }: ConnectRequest, sessionId: string): string | undefined {
    const { cluster, sessions, limits } = this.#parts
    if (client.listener.isProgram || sessions.get(sessionId) !== undefined) return undefined
    const isClean = Math.min(packet.sessionExpirySeconds, limits.sessionExpirySeconds) === 0
    const isElsewhere = (): boolean => cluster.handover.sessionsElsewhere(sessionId).creationIds.length > 0
    return sessions.charges.refuseInCluster(sessionId, client.username, isClean, isElsewhere)
  }

  /** CONNACK would wait for an unreachable replica. An early refusal leaves the session and its present connection as they are. */
  #lacksReplica(sessionId: string, { sessionExpirySeconds, will }: ConnectPacket): boolean {
    const { store, sessions, limits } = this.#parts
    if (store.replica?.refuses !== true) return false
    const session = sessions.get(sessionId)
    if (session?.persistent || session?.will || will) return true
    return Math.min(sessionExpirySeconds, limits.sessionExpirySeconds) > 0
  }

  // ── the session is opened ──────────────────────────────────────────────────────────────────────────────────────

  /** @param epoch for a new session; 0 without a cluster */
  #openSession({ client, packet, authenticationData }: ConnectRequest, sessionId: string, epoch: number): void {
    const { limits, sessions, store, gate, cluster, presence } = this.#parts
    const known = sessions.get(sessionId)
    const holder = known?.connection
    // The client id belongs to the client that sent CONNECT last, whichever log-in ends first [MQTT-3.1.4-3].
    if (holder && holder.connectNumber > client.connectNumber)
      return client.close(Reason.sessionTakenOver, 'another client connected with this client ID')
    const expirySeconds = Math.min(packet.sessionExpirySeconds, limits.sessionExpirySeconds)
    const isNew = packet.clean || !known
    const mustRecord = store.full && needsRecord(known, packet, expirySeconds)
    if ((store.stalled && mustRecord) || (store.full && isNew && expirySeconds > 0))
      return client.fail(errorOf(fullStore(store), 'MQTT-3.2.2'))
    const noSpace = client.listener.isProgram
      ? undefined
      : sessions.refuseSession(sessionId, client.username, packet.will, expirySeconds === 0)
    if (noSpace !== undefined) return client.fail(errorOf(noCapacity(noSpace), 'MQTT-3.2.2'))
    if (holder) {
      this.#parts.events.takenOver(holder, client.remote)
      this.#takeoverLoops.takenOver(holder, client)
    }
    const { session, present, ended } = sessions.open(sessionId, packet.clean, expirySeconds)
    if (epoch === 0) session.epoch++
    else if (!present) session.epoch = epoch
    const recorded = Math.max(this.#assign(session, client, packet, present), presence.opened(client))
    const lsn = skipsWaiting(store) && !mustRecord && ended === 0 ? 0 : Math.max(recorded, ended)
    const properties =
      client.version === 5 ? connackProperties(client, packet, expirySeconds, limits, authenticationData) : {}
    const wait = presence.barrier(present || !session.persistent ? undefined : cluster.sessionBarrier())
    this.#reportConnected(client, present)
    if (wait === undefined && gate.open(client, lsn))
      return this.#accept(client, present, properties, packet.receiveMaximum)
    holdUntilAnswered<void>(
      client,
      (answer) => gate.sendWhenConfirmed(client, lsn, wait, () => answer()),
      () => this.#accept(client, present, properties, packet.receiveMaximum),
    )
  }

  /** Gives the session to the client. @returns the position of its record in the store */
  #assign(session: Session, client: Client, packet: ConnectPacket, present: boolean): Lsn {
    const { limits, peers, sessions, cluster } = this.#parts
    session.will = packet.will && this.#parts.wills.accepted(session, client, packet.will)
    peers.attach(client, session)
    if (packet.numbersMessages) this.#parts.mesh.addPublisher(session, session.clientId)
    client.keepAliveSeconds = client.listener.isProgram ? 0 : keepAliveOf(packet, limits)
    sessions.attach(session, client)
    if (!present) cluster.handover.began(session)
    return sessions.record(session)
  }

  #reportConnected(client: Client, present: boolean): void {
    const { host, events, packetTrace } = this.#parts
    const { clientId: id, remote, version } = client
    host.log.debug({ client: id, remote, version, present }, 'connected')
    events.connected(client)
    if (packetTrace.active) packetTrace.accepted(client, present)
  }

  #accept(client: Client, present: boolean, properties: ConnackProperties, receiveMaximum: number): void {
    const { watchdogs, host } = this.#parts
    client.accept(present, properties)
    // The connection is closed if CONNACK is larger than the client accepts.
    if (client.state !== 'connected') return
    this.#parts.clientObserver?.connected(client)
    watchdogs.get(client)?.connectAccepted(host.clock.now())
    client.sender.stream.keepAliveAgreed?.(client.keepAliveSeconds)
    client.session!.attach(client, receiveMaximum)
    if (present) this.#parts.consuming.resume(client)
    this.#parts.commandOrdering?.ready(client)
    if (client.state === 'connected') this.#parts.presence.connected(client)
  }
}

const willTooLarge = new MqttError(
  Reason.packetTooLarge,
  'godwit',
  'the last will is larger than limits.payloadBytes',
  {
    remedy: remedies.payloadBytes,
  },
)

/** Clients of 3.x cannot be told a shorter keep alive, so they keep their own; TCP finds dead connections. */
function keepAliveOf({ keepAliveSeconds, version }: ConnectPacket, limits: Limits): number {
  if (version !== 5) return keepAliveSeconds
  return keepAliveSeconds === 0 ? limits.keepAliveSeconds : Math.min(keepAliveSeconds, limits.keepAliveSeconds)
}

type ConnackProperties = NonNullable<IConnackPacket['properties']>

/** What differs from the client's CONNECT, and the limits of the broker. */
function connackProperties(
  { clientId, keepAliveSeconds, listener }: Client,
  packet: ConnectPacket,
  expirySeconds: number,
  limits: Limits,
  authenticationData: Uint8Array | undefined,
): ConnackProperties {
  const { authenticationMethod } = packet
  const userProperties = {
    ...(packet.numbersMessages && { [producerOffsetProperty]: producerOffsetVersion, [retainedCopiesProperty]: '1' }),
    ...(packet.asksForRetainedEnd && { [retainedEndProperty]: retainedEndVersion }),
  }
  return {
    receiveMaximum: limits.receiveMaximum,
    // Paho Python refuses a larger value.
    maximumPacketSize: Math.min(limits.packetBytes, 268_435_455),
    topicAliasMaximum: limits.topicAliases,
    ...(listener.maxQos < 2 && { maximumQoS: listener.maxQos }),
    ...(!listener.retainAvailable && { retainAvailable: false }),
    // Node-RED discards a message with two identifiers, which overlapping subscriptions cause. Without them, it compares topics.
    ...(/node[-_ ]?red/i.test(packet.clientId) && { subscriptionIdentifiersAvailable: false }),
    ...(packet.clientId === '' && { assignedClientIdentifier: clientId }),
    ...(expirySeconds !== packet.sessionExpirySeconds && { sessionExpiryInterval: expirySeconds }),
    ...(keepAliveSeconds !== packet.keepAliveSeconds && { serverKeepAlive: keepAliveSeconds }),
    ...(packet.wantsResponseInformation && { responseInformation: `response/${encodeURIComponent(clientId)}` }),
    ...(Object.keys(userProperties).length > 0 && { userProperties }),
    ...(authenticationMethod !== undefined && { authenticationMethod }),
    ...(authenticationData && { authenticationData: Buffer.from(authenticationData) }),
  }
}

/** Takeovers of one client id, each less than `loopMs` after the one before. */
interface TakeoverSeries {
  count: number
  lastMs: number
  loggedMs: number
}

const loopMs = 60_000
/** One or two takeovers can be a client that reconnects before its old connection is known to be dead. */
const loopTakeovers = 3

/**
 * Finds clients that use the same client id. Each reconnects and so disconnects the other, without learning why. From the third takeover
 * on, a line with both addresses is logged, at most once a minute.
 */
class TakeoverLoops {
  readonly #host: Host
  /** By the client that has the client id now. */
  readonly #series = new WeakMap<Client, TakeoverSeries>()

  constructor(host: Host) {
    this.#host = host
  }

  takenOver(before: Client, after: Client): void {
    const nowMs = this.#host.clock.now()
    const known = this.#series.get(before)
    const series = known && nowMs - known.lastMs < loopMs ? known : { count: 0, lastMs: nowMs, loggedMs: -Infinity }
    series.count++
    series.lastMs = nowMs
    this.#series.set(after, series)
    if (series.count < loopTakeovers || nowMs - series.loggedMs < loopMs) return
    series.loggedMs = nowMs
    this.#host.log.warn(
      { client: after.clientId, remote: after.remote, other: before.remote, times: series.count },
      'two clients use the same client ID and keep disconnecting each other: give each a unique ID',
    )
  }
}

/**
 * Must the record of this connection survive a restart? It must if it ends the session or changes its expiry, and for QoS 2: the
 * record says that messages may have been sent, and follows those of PUBREC, without which no PUBREL may be repeated. A will needs no
 * record as long as the broker runs.
 */
function needsRecord(session: Session | undefined, { clean }: ConnectPacket, expirySeconds: number): boolean {
  if (session === undefined) return false
  if (expirySeconds !== session.expirySeconds) return true
  if (!session.persistent || clean) return session.persistent
  const { outbox } = session
  for (let seq = outbox?.head ?? 0; outbox && seq < outbox.next; seq++)
    if (isAlive(outbox.entryOf(seq)) && (outbox.entryOf(seq) & Entry.qos2) !== 0) return true
  return false
}
