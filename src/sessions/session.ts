import type { Connection } from '../mqtt/connection.ts'
import type { Message } from '../mqtt/message.ts'
import type { WillPacket } from '../mqtt/packets.ts'
import { protocolError } from '../mqtt/reader.ts'
import { parseFilter, type PermissionKey, type Topic } from '../mqtt/topic.ts'
import type { LocalSubscriber } from './local-subscriber.ts'
import type { Delivery } from '../routing/delivery.ts'
import { Entry, type Lsn, type QueueView, type RecoveredSession, type SessionState } from '../store/port.ts'
import { anonymous } from '../store/quotas.ts'
import { PackedSubscriptions } from '../store/records/subscriptions.ts'
import type { HeldPublisher } from './backpressure.ts'
import type { LossCounts, MessageLoss } from './losses.ts'
import { Outbox, PushResult } from './outbox.ts'
import { PacketIds } from './packet-ids.ts'
import { type DeliveryOptions, type MoveMessage } from './outbox-context.ts'
import type { PropertyFilters } from './property-filters.ts'
import { RetainedFeeds } from './retained-feeds.ts'
import { packetIdCount } from './ring.ts'
import type { Rights } from './rights.ts'
import type { SessionContext, SessionSubscriptions } from './session-context.ts'
import type { Tenant } from './tenant.ts'
import type { Timed } from './wheel.ts'

/** With more subscriptions, each message is checked instead: checking all filters would take longer. */
const maxCheckedSubscriptions = 16

/** Equals the permission key of no topic. */
const noTopic: PermissionKey = { owner: {} }
/** The token of sessions without restrictions. It is never set on a topic. */
const unrestricted = {}
/** Shared by the sessions that have none. It stays empty. */
const noSubscriptions = new PackedSubscriptions()

/** The state of one client's session, whether the client is connected or not (MQTT 5.0, 4.1). */
export class Session implements LocalSubscriber, Timed, SessionState {
  // Fields that each message reads come first, so that they share cache lines: those for the publisher, then for receivers.
  readonly #context: SessionContext
  /** The version of the rules that `#rights` was computed from; 0: not computed yet. */
  #rulesVersion = 0
  #rights: Rights | undefined = undefined
  /** Messages that the client has published, with refused ones. */
  published = 0
  /** Rights to check for each delivery; undefined when everything that the subscriptions match is allowed. */
  #deliveryRights: Rights | undefined = undefined
  /** Stands for these rights in `Topic.lastReceiverToken` and `lastPublisherToken`. New rights have a new token. */
  #permissionToken: object = unrestricted
  /**
   * The topics that were last allowed for receiving and publishing, for when another session's token is on the topic.
   * Keys, not names, as a name may have 64 KiB.
   */
  #lastReceivedTopic: PermissionKey = noTopic
  connection: Connection<Session> | undefined = undefined
  /** False drops the message. Set after a handover, while the session may get a message from two nodes. */
  deliveryFilter: ((message: Message, delivery: Delivery<LocalSubscriber>) => boolean) | undefined = undefined
  propertyFilters: PropertyFilters | undefined = undefined
  #outbox: Outbox | undefined = undefined
  #retainedFeeds: RetainedFeeds | undefined = undefined
  /** Copies of messages for the client, since the session is on this node: delivered + pending + Σ `losses`. */
  copies = 0
  /** The last time that an acknowledgement came or nothing was in flight; see `SessionContext.seconds`. */
  lastAckSeconds = 0
  /** Those of `published` that were refused. */
  refused = 0
  /** `published` and `copies` when the busiest clients were last looked for. */
  sampledPublished = 0
  sampledCopies = 0
  losses: LossCounts | undefined = undefined
  /** Names the session in the store; 0 until something of it must survive a restart. */
  number = 0
  /** Whether `#deliveryRights` already takes the current subscriptions into account. */
  #subscriptionsChecked = false
  #lastPublishedTopic: PermissionKey = noTopic
  epoch = 0
  /** Seconds that the session outlives its connection; 0: it ends with the connection, Infinity: it never ends. */
  expirySeconds: number
  #subscriptions: PackedSubscriptions
  will: WillPacket | undefined = undefined
  username: string | undefined = undefined
  /** Set by `Sessions` while the session is registered there. */
  tenant: Tenant | undefined = undefined
  /** Whose quotas it uses, and its size in `limits.sessionBytes`: 0 unless it is registered in `Sessions`. */
  owner = anonymous
  keptBytes = 0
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
  /**
   * QoS 2 packet ids that the client has sent and not released. PUBREC for them waits until `#incomingLsn` is durable.
   */
  #incomingIds: PacketIds | undefined = undefined
  #incomingLsn: Lsn = 0
  #fetchingLsn: Lsn = 0
  #window = 0

  constructor(
    readonly clientId: string,
    expirySeconds: number,
    context: SessionContext,
    subscriptions = noSubscriptions,
  ) {
    this.expirySeconds = expirySeconds
    this.#subscriptions = subscriptions
    this.#context = context
    // With Infinity as their initial value, V8 would allocate a number for each of these fields.
    this.willDueMs = this.endDueMs = this.dueMs = Infinity
  }

  get online(): boolean {
    return this.connection !== undefined
  }

  /** Most messages in flight to the client: the smaller of its receive maximum and our own limit. */
  get window(): number {
    return this.#window
  }

  /** What the client may do under the current rules; undefined: everything. */
  get rights(): Rights | undefined {
    this.#refreshRights()
    return this.#rights
  }

  set rights(rights: Rights | undefined) {
    this.#rights = rights
    this.#rulesVersion = this.#context.rulesVersion
    this.#lastReceivedTopic = this.#lastPublishedTopic = noTopic
    this.#permissionToken = rights === undefined ? unrestricted : {}
    this.#resetDeliveryRights()
  }

  get subscriptions(): SessionSubscriptions {
    return this.#subscriptions
  }

  /** @param grant packed by `packGrant` */
  subscribe(filter: string, grant: number): void {
    if (this.#subscriptions === noSubscriptions) this.#subscriptions = new PackedSubscriptions()
    if (this.tenant !== undefined && !this.#subscriptions.has(filter)) this.tenant.subscriptions++
    this.#resetDeliveryRights()
    this.#subscriptions.set(filter, grant)
    this.#context.changed(this)
  }

  unsubscribe(filter: string): void {
    if (this.tenant !== undefined && this.#subscriptions.has(filter)) this.tenant.subscriptions--
    this.#resetDeliveryRights()
    this.#subscriptions.delete(filter)
    this.#context.changed(this)
  }

  unsubscribeAll(): void {
    if (this.tenant !== undefined) this.tenant.subscriptions -= this.#subscriptions.size
    this.#resetDeliveryRights()
    this.#subscriptions.clear()
    this.#context.changed(this)
  }

  /**
   * Whether the client may be sent messages on the topic. Called for each delivery, so the last results are tried
   * first.
   */
  mayReceive(topic: Topic): boolean {
    this.#refreshRights()
    const rights = this.#deliveryRights
    if (
      rights === undefined ||
      topic.lastReceiverToken === this.#permissionToken ||
      topic.permissionKey === this.#lastReceivedTopic
    )
      return true
    return this.#mayReceiveByRules(topic, rights)
  }

  /** Whether the client may publish to the topic without the retain flag. Called for each message. */
  mayPublish(topic: Topic): boolean {
    this.#refreshRights()
    const rights = this.#rights
    if (
      rights === undefined ||
      topic.lastPublisherToken === this.#permissionToken ||
      topic.permissionKey === this.#lastPublishedTopic
    )
      return true
    return this.#mayPublishByRules(topic, rights)
  }

  /**
   * How many more messages the session can take, for shared groups. The base is the same for all clients, so that one
   * with a small receive maximum gets its share. A client whose window is full ranks behind those with free window.
   */
  get room(): number {
    const { queueMessages, inflightMessages } = this.#context.limits
    const outbox = this.#outbox
    if (outbox === undefined) return queueMessages + inflightMessages
    return queueMessages + (outbox.unacked < outbox.window ? inflightMessages : 0) - outbox.unacked - outbox.waiting
  }

  get persistent(): boolean {
    return this.expirySeconds > 0
  }

  get queue(): QueueView | undefined {
    return this.#outbox
  }

  incoming(): Iterable<number> {
    return this.#incomingIds ?? []
  }

  /**
   * Restores the state that the store has read. `sent`: how many queued messages may have been sent before the restart.
   */
  restore(recovered: RecoveredSession, sent: number): void {
    // The records that were read may not be durable yet, so PUBREC for a repeated message waits for them.
    for (const packetId of recovered.incoming) this.addIncoming(packetId, this.#context.store.written)
    if (recovered.queue.next === 0) return
    const outbox = this.openOutbox()
    outbox.restore(recovered.queue, sent, recovered.sentTo)
    recovered.queue.release()
    if (outbox.nextExpiry !== 0) this.#context.scheduleQueueExpiry(this, outbox.nextExpiry)
  }

  /** The store has copied message `seq` of the queue to another lsn. */
  moved(seq: number, lsn: Lsn): void {
    this.#outbox?.moved(seq, lsn)
  }

  /** Drops queued messages that have expired by `nowSeconds` of the store's clock. */
  dropExpired(nowSeconds: number): void {
    const outbox = this.#outbox
    if (outbox === undefined) return
    outbox.dropExpired(nowSeconds)
    if (outbox.nextExpiry !== 0) this.#context.scheduleQueueExpiry(this, outbox.nextExpiry)
  }

  /** Whether the queue is full and the overflow policy is to refuse the publish. */
  rejectsOverflow(qos: number): boolean {
    return qos > 0 && this.#context.limits.overflow === 'reject' && this.#outbox?.full === true
  }

  /** Queued and in-flight messages. */
  get pending(): number {
    return this.#outbox?.pending ?? 0
  }

  setExpiry(expirySeconds: number): void {
    const before = this.persistent
    this.expirySeconds = expirySeconds
    if (this.#outbox) this.#outbox.keepUntilAcked = this.persistent
    if (before !== this.persistent) this.#context.effects.persistenceChanged(this)
  }

  due(nowMs: number): void {
    this.#context.timerDue(this, nowMs)
  }

  /**
   * Sends or queues one copy of a message. A copy from a shared subscription is kept until it is acknowledged, even in
   * a session that is not persistent.
   * @returns true when the copy was added to the store's record, which the caller must then complete with `store.message`
   */
  deliver(message: Message, delivery: Delivery<LocalSubscriber>, retain: boolean): boolean {
    if (this.deliveryFilter !== undefined && !this.deliveryFilter(message, delivery)) return false
    return this.deliverUnfiltered(message, delivery, retain)
  }

  /** `deliver` for messages that may be repeated, or that `deliveryFilter` has accepted already. */
  deliverUnfiltered(message: Message, delivery: Delivery<LocalSubscriber>, retain: boolean): boolean {
    if (this.propertyFilters !== undefined && delivery.group === undefined && this.excludes(message)) return false
    const { ledger } = this.#context
    ledger.copies++
    this.copies++
    if (!this.mayReceive(message.topic)) return this.#drop('not-allowed', message)
    // A hook may have delayed the message [MQTT-3.3.2-5].
    if (message.expiresAtMs !== Infinity && message.expiresAtMs <= this.#context.now())
      return this.#drop('expired', message)
    if (message.qos > 0 && delivery.qos > 0) return this.#deliverToOutbox(message, delivery, retain)
    const connection = this.#connected()
    if (connection === undefined) return this.#drop('offline', message)
    if (connection.sender.congested && !this.#holdPublisher(message)) return this.#drop('congested', message)
    if (!connection.sender.send(message, 0, retain, false, 0, delivery.subscriptionIds))
      return this.#drop('too-large', message)
    ledger.delivered++
    return false
  }

  /** Whether the user properties of a message fail the conditions of the subscriptions. */
  excludes(message: Message): boolean {
    return this.propertyFilters?.excludes(message) === true
  }

  /** `deliver` for QoS 1 and 2. A separate method keeps `deliver` small enough for V8 to inline it. */
  #deliverToOutbox(message: Message, delivery: Delivery<LocalSubscriber>, retain: boolean): boolean {
    const qos = (message.qos < delivery.qos ? message.qos : delivery.qos) as 1 | 2
    const connection = this.#connected()
    const outbox = this.openOutbox()
    const { group } = delivery
    if (outbox.unacked === 0) this.lastAckSeconds = this.#context.seconds
    let seq = outbox.sendNow(message, qos, retain, delivery, group !== undefined, connection?.sender)
    if (seq === PushResult.waits) seq = this.#enqueue(outbox, message, qos, delivery, retain)
    if (seq <= PushResult.kept) return false
    const { store } = this.#context
    const flags = (qos === 2 ? Entry.qos2 : 0) | (retain ? Entry.retain : 0) | (group ? Entry.shared : 0)
    store.recipient(message, this.number, seq, flags, delivery.subscriptionIds, group?.name)
    if (qos === 2 && connection !== undefined) this.#context.pumpWhenDurable(this)
    return true
  }

  #enqueue(outbox: Outbox, message: Message, qos: 1 | 2, delivery: Delivery<LocalSubscriber>, retain: boolean): number {
    const full = outbox.full && !this.#holdPublisher(message)
    const expiry = outbox.nextExpiry
    const seq = outbox.enqueue(message, qos, retain, delivery, delivery.group !== undefined, full)
    if (outbox.nextExpiry !== expiry) this.#context.scheduleQueueExpiry(this, outbox.nextExpiry)
    return seq
  }

  #drop(loss: MessageLoss, message: Message): false {
    this.#context.ledger.lose(loss, this, message)
    return false
  }

  /**
   * Reads the memory that `deliver` will need, so that it is in the cache. The result keeps V8 from removing the reads
   * as dead code.
   */
  prefetch(): number {
    return this.#outbox === undefined ? 0 : this.#outbox.prefetch()
  }

  /** Sends retained messages for a new subscription as fast as the client takes them. */
  sendRetained(
    filter: string,
    delivery: Delivery<LocalSubscriber>,
    messages: Iterator<Message | undefined, void>,
  ): void {
    ;(this.#retainedFeeds ??= new RetainedFeeds(this, this.#context)).add({ filter, delivery, messages })
    this.pump()
  }

  /** Delays retained messages until `releaseRetained`: SUBACK waits for the store and must be sent first. */
  holdRetained(): void {
    ;(this.#retainedFeeds ??= new RetainedFeeds(this, this.#context)).holds++
  }

  releaseRetained(): void {
    if (this.#retainedFeeds !== undefined && --this.#retainedFeeds.holds === 0) this.pump()
  }

  /** Stops sending retained messages for these filters. */
  cancelRetained(filters: ReadonlySet<string>): void {
    this.#retainedFeeds?.cancel(filters)
  }

  /** Continues the session on a connection: unacknowledged messages are sent again, then queued ones. */
  attach(connection: Connection<Session>, receiveMaximum: number): void {
    this.connection = connection
    this.#window = Math.min(receiveMaximum, this.#context.limits.inflightMessages)
    // The SUBACKs that `holdRetained` waited for were lost with the previous connection.
    if (this.#retainedFeeds) this.#retainedFeeds.holds = 0
    this.#outbox?.resume(this.#window, connection.sender)
    this.pump()
  }

  /** The client's socket has room again. This follows each write, and usually nothing waits for it. */
  drained(): void {
    if (this.#context.backpressure.full > 0) this.pump()
    else this.#pumpIfBehind()
  }

  /** Sends as many messages as the client's receive maximum and its socket allow. */
  pump(): void {
    const connection = this.#connected()
    if (connection === undefined) return
    const nowMs = this.#context.now()
    const outbox = this.#outbox
    if (outbox !== undefined) {
      if (outbox.unacked === 0) this.lastAckSeconds = this.#context.seconds
      const missing = outbox.pump(connection.sender, nowMs)
      if (missing > 0) this.#fetch(missing, outbox)
      if (outbox.waitsForStore) {
        outbox.waitsForStore = false
        this.#context.pumpWhenDurable(this)
      }
    }
    const { unsentBytes } = this.#context.limits
    if (connection.output.waitingBytes * 2 < unsentBytes && this.#outbox?.halfEmpty !== false)
      this.#context.backpressure.release(this)
    this.#retainedFeeds?.pump(connection.output, nowMs)
    if (this.#retainedFeeds?.isDone === true) this.#retainedFeeds = undefined
  }

  /** Reads the next message of the queue from the disk, then continues. */
  #fetch(lsn: Lsn, outbox: Outbox): void {
    if (this.#fetchingLsn !== 0) return
    this.#fetchingLsn = lsn
    this.#context.store.fetch(lsn, (found) => {
      this.#fetchingLsn = 0
      // The lsn can be read, but has no copy for this session: it is damaged.
      if (!found || !outbox.readable(lsn)) outbox.dropDamaged(lsn)
      this.pump()
    })
  }

  puback(packetId: number, reason: number): boolean {
    const known = this.#outbox?.puback(packetId, reason) ?? false
    this.lastAckSeconds = this.#context.seconds
    if (!known) this.#rejectWrongAck('PUBACK', packetId)
    this.#pumpIfBehind()
    return known
  }

  /** @returns the lsn that must be durable before PUBREL is sent; -1 when no such message is in flight */
  pubrec(packetId: number, reason: number): Lsn {
    const lsn = this.#outbox?.pubrec(packetId, reason) ?? -1
    this.lastAckSeconds = this.#context.seconds
    if (lsn < 0) this.#rejectWrongAck('PUBREC', packetId)
    else if (reason >= 0x80) this.#pumpIfBehind()
    return lsn
  }

  pubcomp(packetId: number): boolean {
    const known = this.#outbox?.pubcomp(packetId) ?? false
    this.lastAckSeconds = this.#context.seconds
    if (!known) this.#rejectWrongAck('PUBCOMP', packetId)
    this.#pumpIfBehind()
    return known
  }

  /** An acknowledgement for an unknown packet id is harmless. One of the wrong type is a protocol error. */
  #rejectWrongAck(type: string, packetId: number): void {
    if (this.#outbox?.isInFlight(packetId) === true)
      throw protocolError('MQTT-4.13.1-1', `${type} for packet id ${packetId}, whose message awaits another answer`)
  }

  /**
   * The lsn that PUBREC must wait for, when the packet id is that of a QoS 2 message not yet released; else undefined.
   */
  incomingLsn(packetId: number): Lsn | undefined {
    return this.#incomingIds?.has(packetId) === true ? this.#incomingLsn : undefined
  }

  /** Stores the packet id of a QoS 2 message from the client until PUBREL. */
  addIncoming(packetId: number, lsn: Lsn): void {
    ;(this.#incomingIds ??= new PacketIds()).add(packetId)
    if (lsn > this.#incomingLsn) this.#incomingLsn = lsn
  }

  /** Handles PUBREL. False when the packet id was not in use. */
  releaseIncoming(packetId: number): boolean {
    return this.#incomingIds?.delete(packetId) ?? false
  }

  /**
   * Adds a message of a queue that another node hands over; see `Outbox.importMessage`. Gives the lsn of its record.
   */
  importMessage(seq: number, entry: number, message: Message, options: DeliveryOptions, maybeSentTo: number): Lsn {
    const { store } = this.#context
    const stored = this.number !== 0
    message.persistent = stored
    this.#context.ledger.copies++
    this.copies++
    this.openOutbox().importMessage(seq, entry, message, options, stored, maybeSentTo)
    if (!stored) return 0
    store.recipient(message, this.number, seq, entry & Entry.flagBits, options.subscriptionIds, options.shared)
    const lsn = store.endMessage(message, 'fsync')
    return (entry & Entry.stateBits) === Entry.released ? store.pubrec(this.number, seq) : lsn
  }

  /**
   * Another node has taken over the session. Messages of shared subscriptions from `from` on stay here; see
   * `Outbox.handOver`.
   */
  handOver(from: number, move: MoveMessage): void {
    this.#retainedFeeds?.cancel()
    this.#incomingIds = undefined
    this.#outbox?.handOver(from, move)
    this.#outbox = undefined
  }

  get sentTo(): number {
    return this.#outbox?.sentTo ?? 0
  }

  get outbox(): Outbox | undefined {
    return this.#outbox
  }

  /** Ends the session; see `Outbox.end`. */
  end(move: MoveMessage): void {
    this.#retainedFeeds?.cancel()
    this.#incomingIds = undefined
    this.#outbox?.end(move)
    this.#outbox = undefined
  }

  /**
   * The connection, once CONNACK was sent. CONNACK waits for the store, and nothing may be sent before it
   * [MQTT-3.2.0-1].
   */
  #connected(): Connection<Session> | undefined {
    return this.connection?.state === 'connected' ? this.connection : undefined
  }

  /** Computes the rights again on first use after a reload of the rules. */
  #refreshRights(): void {
    if (this.#rulesVersion !== this.#context.rulesVersion)
      this.rights = this.#context.effects.computeRights(this, this.#rights)
  }

  #resetDeliveryRights(): void {
    this.#deliveryRights = this.#rights
    this.#subscriptionsChecked = false
  }

  #mayReceiveByRules(topic: Topic, rights: Rights): boolean {
    if (!this.#subscriptionsChecked) this.#checkSubscriptions(rights)
    if (this.#deliveryRights === undefined) return true
    if (!rights.receives(topic)) return false
    topic.lastReceiverToken = this.#permissionToken
    this.#lastReceivedTopic = topic.permissionKey ?? noTopic
    return true
  }

  #mayPublishByRules(topic: Topic, rights: Rights): boolean {
    if (!rights.publishes(topic)) return false
    topic.lastPublisherToken = this.#permissionToken
    this.#lastPublishedTopic = topic.permissionKey ?? noTopic
    return true
  }

  #checkSubscriptions(rights: Rights): void {
    this.#subscriptionsChecked = true
    if (this.#subscriptions.size > maxCheckedSubscriptions) return
    for (const filter of this.#subscriptions.keys()) if (!rights.receivesAll(parseFilter(filter).filter)) return
    this.#deliveryRights = undefined
  }

  /** Pauses the publisher until this session has room again. False when it cannot be paused. */
  #holdPublisher(message: Message): boolean {
    return this.#context.backpressure.hold(this, message.publisher as HeldPublisher | undefined)
  }

  #pumpIfBehind(): void {
    if (this.#retainedFeeds !== undefined || this.#outbox?.hasUnsent === true) this.pump()
  }

  openOutbox(): Outbox {
    if (this.#outbox) return this.#outbox
    const outbox = new Outbox(this, this.#context)
    outbox.window = this.#window
    outbox.keepUntilAcked = this.persistent
    // During a network partition, a client may have been connected to two nodes, and hold packet ids from both. Each
    // node began with a random epoch, so the two sessions use different ids. A single node counts its epochs from 1.
    outbox.startAt(Math.floor(this.epoch / 128) % packetIdCount, 0)
    this.#outbox = outbox
    this.#context.changed(this)
    return outbox
  }
}
