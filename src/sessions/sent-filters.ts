import { maxTopicBytes, parseFilter, Topic, topicMatches } from '../base/message/topic.ts'
import { fillTemplate, type SentFilter, type TopicMapping } from '../base/message/topic-mapping.ts'
import type { ExpectedTopics } from '../mqtt/rewriting.ts'

/** The sources of a subscription that no rule has rewritten. */
export const sentAsIs: readonly SentFilter[] = [{ mappings: [] }]

const none: ReadonlySet<string> = new Set()

/**
 * Relates the subscriptions of a session to the filters that its client has sent, once a rule has rewritten one of them.
 *
 *   sent filter                 subscription                 topic of a delivery
 *   v1/meter-1/cmd ──┬────────▶ devices/meter-1/commands ──▶ v1/meter-1/cmd
 *   v1/meter-1/#  ───┴───┬────▶ devices/meter-1/settings ──▶ v1/meter-1/cfg
 *                        └────▶ v1/meter-1/#             ──▶ unchanged
 */
export class SentFilters implements ExpectedTopics {
  /** The subscriptions whose filter is a topic. */
  readonly #exact = new Map<string, readonly SentFilter[]>()
  readonly #others = new Map<string, { readonly filter: string; readonly sources: readonly SentFilter[] }>()
  readonly #subscriptions = new Map<string, Set<string>>()
  /** Messages that were queued for a subscription keep their topics after it has ended. There is one entry for each rule. */
  #ended: Map<string, TopicMapping> | undefined = undefined
  /** Stands for the present subscriptions in `Topic.rewrites`. */
  #token: object = {}

  /** The subscriptions that replace a filter of the client. */
  subscriptionsFor(sent: string): ReadonlySet<string> {
    return this.#subscriptions.get(sent) ?? none
  }

  add(subscription: string, sources: readonly SentFilter[] = sentAsIs): void {
    this.#token = {}
    const { filter, group } = parseFilter(subscription)
    if (group === undefined && !/[+#]/.test(filter)) this.#exact.set(subscription, sources)
    else this.#others.set(subscription, { filter, sources })
    for (const { filter: sent } of sources)
      if (sent !== undefined) this.#subscriptions.getOrInsertComputed(sent, () => new Set()).add(subscription)
  }

  delete(subscription: string): void {
    this.#token = {}
    const sources = this.#exact.get(subscription) ?? this.#others.get(subscription)?.sources ?? []
    this.#exact.delete(subscription)
    this.#others.delete(subscription)
    for (const { filter: sent, mappings } of sources) {
      if (sent === undefined) continue
      const subscriptions = this.#subscriptions.get(sent)!
      if (subscriptions.delete(subscription) && subscriptions.size === 0) this.#subscriptions.delete(sent)
      for (const mapping of mappings) (this.#ended ??= new Map()).set(mapping.match, mapping)
    }
  }

  of(topic: Topic): readonly Topic[] {
    const cached = topic.rewrites
    return cached?.receiverToken === this.#token ? cached.expected : this.#find(topic)
  }

  #find(topic: Topic): readonly Topic[] {
    const { name } = topic
    const expected: Topic[] = []
    const add = (sources: readonly SentFilter[]): void => {
      for (const source of sources) {
        const one = expectedBy(source, topic)
        if (!expected.some((other) => other.name === one.name)) expected.push(one)
      }
    }
    add(this.#exact.get(name) ?? [])
    for (const { filter, sources } of this.#others.values()) if (topicMatches(filter, name)) add(sources)
    if (expected.length === 0) add([{ mappings: [...(this.#ended?.values() ?? [])] }])
    const cache = topic.rewriteCache()
    cache.receiverToken = this.#token
    return (cache.expected = expected)
  }
}

function expectedBy({ filter, mappings }: SentFilter, topic: Topic): Topic {
  for (const { match, template } of mappings) {
    if (!topicMatches(match, topic.shown)) continue
    const mapped = mappedTopic(template, topic)
    const isValid = mapped.wire.length > 0 && mapped.wire.length <= maxTopicBytes
    // A subscription with several mappings can match more of a rule's topics than the client has asked for.
    if (isValid && (filter === undefined || topicMatches(parseFilter(filter).filter, mapped.shown))) return mapped
  }
  return topic
}

/** All recipients of a message for a whole fleet share one result. */
function mappedTopic(template: string, topic: Topic): Topic {
  const cache = topic.rewriteCache()
  if (cache.template !== template) {
    const name = topic.tenantPrefix + fillTemplate(template, topic.shown)
    cache.template = template
    cache.mapped = new Topic(name, Buffer.from(name))
  }
  return cache.mapped!
}
