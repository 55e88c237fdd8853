import type { Host, Net } from '../../base/host.ts'
import {
  bytesOf,
  type Copy,
  type CopyState,
  type FinalCommit,
  type ReplicaDatabase,
} from '../../store/replica/database.ts'
import { leaseMs, type Replicator } from '../../store/replica/replicator.ts'
import type { ClusterNode } from '../cluster.ts'
import type { NodeId } from '../transport/peers.ts'
import { conditionOf } from './copy-condition.ts'
import { FailedNodes, type NodeFailure } from './failed-nodes.ts'
import { hasWarmCopy } from './successor-keys.ts'
import type { TakeoverRoom } from './takeover-room.ts'
import type { Tunnels } from './tunnels.ts'

/** What is needed to run a failed node inside this process. */
export interface StandInRequest {
  readonly node: NodeId
  /** The address of the failed node, so that the others find it when it returns. */
  readonly address: string
  readonly join: readonly string[]
  readonly net: Net
  /** See `Claim`. */
  readonly finalCommit: FinalCommit | undefined
  /** Its cluster is ready. */
  started(cluster: ClusterNode): void
  /** It could not start, or has stopped. */
  ended(why: string): void
}

export interface FailoverParts {
  readonly host: Host
  readonly cluster: ClusterNode
  readonly address: string
  readonly tunnels: Tunnels
  readonly database: ReplicaDatabase
  /** Of this node. */
  readonly replicator: Pick<Replicator, 'renewLease'>
  readonly room: TakeoverRoom
  /** The node that has prepared to take a node over, and so goes first. */
  readonly successorOf?: (node: NodeId) => NodeId | undefined
  /** Claims the copy, restores it, and starts a broker without listeners on it. @returns a function that stops it */
  readonly startStandIn: (request: StandInRequest) => () => void
}

interface RunningStandIn {
  /** Undefined while it starts. */
  cluster: ClusterNode | undefined
  /** Until this time, it moves only the sessions that clients ask for. */
  drainsMs: number
  /** It is being drained, or has left the cluster. */
  isBusy: boolean
  /** It was stopped for lack of memory. */
  isEnding: boolean
  /** When it may leave. Undefined: it has not been empty yet. */
  leavesMs: number | undefined
  stop: () => void
}

const tickMs = 100
/** A node that was not seen since our start gets this time: the whole cluster may be starting. */
const startMs = 30_000
/** Pause after a stand-in could not start, or was short of memory. */
const retryMs = 2000
/** Pause after a copy was found not to be current, or not to fit. */
const declinedMs = 2000
/** The other nodes leave a failed one to its successor for this time. */
const successorMs = 1000
/** A successor with a warm copy also gets the time that another node would need to fetch the store. */
const fetchTime = { leastMs: 300, mostMs: 5000, bytesPerMs: 125_000 }
/** A node that returns within this time finds its data where it was. A supervisor restarts a crashed process sooner than a machine boots. */
const restartMs = { stopped: leaseMs.stopped, crashed: 10_000 }
/** An empty stand-in stays for this time, so that a node that only restarts does not leave the cluster. */
const emptyMs = 30_000

/**
 * Takes over the nodes that `FailedNodes` finds. The database decides which node does it.
 * That one runs a stand-in: the failed node, started from its copy. To the cluster this is a restart
 * followed by a drain, so sessions, wills and messages between nodes need no special handling.
 *
 * The drain begins when the node has not returned in time. The stand-in serves what it has not moved yet.
 * When it is empty, it leaves the cluster and ends.
 */
export class Failover {
  /** The nodes for which this one runs a stand-in. */
  readonly standIns = new Map<NodeId, RunningStandIn>()
  readonly #parts: FailoverParts
  /** When each node may be taken over; for others `#unseenMs`. */
  readonly #earliestMs = new Map<NodeId, number>()
  readonly #unseenMs: number
  /** The epoch of each copy that was logged as not taken over, with the reason. */
  readonly #declined = new Map<NodeId, string>()
  readonly #stopTicking: () => void
  readonly #failedNodes: FailedNodes
  /** Until when each node that was taken over is expected back. Further stand-ins keep that time, as its start may fail repeatedly. */
  readonly #expectedMs = new Map<NodeId, number>()
  #isStopped = false

  constructor(parts: FailoverParts) {
    const { clock } = parts.host
    this.#parts = parts
    this.#failedNodes = new FailedNodes(parts)
    // A stand-in that runs needs leases itself, and its link has replaced that of the failed node.
    parts.cluster.leases.isReplacing = (node) => this.standIns.has(node) && !this.standIns.get(node)!.cluster
    this.#unseenMs = clock.now() + startMs
    this.#stopTicking = clock.every(tickMs, () => this.#tick())
    this.#tick()
  }

  stop(): void {
    this.#isStopped = true
    this.#stopTicking()
  }

  #tick(): void {
    const { cluster } = this.#parts
    for (const node of cluster.reachable()) this.#earliestMs.set(node, 0)
    for (const node of cluster.nodes.drainTargets()) if (cluster.nodes.isCurrent(node)) this.#expectedMs.delete(node)
    for (const [node, standIn] of this.standIns) {
      this.#checkMemory(node, standIn)
      this.#drain(standIn)
    }
    this.#failedNodes.find(
      (node) => this.#mayTakeOver(node),
      (failure) => this.#checkCopy(failure),
    )
  }

  /** The memory of a stand-in is only estimated, and this node's own clients may need more than before. */
  #checkMemory(node: NodeId, standIn: RunningStandIn): void {
    const { host, room } = this.#parts
    if (standIn.isEnding || !room.mustEnd(node)) return
    standIn.isEnding = true
    standIn.stop()
    host.log.warn(
      { node },
      'this node is low on memory and is stopping a stand-in: data that has not moved stays in the replica',
    )
  }

  #drain(standIn: RunningStandIn): void {
    const { clock, log } = this.#parts.host
    const { cluster, leavesMs } = standIn
    if (cluster === undefined || standIn.isBusy || standIn.isEnding || clock.now() < standIn.drainsMs) return
    // An unreachable node may have messages for the failed one, which it would discard after the leave.
    const mayLeave = (): boolean => leavesMs !== undefined && clock.now() >= leavesMs && cluster.nodes.reachesAll()
    if (leavesMs !== undefined && !mayLeave()) return
    standIn.isBusy = cluster.drain(1, ({ done, remaining, unmoved }) => {
      if (standIn.isEnding) return
      if (done && mayLeave()) return clock.endOfTurn(() => this.#leave(standIn, cluster))
      standIn.isBusy = false
      standIn.leavesMs = done ? (leavesMs ?? clock.now() + emptyMs) : undefined
      if (unmoved || remaining > 0)
        log.warn(
          { node: cluster.node, sessions: remaining, unmoved },
          'a stand-in cannot move all of its data; retrying',
        )
    })
  }

  #leave(standIn: RunningStandIn, cluster: ClusterNode): void {
    const { node } = cluster
    if (this.#isStopped || this.standIns.get(node) !== standIn) return
    cluster.leave()
    standIn.stop()
    this.#parts.host.log.warn({ node }, "all of a failed node's state has moved, and it has left the cluster")
  }

  #checkCopy(failure: NodeFailure): void {
    const { cluster, database, host, room, successorOf } = this.#parts
    const { node, sinceMs, finalCommit } = failure
    const successor = successorOf?.(node) ?? cluster.node
    const hasOtherSuccessor = cluster.nodes.drainTargets().includes(successor)
    if (hasOtherSuccessor && host.clock.now() < sinceMs + successorMs) return
    database.read(node, (_fault, copy) => {
      if (copy === undefined || !this.#mayTakeOver(node) || !this.#failedNodes.isStillFailed(failure)) return
      const condition = conditionOf(copy, cluster, host.clock.now(), finalCommit)
      if (condition === 'leased') return
      if (condition !== 'current')
        return this.#decline(
          copy,
          { copy: condition },
          'a failed node is not taken over, because its replica may lack messages',
        )
      const isWarmElsewhere = hasOtherSuccessor && hasWarmCopy(cluster, successor, node)
      if (isWarmElsewhere && host.clock.now() < sinceMs + successorMs + fetchMsOf(copy)) return
      const { disk: missingSpaceBytes, memory: missingMemoryBytes } = room.missingFor(copy)
      if (missingSpaceBytes > 0)
        this.#decline(copy, { missingSpaceBytes }, 'this node has too little disk space to take over a failed node')
      else if (missingMemoryBytes > 0)
        this.#decline(copy, { missingMemoryBytes }, 'this node has too little memory to take over a failed node')
      else this.#takeOver(copy, finalCommit)
    })
  }

  #decline({ node, epoch }: Copy, fields: object, why: string): void {
    const { clock, log } = this.#parts.host
    this.#earliestMs.set(node, clock.now() + declinedMs)
    if (this.#declined.get(node) === `${epoch} ${why}`) return
    this.#declined.set(node, `${epoch} ${why}`)
    log.warn({ node, ...fields }, why)
  }

  #mayTakeOver(node: NodeId): boolean {
    const { cluster, host, tunnels } = this.#parts
    if (this.#isStopped || cluster.draining || !tunnels.reachAll || this.standIns.has(node)) return false
    return host.clock.now() >= (this.#earliestMs.get(node) ?? this.#unseenMs)
  }

  #takeOver({ node, address, isClosed }: CopyState, finalCommit: FinalCommit | undefined): void {
    const { host, tunnels, cluster, room, address: own } = this.#parts
    const expectedMs = this.#expectedMs.getOrInsertComputed(
      node,
      () => host.clock.now() + restartMs[isClosed ? 'stopped' : 'crashed'],
    )
    const standIn: RunningStandIn = {
      cluster: undefined,
      drainsMs: Infinity,
      isBusy: false,
      isEnding: false,
      leavesMs: undefined,
      stop() {},
    }
    this.standIns.set(node, standIn)
    room.reserve(node)
    this.#renewLease()
    standIn.stop = this.#parts.startStandIn({
      node,
      address: [...cluster.membership.all()].find((member) => member.node === node)?.address ?? address,
      join: [own],
      finalCommit,
      net: tunnels.netFor(node, own),
      started: (started) => {
        standIn.cluster = started
        // An output that has moved would not wait for the lease of the failed node.
        standIn.drainsMs = Math.max(expectedMs, host.clock.now() + leaseMs.serving)
        room.release(node)
        this.#renewLease()
        if (isClosed) host.log.info({ node }, 'a node has stopped: this node has taken over its replica')
        else host.log.warn({ node }, 'a node has failed: this node has taken over its replica')
      },
      ended: (why) => {
        this.standIns.delete(node)
        room.release(node)
        this.#renewLease()
        if (standIn.cluster === undefined || standIn.isEnding) this.#earliestMs.set(node, host.clock.now() + retryMs)
        host.log.info({ node, why }, 'this node does not stand in for another one')
      },
    })
  }

  /** A stand-in blocks this process while it reads its store. With a short lease, the next node would take over both, and block, too. */
  #renewLease(): void {
    const isStarting = [...this.standIns.values()].some(({ cluster }) => cluster === undefined)
    this.#parts.replicator.renewLease(isStarting ? leaseMs.starting : leaseMs.serving)
  }
}

function fetchMsOf({ files }: Copy): number {
  return Math.min(fetchTime.mostMs, fetchTime.leastMs + bytesOf(files) / fetchTime.bytesPerMs)
}
