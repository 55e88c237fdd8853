import type { LinkFault } from '../base/util/link-fault.ts'
import type { ClusterNode } from './cluster.ts'
import type { LostNodes } from './failover/lost-nodes.ts'
import { successorStatus } from './failover/successor-keys.ts'
import { standInKey } from './gossip/keys.ts'
import type { NodeMember } from './membership/member.ts'
import { wireVersions } from './transport/wire.ts'

/** One line of `godwit cluster status`. */
export interface NodeStatus extends Pick<NodeMember, 'node' | 'address' | 'incarnation'> {
  /** `evicted`: the node was evicted, and still runs and has a link. */
  readonly state: 'self' | 'alive' | 'suspect' | 'dead' | 'left' | 'evicted'
  /** The wire version of the link; 0: there is no link. */
  readonly version: number
  /** Why there is no link, although the node's address responds. */
  readonly linkFault?: LinkFault | undefined
  /** The queue for the node on this one. */
  readonly queueMessages: number
  readonly queueBytes: number
  /** The queue is on disk, because the node is unreachable or has not caught up. */
  readonly handoff: boolean
  /** The node accepts no clients and no sessions. */
  readonly draining: boolean
  /** The node has stopped or failed, and the named one runs its stand-in. The other fields describe the stand-in. */
  readonly standInOn?: string | undefined
  /** The node has failed, its stand-in has left the cluster, and it has neither returned nor been evicted. */
  readonly lost?: boolean | undefined
  /** The node that would take this one over, and whether it has the files and the memory for that. */
  readonly successor?: { readonly node: string; readonly ready: boolean } | undefined
  readonly droppedQos0: number
  /** Publishes that were refused because the queue was full. */
  readonly refused: number
}

type NodeState = Pick<NodeStatus, 'node' | 'address' | 'incarnation' | 'state'>

const emptyQueue = { queueMessages: 0, queueBytes: 0, handoff: false, droppedQos0: 0, refused: 0 } as const

/** This node first, then the others by name. */
export function statusOf(cluster: ClusterNode, address: string, lostNodes: LostNodes): NodeStatus[] {
  const { node, incarnation, draining } = cluster
  const self = { node, address, state: 'self', incarnation, version: wireVersions.newest, draining } as const
  const others = [...otherNodes(cluster, lostNodes)].map((other) => otherStatus(cluster, other, lostNodes))
  const all: NodeStatus[] = [{ ...self, ...emptyQueue }, ...others.sort((a, b) => (a.node < b.node ? -1 : 1))]
  return all.map((status) => withSuccessor(cluster, withStandIn(cluster, status, all)))
}

function withSuccessor(cluster: ClusterNode, status: NodeStatus): NodeStatus {
  if (status.state === 'left' || status.state === 'evicted') return status
  const successor = successorStatus(cluster, status.node)
  return successor ? { ...status, successor } : status
}

function withStandIn({ gossip }: ClusterNode, status: NodeStatus, all: readonly NodeStatus[]): NodeStatus {
  // The table of a stand-in outlasts it.
  if (status.state !== 'self' && status.state !== 'alive') return status
  const table = status.state === 'self' ? gossip.own : gossip.replica(status.node)
  const host = table && all.find(({ node }) => table.get(standInKey(node)) > 0)
  return host ? { ...status, standInOn: host.node } : status
}

function* otherNodes(
  { membership, persistedTables, links, ready }: ClusterNode,
  lostNodes: LostNodes,
): Iterable<NodeState> {
  yield* membership.all()
  // Known from the store, and not reported by any node since our start.
  for (const node of persistedTables.nodes())
    if (membership.state(node) === undefined)
      yield { node, address: '-', incarnation: 0, state: ready ? 'dead' : 'suspect' }
  // The membership forgets nodes that have left.
  for (const lost of lostNodes.all())
    if (membership.state(lost.node) === undefined && !persistedTables.has(lost.node)) yield { ...lost, state: 'left' }
  // Evicted nodes that still run must be restarted. If two nodes have evicted each other, no other node reports it.
  for (const node of links.linked())
    if (membership.isEvicted(node)) yield { node, address: '-', incarnation: 0, state: 'evicted' }
}

function otherStatus(
  cluster: ClusterNode,
  { node, address, incarnation, state }: NodeState,
  lostNodes: LostNodes,
): NodeStatus {
  const queue = cluster.forwarding.findQueue(node)
  const linkFault = cluster.links.faultOf(node)
  return {
    node,
    address,
    state,
    incarnation,
    version: cluster.links.version(node),
    ...(linkFault && { linkFault }),
    queueMessages: queue?.messages ?? 0,
    queueBytes: queue?.bytes ?? 0,
    handoff: queue?.storing === true && queue.messages > 0,
    draining: (state === 'alive' || state === 'suspect') && cluster.nodes.isDraining(node),
    ...(state === 'left' && lostNodes.get(node) !== undefined && { lost: true }),
    droppedQos0: queue?.droppedQos0 ?? 0,
    refused: queue?.refused ?? 0,
  }
}
