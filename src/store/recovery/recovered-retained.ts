import { OrderedItems } from '../../base/util/ordered-items.ts'
import type { PackedRetained } from '../records/packed-message.ts'

/**
 * Retained messages that are rebuilt from the index and the log. The first checkpoint of an index has them in the order of
 * their topics, in which they need no search, here and in the retained store.
 */
export class RecoveredRetained {
  #messages = new OrderedItems<PackedRetained>()

  /**
   * Replaces the message of a topic. An empty one clears the topic, but is kept if it has a stamp, because other nodes
   * need it.
   */
  change(message: PackedRetained): void {
    if (message.isEmpty && message.stamp === undefined) this.clear(message.name)
    else this.#messages.insert(message)
  }

  clear(topic: string): void {
    const message = this.#messages.find(topic)
    if (message !== undefined) this.#messages.remove(message)
  }

  /** Returns and removes all messages, ordered by topic. */
  take(): Iterable<PackedRetained> {
    const messages = this.#messages
    this.#messages = new OrderedItems()
    return messages.all()
  }
}
