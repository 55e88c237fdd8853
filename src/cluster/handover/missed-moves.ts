import { type PersistedTables, persistentPart } from '../forwarding/persisted-tables.ts'
import { claimKey, KeyKind, keyName } from '../gossip/keys.ts'
import type { KnownNodes } from '../known-nodes.ts'
import type { NodeId } from '../transport/peers.ts'
import { claimedEpoch } from './claims.ts'
import { targetOfRelayValue } from './relay-codec.ts'
import { isAfterTarget, newestTarget, type RelayTarget, unknownTarget } from './relay-target.ts'

export interface MissedMovesParts {
  readonly own: { get(key: string): number }
  readonly nodes: KnownNodes
  readonly persistedTables: PersistedTables
  /** Applies a change that was held. */
  readonly apply: (node: NodeId, key: string, value: number, before: number) => void
}

interface OldOwner {
  /** The sessions that have left it, by claim key. */
  readonly targets: Map<string, RelayTarget>
  /** Changes of its table. */
  readonly held: Map<string, number>
}

/**
 * Sessions that have moved to a node whose table is not known here: the old owner announces a relay, and no table has a later claim.
 * Until one has, this node keeps the persistent subscriptions and claims of the old owner, also in its store. So messages reach the
 * relay, and the client gets no empty session.
 */
export class MissedMoves {
  readonly #parts: MissedMovesParts
  readonly #owners = new Map<NodeId, OldOwner>()

  constructor(parts: MissedMovesParts) {
    this.#parts = parts
  }

  /** Has a session moved from this node to an unknown one? */
  isFrom(node: NodeId): boolean {
    return this.#owners.has(node)
  }

  /** The newest session of this claim key that has moved to an unknown node; `unknownTarget`: none has. */
  targetOf(key: string): RelayTarget {
    if (this.#owners.size === 0) return unknownTarget
    return newestTarget([...this.#owners.values()].flatMap(({ targets }) => targets.get(key) ?? []))
  }

  /** Takes each change of another node's table. True: it must not be applied now. */
  holds(node: NodeId, key: string, value: number): boolean {
    if (key.startsWith(KeyKind.relay)) this.#relayChanged(node, claimKey(keyName(key)), targetOfRelayValue(value))
    const isClaim = key.startsWith(KeyKind.claim)
    if (isClaim) for (const { targets } of this.#owners.values()) this.#resolve(targets, key)
    const held = this.#owners.get(node)?.held
    if (held === undefined || !(isClaim || key.startsWith(KeyKind.filter))) return false
    const isRemoved = persistentPart(key, value) === 0 && this.#parts.persistedTables.get(node, key) !== 0
    // A claim of a session that is not persistent is new, and may end a session here.
    if (isRemoved && !(isClaim && value > 0)) held.set(key, value)
    else held.delete(key)
    return held.has(key)
  }

  /** The node has left or was evicted. */
  forget(node: NodeId): void {
    this.#owners.delete(node)
  }

  tick(): void {
    const { nodes, persistedTables, apply } = this.#parts
    for (const [node, { targets, held }] of this.#owners) {
      // If no current table has the sessions, they have ended.
      if (targets.size > 0 && nodes.all().some((other) => other !== node && !nodes.isCurrent(other))) continue
      this.#owners.delete(node)
      for (const [key, value] of held) apply(node, key, value, persistedTables.get(node, key))
    }
  }

  #relayChanged(node: NodeId, key: string, target = unknownTarget): void {
    if (target.epoch === 0 || this.#isClaimed(key, target)) return void this.#owners.get(node)?.targets.delete(key)
    this.#owners.getOrInsertComputed(node, () => ({ targets: new Map(), held: new Map() })).targets.set(key, target)
  }

  #resolve(targets: Map<string, RelayTarget>, key: string): void {
    const target = targets.get(key)
    if (target !== undefined && this.#isClaimed(key, target)) targets.delete(key)
  }

  #isClaimed(key: string, target: RelayTarget): boolean {
    const { own, nodes } = this.#parts
    const values = [own.get(key), ...Array.from(nodes.valuesOf(key), ([, value]) => value)]
    return values.some((value) => isAfterTarget(claimedEpoch(value), target))
  }
}
