import { Message } from '../../base/message/message.ts'
import { bridgeIdOf, retainedCopyId } from '../../routing/bridge-id.ts'
import type { TopicFilter } from '../../base/message/topic.ts'
import { noOrigin } from '../../base/message/origin.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { SinkContext } from '../definition.ts'
import type { OutgoingMessage } from './batch.ts'
import type { AcceptedLink } from './connector.ts'
import type { LoopTag } from './loop-tag.ts'
import { retainedCopyOf } from './retained-copy.ts'
import { type BridgeSettings, exportedTopic, isTwoWay } from './settings.ts'
import { BridgeKey } from './state.ts'
import { TopicBudget } from './topic-budget.ts'
import { UrlCopies } from './url-copies.ts'

const rowTopics = 64
const stepTopics = 1000
const reviewMs = 10_000
/** In a cluster, a deletion may reach the buffer later than the retained messages of this node. */
const settleMs = 1000
const nothing = new Uint8Array(0)

interface ExportedTopic {
  readonly row: number
  /** When the remote broker removes its message by itself. It is not stored, because it changes with each message. */
  expiresAtMs: number
}

/**
 * The local topics of `out` for which the remote broker may have a retained message from this one. A topic that has no local message
 * when the buffer is sent gets a deletion: its last change has expired or was dropped, or MQTT 3.1.1 has not passed on the expiry.
 * That does not follow if a limit has kept the message out, or if another node may have it.
 *
 * A comparison with the remote broker cannot replace this. The bridge may not be allowed to read, and others may publish there too.
 */
export class ExportedTopics {
  readonly copies: UrlCopies
  /** Whether `RetainedSync` has finished on this connection. */
  isCompared = (): boolean => false
  readonly #settings: BridgeSettings
  readonly #tag: LoopTag
  readonly #parts: Pick<BrokerServices, 'retained' | 'topics' | 'now' | 'cluster'>
  readonly #startMs: number
  readonly #buffer: NonNullable<SinkContext['buffer']>
  readonly #topics = new Map<string, ExportedTopic>()
  /** Several topics share a row of the state. */
  readonly #rows = new Map<number, Set<string>>()
  readonly #changedRows = new Set<number>()
  readonly #budget: TopicBudget
  #hasSkipped = false
  #lastRow = 0
  #search: Iterator<void, void> | undefined
  #review: Iterator<void, void> | undefined = undefined
  #remote = { retains: true, knowsExpiry: false }

  constructor(settings: BridgeSettings, tag: LoopTag, context: SinkContext) {
    const { broker, buffer } = context
    this.#settings = settings
    this.#tag = tag
    this.#parts = broker!.parts
    this.#startMs = this.#parts.now()
    this.#buffer = buffer!
    this.copies = new UrlCopies(settings, context)
    this.#budget = new TopicBudget(context, 'expired retained messages can remain on the remote broker')
    for (const [key, topics] of buffer!.state.under<string[]>(BridgeKey.exported)) {
      const row = Number(key)
      this.#rows.set(row, new Set(topics))
      this.#lastRow = Math.max(this.#lastRow, row)
      for (const topic of topics) this.#topics.set(topic, { row, expiresAtMs: Infinity })
    }
    for (const topic of this.#topics.keys()) this.#budget.take(topic)
    // A restart loses these messages without a deletion.
    for (const topic of this.#topics.keys())
      if (broker!.publishing.router.durabilityOf(this.#parts.topics.named(topic)) === 'memory') this.#remove(topic)
    this.#search = this.#addExisting()
  }

  connected({ link, connack, url }: AcceptedLink): void {
    this.copies.connected(url)
    this.#remote = { retains: connack.properties?.retainAvailable !== false, knowsExpiry: link.version === 5 }
    this.#review = this.#reviewRegularly()
  }

  disconnected(): void {
    this.#review = undefined
  }

  /** The buffer has a retained message. False: it is a deletion of the review, which a message before it has made obsolete. */
  read(message: Message): boolean {
    const { topic, origin, payloadLength, expiresAtMs } = message
    const isOfReview = payloadLength === 0 && origin === noOrigin && bridgeIdOf(message) === retainedCopyId
    if (isOfReview && this.#isTracked(topic.name)) return this.#topics.has(topic.name)
    if (origin.isUnretained && expiresAtMs > this.#parts.now()) this.#remove(topic.name)
    else this.#add(topic.name)
    return true
  }

  #add(topic: string): void {
    if (this.#topics.has(topic) || !this.#isTracked(topic)) return
    if (!this.#budget.admit(topic)) return void (this.#hasSkipped = true)
    if ((this.#rows.get(this.#lastRow)?.size ?? rowTopics) >= rowTopics) this.#rows.set(++this.#lastRow, new Set())
    const row = this.#lastRow
    this.#rows.get(row)!.add(topic)
    this.#changedRows.add(row)
    this.#topics.set(topic, { row, expiresAtMs: Infinity })
  }

  /** Call it before the position of the buffer passes these messages. */
  settled(messages: readonly OutgoingMessage[]): void {
    for (const { batch, retain, isUnretained, localTopic, payloadStart, end, expiresAtMs, outcome } of messages) {
      if (!retain) continue
      const isExpired = expiresAtMs <= this.#parts.now()
      if (outcome === true && !isExpired) this.copies.exchanged(localTopic, batch.bytes.subarray(payloadStart, end))
      // A deletion that is refused is a dead letter, and is not repeated.
      if ((payloadStart === end || isUnretained) && !isExpired) {
        this.#remove(localTopic)
        this.copies.forget(localTopic)
      } else {
        this.#add(localTopic)
        const known = this.#topics.get(localTopic)
        if (known)
          known.expiresAtMs = outcome === true && !isExpired && this.#remote.knowsExpiry ? expiresAtMs : Infinity
      }
    }
    this.#save()
  }

  step(): void {
    if (this.#search?.next().done === true) this.#search = undefined
    this.#review?.next()
    this.#save()
  }

  #save(): void {
    this.copies.save()
    for (const row of this.#changedRows) {
      const topics = [...this.#rows.get(row)!]
      if (topics.length === 0) this.#rows.delete(row)
      this.#buffer.state.set(BridgeKey.exported + row, topics.length === 0 ? undefined : topics)
    }
    this.#changedRows.clear()
  }

  #remove(topic: string): void {
    const row = this.#topics.get(topic)?.row
    if (row === undefined) return
    this.#topics.delete(topic)
    this.#budget.release(topic)
    this.#rows.get(row)!.delete(topic)
    this.#changedRows.add(row)
  }

  /** `RetainedSync` compares the topics of `both`. */
  #isTracked(topic: string): boolean {
    const settings = this.#settings
    if (!settings.retain || topic === settings.localStateTopic) return false
    return exportedTopic(settings, topic) !== undefined && !isTwoWay(settings, topic)
  }

  /** An earlier release has sent them without a record, and a crash may have lost the last rows. */
  *#addExisting(): Generator<void, void> {
    const { retained, cluster, now } = this.#parts
    while (cluster.retained.isCopying()) yield
    this.#hasSkipped = false
    let count = 0
    for (const { source } of this.#settings.out)
      for (const message of retained.matching(source as TopicFilter, now(), stepTopics)) {
        if (message !== undefined) this.#addLocal(message)
        if (++count % stepTopics === 0 || message === undefined) yield
      }
  }

  #addLocal(message: Message): void {
    const { name } = message.topic
    if (!this.#tag.wasEverOn(message)) this.#add(name)
    if (this.#topics.has(name) || isTwoWay(this.#settings, name)) this.copies.existing(name, message.payload())
  }

  *#reviewRegularly(): Generator<void, void> {
    for (;;) {
      yield* this.#waitForBuffer(0)
      const missing: string[] = []
      let count = 0
      for (const topic of this.copies.topics()) {
        if (this.#isMissing(topic) && this.copies.isThere(topic)) {
          // Its deletion may have gone to another URL.
          if (this.#isTracked(topic)) this.#add(topic)
          else if (this.isCompared()) missing.push(topic)
        }
        if (++count % stepTopics === 0) yield
      }
      for (const topic of this.#topics.keys()) {
        if (this.#isMissing(topic)) missing.push(topic)
        if (++count % stepTopics === 0) yield
      }
      // Most of these deletions are on their way.
      yield* this.#waitForBuffer(settleMs)
      for (const topic of missing) {
        while (!this.#deleteThere(topic)) yield
        if (++count % stepTopics === 0) yield
      }
      yield* this.#waitForBuffer(reviewMs)
      if (this.#hasSkipped) this.#search ??= this.#addExisting()
    }
  }

  /** False: the buffer is full. */
  #deleteThere(topic: string): boolean {
    const { topics, now } = this.#parts
    const known = this.#topics.get(topic)
    if (!this.#isMissing(topic)) return true
    if (known !== undefined && known.expiresAtMs > now() && this.#remote.retains && this.#isTracked(topic))
      return this.#buffer.add(retainedCopyOf(new Message(topics.named(topic), 1, true, nothing)))
    this.copies.forget(topic)
    this.#remove(topic)
    return true
  }

  *#waitForBuffer(leastMs: number): Generator<void, void> {
    for (const endMs = this.#parts.now() + leastMs; this.#parts.now() < endMs;) yield
    for (const { end } = this.#buffer; this.#buffer.progress.offset < end;) yield
  }

  #isMissing(topic: string): boolean {
    const { retained, cluster, now } = this.#parts
    const message = retained.get(topic)
    if (message !== undefined) return message.expiresAtMs <= now()
    return retained.tombstone(topic) !== undefined || cluster.retained.hasAllOf(this.#startMs)
  }
}
