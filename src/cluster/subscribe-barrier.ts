import type { Clock } from '../base/host.ts'
import { RemoteAckCounter } from '../coordination/port/cluster-port.ts'
import { gather } from '../coordination/port/node-calls.ts'
import type { ClusterNode } from './cluster.ts'
import type { NodeId } from './transport/peers.ts'

/** A suspect may only be slow, so it has this time to answer too. */
const suspectMs = 250
/** Longest wait for the disks of other nodes, so that one slow disk does not make subscriptions time out on all nodes. */
const storeMs = 1000

type Parts = Pick<ClusterNode, 'forwarding' | 'gossip' | 'membership' | 'nodes'>

/**
 * Waits until each live node has confirmed this node's subscriptions or is suspected. Undefined: there is nothing to wait for.
 * @param isStored the nodes must also have them on disk. After a power failure, they need them to queue messages for this node.
 */
export function subscribeBarrier(
  parts: Parts,
  clock: Clock,
  limitMs: number,
  isStored: boolean,
): RemoteAckCounter | undefined {
  const { gossip, membership, nodes } = parts
  const awaited = nodes.reachable()
  if (nodes.isAnyRedialled) awaited.push(...[...membership.alive()].filter((node) => !nodes.isReachable(node)))
  if (isStored ? awaited.length === 0 : gossip.confirmed(awaited)) return undefined
  const wait = new RemoteAckCounter()
  wait.hold()
  const startMs = clock.now()
  const isAwaited = (node: NodeId): boolean => isExpectedToAnswer(parts, node) || clock.now() < startMs + suspectMs
  const confirmed = (): void => {
    const leftMs = Math.min(storeMs, startMs + limitMs - clock.now())
    if (isStored && leftMs > 0) whenStored(parts, clock, leftMs, () => wait.release())
    else wait.release()
  }
  gossip.whenConfirmed(awaited, limitMs, confirmed, isAwaited)
  return wait
}

/** Calls `then` once: when the nodes that can store have synced their copies of this node's table, or after `limitMs`. */
function whenStored(parts: Parts, clock: Clock, limitMs: number, then: () => void): void {
  const { forwarding, nodes } = parts
  const canStore = (node: NodeId): boolean => isExpectedToAnswer(parts, node) && !forwarding.queueTo(node).isStalled
  let isOver = false
  const end = (): void => {
    if (isOver) return
    isOver = true
    stopTimer()
    then()
  }
  const stopTimer = clock.every(limitMs, end)
  gather<NodeId, boolean>(
    nodes.reachable().filter(canStore),
    (node, done) => forwarding.barrier(node, 'table', done),
    end,
  )
}

function isExpectedToAnswer({ membership, nodes }: Parts, node: NodeId): boolean {
  // The others ignore the table of an evicted node.
  if (membership.evicted) return false
  if (nodes.isReachable(node)) return membership.state(node) !== 'suspect'
  // A node that stays without a link is never suspected while third nodes reach it.
  return membership.state(node) === 'alive' && nodes.isAnyRedialled
}
