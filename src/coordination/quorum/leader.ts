import type { Channel } from '../port/channel.ts'
import type { Cluster } from '../port/cluster-port.ts'

/**
 * Of the reachable nodes with a feature, the one with the first name leads. A node that is drained, such as a stand-in, leaves that to
 * the others. A leader needs no majority, so each side of a split has one.
 */
export function isLeader(cluster: Pick<Cluster, 'draining' | 'nodes'>, channel: Channel): boolean {
  return !cluster.draining && channel.nodes().every((node) => node > channel.self || cluster.nodes.isDraining(node))
}

/** The node for which `isLeader` holds. If all nodes are drained, it is the one with the first name. */
export function leaderOf(cluster: Pick<Cluster, 'draining' | 'nodes'>, channel: Channel): string {
  const nodes = [channel.self, ...channel.nodes()].sort()
  return nodes.find((node) => !(node === channel.self ? cluster.draining : cluster.nodes.isDraining(node))) ?? nodes[0]!
}
