import { addCount } from '../../../base/util/add-count.ts'
import { topicMatches } from '../../../base/message/topic.ts'

const none: readonly never[] = []

/**
 * Finds values by the topic filters that match a topic. The filters of one command have their wildcards at the same levels, so
 * there are few such shapes, and each takes one lookup.
 *
 *   stat/+/lamp, stat/+/fan ─▶ shape /+/        the topic stat/a/fan in that shape ─▶ stat/+/fan
 */
export class FilterShapes<T> {
  readonly #values = new Map<string, readonly T[]>()
  /** The number of values for each shape with wildcards. */
  readonly #shapes = new Map<string, number>()

  add(filter: string, value: T): void {
    this.#values.set(filter, (this.#values.get(filter) ?? []).concat([value]))
    this.#count(filter, 1)
  }

  /** The value must have been added. */
  delete(filter: string, value: T): void {
    const others = this.#values.get(filter)!.filter((other) => other !== value)
    if (others.length > 0) this.#values.set(filter, others)
    else this.#values.delete(filter)
    this.#count(filter, -1)
  }

  find(topic: string): readonly T[] {
    let found = this.#values.get(topic) ?? none
    if (this.#shapes.size === 0) return found
    const levels = topic.split('/')
    for (const shape of this.#shapes.keys()) {
      const filter = shape
        .split('/')
        .map((wildcard, at) => wildcard || levels[at])
        .join('/')
      const values = this.#values.get(filter)
      if (values && topicMatches(filter, topic)) found = [...found, ...values]
    }
    return found
  }

  #count(filter: string, change: 1 | -1): void {
    if (/[+#]/.test(filter)) addCount(this.#shapes, filter.replace(/[^/+#]/g, ''), change)
  }
}
