import type { Connection } from '../mqtt/connection.ts'
import type { Message } from '../base/message/message.ts'
import { protocolError } from '../base/message/reader.ts'
import { MqttError, Reason } from '../base/message/reason.ts'
import { remedies } from '../base/message/remedies.ts'
import { parseFilter, type Topic, topicMatches } from '../base/message/topic.ts'
import { type Delivery, unpackGrant } from '../routing/delivery.ts'
import { Entry, type Lsn } from '../store/port.ts'
import { AdaptiveWindow, backlogWindow } from './adaptive-window.ts'
import type { HeldCopy } from './held-traffic.ts'
import type { LocalSubscriber } from './local-subscriber.ts'
import type { LossCounts, MessageLoss } from './losses.ts'
import { type Outbox, PushResult } from './outbox.ts'
import type { DeliveryOptions } from './outbox-context.ts'
import { automatic, longQueueMessages } from './queue-limits.ts'
import { RareFields } from './rare-fields.ts'
import type { RetainedOrder } from './retained-order.ts'
import { packetIdOf } from './ring.ts'
import { SendState } from './send-state.ts'
import type { Session } from './session.ts'
import { largeMessageBytes, MemoryAccount } from './message-memory.ts'

/** `freeSlots` of a full queue, which ranks behind all others. */
const fullRank = -1_000_000_000
/** Messages in flight from which a client `isBusy`. */
const busyMessages = 64

/** The part of a `Session` that sends or queues messages for the client, and handles its acknowledgements. */
export abstract class SessionDelivery extends RareFields implements LocalSubscriber {
  // Fields that each message reads come first, so that they share cache lines.
  connection: Connection<Session> | undefined = undefined
  /** Created for the first message with QoS 1 or 2. The queue of a connected client never sleeps, so its code reads this field. */
  protected awakeOutbox: Outbox | undefined = undefined
  /** Exists while retained messages, or traffic behind them, are still to be sent. */
  retainedFeeds: RetainedOrder | undefined = undefined
  /** Copies of messages for the client, since the session is on this node: delivered + pending + Σ `losses`. */
  copies = 0
  /** The last time that an acknowledgement came or nothing was in flight; see `SessionContext.seconds`. */
  lastAckSeconds = 0
  /** Messages whose receipt the client has acknowledged. */
  acks = 0
  losses: LossCounts | undefined = undefined
  /** Names the session in the store; 0 until something of it must survive a restart. */
  number = 0
  /** Only the subscription tree uses it. */
  subscriberNumber = 0
  /** Undefined before the first connection, and while the session sleeps. */
  protected sendState: SendState | undefined = undefined
  abstract readonly outbox: Outbox | undefined
  abstract readonly owner: string
  abstract readonly clientId: string
  abstract readonly persistent: boolean

  abstract openOutbox(): Outbox
  abstract isQueueFull(qos: number, isPersistent: boolean): boolean
  /** Adds a stored QoS 1 message to a sleeping queue. @returns its number; -1: it needs an outbox */
  protected abstract appendAsleep(message: Message, retain: boolean): number

  get window(): number {
    return this.sendState?.window ?? 0
  }

  get leastWindow(): number {
    return this.sendState?.leastWindow ?? 0
  }

  get online(): boolean {
    return this.connection !== undefined
  }

  /** The window may not grow beyond this. */
  get windowLimit(): number {
    return this.context.limits.growsWindow === true ? (this.sendState?.receiveMaximum ?? 0) : this.window
  }

  /**
   * How many more messages the session can take, for shared groups. The base is the same for all clients, so that one
   * with a small receive maximum gets its share. A client whose window is full ranks behind those with free window.
   */
  get freeSlots(): number {
    const { limits } = this.context
    const base = limits.queueMessages === automatic ? longQueueMessages : limits.queueMessages
    const outbox = this.outbox
    if (outbox === undefined) return base + limits.inflightMessages
    // A queue that is longer than the base still takes messages, so it ranks before one that is full.
    if (outbox.waiting >= base && base !== limits.queueMessages && outbox.full) return fullRank
    return base + (outbox.isWindowFull ? 0 : limits.inflightMessages) - outbox.scaledUnacked - outbox.waiting
  }

  get isBusy(): boolean {
    const outbox = this.awakeOutbox
    return this.online && outbox?.waiting === 0 && outbox.unacked >= busyMessages
  }

  /** Drops queued messages that have expired by `nowSeconds` of the store's clock. */
  dropExpired(nowSeconds: number): void {
    const outbox = this.outbox
    if (outbox === undefined) return
    outbox.dropExpired(nowSeconds)
    if (outbox.nextExpiry !== 0) this.context.scheduler.scheduleExpiry(this, outbox.nextExpiry)
  }

  /** Whether the queue is full and the overflow policy is to refuse the publish. */
  rejectsOverflow(qos: number, isPersistent: boolean): boolean {
    return qos > 0 && this.context.limits.overflow === 'reject' && this.isQueueFull(qos, isPersistent)
  }

  /**
   * Sends or queues one copy of a message. A copy from a shared subscription is kept until it is acknowledged, even in
   * a session that is not persistent.
   * @returns true when the copy was added to the store's record, which the caller must then complete with `store.message`
   */
  deliver(message: Message, delivery: Delivery<LocalSubscriber>, retain: boolean, skipsFullQueues?: boolean): boolean {
    if (this.deliveryFilter !== undefined && !this.deliveryFilter(message, delivery)) return false
    return this.deliverUnfiltered(message, delivery, retain, true, skipsFullQueues)
  }

  /**
   * `deliver` for messages that may be repeated, or that `deliveryFilter` has accepted already.
   * @param isLimited false: the message already belongs to the client, so it is queued above the limits
   */
  deliverUnfiltered(
    message: Message,
    delivery: Delivery<LocalSubscriber>,
    retain: boolean,
    isLimited = true,
    skipsFullQueues?: boolean,
  ): boolean {
    if (delivery.byId !== undefined) return this.#deliverById(message, delivery, retain, isLimited, skipsFullQueues)
    if (this.propertyFilters !== undefined && delivery.group === undefined && this.excludes(message)) return false
    const { ledger } = this.context
    ledger.copies++
    this.copies++
    if (!this.mayReceiveNow(message.topic)) return this.#withhold(message, delivery, retain, isLimited, skipsFullQueues)
    // A hook may have delayed the message [MQTT-3.3.2-5].
    if (message.expiresAtMs !== Infinity && message.expiresAtMs <= this.context.now())
      return this.#drop('expired', message)
    if (this.retainedFeeds !== undefined && this.retainedFeeds.defers(message, delivery, retain)) return false
    if (message.qos > 0 && delivery.qos > 0)
      return this.#deliverToOutbox(this.#connected(), message, delivery, retain, isLimited, skipsFullQueues)
    if (this.context.limits.queueQos0Messages === true && this.#queuesQos0(message))
      return this.#deliverQos0ToOutbox(message, delivery, retain, isLimited)
    const connection = this.#connected()
    if (connection === undefined) return this.#drop('offline', message)
    if (connection.sender.congested && !this.#fitsDespiteCongestion(connection, message))
      return this.#drop('congested', message)
    if (!connection.sender.send(message, 0, retain, false, 0, delivery.subscriptionIds))
      return this.#drop('too-large', message)
    ledger.delivered++
    return false
  }

  /** Each copy has its own options, place in the queue and packet id. All are in one record. */
  #deliverById(
    message: Message,
    { byId, subscriptionIds, retainAsPublished }: Delivery<LocalSubscriber>,
    retain: boolean,
    isLimited: boolean,
    skipsFullQueues?: boolean,
  ): boolean {
    const accepting = this.propertyFilters?.accepting(message)
    const wanted =
      accepting && new Set(accepting.map((one) => unpackGrant(this.subscriptions.get(one)!).subscriptionId))
    if (wanted?.has(0)) wanted.add(subscriptionIds![0]!)
    let isRecorded = false
    for (const copy of byId!.values()) {
      if (wanted?.has(copy.subscriptionIds![0]!) === false) continue
      // A retain flag that no subscription has asked for marks a stored message, and so applies to all copies.
      const isRetained = retain && (copy.retainAsPublished || !retainAsPublished)
      if (this.deliverUnfiltered(message, copy, isRetained, isLimited, skipsFullQueues)) isRecorded = true
    }
    return isRecorded
  }

  /** Completes the delivery of a copy that waited for retained messages. It was accepted then, so no limit applies now. */
  deliverHeld({ message, delivery, retain }: HeldCopy): void {
    const { ledger, limits } = this.context
    // `mayReceive` assumes that the subscription still exists.
    if (this.rights?.receives(message.topic) === false) return void this.#drop('not-allowed', message)
    if (message.expiresAtMs <= this.context.now()) return void this.#drop('expired', message)
    if (message.qos > 0 && delivery.qos > 0)
      return void this.#deliverToOutbox(this.#connected(), message, delivery, retain, false)
    const sender = this.#connected()?.sender
    if (sender === undefined) return void this.#drop('offline', message)
    if (sender.congested) sender.addToBacklog(message, limits.unsentBytes)
    if (sender.send(message, 0, retain, false, 0, delivery.subscriptionIds)) ledger.delivered++
    else this.#drop('too-large', message)
  }

  /** Counts a denied message that this client was entitled to, such as one from another of its queues. It can become a dead letter. */
  discardDenied(message: Message): void {
    this.context.ledger.copies++
    this.copies++
    this.#drop('not-allowed', message)
  }

  /** Whether the user properties of a message fail the conditions of the subscriptions. */
  excludes(message: Message): boolean {
    return this.propertyFilters?.excludes(message) === true
  }

  /** `deliver` for QoS 1 and 2. A separate method keeps `deliver` small enough for V8 to inline it. */
  #deliverToOutbox(
    connection: Connection<Session> | undefined,
    message: Message,
    delivery: Delivery<LocalSubscriber>,
    retain: boolean,
    isLimited: boolean,
    skipsFullQueues?: boolean,
  ): boolean {
    const qos = message.qos === 2 && delivery.qos === 2 ? 2 : 1
    const { group } = delivery
    if (
      this.awakeOutbox === undefined &&
      qos === 1 &&
      group === undefined &&
      this.#queuesAsleep(message, delivery, retain)
    )
      return true
    const outbox = this.openOutbox()
    if (outbox.unacked === 0) this.lastAckSeconds = this.context.seconds
    const isHeld =
      (outbox.lent !== undefined && !outbox.hasUnsent && this.waitsForCommand(message)) ||
      this.retainedFeeds?.outboxEnd !== undefined
    let result = outbox.sendNow(
      message,
      qos,
      retain,
      delivery,
      group !== undefined,
      isHeld ? undefined : connection?.sender,
    )
    if (result === PushResult.mustWait)
      result = this.#enqueue(outbox, message, qos, delivery, retain, isLimited, skipsFullQueues)
    if (result === PushResult.lost) return false
    const needsRecord = result === PushResult.needsRecord
    // The entry has the lsn of the next record, so that record must be open before a listener can change a table.
    if (needsRecord) {
      const flags = (qos === 2 ? Entry.qos2 : 0) | (retain ? Entry.retain : 0) | (group ? Entry.shared : 0)
      this.context.store.recipient(message, this.number, outbox.newestSeq, flags, delivery.subscriptionIds, group?.name)
    }
    this.retainedFeeds?.queued(message, qos)
    if (needsRecord && qos === 2 && connection !== undefined) this.context.scheduler.pumpWhenDurable(this)
    return needsRecord
  }

  #queuesAsleep(message: Message, { subscriptionIds }: Delivery<LocalSubscriber>, retain: boolean): boolean {
    const seq = this.appendAsleep(message, retain)
    if (seq < 0) return false
    const { store, limits, listeners } = this.context
    store.recipient(message, this.number, seq, retain ? Entry.retain : 0, subscriptionIds, undefined)
    if (limits.overflow === 'reject') listeners.queueChanged(this)
    return true
  }

  /** After a reconnect, new messages must not overtake the queued ones. No publisher was promised the reserve of a full disk. */
  #queuesQos0(message: Message): boolean {
    if (!this.persistent || (message.persistent && this.context.store.full)) return false
    return this.#connected() === undefined || this.awakeOutbox?.mayHaveQos0 === true
  }

  #deliverQos0ToOutbox(
    message: Message,
    delivery: Delivery<LocalSubscriber>,
    retain: boolean,
    isLimited: boolean,
  ): boolean {
    // Its publisher cannot be rejected, so the limits apply with any overflow policy.
    const skipsFullQueues = true
    const needsRecord = this.#deliverToOutbox(undefined, message, delivery, retain, isLimited, skipsFullQueues)
    this.awakeOutbox?.markQos0()
    return needsRecord
  }

  subscribesWithQos0({ name }: Topic): boolean {
    let [isMatched, hasHigherQos] = [false, false]
    this.subscriptions.forEach((grant, filter) => {
      if (hasHigherQos || !topicMatches(filter.startsWith('$share/') ? parseFilter(filter).filter : filter, name))
        return
      isMatched = true
      hasHigherQos = unpackGrant(grant).qos > 0
    })
    return isMatched && !hasHigherQos
  }

  #enqueue(
    outbox: Outbox,
    message: Message,
    qos: 1 | 2,
    delivery: Delivery<LocalSubscriber>,
    retain: boolean,
    isLimited: boolean,
    skipsFullQueues = false,
  ): PushResult {
    const lacksRoom = isLimited && outbox.lacksRoomFor(qos, message.persistent)
    const isHeld =
      (lacksRoom || (isLimited && outbox.isLongFor(qos, message.persistent))) && this.#holdPublisher(message)
    const full = lacksRoom && !isHeld && (skipsFullQueues || !this.#exceeds(outbox, message))
    this.adaptWindow(outbox)
    if (lacksRoom && outbox.isOutOfPacketIds) this.sendState?.adaptiveWindow?.shortenSilence()
    const expiry = outbox.nextExpiry
    const result = outbox.enqueue(message, qos, retain, delivery, delivery.group !== undefined, full)
    if (outbox.nextExpiry !== expiry) this.context.scheduler.scheduleExpiry(this, outbox.nextExpiry)
    if (this.context.limits.overflow === 'reject' || delivery.group !== undefined)
      this.context.listeners.queueChanged(this)
    if (delivery.group !== undefined && !this.online)
      this.context.listeners.sharedQueued(this.clientId, delivery.group.name)
    return result
  }

  /**
   * Whether a message is queued although the queue is full. With `reject`, the publisher was told that it has arrived: by another node,
   * or before the message moved to this session.
   */
  #exceeds(outbox: Outbox, { persistent }: Message): boolean {
    if (this.context.limits.overflow !== 'reject') return false
    return (persistent && outbox.keepUntilAcked) || !outbox.isMemoryOverrun
  }

  /** A suspended subscription queues its messages as if the client were offline. */
  #withhold(
    message: Message,
    delivery: Delivery<LocalSubscriber>,
    retain: boolean,
    isLimited: boolean,
    skipsFullQueues?: boolean,
  ): boolean {
    if (message.qos > 0 && delivery.qos > 0) {
      if (this.isSuspended(message.topic))
        return this.#deliverToOutbox(undefined, message, delivery, retain, isLimited, skipsFullQueues)
      if (this.hasLostRule(message.topic)) return this.#drop('not-allowed', message)
    }
    this.context.ledger.withhold(this, message)
    return false
  }

  #drop(loss: MessageLoss, message: Message): false {
    this.context.ledger.lose(loss, this, message)
    return false
  }

  /**
   * Reads the memory that `deliver` will need, so that it is in the cache. The result keeps V8 from removing the reads
   * as dead code.
   */
  prefetch(): number {
    return this.awakeOutbox === undefined ? 0 : this.awakeOutbox.prefetch()
  }

  /** Continues the session on a connection: unacknowledged messages are sent again, then queued ones. */
  attach(connection: Connection<Session>, receiveMaximum: number): void {
    this.connection = connection
    connection.sender.expectedTopics = this.propertyFilters?.sentFilters
    const isPaced = (this.sendState ??= new SendState()).begin(receiveMaximum, this.context.limits.inflightMessages)
    // The SUBACKs that `holdRetained` waited for were lost with the previous connection.
    if (this.retainedFeeds) this.retainedFeeds.holds = 0
    const { outbox } = this
    outbox?.resume(this.window, connection.sender)
    this.resetWindow()
    if (isPaced) outbox?.setWindow(this.window, Math.min(this.leastWindow, backlogWindow(outbox)))
    this.pump()
  }

  /** The client's socket takes data again. This follows each write, and usually nothing waits for it. */
  drained(): void {
    this.sendState?.memoryAccount?.reached(this.connection?.output.writes ?? Infinity)
    if (this.context.backpressure.full > 0) this.pump()
    else this.#pumpIfBehind()
  }

  /**
   * Whether there is memory for a large message from the disk.
   * @param bytes by default, those of the next message in the queue
   * @param onAvailable replaces `pump` as what follows false
   */
  admitsLarge(bytes?: number, onAvailable?: () => void): boolean {
    const state = (this.sendState ??= new SendState())
    const account = (state.memoryAccount ??= new MemoryAccount(this.context.messageMemory, this.owner, () =>
      this.pump(),
    ))
    if (onAvailable !== undefined) account.onAvailable = onAvailable
    if (bytes !== undefined) return account.admits(bytes)
    const { nextBytes, bytes: queuedBytes } = this.awakeOutbox!
    return account.admits(nextBytes, queuedBytes - nextBytes)
  }

  /** Counts a message that was admitted, until the socket has taken it. */
  sentLarge(message: Message): void {
    this.sendState?.memoryAccount?.hold(message, this.connection!.output.lastWrite)
  }

  /** The connection has ended, perhaps during a delivery. */
  closeMemoryAccount(): void {
    const account = this.sendState?.memoryAccount
    if (account === undefined) return
    this.sendState!.memoryAccount = undefined
    this.context.scheduler.atEndOfTurn(() => account.close())
  }

  /** Sends as many messages as the client's receive maximum and its socket allow. */
  pump(): void {
    while (this.#pumpOnce());
  }

  /** @returns true if held traffic has stopped the outbox, which can now continue */
  #pumpOnce(): boolean {
    const connection = this.#connected()
    if (connection === undefined) return false
    const nowMs = this.context.now()
    const outbox = this.awakeOutbox
    if (outbox !== undefined) {
      if (outbox.unacked === 0) this.lastAckSeconds = this.context.seconds
      const missing = outbox.pump(connection.sender, nowMs, this.retainedFeeds?.outboxEnd)
      if (missing > 0) this.#fetch(missing, outbox)
      if (outbox.hasUnsent) this.adaptWindow(outbox)
      if (this.context.limits.overflow === 'reject') this.context.listeners.queueChanged(this)
      if (outbox.waitsForStore) {
        outbox.waitsForStore = false
        this.context.scheduler.pumpWhenDurable(this)
      }
    }
    const { waitingBytes, limitBytes } = connection.output
    if (waitingBytes * 2 < limitBytes && this.awakeOutbox?.halfEmpty !== false) this.context.backpressure.release(this)
    if (this.retainedFeeds === undefined) return false
    const continues = this.retainedFeeds.pump(connection.output, nowMs)
    if (this.retainedFeeds?.isDone === true) this.retainedFeeds = undefined
    return continues
  }

  waitsForCommand(message: Message): boolean {
    const connection = message.origin.command === undefined ? undefined : this.#connected()
    return connection !== undefined && this.context.listeners.holdsBack(connection, message)
  }

  /**
   * Whether the window has space for a message of a `Borrower`.
   * @param passesQueue false: the messages of the session come first
   */
  canLend(outbox: Outbox, passesQueue = false): boolean {
    if (!passesQueue && (this.retainedFeeds?.heldCopies ?? 0) > 0) return false
    const hasSpace =
      outbox.unacked < outbox.window &&
      (outbox.hasUnsent ? passesQueue && outbox.sparePacketId !== 0 : outbox.findPacketId())
    if (!hasSpace) this.adaptWindow(outbox)
    return hasSpace
  }

  /** Sends a message that a `Borrower` keeps. `canLend` must hold, and the client must take the message. @returns its packet id */
  sendLent(outbox: Outbox, message: Message, qos: 1 | 2, options: DeliveryOptions): number {
    if (outbox.unacked === 0) this.lastAckSeconds = this.context.seconds
    if (outbox.hasUnsent) return outbox.sendAhead(message, qos, options, this.connection!.sender)
    outbox.findPacketId()
    const packetId = packetIdOf(outbox.next)
    const isLent = true
    outbox.sendNow(message, qos, false, options, false, this.connection?.sender, isLent)
    return packetId
  }

  /** `pump`, also for the borrowers of the outbox. */
  pumpAll(): void {
    this.pump()
    this.awakeOutbox?.lent?.wake()
  }

  /** A message waits. If the window or a packet id is the reason, the acknowledgements are read early, and watched from now on. */
  adaptWindow(outbox: Outbox): void {
    const connection = this.#connected()
    if (connection === undefined) return
    const isFull = outbox.unacked >= outbox.window
    if (isFull) connection.transport.readSoon?.()
    const state = (this.sendState ??= new SendState())
    if (state.adaptiveWindow !== undefined) return
    if ((isFull && outbox.window < this.windowLimit) || outbox.isOutOfPacketIds)
      state.adaptiveWindow = new AdaptiveWindow(this, outbox, this.context)
  }

  /** For a consumer that waits for the window, and whose backlog is not in the outbox. */
  allowWindowGrowth(): void {
    this.sendState?.adaptiveWindow?.allowGrowth()
  }

  /** The connection has ended. @param isBroken the client has not sent DISCONNECT */
  closeWindow(isBroken: boolean): void {
    const outbox = this.awakeOutbox
    if (isBroken && outbox !== undefined && Math.min(outbox.pacedWindow, outbox.unacked) > this.leastWindow)
      this.wasOverrun = true
    this.resetWindow()
  }

  /** Forgets the pace of the client. */
  resetWindow(): void {
    this.sendState?.stopAdapting(this.context.wheel)
    this.awakeOutbox?.setWindow(this.window, this.leastWindow)
  }

  /** For a consumer whose prefetch limits its messages. It may hold many of them for long, and must still get others. */
  useNormalWindow(): void {
    if (this.sendState !== undefined) this.sendState.leastWindow = this.window
    this.awakeOutbox?.setWindow(this.window, Math.max(this.window, this.awakeOutbox.pacedWindow))
  }

  /** Continues although the client has not acknowledged a message whose packet id is needed; see `Outbox.freePacketIds`. */
  freePacketIds(outbox: Outbox): void {
    const connection = this.#connected()
    if (connection === undefined) return
    const freed = outbox.freePacketIds(connection.sender)
    if (freed === undefined) return connection.fail(missingPubrec())
    this.context.listeners.onUnacknowledged(this.clientId, freed.messages)
    this.sendState?.giveUp(freed.ids)
    this.resetWindow()
    if (outbox.nextExpiry !== 0) this.context.scheduler.scheduleExpiry(this, outbox.nextExpiry)
  }

  /** Reads the next message of the queue from the disk, then continues. */
  #fetch(lsn: Lsn, outbox: Outbox): void {
    const state = (this.sendState ??= new SendState())
    if (state.fetchingLsn !== 0) return
    state.fetchingLsn = lsn
    const { store, messageMemory } = this.context
    const line = outbox.nextBytes < largeMessageBytes ? undefined : this.sendState?.memoryAccount?.line
    const reserved = line && messageMemory.take(line, outbox.nextBytes)
    store.fetch(lsn, (found) => {
      if (reserved) messageMemory.release(reserved)
      state.fetchingLsn = 0
      // The lsn can be read, but has no copy for this session: it is damaged.
      if (!found || !outbox.readable(lsn)) outbox.dropDamaged(lsn)
      this.pump()
      if (reserved) messageMemory.wake()
    })
  }

  puback(packetId: number, reason: number): boolean {
    const known = this.awakeOutbox?.puback(packetId, reason) ?? false
    this.lastAckSeconds = this.context.seconds
    if (known) {
      this.acks++
      this.sendState?.adaptiveWindow?.count(1, 1)
    } else this.#rejectWrongAck('PUBACK', packetId)
    this.#pumpIfBehind()
    return known
  }

  /** @returns the lsn that must be durable before PUBREL is sent; -1 when no such message is in flight */
  pubrec(packetId: number, reason: number): Lsn {
    if (this.awakeOutbox?.awaitsReceipt(packetId) === true) {
      this.acks++
      this.sendState?.adaptiveWindow?.count(1, reason >= 0x80 ? 1 : 0)
    }
    const lsn = this.awakeOutbox?.pubrec(packetId, reason) ?? -1
    this.lastAckSeconds = this.context.seconds
    if (lsn < 0) this.#rejectWrongAck('PUBREC', packetId)
    else if (reason >= 0x80) this.#pumpIfBehind()
    return lsn
  }

  pubcomp(packetId: number): boolean {
    const known = this.awakeOutbox?.pubcomp(packetId) ?? false
    this.lastAckSeconds = this.context.seconds
    if (known) this.sendState?.adaptiveWindow?.count(0, 1)
    else this.#rejectWrongAck('PUBCOMP', packetId)
    this.#pumpIfBehind()
    return known
  }

  /** An acknowledgement for an unknown packet id is harmless. One of the wrong type is a protocol error. */
  #rejectWrongAck(type: string, packetId: number): void {
    if (this.awakeOutbox?.isInFlight(packetId) === true)
      throw protocolError(
        'MQTT-4.13.1-1',
        `${type} for packet ID ${packetId}, whose message expects a different acknowledgement`,
      )
  }

  /**
   * The connection, once CONNACK was sent. CONNACK waits for the store, and nothing may be sent before it
   * [MQTT-3.2.0-1].
   */
  #connected(): Connection<Session> | undefined {
    return this.connection?.state === 'connected' ? this.connection : undefined
  }

  /** For a QoS 0 message to a congested client. Pausing the publisher comes first, because that takes no memory. */
  #fitsDespiteCongestion({ sender }: Connection<Session>, message: Message): boolean {
    return this.#holdPublisher(message) || sender.addToBacklog(message, this.context.limits.unsentBytes)
  }

  /** Pauses the publisher until this session is no longer full. False when it cannot be paused. */
  #holdPublisher(message: Message): boolean {
    return this.context.backpressure.hold(this, message.publisher)
  }

  #pumpIfBehind(): void {
    if (this.retainedFeeds !== undefined || this.awakeOutbox?.hasUnsent === true) this.pump()
  }
}

function missingPubrec(): MqttError {
  const why = 'the client has not acknowledged a QoS 2 message with PUBREC, and its packet ID is needed again'
  return new MqttError(Reason.quotaExceeded, 'MQTT-4.3.3-8', why, { remedy: remedies.unacknowledged })
}
