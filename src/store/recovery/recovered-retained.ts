import { OrderedItems } from '../../base/util/ordered-items.ts'
import { type PackedRetained, restoredSerial, type SetTime } from '../records/packed-message.ts'

/** Here, the `serial` of a message is the second in which it was set, less this, which makes it a small integer for V8. */
const secondsBias = 2 ** 31
/** The `serial` of a message whose time is not exact. */
const undated = 0

/**
 * Retained messages that are rebuilt from the index and the log. The first checkpoint of an index has them in the order of
 * their topics, in which they need no search, here and in the retained store.
 */
export class RecoveredRetained {
  #messages = new OrderedItems<PackedRetained>()
  /** All undated messages were set at this time of the store, or earlier. */
  #undatedMs = -Infinity
  /** The index has a message without any time after its last checkpoint so far. */
  #awaitsCheckpoint = false

  /**
   * Replaces the message of a topic. An empty one clears the topic, but is kept if it has a stamp, because other nodes
   * need it.
   * @param time in the store's time
   */
  change(message: PackedRetained, time?: SetTime): void {
    message.serial = time?.isExact ? (Math.ceil(time.atMs / 1000) - secondsBias) | 0 : undated
    if (time === undefined) this.#awaitsCheckpoint ||= !message.isEmpty
    else if (!time.isExact) this.#undatedMs = Math.max(this.#undatedMs, time.atMs)
    if (message.isEmpty && message.stamp === undefined) this.clear(message.name)
    else this.#messages.insert(message)
  }

  clear(topic: string): void {
    const message = this.#messages.find(topic)
    if (message !== undefined) this.#messages.remove(message)
  }

  /** The messages of the index so far were set before this time. */
  checkpoint(atMs: number): void {
    if (this.#awaitsCheckpoint) this.#undatedMs = Math.max(this.#undatedMs, atMs)
    this.#awaitsCheckpoint = false
  }

  /** The `restoredSerial` of a message that `take` has returned. @param nowMs the store's time */
  serialOf({ serial }: PackedRetained, nowMs: number): number {
    if (serial !== undated) return restoredSerial(nowMs - (serial + secondsBias) * 1000, true)
    return restoredSerial(this.#awaitsCheckpoint ? 0 : nowMs - this.#undatedMs, false)
  }

  /** Returns and removes all messages, ordered by topic. */
  take(): Iterable<PackedRetained> {
    const messages = this.#messages
    this.#messages = new OrderedItems()
    return messages.all()
  }
}
