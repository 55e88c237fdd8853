import type { ParsedFilter } from '../../base/message/topic.ts'
import { memberIdOf, noRank, scoreOf } from '../../routing/shared-strategy.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import { KeyKind, keyName } from '../gossip/keys.ts'
import type { NodeId } from '../transport/peers.ts'
import type { SubscriptionTable } from './subscriptions.ts'
import { setNested } from '../../base/util/nested-map.ts'

/** The values of `KeyKind.member`. */
export const MemberKind = { clean: 1, persistent: 2 } as const

/** Announces a member of a shared subscription with a hash strategy to the other nodes, or withdraws it. */
export function announceMember(
  table: SubscriptionTable,
  { clientId, persistent }: LocalSubscriber,
  { group, filter }: ParsedFilter,
  isPresent: boolean,
): void {
  const key = `${KeyKind.member}${memberIdOf(clientId).toString(36)}/${group}/${filter}`
  const value = !isPresent ? 0 : persistent ? MemberKind.persistent : MemberKind.clean
  if (table.get(key) !== value) table.set(key, value)
}

interface NodeMembers {
  /** Each with the number of its announcement. */
  readonly all: Map<number, number>
  readonly persistent: Set<number>
}

/** The members that other nodes have announced with `announceMember`. */
export class HashedMembers {
  /** By `$share/<group>/<filter>`. */
  readonly #groups = new Map<string, Map<NodeId, NodeMembers>>()
  #announcements = 0
  /** Higher if the member that the last `topScore` has found was announced later. A moving member is on two nodes. */
  topRecency = 0

  /** A `KeyKind.member` key of a node's table has changed. */
  changed(node: NodeId, key: string, value: number): void {
    const text = keyName(key)
    const id = parseInt(text, 36)
    const name = `$share${text.slice(text.indexOf('/'))}`
    const members = this.#groups.get(name)?.get(node) ?? { all: new Map(), persistent: new Set() }
    if (value === 0) members.all.delete(id)
    else members.all.set(id, ++this.#announcements)
    if (value === MemberKind.persistent) members.persistent.add(id)
    else members.persistent.delete(id)
    setNested(this.#groups, name, node, members.all.size > 0 ? members : undefined)
  }

  has(name: string, node: NodeId): boolean {
    return this.#groups.get(name)?.has(node) === true
  }

  /** The highest score among the members of a node that has this shared subscription. */
  topScore(name: string, node: NodeId, key: number, onlyPersistent: boolean): number {
    const members = this.#groups.get(name)?.get(node)
    this.topRecency = 0
    // A node with another strategy announces no members. It counts as one, so that they still get work.
    if (members === undefined) return scoreOf(key, memberIdOf(node))
    let top = noRank
    let topId = 0
    for (const id of onlyPersistent ? members.persistent : members.all.keys()) {
      const score = scoreOf(key, id)
      if (score <= top) continue
      top = score
      topId = id
    }
    this.topRecency = members.all.get(topId) ?? 0
    return top
  }
}
