import type { NodeStatus } from '../cluster/cluster.ts'

/** Cluster operations of the admin API. `cluster-control.ts` implements them for a `ClusterNode`, `single-node-control.ts` without a cluster. */
export interface ClusterControl {
  status(): ClusterStatus
  /** What would remain on this node after `leave`. */
  leftBehind(): LeftBehind
  /** Removes this node from the cluster. Its sessions become unavailable. @throws ControlError */
  leave(): Promise<void>
  /**
   * Disconnects the clients at the given rate, moves the sessions to other nodes, and leaves the cluster when none remains,
   * and no queue or stream. A second call returns the result of the drain in progress. @throws ControlError
   */
  drain(clientsPerSecond: number): Promise<DrainReport>
  /** Where clients of each other node that accepts clients connect; undefined: not known. @throws ControlError */
  otherServers(): readonly (string | undefined)[]
  /** Removes a lost node, and drops the messages queued for it. @throws ControlError */
  evict(node: string): Evicted
  /** Subscription tables on this node, its own first. */
  routes(): readonly TableReport[]
  /** Compares the tables with those of all linked nodes. @throws ControlError */
  verify(): Promise<Verified>
}

export interface ClusterStatus {
  /** Undefined without a cluster. */
  readonly clusterId: string | undefined
  /** `evicted`: the other nodes have removed this one, and it must be restarted. */
  readonly state: 'serving' | 'draining' | 'left' | 'evicted'
  /** Connected clients and sessions of this node. */
  readonly clients: number
  readonly sessions: number
  /** Messages that were dropped with nodes that were evicted or had left. */
  readonly evicted: number
  /** Dropped copies for shared subscriptions without a member on any node. */
  readonly unserved: number
  /** Lost copies for other nodes by reason; `offline`: for clients without a persistent session on an unreachable node. */
  readonly lost: Readonly<Record<string, number>>
  /** Queues of old sessions on other nodes that were merged into the clients' sessions here, and their messages. */
  readonly merged: QueueVolume
  /** This node first, the others by name. */
  readonly nodes: readonly NodeStatus[]
}

/** A member of the cluster to which this node has no link. Version 0 means no link. */
export function isUnreachable({ state, version }: ClusterStatus['nodes'][number]): boolean {
  return state === 'suspect' || state === 'dead' || (state === 'alive' && version === 0)
}

export interface QueueVolume {
  readonly sessions: number
  readonly messages: number
}

/** Messages queued for another node. */
interface BacklogReport {
  readonly node: string
  readonly messages: number
}

/** Sessions, and acknowledged messages for unreachable nodes that are stored only here. */
export interface LeftBehind extends QueueVolume {
  readonly waiting: readonly BacklogReport[]
}

export interface DrainReport {
  /** Sessions moved to other nodes. */
  readonly moved: number
  /** Sessions that could not be moved. If there are any, the node has not left the cluster. */
  readonly remaining: number
  /** Undelivered messages for other nodes. If there are any, the node has not left the cluster. */
  readonly waiting: readonly BacklogReport[]
}

export interface Evicted {
  /** Dropped messages. */
  readonly messages: number
  readonly bytes: number
}

/** The subscription table of a node, as this node has it. */
export interface TableReport {
  readonly node: string
  readonly incarnation: number
  readonly version: number
  /** Number of filters, groups and claims. */
  readonly entries: number
  /** Hash of the entries, independent of their order. */
  readonly hash: string
}

export interface Verified {
  /** Nodes that answered. */
  readonly asked: readonly string[]
  /** Running nodes that did not answer. */
  readonly silent: readonly string[]
  /** Tables that are different on another node. */
  readonly differences: readonly Difference[]
}

export interface Difference {
  /** The node of the table. */
  readonly owner: string
  /** The node with the different copy. */
  readonly peer: string
  /** The versions differ, so gossip will correct it. A difference in the same version is an error. */
  readonly behind: boolean
}

export type RefusalCode = 'no-cluster' | 'no-such-node' | 'not-possible' | 'would-lose'

/** An operation was refused; the message says why. */
export class ControlError extends Error {
  override readonly name = 'Refusal'
  constructor(
    readonly code: RefusalCode,
    message: string,
  ) {
    super(message)
  }
}
