import { isServedBefore } from '../../base/message/amqp/dotted-levels.ts'
import type { Message } from '../../base/message/message.ts'
import type { SharedGroup } from '../../routing/shared.ts'
import { availableRank, keyOf, noRank, type SharedStrategy } from '../../routing/shared-strategy.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import type { NodeId } from '../transport/peers.ts'
import { kindOf } from './full-subscriptions.ts'
import type { HashedMembers } from './hashed-members.ts'
import type { NodeQueue } from './node-queue.ts'
import type { RemoteSubscriptions } from './subscriptions.ts'

interface SelectedGroups {
  readonly groups: string[]
  persistent: boolean
}

export const noNodes: readonly NodeId[] = []

/** Decides which other node gets a message for a shared subscription. */
export class GroupNodes {
  /** The shared subscriptions of the current message, by the node that was selected for them. The caller empties it. */
  readonly selected = new Map<NodeQueue, SelectedGroups>()
  readonly #subscriptions: RemoteSubscriptions<NodeQueue>
  readonly #members: HashedMembers
  readonly #strategyOf: (group: string) => SharedStrategy
  /** The node that the last call of `rank` has found. */
  #topNode: NodeQueue | undefined = undefined

  constructor(
    subscriptions: RemoteSubscriptions<NodeQueue>,
    members: HashedMembers,
    strategyOf: (group: string) => SharedStrategy,
  ) {
    this.#members = members
    this.#strategyOf = strategyOf
    this.#subscriptions = subscriptions
  }

  /** Selects a node for each shared subscription without a member on this node. */
  select(
    message: Message,
    groups: readonly SharedGroup<NodeQueue>[],
    local: readonly SharedGroup<LocalSubscriber>[],
    durabilityCode: number,
  ): void {
    for (const { name, filter } of groups) {
      if (isAmong(local, name) || isServedBefore(filter, message)) continue
      const queue = this.pickFor(message, name, durabilityCode, noNodes, false)
      if (queue === undefined) continue
      const selected = this.selected.get(queue)
      const persistent = this.#subscriptions.group(name)!.persists(queue)
      if (selected === undefined) this.selected.set(queue, { groups: [name], persistent })
      else {
        selected.groups.push(name)
        selected.persistent ||= persistent
      }
    }
  }

  /** The node for a message, by the strategy of the shared subscription `name`. See `#pick` for the last two parameters. */
  pickFor(
    message: Message,
    name: string,
    durabilityCode: number,
    tried: readonly NodeId[],
    peek: boolean,
  ): NodeQueue | undefined {
    if (this.rank(message, name, durabilityCode, tried) !== noRank) return this.#topNode
    return this.#pick(name, durabilityCode, tried, peek)
  }

  /**
   * The highest rank of the other nodes; `noRank` with the strategy `balanced`. The persistent members of an unreachable node keep
   * their keys while the queue for that node has room.
   */
  rank(message: Message, name: string, durabilityCode: number, tried: readonly NodeId[]): number {
    const group = this.#subscriptions.group(name)
    const strategy = group === undefined ? 'balanced' : this.#strategyOf(group.group)
    if (group === undefined || strategy === 'balanced') return noRank
    const key = keyOf(strategy, message)
    const { full } = this.#subscriptions
    let top = noRank
    let topRecency = 0
    for (const queue of group.nodes()) {
      const { node, reachable } = queue
      if (queue.isEvicted || tried.includes(node) || !(reachable || group.persists(queue))) continue
      // Its last member has left. The node would return the message, behind newer ones.
      if (reachable && !group.isConfirmedBy(queue) && !this.#members.has(name, node)) continue
      const score = this.#members.topScore(name, node, key, !reachable)
      if (score === noRank) continue
      const drops = reachable
        ? full.isOffline(queue, name) && (message.qos === 0 || full.isFull(queue, name, kindOf(durabilityCode)))
        : message.qos === 0 || queue.full
      const rank = drops ? score : score + availableRank
      // A worker that is moving, or has left an unreachable node, is a member on two nodes.
      const recency = reachable ? this.#members.topRecency : -1
      if (rank < top || (rank === top && recency <= topRecency)) continue
      top = rank
      topRecency = recency
      this.#topNode = queue
    }
    return top
  }

  /**
   * A node with a member of a shared subscription: a reachable one, or else one with a persistent session. A full node is the last of
   * the reachable ones, and one with only offline members comes before it.
   * @param tried nodes to leave out
   * @param peek does not advance the round-robin
   */
  #pick(name: string, durabilityCode: number, tried: readonly NodeId[], peek: boolean): NodeQueue | undefined {
    const group = this.#subscriptions.group(name)
    if (group === undefined) return undefined
    const { full } = this.#subscriptions
    const isFull = full.any ? (queue: NodeQueue) => full.isFull(queue, name, kindOf(durabilityCode)) : undefined
    // Tables restored from the store contain persistent members only, so `any` may be lower.
    const reachable: Parameters<typeof group.pick>[0] = (queue, { any, persistent }) =>
      queue.reachable && !tried.includes(queue.node) ? Math.max(any, persistent) : 0
    const pickExcept = (isLeftOut: (queue: NodeQueue) => boolean): NodeQueue | undefined =>
      group.pick((queue, weights) => (isLeftOut(queue) ? 0 : reachable(queue, weights)), peek)
    return (
      (isFull && pickExcept((queue) => isFull(queue) || full.isOffline(queue, name))) ??
      (isFull && pickExcept(isFull)) ??
      group.pick(reachable, peek) ??
      group.pick(
        (queue, { persistent }) => (queue.reachable || queue.isEvicted || tried.includes(queue.node) ? 0 : persistent),
        peek,
      )
    )
  }

  /** Whether the node that would be selected next can take a message. */
  hasCapacity(name: string, durabilityCode: number, mustBeOnline: boolean): boolean {
    const queue = this.#pick(name, durabilityCode, noNodes, true)
    const { full } = this.#subscriptions
    if (queue?.reachable !== true || queue.full || full.isFull(queue, name, kindOf(durabilityCode))) return false
    return !mustBeOnline || !full.isOffline(queue, name)
  }
}

export function isAmong(groups: readonly SharedGroup<LocalSubscriber>[], name: string): boolean {
  for (let i = 0; i < groups.length; i++) if (groups[i]!.name === name) return true
  return false
}
