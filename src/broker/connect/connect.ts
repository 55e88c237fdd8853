import type { IConnackPacket } from 'mqtt-packet'
import type { Host } from '../../base/host.ts'
import { unsupportedBy } from '../../mqtt/listener-rules.ts'
import type { ConnectPacket } from '../../mqtt/packets.ts'
import { retainedCopiesProperty } from '../../routing/bridge-id.ts'
import { producerOffsetProperty, producerOffsetVersion } from '../../base/message/producer-offset.ts'
import { errorOf, MqttError, Reason } from '../../base/message/reason.ts'
import { retainedEndProperty, retainedEndVersion } from '../../base/message/retained-end.ts'
import type { Session } from '../../sessions/session.ts'
import { Entry, isAlive, type Lsn, skipsWaiting, fullStore, replicaUnreachable } from '../../store/port.ts'
import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import { holdUntilAnswered, holdWhileConnected } from '../../clients/connections/client.ts'
import type { RemoteAckCounter, SessionDecision } from '../../coordination/port/cluster-port.ts'
import type { Limits } from '../../clients/limits/limits.ts'
import type { MqttParts } from '../mqtt-handler.ts'
import type { SubscribeHandler } from '../subscribe-handler.ts'
import { noCapacity, remedies } from '../../base/message/remedies.ts'

/**
 * The steps from CONNECT to CONNACK (MQTT 5.0, 3.1.4), in order. Each step either closes the client or calls `next`, at once or
 * after a wait. No further packet of the client is handled during a wait.
 */
const steps: readonly Step[] = [
  checkEmptyClientId,
  identify, // can wait for authentication
  assignRewriteRules,
  authorizeWill, // can wait for a hook
  catchUpWithHolder, // can wait for I/O threads
  admit,
  finishThrottledHolder, // can wait for the holder's last packets, and then repeats `admit`
  fetchSession, // can wait for other nodes
  openSession, // closes the holder
  confirmSession, // can wait for the disk and for other nodes
  reviewSubscriptions, // can wait for a hook
  subscribeAutomatically, // can wait for a hook, the disk and other nodes
  accept, // sends CONNACK
]

type ConnectParts = MqttParts & { readonly subscribing: SubscribeHandler }
type Step = (request: ConnectRequest, next: Next) => void
type Next = (request: ConnectRequest) => void

/** One CONNECT and the results of its steps. Its holder is the connection that has the session now, on this node. */
class ConnectRequest {
  /** From `identify`, for CONNACK: the last data of an exchange such as SCRAM. */
  authenticationData: Uint8Array | undefined = undefined
  /** From `authorizeWill`: the listener accepts the client anyway. */
  isWillDenied = false
  /** From `admit`, and again from `fetchSession`. */
  sessionId = ''
  /** From `fetchSession`, for a new session; 0 without a cluster. */
  epoch = 0
  /** From `openSession`. */
  opened: OpenedSession | undefined = undefined

  constructor(
    readonly parts: ConnectParts,
    readonly takeoverLoops: TakeoverLoops,
    readonly client: MqttClient,
    /** `authorizeWill` rewrites the topic of the will, and adds the tenant's prefix. */
    public packet: ConnectPacket,
  ) {}
}

/** What CONNACK says, and what it waits for. */
interface OpenedSession {
  readonly present: boolean
  readonly properties: ConnackProperties
  readonly lsn: Lsn
  readonly barrier: RemoteAckCounter | undefined
}

/** Runs `steps` for each CONNECT. */
export class ConnectHandshake {
  readonly #parts: ConnectParts
  readonly #takeoverLoops: TakeoverLoops

  constructor(parts: ConnectParts) {
    this.#parts = parts
    this.#takeoverLoops = new TakeoverLoops(parts.host)
  }

  connect(client: MqttClient, packet: ConnectPacket): void {
    runSteps(new ConnectRequest(this.#parts, this.#takeoverLoops, client, packet))
  }
}

/** The steps are linked once, so that a CONNECT allocates no `next` functions. */
const runSteps = steps.reduceRight<Next>(
  (next, step) => (request) => step(request, next),
  () => {},
)

// ── the client ───────────────────────────────────────────────────────────────────────────────────────────────────

function checkEmptyClientId(request: ConnectRequest, next: Next): void {
  const { client, packet } = request
  if (packet.clientId === '' && packet.version !== 5 && !(packet.version === 4 && packet.clean))
    return client.fail(
      new MqttError(Reason.clientIdNotValid, 'MQTT-3.1.3-8', 'an empty client ID requires a clean session'),
    )
  next(request)
}

/** Validates the client ID, checks the bans and authenticates the client, as for all other protocols. */
function identify(request: ConnectRequest, next: Next): void {
  request.parts.clients.identify(request.client, request.packet, (authenticationData) => {
    request.authenticationData = authenticationData
    next(request)
  })
}

function assignRewriteRules(request: ConnectRequest, next: Next): void {
  request.parts.rewriting.assignRules(request.client)
  next(request)
}

function authorizeWill(request: ConnectRequest, next: Next): void {
  const { parts, client, packet } = request
  const { will } = packet
  if (!will) return next(request)
  const rewritten = client.rewriter?.topicName(will.topic) ?? will.topic
  const unsupported = unsupportedBy(client.listener, will.qos, will.retain)
  const refuse = (error: MqttError): void => client.fail(error.with({ topic: rewritten }))
  if (unsupported) return refuse(unsupported)
  if (will.payload.length > parts.limits.payloadBytes) return refuse(willTooLarge)
  const topic = client.topicPrefix?.topic(rewritten) ?? rewritten
  const prefixed = topic === will.topic ? will : { ...will, topic }
  parts.wills.authorize(client, prefixed, (denied) => {
    const isTolerated =
      denied?.reason === Reason.notAuthorized &&
      (client.listener.acceptDeniedWills || parts.permissions.policySet.policies.some(({ isOfEmqx }) => isOfEmqx))
    if (denied && !isTolerated) return refuse(denied)
    request.isWillDenied = denied !== undefined
    if (prefixed !== will) request.packet = { ...packet, will: prefixed }
    next(request)
  })
}

// ── owner and node of the session ────────────────────────────────────────────────────────────────────────────────

/**
 * I/O threads can report two connections of a client in the wrong order. Before a takeover both are read to their end, so that
 * the last packets of the old one count, and an attempt that the client has given up does not replace its next one.
 */
function catchUpWithHolder(request: ConnectRequest, next: Next): void {
  const { client } = request
  const { sessions, clients } = request.parts
  const holder = sessions.get(clients.sessionIdOf(client))?.connection
  if (!holder) return next(request)
  const caughtUp = (): void => {
    if (--waiting > 0) return
    const current = sessions.get(clients.sessionIdOf(client))?.connection
    if (current && client.transport.wasReplacedBy?.(current.transport))
      client.close(Reason.sessionTakenOver, 'another client connected with this client ID')
    answer()
  }
  let answer: () => void
  let waiting = [holder, client].filter(({ transport }) => transport.catchUp?.(caughtUp)).length
  if (waiting === 0) return next(request)
  holdWhileConnected<void>(
    client,
    (given) => (answer = given),
    () => next(request),
  )
}

/** Checks the bans of the authenticated client, the owner of the session, the connection limits, memory and the replica. */
function admit(request: ConnectRequest, next: Next): void {
  const { client } = request
  const { clients, memory, sessions } = request.parts
  const sessionId = clients.sessionIdOf(client)
  request.sessionId = sessionId
  if (clients.refuses(client, sessionId)) return
  if (memory.refusesNew && !client.listener.isProgram && sessions.get(sessionId)?.persistent !== true)
    return memory.refuse(client)
  if (lacksReplica(request))
    return client.fail(errorOf({ ...replicaUnreachable, reason: Reason.serverUnavailable }, 'MQTT-3.2.2'))
  next(request)
}

/** CONNACK would wait for an unreachable replica. An early refusal leaves the session and its present connection as they are. */
function lacksReplica({ parts, packet, sessionId }: ConnectRequest): boolean {
  const { store, sessions, limits } = parts
  if (store.replica?.refuses !== true) return false
  const session = sessions.get(sessionId)
  if (session?.persistent || session?.will || packet.will) return true
  return Math.min(packet.sessionExpirySeconds, limits.sessionExpirySeconds) > 0
}

/** A throttled holder may have left already, with its last messages and its DISCONNECT still unread. */
function finishThrottledHolder(request: ConnectRequest, next: Next): void {
  const holder = request.parts.sessions.get(request.sessionId)?.connection
  if (!holder?.allowance?.canFinish) return next(request)
  holdWhileConnected<void>(
    request.client,
    (answer) => holder.allowance!.finish(answer),
    () => admit(request, next),
  )
}

/** Fetches the session if another node has it. */
function fetchSession(request: ConnectRequest, next: Next): void {
  const { client, packet, sessionId: clientId } = request
  const { cluster, clients } = request.parts
  if (cluster.alone) return next(request)
  const { clean } = packet
  const { connectNumber, username } = client
  const noRoom = refuseInCluster(request)
  if (noRoom !== undefined) return client.fail(errorOf(noCapacity(noRoom), 'MQTT-3.2.2'))
  const claimant = clients.needsOwnSession(client) ? { user: username, account: clients.accountOf(client) } : undefined
  holdWhileConnected<SessionDecision>(
    client,
    (answer) => cluster.locateSession({ client, clientId, clean, connectNumber, claimant }, answer),
    (decision) => {
      if (!('epoch' in decision)) return client.close(decision.refused, decision.why, decision.options)
      request.sessionId = clients.sessionIdOf(client)
      request.epoch = decision.epoch
      // Checked again: another client may have connected with this client id while the answer was awaited.
      if (!clients.refuses(client, request.sessionId)) next(request)
    },
  )
}

/** Call it before the session is fetched, because a clean start ends the session by which a device is known. */
function refuseInCluster({ parts, client, packet, sessionId }: ConnectRequest): string | undefined {
  const { cluster, sessions, limits } = parts
  if (client.listener.isProgram || sessions.get(sessionId) !== undefined) return undefined
  const isClean = Math.min(packet.sessionExpirySeconds, limits.sessionExpirySeconds) === 0
  const isElsewhere = (): boolean => cluster.handover.sessionsElsewhere(sessionId).creationIds.length > 0
  return sessions.charges.refuseInCluster(sessionId, client.username, isClean, isElsewhere)
}

// ── the session is opened ────────────────────────────────────────────────────────────────────────────────────────

/** Checks that there is space for the session, then creates or resumes it and writes its record. */
function openSession(request: ConnectRequest, next: Next): void {
  const { parts, client, packet, authenticationData, sessionId, epoch } = request
  const { limits, sessions, store, cluster, presence } = parts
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
    parts.events.takenOver(holder, client.remote)
    request.takeoverLoops.takenOver(holder, client)
  }
  const { session, present, ended } = sessions.open(sessionId, packet.clean, expirySeconds)
  if (epoch === 0) session.epoch++
  else if (!present) session.epoch = epoch
  const recorded = Math.max(assignSession(request, session, present), presence.opened(client))
  const lsn = skipsWaiting(store) && !mustRecord && ended === 0 ? 0 : Math.max(recorded, ended)
  const properties =
    client.version === 5 ? connackProperties(client, packet, expirySeconds, limits, authenticationData) : {}
  const barrier = presence.barrier(present || !session.persistent ? undefined : cluster.sessionBarrier())
  reportConnected(request, present)
  request.opened = { present, properties, lsn, barrier }
  next(request)
}

/** Gives the session to the client. @returns the position of its record in the store */
function assignSession(
  { parts, client, packet, isWillDenied }: ConnectRequest,
  session: Session,
  present: boolean,
): Lsn {
  const { limits, clients, sessions, cluster } = parts
  clients.attach(client, session)
  session.will = packet.will && parts.wills.accepted(client, packet.will, isWillDenied)
  if (packet.numbersMessages) parts.mesh.addPublisher(session, session.clientId)
  client.keepAliveSeconds = client.listener.isProgram ? 0 : keepAliveOf(packet, limits)
  sessions.attach(session, client)
  if (!present) cluster.handover.began(session)
  return sessions.record(session)
}

function reportConnected({ parts, client }: ConnectRequest, present: boolean): void {
  const { host, events, packetTrace } = parts
  const { clientId: id, remote, version } = client
  host.log.debug({ client: id, remote, version, present }, 'connected')
  events.connected(client)
  if (packetTrace.active) packetTrace.accepted(client, present)
}

function confirmSession(request: ConnectRequest, next: Next): void {
  const { client } = request
  const { gate } = request.parts
  const { lsn, barrier } = request.opened!
  if (barrier === undefined && gate.open(client, lsn)) return next(request)
  holdUntilAnswered<void>(
    client,
    (answer) => gate.sendWhenConfirmed(client, lsn, barrier, () => answer()),
    () => next(request),
  )
}

/** Devices give up after 4 s without CONNACK. */
const longestReviewMs = 1000

/** A subscription misses QoS 0 messages until it is authorized again, so CONNACK waits for that, but not for long. */
function reviewSubscriptions(request: ConnectRequest, next: Next): void {
  const { parts, client, opened } = request
  if (!opened!.present || client.state === 'closed') return next(request)
  // If the session has moved on meanwhile, its next connection does this.
  if (client.session!.connection === client) parts.rewriting.renew(client.session!)
  const ask = (answer: () => void): void => {
    let isAnswered = false
    let timer: { discard(): void } | undefined
    const answerOnce = (): void => {
      if (isAnswered) return
      isAnswered = true
      timer?.discard()
      answer()
    }
    parts.consuming.review.check(client, client.session!.subscriptions.keys(), answerOnce)
    if (!isAnswered) timer = parts.wheel.at(parts.now() + longestReviewMs, answerOnce)
  }
  holdWhileConnected<void>(client, ask, () => next(request))
}

/** Before CONNACK, so that a command that answers the client's first message finds the subscription on every node. */
function subscribeAutomatically(request: ConnectRequest, next: Next): void {
  const { parts, client } = request
  const entries = client.state === 'closed' ? [] : parts.rewriting.automaticEntries(client)
  if (entries.length === 0) return next(request)
  parts.subscribing.subscribeBeforeConnack(client, entries, () => next(request))
}

/** Sends CONNACK, and then the queued messages. */
function accept({ parts, client, packet, opened }: ConnectRequest): void {
  const { watchdogs, host } = parts
  const { present, properties } = opened!
  client.accept(present, properties)
  // The connection is closed if CONNACK is larger than the client accepts.
  if (client.state !== 'connected') return
  parts.clientObserver?.connected(client)
  watchdogs.get(client)?.connectAccepted(host.clock.now())
  client.sender.stream.keepAliveAgreed?.(client.keepAliveSeconds)
  client.session!.attach(client, packet.receiveMaximum)
  if (present) parts.consuming.start(client)
  parts.commandOrdering?.ready(client)
  if (client.state === 'connected') parts.presence.connected(client)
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
  { clientId, keepAliveSeconds, listener }: MqttClient,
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
    // A running Node-RED that 0.9.0 has told this ignores identifiers until it restarts, and would give each copy to all its nodes.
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
  readonly #series = new WeakMap<MqttClient, TakeoverSeries>()

  constructor(host: Host) {
    this.#host = host
  }

  takenOver(before: MqttClient, after: MqttClient): void {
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
