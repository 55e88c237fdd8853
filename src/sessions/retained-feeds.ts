import { asRetainedCopy } from '../routing/bridge-id.ts'
import type { Connection } from '../mqtt/connection.ts'
import type { Message } from '../base/message/message.ts'
import { parseFilter, topicMatches } from '../base/message/topic.ts'
import { attempt } from '../base/util/attempt.ts'
import { type Delivery, MergedDelivery, unpackGrant } from '../routing/delivery.ts'
import type { Lsn } from '../store/port.ts'
import type { RetainedSource, SessionContext } from './session-context.ts'
import type { LocalSubscriber } from './local-subscriber.ts'
import type { Session } from './session.ts'
import { markerSize, retainedFeedSize } from './session-size.ts'
import type { FeedPosition, FeedProgress } from './stored-feeds.ts'

/** Retained messages that one step of a search examines: about 0.2 ms. Then other events are handled. */
const searchStride = 1000

/** Retained messages that SUBSCRIBE examines to find out that none matches. */
const probeStride = 32

/** With more feeds, an updated topic is remembered without a look at their filters. */
const maxComparedFeeds = 16

/** Beyond this number, only updates with QoS 2 are remembered. QoS 1 allows a second copy. */
const maxQos1Updates = 1000

/** Retained messages that one call of `pump` looks at before other clients are served. */
export const stepsPerTurn = 1000

/** Bytes after which one call of `queueNext` ends. */
const queuedBytesPerTurn = 1024 * 1024

/** Most markers that wait for one client. */
const maxMarkers = 1000

/** Follows the retained messages of a SUBSCRIBE. It is only for the connection that has asked for it. */
export interface EndMarker {
  readonly connection: Connection<Session>
  readonly message: Message
  readonly subscriptionIds: readonly number[] | undefined
  /** Many clients pass on a QoS 2 message only at PUBREL, so the marker would overtake it. */
  readonly followsQos2: boolean
}

/** Retained messages that are still to be sent for one subscription. */
export interface RetainedFeed {
  position: FeedPosition
  /** The last topic that was sent. `position` moves only with messages that are queued. */
  reached: string
  /** The feed's position is stored, and the feed continues after a restart or on another node. */
  readonly isDurable: boolean
  isResumed: boolean
  /** The feed's messages go to the queue, without a client. */
  isQueued?: true
  /** The subscription has ended, and the feed continues only until UNSUBACK is sent. */
  isUnsubscribed?: true
  readonly delivery: Delivery<LocalSubscriber>
  readonly retained: RetainedSource
  /** The serial number of the newest retained message at the time of the subscription. */
  readonly lastSerial: number
  /** Yields undefined when the search should continue in another turn. It is made late, because thousands of feeds can wait. */
  messages: Iterator<Message | undefined, void> | undefined
}

/**
 * The retained messages that new subscriptions of a session still have to get.
 *
 * A search skips messages that were set after it began, as the session gets them when they are published. A search that is
 * resumed cannot tell which these are, so their topics are remembered while a durable feed is open.
 *
 * The subclass `RetainedOrder` decides when the messages are sent.
 */
export abstract class RetainedFeeds {
  /** SUBACKs that wait for the store. They must be sent first. */
  holds = 0
  protected readonly session: Session
  protected readonly context: SessionContext
  #updatedBytes = 0
  protected feeds: RetainedFeed[] = []
  #durableFeeds = 0
  protected lastId = 0
  /** See `FeedProgress.updated`. */
  #updated: Map<string, number> | undefined = undefined
  /** The message of the first feed, while it is delivered. */
  protected current: Message | undefined = undefined
  protected markers: EndMarker[] = []
  /** The end of the session's queue when the last retained message was sent. */
  #endSeq: number | undefined = undefined
  /** `current` is sent ahead of its feed's position. */
  protected isEarly = false
  /** Topics whose retained message was sent early, and the id of the last feed that must skip each. */
  #sentEarly: Map<string, number> | undefined = undefined
  #sentEarlyBytes = 0

  constructor(session: Session, context: SessionContext) {
    this.session = session
    this.context = context
  }

  /** The feed's size in `limits.sessionBytes`. */
  get bytes(): number {
    return (
      this.#updatedBytes +
      this.#sentEarlyBytes +
      retainedFeedSize * this.feeds.length +
      markerSize * this.markers.length
    )
  }

  /** Undefined: no durable feed is open. */
  get progress(): FeedProgress | undefined {
    const positions = this.feeds.filter(({ isDurable }) => isDurable).map(({ position }) => position)
    return positions.length === 0 ? undefined : { positions, updated: [...(this.#updated ?? [])] }
  }

  /** @returns the lsn that SUBACK must wait for */
  add(filter: string, grant: number, retained: RetainedSource): Lsn {
    const { persistent, number } = this.session
    const isDurable = persistent && unpackGrant(grant).qos > 0
    if (
      isDurable &&
      retained.matching(parseFilter(filter).filter, this.context.now(), probeStride).next().done === true
    )
      return 0
    const position = { id: this.lastId + 1, filter, grant, after: '' }
    this.#open(position, retained, isDurable, false)
    return isDurable ? this.context.feeds.savePosition(number, position) : 0
  }

  resume({ positions, updated }: FeedProgress, retained: RetainedSource): void {
    const { number, subscriptions } = this.session
    for (const position of positions.toSorted((a, b) => a.id - b.id)) {
      this.#open(position, retained, true, true)
      this.context.feeds.savePosition(number, position)
    }
    for (const [topic, lastId] of updated) {
      this.#rememberUpdate(topic, lastId)
      this.lastId = Math.max(this.lastId, lastId)
    }
    this.remove(({ position }) => !subscriptions.has(position.filter))
  }

  #open(position: FeedPosition, retained: RetainedSource, isDurable: boolean, isResumed: boolean): void {
    const { id, grant, after } = position
    const delivery = new MergedDelivery(this.session).add(grant)
    const { lastSerial } = retained
    this.feeds.push({
      position,
      reached: after,
      isDurable,
      isResumed,
      delivery,
      retained,
      lastSerial,
      messages: undefined,
    })
    if (isDurable) this.#durableFeeds++
    this.lastId = id
    this.#endSeq = undefined
    this.updateTotals()
    this.context.charges.resized(this.session)
  }

  protected nextOf(feed: RetainedFeed): IteratorResult<Message | undefined, void> {
    const { filter, after } = feed.position
    feed.messages ??= feed.retained.matching(
      parseFilter(filter).filter,
      this.context.now(),
      searchStride,
      after,
      feed.lastSerial,
    )
    return feed.messages.next()
  }

  /** A message was added to the session's queue. Call it while its record is open, so that both are stored atomically. */
  queued(message: Message, qos: 1 | 2): void {
    if (this.#durableFeeds === 0) return
    const topic = message.topic.name
    if (message === this.current && !this.isEarly) return this.#advance(this.feeds[0]!, topic)
    if (!message.retain || !this.#isAhead(topic)) return
    const updatedAtId = this.#updated?.get(topic)
    if (updatedAtId === undefined && qos === 1 && (this.#updated?.size ?? 0) >= maxQos1Updates) return
    if (
      updatedAtId === undefined
        ? this.context.charges.mayGrow(this.session, updateBytes(topic))
        : updatedAtId < this.lastId
    )
      this.#rememberUpdate(topic, this.lastId)
  }

  #advance(feed: RetainedFeed, after: string): void {
    if (!feed.isDurable) return
    feed.position = { ...feed.position, after }
    this.context.feeds.savePosition(this.session.number, feed.position)
  }

  /** Whether a feed may still come to this topic. */
  #isAhead(topic: string): boolean {
    if (this.feeds.length > maxComparedFeeds) return true
    for (const { position } of this.feeds)
      if (topic > position.after && topicMatches(position.filter, topic)) return true
    return false
  }

  /** Whether a feed matches this topic, and has not come to it yet. */
  awaits(topic: string): boolean {
    for (const { position, reached } of this.feeds)
      if (topic > reached && topicMatches(position.filter, topic)) return true
    return false
  }

  #rememberUpdate(topic: string, lastId: number): void {
    this.#updated ??= new Map()
    if (!this.#updated.has(topic)) this.#updatedBytes += updateBytes(topic)
    this.#updated.set(topic, lastId)
    this.context.feeds.saveUpdate(this.session.number, topic, lastId)
    this.context.charges.resized(this.session)
  }

  /** Deletes the rows of feeds that have ended. */
  protected close(ended: readonly RetainedFeed[]): void {
    const { feeds } = this.context
    const { number } = this.session
    for (const { isDurable, position } of ended) {
      if (!isDurable) continue
      this.#durableFeeds--
      feeds.deletePosition(number, position.id)
    }
    if (this.#durableFeeds === 0 && this.#updated !== undefined) {
      for (const topic of this.#updated.keys()) feeds.deleteUpdate(number, topic)
      this.#updated = undefined
      this.#updatedBytes = 0
    }
    if (this.feeds.length === 0) {
      this.#sentEarly = undefined
      this.#sentEarlyBytes = 0
    }
    this.updateTotals()
    this.context.charges.resized(this.session)
  }

  /**
   * Sends the marker after all retained messages. Call it between `Session.holdRetained` and `releaseRetained`.
   * @returns false if too many wait
   */
  addMarker(marker: EndMarker): boolean {
    if (this.markers[0]?.connection !== marker.connection) this.markers = []
    if (this.markers.length >= maxMarkers) return false
    if (this.markers.length > 0 && !this.context.charges.mayGrow(this.session, markerSize)) return false
    this.markers.push(marker)
    this.context.charges.resized(this.session)
    return true
  }

  /** Called when a feed has opened or closed. */
  protected abstract updateTotals(): void

  protected remove(isEnded: (feed: RetainedFeed) => boolean): void {
    const ended = this.feeds.filter(isEnded)
    this.feeds = this.feeds.filter((feed) => !isEnded(feed))
    this.close(ended)
  }

  /** Sends the retained message that the feeds still have for the topic of `live`, so that it cannot follow the newer value. */
  protected sendEarly(live: Message): void {
    const topic = live.topic.name
    const retained = this.feeds[0]?.retained
    // A new retained message replaces the old one, which the searches then skip.
    const serial = live.retain ? undefined : retained?.serialOf(topic)
    if (retained === undefined || serial === undefined || this.#sentEarly?.get(topic) === this.lastId) return
    const feeds = this.feeds.filter(
      ({ reached, lastSerial, position, isUnsubscribed }) =>
        !isUnsubscribed && topic > reached && serial <= lastSerial && topicMatches(position.filter, topic),
    )
    if (feeds.length === 0 || !this.context.charges.mayGrow(this.session, updateBytes(topic))) return
    this.isEarly = true
    for (const feed of feeds) {
      const message = retained.get(topic)
      if (message !== undefined && this.isDue(feed, message, this.context.now())) this.deliver(message, feed)
    }
    this.isEarly = false
    this.#sentEarly ??= new Map()
    if (!this.#sentEarly.has(topic)) this.#sentEarlyBytes += updateBytes(topic)
    this.#sentEarly.set(topic, this.lastId)
    this.context.charges.resized(this.session)
  }

  /**
   * Adds the next few messages of the durable feeds to the queue of the offline session, for a node that takes only the queue.
   * @returns false if none were left
   */
  queueNext(retained: RetainedSource): boolean {
    const nowMs = this.context.now()
    const { store, ledger } = this.context
    this.remove(({ isUnsubscribed }) => isUnsubscribed === true)
    if (this.#durableFeeds === 0) return false
    this.feeds = this.feeds.filter(({ isDurable }) => isDurable)
    const feed = this.feeds[0]!
    if (!feed.isQueued) {
      // The open search would skip topics that another node has written during a partition, although the session never got them.
      const { filter, after } = feed.position
      feed.messages = retained.matching(parseFilter(filter).filter, nowMs, searchStride, after)
      feed.isResumed = feed.isQueued = true
    }
    for (let steps = 0, bytes = 0; steps < stepsPerTurn && bytes < queuedBytesPerTurn; steps++) {
      const { done, value: message } = this.nextOf(feed)
      if (done === true) this.close([this.feeds.shift()!])
      if (message === undefined) break
      if (!this.isDue(feed, message, nowMs)) continue
      bytes += message.bytes
      message.persistent = store.hasDisk && !store.full
      ledger.topics.of(message.topic).copies++
      this.current = message
      if (this.session.deliverUnfiltered(message, feed.delivery, true, false)) store.endMessage(message)
      this.current = undefined
    }
    return true
  }

  protected isDue(feed: RetainedFeed, message: Message, nowMs: number): boolean {
    if (feed.isResumed && this.#mayHaveSent(feed, message)) return false
    if ((this.#sentEarly?.get(message.topic.name) ?? 0) >= feed.position.id) return false
    // `Session.mayReceive` assumes that the subscription still exists.
    if (feed.isUnsubscribed && this.session.rights?.receives(message.topic) === false) return false
    // No Local compares client ids, not connections [MQTT-3.8.3-3].
    const { clientId, connection } = this.session
    const hidesOwn = feed.delivery.own === undefined && connection?.getsOwnRetained !== true
    if (hidesOwn && message.publisher?.clientId === clientId) return false
    if (this.#isReplacedByRule(message)) return false
    // The message may have expired since the search began [MQTT-3.3.2-5].
    return message.expiresAtMs > nowMs
  }

  /** A wide filter also finds what was retained under an old topic before its rule existed, and would get it after the current value. */
  #isReplacedByRule({ topic }: Message): boolean {
    const { propertyFilters, connection } = this.session
    if (propertyFilters?.sentFilters?.of(topic).every((expected) => expected === topic) !== true) return false
    const [replacement] = attempt(() => connection?.rewriter?.filters(topic.shown)) ?? []
    return replacement !== undefined && replacement.mappings.length > 0
  }

  /** Messages with QoS 0 leave no record, and must not arrive twice. */
  #mayHaveSent({ position }: RetainedFeed, { qos, topic }: Message): boolean {
    return qos === 0 || (this.#updated?.get(topic.name) ?? 0) >= position.id
  }

  /** After all feeds, because a later SUBSCRIBE may have replaced that of an earlier one. */
  protected sendMarkers(): void {
    const { outbox, connection: current } = this.session
    if (this.markers[0]?.connection !== current) this.markers = []
    this.#endSeq ??= outbox?.next
    const isInFlight = outbox !== undefined && outbox.head < this.#endSeq!
    if (isInFlight && this.markers.some(({ followsQos2 }) => followsQos2)) return
    for (const { connection, message, subscriptionIds } of this.markers.splice(0))
      connection.sender.send(message, 0, false, false, 0, subscriptionIds)
    this.context.charges.resized(this.session)
  }

  protected deliver(retained: Message, feed: RetainedFeed): void {
    const { store, ledger, effects } = this.context
    if (!this.isEarly) feed.reached = retained.topic.name
    // A bridge of another godwit must tell it from a live message with the retain flag.
    const message = this.session.connection?.producer === undefined ? retained : asRetainedCopy(retained)
    message.persistent = store.hasDisk && !store.full
    ledger.topics.of(message.topic).copies++
    this.current = message
    if (effects.deliverRetained(this.session, message, feed.delivery)) store.endMessage(message)
    this.current = undefined
  }
}

/** The topic is in a map and in the key of a row. */
function updateBytes(topic: string): number {
  return 200 + 2 * topic.length
}
