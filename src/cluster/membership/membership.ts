import type { Clock, Random } from '../../base/host.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import type { NodeId, ClusterModule, Peers } from '../transport/peers.ts'
import { FrameType } from '../transport/wire.ts'
import { BroadcastQueue } from './broadcast-queue.ts'
import { type MembershipBody, membershipFrames } from './frames.ts'
import { MemberListSync } from './list-sync.ts'
import { RunningTime, LocalHealth } from './local-health.ts'
import { MemberTable } from './member-table.ts'
import { type MemberUpdate, MemberRecord, type NodeMember, maxAccusers } from './member.ts'
import { Prober } from './prober.ts'

/**
 * With up to ten nodes, a killed node is declared dead after 0.6 s and a silent one after 3.5 to 5.2 s. A node that was suspended for
 * 2 s has another second to refute. An idle node sends 6.7 frames of about 20 bytes per second, in a cluster of any size.
 */
export const defaultMembershipSettings = {
  /** Resolution of all timeouts. */
  tickMs: 100,
  /** After a tick that is later than this, the process counts as suspended. */
  lateMs: 250,
  /** One member is probed in each interval. */
  probeIntervalMs: 300,
  /** Time for the ack of a direct ping. After that, other nodes are asked to ping. */
  ackMs: 200,
  /** Time for the whole probe. */
  probeMs: 500,
  /** Number of nodes that are asked to ping. */
  helpers: 3,
  /** Time for a new member to get a link. */
  linkMs: 3000,
  /** Pending updates are sent to `fanout` members in each interval. */
  broadcastIntervalMs: 200,
  fanout: 3,
  updatesPerFrame: 64,
  /** Each update is sent this often, times log10 of the number of members. */
  transmitFactor: 4,
  suspicion: { minMs: 3000, maxMs: 6000, confirmations: maxAccusers - 1, refusedMs: 500 },
  /** See `LocalHealth`. */
  maxHealthScore: 8,
  /** Member lists that still differ after this time without updates are sent in full. */
  settleMs: 5000,
  /** Limit for the entries of full lists. */
  listedPerSecond: 20_000,
  /** Further members are ignored. */
  maxMembers: 10_000,
  /** How long nodes that left or were evicted are remembered. */
  forgetSeconds: 7 * 86_400,
}
export type MembershipSettings = Readonly<typeof defaultMembershipSettings>

export interface MembershipOptions {
  readonly self: NodeId
  /** Increases with each start. */
  readonly incarnation: number
  /** Where other nodes dial this one. */
  readonly address: string
  readonly clock: Clock
  readonly random: Random
  readonly peers: Peers
  /** See `Links.busyBytes`. */
  readonly busyBytes: (from: NodeId) => number
  readonly settings?: MembershipSettings
}

export interface MembershipListener {
  /** The node is new, or has returned. */
  alive?(node: NodeId): void
  /** @param left the node has left the cluster, and does not return with this incarnation */
  dead?(node: NodeId, left: boolean, incarnation: number): void
  /** There is a new node or a new address to dial. */
  discovered?(node: NodeId, address: string): void
  /** A node was evicted. If that is this node, it must be restarted. */
  evicted?(node: NodeId, incarnation: number): void
  /** Another node knows this higher incarnation of ours, and so ignores what this start says about itself. */
  superseded?(incarnation: number): void
}

/** Content of a frame beside the pending updates. */
interface FrameContent {
  /** A member whose record must be included. */
  readonly subject?: MemberRecord | undefined
  /** Includes the whole member list. */
  readonly isFullList?: boolean
}

/** Tasks that need not be done by all members are done by about this number of them, selected at random. */
const sampleSize = 10

/**
 * Which nodes are alive: SWIM with the extensions of Lifeguard.
 *
 *   every 300 ms the next member of a random order:    ping ─▶ ack, or any bytes on a busy link
 *                      no ack, or no link:             pingRequest ─▶ three others ─▶ ping ─▶ ack, or "no answer"
 *                      no answer at all:               suspect ─▶ alive, when the member refutes it
 *                                                              └▶ dead, after a timeout on each node
 *
 *   any frame:   number of the ping · incarnation and refutation of the sender · hashes of its member list · updates
 *
 * What a node says about itself, with its (incarnation, refutation), overrides what others say about it. Each node declares others dead
 * on its own; a reported death counts as one more accusation. Dead nodes stay in the list and are dialled. The first ping over a new
 * link contains what we believe of the node, and the node refutes it.
 */
export class Membership implements ClusterModule {
  readonly family = 0x10
  readonly #clock: Clock
  readonly #random: Random
  readonly #peers: Peers
  readonly #busyBytes: MembershipOptions['busyBytes']
  readonly #settings: MembershipSettings
  readonly #time: RunningTime
  readonly #health: LocalHealth
  readonly #stopTicking: () => void
  readonly #listeners: MembershipListener[] = []

  readonly #self: MemberRecord
  readonly #table: MemberTable
  readonly #prober: Prober
  readonly #listSync: MemberListSync
  readonly #broadcasts = new BroadcastQueue()
  readonly #linked = new Set<NodeId>()
  /** The nodes of `#linked`, for random selection. */
  readonly #linkedList: NodeId[] = []
  #nextProbeMs = 0
  #nextBroadcastMs = 0

  constructor(options: MembershipOptions) {
    const { self, clock, random, settings = defaultMembershipSettings } = options
    this.#clock = clock
    this.#random = random
    this.#peers = options.peers
    this.#busyBytes = options.busyBytes
    this.#settings = settings
    this.#time = new RunningTime(clock.now(), settings.tickMs, settings.lateMs)
    this.#health = new LocalHealth(settings.maxHealthScore)
    this.#self = new MemberRecord(self)
    this.#self.incarnation = options.incarnation
    this.#self.address = options.address
    this.#table = new MemberTable(this.#self)
    this.#listSync = new MemberListSync(this.#table, settings)
    this.#prober = this.#createProber()
    this.#stopTicking = clock.every(settings.tickMs, () => this.#tick())
  }

  #createProber(): Prober {
    const parts = { table: this.#table, random: this.#random, health: this.#health, settings: this.#settings }
    return new Prober(parts, {
      isLinked: (node) => this.#linked.has(node),
      busyBytes: this.#busyBytes,
      ping: (to, seq) => this.#ping(to, seq),
      requestPing: (helper, seq, target) => this.#requestPing(helper, seq, target),
      report: (to, seq, target, isAlive) => this.#ack(to, seq, isAlive, { subject: this.#table.get(target) }),
      helpers: (count, except) => this.#randomLinked(count, except),
      suspect: (member) => this.#suspect(member),
    })
  }

  on(listener: MembershipListener): void {
    this.#listeners.push(listener)
  }

  /** All known nodes except this one and evicted ones. */
  *all(): Iterable<NodeMember> {
    for (const { node, address, incarnation, status } of this.#table.all())
      if (status !== 'evicted') yield { node, address, incarnation, state: status }
  }

  /** Undefined if the node is unknown or was evicted. */
  state(node: NodeId): NodeMember['state'] | undefined {
    const status = this.#table.get(node)?.status
    return status === 'evicted' ? undefined : status
  }

  /** An evicted node may still run: it may not know of its eviction, or may have evicted us too. */
  isEvicted(node: NodeId): boolean {
    return this.#table.get(node)?.status === 'evicted'
  }

  /** This node was evicted, and must be restarted. */
  get evicted(): boolean {
    return this.#self.status === 'evicted'
  }

  get hasLeft(): boolean {
    return this.#self.status === 'left'
  }

  /** Nodes that are alive or suspect, except this one. */
  *alive(): Iterable<NodeId> {
    for (const member of this.#table.all()) if (member.isAlive) yield member.node
  }

  isAlive(node: NodeId): boolean {
    return this.#table.get(node)?.isAlive === true
  }

  /** No process listens at the address of the node. */
  refused(node: NodeId): void {
    const member = this.#table.get(node)
    if (!member?.isAlive || this.#linked.has(node)) return
    this.#suspect(member)
    member.suspicion?.refused(this.#time.nowMs)
    this.#prober.prioritize(member)
  }

  /** Tells the other nodes that this one leaves the cluster. */
  leave(): void {
    this.#table.removeSelf('left', this.#clock.now())
    for (const node of this.#linked)
      membershipFrames.leaving.sendIfLinked(this.#peers, node, () => this.#bodyFor(node, 0, {}))
    this.stop()
  }

  /** Adds a node that only the store knows, as dead. Otherwise nodes that join would not know that it exists. */
  remember(node: NodeId, address: string, incarnation: number): void {
    if (this.#table.get(node)) return
    this.#add({ node, address, incarnation, refutation: 0, status: 'dead', accusers: [], removedSecondsAgo: 0 }, false)
  }

  /**
   * Removes a node from the lists of all nodes, until it returns with a higher incarnation.
   * @param stored what the store knows of the node, which the list may have forgotten
   */
  evict(node: NodeId, stored?: Pick<NodeMember, 'address' | 'incarnation'>): void {
    const member = this.#table.get(node)
    if (member) this.#update(member, { ...member.toUpdate(this.#clock.now()), status: 'evicted', removedSecondsAgo: 0 })
    else if (stored)
      this.#add({ ...stored, node, refutation: 0, status: 'evicted', accusers: [], removedSecondsAgo: 0 }, false)
  }

  stop(): void {
    this.#stopTicking()
  }

  linked(node: NodeId): void {
    if (!this.#linked.has(node)) this.#linkedList.push(node)
    this.#linked.add(node)
    this.#listSync.linked(node)
    this.#introduce(node)
  }

  /** Sends our own record, which the node may not know, and what we believe of the node if it is not alive for us. */
  #introduce(node: NodeId): void {
    this.#ping(node, this.#prober.nextSeq(), { subject: this.#self })
  }

  unlinked(node: NodeId): void {
    if (this.#linked.delete(node)) this.#linkedList.splice(this.#linkedList.indexOf(node), 1)
    this.#listSync.unlinked(node)
    const member = this.#table.get(node)
    if (member?.isAlive) this.#prober.prioritize(member)
  }

  frame(from: NodeId, type: number, reader: RecordReader): void {
    switch (type) {
      case FrameType.ping: {
        const ping = membershipFrames.ping.read(reader)
        return this.#receiveFrame(from, ping, ping.seq > 0)
      }
      case FrameType.ack: {
        const ack = membershipFrames.ack.read(reader)
        this.#receiveFrame(from, ack, false)
        return this.#prober.acked(from, ack.seq, ack.isAlive)
      }
      case FrameType.pingRequest: {
        const request = membershipFrames.pingRequest.read(reader)
        this.#receiveFrame(from, request, false)
        return this.#prober.probeFor(from, request.seq, request.target, this.#time.nowMs)
      }
      case FrameType.leaving:
        return this.#receiveFrame(from, membershipFrames.leaving.read(reader), false)
    }
  }

  /** Handles the fields that all frames have. */
  #receiveFrame(from: NodeId, body: MembershipBody, wantsAck: boolean): void {
    const { seq, incarnation, refutation, digest, isFullList, updates } = body
    this.#receive(
      { node: from, address: '', incarnation, refutation, status: 'alive', accusers: [], removedSecondsAgo: 0 },
      from,
      false,
    )
    this.#receiveAll(updates, from, isFullList)
    // After the updates, because they may have made the lists equal.
    const needsList = this.#listSync.needsList(from, digest, this.#time.nowMs, this.#settings.probeIntervalMs)
    if (wantsAck) this.#ack(from, seq, true, { isFullList: needsList })
    else if (needsList) this.#ping(from, 0, { isFullList: true })
  }

  // ── updates ────────────────────────────────────────────────────────────────────────────────────────────────────

  /** From a node that was removed from the cluster, only updates about itself are accepted. */
  #receiveAll(updates: readonly MemberUpdate[], from: NodeId, isFullList: boolean): void {
    const isRemoved = this.#table.get(from)?.isRemoved
    for (const update of updates) if (!isRemoved || update.node === from) this.#receive(update, from, isFullList)
  }

  /** @param isFullList the update is part of a full member list */
  #receive(update: MemberUpdate, from: NodeId, isFullList: boolean): void {
    if (update.node === this.#self.node) return this.#refute(update)
    const member = this.#table.get(update.node)
    if (!member) return this.#add(update, isFullList || from === update.node)
    if (update.node === from && update.incarnation === member.incarnation) this.#setAddress(member, update.address)
    // Each node declares others dead on its own: a reported death only adds an accuser.
    const accepted: MemberUpdate =
      update.status === 'dead' && member.isAlive ? { ...update, status: 'suspect', accusers: [from] } : update
    const order = member.compare(accepted)
    if (order > 0) this.#update(member, accepted)
    else if (order === 0) this.#addAccusers(member, accepted.accusers)
  }

  /** A new start becomes known by the header of a frame, which has no address. The record that follows it is not newer. */
  #setAddress(member: MemberRecord, address: string): void {
    if (address === '' || address === member.address || member.isRemoved) return
    member.address = address
    for (const listener of this.#listeners) listener.discovered?.(member.node, address)
  }

  /** Another node reports something about this one. */
  #refute(update: MemberUpdate): void {
    const self = this.#self
    if (update.incarnation > self.incarnation)
      for (const listener of this.#listeners) listener.superseded?.(update.incarnation)
    if (update.incarnation !== self.incarnation || self.isRemoved) return
    if (update.status === 'evicted') {
      this.#table.removeSelf('evicted', this.#clock.now())
      for (const listener of this.#listeners) listener.evicted?.(self.node, self.incarnation)
    } else if ((update.status === 'suspect' || update.status === 'dead') && update.refutation >= self.refutation) {
      self.refutation = update.refutation + 1
      this.#health.degrade()
      this.#broadcasts.add(self)
    }
  }

  /** @param isWidelyKnown most other nodes learn of the new node in the same way */
  #add(update: MemberUpdate, isWidelyKnown: boolean): void {
    const { forgetSeconds, maxMembers } = this.#settings
    // The header of a frame describes its sender without an address. The updates contain the complete record.
    if (update.address === '' || update.removedSecondsAgo >= forgetSeconds || this.#table.size >= maxMembers) return
    const member = this.#table.add(update.node)
    this.#update(member, update)
    // The member has left while this node was down, and the store may still have its subscriptions.
    if (member.status === 'left')
      for (const listener of this.#listeners) listener.dead?.(member.node, true, member.incarnation)
    // A few nodes that broadcast it are enough then.
    if (isWidelyKnown && update.status === 'alive' && !this.#isSampled()) this.#broadcasts.delete(member)
    this.#prober.add(member)
  }

  /** Each further accuser shortens the timeout of the suspicion. */
  #addAccusers(member: MemberRecord, accusers: Iterable<NodeId>): void {
    for (const accuser of accusers) if (member.suspicion?.addAccuser(accuser)) this.#broadcasts.add(member)
  }

  /** Our own probe of the member failed. */
  #suspect(member: MemberRecord): void {
    const accusers = [this.#self.node]
    if (member.status === 'alive') this.#update(member, { ...member.toUpdate(0), status: 'suspect', accusers })
    else this.#addAccusers(member, accusers)
  }

  #update(member: MemberRecord, update: MemberUpdate): void {
    const { isAlive: wasAlive, isRemoved: wasRemoved, address } = member
    this.#table.update(member, update, this.#time.nowMs, this.#clock.now())
    // Deaths are not broadcast: each node detects them on its own.
    if (update.status === 'dead') this.#broadcasts.delete(member)
    else this.#broadcasts.add(member)
    // A few nodes probe the suspect themselves, which also informs it.
    if (member.suspicion && this.#isSampled()) this.#prober.prioritize(member)
    else this.#prober.deprioritize(member)
    // The others must know of an eviction before its effects, such as a queue that is created again: they would send a message both to
    // the new queue and to the old one, whose messages are kept.
    if (member.status === 'evicted' && !wasRemoved)
      for (const node of this.#linked) this.#ping(node, 0, { subject: member })
    for (const listener of this.#listeners) {
      const { node, isAlive, isRemoved } = member
      if (!isRemoved && (wasRemoved || member.address !== address)) listener.discovered?.(node, member.address)
      if (isAlive && !wasAlive) listener.alive?.(node)
      if (member.status === 'evicted') listener.evicted?.(node, member.incarnation)
      else if (!isAlive && (wasAlive || (isRemoved && !wasRemoved)))
        listener.dead?.(node, member.status === 'left', member.incarnation)
    }
  }

  #isSampled(): boolean {
    return this.#random.below(this.#table.size) < sampleSize
  }

  // ── timeouts ───────────────────────────────────────────────────────────────────────────────────────────────────

  #tick(): void {
    const { late, checksTimeouts } = this.#time.tick(this.#clock.now())
    if (late) this.#health.degrade()
    if (!checksTimeouts) return
    const { nowMs } = this.#time
    this.#checkSuspicions(nowMs)
    if (nowMs >= this.#nextProbeMs) this.#probeNext(nowMs)
    this.#prober.tick(nowMs)
    if (nowMs >= this.#nextBroadcastMs) this.#broadcast(nowMs)
  }

  #checkSuspicions(nowMs: number): void {
    const { suspicion: timeouts } = this.#settings
    const { suspects, aliveCount, size } = this.#table
    for (const member of suspects) {
      const suspicion = member.suspicion!
      suspicion.noteBusy(this.#busyBytes(member.node), nowMs)
      if (suspicion.isCheckDue(nowMs, timeouts)) this.#prober.prioritize(member)
      if (nowMs >= suspicion.deadlineMs(timeouts, aliveCount, size + 1))
        this.#update(member, { ...member.toUpdate(0), status: 'dead' })
    }
  }

  #probeNext(nowMs: number): void {
    const { probeIntervalMs, fanout, forgetSeconds } = this.#settings
    this.#nextProbeMs = nowMs + probeIntervalMs * this.#health.factor
    this.#table.forgetRemoved(this.#clock.now() - forgetSeconds * 1000)
    for (const node of this.#listSync.unsynced(fanout)) this.#introduce(node)
    this.#prober.probeNext(nowMs)
  }

  #broadcast(nowMs: number): void {
    const { broadcastIntervalMs, fanout } = this.#settings
    this.#nextBroadcastMs = nowMs + broadcastIntervalMs
    this.#listSync.refill(broadcastIntervalMs)
    if (this.#broadcasts.size > 0) for (const node of this.#randomLinked(fanout)) this.#ping(node, 0)
  }

  /** Up to `count` different linked nodes. */
  #randomLinked(count: number, except?: NodeId): NodeId[] {
    const nodes: NodeId[] = []
    const { length } = this.#linkedList
    const start = length > 0 ? this.#random.below(length) : 0
    // A step without a common divisor visits each node once, so no copy of the list has to be shuffled.
    const step = coprime(1 + this.#random.below(Math.max(1, length)), length)
    for (let at = 0; at < length && nodes.length < count; at++) {
      const node = this.#linkedList[(start + at * step) % length]!
      if (node !== except) nodes.push(node)
    }
    return nodes
  }

  // ── frames ─────────────────────────────────────────────────────────────────────────────────────────────────────

  /** Returns false without a link. */
  #ping(to: NodeId, seq: number, content: FrameContent = {}): boolean {
    return membershipFrames.ping.sendIfLinked(this.#peers, to, () => this.#bodyFor(to, seq, content))
  }

  #ack(to: NodeId, seq: number, isAlive: boolean, content: FrameContent): boolean {
    return membershipFrames.ack.sendIfLinked(this.#peers, to, () => ({ isAlive, ...this.#bodyFor(to, seq, content) }))
  }

  #requestPing(helper: NodeId, seq: number, target: MemberRecord): boolean {
    return membershipFrames.pingRequest.sendIfLinked(this.#peers, helper, () => ({
      target: target.node,
      // The helper passes the suspicion on, so that the target can refute it.
      ...this.#bodyFor(helper, seq, { subject: target }),
    }))
  }

  /** The pending updates in the result count as sent. */
  #bodyFor(to: NodeId, seq: number, { subject, isFullList = false }: FrameContent): MembershipBody {
    const members = isFullList ? new Set([this.#self, ...this.#table.all()]) : this.#pendingUpdates()
    if (subject) members.add(subject)
    const receiver = this.#table.get(to)
    // A suspect learns of the suspicion with the next frame (Lifeguard: "buddy system").
    if (receiver && receiver.status !== 'alive') members.add(receiver)
    if (this.#self.isRemoved) members.add(this.#self)
    const nowMs = this.#clock.now()
    const { incarnation, refutation } = this.#self
    const { hash, deadHash, activeCount: size } = this.#table
    const updates = Array.from(members, (member) => member.toUpdate(nowMs))
    return { seq, incarnation, refutation, digest: { hash, deadHash, size }, isFullList, updates }
  }

  #pendingUpdates(): Set<MemberRecord> {
    const { updatesPerFrame, transmitFactor } = this.#settings
    const transmissions = Math.ceil(transmitFactor * Math.log10(this.#table.size + 2))
    return new Set(this.#broadcasts.take(updatesPerFrame, transmissions))
  }
}

/** The first number from `step` on that has no common divisor with `length`. */
function coprime(step: number, length: number): number {
  const divisor = (a: number, b: number): number => (b === 0 ? a : divisor(b, a % b))
  while (length > 1 && divisor(step, length) !== 1) step++
  return step
}
