import type { PackedRetained } from '../records/packed-message.ts'

/**
 * Retained messages that are rebuilt from the index and the log. The first checkpoint of an index has each topic once,
 * so its messages go to a list, because a map of a million entries would take a tenth of the start time. Only later
 * changes are in a map.
 *
 *   before change(b = 2)   list [a = 1, b = 1]   changes {}
 *   after                  list [a = 1, b = 1]   changes {b = 2}        take() returns a = 1, b = 2
 */
export class RecoveredRetained {
  #list: PackedRetained[] = []
  /** By topic; undefined: no message is retained. Has precedence over the list. */
  readonly #changes = new Map<string, PackedRetained | undefined>()

  /** Adds a message of the first checkpoint. */
  add(message: PackedRetained): void {
    if (message.isEmpty || (this.#changes.size > 0 && this.#changes.has(message.name))) this.change(message)
    else this.#list.push(message)
  }

  /**
   * Replaces the message of a topic. An empty one clears the topic, but is kept if it has a stamp, because other nodes
   * need it.
   */
  change(message: PackedRetained): void {
    this.#changes.set(message.name, message.isEmpty && message.stamp === undefined ? undefined : message)
  }

  clear(topic: string): void {
    this.#changes.set(topic, undefined)
  }

  /** Returns and removes all messages. If a topic occurs twice, the later message is valid. */
  *take(): Generator<PackedRetained, void, void> {
    for (const message of this.#list) if (this.#changes.size === 0 || !this.#changes.has(message.name)) yield message
    this.#list = []
    for (const message of this.#changes.values()) if (message !== undefined) yield message
    this.#changes.clear()
  }
}
