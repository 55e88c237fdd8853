import type { IdentityReview } from '../clients/access/identity.ts'
import { defaultTemporaryRefusals } from '../mqtt/refused-connect.ts'
import { defaultReconnectLoops } from '../clients/access/bans/reconnect-loops.ts'
import type { ByteStream } from '../base/host.ts'
import type { ListenerRules } from '../mqtt/listener-rules.ts'
import { Message } from '../base/message/message.ts'
import { type ApplicationProperties, encodeMessageProperties } from '../base/message/message-properties.ts'
import { MqttError, Reason } from '../base/message/reason.ts'
import { isTenantTopic } from '../base/message/tenant-name.ts'
import { parseFilter, type QoS, type Topic } from '../base/message/topic.ts'
import { collectionTables } from '../store/tables/names.ts'
import type { RetainedStore } from '../retain/retained.ts'
import { clearingMessage } from '../retain/tombstones.ts'
import { isInternalSession, type StoredSessions } from '../sessions/stored/stored-sessions.ts'
import type { SubscriptionTree } from '../routing/tree.ts'
import type { Ledger } from '../sessions/ledger.ts'
import type { SessionEffects } from '../sessions/session-context.ts'
import type { LocalSubscriber } from '../sessions/local-subscriber.ts'
import type { Session } from '../sessions/session.ts'
import type { Sessions } from '../sessions/sessions.ts'
import type { Durability, Lsn, Recovered } from '../store/port.ts'
import { isReserved } from './publish/admission/address.ts'
import type { Admission } from './publish/admission/admission.ts'
import { requiresLogIn } from './connect/authentication.ts'
import type { PolicySet } from '../clients/access/authorization/authorization.ts'
import { type MqttClient, isMqttClient } from '../clients/connections/mqtt-client.ts'
import type { ProtocolServer } from '../clients/connections/protocol-server.ts'
import type { BrokerSide, ForwardedMessage } from '../coordination/port/cluster-port.ts'
import { ClientBans } from './connect/client-bans.ts'
import { Revocation } from './connect/revocation.ts'
import type { BrokerServices } from '../clients/broker-services.ts'
import type { Feature } from './feature.ts'
import { readStats } from '../clients/statistics/stats.ts'
import type { BrokerCoreOptions, BrokerSettings } from './options.ts'
import { type BrokerParts, createParts, type FleetParts } from './parts.ts'
import { Presence } from './presence/presence.ts'
import { memberWithLostRule } from './publish/lost-rule.ts'
import { PublishPort, type PublishRules } from './publish/publish-port.ts'
import { noRates } from '../clients/limits/rates/throttle.ts'
import { ConsumerRegistry } from '../destinations/consumers/consumer-registry.ts'
import { Destinations } from '../destinations/destinations.ts'
import { restoreState, stateSourceOf } from './stored-state.ts'
import { type SysStats, SysTopics } from '../clients/statistics/sys.ts'
import { type Tenants, noTenants } from '../clients/limits/tenants.ts'
import { TrafficRates } from '../clients/statistics/traffic-rates.ts'
import { Wills } from './connect/wills.ts'
import { ConnectedClients } from './connect/connected-clients.ts'
import { TopicRewriting } from './rewrite/topic-rewriting.ts'
import { MqttHandler } from './mqtt-handler.ts'
import { remedies } from '../base/message/remedies.ts'
import { finish, type Steps } from '../base/util/steps.ts'
import { defaultSharedSettings } from '../routing/shared-strategy.ts'

/** An ended session with more subscriptions leaves the tree over several turns. */
const maxRemovedAtOnce = 10_000
const removedPerTurn = 1024
const collectionRowBytes = 250

/** A message that the host program publishes. */
export interface OwnMessage {
  readonly topic: string
  readonly payload: Uint8Array
  readonly qos: QoS
  readonly retain: boolean
  readonly properties?: ApplicationProperties | undefined
  readonly expirySeconds?: number | undefined
}

interface BrokerProtocol extends ProtocolServer {
  /** Builds the server of a stand-in. Only for a protocol whose requests must reach the node that has their data. */
  forStandIn?(standIn: Broker): ProtocolServer
}

/** Builds the parts of a broker, and gives them the time and the settings. Everything outside comes by the constructor. */
export class Broker implements BrokerSide {
  readonly parts: BrokerParts
  readonly sessions: Sessions
  readonly stored: StoredSessions
  readonly tree: SubscriptionTree<LocalSubscriber>
  readonly retained: RetainedStore
  readonly tenants: Tenants
  readonly ledger: Ledger
  readonly rates: TrafficRates
  /** Queues and streams, and their consumers. */
  readonly destinations: Destinations
  readonly consuming: ConsumerRegistry
  readonly publishing: PublishPort
  readonly admission: Admission
  readonly mqtt: MqttHandler
  readonly clients: ConnectedClients
  readonly bans: ClientBans
  readonly revocation: Revocation
  readonly rewriting: TopicRewriting
  /** Messages of other nodes by node; undefined while they are not counted. */
  forwardedFrom: Map<string, number> | undefined = undefined
  /** The server of each protocol that has a listener, by its name in the table of protocols. MQTT always has one. */
  readonly protocols = new Map<string, BrokerProtocol>([
    ['mqtt', { accept: (stream, { durability, rules }) => this.accept(stream, durability, rules) }],
  ])
  readonly #wills: Wills
  readonly #presence: Presence
  readonly #features: readonly Feature[]
  readonly #sys: SysTopics
  readonly #options: BrokerCoreOptions
  readonly #stopTicking: () => void
  readonly #startedMs: number
  #lastTickMs: number
  #sysDueMs: number
  #isDraining = false
  #isStopped = false

  /** @param createFleet is called before the fields of the broker are set */
  constructor(options: BrokerCoreOptions, createFleet?: (parts: BrokerServices, broker: Broker) => FleetParts) {
    this.#options = options
    const parts = (this.parts = createParts(options, this.#sessionEffects(options), this, (all) =>
      createFleet?.(all, this),
    ))
    const { clock, store, sessions, limits, topics, wheel } = parts
    this.sessions = sessions
    this.stored = parts.stored
    this.tree = parts.tree
    this.tree.configureGroups(options.sharedSubscriptions ?? defaultSharedSettings)
    this.retained = parts.retained
    this.tenants = parts.tenants
    this.ledger = parts.ledger
    this.rates = new TrafficRates(parts)
    const bans = (this.bans = new ClientBans(parts, (client) => isMqttClient(client) && wills.review(client.session!)))
    bans.loops.settings = options.reconnectLoops ?? defaultReconnectLoops
    const publishing = (this.publishing = new PublishPort(parts, this.#publishRules()))
    this.admission = publishing.admission
    parts.deadLetters.policy = options.deadLetters
    const wills = (this.#wills = new Wills(parts, publishing))
    this.destinations = new Destinations(parts, options.destinations)
    const consuming = (this.consuming = new ConsumerRegistry(parts, this.destinations))
    const presence = (this.#presence = new Presence(parts, publishing))
    presence.configure(options)
    const revocation = (this.revocation = new Revocation(parts, { publishing, bans, wills }))
    const rewriting = (this.rewriting = new TopicRewriting(parts, consuming, options))
    const clients = (this.clients = new ConnectedClients(parts, bans, revocation, consuming.port, rewriting))
    const mqttParts = { ...parts, rewriting, clients, wills, presence, consuming, publishing }
    this.mqtt = options.createMqttHandler?.(mqttParts) ?? new MqttHandler(mqttParts)
    this.mqtt.context.temporaryRefusals = options.temporaryRefusals ?? defaultTemporaryRefusals
    this.#features = this.#listFeatures()
    this.#startedMs = this.#lastTickMs = clock.now()
    this.#sysDueMs = limits.sysSeconds > 0 ? this.#startedMs + 1000 : Infinity
    // $SYS messages are not stored: after a restart the figures begin again.
    this.#sys = new SysTopics((topic, payload) =>
      publishing.router.inject(new Message(topics.named(topic), 0, true, Buffer.from(payload)).keep(), 'memory'),
    )
    store.setStateSource(stateSourceOf(parts))
    parts.cluster.setBroker(this)
    // After the listener of the gate: acknowledgements that waited for the store leave before messages that did.
    store.onProgress(() => sessions.scheduler.pumpDurable())
    this.#reportLosses()
    this.#stopTicking = clock.every(wheel.resolutionMs, () => this.#tick())
  }

  #listFeatures(): Feature[] {
    const { parts, destinations } = this
    return [
      {
        configure: (settings) => destinations.configure(settings.destinations),
        tick: (nowMs) => destinations.tick(nowMs),
        stop: () => destinations.stop(),
      },
      parts.absentDestinations,
      { stop: () => parts.delayed.stop() },
      this.publishing.sharedBacklogs,
      this.consuming,
      this.bans,
      this.#presence,
      this.rewriting,
      parts.clientObserver ?? {},
    ]
  }

  #publishRules(): PublishRules {
    return {
      hasDestination: (address) =>
        this.destinations.configured.has(address) || this.destinations.directory.nodesOf(address).length > 0,
      extendDeadlines: (client, seconds) =>
        isMqttClient(client) && this.consuming.feedsOf(client)?.extend(seconds) === true,
      isPacking: () => this.destinations.packings.isBusy,
      withdrawal: (by) => this.revocation.withdrawal(by),
      reservesCertificates: () => this.parts.sparkplug?.isOn === true,
      reservesEvents: () => this.#presence.isOn,
    }
  }

  #reportLosses(): void {
    const { ledger, warnings, events, deadLetters, packetTrace } = this.parts
    ledger.keepLetter = (loss, key, message) => deadLetters.lost(loss, key, message)
    ledger.doubtsRules = () => deadLetters.rulesMismatch() !== undefined
    ledger.listener = (loss, clientId, message, isKept = false) => {
      if (loss === 'queue-full') warnings.queueFull(clientId, message, isKept)
      if (loss === 'retained-full') warnings.notRetained(message!)
      events.lost(loss, clientId, message, isKept)
      if (packetTrace.active) packetTrace.lost(loss, clientId, message, isKept)
    }
  }

  #sessionEffects({ cluster }: BrokerCoreOptions): SessionEffects {
    return {
      takenOver: (connection, node) => this.parts.events.takenOver(connection, `node ${node}`),
      publishWill: (session, will) => this.#wills.publish(session, will),
      // A node that is stopping has no time to ask the others.
      defersWill: (session) => !this.#isDraining && this.#wills.defers(session),
      canRouteWills: (session) => this.#wills.canPublish(session),
      keepsWill: (session) => this.#wills.isRefusedByOtherNode(session),
      sessionEnded: (session) => this.#ended(session),
      redeliver: (message, options, filter, from) => this.publishing.router.redeliver(message, options, filter, from),
      deliverRetained: (session, message, delivery) =>
        this.parts.packetTrace.deliverRetained(session, message, delivery),
      persistenceChanged: (session) => cluster.persistenceChanged(session),
      // The cluster's own sessions are not limited: the receiving node checks the permissions of its clients.
      computeRights: (session, before) =>
        isInternalSession(session)
          ? undefined
          : this.parts.permissions.renewedOrNone(session, before, this.parts.host.log),
      hasRunFor: (durationMs, pastMs) => this.parts.clientObserver?.hasRunFor(durationMs, pastMs) ?? true,
      joinTenant: (key) => this.tenants.join(key),
      leaveTenant: (tenant) => this.tenants.leave(tenant),
    }
  }

  /** Restores stored sessions and retained messages, before the first connection. What has expired ends at the first tick. */
  restore(recovered: Recovered): void {
    finish(this.restoreInSteps(recovered))
  }

  /** As `restore`. The clock of the broker, its store and its cluster must not call back between the steps. */
  *restoreInSteps(recovered: Recovered): Steps<void> {
    this.destinations.restored.marker = recovered.restoreMarker
    yield* restoreState(this.parts, recovered)
    for (const feature of this.#features) if (feature.restore) yield* feature.restore(recovered)
  }

  /** See `MqttHandler.accept`. */
  accept(stream: ByteStream, durability?: Durability, listener?: ListenerRules): MqttClient {
    return this.mqtt.accept(stream, durability, listener)
  }

  /** A session has ended: removes its subscriptions. */
  #ended(session: Session): void {
    const { subscriptions } = session
    const { handover } = this.parts.cluster
    // The cluster must still know that a session is hidden when its subscriptions are removed.
    if (subscriptions.size <= maxRemovedAtOnce || handover.isHidden(session)) {
      for (const filter of subscriptions.keys()) this.tree.unsubscribe(session, parseFilter(filter))
    } else {
      // A group would select the session for its messages, so it leaves its groups at once.
      for (const group of this.tree.groups())
        if (group.has(session)) this.tree.unsubscribe(session, parseFilter(group.name))
      this.tree.retire(session)
      this.#unsubscribeGradually(session, subscriptions.keys())
    }
    session.unsubscribeAll()
    handover.ended(session)
  }

  #unsubscribeGradually(session: Session, filters: Iterator<string>): void {
    this.parts.clock.endOfTurn(() => {
      for (let count = 0; count < removedPerTurn; count++) {
        const next = filters.next()
        if (next.done === true || this.#isStopped) return
        this.tree.unsubscribe(session, parseFilter(next.value))
      }
      this.#unsubscribeGradually(session, filters)
    })
  }

  // ── messages of the host program and of other nodes ────────────────────────────────────────────────────────────

  /** As `submitOwn`. @returns false if the message is refused */
  inject(message: OwnMessage): boolean {
    return !(this.submitOwn(message) instanceof MqttError)
  }

  /**
   * Publishes a message of the host program. Permissions do not apply.
   * @param mustRetain refuse a message that a limit keeps from being retained, instead of only delivering it
   * @returns as `PublishPort.submit`
   * @throws MqttError for invalid properties, an invalid topic, and a topic of a tenant that its clients cannot have
   */
  submitOwn(
    { topic, payload, qos, retain, properties, expirySeconds }: OwnMessage,
    mustRetain = false,
  ): Lsn | MqttError {
    if (this.#isStopped) return closedError()
    const { topics, limits, clock } = this.parts
    const block = properties && encodeMessageProperties(properties, limits)
    const expiresAtMs = expirySeconds === undefined ? Infinity : clock.now() + expirySeconds * 1000
    const message = new Message(topics.named(topic), qos, retain, payload, 0, payload.length, block, expiresAtMs).keep()
    const address = this.admission.address('library', message.topic)
    if (address instanceof MqttError) throw address
    const { name, hiddenBytes, shown } = address.topic
    if (isTenantTopic(name) && (hiddenBytes === 0 || shown === '' || isReserved(address.topic, false, true)))
      throw new MqttError(Reason.topicNameInvalid, 'MQTT-4.7.2-1', 'tenant topics cannot be empty or begin with "$"')
    const full = mustRetain && retain && payload.length > 0 ? this.retained.refusal(message) : undefined
    if (full) return new MqttError(Reason.quotaExceeded, 'godwit', `the limit limits.${full.limit} is reached`)
    const result = this.publishing.submit('library', message)
    if (result instanceof MqttError)
      this.publishing.receipts.refuseLater('library', { client: '', username: undefined }, message, result)
    return result
  }

  /** Deletes a retained message as clients do it, with an empty one. Earlier releases could retain any topic. */
  clearRetained(topic: Topic): Lsn {
    const { router } = this.publishing
    this.#sys.forget(topic.name)
    return router.inject(clearingMessage(topic, undefined).keep(), router.durabilityOf(topic))
  }

  deliverForwarded(forwardedMessage: ForwardedMessage, unserved: (group: string) => void): Lsn {
    const { topic, firstNode } = forwardedMessage.message
    const { activity } = this.parts
    // The node of the publisher counts the message. This one lists the topic for its subscribers.
    if (activity.active) activity.list(topic.name, true)
    if (firstNode !== undefined) this.forwardedFrom?.set(firstNode, (this.forwardedFrom.get(firstNode) ?? 0) + 1)
    return this.publishing.router.deliverForwarded(forwardedMessage, unserved)
  }

  keepForLostRule(message: Message, group: string, durability: Durability): Lsn | undefined {
    const { tree, deadLetters } = this.parts
    // The rule may have been corrected since this node returned the message.
    const lsn = this.publishing.router.deliverToGroup(message, group, durability)
    if (lsn !== undefined) return lsn
    const member = memberWithLostRule(tree.group(parseFilter(group))?.deliveries ?? [], message)
    if (member === undefined) return undefined
    message.persistent = this.parts.store.hasDisk && durability !== 'memory'
    member.discardDenied(message)
    return deadLetters.recordNew()
  }

  get backlog(): BrokerSide['backlog'] {
    return this.parts.absentDestinations
  }

  /** An estimate of the memory for the retained messages and collections, of which each node has a copy. */
  get sharedBytes(): number {
    const rows = collectionTables.reduce((sum, name) => sum + this.parts.collections.of(name).size, 0)
    return this.retained.bytes + collectionRowBytes * rows
  }

  /** Users are verified, so a session belongs to its user. */
  get requiresLogIn(): boolean {
    return requiresLogIn(this.parts.access)
  }

  // ── time ───────────────────────────────────────────────────────────────────────────────────────────────────────

  #tick(): void {
    const { clock, memory, wheel, permissions, events, limits } = this.parts
    const nowMs = clock.now()
    const sinceMs = nowMs - this.#lastTickMs
    this.#lastTickMs = nowMs
    this.sessions.seconds = Math.floor(nowMs / 1000)
    memory.tick()
    if (memory.refusesNew) this.sessions.removeAbandonedAboveLimit()
    // The process was suspended. First read what clients have sent meanwhile, else their keep alive would seem to be over.
    if (sinceMs > 10 * wheel.resolutionMs) return
    permissions.tick()
    this.sessions.tick()
    events.tick()
    this.parts.packetTrace.tick(nowMs)
    this.rates.tick(nowMs)
    this.parts.activity.tick(nowMs)
    wheel.advance(nowMs)
    this.retained.tick(nowMs)
    for (const feature of this.#features) feature.tick?.(nowMs)
    for (const server of this.protocols.values()) server.tick?.(nowMs)
    if (nowMs < this.#sysDueMs) return
    this.#sysDueMs = nowMs + limits.sysSeconds * 1000
    const { unmatched } = this.ledger
    this.#sys.publish(this.stats())
    this.ledger.unmatchedSys += this.ledger.unmatched - unmatched
  }

  // ── reload of the configuration ────────────────────────────────────────────────────────────────────────────────

  /** New limits hold at once, except those that CONNACK has announced to connected clients. */
  reload(settings: BrokerSettings): void {
    const { parts } = this
    const { limits, durabilityPolicy = parts.durabilityPolicy, rates = noRates, tenants = noTenants } = settings
    Object.assign(parts.durabilityPolicy, durabilityPolicy)
    Object.assign(parts.limits, limits, {
      overflow: durabilityPolicy.overflow,
      growsWindow: settings.growsWindow === true,
      queueQos0Messages: settings.queueQos0Messages === true,
    })
    this.mqtt.context.limits = limits
    this.mqtt.context.temporaryRefusals = settings.temporaryRefusals ?? defaultTemporaryRefusals
    parts.deadLetters.policy = settings.deadLetters
    parts.formats.rules = settings.formats ?? []
    this.bans.loops.settings = settings.reconnectLoops ?? defaultReconnectLoops
    this.tree.configureGroups(settings.sharedSubscriptions ?? defaultSharedSettings)
    parts.cluster.strategiesChanged()
    for (const feature of this.#features) feature.configure?.(settings)
    parts.topics.fitInto(settings.memoryLimitBytes ?? Infinity)
    parts.activity.fitInto(settings.memoryLimitBytes ?? Infinity)
    parts.memory.setLimit(settings.memoryLimitBytes ?? Infinity)
    const clients = [...parts.watchdogs.keys()].filter(({ session }) => session !== undefined)
    parts.throttle.reload(rates, this.tenants.reload(tenants), clients)
  }

  /** Replaces all permissions. */
  replacePermissions(policySet: PolicySet): void {
    this.sessions.rulesVersion++
    this.parts.permissions.reload(policySet, this.sessions.values())
    this.rewriting.usersChanged()
  }

  /** The users or rules behind the current policies have changed. */
  renewPermissions(): void {
    this.replacePermissions(this.parts.permissions.policySet)
    this.consuming.port.reviewPermissions()
  }

  /**
   * Applies new log-in sources.
   * @param judge gives the current identity for an earlier one; undefined: the client must log in again
   * @returns disconnects those clients. Call it after `replacePermissions`: their wills need the new permissions
   */
  reviewLogIns(judge: IdentityReview): () => void {
    const toDisconnect = this.clients.authentication.review(judge, this.parts.watchdogs.keys())
    return () => {
      for (const client of toDisconnect)
        client.close(Reason.notAuthorized, 'reconnect to authenticate again', {
          remedy: remedies.logInAgain,
          isTemporary: true,
        })
      this.parts.turn.flush()
    }
  }

  // ── figures ────────────────────────────────────────────────────────────────────────────────────────────────────

  /** The figures for $SYS. Reading them visits every connection. */
  stats(): SysStats {
    const logInsDenied = Object.values(this.clients.authentication.counts.denied).reduce((sum, count) => sum + count, 0)
    return { ...readStats(this.parts, this.#options), uptimeSeconds: this.uptimeSeconds, logInsDenied }
  }

  get version(): string {
    return this.#options.version
  }

  get uptimeSeconds(): number {
    return (this.parts.now() - this.#startedMs) / 1000
  }

  /** Open connections, before CONNECT and after. */
  get connections(): number {
    return this.parts.watchdogs.size
  }

  /** Copies of messages that are queued or in flight in all sessions. */
  get pending(): number {
    let pending = 0
    for (const session of this.sessions.values()) pending += session.pending
    return pending
  }

  /** Throws unless all queues and the ledger are consistent. It visits every queued message, so it is for tests and simulations. */
  checkInvariants(): void {
    // Reading `outbox` would wake the queue, and the simulations would then not test sleeping ones.
    for (const session of this.sessions.values()) if (!session.isQueueAsleep) session.outbox?.checkInvariants()
    this.ledger.checkInvariants(this.pending)
  }

  // ── shutdown ───────────────────────────────────────────────────────────────────────────────────────────────────

  /** Refuses new connections and disconnects all clients: v5 with 0x8B. The host program ends its subscriptions itself. */
  drain(): void {
    this.#isDraining = true
    for (const feature of this.#features.toReversed()) feature.drain?.()
    this.clients.stop()
    for (const server of this.protocols.values()) server.stop?.()
    for (const client of [...this.parts.watchdogs.keys()])
      if (!client.listener.isProgram) client.close(Reason.serverShuttingDown)
    this.parts.turn.flush()
  }

  /** Lets the clients of this broker reach what a stand-in in its process has. Call it before the stand-in is restored. */
  serveFor(standIn: Broker): void {
    for (const [name, server] of this.protocols)
      if (server.forStandIn) standIn.protocols.set(name, server.forStandIn(standIn))
  }

  /** Handles all received packets and ended connections now. */
  settle(): void {
    this.parts.pace.runAll()
    this.parts.turn.flush()
  }

  /** Stops the ticks. The caller closes the streams. */
  stop(): void {
    this.clients.stop()
    for (const server of this.protocols.values()) server.stop?.()
    this.#isStopped = true
    this.#stopTicking()
    for (const feature of this.#features.toReversed()) feature.stop?.()
  }
}

export function closedError(): MqttError {
  return new MqttError(Reason.serverShuttingDown, 'godwit', 'the broker is closed')
}
