// What the nodes announce about successors.
//
//   key   successor          value   a hash of the name of the node's successor
//   key   warm/NODE          value   1: the warm copy of NODE is ready here

import { ChannelKind } from '../../coordination/port/channel.ts'
import { releaseKey } from '../../coordination/port/releases.ts'
import { fnv } from '../../base/util/hash.ts'
import type { ClusterNode } from '../cluster.ts'
import { channelKey } from '../gossip/keys.ts'
import type { NodeId } from '../transport/peers.ts'

export const successorKey = channelKey(ChannelKind.replicas, 'successor')

export function successorValue(node: NodeId): number {
  return 1 + (fnv(node) >>> 1)
}

export function warmKey(node: NodeId): string {
  return channelKey(ChannelKind.replicas, `warm/${node}`)
}

/** The other members in the order of their names, beginning behind `node`. So each member is the first for one other. */
export function membersAfter(cluster: ClusterNode, node: NodeId): NodeId[] {
  const members = [...new Set([cluster.node, ...cluster.nodes.all()])].sort()
  return [...members.filter((other) => other > node), ...members.filter((other) => other < node)]
}

/** Like `membersAfter`, without the nodes of an older release, which may be unable to open the node's copy. */
export function possibleSuccessors(cluster: ClusterNode, node: NodeId): NodeId[] {
  const key = channelKey(ChannelKind.releases, releaseKey)
  const releases = new Map(cluster.nodes.valuesOf(key)).set(cluster.node, cluster.gossip.own.get(key))
  return membersAfter(cluster, node).filter((other) => releases.get(other)! >= (releases.get(node) ?? 0))
}

/** The successor that a node has announced, which may be unreachable now. */
export function chosenBy(cluster: ClusterNode, node: NodeId): NodeId | undefined {
  const value = valueOf(cluster, node, successorKey)
  return membersAfter(cluster, node).find((other) => successorValue(other) === value)
}

/** The node that would take over now. */
export function successorOf(cluster: ClusterNode, node: NodeId): NodeId | undefined {
  const available = new Set([...cluster.nodes.drainTargets(), ...(cluster.draining ? [] : [cluster.node])])
  const candidates = possibleSuccessors(cluster, node).filter((other) => available.has(other))
  const chosen = chosenBy(cluster, node)
  return candidates.find((other) => other === chosen) ?? candidates[0]
}

/** Undefined: the node has announced none, as without a replica, or no possible successor runs. */
export function successorStatus(cluster: ClusterNode, node: NodeId): { node: NodeId; ready: boolean } | undefined {
  const successor = valueOf(cluster, node, successorKey) > 0 ? successorOf(cluster, node) : undefined
  if (successor === undefined) return undefined
  return { node: successor, ready: hasWarmCopy(cluster, successor, node) }
}

export function hasWarmCopy(cluster: ClusterNode, successor: NodeId, node: NodeId): boolean {
  return valueOf(cluster, successor, warmKey(node)) > 0
}

function valueOf({ node: self, gossip }: ClusterNode, node: NodeId, key: string): number {
  return (node === self ? gossip.own : gossip.replica(node))?.get(key) ?? 0
}
