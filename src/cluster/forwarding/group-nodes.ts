import type { SharedGroup } from '../../routing/shared.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import type { NodeId } from '../transport/peers.ts'
import { kindOf } from './full-subscriptions.ts'
import type { NodeQueue } from './node-queue.ts'
import { pickMember } from './pick-member.ts'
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

  constructor(subscriptions: RemoteSubscriptions<NodeQueue>) {
    this.#subscriptions = subscriptions
  }

  /** Selects a node for each shared subscription without a member on this node. */
  select(
    groups: readonly SharedGroup<NodeQueue>[],
    local: readonly SharedGroup<LocalSubscriber>[],
    durabilityCode: number,
  ): void {
    for (const { name } of groups) {
      if (isAmong(local, name)) continue
      const queue = this.pick(name, durabilityCode, noNodes, false)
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

  /** See `pickMember`. @param name of the shared subscription */
  pick(name: string, durabilityCode: number, tried: readonly NodeId[], peek: boolean): NodeQueue | undefined {
    const group = this.#subscriptions.group(name)
    const { full } = this.#subscriptions
    const states = full.any ? full.statesOf(name, kindOf(durabilityCode)) : undefined
    return group && pickMember(group, tried, peek, states)
  }

  /** Whether the node that would be selected next can take a message. */
  hasCapacity(name: string, durabilityCode: number, mustBeOnline: boolean): boolean {
    const queue = this.pick(name, durabilityCode, noNodes, true)
    const { full } = this.#subscriptions
    if (queue?.reachable !== true || queue.full || full.isFull(queue, name, kindOf(durabilityCode))) return false
    return !mustBeOnline || !full.isOffline(queue, name)
  }
}

export function isAmong(groups: readonly SharedGroup<LocalSubscriber>[], name: string): boolean {
  for (let i = 0; i < groups.length; i++) if (groups[i]!.name === name) return true
  return false
}
