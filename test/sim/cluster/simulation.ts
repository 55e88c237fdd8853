import type { ClusterSettings } from '../../../src/cluster/cluster.ts'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import type { Session } from '../../../src/sessions/session.ts'
import type { DurabilityRule } from '../../../src/sessions/durability.ts'
import { isLater } from '../../../src/cluster/handover/epochs.ts'
import { unpackGrant } from '../../../src/routing/delivery.ts'
import { defaultClusterSettings } from '../../../src/cluster/cluster.ts'
import { type ClusterTables, clusterTables, parseRowKey } from '../../../src/cluster/tables.ts'
import type { NodeId } from '../../../src/cluster/transport/peers.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import type { Machine } from '../../cluster/support/machine.ts'
import { SimulationRandom } from '../random.ts'
import { idOf } from '../publication.ts'
import { Link } from '../link.ts'
import type { RecoveredSession } from '../../../src/store/port.ts'
import type { SimulatedClock } from '../clock.ts'
import type { Wire } from '../wire.ts'
import { Violation } from '../simulation.ts'
import { ClusterHistory, type SubscriptionHistory, isShared, matches, type Publication } from './history.ts'
import { lostSessionMs } from '../../../src/cluster/forwarding/lost-subscribers.ts'
import { internalQueues } from '../../../src/sessions/stored/stored-sessions.ts'
import { AllowedLosses } from './allowed-losses.ts'
import { SessionLog } from './session-log.ts'
import { Operator } from './operator.ts'
import { SimulatedClient, type SimulatedClientOptions } from './client.ts'

export interface ClusterSimulationOptions extends Pick<
  TestClusterOptions,
  'limits' | 'creditBytes' | 'keeps' | 'networkConditions' | 'skewMs' | 'joinsAll'
> {
  readonly seed: number
  readonly nodes: number
  readonly settings?: Partial<ClusterSettings>
  /** Durability rules for some topics. */
  readonly classes?: readonly DurabilityRule[]
  /** Receives a line for each event, to analyse a seed. */
  readonly print?: ((line: string) => void) | undefined
}

/** The longest delay of a client's data. */
const clientLatencyMs = 2
/** How long a node may wait for the session of a client, plus a tolerance. */
const patienceMs = 9000
/** The time that delayed traffic needs after a pause. */
const catchUpMs = 1000

interface Period {
  readonly fromMs: number
  toMs: number
}

/**
 * A cluster and its clients in one thread, reproducible by a seed: the product code is real; clocks, networks and disks are
 * simulated.
 *
 *   Client ── Wire ── Link ── Broker ── ClusterNode ── Links ── End ══ End ── …        every connection is driven by events of `SimulatedClock`
 */
export class ClusterSimulation {
  readonly cluster: TestCluster
  readonly time: SimulatedClock
  readonly random: SimulationRandom
  readonly history: ClusterHistory
  readonly losses: AllowedLosses
  readonly operator: Operator
  readonly sessions: SessionLog
  readonly clients: SimulatedClient[] = []
  readonly nodes: readonly NodeId[]
  readonly barrierMs: number
  readonly mayBeginAfresh: boolean
  /** The event numbers of the last crash and the last power failure. */
  crashedSeq = -1
  powerSeq = -1
  /** The event number of the last crash of a machine with data. */
  crashSeq = -1
  /** Periods in which a node was stopped or a link was down, so that traffic may have been delayed. */
  readonly #pauses: Period[] = []
  readonly #outages: (Period & { readonly node: NodeId })[] = []
  /** In the fault-free phase no message may be lost. */
  isQuiet = false
  /** All nodes agree, so each subscription must work on each of them. */
  isSettled = false
  readonly #classes: readonly DurabilityRule[]
  readonly #print: ((line: string) => void) | undefined
  readonly #links = new Map<NodeId, Link[]>()
  /** By client ID: the event of its last connection to each node. */
  readonly #connectedSeq = new Map<string, Map<NodeId, number>>()
  readonly #torn = new Set<NodeId>()
  #starting: NodeId = ''
  /** Connections that wait for CONNACK. */
  #connecting: { readonly wire: Wire; readonly sinceMs: number }[] = []
  #hash = 0x811c9dc5
  #fault: Violation | undefined
  #linkNumber = 0
  /** Messages of an ended session, or expired ones, have become dead letters. */
  #hasDeadLetters = false

  constructor({ seed, nodes, settings, print, classes = [], ...options }: ClusterSimulationOptions) {
    this.#print = print
    this.#classes = classes
    this.nodes = 'abcde'.slice(0, nodes).split('')
    const all = { ...defaultClusterSettings, ...settings }
    // A later SUBACK may have given up on a suspect.
    this.barrierMs = Math.min(all.barrierMs, 250) * 0.9
    this.mayBeginAfresh = all.absentOwner === 'fresh'
    let cluster: TestCluster | undefined = undefined as TestCluster | undefined
    cluster = new TestCluster(
      this.nodes,
      {
        ...options,
        settings: all,
        keeping: { durability: 'fsync', durabilityByTopic: classes, overflow: 'drop-newest' },
        crosses: (from, to, bytes) => cluster && this.#crosses(`${from}▶${to}`, bytes, false),
        withBroker: (broker, machine) => {
          this.#watchWills(broker, machine)
          this.#watchDeadLetters(broker)
        },
        logged: ({ level, message, fields }, machine) => this.#logged(level, message, fields, machine),
      },
      seed,
    )
    this.cluster = cluster
    this.time = cluster.time
    this.random = new SimulationRandom(seed).fork(21)
    this.history = new ClusterHistory(this.time)
    this.losses = new AllowedLosses(this.history)
    this.operator = new Operator(this)
    this.sessions = new SessionLog(this)
  }

  client(options: SimulatedClientOptions): SimulatedClient {
    const client = new SimulatedClient(options, this)
    this.clients.push(client)
    return client
  }

  get hash(): number {
    return this.#hash >>> 0
  }

  print(line: string): void {
    if (this.#print) this.#print(`${this.cluster?.time.now().toFixed(3)} #${this.cluster?.time.seq} ${line}`)
  }

  /** Ends the simulation, even if a caller catches the error. */
  fail(rule: string, what: string): never {
    this.#fault ??= new Violation(`${rule}: ${what} (event ${this.time.seq})`)
    throw this.#fault
  }

  run(ms: number, done: () => boolean = () => false): boolean {
    const { time } = this
    const untilMs = time.now() + ms
    while (!done()) {
      if (time.nextMs > untilMs) {
        time.stall(Math.max(0, untilMs - time.now()))
        return false
      }
      time.step()
      if (this.#fault) throw this.#fault
    }
    return true
  }

  // ── nodes ──────────────────────────────────────────────────────────────────────────────────────────────────────

  machine(node: NodeId): Machine {
    return this.cluster.machine(node)
  }

  /** Whether clients can connect to this node. */
  isOpen(node: NodeId): boolean {
    const { isUp, ready, cluster } = this.machine(node)
    return isUp && ready && !cluster.draining
  }

  /** The nodes that this node can reach. */
  live(node: NodeId): Iterable<NodeId> {
    const machine = this.machine(node)
    return machine.isUp ? machine.cluster.reachable() : []
  }

  crash(node: NodeId, how: 'kill' | 'power', quietly: boolean, isEmpty = false): void {
    if (!this.machine(node).isUp) return
    this.print(`${node} crashes: ${how}`)
    this.#outages.push({ node, fromMs: this.time.now(), toMs: Infinity })
    this.crashedSeq = this.time.seq
    if (!isEmpty) this.crashSeq = this.time.seq
    if (how === 'power') {
      this.powerSeq = this.time.seq
      this.#torn.add(node)
    }
    this.losses.crashes(node, this.machine(node).broker.retained)
    this.cluster.crash(node, how, quietly)
    for (const client of this.clients) client.crashed(node)
    for (const link of this.#links.get(node) ?? []) link.brokerCrashed(this.random.chance(0.5))
    this.#links.delete(node)
  }

  /** A node without its disk restarts only after all running nodes have evicted it. */
  startNode(node: NodeId): void {
    if (this.machine(node).isUp || !this.operator.mayStart(node)) return
    this.print(`${node} starts${this.operator.lost.has(node) ? ', with another disk' : ''}`)
    this.#read(node, () => {
      this.operator.started(node)
      this.cluster.restart(node)
    })
    this.losses.restarted(node, this.machine(node).broker.retained)
    for (const { options } of this.clients) this.#noteWaitingWills(options.id)
    this.operator.watch(node)
    this.sessions.watch(node)
    for (const outage of this.#outages) if (outage.node === node) outage.toMs = Math.min(outage.toMs, this.time.now())
  }

  /** The checker decides whether the message could be lost, so a dead letter excuses no missing delivery. */
  #watchDeadLetters({ parts: { deadLetters } }: FleetBroker): void {
    const lost = deadLetters.lost.bind(deadLetters)
    deadLetters.lost = (loss, key, message) => {
      const isKept = lost(loss, key, message)
      if (isKept && (loss === 'session-ended' || loss === 'expired')) this.#hasDeadLetters = true
      return isKept
    }
  }

  /** A will that has to wait is discarded if its client is online on another node, or has replaced its retained message there. */
  #watchWills({ parts }: FleetBroker, { name }: Machine): void {
    parts.observer.connected = ({ id }) => {
      this.#connectedSeq.set(id, new Map(this.#connectedSeq.get(id)).set(name, this.time.seq))
      this.#noteWaitingWills(id)
      for (const { will } of this.#sessionsOf(id, name)) if (will?.retain) this.losses.outdated(will.payload)
    }
    parts.sessions.listeners.onChange((id) => {
      if (parts.sessions.get(id)?.will !== undefined) this.#noteWaitingWills(id)
    })
    const { queuedWills } = parts.cluster
    const add = queuedWills.add.bind(queuedWills)
    queuedWills.add = (message, check) => {
      const will = this.history.find(idOf(message.payload()))
      add(message, (then) => {
        const wasElsewhere = will !== undefined && this.#isElsewhere(will, name)
        check((isRenewed) => {
          if (will && isRenewed && (wasElsewhere || this.#isElsewhere(will, name))) this.losses.wills.add(will)
          then(isRenewed)
        })
      })
    }
  }

  /** Whether the client of a will is online on another node, or has connected to one since it left the will. */
  #isElsewhere({ by: { options }, sentSeq }: Publication, home: NodeId): boolean {
    if (this.#sessionsOf(options.id, home).some(({ online }) => online)) return true
    return [...(this.#connectedSeq.get(options.id) ?? [])].some(([node, seq]) => node !== home && seq > sentSeq)
  }

  /** On the running nodes. */
  #sessionsOf(clientId: string, except?: NodeId): Session[] {
    const running = this.nodes.map((node) => this.machine(node)).filter(({ isUp, name }) => isUp && name !== except)
    return running.flatMap(({ broker }) => broker.sessions.get(clientId) ?? [])
  }

  #noteWaitingWills(clientId: string): void {
    this.losses.reconnected(this.#sessionsOf(clientId))
  }

  restart(node: NodeId): void {
    this.crash(node, 'kill', false)
    this.startNode(node)
  }

  /** Reads the disk of a stopped machine. */
  inspect(node: NodeId, look: Parameters<Machine['inspect']>[0]): void {
    this.#read(node, () => this.machine(node).inspect(look))
  }

  /** A power failure may have damaged the end of the log. */
  #read(node: NodeId, run: () => void): void {
    const before = this.#starting
    this.#starting = node
    run()
    this.#starting = before
  }

  /** Nodes that are not lost. */
  get present(): readonly NodeId[] {
    const { lost } = this.operator
    return lost.size === 0 ? this.nodes : this.nodes.filter((node) => !lost.has(node))
  }

  /** Drains a node, which leaves the cluster when it is empty. */
  drain(node: NodeId): void {
    const { process, cluster, isUp } = this.machine(node)
    if (!isUp || cluster.draining) return
    this.print(`${node} is to be emptied`)
    process.enter(() => {
      cluster.drain(50, ({ done, remaining }) => {
        this.print(`${node} is ${done ? 'empty' : `not empty: ${remaining} sessions`}`)
        if (!done) return
        cluster.leave()
        this.time.after(20, () => {
          if (this.machine(node).cluster === cluster) this.crash(node, 'kill', false, true)
        })
      })
    })
  }

  /** Whether an acknowledged message on this topic was lost although its durability class rules this out. */
  survives({ topic, sentSeq }: Publication): boolean {
    const rule = this.#classes.find(({ filter }) => matches(filter, topic))
    if (rule === undefined || rule.durability === 'fsync') return true
    return sentSeq > (rule.durability === 'os' ? this.powerSeq : this.crashedSeq)
  }

  stop(node: NodeId): void {
    this.#stands()
    this.print(`${node} stands still`)
    this.machine(node).process.stop()
    for (const other of this.nodes) if (other !== node) this.cluster.flapped(node, other)
  }

  resume(node: NodeId): void {
    const { process } = this.machine(node)
    if (!process.isStopped) return
    this.print(`${node} goes on`)
    process.resume(this.random.chance(0.5))
    this.#goesOn()
  }

  cut(from: NodeId, to: NodeId): void {
    this.print(`nothing passes from ${from} to ${to}`)
    this.cluster.cut(from, to)
    this.#stands()
  }

  partition(left: readonly NodeId[], right: readonly NodeId[]): void {
    this.print(`parted: ${left.join()} | ${right.join()}`)
    this.cluster.partition(left, right)
    this.#stands()
  }

  heal(): void {
    this.print('healed')
    this.cluster.heal()
    this.#goesOn()
  }

  /** Whether any node was stopped during this period. */
  wasPaused(fromMs: number, toMs: number): boolean {
    return this.#pauses.some((still) => still.fromMs <= toMs && fromMs <= still.toMs + catchUpMs)
  }

  /** Whether a node had no link to another one during this period. */
  wasApart(fromMs: number, toMs: number): boolean {
    const overlaps = (outage: Period): boolean => outage.fromMs <= toMs && fromMs <= outage.toMs + catchUpMs
    return this.wasPaused(fromMs, toMs) || this.#outages.some(overlaps)
  }

  /** The nodes that crashed during this period. */
  crashedBetween(fromMs: number, toMs: number): NodeId[] {
    return this.#outages.filter((outage) => fromMs <= outage.fromMs && outage.fromMs <= toMs).map(({ node }) => node)
  }

  /** How far the wall clock of this node is behind the fastest one. */
  clockLagMs(node: NodeId): number {
    const wallMs = (one: NodeId): number => this.machine(one).process.wall()
    return Math.max(...this.nodes.map(wallMs)) - wallMs(node)
  }

  /** The message that this node retains on a topic. */
  retainedAt(node: NodeId, topic: string): Publication | undefined {
    const message = this.machine(node).broker.retained.get(topic)
    return message && this.history.find(idOf(message.payload()))
  }

  #stands(): void {
    if (this.#pauses.at(-1)?.toMs !== Infinity) this.#pauses.push({ fromMs: this.time.now(), toMs: Infinity })
  }

  #goesOn(): void {
    const last = this.#pauses.at(-1)
    const stands = this.cluster.isCut || this.nodes.some((node) => this.machine(node).process.isStopped)
    if (last && !stands) last.toMs = Math.min(last.toMs, this.time.now())
  }

  // ── clients ────────────────────────────────────────────────────────────────────────────────────────────────────

  dial(wire: Wire, clientId: string, node: NodeId): void {
    const machine = this.machine(node)
    const number = this.#linkNumber++
    const link = new Link(`${clientId}:${number}`, {
      time: this.time,
      process: machine.process,
      store: machine.store,
      random: this.random.fork(100 + number),
      networkConditions: { latencyMs: clientLatencyMs, spikeProbability: 0, burstBytes: 65_536 },
      peer: wire,
      trace: (direction, name, bytes) => this.#crosses(`${direction} ${node} ${name}`, bytes, true),
    })
    wire.link = link
    this.#connecting.push({ wire, sinceMs: this.time.now() })
    const links = this.#links.get(node)
    if (links) links.push(link)
    else this.#links.set(node, [link])
    machine.process.enter(() => link.open(machine.broker.accept(link)))
  }

  /** The subscriptions that must receive a message that is now sent to `node`. */
  mustReach(publication: Publication, node: NodeId): readonly SubscriptionHistory[] {
    if (publication.qos === 0) return []
    const must: SubscriptionHistory[] = []
    for (const { session } of this.clients) {
      if (!session.persistent || !session.alive) continue
      for (const subscription of session.subscriptions)
        if (
          subscription.qos > 0 &&
          subscription.certainFrom < this.time.seq &&
          subscription.certainTo === Infinity &&
          (subscription.group !== undefined) === isShared(publication.topic) &&
          matches(subscription.filter, publication.topic) &&
          this.#isInformed(subscription, node)
        )
          must.push(subscription)
    }
    return must
  }

  /** Whether the client's session on this node has the subscription, and no clean start is about to end it. */
  has(node: NodeId, { session, name, qos }: SubscriptionHistory): boolean {
    const { id } = session.client.options
    const grant = this.machine(node).broker.sessions.get(id)?.subscriptions.get(name)
    return grant !== undefined && unpackGrant(grant).qos >= qos && !this.sessions.isCleaned(id, node)
  }

  /** Whether `node` knows of the subscription at a node that has it. Kind 4: a partition keeps it from the other side. */
  #isInformed(subscription: SubscriptionHistory, node: NodeId): boolean {
    if (this.isSettled) return true
    const { home, informed, session, filter, group } = subscription
    const epochAt = (other: NodeId) => this.machine(other).broker.sessions.get(session.client.options.id)?.epoch ?? 0
    const knows = (owner: NodeId): boolean => {
      const key = group === undefined ? `f${filter}` : `p${group}/${filter}`
      const value = this.cluster.node(node).gossip.replica(owner)?.get(key) ?? 0
      return owner === node || (group === undefined ? (value & 2) !== 0 : value > 0)
    }
    const running = this.nodes.filter((other) => this.machine(other).isUp)
    const isAtHome = running.every((other) => epochAt(other) > 0 === (other === home))
    if (isAtHome && (informed.has(node) || knows(home))) return true
    const isLatest = (owner: NodeId) => !this.nodes.some((other) => isLater(epochAt(other), epochAt(owner)))
    return running.some((owner) => this.has(owner, subscription) && isLatest(owner) && knows(owner))
  }

  // ── final checks ───────────────────────────────────────────────────────────────────────────────────────────────

  /** Describes pending activity and differences between nodes; undefined if there are none. */
  activity(): string | undefined {
    const waiting = this.clients.filter(({ settled }) => !settled).map(({ options }) => options.id)
    if (waiting.length > 0) return `not settled: ${waiting.join()}`
    // An abandoned CONNECT may still create a session.
    const nowMs = this.time.now()
    this.#connecting = this.#connecting.filter(({ wire, sinceMs }) => !wire.accepted && nowMs - sinceMs < patienceMs)
    if (this.#connecting.some(({ wire }) => wire.isIgnored)) return 'a CONNECT that was given up is under way'
    for (const node of this.present) {
      const why = this.#activityOf(node)
      if (why !== undefined) return `${node}: ${why}`
    }
    for (const { options, node } of this.clients) {
      const owners = this.present.filter((name) => this.machine(name).broker.sessions.get(options.id))
      if (owners.join() !== node) return `owners of ${options.id}, which is at ${node}: ${owners.join()}`
    }
    return undefined
  }

  #activityOf(node: NodeId): string | undefined {
    const { broker, cluster } = this.machine(node)
    if (this.operator.evicted.has(node)) return 'was given up, and has to be started again'
    if ([...cluster.reachable()].length < this.present.length - 1) return `sees only ${[...cluster.reachable()].join()}`
    if (broker.pending > 0) {
      const waiting = [...broker.sessions.values()].filter(({ pending }) => pending > 0)
      return `${broker.pending} copies wait for ${waiting.map(({ clientId }) => clientId).join()}`
    }
    if (cluster.corrections.pending > 0) return `${cluster.corrections.pending} retained corrections wait`
    for (const to of cluster.forwarding.nodes()) {
      if (to.messages > 0 || to.pending > 0) return `${to.messages} messages wait for ${to.node}`
      if (to.storing && !to.isEvicted) return `writes down what is for ${to.node}`
    }
    for (const other of this.operator.lost) {
      const known = cluster.status().find((status) => status.node === other)
      if (known) return `${other}, which is lost, is ${known.state}`
      if (cluster.gossip.replica(other) !== undefined) return `the table of ${other}, which is lost, is left`
    }
    for (const other of this.present) {
      if (other === node) continue
      const { gossip } = this.cluster.node(other)
      if (cluster.gossip.replica(other)?.hash !== gossip.own.hash) return `another table of ${other}`
    }
    const [first] = this.present
    const { retained } = this.machine(first!).broker
    for (const topic of this.history.retainedTopics()) {
      const [here, there] = [broker.retained.get(topic), retained.get(topic)]
      if (here?.stamp?.ms !== there?.stamp?.ms || String(here?.payload()) !== String(there?.payload()))
        return `another message retained on ${topic} than at ${first}`
    }
    const claims = [...cluster.gossip.own.entries()].filter(([key]) => key.startsWith('c')).length
    if (claims !== broker.sessions.size) return `${claims} claims for ${broker.sessions.size} sessions`
    return this.#imbalance(node)
  }

  #imbalance(node: NodeId): string | undefined {
    const { broker, cluster } = this.machine(node)
    const { published, matched, unmatched, refused, copies, delivered, undelivered } = broker.ledger
    if (published !== matched + unmatched + refused)
      return `published ${published} ≠ matched ${matched} + unmatched ${unmatched} + refused ${refused}`
    if (copies !== delivered + broker.pending + undelivered)
      return `copies ${copies} ≠ delivered ${delivered} + pending ${broker.pending} + undelivered ${undelivered}`
    broker.checkInvariants()
    cluster.forwarding.subscriptions.checkInvariants()
    const publication = cluster.forwarding.ledger
    if (publication.copies !== publication.delivered + publication.lostTotal)
      return `sent ${publication.copies} ≠ delivered ${publication.delivered} + lost ${publication.lostTotal}`
    return undefined
  }

  /** Describes state that is left after all clients have gone. */
  leftOver(): string | undefined {
    for (const node of this.present) {
      const { broker, cluster } = this.machine(node)
      const { sessions, tree, pending } = broker
      const keys = [...cluster.gossip.own.entries()].map(([key]) => key).filter((key) => 'fgpce'.includes(key[0]!))
      const left = { sessions: sessions.size, pending, subscriptions: tree.size, keys: keys.length }
      for (const [what, count] of Object.entries(left))
        if (count !== 0) return `${count} ${what} are left at ${node} ${keys.join()}`
    }
    return undefined
  }

  /** After all clients have left, no state may remain, not even on disk. */
  empty(): void {
    const left = this.leftOver()
    if (left !== undefined) this.fail('leak', left)
    const [node] = this.present
    if (this.operator.hasKept) {
      this.time.stall(lostSessionMs)
      this.run(15_000)
    }
    // The end of a session is not acknowledged, so a slow disk may not have recorded it yet.
    this.run(1000)
    // The node learns only with the next link that message streams of earlier starts have ended. For some time after a
    // start it also expects late messages.
    this.restart(node!)
    // It also stores the relays of the other nodes, for as long as these have them.
    const keys = () => this.present.flatMap((one) => [...this.machine(one).cluster.gossip.own.entries()])
    this.run(12_000, () => !keys().some(([key]) => key.startsWith('m')))
    this.run(3000)
    this.crash(node!, 'kill', false)
    this.inspect(node!, ({ sessions }, store) => this.#kept(node!, [...sessions], clusterTables(store)))
    if (this.operator.lost.size > 0) this.#forgetsLost(node!)
  }

  /** An evicted node is awaited for a day. After that, nothing of what it has sent may be left. */
  #forgetsLost(node: NodeId): void {
    for (const other of this.present) this.machine(other).stepClock(86_400_000)
    this.startNode(node)
    this.run(3000)
    this.crash(node, 'kill', false)
    this.inspect(node, (_, store) => {
      const left = [...clusterTables(store).incomingStreams.keys()].filter((row) => this.#isOfLost(row))
      if (left.length > 0) this.fail('leak', `streams of evicted nodes are left at ${node}: ${left.join()}`)
    })
  }

  #isOfLost(row: string): boolean {
    return this.operator.lost.has(parseRowKey(row)[0])
  }

  #kept(node: NodeId, kept: readonly RecoveredSession[], tables: ClusterTables): void {
    // One stream to and one from each other node; those from an evicted node count as one, and `#forgetsLost` checks their end.
    const most = 2 * (this.present.length - 1) + this.operator.lost.size
    const streams = [
      ...kept.map(({ clientId }) => clientId).filter((id) => id.startsWith('\0out/')),
      ...new Set([...tables.incomingStreams.keys()].map((row) => (this.#isOfLost(row) ? parseRowKey(row)[0] : row))),
    ]
    if (streams.length > most) this.fail('leak', `${streams.length} streams are left at ${node}: ${streams.join()}`)
    // Each node of the cluster has one key, and the keys of its channels.
    const keys = [...tables.peerValues.keys()].filter((key) => !/^(n$|q)/.test(parseRowKey(key)[1]))
    if (keys.length > 0)
      this.fail('leak', `${keys.length} keys of other nodes are left at ${node}: ${JSON.stringify(keys)}`)
    if (tables.received.size + tables.exports.size + tables.heldIds.size + tables.ended.size > 0)
      this.fail('leak', `notes of sessions are left at ${node}`)
    for (const { clientId, subscriptions, queue } of kept) {
      if (!clientId.startsWith('\0')) this.fail('leak', `the session of ${clientId} is left at ${node}`)
      if (subscriptions.size > 0) this.fail('leak', `subscriptions are left in ${clientId} at ${node}`)
      // What an eviction has kept, and no subscriber has taken, stays as dead letters.
      const mayStay =
        (this.operator.hasKept || this.#hasDeadLetters) && clientId.startsWith(internalQueues.deadLetters.prefix)
      if (queue.next > queue.head && !mayStay) this.fail('leak', `messages are left in ${clientId} at ${node}`)
    }
  }

  // ── logs and traffic ───────────────────────────────────────────────────────────────────────────────────────────

  #crosses(way: string, bytes: Uint8Array, isText: boolean): void {
    let hash = this.#hash ^ this.time.seq
    for (let at = 0; at < bytes.length; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193)
    this.#hash = hash
    if (!this.#print) return
    const text = Buffer.from(bytes)
      .toString('latin1')
      .replace(/[^ -~]/g, '·')
    this.print(`${way} ${isText || bytes.length < 400 ? text : `${bytes.length} bytes`}`)
  }

  #logged(level: string, message: string, fields: object, { name }: Machine): void {
    if (this.#print) {
      const { err } = fields as { err?: Error }
      this.print(`${name} ${level}: ${message} ${JSON.stringify(fields)} ${err?.stack ?? ''}`)
    }
    // A power failure may leave anything in place of a pending write.
    const isEvicted = message.startsWith('this node was evicted from the cluster') && this.operator.told(name)
    if (level === 'error' && !isEvicted && !(this.#torn.has(name) && this.#starting === name))
      this.fail('error log', `${name}: ${message} ${JSON.stringify(fields)}`)
  }
}
