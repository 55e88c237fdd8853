import type { Message } from '../base/message/message.ts'
import type { SendBuffer } from '../mqtt/send-buffer.ts'
import type { Delivery } from '../routing/delivery.ts'
import { isBacklogged, type Lsn } from '../store/port.ts'
import { CatchUpBudget, type Held, heldBytesOf, HeldTraffic } from './held-traffic.ts'
import type { LocalSubscriber } from './local-subscriber.ts'
import { memoryEntryBytes } from './queue-limits.ts'
import { type RetainedFeed, RetainedFeeds, stepsPerTurn } from './retained-feeds.ts'
import type { RetainedSource } from './session-context.ts'

/** One step of a search takes about as long as queuing this many messages. */
const searchSteps = 50

/**
 * Sends the retained messages of a session's new subscriptions at the client's pace.
 *
 * Later traffic stays behind the retained messages in one of two ways:
 *
 *   QoS 1 or 2 for a session on disk   must be stored now, so `queueAhead` or `prepareFor` first moves all feeds into the outbox
 *   other messages, and UNSUBACK       wait in `HeldTraffic`
 *
 * When either reaches its limit, later traffic overtakes. A topic's retained message is then sent early, just before the first
 * live message on that topic.
 */
export class RetainedOrder extends RetainedFeeds {
  #isScheduled = false
  #held: HeldTraffic | undefined = undefined
  #isOvertaken = false
  /** How much longer this session may keep publishers waiting. */
  #allowance: CatchUpBudget | undefined = undefined
  /** Whether the session counts in `FeedTotals.sessions`. */
  #isCounted = false
  /** Topics of retained messages that had to wait in the outbox. */
  #queuedTopics: Set<string> | undefined = undefined
  /** The outbox sequence numbers after the last retained message, and after the last one with QoS 2. */
  #queuedTo = 0
  #qos2To = 0
  /** Filters whose UNSUBACK is held. */
  #leaving: Set<string> | undefined = undefined

  get isDone(): boolean {
    return this.markers.length === 0 && this.holds === 0 && !this.#isSending
  }

  get heldCopies(): number {
    return this.#held?.copies ?? 0
  }

  /** The outbox must not send this message or later ones yet. */
  get outboxEnd(): number | undefined {
    return this.#held?.inOutbox.oldest?.seq
  }

  /** Whether a new packet would overtake a retained message, or traffic that is held behind one. */
  get #isSending(): boolean {
    return this.feeds.length > 0 || this.#held?.isEmpty === false || !this.#hasReached(this.#queuedTo, this.#qos2To)
  }

  #hasReached(sentTo: number, completedTo: number): boolean {
    const { outbox } = this.session
    return outbox === undefined || (outbox.sentTo >= sentTo && outbox.head >= completedTo)
  }

  get #traffic(): HeldTraffic {
    return (this.#held ??= new HeldTraffic(
      this.session,
      this.context,
      () => this.#isBrokerBusy,
      () => this.#overtake(true),
    ))
  }

  /** A search waits for its next turn, or SUBACK or a retained message waits for the store. */
  get #isBrokerBusy(): boolean {
    return this.#isScheduled || this.holds > 0 || this.context.scheduler.awaitsStore(this.session)
  }

  override add(filter: string, grant: number, retained: RetainedSource): Lsn {
    this.#isOvertaken = false
    return super.add(filter, grant, retained)
  }

  /** Stops sending retained messages for these filters. */
  cancel(filters: ReadonlySet<string>): void {
    // A new SUBACK must not pass the UNSUBACK of its filter, or the messages of the subscription that it replaces.
    const isKnown = (filter: string): boolean =>
      this.#leaving?.has(filter) === true || this.session.subscriptions.has(filter)
    if (this.#held?.isEmpty === false && [...filters].some(isKnown)) {
      this.#overtake(true)
      // Waiting for the retained message of their topic is pointless, because the new subscription repeats it.
      for (const copy of this.#held.takeMatching(new Set([...filters].filter(isKnown)))) this.#send(copy)
    }
    this.remove(({ position }) => filters.has(position.filter))
  }

  /** The session ends, or moves to another node. */
  end(): void {
    this.remove(() => true)
    this.#overtake(false)
  }

  /** The connection has ended, perhaps during a delivery. QoS 1 and 2 messages move to the outbox, and QoS 0 messages are lost. */
  disconnected(): void {
    this.#queuedTopics = undefined
    this.#overtake(!this.context.store.hasDisk)
    this.#isOvertaken = false
  }

  /** Calls `send` after the retained messages of all earlier subscriptions. */
  unsubscribed(filters: ReadonlySet<string>, send: () => void): void {
    for (const feed of this.feeds) if (filters.has(feed.position.filter)) feed.isUnsubscribed = true
    const held: Held = { kind: 'unsuback', filters, send }
    if (!this.#isSending) return send()
    if (this.#isOvertaken || !this.#traffic.hasRoomFor(heldBytesOf(held))) {
      this.#overtake(true)
      return this.#sendOutOfTurn(held)
    }
    for (const filter of filters) (this.#leaving ??= new Set()).add(filter)
    this.#addBehindFeeds(held)
  }

  /**
   * Does the work of `prepareFor` over several turns, for a message whose publisher can wait.
   * @returns false if only the budget or the store has stopped it, so that it must be called again
   */
  queueAhead(message: Message, delivery: Delivery<LocalSubscriber>, budget: CatchUpBudget): boolean {
    if (this.current !== undefined) return true
    if (!this.#hasNext || !this.#keepsOrder || !this.#isStored(message, delivery)) return true
    const allowance = (this.#allowance ??= new CatchUpBudget().refill())
    const { steps, bytes } = budget
    const isComplete = this.#catchUp(budget)
    allowance.steps -= steps - budget.steps
    allowance.bytes -= bytes - budget.bytes
    if (!isComplete && !allowance.isSpent && this.#hasRoomToCatchUp) return false
    this.#allowance = undefined
    if (!isComplete) this.#overtake(true)
    return true
  }

  /** Call it before a live message is delivered, while no record is open, because it may store retained messages. */
  prepareFor(message: Message, delivery: Delivery<LocalSubscriber>, budget: CatchUpBudget): void {
    if (!this.#isCounted || this.current !== undefined) return
    if (this.#keepsOrder) {
      const fits = this.#isStored(message, delivery) ? this.#catchUp(budget) : this.#hasRoomFor(message)
      if (fits) return
      this.#overtake(true)
    }
    this.sendEarly(message)
  }

  /** Whether a copy must wait. If so, it is held and `Session.deliverHeld` gets it later. */
  defers(message: Message, delivery: Delivery<LocalSubscriber>, retain: boolean): boolean {
    const isQos0 = message.qos === 0 || delivery.qos === 0
    if (message === this.current) {
      if (!isQos0) return false
      if (this.isEarly) {
        // It cannot wait for a congested socket, and there is no second chance to send it.
        this.session.deliverHeld({ kind: 'retained', message, delivery, retain })
        return true
      }
      if (!this.#isClear) this.#addToOutbox({ kind: 'retained', message, delivery, retain }, 0)
      else if (this.#held !== undefined) this.#held.qos0Sent++
      return this.outboxEnd !== undefined
    }
    if (delivery.group !== undefined || this.#isStored(message, delivery) || !this.#isSending) return false
    if (this.#keepsOrder) {
      if (this.#hasRoomFor(message)) {
        this.#addBehindFeeds({ kind: 'live', message, delivery, retain })
        return true
      }
      this.#overtake(false)
    }
    if (!isQos0 || !this.#followsQueued(message)) return false
    if (this.#hasRoomFor(message)) this.#addToOutbox({ kind: 'live', message, delivery, retain }, 0)
    else this.context.ledger.lose('congested', this.session, message)
    return true
  }

  get #keepsOrder(): boolean {
    return !this.#isOvertaken && this.session.connection?.state === 'connected'
  }

  /** Whether a packet that bypasses the outbox can be sent now. */
  get #isClear(): boolean {
    const { outbox, connection } = this.session
    if (this.holds > 0 || this.outboxEnd !== undefined || (outbox?.waiting ?? 0) > 0) return false
    return connection !== undefined && hasSpace(connection.output)
  }

  #isStored(message: Message, delivery: Delivery<LocalSubscriber>): boolean {
    return message.qos > 0 && delivery.qos > 0 && this.session.persistent && this.context.store.hasDisk
  }

  #hasRoomFor(message: Message): boolean {
    return this.#traffic.hasRoomFor(memoryEntryBytes + message.bytes)
  }

  /** Whether the retained message of this topic may still wait in the outbox. */
  #followsQueued(message: Message): boolean {
    return this.#queuedTopics?.has(message.topic.name) === true && this.session.online
  }

  #addBehindFeeds(held: Held): void {
    this.#traffic.addBehindFeeds(held, this.lastId)
    this.updateTotals()
  }

  #addToOutbox(held: Held, completedTo: number): void {
    this.#traffic.addToOutbox(held, this.session.outbox?.next ?? 0, completedTo)
    this.updateTotals()
  }

  /**
   * Sends messages while the session's queue is empty and its output is not full.
   * @returns true if the outbox was stopped, and can now continue
   */
  pump(output: SendBuffer, nowMs: number): boolean {
    const session = this.session
    const { outboxEnd } = this
    this.#sendFromOutbox(output)
    if (outboxEnd !== this.outboxEnd && session.outbox?.hasUnsent === true) return true
    if (this.outboxEnd === undefined && this.#hasReached(this.#queuedTo, 0)) this.#queuedTopics = undefined
    for (let steps = 0; this.#isClear; steps++) {
      const feed = this.feeds[0]
      if (feed === undefined && this.markers.length > 0) this.sendMarkers()
      if (!this.#hasNext) break
      // Each session gets a record of its own, which is in memory until it is written.
      if (feed?.isDurable === true && isBacklogged(this.context.store)) {
        this.context.scheduler.pumpWhenDurable(session)
        break
      }
      // Messages that are not sent (too large, expired, the client's own) take time as well.
      if (steps >= stepsPerTurn || this.#step(nowMs) === undefined) {
        this.#continueLater()
        break
      }
    }
    if (this.#held?.isEmpty === true) this.#leaving = undefined
    this.updateTotals()
    return false
  }

  get #hasNext(): boolean {
    return this.feeds.length > 0 || (this.#held?.behindFeeds.size ?? 0) > 0
  }

  /** Sends the held packets that the outbox has reached. */
  #sendFromOutbox(output: SendBuffer): void {
    const held = this.#held
    if (held === undefined) return
    for (let next = held.inOutbox.oldest; next !== undefined; next = held.inOutbox.oldest) {
      if (this.holds > 0 || !hasSpace(output) || !this.#hasReached(next.seq, next.completedTo)) return
      held.qos0Sent++
      this.#send(held.shift('inOutbox'))
    }
  }

  /** Sends or queues the next retained message or held packet. @returns its bytes; undefined: a search has paused */
  #step(nowMs: number): number | undefined {
    const feed = this.feeds[0]
    if (feed === undefined || (this.#held?.behindFeeds.oldest?.feedId ?? Infinity) < feed.position.id) {
      const held = this.#traffic.shift('behindFeeds')
      if (isQueued(held)) this.#awaitQos2()
      if (isQueued(held) || (this.#isClear && this.#hasReached(0, this.#qos2To))) this.#send(held)
      else this.#addToOutbox(held, this.#qos2To)
      return 0
    }
    const { done, value: message } = this.nextOf(feed)
    if (done === true) this.close([this.feeds.shift()!])
    else if (message === undefined) return undefined
    else if (this.isDue(feed, message, nowMs)) this.deliver(message, feed)
    return message?.bytes ?? 0
  }

  /** Many clients pass on a QoS 2 message only at PUBREL, so later traffic would overtake it inside the client. */
  #awaitQos2(): void {
    if (this.#hasReached(0, this.#qos2To)) return
    this.#addToOutbox({ kind: 'barrier' }, this.#qos2To)
    this.#qos2To = 0
  }

  #send(held: Held): void {
    if ('message' in held) this.session.deliverHeld(held)
    else if (held.kind === 'unsuback' && this.session.online) held.send()
  }

  /** Moves all feeds and held traffic into the outbox. @returns false if a limit has stopped it */
  #catchUp(budget: CatchUpBudget): boolean {
    const nowMs = this.context.now()
    while (this.#hasNext) {
      if (budget.isSpent || isBacklogged(this.context.store) || !this.#hasRoomToCatchUp) return false
      const bytes = this.#step(nowMs)
      budget.steps -= bytes === undefined ? searchSteps : 1
      budget.bytes -= bytes ?? 0
      this.#continueLater()
    }
    this.#awaitQos2()
    return true
  }

  get #hasRoomToCatchUp(): boolean {
    return this.session.outbox?.halfEmpty !== false && this.#traffic.hasRoomFor(0)
  }

  /** Releases the held traffic, and lets later traffic pass the feeds. @param mayStore no record is open */
  #overtake(mayStore: boolean): void {
    this.#isOvertaken = true
    this.#leaving = undefined
    // Ending a feed changes a table, so during a delivery it is left to `pump`.
    for (const feed of this.feeds) if (feed.isUnsubscribed) feed.messages = [].values()
    if (mayStore) this.remove(({ isUnsubscribed }) => isUnsubscribed === true)
    const traffic = this.#held
    if (traffic === undefined || traffic.isEmpty) return
    const released: Held[] = []
    while (traffic.inOutbox.size > 0) released.push(traffic.shift('inOutbox'))
    while (traffic.behindFeeds.size > 0) released.push(traffic.shift('behindFeeds'))
    for (const held of released) {
      if (held.kind === 'live' && mayStore) this.sendEarly(held.message)
      if (held.kind === 'live' && !isQueued(held) && this.#followsQueued(held.message)) this.#addToOutbox(held, 0)
      else this.#sendOutOfTurn(held)
    }
    this.updateTotals()
    this.#continueLater()
  }

  #sendOutOfTurn(held: Held): void {
    // QoS 0 messages that still wait for the retained message of their topic must not follow the UNSUBACK.
    if (held.kind === 'unsuback')
      for (const { message } of this.#traffic.takeMatching(held.filters))
        this.context.ledger.lose('congested', this.session, message)
    this.#send(held)
  }

  protected override deliver(message: Message, feed: RetainedFeed): void {
    const next = this.session.outbox?.next
    // SUBACK comes first.
    if (this.holds > 0 && !this.isEarly && this.outboxEnd === undefined) this.#addToOutbox({ kind: 'barrier' }, 0)
    super.deliver(message, feed)
    const { outbox } = this.session
    if (outbox === undefined || outbox.next === next) return
    this.#queuedTo = outbox.next
    if (message.qos === 2 && feed.delivery.qos === 2) this.#qos2To = outbox.next
    if (outbox.hasUnsent && this.session.online) (this.#queuedTopics ??= new Set()).add(message.topic.name)
  }

  protected updateTotals(): void {
    const isCounted = this.feeds.length > 0 || this.#held?.isEmpty === false
    this.context.feedTotals.sessions += Number(isCounted) - Number(this.#isCounted)
    this.#isCounted = isCounted
  }

  #continueLater(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.context.scheduler.atEndOfTurn(() => {
      this.#isScheduled = false
      this.session.pump()
    })
  }
}

function hasSpace(output: SendBuffer): boolean {
  return !output.holdsAtLeast(output.limitBytes / 4)
}

/** Whether a held packet goes through the outbox. */
function isQueued(held: Held): boolean {
  return 'message' in held && held.message.qos > 0 && held.delivery.qos > 0
}
