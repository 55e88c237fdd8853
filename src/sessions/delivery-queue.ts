import type { Message } from '../base/message/message.ts'
import { assert } from '../base/message/reason.ts'
import { Entry, type Lsn, type QueueView } from '../store/port.ts'
import { dropSeconds } from '../store/store-time.ts'
import type { MessageLoss } from './ledger.ts'
import type { DeliveryOptions, MoveMessage, OutboxContext, OutboxOwner } from './outbox-context.ts'
import {
  automatic,
  longQueueMessages,
  memoryEntryBytes,
  memoryLimits,
  type QueueLimit,
  smallQueueBytes,
} from './queue-limits.ts'
import { Ring } from './ring.ts'
import type { LentIds } from './lent-ids.ts'
import { canSleep, type QueueMarks, type SleepingQueue } from './sleeping-queue.ts'

const { stateBits, gone, waiting, sent, released, qos2, shared: sharedBit, bytesShift } = Entry

/**
 * The QoS 1 and 2 messages of one session, in order. Messages in the store are read again when they are sent, so only
 * their lsn is in memory.
 *
 *      head                  cursor               next
 *   ───┬─────────────────────┬────────────────────┬───     entry: 4 bytes of `Entry` bits, and 8 bytes
 *      │ sent on this        │ waiting, or sent   │        for the lsn or the message itself
 *      │ connection          │ on an earlier one  │
 *   ───┴─────────────────────┴────────────────────┴───     packet id = 1 + seq % 65535
 *
 * This class restores, imports, limits, expires and drops the messages. Its subclasses `InFlightQueue` and `Outbox` send them.
 */
export abstract class DeliveryQueue extends Ring {
  /** Entries in the state `waiting`. */
  protected waitingCount = 0
  /** Offset of the next entry to send; those before it need not be sent. Invariant: 0 <= cursor <= length. */
  protected cursor = 0
  /** Entries sent or released on this connection. PUBLISH waits while `unacked >= window`. */
  protected unackedCount = 0
  lent: LentIds | undefined = undefined
  /** Code that keeps this object beyond the current turn sets it, so that its session does not replace it with a `SleepingQueue`. */
  staysAwake = false
  /** Lower bound for the expiry of all entries, in seconds of the store's clock; 0: none expires. */
  nextExpiry = 0
  /**
   * Entries before this number were restored from the store, or may have been sent by the node that handed over the
   * session.
   */
  #recoveredTo = 0
  /** No entry before this number waits. */
  #droppedTo = 0
  /** Entries before this number were not counted for their topic. */
  protected uncountedTo = 0
  /** Entries before this number may have been sent on an earlier connection, so DUP is set for them. */
  protected maybeSentTo = 0
  /**
   * QoS 2 messages that the client may have received but may not be sent again. Only their packet ids are still in use.
   */
  protected withheld: Set<number> | undefined = undefined
  protected readonly owner: OutboxOwner

  constructor(owner: OutboxOwner, context: OutboxContext) {
    super(context)
    this.owner = owner
  }

  /**
   * Restores a queue that the store has read.
   * @param window how many of the first messages may be in flight
   * @param sentTo messages from this number on were never sent
   */
  restore(queue: QueueView, window: number, sentTo = queue.next): void {
    assert(this.length === 0, 'a queue with messages is restored')
    const { head, next } = queue
    this.startAt(head, next - head)
    this.#recoveredTo = this.uncountedTo = next
    this.maybeSentTo = sentTo
    let maybeSent = window
    for (let seq = head; seq < next; seq++) {
      const entry = queue.entryOf(seq)
      const state = entry & stateBits
      if (state === gone) continue
      const slot = this.restoreEntry(queue, seq, entry)
      if (state === released) {
        // When the disk is full, clients are accepted before `sentTo` is written.
        if (seq >= this.maybeSentTo) this.maybeSentTo = seq + 1
        continue
      }
      // A QoS 2 message that may have been sent must be completed, even if it has expired [MQTT-4.3.3-7].
      const mustComplete = maybeSent-- > 0 && seq < sentTo && (entry & qos2) !== 0
      this.entries[slot] = (this.entries[slot]! & ~stateBits) | (mustComplete ? sent : waiting)
      if (!mustComplete) this.waitingCount++
      const expiry = queue.expiryOf(seq)
      if (expiry !== 0) this.#updateNextExpiry(expiry)
    }
    this.trim()
  }

  /** Continues a sleeping queue. */
  wake(queue: SleepingQueue): void {
    this.restore(queue, 0, queue.sentTo)
    this.#recoveredTo = queue.recoveredTo
    this.uncountedTo = queue.uncountedTo
  }

  /** Undefined: a `SleepingQueue` cannot represent it. */
  get sleepMarks(): QueueMarks | undefined {
    if (this.staysAwake || this.lent !== undefined || this.memoryMessages > 0 || !canSleep(this)) return undefined
    if (this.waitingCount !== this.pending) return undefined
    return { sentTo: this.sentTo, recoveredTo: this.#recoveredTo, uncountedTo: this.uncountedTo }
  }

  override get pending(): number {
    return super.pending + (this.lent?.aside.size ?? 0)
  }

  get recoveredTo(): number {
    return this.#recoveredTo
  }

  /** Messages from this number on were never sent. */
  get sentTo(): number {
    return Math.max(this.maybeSentTo, this.head + this.cursor)
  }

  /**
   * Adds a message of a queue that another node hands over, under the same sequence number. Messages come in order.
   * @param entry `Entry` bits: state and flags
   * @param stored the message is in the record that is being written
   */
  importMessage(
    seq: number,
    entry: number,
    message: Message,
    options: DeliveryOptions,
    stored: boolean,
    maybeSentTo: number,
  ): void {
    this.#recoveredTo = maybeSentTo
    // The record does not contain the entry's state.
    this.maybeSentTo = Math.max(this.maybeSentTo, (entry & stateBits) === waiting ? maybeSentTo : seq + 1)
    if (this.length === 0) this.startAt(seq, 0)
    while (this.next < seq) this.append(gone)
    this.uncountedTo = seq + 1
    const slot = this.append(entry & (Entry.flagBits | stateBits))
    if (stored) this.setStored(slot, message)
    else if ((entry & stateBits) !== released) this.setInMemory(slot, message, options)
    if ((entry & stateBits) !== waiting) return
    if (message.expiresAtMs !== Infinity) this.setExpiry(slot, message.expiresAtMs)
    this.waitingCount++
  }

  /**
   * Removes all messages, as another node has taken over the session. Messages of shared subscriptions from number
   * `from` on were not handed over: they are given to `move`, as in `end`.
   */
  handOver(from: number, move: MoveMessage): void {
    const { ledger } = this.context
    for (let offset = 0; offset < this.length; offset++) {
      const slot = this.slot(offset)
      const entry = this.entries[slot]!
      const staysHere = this.head + offset >= from && (entry & sharedBit) !== 0
      if ((entry & stateBits) === gone || staysHere) continue
      // The other node counts this copy from now on.
      ledger.copies--
      if ((entry & stateBits) === waiting) this.waitingCount--
      this.freeEntry(slot, offset)
    }
    this.end(move)
  }

  /** Messages that have not been sent yet. */
  get waiting(): number {
    return this.waitingCount
  }

  /** Whether there are messages to send, or to send again. */
  get hasUnsent(): boolean {
    return this.cursor < this.length
  }

  /** The lsn of the next message to send; 0: there is none, or it is only in memory. */
  get unsentLsn(): Lsn {
    return this.hasUnsent ? this.lsnOf(this.head + this.cursor) : 0
  }

  /** The size of the next message to send, which must exist. */
  get nextBytes(): number {
    return this.entry(this.cursor) >>> bytesShift
  }

  /** Messages sent and not acknowledged on this connection. */
  get unacked(): number {
    return this.unackedCount
  }

  /** The limit that another waiting message would exceed. @param isStored the message would be on disk */
  limitFor(isStored: boolean): QueueLimit | undefined {
    const share = this.shares?.exhausted(this, isStored)
    return share === undefined ? this.#ownLimit(isStored) : this.shares!.limitOf(share)
  }

  /** See `QueueShares.isMemoryOverrun`. */
  get isMemoryOverrun(): boolean {
    return this.shares?.isMemoryOverrun === true
  }

  #ownLimit(isStored: boolean): QueueLimit | undefined {
    const { queueMessages, queueBytes } = this.context.limits
    if (this.bytes >= queueBytes) return 'queueBytes'
    if (this.waitingCount >= queueMessages) return 'queueMessages'
    return !isStored && this.#fillsMemory(1) ? 'queueBytes' : undefined
  }

  /** Whether the messages in memory have reached this part of the automatic `queueBytes`. */
  #fillsMemory(part: number): boolean {
    const bytes = this.bytes - this.storedBytes + this.memoryMessages * memoryEntryBytes
    return this.context.limits.queueBytes === automatic && bytes >= memoryLimits.queueBytes * part
  }

  /** Whether the waiting messages in memory have reached this part of `longQueueMessages`. */
  protected isLong(part: number): boolean {
    const messages = Math.min(this.waitingCount, this.memoryMessages)
    return messages >= longQueueMessages * part && this.context.limits.queueMessages === automatic
  }

  /** Whether the queue is at most half full, so that paused publishers can continue. */
  get halfEmpty(): boolean {
    const { limits } = this.context
    if (this.waitingCount * 2 > limits.queueMessages || this.bytes * 2 > limits.queueBytes) return false
    // A short queue cannot free space in a share that others have used up.
    const isShort = this.waitingCount * 2 < longQueueMessages && this.bytes * 2 < smallQueueBytes
    return isShort || (!this.#fillsMemory(0.5) && !this.isLong(0.5) && this.shares?.exhausted(this, true) === undefined)
  }

  /** Whether the copy at `lsn` can be read. Also true when it is no longer the next message. */
  readable(lsn: Lsn): boolean {
    const { store } = this.context
    const seq = this.head + this.cursor
    if (this.cursor >= this.length || this.lsnOf(seq) !== lsn) return true
    const { number } = this.owner
    return (store.read(lsn, number, seq) ?? store.readNow(lsn, number, seq)) !== undefined
  }

  /** Drops the next message, as its copy at `lsn` is damaged. */
  dropDamaged(lsn: Lsn): void {
    const offset = this.cursor
    if (offset >= this.length || this.lsnOf(this.head + offset) !== lsn || this.state(offset) === gone) return
    if (this.state(offset) === waiting) this.waitingCount--
    this.lose('damaged', this.slot(offset), offset, undefined)
    this.trim()
  }

  /**
   * Drops waiting messages that have expired by `nowSeconds` of the store's clock, and sets `nextExpiry`. This visits
   * every entry, so call it only when `nextExpiry` has come.
   */
  dropExpired(nowSeconds: number): void {
    this.nextExpiry = 0
    for (let offset = 0; offset < this.length; offset++) {
      const slot = this.slot(offset)
      const expiry = this.page.expiry(slot)
      if (expiry === 0 || this.state(offset) !== waiting) continue
      if (expiry > nowSeconds) this.#updateNextExpiry(expiry)
      else this.#dropWaiting('expired', slot, offset)
    }
    this.trim()
  }

  /** Drops message `seq`, whether it was sent or not. */
  drop(seq: number, loss: MessageLoss): void {
    const offset = seq - this.head
    if (offset < 0 || offset >= this.length || this.state(offset) === gone) return
    this.countLoss(loss, offset, this.messageIn(this.slot(offset)))
    this.#remove(offset)
  }

  /** Removes message `seq`, which another member of its shared subscription has got. That member counts the copy from now on. */
  takeOut(seq: number, { topic }: Message): void {
    const { ledger } = this.context
    ledger.copies--
    if (seq < this.uncountedTo) ledger.topics.of(topic).copies++
    this.#remove(seq - this.head)
  }

  #remove(offset: number): void {
    if (this.state(offset) === waiting) this.waitingCount--
    else if (offset < this.cursor) this.unackedCount--
    this.freeEntry(this.slot(offset), offset)
    this.trim()
  }

  /**
   * Ends the session. Messages that another client may still receive are given to `move`, with their options or the
   * name of their shared subscription. These are not QoS 2 messages that were sent [MQTT-4.8.2-5]. All others, and
   * those for which `move` returns false, are counted as lost.
   */
  end(move: MoveMessage): void {
    const { store } = this.context
    for (let offset = 0; offset < this.length; offset++) {
      const slot = this.slot(offset)
      const entry = this.entries[slot]!
      const state = entry & stateBits
      if (state === gone) continue
      const lsn = this.page.lsn(slot)
      const movable = state === waiting || (entry & (stateBits | qos2)) === sent
      const mustRead = lsn !== 0 && movable && (entry & sharedBit) !== 0
      const copy = mustRead ? store.readNow(lsn, this.owner.number, this.head + offset) : undefined
      const message = copy?.message ?? this.messageIn(slot)
      if (lsn !== 0) store.settled(this.owner.number, this.head, this.head + offset, lsn)
      const options = this.optionsIn(slot)
      if (message && movable && move(message, options, copy?.shared ?? options?.shared)) continue
      this.countLoss('session-ended', offset, message)
    }
    this.withheld = undefined
    this.clear()
    this.cursor = this.unackedCount = this.waitingCount = this.#droppedTo = 0
  }

  /** Throws unless the counters agree with the entries. It visits every entry, so it is for tests and simulations. */
  checkInvariants(): void {
    const counted = { waiting: 0, sent: this.lent?.aside.size ?? 0, released: 0, bytes: 0, storedBytes: 0 }
    assert(this.cursor >= 0 && this.cursor <= this.length, 'the cursor is outside its queue')
    assert(this.length === 0 || this.state(0) !== gone, 'a queue begins with a completed entry')
    for (let offset = 0; offset < this.length; offset++) {
      const state = this.state(offset)
      if (state === gone) continue
      counted.bytes += this.entry(offset) >>> bytesShift
      if (this.lsnOf(this.head + offset) !== 0) counted.storedBytes += this.entry(offset) >>> bytesShift
      if (state === released) counted.released++
      else if (state === sent && offset < this.cursor) counted.sent++
      if (state !== waiting) continue
      counted.waiting++
      const slot = this.slot(offset)
      const expiry = this.page.expiry(slot)
      assert(offset >= this.cursor, 'a waiting message was skipped')
      assert(this.page.lsn(slot) !== 0 || this.messageIn(slot) !== undefined, 'a waiting entry has no message')
      assert(expiry === 0 || (this.nextExpiry !== 0 && this.nextExpiry <= expiry), 'an expiry would be missed')
    }
    assert(counted.waiting === this.waitingCount, 'the count of waiting messages is wrong')
    assert(counted.bytes === this.bytes, 'the count of queued bytes is wrong')
    assert(counted.storedBytes === this.storedBytes, 'the count of stored bytes is wrong')
    // Released entries that were restored or imported count only from the next connection on.
    const { unackedCount } = this
    assert(
      unackedCount >= counted.sent && unackedCount <= counted.sent + counted.released,
      'the count of unacknowledged messages is wrong',
    )
  }

  /**
   * Drops the oldest waiting messages for a new one, if the overflow policy allows that.
   * @param isStored the new message will be on disk
   */
  protected dropOldestFor(bytes: number, isStored: boolean): boolean {
    if (this.context.limits.overflow !== 'drop-oldest') return false
    const { bytes: before, head } = this
    // Dropped entries stay in the ring while a message before them is in flight.
    let offset = Math.max(this.cursor, this.#droppedTo - head)
    for (; offset < this.length; offset++) {
      if (this.state(offset) !== waiting) continue
      const slot = this.slot(offset)
      // A message on disk frees no memory.
      if (!isStored && this.page.lsn(slot) !== 0 && !this.#countsAllMessages()) break
      this.#dropWaiting('queue-full', slot, offset)
      this.#droppedTo = head + offset + 1
      if (before - this.bytes >= bytes || this.limitFor(isStored) === undefined) break
    }
    this.trim()
    return this.bytes < before
  }

  /** Whether a limit is reached in which messages in memory and on disk count alike. */
  #countsAllMessages(): boolean {
    if (this.#ownLimit(true) !== undefined) return true
    const share = this.shares?.exhausted(this, false)
    return share !== undefined && this.shares!.countsSizes(share)
  }

  #dropWaiting(loss: MessageLoss, slot: number, offset: number): void {
    const { store } = this.context
    this.waitingCount--
    const lsn = this.page.lsn(slot)
    // Losses are reported with the messages that are in memory: a read from the disk would cost too much.
    const message =
      this.messageIn(slot) ?? (lsn === 0 ? undefined : store.read(lsn, this.owner.number, this.head + offset)?.message)
    this.lose(loss, slot, offset, message)
  }

  protected lose(loss: MessageLoss, slot: number, offset: number, message: Message | undefined): void {
    this.countLoss(loss, offset, message)
    this.freeEntry(slot, offset)
  }

  protected countLoss(loss: MessageLoss, offset: number, known: Message | undefined): void {
    const { ledger, store, readsLost } = this.context
    // A denied message can become a dead letter without a policy.
    const lsn = known === undefined && (readsLost || loss === 'not-allowed') ? this.lsnOf(this.head + offset) : 0
    const message = lsn === 0 ? known : store.readNow(lsn, this.owner.number, this.head + offset)?.message
    // The topic was not known when the message was read from the store or came from another node.
    if (message !== undefined && this.head + offset < this.uncountedTo) ledger.topics.of(message.topic).copies++
    ledger.lose(loss, this.owner, message)
  }

  /** Completes an entry. The caller then calls `#trim`. */
  protected freeEntry(slot: number, offset: number): void {
    const lsn = this.page.lsn(slot)
    this.releaseMessage(slot)
    this.entries[slot] = gone
    if (lsn !== 0) this.context.store.settled(this.owner.number, this.head, this.head + offset, lsn)
  }

  protected setExpiry(slot: number, atMs: number): void {
    const atSeconds = dropSeconds(atMs + this.context.store.offsetMs)
    if (atSeconds === 0) return
    this.page.setExpiry(slot, atSeconds)
    this.#updateNextExpiry(atSeconds)
  }

  #updateNextExpiry(atSeconds: number): void {
    if (this.nextExpiry === 0 || atSeconds < this.nextExpiry) this.nextExpiry = atSeconds
  }

  /** Removes completed entries from the head. */
  protected trim(): void {
    const steps = this.removeCompleted()
    this.cursor = this.cursor > steps ? this.cursor - steps : 0
  }
}
