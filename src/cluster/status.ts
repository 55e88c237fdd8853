import type { ClusterNode } from './cluster.ts'
import type { NodeMember } from './membership/member.ts'
import { wireVersions } from './transport/wire.ts'

/** One line of `godwit cluster status`. */
export interface NodeStatus extends Pick<NodeMember, 'node' | 'address' | 'incarnation'> {
  /** `evicted`: the node was evicted, and still runs and has a link. */
  readonly state: 'self' | 'alive' | 'suspect' | 'dead' | 'left' | 'evicted'
  /** The wire version of the link; 0: there is no link. */
  readonly version: number
  /** The queue for the node on this one. */
  readonly queueMessages: number
  readonly queueBytes: number
  /** The queue is on disk, because the node is unreachable or has not caught up. */
  readonly handoff: boolean
  /** The node accepts no clients and no sessions. */
  readonly draining: boolean
  readonly droppedQos0: number
  /** Publishes that were refused because the queue was full. */
  readonly refused: number
}

type NodeState = Pick<NodeStatus, 'node' | 'address' | 'incarnation' | 'state'>

const emptyQueue = { queueMessages: 0, queueBytes: 0, handoff: false, droppedQos0: 0, refused: 0 } as const

/** This node first, then the others by name. */
export function statusOf(cluster: ClusterNode, address: string): NodeStatus[] {
  const { node, incarnation, draining } = cluster
  const self = { node, address, state: 'self', incarnation, version: wireVersions.newest, draining } as const
  const others = [...otherNodes(cluster)].map((other) => otherStatus(cluster, other))
  return [{ ...self, ...emptyQueue }, ...others.sort((a, b) => (a.node < b.node ? -1 : 1))]
}

function* otherNodes({ membership, persistedTables, links, ready }: ClusterNode): Iterable<NodeState> {
  yield* membership.all()
  // Known from the store, and not reported by any node since our start.
  for (const node of persistedTables.nodes())
    if (membership.state(node) === undefined)
      yield { node, address: '-', incarnation: 0, state: ready ? 'dead' : 'suspect' }
  // Evicted nodes that still run must be restarted. If two nodes have evicted each other, no other node reports it.
  for (const node of links.linked())
    if (membership.isEvicted(node)) yield { node, address: '-', incarnation: 0, state: 'evicted' }
}

function otherStatus(cluster: ClusterNode, { node, address, incarnation, state }: NodeState): NodeStatus {
  const queue = cluster.forwarding.findQueue(node)
  return {
    node,
    address,
    state,
    incarnation,
    version: cluster.links.version(node),
    queueMessages: queue?.messages ?? 0,
    queueBytes: queue?.bytes ?? 0,
    handoff: queue?.storing === true && queue.messages > 0,
    draining: cluster.nodes.isDraining(node),
    droppedQos0: queue?.droppedQos0 ?? 0,
    refused: queue?.refused ?? 0,
  }
}
