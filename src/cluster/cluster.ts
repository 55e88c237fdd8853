import type { QueueLoss } from './forwarding/stream.ts'
import {
  type BrokerSide,
  type Cluster,
  type Drainable,
  type SessionDecision,
  type Forwarded,
  type Handling,
  type SessionRequest,
  RemoteAckCounter,
} from '../coordination/port/cluster-port.ts'
import type { Host } from '../base/host.ts'
import type { Message } from '../base/message/message.ts'
import { parseFilter, type ParsedFilter, type Topic } from '../base/message/topic.ts'
import type { OpenChannel } from '../coordination/port/channel.ts'
import type { Match } from '../routing/delivery.ts'
import type { LocalSubscriber } from '../sessions/local-subscriber.ts'
import type { Session } from '../sessions/session.ts'
import type { Durability, RecoveredSession } from '../store/port.ts'
import { Capacity } from './capacity/capacity.ts'
import { CatchUp } from './catch-up.ts'
import { Channels } from './channels.ts'
import { ClientMoves } from './client-moves.ts'
import { NodeDeparture } from './departure.ts'
import type { DrainProgress } from './drain.ts'
import { branchKey, branchValue, earlyClaimKey } from './failover/last-branch.ts'
import { Leases } from './failover/leases.ts'
import { LostNodes } from './failover/lost-nodes.ts'
import { isRelease080, release090Key } from './old-releases.ts'
import { convertClusterState } from './older-formats/cluster-state.ts'
import { FirstJoin } from './first-join.ts'
import { Forwarding } from './forwarding/forwarding.ts'
import { LostRelays } from './forwarding/lost-relays.ts'
import { announceMember } from './forwarding/hashed-members.ts'
import { LostSubscribers } from './forwarding/lost-subscribers.ts'
import { PersistedTables } from './forwarding/persisted-tables.ts'
import { QueuedWills } from './forwarding/queued-wills.ts'
import { sharedMembersOf } from './forwarding/shared-members.ts'
import { isOfNode, LocalSubscriptions, RemoteSubscriptions } from './forwarding/subscriptions.ts'
import { Gossip, type GossipOptions } from './gossip/gossip.ts'
import { clientAddressKey, filterKey, KeyKind, NodeState, nodeStateKey, standInKey, StartState } from './gossip/keys.ts'
import { SessionClaims } from './handover/claims.ts'
import { EndedSessions } from './handover/ended-sessions.ts'
import { Epochs } from './handover/epochs.ts'
import { EvictedSenders } from './handover/evicted-senders.ts'
import { Handover } from './handover/handover.ts'
import { OwnIncarnation } from './incarnation.ts'
import { Inventory } from './inventory.ts'
import { KnownNodes } from './known-nodes.ts'
import { Membership } from './membership/membership.ts'
import { type ClusterOptions, type ClusterSettings, defaultClusterSettings } from './options.ts'
import { PeerAddresses } from './peer-addresses.ts'
import { Readiness } from './readiness.ts'
import { NodeRemovals } from './removals.ts'
import { RetainedCorrections } from './retained/corrections.ts'
import { RetainedReplication } from './retained/replication.ts'
import { type NodeStatus, statusOf } from './status.ts'
import { subscribeBarrier } from './subscribe-barrier.ts'
import { TableChanges } from './table-changes.ts'
import { type ClusterTables, clusterTables } from './tables.ts'
import { Links } from './transport/links.ts'
import type { ClusterModule, NodeId } from './transport/peers.ts'
import { wireVersions } from './transport/wire.ts'
import type { LinkFault } from '../base/util/link-fault.ts'
import type { Steps } from '../base/util/steps.ts'

export { type ClusterOptions, type ClusterSettings, defaultClusterSettings } from './options.ts'
export type { NodeStatus } from './status.ts'

const tickMs = 100
/** Longest time that the other nodes have to confirm our table for a new session. */
const confirmMs = 5000

/**
 * One node of a cluster: creates the modules, and connects them with the broker.
 *
 *   const cluster = new ClusterNode({ … store, recovered })
 *   const broker = new Broker({ … store, cluster })
 *   broker.restore(recovered)
 *   cluster.start()                        dials; incoming streams: `cluster.links.accept(stream, node)`
 *   cluster.whenReady(() => …)             clients may connect: the subscriptions of the other nodes are known
 *   … cluster.stop(), broker.stop()
 *
 *   Links ─ frames ─▶ Membership · Gossip · Forwarding · RetainedReplication · Handover · Leases · Channels
 *
 * `TableChanges` applies the tables of other nodes, `NodeRemovals` forgets nodes, and `NodeDeparture` drains this one.
 */
export class ClusterNode implements Cluster {
  readonly alone = false
  readonly isIsolated: boolean
  readonly id: string
  readonly node: NodeId
  /** Increases with each start. */
  readonly incarnation: number
  readonly links: Links
  readonly membership: Membership
  readonly gossip: Gossip
  readonly forwarding: Forwarding
  readonly persistedTables: PersistedTables
  readonly lostRelays: LostRelays
  readonly lostSubscribers: LostSubscribers
  readonly nodes: KnownNodes
  readonly catchUp: CatchUp
  readonly queuedWills: QueuedWills
  readonly handover: Handover
  readonly channel: OpenChannel
  readonly inventory: Inventory
  readonly capacity: Capacity
  readonly clientMoves: ClientMoves
  readonly leases: Leases
  readonly firstJoin: FirstJoin
  broker!: BrokerSide
  retained!: RetainedReplication
  readonly #options: ClusterOptions & { readonly settings: ClusterSettings }
  /** What most modules need. */
  readonly #shared: Host &
    Pick<ClusterOptions, 'store' | 'topics'> &
    Pick<GossipOptions, 'self' | 'incarnation' | 'peers'>
  /** Completed by `setBroker`. */
  readonly #modules: ClusterModule[] = []
  readonly #storedTables: ClusterTables
  readonly #subscriptions: LocalSubscriptions
  readonly corrections: RetainedCorrections
  readonly #tableChanges: TableChanges
  readonly #removals: NodeRemovals
  readonly #readiness: Readiness
  readonly #addresses: PeerAddresses
  readonly #departure: NodeDeparture
  #stopTicking = () => {}

  constructor(options: ClusterOptions) {
    const { node, host, store, recovered, settings = defaultClusterSettings } = options
    this.#options = { ...options, settings }
    this.id = options.clusterId
    this.node = node
    this.isIsolated = options.isIsolated ?? false
    const tables = (this.#storedTables = clusterTables(store))
    convertClusterState(store, tables, recovered.sessions)
    const own = new OwnIncarnation(tables.node, store, host, recovered.restoreMarker !== undefined)
    const { value: incarnation, whenStored, superseded, isFirstStart } = own
    this.incarnation = incarnation
    this.links = new Links({
      ...options,
      self: node,
      incarnation,
      whenStored,
      superseded,
      // With a replica, a process that a stand-in has replaced may still run, and would forward its last messages again.
      storedIncarnationOf: (other) => (store.replica ? this.persistedTables.versionOf(other).incarnation : 0),
      beforeLinked: (other) => {
        this.#tableChanges.restarted.notice(other)
        channels.beforeLinked(other)
        this.firstJoin.linked()
        this.catchUp.linked(other)
        this.queuedWills.linked(other)
      },
      failures: {
        refused: (other) => {
          this.membership.refused(other)
          this.leases.refused(other)
        },
        turnedAway: (other, dialledMs) => this.leases.turnedAway(other, dialledMs),
      },
      wire: wireVersions,
      modules: this.#modules,
    })
    const { clock, random, log } = host
    this.#shared = { clock, random, log, self: node, incarnation, peers: this.links, store, topics: options.topics }
    const busyBytes = (from: NodeId): number => this.links.busyBytes(from)
    this.membership = new Membership({ ...this.#shared, address: options.address, busyBytes })
    this.membership.on({ superseded })
    this.#addresses = new PeerAddresses(tables.addresses, this.links, this.membership)
    this.gossip = this.#createGossip()
    this.#subscriptions = new LocalSubscriptions(this.gossip.own)
    this.forwarding = this.#createForwarding()
    this.persistedTables = new PersistedTables(tables, store.hasDisk)
    store.onCommit(() => this.persistedTables.storeVersions((other) => this.gossip.replica(other)))
    this.nodes = new KnownNodes(this.links, this.membership, this.gossip, this.persistedTables)
    this.catchUp = new CatchUp(this.nodes, () => clock.now())
    this.queuedWills = new QueuedWills(this.forwarding, () => this.catchUp.isActive)
    this.lostRelays = new LostRelays(this, tables.node)
    const channels: Channels = new Channels(this)
    this.channel = (kind, listener) => channels.open(kind, listener)
    const claims = new SessionClaims(this.gossip.own, this.id)
    this.lostSubscribers = new LostSubscribers(this, claims, tables.node, log)
    for (const start of own.earlier) this.lostSubscribers.continues(start)
    this.#tableChanges = new TableChanges(this, channels, tables.addresses, log)
    const evictedSenders = new EvictedSenders(tables.node, () => clock.now() + store.offsetMs)
    this.#removals = new NodeRemovals({
      cluster: this,
      tableChanges: this.#tableChanges,
      addresses: this.#addresses,
      evictedSenders,
      lostNodes: new LostNodes(this, tables.node),
      log,
    })
    this.#departure = new NodeDeparture(this, store, clock)
    this.clientMoves = new ClientMoves(this, () => clock.now())
    this.corrections = new RetainedCorrections({ cluster: this, clock, store })
    this.handover = this.#createHandover(evictedSenders, claims)
    this.onDrain(this.handover.relay)
    this.inventory = new Inventory(this, this.#departure.drainables)
    this.capacity = new Capacity(this, () => clock.now())
    const { links, membership, nodes, gossip, persistedTables, isStandIn } = this
    const voters = () => this.broker.parts.voters.all()
    this.leases = new Leases({ clock, peers: links, membership, nodes, voters, replica: store.replica })
    const { absent } = this.#tableChanges
    const joins = options.join.length > 0
    this.firstJoin = new FirstJoin({ links, membership, nodes, gossip, tables, absent, isFirstStart }, options)
    this.#readiness = new Readiness({ clock, log, links, membership, nodes, persistedTables, absent, joins, isStandIn })
    this.#modules.push(membership, this.gossip, this.forwarding, this.handover, this.leases, channels)
    this.#listen()
  }

  get sharedMembers(): Cluster['sharedMembers'] {
    return sharedMembersOf(this.forwarding)
  }

  /** The memory of the gossip tables of all nodes, and of the tree for some of their filters. Nearly all of it is outside the heap. */
  get routeBytes(): number {
    return this.gossip.ownBytes + this.persistedTables.bytes + this.forwarding.subscriptions.bytes
  }

  /** Dials the other nodes. Call it after the broker was restored. */
  start(): void {
    const { host, join } = this.#options
    this.lostRelays.tick()
    this.#announceEarlyClaim()
    this.gossip.own.set(KeyKind.start, StartState.restored)
    // The clients of a failed node connect again and again, and must not find a part of its sessions missing.
    if (this.#options.store.replica) this.gossip.dropOwnChanges()
    this.#readiness.start(this.isIsolated)
    this.#readiness.whenReady(() => {
      for (const node of this.persistedTables.nodes()) {
        const address = this.#storedTables.addresses.get(node)
        if (address) this.membership.remember(node, address, this.persistedTables.versionOf(node).incarnation)
      }
    })
    this.retained.start()
    for (const address of join) this.links.join(address)
    this.#stopTicking = host.clock.every(tickMs, () => this.#tick())
  }

  /** Calls `then` when the subscriptions of the other nodes are known. Only a node that has joined before gives up waiting. */
  whenReady(then: () => void): void {
    this.#readiness.whenReady(then)
  }

  get ready(): boolean {
    return this.#readiness.isReady
  }

  get hasJoined(): boolean {
    return this.links.unansweredSeeds === 0 || [...this.nodes.all()].length > 0
  }

  get joinFaults(): (LinkFault & { readonly address: string })[] {
    return [...this.links.seeds.values()].flatMap(({ address, fault }) => (fault ? [{ ...fault, address }] : []))
  }

  /** This node accepts no clients and no sessions. A stand-in never does. */
  get draining(): boolean {
    return this.#departure.hasBegun || this.isStandIn
  }

  get isStandIn(): boolean {
    return this.#options.standInOn !== undefined
  }

  /** The result of a failed drain that waits for the operator. A stand-in repeats its drain by itself. */
  get failedDrain(): DrainProgress | undefined {
    return this.isStandIn ? undefined : this.#departure.failure
  }

  get drained(): boolean {
    return this.#departure.isDone
  }

  /**
   * Accepts no new clients, disconnects the others, and gives all sessions and other state to other nodes. A repeated call
   * continues the drain. Returns false when no node can take over.
   * @param then called at the end: the node may leave, or it keeps what could not be handed over
   */
  drain(clientsPerSecond: number, then: (drained: DrainProgress) => void): boolean {
    return this.#departure.drain(clientsPerSecond, then)
  }

  /** What a drain still has to move, besides sessions. */
  unmoved(): string[] {
    return this.#departure.unmoved()
  }

  stop(): void {
    this.clientMoves.stop()
    this.#departure.stop()
    this.#stopTicking()
    this.membership.stop()
    this.gossip.stop()
    this.forwarding.stop()
    this.retained.stop()
    this.links.stop()
  }

  /** Leaves the cluster for good: the other nodes discard their queues for this one. */
  leave(): void {
    this.membership.leave()
    this.#storedTables.node.set('left', this.incarnation)
    this.stop()
  }

  /** Removes a node that will not return from all nodes. Returns the size of the discarded queue for it. */
  evict(node: NodeId): QueueLoss {
    const discarded = this.#removals.evict(node)
    this.membership.evict(node, this.#removals.lostNodes.get(node))
    return discarded
  }

  /** This node first, then the others by name. */
  status(): NodeStatus[] {
    return statusOf(this, this.#options.address, this.#removals.lostNodes)
  }

  /** Nodes that can answer now. */
  reachable(): Iterable<NodeId> {
    return this.nodes.reachable()
  }

  // ── the broker's port ──────────────────────────────────────────────────────────────────────────────────────────

  setBroker(broker: BrokerSide): void {
    this.broker = this.forwarding.broker = broker
    this.lostSubscribers.attach()
    this.retained = new RetainedReplication({
      ...this.#shared,
      retained: broker.retained,
      sessions: broker.sessions,
      corrections: this.corrections,
      rows: this.#storedTables.node,
      durability: (topic) => broker.publishing.router.durabilityOf(topic),
      members: () => this.nodes.all(),
      tombstoneSeconds: this.#options.settings.tombstoneSeconds,
    })
    // The modules hear of a link in the order of their frame types.
    this.#modules.splice(this.#modules.indexOf(this.handover), 0, this.retained)
  }

  isMember(node: NodeId): boolean {
    return [...this.nodes.all()].includes(node)
  }

  onDrain(state: Drainable): void {
    this.#departure.drainables.push(state)
  }

  *restore(sessions: readonly RecoveredSession[]): Steps<void> {
    this.forwarding.restore(sessions)
    this.handover.restore(sessions)
    yield* this.#tableChanges.restore()
  }

  subscriptionChanged(session: LocalSubscriber, filter: ParsedFilter, present: boolean): void {
    if (this.handover.isHidden(session)) return
    this.#subscriptions.changed(filter, session.persistent, present, session.clientId)
    this.#announceMember(session, filter, present)
  }

  strategiesChanged(): void {
    for (const group of this.broker.tree.groups())
      for (const { subscriber } of group.deliveries) this.#announceMember(subscriber, group, true)
  }

  #announceMember(session: LocalSubscriber, filter: ParsedFilter, present: boolean): void {
    if (filter.group === undefined || isOfNode(filter.filter) || this.handover.isHidden(session)) return
    const isHashed = this.broker.tree.strategyOf(filter.group) !== 'balanced'
    announceMember(this.gossip.own, session, filter, present && isHashed)
  }

  persistenceChanged(session: Session): void {
    if (!this.handover.isHidden(session)) this.#subscriptions.persistence(session)
    for (const name of session.subscriptions.keys()) {
      const group = name.startsWith('$share/') ? this.broker.tree.group(parseFilter(name)) : undefined
      if (group?.has(session) === true) this.#announceMember(session, group, true)
    }
    this.handover.began(session)
  }

  locateSession(request: SessionRequest, then: (decision: SessionDecision) => void): void {
    const refusal = this.#departure.refusal()
    if (refusal) return then(refusal)
    // A drain may begin while another node hands the session over.
    this.handover.locateSession(request, (decision) => then(this.#departure.refusal() ?? decision))
  }

  /** Until a failover, a node that has not heard of a session would give its client an empty one. */
  sessionBarrier(): RemoteAckCounter | undefined {
    const { store } = this.#options
    if (store.replica === undefined || !this.handover.absentOwners.isEverAwaited) return undefined
    const wait = new RemoteAckCounter()
    wait.hold()
    const isAlive = (node: NodeId): boolean => this.membership.isAlive(node)
    this.gossip.whenConfirmed(this.membership.alive(), confirmMs, () => wait.release(), isAlive)
    return wait
  }

  subscribeBarrier(isStored: boolean): RemoteAckCounter | undefined {
    return subscribeBarrier(this, this.#shared.clock, this.#options.settings.barrierMs, isStored)
  }

  forward(message: Message, durability: Durability, local: Match<LocalSubscriber>, handling: Handling): Forwarded {
    const forwarded = this.forwarding.forward(message, durability, local, handling)
    if (message.stamp !== undefined)
      this.retained.replicate(message, (node) => this.forwarding.wasSentTo(node, message))
    return forwarded
  }

  isOutOfReach(node: NodeId): boolean {
    const queue = this.forwarding.findQueue(node)
    return queue !== undefined && !(queue.linked && queue.reachable && !queue.isPaused)
  }

  missedBy(node: NodeId, filters: readonly string[]): ((topic: Topic) => boolean) | undefined {
    if (!this.isOutOfReach(node)) return undefined
    const queue = this.forwarding.findQueue(node)
    if (filters.every((filter) => this.persistedTables.get(node, filterKey(filter)) !== 0)) return undefined
    return (topic) => {
      const { deliveries } = this.forwarding.subscriptions.match(topic)
      return !isOfNode(topic.name) && !deliveries.some((one) => one.subscriber === queue && one.isPersistent)
    }
  }

  // ── creating the modules ───────────────────────────────────────────────────────────────────────────────────────

  #createGossip(): Gossip {
    const { clusterId, clientAddress, standInOn } = this.#options
    const gossip = new Gossip({ ...this.#shared, key: clusterId, storedRows: this.#storedTables.peerValues.rows })
    gossip.own.set(KeyKind.start, StartState.restoring)
    gossip.own.set(release090Key, 1)
    // An empty table would not be sent, and other nodes would wait for it.
    gossip.own.set(nodeStateKey, standInOn === undefined ? NodeState.serving : NodeState.draining)
    gossip.own.set(branchKey, branchValue(this.#options.store.replica?.branch))
    if (clientAddress !== undefined) gossip.own.set(clientAddressKey(clientAddress), 1)
    if (standInOn !== undefined) gossip.own.set(standInKey(standInOn), 1)
    return gossip
  }

  #createForwarding(): Forwarding {
    const { random } = this.#shared
    const { node, links, membership } = this
    const { rows } = this.#storedTables.peerValues
    const hashKey = [random.below(0x1_0000_0000), random.below(0x1_0000_0000)] as const
    return new Forwarding({
      ...this.#shared,
      storedTables: this.#storedTables,
      settings: this.#options.settings,
      isLinkedToAll: () => [...membership.alive()].every((other) => other === node || links.version(other) > 0),
      keepsRemoved: (other) => this.#tableChanges.missedMoves.isFrom(other),
      deliverToMoved: (message, durability) => this.handover.deliverToMoved(message, durability),
      deliverToReturned: (claim, message, durability) => this.lostSubscribers.deliver(claim, message, durability),
      keepOrphan: (other, message, filters) => this.lostSubscribers.keep(other, message, filters),
      keepForLost: (message, local, isRouted) => this.lostSubscribers.keepPublished(message, local, isRouted),
      barrierLsn: () => Math.max(this.persistedTables.barrierLsn, this.handover.exportedAt),
      exportedAt: () => this.handover.exportedAt,
      subscriptions: new RemoteSubscriptions(hashKey, (queue) => rows.keysOf(queue.node)),
    })
  }

  #createHandover(evictedSenders: EvictedSenders, claims: SessionClaims): Handover {
    const { node, host } = this.#options
    const { gossip, forwarding, nodes } = this
    return new Handover({
      ...this.#shared,
      storedTables: this.#storedTables,
      epochs: new Epochs(node, host.random, () => nodes.all()),
      claims,
      absentOwnerPolicy: this.#options.settings,
      broker: () => this.broker,
      accepts: () => !this.draining && this.broker.parts.memory.step === 0,
      nodes,
      catchUp: this.catchUp,
      gossip,
      forwarding,
      corrections: this.corrections,
      missedMoves: this.#tableChanges.missedMoves,
      evictedSenders,
      endedSessions: new EndedSessions(this.#storedTables.ended, gossip.own, nodes),
    })
  }

  #listen(): void {
    this.membership.on({
      discovered: (node, address) => this.links.connect(node, address),
      alive: (node) => this.forwarding.setAlive(node, true),
      dead: (node, left, incarnation) => {
        this.forwarding.setAlive(node, false)
        if (left) this.#removals.left(node, incarnation)
      },
      evicted: (node, incarnation) => this.#removals.evicted(node, incarnation),
    })
    this.gossip.on({
      changed: (node, key, value, before) => this.#tableChanges.changed(node, key, value, before),
      advanced: (node) => {
        this.#tableChanges.restarted.advanced(node)
        const table = this.gossip.replica(node)!
        if (isRelease080(table)) this.links.rejectRelease(node, table.incarnation)
      },
    })
  }

  /** A reload or a new connection to the database can change it. */
  #announceEarlyClaim(): void {
    const { replica } = this.#options.store
    if (replica) this.gossip.own.set(earlyClaimKey, Number(replica.allowsEarlyClaim))
  }

  #tick(): void {
    this.#announceEarlyClaim()
    // Only barriers wait for the copies of other nodes' state, so the others of one tick share a sync.
    this.#options.store.requestSync(Math.max(this.persistedTables.barrierLsn, this.retained.unsyncedLsn))
    this.nodes.tick()
    this.catchUp.tick()
    this.queuedWills.tick()
    this.leases.tick()
    this.#addresses.tick()
    this.#tableChanges.missedMoves.tick()
    this.#removals.tick()
    this.#tableChanges.restarted.tick()
    this.lostRelays.tick()
    this.lostSubscribers.tick()
    this.handover.tick()
    this.corrections.tick()
    this.clientMoves.tick()
    this.#departure.tick()
    this.inventory.tick(this.#shared.clock.now())
    this.capacity.tick()
    this.#tableChanges.withdrawOutdated()
    this.firstJoin.tick()
    this.#readiness.tick(this.firstJoin.isWaiting)
  }
}
