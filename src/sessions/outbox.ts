import type { Message } from '../mqtt/message.ts'
import { Entry, type Lsn, type QueueView } from '../store/port.ts'
import { dropSeconds } from '../store/store-time.ts'
import type { MessageLoss } from './ledger.ts'
import {
  type DeliveryOptions,
  type MoveMessage,
  type OutboxContext,
  type OutboxOwner,
  type OutboxSender,
} from './outbox-context.ts'
import { packetIdOf, packetIdCount, Ring } from './ring.ts'

/**
 * Result of `push`, unless it is the sequence number (0 or above) of a message to be stored. `kept`: sent or queued
 * without the store. `refused`: lost. `waits`: cannot be sent at once.
 */
export const PushResult = { kept: -1, refused: -2, waits: -3 } as const

const { stateBits, gone, waiting, sent, released, qos2, retain: retainBit, shared: sharedBit } = Entry
const { bytesShift } = Entry

function flagsOf(qos: 1 | 2, retain: boolean, keep: boolean): number {
  return (qos === 2 ? qos2 : 0) | (retain ? retainBit : 0) | (keep ? sharedBit : 0)
}

/**
 * Most entries that can hold a packet id at the same time. One less than there are ids, so that no id is used twice.
 */
const maxSpan = packetIdCount - 1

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
 * An entry's state:  waiting ──PUBLISH──▶ sent ──PUBACK──▶ gone
 *                                          └────PUBREC──▶ released ──PUBCOMP──▶ gone
 *
 * As packet ids follow from sequence numbers, an acknowledgement finds its entry without a table, and sending a message
 * writes nothing to the store.
 */
export class Outbox extends Ring {
  /**
   * Keep messages until they are acknowledged, to send them again on the next connection. True for persistent sessions.
   */
  keepUntilAcked = false
  /** Entries in the state `waiting`. */
  #waiting = 0
  /** Offset of the next entry to send; those before it need not be sent. Invariant: 0 <= cursor <= length. */
  #cursor = 0
  /** Entries sent or released on this connection. PUBLISH waits while `unacked >= window`. */
  #unacked = 0
  /** The smaller of the client's receive maximum and our own limit. */
  window = 0
  /** Lower bound for the expiry of all entries, in seconds of the store's clock; 0: none expires. */
  nextExpiry = 0
  /**
   * Entries before this number were restored from the store, or may have been sent by the node that handed over the
   * session.
   */
  #recoveredTo = 0
  /** Entries before this number were not counted for their topic. */
  #uncountedTo = 0
  /** Entries before this number may have been sent on an earlier connection, so DUP is set for them. */
  #sentTo = 0
  /**
   * QoS 2 messages that the client may have received but may not be sent again. Only their packet ids are still in use.
   */
  #withheld: Set<number> | undefined = undefined
  /**
   * `pump` has stopped at a message that is not durable yet. The caller resets it and calls again when more is durable.
   */
  waitsForStore = false
  readonly #owner: OutboxOwner

  constructor(owner: OutboxOwner, context: OutboxContext) {
    super(context)
    this.#owner = owner
  }

  /**
   * Restores a queue that the store has read.
   * @param window how many of the first messages may be in flight
   * @param sentTo messages from this number on were never sent
   */
  restore(queue: QueueView, window: number, sentTo = queue.next): void {
    const { head, next } = queue
    this.startAt(head, next - head)
    this.#recoveredTo = this.#uncountedTo = next
    this.#sentTo = sentTo
    let maybeSent = window
    for (let seq = head; seq < next; seq++) {
      const entry = queue.entryOf(seq)
      const state = entry & stateBits
      if (state === gone) continue
      const slot = this.#restoreEntry(queue, seq, entry)
      if (state === released) {
        // When the disk is full, clients are accepted before `sentTo` is written.
        if (seq >= this.#sentTo) this.#sentTo = seq + 1
        continue
      }
      // A QoS 2 message that may have been sent must be completed, even if it has expired [MQTT-4.3.3-7].
      const mustComplete = maybeSent-- > 0 && seq < sentTo && (entry & qos2) !== 0
      this.entries[slot] = (this.entries[slot]! & ~stateBits) | (mustComplete ? sent : waiting)
      if (!mustComplete) this.#waiting++
      const expiry = queue.expiryOf(seq)
      if (expiry !== 0) this.#updateNextExpiry(expiry)
    }
    this.#trim()
  }

  #restoreEntry(queue: QueueView, seq: number, entry: number): number {
    const slot = this.slot(seq - this.head)
    const expiry = queue.expiryOf(seq)
    this.page.setLsn(slot, queue.lsnOf(seq))
    if (expiry !== 0) this.page.setExpiry(slot, expiry)
    this.entries[slot] = entry
    this.addBytes(slot, entry >>> bytesShift)
    return slot
  }

  get recoveredTo(): number {
    return this.#recoveredTo
  }

  /** Messages from this number on were never sent. */
  get sentTo(): number {
    return Math.max(this.#sentTo, this.head + this.#cursor)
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
    this.#sentTo = Math.max(this.#sentTo, (entry & stateBits) === waiting ? maybeSentTo : seq + 1)
    if (this.length === 0) this.startAt(seq, 0)
    while (this.next < seq) this.append(gone)
    this.#uncountedTo = seq + 1
    const slot = this.append(entry & (Entry.flagBits | stateBits))
    if (stored) this.setStored(slot, message)
    else if ((entry & stateBits) !== released) this.setInMemory(slot, message, options)
    if ((entry & stateBits) !== waiting) return
    if (message.expiresAtMs !== Infinity) this.#setExpiry(slot, message.expiresAtMs)
    this.#waiting++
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
      if ((entry & stateBits) === waiting) this.#waiting--
      this.#freeEntry(slot, offset)
    }
    this.end(move)
  }

  /** Messages that have not been sent yet. */
  get waiting(): number {
    return this.#waiting
  }

  /** Whether there are messages to send, or to send again. */
  get hasUnsent(): boolean {
    return this.#cursor < this.length
  }

  /** Messages sent and not acknowledged on this connection. */
  get unacked(): number {
    return this.#unacked
  }

  /** Whether there is no room for another waiting message. */
  get full(): boolean {
    const { limits } = this.context
    return this.#waiting >= limits.queueMessages || this.bytes >= limits.queueBytes || this.share?.isFull === true
  }

  /** The limit that has been reached, when the queue is full. */
  get limitReached(): 'queueMessages' | 'queueBytes' | 'queueBytesTotal' {
    if (this.share?.isFull === true) return 'queueBytesTotal'
    return this.bytes >= this.context.limits.queueBytes ? 'queueBytes' : 'queueMessages'
  }

  /** Whether the queue is at most half full, so that paused publishers can continue. */
  get halfEmpty(): boolean {
    const { limits } = this.context
    return this.#waiting * 2 <= limits.queueMessages && this.bytes * 2 <= limits.queueBytes
  }

  /**
   * Sends a message, or queues it if others are before it or the window is full. A full queue drops a message according
   * to the overflow policy, and counts the loss.
   * @param keep keep it until it is acknowledged, even if the session is not persistent
   * @returns its sequence number when the store must be told, else a `PushResult`
   */
  push(
    message: Message,
    qos: 1 | 2,
    retain: boolean,
    options: DeliveryOptions,
    keep: boolean,
    sender: OutboxSender | undefined,
    full = this.full,
  ): number {
    const result = this.sendNow(message, qos, retain, options, keep, sender)
    return result === PushResult.waits ? this.enqueue(message, qos, retain, options, keep, full) : result
  }

  /** First part of `push`: sends the message if nothing is before it and the window is open. */
  sendNow(
    message: Message,
    qos: 1 | 2,
    retain: boolean,
    options: DeliveryOptions,
    keep: boolean,
    sender: OutboxSender | undefined,
  ): number {
    const stored = this.keepUntilAcked && this.#isStored(message, qos)
    if (
      sender === undefined ||
      this.#cursor !== this.length ||
      this.#unacked >= this.window ||
      this.length >= maxSpan ||
      sender.congested ||
      // A QoS 2 message must be durable before it is sent, or a crash could lead to a duplicate.
      (stored && qos === 2)
    )
      return PushResult.waits
    const seq = this.next
    if (!sender.send(message, qos, retain, false, packetIdOf(seq), options.subscriptionIds)) {
      this.context.ledger.lose('too-large', this.#owner, message)
      return PushResult.refused
    }
    const slot = this.append(flagsOf(qos, retain, keep) | sent)
    if (stored) this.setStored(slot, message)
    else if (keep || this.keepUntilAcked) this.setInMemory(slot, message, options)
    this.#cursor++
    this.#unacked++
    return stored ? seq : PushResult.kept
  }

  /** Second part of `push`: queues the message. @param full there is no room for it */
  enqueue(
    message: Message,
    qos: 1 | 2,
    retain: boolean,
    options: DeliveryOptions,
    keep: boolean,
    full: boolean,
  ): number {
    if (full && this.share?.isFull === true) this.share.quota.countRefusal(this.share.owner)
    if (full && !this.#makeRoom()) {
      this.context.ledger.lose('queue-full', this.#owner, message)
      return PushResult.refused
    }
    const seq = this.next
    const slot = this.append(flagsOf(qos, retain, keep) | waiting)
    const stored = this.keepUntilAcked && this.#isStored(message, qos)
    if (stored) this.setStored(slot, message)
    else this.setInMemory(slot, message, options)
    if (message.expiresAtMs !== Infinity) this.#setExpiry(slot, message.expiresAtMs)
    this.#waiting++
    return stored ? seq : PushResult.kept
  }

  /** Reads the memory that `push` will need. The result keeps V8 from removing the reads as dead code. */
  prefetch(): number {
    const slot = this.slot(this.length)
    return this.#waiting + (this.entries[slot] ?? 0) + (this.page.lsn(slot) > 0 ? 1 : 0)
  }

  /** Starts on a new connection. All unacknowledged messages are sent again in order, before new ones [MQTT-4.4.0-1]. */
  resume(window: number, sender: OutboxSender): void {
    this.window = window
    this.#sentTo = this.sentTo
    this.#cursor = 0
    this.#unacked = 0
    // PUBREL is sent at once: only PUBLISH counts against the receive maximum [MQTT-3.3.4-10].
    for (let offset = 0; offset < this.length && offset < maxSpan; offset++) {
      const state = this.state(offset)
      if (state === waiting && this.head + offset >= this.#sentTo) break
      if (state !== released) continue
      sender.pubrel(packetIdOf(this.head + offset))
      this.#unacked++
    }
  }

  /**
   * Sends as many messages as the window and the socket allow.
   * @returns the lsn of the next message when it must be read from the disk first; else 0
   */
  pump(sender: OutboxSender, nowMs: number): Lsn {
    const { store } = this.context
    const { rights } = this.#owner
    let missing: Lsn = 0
    while (this.#cursor < this.length && this.#unacked < this.window && this.#cursor < maxSpan && !sender.congested) {
      const offset = this.#cursor
      const slot = this.slot(offset)
      const entry = this.entries[slot]!
      const state = entry & stateBits
      if (state === gone || state === released) {
        this.#cursor++
        continue
      }
      const lsn = this.page.lsn(slot)
      // A QoS 2 message must be durable before it is sent.
      if (lsn !== 0 && (entry & qos2) !== 0 && lsn >= store.durable) {
        this.waitsForStore = true
        break
      }
      const copy = lsn === 0 ? undefined : store.read(lsn, this.#owner.number, this.head + offset)
      if (lsn !== 0 && copy === undefined) {
        missing = lsn
        break
      }
      const message = copy?.message ?? this.messageIn(slot)!
      const { subscriptionIds, shared } = copy ?? this.optionsIn(slot)!
      this.#cursor++
      // A message that has been sent must be completed, even if it has expired [MQTT-4.3.3-7].
      if (state === waiting) {
        this.#waiting--
        if (message.expiresAtMs <= nowMs) {
          this.#lose('expired', slot, offset, message)
          continue
        }
      }
      // The rights may have changed since the message was queued or first sent.
      if (rights !== undefined && !rights.receives(message.topic)) {
        this.#withhold(slot, offset, message, sender)
        continue
      }
      const seq = this.head + offset
      const dup = state === sent || seq < this.#sentTo
      const qos = entry & qos2 ? 2 : 1
      if (!sender.send(message, qos, (entry & retainBit) !== 0, dup, packetIdOf(seq), subscriptionIds, shared)) {
        this.#lose('too-large', slot, offset, message)
        continue
      }
      this.entries[slot] = (entry & ~stateBits) | sent
      this.#unacked++
      if (!this.keepUntilAcked && !(entry & sharedBit)) this.releaseMessage(slot)
    }
    this.#trim()
    return missing
  }

  /** Whether the copy at `lsn` can be read. Also true when it is no longer the next message. */
  readable(lsn: Lsn): boolean {
    const { store } = this.context
    const seq = this.head + this.#cursor
    if (this.#cursor >= this.length || this.lsnOf(seq) !== lsn) return true
    const { number } = this.#owner
    return (store.read(lsn, number, seq) ?? store.readNow(lsn, number, seq)) !== undefined
  }

  /** Drops the next message, as its copy at `lsn` is damaged. */
  dropDamaged(lsn: Lsn): void {
    const offset = this.#cursor
    if (offset >= this.length || this.lsnOf(this.head + offset) !== lsn || this.state(offset) === gone) return
    if (this.state(offset) === waiting) this.#waiting--
    this.#lose('damaged', this.slot(offset), offset, undefined)
    this.#trim()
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
    this.#trim()
  }

  /** Whether the packet id is in use for a message to the client. */
  isInFlight(packetId: number): boolean {
    const offset = this.offsetOfPacketId(packetId)
    return offset >= 0 && (this.state(offset) === sent || this.state(offset) === released)
  }

  /** Handles PUBACK. False when no QoS 1 message with this id is in flight. */
  puback(packetId: number, reason: number): boolean {
    const offset = this.offsetOfPacketId(packetId)
    if (offset < 0 || (this.entry(offset) & (stateBits | qos2)) !== sent) return false
    this.#complete(offset, reason)
    return true
  }

  /**
   * Handles PUBREC. A reason code of 0x80 or above completes the message.
   * @returns the lsn that must be durable before PUBREL is sent; -1 when the id is unknown
   */
  pubrec(packetId: number, reason: number): Lsn {
    const offset = this.offsetOfPacketId(packetId)
    if (offset < 0 || !(this.entry(offset) & qos2)) return -1
    const state = this.state(offset)
    if (state === released) return 0
    if (state !== sent) return -1
    if (reason >= 0x80) {
      this.#complete(offset, reason)
      return 0
    }
    const slot = this.slot(offset)
    const stored = this.page.lsn(slot) !== 0
    this.entries[slot] = (this.entries[slot]! & ~stateBits) | released
    // It was sent on an earlier connection, and not again on this one.
    if (offset >= this.#cursor) this.#unacked++
    if (stored) return this.context.store.pubrec(this.#owner.number, this.head + offset)
    this.releaseMessage(slot)
    return 0
  }

  pubcomp(packetId: number): boolean {
    const offset = this.offsetOfPacketId(packetId)
    if (offset < 0 || this.state(offset) !== released) return false
    this.#complete(offset, 0)
    return true
  }

  /** Completes all messages up to `seq`, of either QoS. For nodes, which acknowledge messages in order. */
  acknowledgeUpTo(seq: number): void {
    while (this.length > 0 && this.head <= seq) {
      if (this.state(0) === waiting) this.#waiting--
      this.#complete(0, 0)
    }
  }

  /** Drops message `seq`, whether it was sent or not. */
  drop(seq: number, loss: MessageLoss): void {
    const offset = seq - this.head
    if (offset < 0 || offset >= this.length || this.state(offset) === gone) return
    if (this.state(offset) === waiting) this.#waiting--
    else if (offset < this.#cursor) this.#unacked--
    const slot = this.slot(offset)
    this.#lose(loss, slot, offset, this.messageIn(slot))
    this.#trim()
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
      const copy = mustRead ? store.readNow(lsn, this.#owner.number, this.head + offset) : undefined
      const message = copy?.message ?? this.messageIn(slot)
      if (lsn !== 0) store.settled(this.#owner.number, this.head, this.head + offset, lsn)
      const options = this.optionsIn(slot)
      if (message && movable && move(message, options, copy?.shared ?? options?.shared)) continue
      this.#countLoss('session-ended', offset, message)
    }
    this.#withheld = undefined
    this.clear()
    this.#cursor = this.#unacked = this.#waiting = 0
  }

  /**
   * QoS 2 messages are always stored when the session is: after a crash, a packet id that the client may know must not
   * name another message.
   */
  #isStored(message: Message, qos: 1 | 2): boolean {
    return message.persistent || (qos === 2 && this.#owner.number !== 0)
  }

  #complete(offset: number, reason: number): void {
    const slot = this.slot(offset)
    const { ledger } = this.context
    const seq = this.head + offset
    if (this.#withheld?.delete(seq)) this.#countLoss('not-allowed', offset, undefined)
    else if (reason < 0x80) ledger.delivered++
    else this.#countLoss('refused-by-client', offset, this.messageIn(slot))
    if (offset < this.#cursor || this.state(offset) === released) this.#unacked--
    const lsn = this.page.lsn(slot)
    this.releaseMessage(slot)
    this.entries[slot] = gone
    this.#trim()
    if (lsn !== 0) this.context.store.settled(this.#owner.number, this.head, seq, lsn)
  }

  /**
   * Handles a message that the client may no longer receive. If it is a QoS 2 message that was sent, the client may
   * have received it, and would take the next message with this packet id for a duplicate. So the id is released with
   * PUBREL, as after a PUBREC (MQTT 5.0, 4.3.3).
   */
  #withhold(slot: number, offset: number, message: Message, sender: OutboxSender): void {
    const entry = this.entries[slot]!
    if ((entry & (stateBits | qos2)) !== (sent | qos2)) return this.#lose('not-allowed', slot, offset, message)
    const seq = this.head + offset
    ;(this.#withheld ??= new Set()).add(seq)
    this.entries[slot] = (entry & ~stateBits) | released
    this.#unacked++
    if (this.page.lsn(slot) !== 0) this.context.store.pubrec(this.#owner.number, seq)
    else this.releaseMessage(slot)
    sender.pubrel(packetIdOf(seq))
  }

  /** Drops the oldest waiting message, if the overflow policy allows that. */
  #makeRoom(): boolean {
    if (this.context.limits.overflow !== 'drop-oldest') return false
    for (let offset = this.#cursor; offset < this.length; offset++) {
      if (this.state(offset) !== waiting) continue
      this.#dropWaiting('queue-full', this.slot(offset), offset)
      this.#trim()
      return true
    }
    return false
  }

  #dropWaiting(loss: MessageLoss, slot: number, offset: number): void {
    const { store } = this.context
    this.#waiting--
    const lsn = this.page.lsn(slot)
    // Losses are reported with the messages that are in memory: a read from the disk would cost too much.
    const message =
      this.messageIn(slot) ?? (lsn === 0 ? undefined : store.read(lsn, this.#owner.number, this.head + offset)?.message)
    this.#lose(loss, slot, offset, message)
  }

  #lose(loss: MessageLoss, slot: number, offset: number, message: Message | undefined): void {
    this.#countLoss(loss, offset, message)
    this.#freeEntry(slot, offset)
  }

  #countLoss(loss: MessageLoss, offset: number, known: Message | undefined): void {
    const { ledger, store, readsLost } = this.context
    const lsn = known === undefined && readsLost ? this.lsnOf(this.head + offset) : 0
    const message = lsn === 0 ? known : store.readNow(lsn, this.#owner.number, this.head + offset)?.message
    // The topic was not known when the message was read from the store or came from another node.
    if (message !== undefined && this.head + offset < this.#uncountedTo) ledger.topics.of(message.topic).copies++
    ledger.lose(loss, this.#owner, message)
  }

  /** Marks an entry as completed. The caller then calls `#trim`. */
  #freeEntry(slot: number, offset: number): void {
    const lsn = this.page.lsn(slot)
    this.releaseMessage(slot)
    this.entries[slot] = gone
    if (lsn !== 0) this.context.store.settled(this.#owner.number, this.head, this.head + offset, lsn)
  }

  #setExpiry(slot: number, atMs: number): void {
    const atSeconds = dropSeconds(atMs + this.context.store.offsetMs)
    if (atSeconds === 0) return
    this.page.setExpiry(slot, atSeconds)
    this.#updateNextExpiry(atSeconds)
  }

  #updateNextExpiry(atSeconds: number): void {
    if (this.nextExpiry === 0 || atSeconds < this.nextExpiry) this.nextExpiry = atSeconds
  }

  /** Removes completed entries from the head. */
  #trim(): void {
    const steps = this.removeCompleted()
    this.#cursor = this.#cursor > steps ? this.#cursor - steps : 0
  }
}
