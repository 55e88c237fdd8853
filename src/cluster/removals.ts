import type { QueueLoss } from './forwarding/stream.ts'
import type { Log } from '../base/host.ts'
import type { ClusterNode } from './cluster.ts'
import type { LostNodes } from './failover/lost-nodes.ts'
import { EvictedSubscribers } from './forwarding/evicted-subscribers.ts'
import type { EvictedSenders } from './handover/evicted-senders.ts'
import type { PeerAddresses } from './peer-addresses.ts'
import type { TableChanges } from './table-changes.ts'
import type { NodeId } from './transport/peers.ts'

export interface RemovalParts {
  readonly cluster: ClusterNode
  readonly tableChanges: TableChanges
  readonly addresses: PeerAddresses
  readonly evictedSenders: EvictedSenders
  readonly lostNodes: LostNodes
  readonly log: Log
}

/** Forgets a node that has left or was evicted, and empties the queue for it. */
export class NodeRemovals {
  readonly lostNodes: LostNodes
  readonly #parts: RemovalParts

  constructor(parts: RemovalParts) {
    this.#parts = parts
    this.lostNodes = parts.lostNodes
  }

  left(node: NodeId, incarnation: number): void {
    const { retained, persistedTables } = this.#parts.cluster
    retained.departures.add(node)
    this.lostNodes.left(node, incarnation)
    // The store may know a later start of the node than the one that has left.
    if (persistedTables.versionOf(node).incarnation <= incarnation) this.#forget(node, 0)
  }

  /** The membership has reported an eviction, which may be that of this node. */
  evicted(node: NodeId, incarnation: number): void {
    const { cluster, log } = this.#parts
    this.lostNodes.forget(node, incarnation)
    if (node !== cluster.node) this.evict(node, incarnation)
    else log.error({ node }, 'this node was evicted from the cluster: restart it to join as a new node')
  }

  evict(node: NodeId, incarnation = 0): QueueLoss {
    const { cluster, evictedSenders } = this.#parts
    // Each start learns of recent evictions again.
    if (cluster.persistedTables.has(node) || cluster.nodes.hasTable(node)) evictedSenders.add(node)
    return this.#forget(node, incarnation, new EvictedSubscribers(node, cluster))
  }

  /** Stops waiting for evicted nodes that have returned or are overdue. */
  tick(): void {
    const { cluster, evictedSenders } = this.#parts
    this.lostNodes.tick()
    for (const node of evictedSenders.all()) {
      if (cluster.isMember(node) && cluster.nodes.hasTable(node)) evictedSenders.delete(node)
      else if (evictedSenders.isOverdue(node) && cluster.links.version(node) === 0) {
        evictedSenders.delete(node)
        cluster.forwarding.forgetReceived(node)
      }
    }
  }

  #forget(node: NodeId, incarnation: number, subscribers?: EvictedSubscribers): QueueLoss {
    const { cluster, tableChanges, addresses, evictedSenders, log } = this.#parts
    const { links, membership, nodes, forwarding } = cluster
    cluster.lostRelays.copyLost(node, undefined)
    const unknown = [...links.linked()].find(
      (other) => other !== node && !membership.isEvicted(other) && !nodes.isCurrent(other),
    )
    const discarded = forwarding.evict(node, unknown, subscribers)
    const { messages } = discarded
    if (messages > 0) log.warn({ node, messages }, 'discarded the queue for a removed node')
    if (!evictedSenders.has(node)) forwarding.forgetReceived(node)
    tableChanges.missedMoves.forget(node)
    links.forget(node)
    addresses.forget(node)
    tableChanges.withdrawAll(node, incarnation)
    cluster.retained.forget(node)
    tableChanges.restarted.forget(node)
    return discarded
  }
}
