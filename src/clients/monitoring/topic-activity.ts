import type { Clock } from '../../base/host.ts'
import { exchangePrefix } from '../../base/message/amqp/names.ts'
import { isForServerNamedQueue } from '../../base/message/amqp/server-names.ts'
import type { Message } from '../../base/message/message.ts'
import { OrderedItems } from '../../base/util/ordered-items.ts'
import { followedPayloadBytes, FollowedTopic, type SeenValue, seenValue, valueBytes } from './topic-values.ts'
import { ownText } from '../../base/message/own-text.ts'

/** A level of the topic tree. */
interface TopicCount {
  readonly name: string
  readonly parent: TopicCount | undefined
  children: number
  /** It has had a message of its own, possibly from another node. */
  isTopic: boolean
  /** The latest of the messages that were published on this node. */
  latest: SeenValue | undefined
  /** On this topic and below it. */
  messages: number
  /** The last period with a message, and the messages in it and in the one before. Rates so need no pass over all topics. */
  period: number
  current: number
  previous: number
}

const maxTopics = 250_000
/** Three quarters are for topics, and one for their values. */
const maxBytes = 128 * 1024 * 1024
/** Memory of a level with the fixed part of a value, in addition to its name. */
const levelBytes = 320
/** A topic must fit into a URL, together with a cursor. */
export const maxListedLength = 400
/** The first bytes of a payload that are kept while more than half of the space for values is free, and afterwards. */
const longValueBytes = 4096
const shortValueBytes = 256
const maxFollowed = 32
const rateMs = 2000
/** Recording ends when nobody has read the results for so long. */
const unreadMs = 60_000

/**
 * Counts messages for each level of their topics, and keeps the latest value of each topic, while an operator looks at
 * them. Otherwise `active` is false, and the path of a message checks nothing else.
 */
export class TopicActivity {
  active = false
  /** Some topics count only in their parents, as they are too many or too long. */
  incomplete = false
  /** There was no space for the payloads of some topics. */
  valuesLeftOut = false
  ordered = new OrderedItems<TopicCount>()
  readonly #clock: Pick<Clock, 'wall'>
  readonly #byName = new Map<string, TopicCount>()
  /** The one that was read last comes last. */
  readonly #followed = new Map<string, FollowedTopic>()
  #limitBytes = maxBytes
  #topicBytes = 0
  #valueBytes = 0
  #readMs = 0
  #period = 0
  #periodStartMs = 0
  #previousSeconds = 1

  constructor(clock: Pick<Clock, 'wall'>) {
    this.#clock = clock
  }

  /** Takes at most an eighth of the memory that the process may use. */
  fitInto(memoryBytes: number): void {
    this.#limitBytes = Math.min(maxBytes, memoryBytes / 8)
  }

  /** Starts recording, or prolongs it. */
  watch(nowMs: number): void {
    if (!this.active) this.#periodStartMs = nowMs
    this.#readMs = nowMs
    this.active = true
  }

  /** As `watch`, and also keeps the recent messages of one topic. They begin with its latest value. */
  follow(name: string, nowMs: number): FollowedTopic {
    this.watch(nowMs)
    const all = this.#followed
    const followed = all.get(name) ?? new FollowedTopic()
    const latest = this.#byName.get(name)?.latest
    if (!all.delete(name) && latest !== undefined) followed.add(latest)
    all.set(name, followed)
    if (all.size > maxFollowed) all.delete(all.keys().next().value!)
    followed.readMs = nowMs
    return followed
  }

  /** For a message that is published on this node. The traffic between AMQP clients would displace the topics of devices. */
  record(message: Message): void {
    if (message.topic.shown.startsWith(exchangePrefix) || isForServerNamedQueue(message.topic)) return
    const { name } = message.topic
    const atMs = this.#clock.wall()
    const topic = this.#byName.get(name) ?? this.#add(name)
    for (let at = topic; at !== undefined; at = at.parent) this.#count(at)
    if (topic?.name.length === name.length) this.#keep(topic, message, atMs)
    this.#followed.get(name)?.add(seenValue(message, atMs, followedPayloadBytes, true))
  }

  /** Adds a name without counting a message. @param isTopic false: it may be only a level above topics */
  list(name: string, isTopic: boolean): void {
    const topic = this.#byName.get(name) ?? this.#add(name)
    if (isTopic && topic?.name.length === name.length) topic.isTopic = true
  }

  /** Removes a topic whose retained message was deleted, and the levels that have no other topic. */
  forget(name: string): void {
    let at = this.#byName.get(name)
    if (at === undefined) return
    this.#valueBytes -= valueBytes(at.latest)
    at.latest = undefined
    at.isTopic = false
    for (; at !== undefined && at.children === 0 && !at.isTopic; at = at.parent) {
      this.#byName.delete(at.name)
      this.ordered.remove(at)
      this.#topicBytes -= levelBytes + 2 * at.name.length
      if (at.parent) at.parent.children--
    }
  }

  /** Messages per second in the last complete period. */
  rateOf({ period, current, previous }: TopicCount): number {
    const age = this.#period - period
    return age > 1 ? 0 : (age === 0 ? previous : current) / this.#previousSeconds
  }

  tick(nowMs: number): void {
    if (!this.active || nowMs - this.#periodStartMs < rateMs) return
    this.#previousSeconds = (nowMs - this.#periodStartMs) / 1000
    this.#periodStartMs = nowMs
    this.#period++
    for (const [name, { readMs }] of this.#followed) if (nowMs - readMs >= unreadMs) this.#followed.delete(name)
    if (nowMs - this.#readMs < unreadMs) return
    this.active = this.incomplete = this.valuesLeftOut = false
    this.#topicBytes = this.#valueBytes = 0
    this.#byName.clear()
    this.ordered = new OrderedItems()
  }

  #count(topic: TopicCount): void {
    if (topic.period !== this.#period) {
      topic.previous = topic.period === this.#period - 1 ? topic.current : 0
      topic.current = 0
      topic.period = this.#period
    }
    topic.current++
    topic.messages++
  }

  #keep(topic: TopicCount, message: Message, atMs: number): void {
    const limit = this.#limitBytes / 4
    const others = this.#valueBytes - valueBytes(topic.latest)
    let value = seenValue(message, atMs, others < limit / 2 ? longValueBytes : shortValueBytes)
    if (others + valueBytes(value) > limit) {
      value = seenValue(message, atMs, 0)
      this.valuesLeftOut = true
    }
    this.#valueBytes = others + valueBytes(value)
    topic.latest = value
    topic.isTopic = true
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
    const bytes = this.#topicBytes + levelBytes + 2 * prefix.length
    if (known !== undefined || this.#byName.size >= maxTopics || bytes > this.#limitBytes * 0.75) return known
    const name = ownText(prefix)
    const topic: TopicCount = {
      name,
      parent,
      children: 0,
      isTopic: false,
      latest: undefined,
      messages: 0,
      period: this.#period,
      current: 0,
      previous: 0,
    }
    if (parent) parent.children++
    this.#topicBytes = bytes
    this.#byName.set(name, topic)
    this.ordered.insert(topic)
    return topic
  }
}
