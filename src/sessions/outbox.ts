import type { Message } from '../base/message/message.ts'
import { assert } from '../base/message/reason.ts'
import type { Topic } from '../base/message/topic.ts'
import { Entry, type Lsn } from '../store/port.ts'
import { MiB } from '../base/util/units.ts'
import { InFlightQueue, maxSpan } from './in-flight-queue.ts'
import type { DeliveryOptions, OutboxSender } from './outbox-context.ts'
import type { QueueLimit } from './queue-limits.ts'
import { packetIdOf, packetIdCount } from './ring.ts'
import { type Borrower, LentIds } from './lent-ids.ts'
import { largeMessageBytes } from './message-memory.ts'

/** What has become of a message that was given to an `Outbox`. */
export const PushResult = {
  /** Sent or queued as entry `newestSeq`, which the caller must add to the store's next record. */
  needsRecord: 0,
  /** Sent or queued without the store. */
  accepted: 1,
  /** Dropped, and counted as a loss. */
  lost: 2,
  /** Only from `sendNow`: nothing has happened, because the message cannot be sent at once. */
  mustWait: 3,
} as const
export type PushResult = (typeof PushResult)[keyof typeof PushResult]

const { stateBits, gone, waiting, sent, released, qos2, retain: retainBit, shared: sharedBit } = Entry

function flagsOf(qos: 1 | 2, retain: boolean, keep: boolean): number {
  return (qos === 2 ? qos2 : 0) | (retain ? retainBit : 0) | (keep ? sharedBit : 0)
}

/** One step of `dropDenied`. The dead letters of a turn stay in memory until it ends. */
const dropStep = { messages: 1000, bytes: MiB }

/**
 * Sends or queues the messages for a client or another node. As packet ids follow from sequence numbers, sending a message writes
 * nothing to the store.
 */
export class Outbox extends InFlightQueue {
  /**
   * Keep messages until they are acknowledged, to send them again on the next connection. True for persistent sessions.
   */
  keepUntilAcked = false
  /** Entries before this number may be deliveries with QoS 0; see `#hasQos0`. */
  #qos0To = 0
  /**
   * `pump` has stopped at a message that is not durable yet. The caller resets it and calls again when more is durable.
   */
  waitsForStore = false

  /** The sequence number of the entry that was added last. */
  get newestSeq(): number {
    return this.next - 1
  }

  /** Whether a delivery with QoS 0 may still wait. */
  get mayHaveQos0(): boolean {
    return this.head + this.cursor < this.#qos0To
  }

  /** Any entry so far may be a delivery with QoS 0. */
  markQos0(): void {
    this.#qos0To = this.next
  }

  /** Whether the queue is too full for another waiting message, even if its durability allows to store it. */
  get full(): boolean {
    return this.limitFor(this.#canStore) !== undefined
  }

  /** The limit that has been reached, when a message does not fit. */
  get limitReached(): QueueLimit {
    return this.limitFor(this.#canStore) ?? this.limitFor(false) ?? 'queueMessages'
  }

  /** Whether the queue is too full for another waiting message. @param isPersistent as `Message.persistent` */
  isFullFor(qos: number, isPersistent: boolean): boolean {
    return this.limitFor(this.#isStored(qos, isPersistent)) !== undefined
  }

  /** `isFullFor`, after abandoned sessions have given way to a message that does not fit. */
  lacksRoomFor(qos: number, isPersistent: boolean): boolean {
    if (!this.isFullFor(qos, isPersistent)) return false
    this.shares?.makeRoom(this, this.#isStored(qos, isPersistent))
    return this.isFullFor(qos, isPersistent)
  }

  /** Whether the publisher of another waiting message should pause, although the message may fit. */
  isLongFor(qos: number, isPersistent: boolean): boolean {
    return this.isLong(1) && !this.#isStored(qos, isPersistent)
  }

  /**
   * Sends a message, or queues it if others are before it or the window is full. A full queue drops a message according
   * to the overflow policy, and counts the loss.
   * @param keep keep it until it is acknowledged, even if the session is not persistent
   */
  push(
    message: Message,
    qos: 1 | 2,
    retain: boolean,
    options: DeliveryOptions,
    keep: boolean,
    sender: OutboxSender | undefined,
    full = this.isFullFor(qos, message.persistent),
  ): PushResult {
    const result = this.sendNow(message, qos, retain, options, keep, sender)
    return result === PushResult.mustWait ? this.enqueue(message, qos, retain, options, keep, full) : result
  }

  /**
   * First part of `push`: sends the message if nothing is before it and the window is open.
   * @param isLent a `Borrower` keeps the message, so the outbox neither stores it nor keeps a copy for the next connection
   */
  sendNow(
    message: Message,
    qos: 1 | 2,
    retain: boolean,
    options: DeliveryOptions,
    keep: boolean,
    sender: OutboxSender | undefined,
    isLent = false,
  ): PushResult {
    const stored = !isLent && (this.#isStored(qos, message.persistent) || (keep && this.#staysStored(message, qos)))
    if (
      sender === undefined ||
      this.cursor !== this.length ||
      // The first three conditions keep the two calls out of the code that V8 compiles for the usual case.
      ((this.unackedCount >= this.narrowWindow || this.length >= maxSpan || this.lent !== undefined) &&
        (this.isWindowFullFor(qos) || !this.findPacketId())) ||
      sender.congested ||
      // A QoS 2 message must be durable before it is sent, or a crash could lead to a duplicate.
      (stored && qos === 2)
    )
      return PushResult.mustWait
    if (!sender.send(message, qos, retain, false, packetIdOf(this.next), options.subscriptionIds)) {
      this.context.ledger.lose('too-large', this.owner, message)
      return PushResult.lost
    }
    const slot = this.append(flagsOf(qos, retain, keep) | sent)
    if (stored) this.setStored(slot, message)
    else if (keep) this.setOwnCopy(slot, message, options)
    else if (this.keepUntilAcked && !isLent) this.setInMemory(slot, message, options)
    this.cursor++
    this.unackedCount++
    return stored ? PushResult.needsRecord : PushResult.accepted
  }

  /** Second part of `push`: queues the message. @param full it does not fit */
  enqueue(
    message: Message,
    qos: 1 | 2,
    retain: boolean,
    options: DeliveryOptions,
    keep: boolean,
    full: boolean,
  ): PushResult {
    const stored = this.#isStored(qos, message.persistent) || (keep && this.#staysStored(message, qos))
    const share = full ? this.shares?.exhausted(this, stored) : undefined
    share?.quota.countRefusal(share.owner)
    if (full && !this.dropOldestFor(message.bytes, stored)) {
      this.context.ledger.lose('queue-full', this.owner, message)
      return PushResult.lost
    }
    this.findPacketId()
    const slot = this.append(flagsOf(qos, retain, keep) | waiting)
    if (stored) this.setStored(slot, message)
    else this.setInMemory(slot, message, options)
    if (message.expiresAtMs !== Infinity) this.setExpiry(slot, message.expiresAtMs)
    this.waitingCount++
    return stored ? PushResult.needsRecord : PushResult.accepted
  }

  /** Moves `next` past the packet ids that are lent. False: a new message must wait for older ones. */
  findPacketId(): boolean {
    const { lent } = this
    if (lent !== undefined && (this.length >= maxSpan || lent.aside.size > 0)) this.#skipLent(lent)
    return this.length < maxSpan
  }

  #skipLent(lent: LentIds): void {
    for (;;) {
      if (this.length >= maxSpan) this.#setAside(lent)
      if (!lent.aside.has(packetIdOf(this.next))) return
      if (this.cursor === this.length) this.cursor++
      this.append(gone)
      this.trim()
    }
  }

  #setAside(lent: LentIds): void {
    // An entry stays if a later one has its id already, or if no id would be left.
    let offset = Math.max(0, lent.searchedTo - this.head, this.length - packetIdCount)
    for (; offset < this.cursor && lent.aside.size < maxSpan; offset++) {
      const packetId = packetIdOf(this.head + offset)
      if (this.state(offset) !== sent || !lent.isLent(packetId)) continue
      lent.aside.set(packetId, this.entry(offset))
      this.entries[this.slot(offset)] = gone
    }
    lent.searchedTo = this.head + offset
    this.trim()
  }

  /** The free packet id that the queue needs last; 0: there is none. */
  get sparePacketId(): number {
    for (let offset = maxSpan; offset > this.cursor; offset--)
      if (!this.isInFlight(packetIdOf(this.head + offset))) return packetIdOf(this.head + offset)
    return 0
  }

  /** Sends the message of a `Borrower` before those that wait. @returns its packet id, which was `sparePacketId` */
  sendAhead(message: Message, qos: 1 | 2, { subscriptionIds }: DeliveryOptions, sender: OutboxSender): number {
    const packetId = this.sparePacketId
    this.lent!.aside.set(packetId, flagsOf(qos, false, false) | sent)
    this.unackedCount++
    sender.send(message, qos, false, false, packetId, subscriptionIds)
    return packetId
  }

  lendTo(borrower: Borrower): void {
    const lent = (this.lent ??= new LentIds())
    lent.borrowers = [...lent.borrowers, borrower]
  }

  /** The borrower has settled its messages. Ids that are left await PUBCOMP, which only sessions do that end with their connection. */
  endLending(borrower: Borrower): void {
    const { lent } = this
    if (lent === undefined) return
    lent.borrowers = lent.borrowers.filter((other) => other !== borrower)
    if (lent.borrowers.length > 0) return
    for (const packetId of lent.aside.keys()) this.pubcomp(packetId)
    this.lent = undefined
  }

  /** Reads the memory that `push` will need. The result keeps V8 from removing the reads as dead code. */
  prefetch(): number {
    const slot = this.slot(this.length)
    return this.waitingCount + (this.entries[slot] ?? 0) + (this.page.lsn(slot) > 0 ? 1 : 0)
  }

  override resume(window: number, sender: OutboxSender): void {
    this.markQos0()
    super.resume(window, sender)
  }

  /**
   * Sends as many messages as the window and the socket allow.
   * @param endSeq messages from this number on must wait
   * @returns the lsn of the next message when it must be read from the disk first; else 0
   */
  pump(sender: OutboxSender, nowMs: number, endSeq?: number): Lsn {
    const { store } = this.context
    const { rights } = this.owner
    let missing: Lsn = 0
    const span = endSeq === undefined ? maxSpan : Math.min(maxSpan, endSeq - this.head)
    while (this.cursor < this.length && this.cursor < span && !sender.congested) {
      const offset = this.cursor
      const slot = this.slot(offset)
      const entry = this.entries[slot]!
      const qos = entry & qos2 ? 2 : 1
      if (this.isWindowFullFor(qos)) break
      const state = entry & stateBits
      if (state === gone || state === released) {
        this.cursor++
        continue
      }
      // In a very long queue, `sendAhead` takes the id of a waiting message.
      if (this.lent?.aside.has(packetIdOf(this.head + offset)) === true) break
      const lsn = this.page.lsn(slot)
      // A QoS 2 message must be durable before it is sent.
      if (lsn !== 0 && (entry & qos2) !== 0 && lsn >= store.durable) {
        this.waitsForStore = true
        break
      }
      const isLarge = lsn !== 0 && entry >>> Entry.bytesShift >= largeMessageBytes
      if (isLarge && this.owner.admitsLarge?.() === false) break
      const copy = lsn === 0 ? undefined : store.read(lsn, this.owner.number, this.head + offset)
      if (lsn !== 0 && copy === undefined) {
        missing = lsn
        break
      }
      const message = copy?.message ?? this.messageIn(slot)
      assert(message !== undefined, 'a message to be sent is neither in memory nor in the store')
      if (this.owner.waitsForCommand?.(message) === true || this.owner.isSuspended?.(message.topic) === true) break
      const { subscriptionIds, shared } = copy ?? this.optionsIn(slot)!
      this.cursor++
      // A message that has been sent must be completed, even if it has expired [MQTT-4.3.3-7].
      if (state === waiting) {
        this.waitingCount--
        if (message.expiresAtMs <= nowMs) {
          this.lose('expired', slot, offset, message)
          continue
        }
      }
      // The rights may have changed since the message was queued or first sent.
      if (rights?.receives(message.topic) === false || this.owner.isUnderReview?.(message.topic) === true) {
        this.#withhold(slot, offset, message, sender)
        continue
      }
      const seq = this.head + offset
      const dup = state === sent || seq < this.maybeSentTo
      const isQos0 = this.context.limits.queueQos0Messages === true && this.#hasQos0(entry, seq, message)
      const isRetained = (entry & retainBit) !== 0
      const fits = isQos0
        ? sender.send(message, 0, isRetained, false, 0, subscriptionIds, shared)
        : sender.send(message, qos, isRetained, dup, packetIdOf(seq), subscriptionIds, shared)
      if (!fits) {
        this.lose('too-large', slot, offset, message)
        continue
      }
      if (isLarge) this.owner.sentLarge?.(message)
      if (isQos0) {
        this.context.ledger.delivered++
        this.freeEntry(slot, offset)
        continue
      }
      this.entries[slot] = (entry & ~stateBits) | sent
      this.unackedCount++
      if (!this.keepUntilAcked && !(entry & sharedBit)) this.releaseMessage(slot)
    }
    this.trim()
    return missing
  }

  /** A delivery with QoS 0 is stored like one with QoS 1, so the message and the subscriptions tell them apart. */
  #hasQos0(entry: number, seq: number, { qos, topic }: Message): boolean {
    if ((entry & (stateBits | qos2)) !== waiting || this.owner.subscribesWithQos0 === undefined) return false
    return qos === 0 || (seq < this.#qos0To && this.owner.subscribesWithQos0(topic))
  }

  /**
   * Drops some of the denied messages, beginning at number `from`.
   * @param sender of the connection, whose messages in flight stay. Undefined: the client waits for CONNACK
   * @returns where the next call continues; undefined: all messages were checked
   */
  dropDenied(from: number, isDenied: (topic: Topic) => boolean, sender: OutboxSender | undefined): number | undefined {
    const { store } = this.context
    let seq = Math.max(from, this.head + (sender ? this.cursor : 0))
    for (let count = 0, bytes = 0; seq < this.next; seq = Math.max(seq + 1, this.head)) {
      const entry = this.entryOf(seq)
      if ((entry & stateBits) === gone || (entry & stateBits) === released) continue
      if (++count > dropStep.messages || bytes > dropStep.bytes) return seq
      const lsn = this.lsnOf(seq)
      const message = (lsn === 0 ? this.messageAt(seq) : store.readNow(lsn, this.owner.number, seq))?.message
      bytes += message?.bytes ?? 0
      if (message === undefined || !isDenied(message.topic)) continue
      if ((entry & (stateBits | qos2)) !== (sent | qos2)) this.drop(seq, 'not-allowed')
      else {
        // As in `#withhold`. Without a sender, `resume` sends the PUBREL.
        ;(this.withheld ??= new Set()).add(seq)
        this.pubrec(packetIdOf(seq), 0)
        sender?.pubrel(packetIdOf(seq))
      }
    }
    return undefined
  }

  /**
   * Frees the older half of the packet ids, whose answers the client seems to have forgotten.
   *
   *   QoS 1, kept for the session or a shared subscription   moves to the end of the queue
   *   QoS 1, not kept, or QoS 2 without PUBCOMP              is complete
   *   QoS 2 without PUBREC                                   gets PUBREL, so that the client forgets the id
   *
   * @returns how many messages there were, and how many ids the client may still count as in use. Undefined: a persistent
   *   session lacks a PUBREC, and only a new connection can repeat that message without a duplicate
   */
  freePacketIds(sender: OutboxSender): { readonly messages: number; readonly ids: number } | undefined {
    let messages = 0
    let ids = 0
    for (let seq = this.head, end = seq + maxSpan / 2; seq < end; seq = Math.max(seq + 1, this.head)) {
      const offset = seq - this.head
      const entry = this.entry(offset)
      // Queues, streams and commands have deadlines of their own.
      if ((entry & stateBits) === gone || this.lent?.isLent(packetIdOf(seq)) === true) continue
      messages++
      if ((entry & (stateBits | qos2)) === (sent | qos2)) {
        if (this.keepUntilAcked) return undefined
        this.pubrec(packetIdOf(seq), 0)
        sender.pubrel(packetIdOf(seq))
        continue
      }
      ids++
      if ((entry & stateBits) === sent && this.#queueAgain(offset)) this.settle(offset)
      else this.complete(offset, 0)
    }
    return { messages, ids }
  }

  /** Adds a QoS 1 message to the end of the queue, above its limits. False: the message was not kept. */
  #queueAgain(offset: number): boolean {
    const { store } = this.context
    const { number } = this.owner
    const slot = this.slot(offset)
    const flags = this.entries[slot]! & Entry.flagBits
    const lsn = this.page.lsn(slot)
    const copy = lsn === 0 ? undefined : store.readNow(lsn, number, this.head + offset)
    const message = copy?.message ?? this.messageIn(slot)
    if (message === undefined) return false
    const options = copy ?? this.optionsIn(slot)!
    if (copy !== undefined) message.persistent = true
    const result = this.enqueue(message, 1, (flags & retainBit) !== 0, options, (flags & sharedBit) !== 0, false)
    if (result !== PushResult.needsRecord) return true
    store.recipient(message, number, this.newestSeq, flags, options.subscriptionIds, options.shared)
    store.endMessage(message)
    return true
  }

  /**
   * QoS 2 messages are always stored when the session is: after a crash, a packet id that the client may know must not
   * name another message.
   */
  #isStored(qos: number, isPersistent: boolean): boolean {
    return this.keepUntilAcked && (isPersistent || (qos === 2 && this.owner.number !== 0))
  }

  /**
   * The backlog of a shared subscription stays on disk in a clean session too. After a crash, that session ends and passes it to
   * the other members, which is not allowed for QoS 2 [MQTT-4.8.2-5].
   */
  #staysStored({ origin, persistent }: Message, qos: number): boolean {
    if (!origin.isBacklog || !persistent || qos !== 1) return false
    return this.owner.persistent === false && this.owner.number !== 0 && !this.context.store.full
  }

  get #canStore(): boolean {
    return this.keepUntilAcked && this.context.store.hasDisk
  }

  /**
   * Handles a message that the client may no longer receive. If it is a QoS 2 message that was sent, the client may
   * have received it, and would take the next message with this packet id for a duplicate. So the id is released with
   * PUBREL, as after a PUBREC (MQTT 5.0, 4.3.3).
   */
  #withhold(slot: number, offset: number, message: Message, sender: OutboxSender): void {
    const entry = this.entries[slot]!
    if ((entry & (stateBits | qos2)) !== (sent | qos2)) return this.lose('not-allowed', slot, offset, message)
    const seq = this.head + offset
    ;(this.withheld ??= new Set()).add(seq)
    this.entries[slot] = (entry & ~stateBits) | released
    this.unackedCount++
    if (this.page.lsn(slot) !== 0) this.context.store.pubrec(this.owner.number, seq)
    else this.releaseMessage(slot)
    sender.pubrel(packetIdOf(seq))
  }
}
