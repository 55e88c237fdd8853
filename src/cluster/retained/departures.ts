import { clearingMessage } from '../../retain/tombstones.ts'
import { rowKey } from '../tables.ts'
import type { NodeId } from '../transport/peers.ts'
import type { RetainedOptions } from './options.ts'

/** Of the rows that say when each node has left, in the time of the store. */
const prefix = rowKey('left', '')
const rejoinRemedy = 'if you meant to remove it, disable its service or restart policy, and drain it again'

/**
 * Keeps a drained node from bringing back retained messages that were removed after it has left. For `tombstoneSeconds`, the others
 * keep their tombstones for it. If it starts later, it discards its messages, which the drain has handed over.
 */
export class Departures {
  readonly #options: RetainedOptions

  constructor(options: RetainedOptions) {
    this.#options = options
  }

  /** Another node has left, or this one has handed over its messages. */
  add(node: NodeId): void {
    this.#options.rows.set(prefix + node, Math.floor(this.#now()))
  }

  /** The other nodes that may return with their messages. */
  *awaited(): Iterable<NodeId> {
    for (const row of this.#options.rows.keys()) {
      if (!row.startsWith(prefix) || row === prefix + this.#options.self) continue
      if (this.#isOver(row)) this.#options.rows.delete(row)
      else yield row.slice(prefix.length)
    }
  }

  start(): void {
    const { self, retained, store, topics, log } = this.#options
    if (!this.#options.rows.has(prefix + self)) return
    log.warn({ remedy: rejoinRemedy }, 'this node rejoins the cluster, which it had left after a drain or failover')
    if (this.#isOver(prefix + self))
      for (const name of retained.persistentTopics()) {
        // It was retained while the node ran without a cluster.
        if (retained.stampOf(name) === undefined) continue
        retained.clear({ name })
        store.message(clearingMessage(topics.named(name), undefined), true, 0, 0, store.highestDurability)
      }
    this.#options.rows.delete(prefix + self)
  }

  #isOver(row: string): boolean {
    return this.#now() - this.#options.rows.get(row)! >= this.#options.tombstoneSeconds * 1000
  }

  #now(): number {
    return this.#options.clock.now() + this.#options.store.offsetMs
  }
}
