import type {
  ClusterStatus,
  DrainReport,
  Evicted,
  GivenUp,
  LeftBehind,
  MovedClients,
  TableReport,
  Verified,
} from '../api/cluster.ts'
import type { MoveRequest } from '../../cluster/client-moves.ts'

/** Cluster operations of the admin API. `cluster-control.ts` implements them for a `ClusterNode`, `single-node-control.ts` without a cluster. */
export interface ClusterControl {
  status(): ClusterStatus
  /** It visits all users, so it is not part of `status`. A node without a cluster has none. */
  room?(): ClusterStatus['room']
  /** What would remain on this node after `leave`. */
  leftBehind(): LeftBehind
  /** Everything that is given up with a node; by default with this one. A node without a cluster has none. @throws AdminProblem */
  inventory?(node?: string): readonly GivenUp[]
  /**
   * Whether this node must be drained to leave. The last node has nowhere to move its data. A stand-in is told to leave in
   * order to discard the replica, whose data must then not reach the other nodes. @throws AdminProblem
   */
  needsDrain(): boolean
  /** Removes this node from the cluster without a drain. Its sessions become unavailable. @throws AdminProblem */
  leave(): Promise<void>
  /**
   * Disconnects the clients at the given rate, moves the sessions to other nodes, and leaves the cluster when none remains,
   * and no queue or stream. A second call returns the result of the drain in progress. @throws AdminProblem
   */
  drain(clientsPerSecond: number): Promise<DrainReport>
  /** Sends a batch of clients to other nodes, and resolves when they have reconnected or are overdue. @throws AdminProblem */
  moveClients(request: MoveRequest): Promise<MovedClients>
  /** Where clients of each other node that accepts clients connect; undefined: not known. @throws AdminProblem */
  otherServers(): readonly (string | undefined)[]
  /** Removes a lost node. @returns the messages for it that could not be kept @throws AdminProblem */
  evict(node: string): Evicted
  /** Subscription tables on this node, its own first. */
  routes(): readonly TableReport[]
  /** Compares the tables with those of all linked nodes. @throws AdminProblem */
  verify(): Promise<Verified>
}

/** A member of the cluster to which this node has no link. Version 0 means no link. */
export function isUnreachable({ state, version }: ClusterStatus['nodes'][number]): boolean {
  return state === 'suspect' || state === 'dead' || (state === 'alive' && version === 0)
}
