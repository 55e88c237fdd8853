import type { Host } from '../../base/host.ts'
import { reachOf } from '../../coordination/quorum/majority.ts'
import { type CopyState, type FinalCommit, isAtCommit, type ReplicaDatabase } from '../../store/replica/database.ts'
import { leaseMs } from '../../store/replica/replicator.ts'
import type { ClusterNode } from '../cluster.ts'
import type { NodeId } from '../transport/peers.ts'
import { allowsEarlyClaim } from './last-branch.ts'

export interface FailedNodesParts {
  readonly host: Host
  readonly cluster: ClusterNode
  readonly database: Pick<ReplicaDatabase, 'list'>
}

export interface NodeFailure {
  readonly node: NodeId
  /** When this node first found that the copy may be claimed. */
  readonly sinceMs: number
  /** Undefined: the lease has ended. */
  readonly finalCommit: FinalCommit | undefined
}

/** The time for which a node has had no link. */
interface Absence {
  readonly sinceMs: number
  /** The copy when the database first showed no connection of its holder. */
  disconnected?: (FinalCommit & { readonly sinceMs: number }) | undefined
  failedMs?: number | undefined
}

/** All leases end during an outage of the database. The other nodes get this time to renew theirs afterwards. */
const renewalMs = 5000
/** A process that has only lost its connection to the database opens a new one within this time. */
const reconnectMs = 300

/**
 * Finds the nodes whose copy may be claimed. None of them has a link.
 *
 *   the node     is known by                                                                     and is found
 *   has stopped  its last commit, which has closed the copy                                      at once
 *   has ended    closed links, no answer to any node, and no connection to the database          after `reconnectMs`
 *   is silent    the end of its lease in the database, and of the one that this node has granted  after `leaseMs.serving`
 *
 * A firewall that resets all connections looks like the end of a process. The claim then fences a running node, which loses nothing
 * that was replicated. So a node allows such an early claim only if it acknowledges nothing else, and its outputs wait for its lease.
 *
 * If less than half of the nodes run, the cluster may be shutting down, and every node keeps its lease.
 * A stopped node also keeps it while settings differ, because a stand-in could then do only a part of its work.
 */
export class FailedNodes {
  readonly #parts: FailedNodesParts
  readonly #absences = new Map<NodeId, Absence>()
  /** The state of other nodes in the database means nothing before this time. */
  #trustedMs = 0
  #isAsking = false
  #hasReportedFault = false

  constructor(parts: FailedNodesParts) {
    this.#parts = parts
  }

  /** Call it regularly. @param isWanted whether the caller could take a node over now */
  find(isWanted: (node: NodeId) => boolean, found: (failure: NodeFailure) => void): void {
    const { cluster, database, host } = this.#parts
    this.#trackAbsences()
    // Asking begins with the suspicion, to notice an outage that ends just before the node counts as dead.
    const suspects = [...cluster.membership.all()].some(({ state }) => state === 'suspect')
    if (this.#isAsking || !(suspects || [...this.#absences.keys()].some(isWanted))) return
    const askedMs = host.clock.now()
    this.#isAsking = true
    database.list((fault, copies = []) => {
      this.#isAsking = false
      if (fault && !this.#hasReportedFault)
        host.log.warn({ why: fault.message }, 'cannot read the leases, so failed nodes will not be taken over')
      this.#hasReportedFault = fault !== undefined
      if (!this.#isTrusted(copies, askedMs)) return
      for (const copy of copies) {
        const failure = this.#failureOf(copy, askedMs)
        if (failure !== undefined && isWanted(copy.node)) found(failure)
      }
    })
  }

  /** False: the node has been heard of since it was found. */
  isStillFailed({ node, finalCommit }: NodeFailure): boolean {
    this.#trackAbsences()
    return this.#absences.has(node) && (finalCommit !== undefined || this.#isDead(node))
  }

  #trackAbsences(): void {
    const { cluster, host } = this.#parts
    const absent = new Set(cluster.nodes.all())
    for (const node of [cluster.node, ...cluster.reachable()]) absent.delete(node)
    for (const node of this.#absences.keys()) if (!absent.delete(node)) this.#absences.delete(node)
    for (const node of absent) this.#absences.set(node, { sinceMs: host.clock.now() })
  }

  #isTrusted(copies: readonly CopyState[], askedMs: number): boolean {
    const { cluster, host } = this.#parts
    const nowMs = host.clock.now()
    const own = copies.find(({ node }) => node === cluster.node)
    const hasLease = own !== undefined && own.leaseLeftMs > 0 && own.standIn === undefined
    if (!hasLease || nowMs - askedMs > leaseMs.serving) this.#trustedMs = nowMs + renewalMs
    return nowMs >= this.#trustedMs
  }

  #failureOf(copy: CopyState, askedMs: number): NodeFailure | undefined {
    const { node, holder, commit, isClosed, leaseLeftMs } = copy
    const absence = this.#absences.get(node)
    if (absence === undefined) return undefined
    const nowMs = this.#parts.host.clock.now()
    const isGone = isClosed ? !this.#parts.cluster.nodes.settingsDiffer(node) : this.#hasEnded(copy, absence, askedMs)
    const isEarly = isGone && this.#isHalfRunning()
    // A stand-in leaves no lease when the node that runs it stops.
    const mayRestart = isClosed && nowMs < absence.sinceMs + leaseMs.stopped
    const hasFailed = isEarly || (leaseLeftMs <= 0 && !mayRestart && this.#isDead(node))
    absence.failedMs = hasFailed ? (absence.failedMs ?? nowMs) : undefined
    if (absence.failedMs === undefined) return undefined
    return { node, sinceMs: absence.failedMs, finalCommit: isEarly ? { holder, commit } : undefined }
  }

  #hasEnded(copy: CopyState, absence: Absence, askedMs: number): boolean {
    const { cluster, host } = this.#parts
    const { node, holder, commit, isConnected } = copy
    if (isConnected) absence.disconnected = undefined
    else if (!isAtCommit(copy, absence.disconnected))
      absence.disconnected = { holder, commit, sinceMs: host.clock.now() }
    return (
      askedMs >= (absence.disconnected?.sinceMs ?? Infinity) + reconnectMs &&
      cluster.leases.wasSeenToEnd(node) &&
      cluster.membership.state(node) !== 'alive' &&
      allowsEarlyClaim(node, cluster.nodes)
    )
  }

  #isDead(node: NodeId): boolean {
    const { membership, leases } = this.#parts.cluster
    return (membership.state(node) ?? 'dead') === 'dead' && !leases.isGrantedTo(node)
  }

  /** Stand-ins do not count as running. */
  #isHalfRunning(): boolean {
    const { nodes } = this.#parts.cluster
    return reachOf(1 + nodes.drainTargets().length, 1 + [...nodes.all()].length) !== 'minority'
  }
}
