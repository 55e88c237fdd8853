import { compare } from '../../base/util/compare.ts'
import { inSlices, type Steps, type WaitingSteps } from '../../base/util/steps.ts'
import { previewBytes, type TopicItem, type TopicPage, type TopicQuery, type TopicSearch } from '../api/topics.ts'
import type { Broker } from '../../broker/broker.ts'
import { Topic } from '../../base/message/topic.ts'
import { followedPayloadBytes, seenValue } from '../../clients/monitoring/topic-values.ts'
import { TopicNames, topicOrder } from './names.ts'
import { payloadStartOf, shownValue } from './values.ts'
import { AnswerDecoder } from './decoded.ts'

/** Lists the topics of this node that have retained messages or traffic, with one item more than `limit` if there is a next page. */
export class TopicTree {
  readonly #parts: Broker['parts']
  readonly #names: TopicNames

  constructor({ parts }: Broker) {
    this.#parts = parts
    this.#names = new TopicNames(parts)
  }

  /** One level. */
  list({ parent, cursor, limit, payload, sort }: TopicQuery): Promise<TopicPage> {
    const prefix = parent === undefined ? '' : `${parent}/`
    const after = cursor === undefined ? undefined : prefix + cursor.slice(1)
    const names = this.#names[sort === 'natural' ? 'naturalChildren' : 'children'](prefix, after, limit + 1)
    return inSlices(this.#page(names, prefix, payload), this.#parts.clock)
  }

  /** Topics of all levels. @throws AdminProblem for an invalid filter */
  search({ text, cursor, limit, payload }: TopicSearch): Promise<TopicPage> {
    return inSlices(this.#page(this.#names.search(text, cursor?.slice(1), limit + 1), '', payload), this.#parts.clock)
  }

  /** Starts recording, or prolongs it. */
  watch(): void {
    const { activity, ledger, clock } = this.#parts
    if (!activity.active)
      for (const { filter } of ledger.topics) if (filter !== '#') activity.list(filter.slice(0, -2), false)
    activity.watch(clock.now())
  }

  *#page(names: Steps<string[]>, prefix: string, payload: boolean): WaitingSteps<TopicPage> {
    this.watch()
    const items: TopicItem[] = []
    const decoder = new AnswerDecoder(this.#parts.formats)
    for (const topic of yield* names) {
      const item = this.#item(topic, topic.slice(prefix.length), payload)
      if (payload && this.#parts.formats.ofTopic(topic)) yield* this.#addDecoded(item, decoder)
      items.push(item)
      yield
    }
    const { incomplete, valuesLeftOut } = this.#parts.activity
    return { items, incomplete, valuesLeftOut }
  }

  *#addDecoded({ topic, latest, retained }: TopicItem, decoder: AnswerDecoder): WaitingSteps<void> {
    const seen = latest && this.#parts.activity.ordered.find(topic)!.latest!
    const kept = retained && seenValue(this.#parts.retained.get(topic)!, 0, followedPayloadBytes)
    if (seen) Object.assign(latest, yield* decoder.fields(topic, seen))
    if (kept) Object.assign(retained, yield* decoder.fields(topic, kept))
  }

  #item(topic: string, level: string, payload: boolean): TopicItem {
    const { activity, retained, now } = this.#parts
    const counted = activity.ordered.find(topic)
    const message = retained.get(topic)
    const kept = message && message.expiresAtMs > now() ? seenValue(message, 0, previewBytes) : undefined
    return {
      level,
      topic,
      hasChildren: this.#names.hasChildren(topic),
      rate: counted ? activity.rateOf(counted) : 0,
      messages: counted?.messages ?? 0,
      subscribers: topic === '' ? 0 : this.#subscribers(topic),
      ...(kept && { retained: { qos: kept.qos, bytes: kept.bytes, ...(payload && payloadStartOf(kept)) } }),
      ...(counted?.latest && { latest: shownValue(counted.latest, payload, previewBytes) }),
    }
  }

  #subscribers(name: string): number {
    // Bypasses the broker's topic table, so that listing does not add topics to it.
    const { deliveries, groups } = this.#parts.tree.match(new Topic(name, Buffer.from(name)))
    return groups.reduce((sum, group) => sum + group.deliveries.length, deliveries.length)
  }
}

/** Adds up the parts of all nodes. */
export function combineTopics(pages: readonly TopicPage[], limit: number, sort: TopicQuery['sort']): TopicPage {
  const byLevel = new Map<string, TopicItem>()
  for (const one of pages.flatMap(({ items }) => items)) {
    const known = byLevel.get(one.level)
    byLevel.set(one.level, known ? sumOf(known, one) : one)
  }
  const order = sort === 'natural' ? topicOrder : compare
  const items = [...byLevel.values()].sort((a, b) => order(a.topic, b.topic)).slice(0, limit)
  return {
    items,
    ...(byLevel.size > limit && { next: `/${items.at(-1)!.level}` }),
    incomplete: pages.some((page) => page.incomplete),
    valuesLeftOut: pages.some((page) => page.valuesLeftOut),
  }
}

function sumOf(a: TopicItem, b: TopicItem): TopicItem {
  return {
    ...b,
    ...a,
    hasChildren: a.hasChildren || b.hasChildren,
    rate: a.rate + b.rate,
    messages: a.messages + b.messages,
    subscribers: a.subscribers + b.subscribers,
    ...(a.latest && b.latest && b.latest.at > a.latest.at && { latest: b.latest }),
  }
}
