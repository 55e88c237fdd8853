import { isUtf8 } from 'node:buffer'
import { inSlices, type Steps } from '../access/steps.ts'
import { previewBytes, type TopicItem, type TopicPage, type TopicQuery } from '../api/topics.ts'
import type { Broker } from '../broker/broker.ts'
import { maxListedLength } from '../services/monitoring/topic-activity.ts'
import type { Message } from '../mqtt/message.ts'
import { Topic } from '../mqtt/topic.ts'

/** Lists one level of the topics that have retained messages or traffic. It skips the levels below. */
export class TopicTree {
  readonly #parts: Broker['parts']

  constructor({ parts }: Broker) {
    this.#parts = parts
  }

  /** The part of this node, with one item more than `limit` if there is a next page. */
  list(query: TopicQuery): Promise<TopicPage> {
    const { activity, ledger, clock } = this.#parts
    if (!activity.active)
      for (const { filter } of ledger.topics) if (filter !== '#') activity.count(filter.slice(0, -2), 0)
    activity.watch(clock.now())
    return inSlices(this.#page(query), clock)
  }

  *#page({ parent, cursor, limit, payload }: TopicQuery): Steps<TopicPage> {
    const prefix = parent === undefined ? '' : `${parent}/`
    // No topic contains U+0000, so none is between the cursor and this text.
    const start = cursor === undefined ? prefix : `${prefix}${cursor.slice(1)}\0`
    const items: TopicItem[] = []
    for (const topic of yield* this.#children(prefix, start, limit + 1)) {
      items.push(this.#item(topic, topic.slice(prefix.length), payload))
      yield
    }
    return { items, incomplete: this.#parts.activity.incomplete }
  }

  *#children(prefix: string, start: string, limit: number): Steps<string[]> {
    const found = new Set<string>()
    for (let name = this.#nameFrom(start); name?.startsWith(prefix) && found.size < limit; yield) {
      const end = name.indexOf('/', prefix.length)
      const topic = end < 0 ? name : name.slice(0, end)
      if (topic >= start && topic.length <= maxListedLength) found.add(topic)
      // "0" is the character after "/".
      name = this.#nameFrom(end < 0 ? `${topic}\0` : `${topic}0`)
    }
    // "b" is before "b-1", but "b/x" is after it, so the search may have ended too early.
    const last = [...found].at(-1) ?? ''
    for (let end = prefix.length; end < last.length; end++) {
      const topic = last.slice(0, end)
      if (topic >= start && this.#hasChildren(topic)) found.add(topic)
    }
    return [...found].sort().slice(0, limit)
  }

  /** The first known topic that is `start` or later. */
  #nameFrom(start: string): string | undefined {
    const retained = this.#parts.retained.nameFrom(start)
    const active = this.#parts.activity.ordered.nameFrom(start)
    return active === undefined || (retained !== undefined && retained < active) ? retained : active
  }

  #hasChildren(topic: string): boolean {
    return this.#nameFrom(`${topic}/`)?.startsWith(`${topic}/`) === true
  }

  #item(topic: string, level: string, payload: boolean): TopicItem {
    const { activity, retained, now } = this.#parts
    const { rate = 0, messages = 0 } = activity.ordered.find(topic) ?? {}
    const message = retained.get(topic)
    return {
      ...{ level, topic, hasChildren: this.#hasChildren(topic), rate, messages },
      subscribers: topic === '' ? 0 : this.#subscribers(topic),
      ...(message && message.expiresAtMs > now() && { retained: previewOf(message, payload) }),
    }
  }

  #subscribers(name: string): number {
    // Bypasses the broker's topic table, so that listing does not add topics to it.
    const { deliveries, groups } = this.#parts.tree.match(new Topic(name, Buffer.from(name)))
    return groups.reduce((sum, group) => sum + group.deliveries.length, deliveries.length)
  }
}

function previewOf(message: Message, withPayload: boolean): NonNullable<TopicItem['retained']> {
  const size = { qos: message.qos, bytes: message.payloadLength }
  if (!withPayload) return size
  const whole = message.payload()
  const start = whole.subarray(0, previewBytes)
  // As a stream, so that a character that is cut is left out.
  if (isUtf8(whole)) return { ...size, encoding: 'utf8', payload: new TextDecoder().decode(start, { stream: true }) }
  return { ...size, encoding: 'base64', payload: Buffer.from(start).toString('base64') }
}

/** Adds up the parts of all nodes. */
export function combineTopics(pages: readonly TopicPage[], limit: number): TopicPage {
  const byLevel = new Map<string, TopicItem>()
  for (const one of pages.flatMap(({ items }) => items)) {
    const known = byLevel.get(one.level)
    byLevel.set(one.level, known ? sumOf(known, one) : one)
  }
  const items = [...byLevel.values()].sort((a, b) => (a.level < b.level ? -1 : 1)).slice(0, limit)
  const incomplete = pages.some((page) => page.incomplete)
  return { items, ...(byLevel.size > limit && { next: `/${items.at(-1)!.level}` }), incomplete }
}

function sumOf(a: TopicItem, b: TopicItem): TopicItem {
  return {
    ...b,
    ...a,
    hasChildren: a.hasChildren || b.hasChildren,
    rate: a.rate + b.rate,
    messages: a.messages + b.messages,
    subscribers: a.subscribers + b.subscribers,
  }
}
