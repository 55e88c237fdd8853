import type { NodeId } from '../transport/peers.ts'
import type { NodeQueue } from './node-queue.ts'
import type { RemoteGroup } from './subscriptions.ts'
import type { MemberStates } from './full-subscriptions.ts'

/**
 * A node with a member of a shared subscription: a reachable one, or else one with a persistent session.
 * @param tried nodes to leave out
 * @param peek does not advance the round-robin
 * @param states a full node is the last of the reachable ones, and one with only offline members comes before it; undefined: there are none
 */
export function pickMember(
  group: RemoteGroup<NodeQueue>,
  tried: readonly NodeId[],
  peek: boolean,
  states: MemberStates<NodeQueue> | undefined,
): NodeQueue | undefined {
  // Tables restored from the store contain persistent members only, so `any` may be lower.
  const reachable: Parameters<typeof group.pick>[0] = (queue, { any, persistent }) =>
    queue.reachable && !tried.includes(queue.node) ? Math.max(any, persistent) : 0
  const pickExcept = (isLeftOut: (queue: NodeQueue) => boolean): NodeQueue | undefined =>
    group.pick((queue, weights) => (isLeftOut(queue) ? 0 : reachable(queue, weights)), peek)
  return (
    (states && pickExcept((queue) => states.isFull(queue) || states.isOffline(queue))) ??
    (states && pickExcept(states.isFull)) ??
    group.pick(reachable, peek) ??
    group.pick(
      (queue, { persistent }) => (queue.reachable || queue.isEvicted || tried.includes(queue.node) ? 0 : persistent),
      peek,
    )
  )
}
