import type { Connection } from '../mqtt/connection.ts'
import type { Message } from '../mqtt/message.ts'
import type { Output } from '../mqtt/output.ts'
import type { Delivery } from '../routing/delivery.ts'
import type { RetainedFeed, SessionContext } from './session-context.ts'
import type { LocalSubscriber } from './local-subscriber.ts'
import type { Session } from './session.ts'

/** Retained messages that one call of `pump` looks at before other clients are served. */
const stepsPerTurn = 1000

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

/** The retained messages that new subscriptions of a session still have to get. */
export class RetainedFeeds {
  /** SUBACKs that wait for the store. They must be sent first. */
  holds = 0
  readonly #session: Session
  readonly #context: SessionContext
  #feeds: RetainedFeed[] = []
  #markers: EndMarker[] = []
  /** The end of the session's queue when the last retained message was sent. */
  #endSeq: number | undefined = undefined
  #isScheduled = false

  constructor(session: Session, context: SessionContext) {
    this.#session = session
    this.#context = context
  }

  get isDone(): boolean {
    return this.#feeds.length === 0 && this.#markers.length === 0 && this.holds === 0
  }

  add(feed: RetainedFeed): void {
    this.#feeds.push(feed)
    this.#endSeq = undefined
  }

  /** @returns false if too many wait */
  addMarker(marker: EndMarker): boolean {
    if (this.#markers[0]?.connection !== marker.connection) this.#markers = []
    if (this.#markers.length >= maxMarkers) return false
    this.#markers.push(marker)
    return true
  }

  /** @param filters undefined: all */
  cancel(filters?: ReadonlySet<string>): void {
    this.#feeds = this.#feeds.filter(({ filter }) => filters?.has(filter) === false)
  }

  /** Sends messages while the session's queue is empty and its output has room. */
  pump(output: Output, nowMs: number): void {
    const session = this.#session
    const { unsentBytes } = this.#context.limits
    let steps = 0
    while (this.holds === 0 && (session.outbox?.waiting ?? 0) === 0 && output.waitingBytes * 4 < unsentBytes) {
      const feed = this.#feeds[0]
      if (feed === undefined) return this.#sendMarkers()
      // Messages that are not sent (too large, expired, the client's own) take time as well.
      if (++steps > stepsPerTurn) return this.#continueLater()
      const next = feed.messages.next()
      if (next.done === true) this.#feeds.shift()
      else if (next.value === undefined) return this.#continueLater()
      // No Local compares client ids, not connections [MQTT-3.8.3-3].
      else if (feed.delivery.own === undefined && isPublishedBy(session.clientId, next.value)) continue
      // It may have expired since the search began [MQTT-3.3.2-5].
      else if (next.value.expiresAtMs > nowMs) this.#deliver(next.value, feed.delivery)
    }
  }

  /** After all feeds, because a later SUBSCRIBE may have replaced that of an earlier one. */
  #sendMarkers(): void {
    const { outbox, connection: current } = this.#session
    if (this.#markers[0]?.connection !== current) this.#markers = []
    this.#endSeq ??= outbox?.next
    const isInFlight = outbox !== undefined && outbox.head < this.#endSeq!
    if (isInFlight && this.#markers.some(({ followsQos2 }) => followsQos2)) return
    for (const { connection, message, subscriptionIds } of this.#markers.splice(0))
      connection.sender.send(message, 0, false, false, 0, subscriptionIds)
  }

  #deliver(message: Message, delivery: Delivery<LocalSubscriber>): void {
    const { store, ledger, effects } = this.#context
    message.persistent = store.hasDisk && !store.full
    ledger.topics.of(message.topic).copies++
    if (effects.deliverRetained(this.#session, message, delivery)) store.endMessage(message)
  }

  #continueLater(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#context.atEndOfTurn(() => {
      this.#isScheduled = false
      this.#session.pump()
    })
  }
}

function isPublishedBy(clientId: string, message: Message): boolean {
  return (message.publisher as Session | undefined)?.clientId === clientId
}
