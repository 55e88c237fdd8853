import type { Clock } from '../base/host.ts'
import { RemoteAckCounter } from '../coordination/port/cluster-port.ts'
import type { ClusterNode } from './cluster.ts'
import type { NodeId } from './transport/peers.ts'

/** A suspect may only be slow, so it has this time to answer too. */
const suspectMs = 250

type Parts = Pick<ClusterNode, 'gossip' | 'membership' | 'nodes'>

/** Waits until each live node has confirmed this node's subscriptions or is suspected. Undefined: all have confirmed them. */
export function subscribeBarrier(parts: Parts, clock: Clock, limitMs: number): RemoteAckCounter | undefined {
  const { gossip, membership, nodes } = parts
  const awaited = nodes.reachable()
  if (nodes.isAnyRedialled) awaited.push(...[...membership.alive()].filter((node) => !nodes.isReachable(node)))
  if (gossip.confirmed(awaited)) return undefined
  const wait = new RemoteAckCounter()
  wait.hold()
  const suspectsUntilMs = clock.now() + suspectMs
  const isAwaited = (node: NodeId): boolean => isExpectedToAnswer(parts, node) || clock.now() < suspectsUntilMs
  gossip.whenConfirmed(awaited, limitMs, () => wait.release(), isAwaited)
  return wait
}

function isExpectedToAnswer({ membership, nodes }: Parts, node: NodeId): boolean {
  // The others ignore the table of an evicted node.
  if (membership.evicted) return false
  if (nodes.isReachable(node)) return membership.state(node) !== 'suspect'
  // A node that stays without a link is never suspected while third nodes reach it.
  return membership.state(node) === 'alive' && nodes.isAnyRedialled
}
