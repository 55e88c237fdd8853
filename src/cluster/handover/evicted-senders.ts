import type { Table } from '../../store/tables/table.ts'
import { parseRowKey, rowKey } from '../tables.ts'
import type { NodeId } from '../transport/peers.ts'

/** Long enough to notice a wrong eviction. Most evicted nodes never return, and each relay for them needs the memory of a session. */
const awaitedMs = 86_400_000
const kind = 'evicted'

/**
 * Nodes that were evicted less than a day ago, and have not returned. One that returns with its data sends the messages that it has
 * stored for this node, so relays wait for it as for an unreachable node, and its repeated messages are still recognised.
 */
export class EvictedSenders {
  readonly #rows: Table<number>
  readonly #now: () => number
  /** With the time of the eviction. */
  readonly #nodes = new Map<NodeId, number>()

  /** @param now the time of the store, which continues after a restart */
  constructor(rows: Table<number>, now: () => number) {
    this.#rows = rows
    this.#now = now
    for (const [row, sinceMs] of rows)
      if (row.startsWith(rowKey(kind, ''))) this.#nodes.set(parseRowKey(row)[1], sinceMs)
  }

  add(node: NodeId): void {
    const nowMs = Math.floor(this.#now())
    this.#nodes.set(node, nowMs)
    this.#rows.set(rowKey(kind, node), nowMs)
  }

  has(node: NodeId): boolean {
    return this.#nodes.has(node)
  }

  all(): Iterable<NodeId> {
    return this.#nodes.keys()
  }

  isOverdue(node: NodeId): boolean {
    return this.#now() - this.#nodes.get(node)! >= awaitedMs
  }

  delete(node: NodeId): void {
    this.#nodes.delete(node)
    this.#rows.delete(rowKey(kind, node))
  }
}
