import { OrderedItems } from '../../retain/ordered.ts'

/** Messages on a topic and on those below it. */
interface TopicCount {
  readonly name: string
  readonly parent: TopicCount | undefined
  messages: number
  /** `messages` when `rate` was computed. */
  sampled: number
  /** Per second. */
  rate: number
}

const maxTopics = 20_000
/** A topic must fit into a URL, together with a cursor. */
export const maxListedLength = 400
const rateMs = 2000
/** Counting ends when nobody has read the counts for so long. */
const unreadMs = 60_000

/**
 * Counts messages for each level of their topics while an operator looks at them. Otherwise `active` is false, and the
 * path of a message checks nothing else.
 */
export class TopicActivity {
  active = false
  /** Some topics count only in their parents, as they are too many or too long. */
  incomplete = false
  ordered = new OrderedItems<TopicCount>()
  readonly #byName = new Map<string, TopicCount>()
  #readMs = 0
  #sampledMs = 0

  /** Starts counting, or prolongs it. */
  watch(nowMs: number): void {
    if (!this.active) this.#sampledMs = nowMs
    this.#readMs = nowMs
    this.active = true
  }

  /** @param messages 0 only lists the topic */
  count(name: string, messages: number): void {
    for (let at = this.#byName.get(name) ?? this.#add(name); at !== undefined; at = at.parent) at.messages += messages
  }

  tick(nowMs: number): void {
    if (!this.active || nowMs - this.#sampledMs < rateMs) return
    const seconds = (nowMs - this.#sampledMs) / 1000
    this.#sampledMs = nowMs
    for (const topic of this.#byName.values()) {
      topic.rate = (topic.messages - topic.sampled) / seconds
      topic.sampled = topic.messages
    }
    if (nowMs - this.#readMs < unreadMs) return
    this.active = this.incomplete = false
    this.#byName.clear()
    this.ordered = new OrderedItems()
  }

  /** Adds the levels of a topic as far as the limits allow. Returns the deepest one. */
  #add(name: string): TopicCount | undefined {
    let parent: TopicCount | undefined
    for (let end = -1; end < name.length;) {
      end = name.indexOf('/', end + 1)
      if (end < 0) end = name.length
      const level = end > maxListedLength ? undefined : this.#open(name.slice(0, end), parent)
      this.incomplete ||= level === undefined
      if (level === undefined) break
      parent = level
    }
    return parent
  }

  #open(prefix: string, parent: TopicCount | undefined): TopicCount | undefined {
    const known = this.#byName.get(prefix)
    if (known !== undefined || this.#byName.size >= maxTopics) return known
    // Copied, because a slice would keep the whole topic in memory.
    const topic = { name: Buffer.from(prefix).toString(), parent, messages: 0, sampled: 0, rate: 0 }
    this.#byName.set(topic.name, topic)
    this.ordered.insert(topic)
    return topic
  }
}
