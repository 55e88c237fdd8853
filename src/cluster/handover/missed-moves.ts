import { type PersistedTables, persistentPart } from '../forwarding/persisted-tables.ts'
import { claimKey, KeyKind, keyName } from '../gossip/keys.ts'
import type { KnownNodes } from '../known-nodes.ts'
import type { NodeId } from '../transport/peers.ts'
import { claimedEpoch } from './claims.ts'

export interface MissedMovesParts {
  readonly own: { get(key: string): number }
  readonly nodes: KnownNodes
  readonly persistedTables: PersistedTables
  /** Applies a change that was held. */
  readonly apply: (node: NodeId, key: string, value: number, before: number) => void
}

interface OldOwner {
  /** The epochs that the sessions had there, by claim key. */
  readonly epochs: Map<string, number>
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

  /** The highest epoch with which the session of this claim key has moved to an unknown node; 0: it has not. */
  epochOf(key: string): number {
    let highest = 0
    for (const { epochs } of this.#owners.values()) highest = Math.max(highest, epochs.get(key) ?? 0)
    return highest
  }

  /** Takes each change of another node's table. True: it must not be applied now. */
  holds(node: NodeId, key: string, value: number): boolean {
    if (key.startsWith(KeyKind.relay)) this.#relayChanged(node, claimKey(keyName(key)), value - 1)
    const isClaim = key.startsWith(KeyKind.claim)
    if (isClaim) for (const { epochs } of this.#owners.values()) this.#resolve(epochs, key)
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
    for (const [node, { epochs, held }] of this.#owners) {
      // If no current table has the sessions, they have ended.
      if (epochs.size > 0 && [...nodes.all()].some((other) => other !== node && !nodes.isCurrent(other))) continue
      this.#owners.delete(node)
      for (const [key, value] of held) apply(node, key, value, persistedTables.get(node, key))
    }
  }

  #relayChanged(node: NodeId, key: string, epoch: number): void {
    const known = this.#owners.get(node)
    if (epoch <= 0 || this.#isClaimed(key, epoch)) return void known?.epochs.delete(key)
    if (known) known.epochs.set(key, epoch)
    else this.#owners.set(node, { epochs: new Map([[key, epoch]]), held: new Map() })
  }

  #resolve(epochs: Map<string, number>, key: string): void {
    const epoch = epochs.get(key)
    if (epoch !== undefined && this.#isClaimed(key, epoch)) epochs.delete(key)
  }

  #isClaimed(key: string, epoch: number): boolean {
    const { own, nodes } = this.#parts
    const values = [own.get(key), ...Array.from(nodes.valuesOf(key), ([, value]) => value)]
    return values.some((value) => claimedEpoch(value) > epoch)
  }
}
