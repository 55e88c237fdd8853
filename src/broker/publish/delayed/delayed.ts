import type { BrokerServices } from '../../../clients/broker-services.ts'
import { itemsPerStep, type Steps } from '../../../base/util/steps.ts'
import { spendDelay } from '../../../base/message/amqp/delay.ts'
import { Message } from '../../../base/message/message.ts'
import { withAmqp } from '../../../base/message/origin.ts'
import type { MqttError } from '../../../base/message/reason.ts'
import { TenantTopicPrefix } from '../../../mqtt/tenant-topic-prefix.ts'
import type { Topic } from '../../../base/message/topic.ts'
import { sessionKey } from '../../../sessions/client-key.ts'
import type { Quota } from '../../../base/quotas/quotas.ts'
import { dropSeconds } from '../../../store/store-time.ts'
import { DelayedSchedule, type DueMessage, type DueTarget, type ScheduleContext } from './delayed-schedule.ts'
import { DelayedShares, type SharesContext } from './delayed-shares.ts'
import { exchangeTopic, firstTimestamp, parseDelayed, parseStoredTopic, storedTopic } from './delayed-topic.ts'
import { type ScheduleEntry, ScheduleEntries } from './schedule-entries.ts'
import { type StoredContext, StoredMessages } from '../../../sessions/stored/stored-messages.ts'
import { internalQueues } from '../../../sessions/stored/stored-sessions.ts'
import {
  ownerOfPublisher,
  parsePublisher,
  type StoredPublisher,
} from '../../../clients/access/authorization/stored-publisher.ts'
import { dated, isStoredAsUnixTime } from '../older-formats/stored-messages.ts'

/** Messages whose owners are read in one turn of the event loop. */
const ownersPerTurn = 1000
/** `#moveOldest` does nothing in a shorter queue. */
const minimumSlots = 4096

export interface DelayedContext
  extends StoredContext, SharesContext, Pick<BrokerServices, 'topics' | 'wheel' | 'clock' | 'tenants'> {
  readonly sessions: Pick<BrokerServices['sessions'], 'get'>
  readonly target: () => DueTarget
}

/** A delayed message as the admin API lists it. */
export interface DelayedMessage {
  /** Its number on this node. */
  readonly id: number
  readonly topic: string
  /** Unix time. */
  readonly dueSeconds: number
  readonly qos: number
  readonly retain: boolean
  readonly payloadBytes: number
}

/**
 * Messages for later. The store keeps them as the queue of an internal session.
 *
 *   client    PUBLISH $delayed/60/a/b                       message expiry 30 s
 *   stored    topic $delayed/30/a/b, expiry = the time when it is due, annotation = its publisher
 *   due       PUBLISH a/b                                   message expiry 30 s
 *
 * The store has the expiry of each queue entry in memory after a start, so no message must be read to know in which second it is
 * due. The message of a delayed exchange is due at its exact expiry, so a restored message is read when its second begins.
 * A message for a Unix time is due by the wall clock instead, and has that time in its `ScheduleEntry`.
 */
export class DelayedMessages extends StoredMessages {
  readonly countQuota: Quota
  readonly bytesQuota: Quota
  readonly #shares: DelayedShares
  readonly #context: DelayedContext
  readonly #schedule: DelayedSchedule
  readonly #entries: ScheduleEntries

  constructor(context: DelayedContext) {
    super(internalQueues.delayed.prefix, context)
    const { wheel, clock, quotas } = (this.#context = context)
    const { store } = this.context
    this.#shares = new DelayedShares(context, store)
    this.countQuota = this.#shares.countQuota
    this.bytesQuota = this.#shares.bytesQuota
    const entries = (this.#entries = new ScheduleEntries(store))
    const messages: ScheduleContext['messages'] = {
      count: () => this.size,
      has: (arrival) => this.has(entries.seqOf(arrival)),
      remove: (arrival) => this.remove(entries.seqOf(arrival)),
      due: (arrival, fetched) => this.#due(entries.seqOf(arrival), fetched),
      prefetch: (arrival) => this.#prefetch(entries.seqOf(arrival)),
      settle: (arrival, due, refusal) => this.#settle(entries.seqOf(arrival), due, refusal),
    }
    this.#schedule = new DelayedSchedule({ wheel, clock, store, messages, target: context.target })
    context.stored.onRestore(internalQueues.delayed.prefix, ([session]) => {
      if (session !== undefined) this.restore(session)
      for (const seq of this.numbers()) this.#enter(seq, this.expiryOf(seq) - 1, undefined)
      entries.keep((seq) => this.has(seq))
      // A crash in `#moveOldest` leaves both copies.
      for (const seq of this.numbers()) if (entries.seqOf(entries.get(seq).arrival) !== seq) this.remove(seq)
      if (this.size > 0 && quotas.verifiesUsers()) clock.endOfTurn(() => this.#readOwners(this.head, this.next))
    })
  }

  /** Nothing more is read or published, because the store is about to close. */
  stop(): void {
    this.#schedule.isStopped = true
  }

  /** Why a further message does not fit. The refusal is counted. */
  refusal(message: Message, publisher: StoredPublisher | undefined): string | undefined {
    return this.#shares.refuse(message, publisher)
  }

  /** As `refusal`, but only to explain. */
  refusalFor(message: Message, owner: string): string | undefined {
    return this.countQuota.refusal(owner) ?? this.bytesQuota.refusal(owner, message.bytes)
  }

  /** The message in the form in which it is stored. @throws MqttError 0x90 when its topic is too long for that */
  stored(message: Message): Message {
    const { topics, clock } = this.#context
    const target = parseDelayed(message.topic)
    if (message.origin.amqp?.isOfDelayedExchange) return this.#storedForExchange(message, target.name)
    const nowMs = clock.now()
    const expirySeconds = Math.max(0, message.expirySecondsLeft(nowMs))
    const topic = topics.named(storedTopic(message.topic, target, expirySeconds))
    const leftMs = target.seconds * 1000 - (target.seconds < firstTimestamp ? 0 : clock.wall())
    return withTopic(message, topic, nowMs + leftMs)
  }

  #storedForExchange(message: Message, name: string): Message {
    const { topics, clock } = this.#context
    const { offsetMs } = this.context.store
    const { delayMs, amqpProperties } = spendDelay(message.origin.amqp!.properties!)
    const topic = topics.named(exchangeTopic(topics.named(name), message.expiresAtMs - clock.now()))
    const stored = withTopic(message, topic, Math.ceil(clock.now() + offsetMs + delayMs) - offsetMs)
    stored.origin = withAmqp(stored.origin, { properties: amqpProperties })
    return stored
  }

  /**
   * Keeps a result of `stored` or `portable`.
   * @returns true when it was added to the store's record, which the caller must then complete with `store.message`
   */
  add(message: Message, publisher: StoredPublisher | undefined): boolean {
    this.#moveOldest()
    const { unixSeconds } = parseStoredTopic(message.topic)
    return this.#append(message, publisher && dated(publisher, this.#context.clock.wall()), {
      arrival: this.next,
      unixSeconds,
    })
  }

  #append(message: Message, publisher: StoredPublisher | undefined, entry: ScheduleEntry): boolean {
    const seq = this.next
    this.#entries.set(seq, entry, message.persistent)
    const dueSeconds = dropSeconds(message.expiresAtMs + this.context.store.offsetMs)
    const isRecorded = this.addMessage(message, dueSeconds, publisher && JSON.stringify(publisher))
    this.#enter(seq, this.#exactSeconds(message) ?? dueSeconds, publisher)
    return isRecorded
  }

  override remove(seq: number): boolean {
    if (!this.has(seq)) return false
    this.#shares.release(seq, this.bytesOf(seq), this.lsnOf(seq) !== 0)
    super.remove(seq)
    this.#entries.delete(seq)
    return true
  }

  /** Lets the messages of banned clients and deleted users become dead letters soon. May wait for the disk. */
  *sweep(withdrawalOf: (publisher: StoredPublisher) => MqttError | undefined): Steps<void> {
    for (let seq = this.head, end = this.next; seq < end; seq++) {
      if (seq % itemsPerStep === 0) yield
      const copy = this.copyOf(seq, true)
      const publisher = parsePublisher(copy?.annotation)
      const why = publisher && withdrawalOf(publisher)
      if (why) this.#schedule.withdraw(this.#entries.get(seq).arrival, why)
    }
  }

  /** All delayed messages, with the seconds in which they are due (Unix time). */
  *scheduled(): Iterable<{ readonly id: number; readonly dueSeconds: number }> {
    for (const id of this.numbers()) yield { id, dueSeconds: this.#unixSeconds(id) }
  }

  /** Reads a message, from the disk if necessary. Undefined: it is gone or damaged. */
  describe(id: number): DelayedMessage | undefined {
    const message = this.message(id)
    if (message === undefined) return undefined
    const { qos, retain, payloadLength: payloadBytes, topic } = message
    return { id, topic: parseStoredTopic(topic).name, dueSeconds: this.#unixSeconds(id), qos, retain, payloadBytes }
  }

  /** When a message is due, by the monotonic clock and the wall clock as it is now. */
  dueMsOf(seq: number): number {
    const { clock } = this.#context
    const { unixSeconds } = this.#entryOf(seq)
    if (unixSeconds === 0) return this.expiryOf(seq) * 1000 - this.context.store.offsetMs
    return unixSeconds * 1000 - clock.wall() + clock.now()
  }

  /** The numbers of all messages, by the second in which they are due, and then by arrival. */
  inOrder(): number[] {
    const leadSeconds = Math.round(this.#leadMs / 1000)
    const { head, length } = this
    // An object for each of a million messages would take more memory than the messages do.
    const seconds = new Float64Array(length)
    const arrivals = new Float64Array(length)
    for (const seq of this.numbers()) {
      const { arrival, unixSeconds } = this.#entryOf(seq)
      seconds[seq - head] = unixSeconds || this.expiryOf(seq) + leadSeconds
      arrivals[seq - head] = arrival
    }
    return [...this.numbers()].sort(
      (a, b) => seconds[a - head]! - seconds[b - head]! || arrivals[a - head]! - arrivals[b - head]!,
    )
  }

  /** A message for `add` on another node. May wait for the disk. Undefined: it is gone or damaged. */
  portable(seq: number): Pick<DueMessage, 'message' | 'publisher'> | undefined {
    const copy = this.copyOf(seq, true)
    if (copy === undefined) return undefined
    return {
      message: copyDueAt(copy.message, this.dueMsOf(seq)),
      publisher: parsePublisher(copy.annotation),
    }
  }

  /** The wall clock minus the store's time. */
  get #leadMs(): number {
    const { clock } = this.#context
    return clock.wall() - clock.now() - this.context.store.offsetMs
  }

  #unixSeconds(seq: number): number {
    return this.#entryOf(seq).unixSeconds || this.expiryOf(seq) + Math.round(this.#leadMs / 1000)
  }

  #entryOf(seq: number): ScheduleEntry {
    const entry = this.#entries.get(seq)
    const nowSeconds = (this.#context.clock.now() + this.context.store.offsetMs) / 1000
    const isUnixTime = entry.unixSeconds === 0 && isStoredAsUnixTime(this.expiryOf(seq), nowSeconds)
    return isUnixTime ? { ...entry, unixSeconds: this.expiryOf(seq) } : entry
  }

  /**
   * A message with a long delay at the head would keep the slots of all later ones. It is added again at the end once
   * most slots behind it are empty, and keeps its place in the schedule.
   */
  #moveOldest(): void {
    if (this.length < minimumSlots || this.length < 4 * this.size) return
    const { store } = this.context
    const seq = this.head
    const lsn = this.lsnOf(seq)
    const copy = this.copyOf(seq, false)
    if (copy === undefined) return store.fetch(lsn, () => {})
    // The middle of its second, so that rounding cannot change the second.
    const message = copyDueAt(copy.message, this.expiryOf(seq) * 1000 - 500 - store.offsetMs)
    message.persistent = lsn !== 0
    if (this.#append(message, parsePublisher(copy.annotation), this.#entryOf(seq))) store.endMessage(message)
    this.remove(seq)
  }

  /** @param seconds when the schedule reads the message, in the store's time, unless it has a Unix time */
  #enter(seq: number, seconds: number, publisher: StoredPublisher | undefined): void {
    this.#shares.take(seq, this.bytesOf(seq), this.lsnOf(seq) !== 0, publisher)
    const { arrival, unixSeconds } = this.#entryOf(seq)
    const isScheduled = arrival !== seq && this.has(this.#entries.seqOf(arrival))
    if (arrival !== seq) this.#entries.moved(arrival, seq)
    if (!isScheduled) this.#schedule.add(unixSeconds || seconds, arrival, unixSeconds !== 0)
  }

  /** When the message of a delayed exchange is due, in the store's time. Undefined for other messages, which have whole seconds. */
  #exactSeconds({ topic, expiresAtMs }: Message): number | undefined {
    return parseStoredTopic(topic).isOfExchange
      ? Math.round(expiresAtMs + this.context.store.offsetMs) / 1000
      : undefined
  }

  // ── shares ─────────────────────────────────────────────────────────────────────────────────────────────────────

  #assign(seq: number, publisher: StoredPublisher | undefined): void {
    this.#shares.release(seq, this.bytesOf(seq), true)
    this.#shares.take(seq, this.bytesOf(seq), true, publisher)
  }

  /** The owners are stored with the messages. They are read after the start, which then need not wait for them. */
  #readOwners(from: number, end: number, isFetched = false): void {
    if (this.#schedule.isStopped) return
    const stop = Math.min(end, from + ownersPerTurn)
    for (let seq = from; seq < stop; seq++) {
      if (!this.has(seq)) continue
      const copy = this.copyOf(seq, false)
      if (copy !== undefined) this.#assign(seq, parsePublisher(copy.annotation))
      else if (!(isFetched && seq === from))
        return this.context.store.fetch(this.lsnOf(seq), () => this.#readOwners(seq, end, true))
    }
    if (stop < end) this.#context.clock.endOfTurn(() => this.#readOwners(stop, end))
  }

  // ── messages that are due ──────────────────────────────────────────────────────────────────────────────────────

  /** See `ScheduleContext`. */
  #due(seq: number, fetched: () => void): DueMessage | undefined {
    const copy = this.copyOf(seq, false)
    if (copy !== undefined) return this.#dueMessage(seq, copy.message, parsePublisher(copy.annotation))
    const lsn = this.lsnOf(seq)
    this.context.store.fetch(lsn, (found) => {
      // The message may have been cancelled, or copied to another lsn, meanwhile.
      if (!found && !this.#schedule.isStopped && this.has(seq) && this.lsnOf(seq) === lsn) {
        this.context.ledger.loseUncounted('damaged', this)
        this.remove(seq)
      }
      fetched()
    })
    return undefined
  }

  /** `#due` handles damage when it is the turn of the message. */
  #prefetch(seq: number): void {
    if (this.has(seq) && this.copyOf(seq, false) === undefined) this.context.store.fetch(this.lsnOf(seq), () => {})
  }

  #dueMessage(seq: number, stored: Message, publisher: StoredPublisher | undefined): DueMessage {
    const exactSeconds = this.#exactSeconds(stored)
    return {
      message: this.#published(stored, publisher),
      publisher,
      seconds: exactSeconds ?? this.expiryOf(seq),
      isOfExchange: exactSeconds !== undefined,
    }
  }

  /** The removal shares a frame with the message or its dead letter, so that a crash leaves exactly one of them. */
  #settle(seq: number, due: DueMessage, refusal: MqttError | undefined): boolean {
    const target = this.#context.target()
    const { store } = this.context
    const isStored = this.lsnOf(seq) !== 0
    return store.atomically(() => {
      if (!(refusal ? target.refuse(due, refusal) : target.publish(due))) return false
      this.remove(seq)
      if (isStored) store.sync()
      return true
    })
  }

  /** The message that subscribers get. */
  #published(stored: Message, publisher: StoredPublisher | undefined): Message {
    const { topics, clock } = this.#context
    const { expirySeconds: seconds, name } = parseStoredTopic(stored.topic)
    const expiresAtMs = seconds === 0 ? Infinity : clock.now() + seconds * 1000
    return withTopic(stored, topics.named(name), expiresAtMs, this.sessionOf(stored, publisher))
  }

  /** Stands for the session of the publisher, which may be gone: its shares and the limits of its tenant still hold. */
  sessionOf({ topic, publisher: session }: Message, publisher: StoredPublisher | undefined): Message['publisher'] {
    // No Local needs the session itself [MQTT-3.8.3-3].
    const present = publisher && this.#context.sessions.get(publisher.client)
    if (present && present.username === publisher.username && present.owner === ownerOfPublisher(publisher))
      return present
    if (session !== undefined || (publisher === undefined && topic.hiddenBytes === 0)) return session
    const tenant = topic.hiddenBytes === 0 ? undefined : TenantTopicPrefix.tenantOf(topic.tenantPrefix)
    return {
      clientId: publisher?.client ?? sessionKey(tenant, undefined, ''),
      tenant: tenant ? this.#context.tenants.get(tenant) : undefined,
      username: publisher?.username,
      owner: publisher && ownerOfPublisher(publisher),
    }
  }
}

/** The message of a delayed exchange keeps its exact time instead. */
function copyDueAt(stored: Message, dueMs: number): Message {
  return withTopic(stored, stored.topic, parseStoredTopic(stored.topic).isOfExchange ? stored.expiresAtMs : dueMs)
}

export function withTopic(message: Message, topic: Topic, expiresAtMs: number, publisher = message.publisher): Message {
  const { qos, retain, source, payloadStart, payloadEnd, properties } = message
  const copy = new Message(topic, qos, retain, source, payloadStart, payloadEnd, properties, expiresAtMs, publisher)
  return copy.withAmqpOriginOf(message)
}
