import type { Message } from '../../base/message/message.ts'
import { FilterIndex } from '../../routing/filter-index.ts'
import type { ClusterNode } from '../cluster.ts'
import type { NodeId } from '../transport/peers.ts'
import type { MissingSubscribers, SubscriberKeeper } from './eviction.ts'
import { isGroupName } from './lost-routes.ts'
import { isForSessions } from './publish-frame.ts'
import { lostRoutes, subscribersOf } from './restarted-nodes.ts'

type Parts = Pick<ClusterNode, 'forwarding' | 'persistedTables' | 'lostSubscribers'>

/** Gives the messages for the subscribers of an evicted node to `LostSubscribers`, as if it had returned with an empty disk. */
export class EvictedSubscribers implements SubscriberKeeper {
  readonly #node: NodeId
  readonly #parts: Parts
  /** Those of the node's persistent sessions. */
  readonly #filters: FilterIndex<string, string>

  /** The table of the node must still be known. */
  constructor(node: NodeId, parts: Parts) {
    const { forwarding, persistedTables, lostSubscribers } = parts
    const { tree, backlog } = forwarding.broker
    this.#node = node
    this.#parts = parts
    this.#filters = new FilterIndex(tree.hashKey)
    const subscribers = subscribersOf(node, persistedTables)
    if (subscribers.claims.size === 0) return
    const routes = lostRoutes(subscribers, backlog.destinationsOn(node).all)
    for (const [name] of routes) if (!isGroupName(name)) this.#filters.set(name, name, [name])
    // Before the first message leaves the queue, so that a crash keeps none without its sessions.
    lostSubscribers.expect(node, subscribers.claims, routes)
  }

  keep(message: Message, { hasSessions, groups, mayReroute }: MissingSubscribers): boolean {
    const { lostSubscribers } = this.#parts
    const matching = hasSessions && !message.origin.isRetainOnly ? this.#filters.matching(message.topic) : []
    const filters = matching.map(({ value }) => value)
    const shared = groups.filter((name) => !isForSessions(name))
    // All sessions share one copy.
    const copies = [filters, ...shared.map((group) => [group])].filter((names) => names.length > 0)
    for (const names of copies)
      if (mayReroute) lostSubscribers.keep(this.#node, message, names)
      else
        lostSubscribers.addDeadLetter(
          names[0]!,
          message,
          `node ${this.#node} may have delivered it before its eviction`,
        )
    if (copies.length > 0) lostSubscribers.keptAtEvictions++
    return (!hasSessions || filters.length > 0) && shared.length === groups.length
  }
}
