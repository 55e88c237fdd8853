import type { NodeId } from '../transport/peers.ts'
import type { MemberTable } from './member-table.ts'
import type { MembershipSettings } from './membership.ts'

/** A node's member list, as each membership frame describes it. */
export interface MemberListDigest {
  /** Hash and number of the nodes that belong to the cluster. */
  readonly hash: number
  readonly size: number
  /** Hash of the nodes that it considers dead. */
  readonly deadHash: number
}

/** Up to this size a list is sent without waiting for updates that may explain a difference. */
const shortList = 32

/**
 * Decides which nodes get the full member list. Lists that differ are normal while updates are on their way; otherwise a node has
 * missed some.
 */
export class MemberListSync {
  readonly #table: MemberTable
  readonly #settings: MembershipSettings
  /** Nodes with a new link that have neither had the same list as we, nor received ours. */
  readonly #unsynced = new Set<NodeId>()
  readonly #sentMs = new Map<NodeId, number>()
  /** Entries that may be sent now. */
  #allowance: number

  constructor(table: MemberTable, settings: MembershipSettings) {
    this.#table = table
    this.#settings = settings
    this.#allowance = settings.listedPerSecond
  }

  linked(node: NodeId): void {
    this.#unsynced.add(node)
  }

  unlinked(node: NodeId): void {
    this.#unsynced.delete(node)
    this.#sentMs.delete(node)
  }

  refill(elapsedMs: number): void {
    const { listedPerSecond } = this.#settings
    this.#allowance = Math.min(listedPerSecond, this.#allowance + (listedPerSecond * elapsedMs) / 1000)
  }

  /** Returns up to `count` nodes in turn that may not know us yet, because our first frame may have been lost. */
  unsynced(count: number): NodeId[] {
    const nodes = [...this.#unsynced.values().take(count)]
    for (const node of nodes) {
      this.#unsynced.delete(node)
      this.#unsynced.add(node)
    }
    return nodes
  }

  /**
   * Must `node`, whose list has this digest, get our full list now? A new node that knows little gets it at once, and so does every
   * new node if our list is short. Others get it only if no recent update explains the difference.
   * @param intervalMs time between two frames to it
   */
  needsList(node: NodeId, { hash, deadHash, size }: MemberListDigest, nowMs: number, intervalMs: number): boolean {
    const table = this.#table
    // Different opinions about dead nodes do not matter for a new link: more links are coming up, and will correct them.
    if (hash === table.hash) this.#unsynced.delete(node)
    if (hash === table.hash && deadHash === table.deadHash) return false
    const isNew = this.#unsynced.has(node)
    const atOnce = isNew && (table.activeCount <= shortList || size * 2 <= table.activeCount)
    const quietMs = nowMs - Math.max(table.changedMs, this.#sentMs.get(node) ?? -Infinity)
    if (!atOnce && quietMs < (isNew ? intervalMs : this.#settings.settleMs)) return false
    if (this.#allowance <= 0) return false
    this.#allowance -= table.size
    this.#unsynced.delete(node)
    this.#sentMs.set(node, nowMs)
    return true
  }
}
