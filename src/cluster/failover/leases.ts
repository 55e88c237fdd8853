import type { Clock } from '../../base/host.ts'
import type { ChannelMember } from '../../coordination/port/channel.ts'
import { majoritySinceMs } from '../../coordination/quorum/majority.ts'
import { leaseMs } from '../../store/replica/replicator.ts'
import type { StoreReplica } from '../../store/port.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import type { KnownNodes } from '../known-nodes.ts'
import type { Membership } from '../membership/membership.ts'
import type { ClusterModule, NodeId, Peers } from '../transport/peers.ts'
import { FrameType } from '../transport/wire.ts'
import { leaseFrames } from './frames.ts'

/** A node runs its outputs for this time without a majority. Its successor waits as long. */
const majorityMs = 10_000
const renewMs = 500
/** After a longer time between two ticks, what this node knows of the others is outdated. */
const pauseMs = 1000
const ownLease = { heldSinceMs: Infinity, endedMs: undefined, absentMs: -Infinity }

interface LeaseParts {
  readonly clock: Clock
  readonly peers: Peers
  readonly membership: Membership
  readonly nodes: KnownNodes
  readonly voters: () => readonly ChannelMember[]
  readonly replica: StoreReplica | undefined
}

/** Times are those of this node's monotonic clock. */
interface PeerLease {
  /** When this node sent the last request that the peer has granted. */
  heldSinceMs: number
  /** When this node last granted a request of the peer. */
  grantedMs: number
  /** When the peer last counted as alive. */
  aliveMs: number
  /** When the process of the peer was seen to end. Undefined: it may run. */
  endedMs: number | undefined
  /** When the peer was last known not to run, although it may have started again since. */
  absentMs: number
  /** Until this time, its last linked process acknowledges nothing that its copy lacks. */
  currentUntilMs: number
}

/**
 * Tells whether another node may have taken over the outputs of this one. A node with outputs asks the others for a lease twice a second.
 *
 *   replaced by   is ruled out by                                              the successor waits for
 *   a failover    the lease in the database, or leases of all nodes (3 s)      the end of both, or 3 s from its claim
 *   an eviction   leases of a majority of the voters that may run (10 s)       10 s from the death of the node
 *
 * A lease counts from its request, so an answer that has waited during a pause extends nothing. A node whose process has ended
 * is left out of the majority in the same way: for 10 s from the last connection attempt that was turned away.
 *
 * With `whenUnreachable: continue`, the database cannot tell whether a silent node has gone on without it. So such nodes always ask
 * for leases, and each grant says how long the copy of its sender stays current at least.
 */
export class Leases implements ClusterModule {
  readonly family = 0xb0
  /** Whether this node is taking over another one. */
  isReplacing = (_node: NodeId): boolean => false
  readonly #parts: LeaseParts
  readonly #leases = new Map<NodeId, PeerLease>()
  readonly #startMs: number
  /** Since when leases of a majority, and of all nodes, are held. */
  #majoritySinceMs = -Infinity
  #allSinceMs = -Infinity
  #isNeeded = false
  #requestedMs = -Infinity
  #tickedMs: number
  #resumedMs = -Infinity

  constructor(parts: LeaseParts) {
    this.#parts = parts
    this.#startMs = this.#tickedMs = parts.clock.now()
  }

  /** See `Cluster.leases.risk`. */
  risk(): string | undefined {
    const { clock, membership, replica } = this.#parts
    const nowMs = clock.now()
    this.#isNeeded = true
    if (membership.evicted) return 'this node was evicted from the cluster; restart it'
    if (replica?.mayFailOver === true && nowMs >= this.#allSinceMs + leaseMs.serving)
      return 'this node can reach neither the replica nor all other nodes, so one of them may take it over'
    if (nowMs < this.#majoritySinceMs + majorityMs) return undefined
    return 'this node cannot reach a majority of the cluster, which may evict it; restore the links, or evict the lost nodes'
  }

  /** See `Cluster.leases.awaitsEvicted`. */
  awaitsEvicted(): boolean {
    const { clock, membership, nodes } = this.#parts
    const members = new Set(nodes.all())
    return [...this.#leases].some(
      ([node, { aliveMs, endedMs }]) =>
        !members.has(node) &&
        membership.state(node) !== 'left' &&
        endedMs === undefined &&
        clock.now() < aliveMs + majorityMs,
    )
  }

  /** Whether the node may rely on this one not to take it over. */
  isGrantedTo(node: NodeId): boolean {
    return this.#parts.clock.now() < (this.#leases.get(node)?.grantedMs ?? this.#startMs) + leaseMs.serving
  }

  /** Whether the link to the node was closed, or its address has refused a connection. A firewall can cause both. */
  wasSeenToEnd(node: NodeId): boolean {
    return this.#of(node).endedMs !== undefined
  }

  /** When the process of the node was seen to end. Undefined: it may run, or may have acknowledged what its copy lacks. */
  endedWithCurrentCopyMs(node: NodeId): number | undefined {
    const { endedMs, currentUntilMs } = this.#of(node)
    return endedMs !== undefined && endedMs < currentUntilMs ? endedMs : undefined
  }

  /** No process listens at the address of the node. */
  refused(node: NodeId): void {
    const lease = this.#of(node)
    if (lease.endedMs !== undefined) return
    lease.endedMs = this.#parts.clock.now()
    // A firewall gives the same answer, so a refusal alone never permits a failover.
    lease.currentUntilMs = -Infinity
  }

  /** See `DialerOwner.turnedAway`. */
  turnedAway(node: NodeId, dialledMs: number): void {
    const lease = this.#of(node)
    lease.absentMs = Math.max(lease.absentMs, dialledMs)
  }

  linked(node: NodeId): void {
    Object.assign(this.#of(node), { endedMs: undefined, currentUntilMs: -Infinity })
    this.#requestedMs = -Infinity
  }

  /** A partition makes a node suspect before its link ends. The end of its process closes the link first. */
  unlinked(node: NodeId): void {
    const { clock, membership } = this.#parts
    if (membership.state(node) !== 'alive' || !this.#isCurrent()) return
    const lease = this.#of(node)
    lease.endedMs = lease.absentMs = clock.now()
  }

  frame(from: NodeId, type: number, reader: RecordReader): void {
    const { clock, membership, peers, replica } = this.#parts
    if (type === FrameType.leaseGrant) {
      const { requestedMs, currentForMs } = leaseFrames.grant.read(reader)
      const lease = this.#of(from)
      lease.heldSinceMs = requestedMs
      if (currentForMs !== undefined) lease.currentUntilMs = requestedMs + currentForMs
      this.#count()
    } else if (type === FrameType.leaseRequest && !membership.isEvicted(from) && !this.isReplacing(from)) {
      this.#of(from).grantedMs = clock.now()
      const { requestedMs } = leaseFrames.request.read(reader)
      leaseFrames.grant.send(peers, from, { requestedMs, currentForMs: replica?.currentForMs ?? 0 })
    }
  }

  tick(): void {
    const { clock, membership, nodes, replica } = this.#parts
    const nowMs = clock.now()
    if (nowMs - this.#tickedMs > pauseMs) this.#resumedMs = nowMs
    this.#tickedMs = nowMs
    for (const node of nodes.all()) {
      const lease = this.#of(node)
      if (!membership.isAlive(node)) continue
      lease.aliveMs = nowMs
      // Only the link has ended: other nodes still reach it.
      if (nowMs - (lease.endedMs ?? nowMs) > majorityMs && membership.state(node) === 'alive') lease.endedMs = undefined
    }
    this.#isNeeded ||= replica?.isOptional === true
    if (this.#isNeeded && nowMs - this.#requestedMs >= renewMs) this.#request(nowMs)
    this.#count()
  }

  #request(nowMs: number): void {
    this.#isNeeded = false
    this.#requestedMs = nowMs
    const { peers } = this.#parts
    for (const node of peers.linked()) leaseFrames.request.send(peers, node, { requestedMs: nowMs })
  }

  #count(): void {
    const { nodes, peers } = this.#parts
    const voters = this.#parts.voters().map(({ node, hasFeature }) => {
      if (node === peers.self) return ownLease
      // A node whose table is not known yet may turn out to be no voter.
      return hasFeature ? this.#of(node) : { ...this.#of(node), heldSinceMs: -Infinity }
    })
    const sinceMs = (leases: typeof voters): number => majoritySinceMs(leases.map(({ heldSinceMs }) => heldSinceMs))
    // A node can be left out only as long as its absence is known, so each choice is tried, and the one that lasts longest counts.
    this.#majoritySinceMs = sinceMs(voters)
    for (const { endedMs, absentMs } of voters) {
      if (endedMs === undefined) continue
      const mayRun = voters.filter((other) => other.endedMs === undefined || other.absentMs < absentMs)
      this.#majoritySinceMs = Math.max(this.#majoritySinceMs, Math.min(absentMs, sinceMs(mayRun)))
    }
    const others = [...nodes.all()].map((node) => this.#of(node))
    this.#allSinceMs = others.reduce((oldest, { heldSinceMs }) => Math.min(oldest, heldSinceMs), Infinity)
  }

  /** False during the first moments after a pause of this process. */
  #isCurrent(): boolean {
    const nowMs = this.#parts.clock.now()
    return nowMs - this.#tickedMs <= pauseMs && nowMs - this.#resumedMs > pauseMs
  }

  #of(node: NodeId): PeerLease {
    return this.#leases.getOrInsertComputed(node, () => {
      const times = { heldSinceMs: -Infinity, grantedMs: this.#startMs, aliveMs: this.#startMs, endedMs: undefined }
      return { ...times, absentMs: -Infinity, currentUntilMs: -Infinity }
    })
  }
}
