import { KeyKind } from '../gossip/keys.ts'
import { SubscriberKind } from './subscriptions.ts'
import type { NodeId } from '../transport/peers.ts'
import type { Forwarding } from './forwarding.ts'

/** After this time a node knows the tables of all others, over a new link or from the digests of a node that has links to them. */
export const delayMs = 2000

interface DelayedChanges {
  /** New values by key, in the order in which they are due. */
  readonly keys: Map<string, { readonly value: number; readonly dueMs: number }>
  /** Barriers of the node. They include messages that are sent because of the old values, so they wait for these changes. */
  barriers: { readonly id: number; readonly dueMs: number }[]
}

/**
 * Applies the removal of a persistent subscription late if its session may have moved to a node whose table is not known yet. Otherwise no
 * node would get the messages that are published here in between.
 *
 *   old node: filter removed ─────────────────┬─▶ applied
 *        new node: filter added ─▶ applied    │
 *                                messages go to both nodes: the old one relays them (`LateMessageRelay`), and the session
 *                                drops the second copy (`DuplicateFilter`)
 *
 * Messages for shared subscriptions are returned by the old node and sent to the new one (`UnservedMessages`).
 */
export class DelayedUnsubscribes {
  readonly #forwarding: Forwarding
  /** Barriers that wait until `keepsRemoved` is false. */
  readonly #heldBarriers = new Map<NodeId, number[]>()
  readonly #linkedMs = new Map<NodeId, number>()
  readonly #delayed = new Map<NodeId, DelayedChanges>()

  constructor(forwarding: Forwarding) {
    this.#forwarding = forwarding
  }

  linked(node: NodeId): void {
    this.#linkedMs.set(node, this.#forwarding.now())
  }

  /** The node repeats its barriers on the next link. */
  unlinked(node: NodeId): void {
    this.#heldBarriers.delete(node)
    const delayed = this.#delayed.get(node)
    if (delayed) delayed.barriers = []
  }

  /** Delays a change if necessary. False: apply it now. */
  delay(node: NodeId, key: string, value: number, before: number): boolean {
    const delayed = this.#delayed.get(node)
    if (isPersistent(key, value)) {
      delayed?.keys.delete(key)
      return false
    }
    const known = delayed?.keys.get(key)
    if (known === undefined && !(isPersistent(key, before) && this.mayMissMoves(node))) return false
    const change = { value, dueMs: known?.dueMs ?? this.#forwarding.now() + delayMs }
    this.#delayed.getOrInsertComputed(node, () => ({ keys: new Map(), barriers: [] })).keys.set(key, change)
    return true
  }

  /** May a session have moved from this node to one whose table is not known yet? */
  mayMissMoves(node: NodeId): boolean {
    return (
      this.#forwarding.now() - (this.#linkedMs.get(node) ?? -Infinity) < delayMs ||
      !this.#forwarding.parts.isLinkedToAll()
    )
  }

  /** Starts a barrier of a node, after the delayed changes. */
  barrier(node: NodeId, id: number): void {
    const delayed = this.#delayed.get(node)
    const held = this.#heldBarriers.get(node)
    if (held) held.push(id)
    else if (this.#forwarding.parts.keepsRemoved(node)) this.#heldBarriers.set(node, [id])
    else if (delayed) delayed.barriers.push({ id, dueMs: this.#forwarding.now() + delayMs })
    else this.#forwarding.queueTo(node).barrier(id)
  }

  /** The node was evicted: applies its changes now. */
  forget(node: NodeId): void {
    this.#linkedMs.delete(node)
    this.#apply(node, Infinity)
  }

  tick(): void {
    for (const [node, ids] of this.#heldBarriers) {
      if (this.#forwarding.parts.keepsRemoved(node)) continue
      this.#heldBarriers.delete(node)
      for (const id of ids) this.barrier(node, id)
    }
    for (const node of [...this.#delayed.keys()]) this.#apply(node, this.#forwarding.now())
  }

  #apply(node: NodeId, nowMs: number): void {
    const delayed = this.#delayed.get(node)
    if (delayed === undefined) return
    const { keys, barriers } = delayed
    for (const [key, { value, dueMs }] of keys) {
      if (dueMs > nowMs) break
      keys.delete(key)
      this.#forwarding.subscriptions.changed(this.#forwarding.queueTo(node), key, value)
    }
    if (keys.size === 0) this.#delayed.delete(node)
    while (barriers.length > 0 && (keys.size === 0 || barriers[0]!.dueMs <= nowMs))
      this.#forwarding.queueTo(node).barrier(barriers.shift()!.id)
  }
}

/** Does this value mean that the node has a persistent session for the key? */
function isPersistent(key: string, value: number): boolean {
  return key.startsWith(KeyKind.persistentGroup)
    ? value > 0
    : key.startsWith(KeyKind.filter) && (value & SubscriberKind.persistent) !== 0
}
