import type { Message } from '../base/message/message.ts'
import type { WillPacket } from '../mqtt/packets.ts'
import { Entry, type Lsn, type QueueView, type RecoveredSession, type SessionState } from '../store/port.ts'
import { anonymous } from '../base/quotas/quotas.ts'
import { type CompactSubscriptions, PackedSubscriptions } from '../store/records/subscriptions.ts'
import { dropSeconds } from '../store/store-time.ts'
import { Outbox } from './outbox.ts'
import { fingerprintOf, PacketIds, unknownFingerprint } from './packet-ids.ts'
import type { DeliveryOptions, MoveMessage } from './outbox-context.ts'
import { type Conditions, PropertyFilters } from './property-filters.ts'
import { RetainedOrder } from './retained-order.ts'
import { packetIdCount } from './ring.ts'
import type { Rights } from './rights.ts'
import type { RetainedSource, SessionContext, SessionSubscriptions } from './session-context.ts'
import { SessionDelivery } from './session-delivery.ts'
import { filterSize } from './session-size.ts'
import { canSleep, SleepingQueue } from './sleeping-queue.ts'
import type { QueueContents } from './queue-limits.ts'
import type { FeedProgress } from './stored-feeds.ts'
import type { StoredFingerprints } from './stored-fingerprints.ts'
import type { Tenant } from './tenant.ts'
import type { Timed } from './wheel.ts'

/** The expiry interval of a session that does not expire [MQTT 5.0, 3.1.2.11.2]. */
export const longestExpirySeconds = 2 ** 32 - 1

/** Shared by the sessions that have none. It stays empty. */
const noSubscriptions = new PackedSubscriptions()

/** The state of one client's session, whether the client is connected or not (MQTT 5.0, 4.1). */
export class Session extends SessionDelivery implements Timed, SessionState {
  /** Messages that the client has published, with refused ones. */
  published = 0
  /** `published` and `copies` when the busiest clients were last looked for. */
  sampledPublished = 0
  sampledCopies = 0
  epoch = 0
  /** Seconds that the session outlives its connection; 0: it ends with the connection, Infinity: it never ends. */
  expirySeconds: number
  /** A template while the session sleeps. */
  #subscriptions: CompactSubscriptions
  will: WillPacket | undefined = undefined
  username: string | undefined = undefined
  account: string | undefined = undefined
  /** Set by `Sessions` while the session is registered there. */
  tenant: Tenant | undefined = undefined
  /** Whose quotas it uses, and its size in `limits.sessionBytes`: 0 unless it is registered in `Sessions`. */
  owner = anonymous
  keptBytes = 0
  /** Whether `keptBytes` also count in the reserve for clean sessions. */
  usesCleanReserve = false
  /** The sum of `filterSize` for its subscriptions. */
  filterBytes = 0
  /** When the will is published and the session ends, while the client is offline; monotonic milliseconds. */
  willDueMs: number
  endDueMs: number
  dueMs: number
  tick = -1
  /**
   * When the client connected or, if it is offline, disconnected; monotonic seconds. A small integer takes less memory
   * than a number with a fraction.
   */
  sinceSeconds = 0
  /** Replaces `awakeOutbox` until `outbox` is read. It counts in the shares of `owner`. */
  #sleepingQueue: SleepingQueue | undefined = undefined

  constructor(
    readonly clientId: string,
    expirySeconds: number,
    context: SessionContext,
    subscriptions = noSubscriptions,
  ) {
    super(context)
    this.expirySeconds = expirySeconds
    this.#subscriptions = subscriptions
    if (subscriptions.size > 0) subscriptions.forEach((_, filter) => (this.filterBytes += filterSize(filter)))
    // With Infinity as their initial value, V8 would allocate a number for each of these fields.
    this.willDueMs = this.endDueMs = this.dueMs = Infinity
  }

  /** For a sleeping session this is a copy, which later changes do not affect. */
  get subscriptions(): SessionSubscriptions {
    return this.#subscriptions.expand(this.clientId)
  }

  get subscriptionCount(): number {
    return this.#subscriptions.size
  }

  /** The subscriptions in the form that can change, and that is fast to read. */
  wakeSubscriptions(): PackedSubscriptions {
    this.sleepSoon()
    return (this.#subscriptions = this.#subscriptions.expand(this.clientId))
  }

  /** Adds or replaces a subscription with its conditions. @param grant packed by `packGrant` */
  subscribe(filter: string, grant: number, conditions?: Conditions): void {
    if (this.#subscriptions === noSubscriptions) this.#subscriptions = new PackedSubscriptions()
    const subscriptions = this.wakeSubscriptions()
    if (!subscriptions.has(filter)) this.#count(filter, 1)
    this.resetDeliveryRights()
    if (conditions !== undefined) this.propertyFilters ??= new PropertyFilters(subscriptions.keys())
    this.propertyFilters?.set(filter, conditions)
    if (conditions?.sources && this.connection)
      this.connection.sender.expectedTopics = this.propertyFilters!.sentFilters
    subscriptions.set(filter, grant)
    this.context.changed(this)
  }

  /** Gives a restored subscription its conditions. False: there is no such subscription. */
  restoreConditions(filter: string, conditions: Conditions): boolean {
    const grant = this.subscriptions.get(filter)
    if (grant !== undefined) this.subscribe(filter, grant, conditions)
    return grant !== undefined
  }

  unsubscribe(filter: string): void {
    const subscriptions = this.wakeSubscriptions()
    if (subscriptions.has(filter)) this.#count(filter, -1)
    this.resetDeliveryRights()
    subscriptions.delete(filter)
    this.propertyFilters?.remove(filter)
    this.context.changed(this)
  }

  #count(filter: string, change: 1 | -1): void {
    this.filterBytes += change * filterSize(filter)
    this.context.charges.countSubscriptions(this, change)
  }

  /** For a session that ends. `propertyFilters` stays, as its rows are deleted last. */
  unsubscribeAll(): void {
    this.context.charges.countSubscriptions(this, -this.#subscriptions.size)
    this.resetDeliveryRights()
    this.wakeSubscriptions().clear()
    this.filterBytes = 0
    this.context.changed(this)
  }

  get persistent(): boolean {
    return this.expirySeconds > 0
  }

  /** Sets `sinceSeconds`, between -2^31 and 2^31, which V8 stores without an object of its own. */
  setSince(atMs: number): void {
    this.sinceSeconds = (atMs / 1000) | 0
  }

  get offlineSinceMs(): number | undefined {
    return this.online ? undefined : this.sinceSeconds * 1000
  }

  /** Wakes a sleeping queue. Code that visits all sessions reads `queue`, `queueContents`, `pending` or `waiting` instead. */
  get outbox(): Outbox | undefined {
    return this.awakeOutbox ?? (this.#sleepingQueue && this.#wake(this.#sleepingQueue))
  }

  get isQueueAsleep(): boolean {
    return this.#sleepingQueue !== undefined
  }

  /** Valid until `outbox` is read. */
  get queue(): QueueView | undefined {
    return this.awakeOutbox ?? this.#sleepingQueue
  }

  get queueContents(): QueueContents | undefined {
    return this.awakeOutbox ?? this.#sleepingQueue?.contents
  }

  /** Queued and in-flight messages. */
  get pending(): number {
    return (this.awakeOutbox?.pending ?? this.waiting) + (this.retainedFeeds?.heldCopies ?? 0)
  }

  /** Messages that have not been sent yet. */
  get waiting(): number {
    return this.awakeOutbox?.waiting ?? this.queueContents?.storedMessages ?? 0
  }

  /** Messages that are sent and not acknowledged. */
  get unacked(): number {
    return this.awakeOutbox?.unacked ?? 0
  }

  /** See `Outbox.isFullFor`. A sleeping queue wakes only if it has reached a limit. */
  isQueueFull(qos: number, isPersistent: boolean): boolean {
    if (this.#sleepingQueue !== undefined && this.#isBelowLimits(this.#sleepingQueue.contents)) return false
    return this.outbox?.isFullFor(qos, isPersistent) === true
  }

  #isBelowLimits(contents: QueueContents): boolean {
    const { limits, queueQuotas } = this.context
    if (contents.bytes >= limits.queueBytes || contents.storedMessages >= limits.queueMessages) return false
    return queueQuotas.sharesOf(this.owner, false).exhausted(contents, true) === undefined
  }

  incoming(): Iterable<number> {
    return this.incomingIds ?? []
  }

  /**
   * Restores the state that the store has read. `sent`: how many queued messages may have been sent before the restart.
   */
  restore(recovered: RecoveredSession, sent: number): void {
    this.account = recovered.account
    this.context.conditions.restore(this)
    // The records that were read may not be durable yet, so PUBREC for a repeated message waits for them.
    for (const packetId of recovered.incoming) this.addIncoming(packetId, this.context.store.written)
    this.#compact()
    const { queue, sentTo = queue.next } = recovered
    if (queue.next === 0) return
    if (this.#maySleep && canSleep(queue)) {
      const marks = { sentTo, recoveredTo: queue.next, uncountedTo: queue.next }
      this.#beginAsleep(SleepingQueue.copyOf(queue, marks, this.context.entryPages))
      return queue.release()
    }
    const outbox = this.openOutbox()
    outbox.restore(queue, sent, sentTo)
    queue.release()
    if (outbox.nextExpiry !== 0) this.context.scheduler.scheduleExpiry(this, outbox.nextExpiry)
  }

  get #maySleep(): boolean {
    return !this.online && this.persistent && this.keptBytes !== 0 && this.number !== 0
  }

  /** Whether no other object is working on its queue. */
  get #isIdle(): boolean {
    return this.retainedFeeds === undefined && this.deliveryFilter === undefined && !this.sendState?.fetchingLsn
  }

  /** Frees what an offline session does not need. It wakes by itself, so this changes no behaviour. No delivery may be in progress. */
  sleep(): void {
    if (!this.#maySleep || !this.#isIdle) return
    // A group reads the outboxes of its members for each message.
    for (const filter of this.subscriptions.keys()) if (filter.startsWith('$share/')) return
    this.#compact()
    this.sendState = undefined
    this.freeRareFields()
    const outbox = this.awakeOutbox
    const marks = outbox?.sleepMarks
    // Each check of a full queue would wake it.
    if (outbox === undefined || marks === undefined || outbox.full) return
    this.#sleepingQueue = SleepingQueue.copyOf(outbox, marks, this.context.entryPages)
    this.awakeOutbox = undefined
    outbox.passOnCharge()
  }

  #compact(): void {
    this.#subscriptions = this.#subscriptions.compact(this.clientId)
    // A constant, or the result of an integer operation, needs no object of its own.
    const { expirySeconds } = this
    if (expirySeconds === longestExpirySeconds) this.expirySeconds = longestExpirySeconds
    else if ((expirySeconds | 0) === expirySeconds) this.expirySeconds = expirySeconds | 0
  }

  sleepSoon(): void {
    if (this.#maySleep) this.context.sleepSoon(this)
  }

  protected appendAsleep(message: Message, retain: boolean): number {
    if (!message.persistent || !this.#maySleep || !this.#isIdle) return -1
    const { store, queued, queueQuotas, scheduler, entryPages } = this.context
    const queue = this.#sleepingQueue ?? this.#beginAsleep(new SleepingQueue(this.#firstSeq))
    if (!queue.hasRoom || !this.#isBelowLimits(queue.contents)) return -1
    const bytes = Math.min(message.bytes, Entry.maxBytes)
    const expiry = message.expiresAtMs === Infinity ? 0 : dropSeconds(message.expiresAtMs + store.offsetMs)
    const entry = Entry.waiting | (retain ? Entry.retain : 0) | (bytes << Entry.bytesShift)
    queue.append(entry, store.next, expiry, entryPages)
    queued.bytes += bytes
    queueQuotas.sharesOf(this.owner, false).add(bytes, bytes, 1, 0)
    if (expiry !== 0) scheduler.scheduleExpiry(this, expiry)
    return queue.next - 1
  }

  #beginAsleep(queue: SleepingQueue): SleepingQueue {
    const { queued, queueQuotas, scheduler } = this.context
    const { contents } = queue
    queued.bytes += contents.bytes
    queueQuotas.take(this.owner, false, contents)
    if (contents.nextExpiry !== 0) scheduler.scheduleExpiry(this, contents.nextExpiry)
    return (this.#sleepingQueue = queue)
  }

  /** Changes no total and calls no listener, so it is safe at any time. */
  #wake(queue: SleepingQueue): Outbox {
    const outbox = this.#createOutbox()
    outbox.wake(queue)
    outbox.takeOverCharge(this.context.queueQuotas.sharesOf(this.owner, false))
    queue.release()
    this.#sleepingQueue = undefined
    this.sleepSoon()
    return outbox
  }

  /** The store has copied message `seq` of the queue to another lsn. */
  moved(seq: number, lsn: Lsn): void {
    ;(this.awakeOutbox ?? this.#sleepingQueue)?.moved(seq, lsn)
  }

  setExpiry(expirySeconds: number): void {
    const before = this.persistent
    this.expirySeconds = expirySeconds
    if (this.outbox) this.outbox.keepUntilAcked = this.persistent
    if (before !== this.persistent) this.context.effects.persistenceChanged(this)
  }

  get waitsLong(): boolean {
    return true
  }

  due(nowMs: number): void {
    this.context.timerDue(this, nowMs)
  }

  /** Sends retained messages for a new subscription as fast as the client takes them. Call it between `holdRetained` and `releaseRetained`. */
  sendRetained(filter: string, retained: RetainedSource): Lsn {
    return this.retainedFeeds!.add(filter, this.subscriptions.get(filter)!, retained)
  }

  /** Continues the retained messages that an earlier process or another node has begun to send. */
  resumeRetained(progress: FeedProgress, retained: RetainedSource): void {
    ;(this.retainedFeeds ??= new RetainedOrder(this, this.context)).resume(progress, retained)
  }

  /** Whether the retained messages for a new subscription have not reached this topic yet. */
  awaitsRetained(topic: string): boolean {
    return this.retainedFeeds?.awaits(topic) === true
  }

  /** Delays retained messages until `releaseRetained`: SUBACK waits for the store and must be sent first. */
  holdRetained(): void {
    ;(this.retainedFeeds ??= new RetainedOrder(this, this.context)).holds++
  }

  get awaitsSuback(): boolean {
    return (this.retainedFeeds?.holds ?? 0) > 0
  }

  releaseRetained(): void {
    if (this.retainedFeeds !== undefined && --this.retainedFeeds.holds === 0) this.pump()
  }

  /** Calls `send` when the retained messages of all earlier subscriptions have been sent. */
  unsubackAfterRetained(filters: ReadonlySet<string>, send: () => void): void {
    if (this.retainedFeeds === undefined) send()
    else this.retainedFeeds.unsubscribed(filters, send)
  }

  /**
   * The lsn that PUBREC must wait for, when the packet id is that of a QoS 2 message not yet released; else undefined.
   */
  incomingLsn(packetId: number): Lsn | undefined {
    return this.incomingIds?.has(packetId) === true ? this.incomingIds.lsn : undefined
  }

  /**
   * A QoS 2 message has come from the client. If it is not the message for which its packet id is open, the id is released: a
   * device that restarts before PUBREL forgets the id. DUP cannot decide this, because mqtt.js 5.16 repeats messages without it.
   */
  receivedQos2(packetId: number, message: Message, stored: StoredFingerprints | undefined): void {
    const ids = (this.incomingIds ??= new PacketIds())
    const fingerprint = fingerprintOf(message)
    if (ids.has(packetId)) {
      const held = ids.fingerprintOf(packetId) || (stored?.get(this.number, packetId) ?? unknownFingerprint)
      if (held === fingerprint || held === unknownFingerprint) return
      ids.delete(packetId)
      if (this.persistent) this.context.store.pubrel(this.number, packetId)
    }
    // Before the message is recorded: after a crash, its repeat must not be compared with an older message.
    stored?.delete(this.number, packetId)
    ids.expect(packetId, fingerprint)
  }

  /** The connection has ended. */
  saveFingerprints(stored: StoredFingerprints): void {
    if (this.incomingIds !== undefined && this.persistent && this.number !== 0)
      stored.save(this.number, this.incomingIds)
  }

  /** Stores the packet id of a QoS 2 message from the client until PUBREL. */
  addIncoming(packetId: number, lsn: Lsn): void {
    const ids = (this.incomingIds ??= new PacketIds())
    ids.add(packetId)
    if (lsn > ids.lsn) ids.lsn = lsn
  }

  /** Handles PUBREL. False when the packet id was not in use. */
  releaseIncoming(packetId: number): boolean {
    return this.incomingIds?.delete(packetId) ?? false
  }

  /**
   * Adds a message of a queue that another node hands over; see `Outbox.importMessage`. Gives the lsn of its record.
   */
  importMessage(seq: number, entry: number, message: Message, options: DeliveryOptions, maybeSentTo: number): Lsn {
    const { store } = this.context
    const stored = this.number !== 0
    message.persistent = stored
    this.context.ledger.copies++
    this.copies++
    this.openOutbox().importMessage(seq, entry, message, options, stored, maybeSentTo)
    if (!stored) return 0
    store.recipient(message, this.number, seq, entry & Entry.flagBits, options.subscriptionIds, options.shared)
    const lsn = store.endMessage(message)
    return (entry & Entry.stateBits) === Entry.released ? store.pubrec(this.number, seq) : lsn
  }

  /**
   * Another node has taken over the session. Messages of shared subscriptions from `from` on stay here; see
   * `Outbox.handOver`.
   */
  handOver(from: number, move: MoveMessage): void {
    this.retainedFeeds?.end()
    this.incomingIds = undefined
    this.outbox?.handOver(from, move)
    this.awakeOutbox = undefined
  }

  get sentTo(): number {
    return (this.awakeOutbox ?? this.#sleepingQueue)?.sentTo ?? 0
  }

  /** Ends the session; see `Outbox.end`. */
  end(move: MoveMessage): void {
    this.retainedFeeds?.end()
    this.incomingIds = undefined
    this.outbox?.end(move)
    this.awakeOutbox = undefined
  }

  openOutbox(): Outbox {
    if (this.awakeOutbox) return this.awakeOutbox
    if (this.#sleepingQueue) return this.#wake(this.#sleepingQueue)
    const outbox = this.#createOutbox()
    this.context.changed(this)
    return outbox
  }

  #createOutbox(): Outbox {
    const outbox = new Outbox(this, this.context)
    outbox.setWindow(this.window, this.leastWindow)
    outbox.keepUntilAcked = this.persistent
    outbox.startAt(this.#firstSeq, 0)
    this.awakeOutbox = outbox
    return outbox
  }

  /**
   * During a network partition, a client may have been connected to two nodes, and hold packet ids from both. Each
   * node began with a random epoch, so the two sessions use different ids. A single node counts its epochs from 1.
   */
  get #firstSeq(): number {
    return (Math.floor(this.epoch / 128) % packetIdCount) | 0
  }

  protected computeRights(before: Rights | undefined): Rights | undefined {
    return this.context.effects.computeRights(this, before)
  }
}
