import { assert } from '../base/message/reason.ts'
import { MiB } from '../base/util/units.ts'
import { Entry, type Lsn } from '../store/port.ts'
import { DeliveryQueue } from './delivery-queue.ts'
import type { OutboxSender } from './outbox-context.ts'
import type { QueueLimit } from './queue-limits.ts'
import { packetIdCount, packetIdOf } from './ring.ts'

const { stateBits, gone, waiting, sent, released, qos2 } = Entry

/**
 * Most entries that can hold a packet id at the same time. One less than there are ids, so that no id is used twice.
 */
export const maxSpan = packetIdCount - 1

/** With so much of a queue in memory, its client gets no more than the normal window. */
const maxGrownBytes = 4 * MiB

/**
 * The in-flight window of a `DeliveryQueue`, and the acknowledgements that free it. Its subclass `Outbox` sends the messages.
 *
 * An entry's state:  waiting ──PUBLISH──▶ sent ──PUBACK──▶ gone
 *                                          └────PUBREC──▶ released ──PUBCOMP──▶ gone
 *
 * As packet ids follow from sequence numbers, an acknowledgement finds its entry without a table.
 */
export abstract class InFlightQueue extends DeliveryQueue {
  /** Most messages in flight at present. */
  window = 0
  #normalWindow = 0
  pacedWindow = 0
  /** The smaller of `window` and the normal window. With fewer messages in flight, each message has room. */
  protected narrowWindow = 0
  /** The client has completed the message before this number, although older ones were in flight. */
  #passedTo = 0
  /** Messages in flight that are older than one that the client has completed. */
  skipped = 0

  /**
   * @param normal the smaller of the client's receive maximum and our own limit
   * @param paced what the pace of the client allows, which may be fewer or more
   */
  setWindow(normal: number, paced: number): void {
    this.#normalWindow = normal
    this.pacedWindow = paced
    // The client has read the skipped messages, so no PINGRESP waits behind them.
    this.window = Math.max(paced, Math.min(normal, paced + this.skipped))
    this.narrowWindow = Math.min(this.window, normal)
  }

  /** Whether the next message needs the packet id of a message that the client has skipped, or has got before it reconnected. */
  get isOutOfPacketIds(): boolean {
    if (this.cursor < maxSpan || this.lent?.isLent(packetIdOf(this.head)) === true) return false
    return this.head < this.#passedTo || this.head < this.maybeSentTo
  }

  /** Messages that wait only because of the client's pace do not take the place of new ones. */
  override limitFor(isStored: boolean): QueueLimit | undefined {
    const limit = super.limitFor(isStored)
    if (limit !== 'queueMessages' || this.owner.online !== true) return limit
    const heldBack = this.#normalWindow - Math.max(this.window, this.unackedCount)
    return this.waitingCount - heldBack < this.context.limits.queueMessages && heldBack > 0 ? undefined : limit
  }

  /** Whether the limits of queues leave room for more messages in flight than the normal window. */
  get hasRoomToGrow(): boolean {
    return (
      this.bytes - this.storedBytes < this.context.limits.queueBytes &&
      this.shares?.exhausted(this, false) === undefined
    )
  }

  /** Whether a message with QoS 1 must wait for an acknowledgement. */
  get isWindowFull(): boolean {
    return this.isWindowFullFor(1)
  }

  /** `unacked`, with a grown window scaled to the normal one, so that clients can be compared. */
  get scaledUnacked(): number {
    // Truncation keeps the result an integer for V8, and makes it 0 for a session that has no window yet.
    return ((this.unackedCount * this.narrowWindow) / this.window) | 0
  }

  /** Starts on a new connection. All unacknowledged messages are sent again in order, before new ones [MQTT-4.4.0-1]. */
  resume(window: number, sender: OutboxSender): void {
    this.#passedTo = this.skipped = 0
    this.setWindow(window, window)
    this.maybeSentTo = this.sentTo
    this.cursor = 0
    this.unackedCount = 0
    // PUBREL is sent at once: only PUBLISH counts against the receive maximum [MQTT-3.3.4-10].
    // A merge can place a message at any packet id, also beyond `maxSpan`.
    for (let offset = 0; offset < this.length && offset < packetIdCount; offset++) {
      const state = this.state(offset)
      if (state === waiting && this.head + offset >= this.maybeSentTo) break
      if (state !== released) continue
      sender.pubrel(packetIdOf(this.head + offset))
      this.unackedCount++
    }
  }

  /** Whether the packet id is in use for a message to the client. */
  isInFlight(packetId: number): boolean {
    if (this.lent?.aside.has(packetId) === true) return true
    const offset = this.offsetOfPacketId(packetId)
    return offset >= 0 && (this.state(offset) === sent || this.state(offset) === released)
  }

  awaitsReceipt(packetId: number): boolean {
    const offset = this.offsetOfPacketId(packetId)
    return offset >= 0 && this.state(offset) === sent
  }

  /** Handles PUBACK. False when no QoS 1 message with this id is in flight. */
  puback(packetId: number, reason: number): boolean {
    return (reason < 0x80 && this.#completeOldest(packetId, sent)) || this.#pubackAny(packetId, reason)
  }

  /** The usual case of PUBACK and PUBCOMP: the packet id is that of the oldest message, and nothing of that was kept. */
  #completeOldest(packetId: number, entry: number): boolean {
    const isOldest = packetId === packetIdOf(this.head) && this.cursor > 0 && this.skipped === 0
    if (!isOldest || !this.removeOldestIf(entry)) return false
    this.cursor--
    this.unackedCount--
    this.context.ledger.delivered++
    return true
  }

  #pubackAny(packetId: number, reason: number): boolean {
    const offset = this.offsetOfPacketId(packetId)
    if (offset < 0 || (this.entry(offset) & (stateBits | qos2)) !== sent) return this.#changeAside(packetId, sent, gone)
    this.complete(offset, reason)
    return true
  }

  /**
   * Handles PUBREC. A reason code of 0x80 or above completes the message.
   * @returns the lsn that must be durable before PUBREL is sent; -1 when the id is unknown
   */
  pubrec(packetId: number, reason: number): Lsn {
    const offset = this.offsetOfPacketId(packetId)
    if (offset < 0 || !(this.entry(offset) & qos2)) {
      this.#changeAside(packetId, sent | qos2, released | qos2)
      return this.lent?.aside.get(packetId) === (released | qos2) ? 0 : -1
    }
    const state = this.state(offset)
    if (state === released) return 0
    if (state !== sent) return -1
    if (reason >= 0x80) {
      this.complete(offset, reason)
      return 0
    }
    const slot = this.slot(offset)
    const stored = this.page.lsn(slot) !== 0
    this.entries[slot] = (this.entries[slot]! & ~stateBits) | released
    // It was sent on an earlier connection, and not again on this one.
    if (offset >= this.cursor) this.unackedCount++
    if (stored) return this.context.store.pubrec(this.owner.number, this.head + offset)
    this.releaseMessage(slot)
    return 0
  }

  pubcomp(packetId: number): boolean {
    if (this.withheld === undefined && this.#completeOldest(packetId, released | qos2)) return true
    const offset = this.offsetOfPacketId(packetId)
    if (offset < 0 || this.state(offset) !== released) return this.#changeAside(packetId, released | qos2, gone)
    this.complete(offset, 0)
    return true
  }

  /** Handles an acknowledgement for an id that is not in the ring. False unless its entry is `from`. */
  #changeAside(packetId: number, from: number, to: number): boolean {
    const aside = this.lent?.aside
    if (aside?.get(packetId) !== from) return false
    if (to !== gone) aside.set(packetId, to)
    else {
      aside.delete(packetId)
      this.unackedCount--
      this.context.ledger.delivered++
    }
    return true
  }

  /** Completes all messages up to `seq`, of either QoS. For nodes, which acknowledge messages in order. */
  acknowledgeUpTo(seq: number): void {
    while (this.length > 0 && this.head <= seq) {
      if (this.state(0) === waiting) this.waitingCount--
      this.complete(0, 0)
    }
  }

  protected isWindowFullFor(qos: number): boolean {
    // Everything is read first: V8 would discard the code of each caller when a window grows for the first time.
    const { unackedCount, window } = this
    const normal = this.narrowWindow
    const isLarge = this.bytes - this.storedBytes >= maxGrownBytes
    // After a crash, only the QoS 2 messages within the normal window count as sent.
    return unackedCount >= (qos === 2 || isLarge ? normal : window)
  }

  protected complete(offset: number, reason: number): void {
    assert(this.state(offset) !== gone, 'a message is completed twice')
    const { ledger } = this.context
    if (this.withheld?.delete(this.head + offset)) this.countLoss('not-allowed', offset, undefined)
    else if (reason < 0x80) ledger.delivered++
    else this.countLoss('refused-by-client', offset, this.messageIn(this.slot(offset)))
    this.settle(offset)
  }

  protected settle(offset: number): void {
    const slot = this.slot(offset)
    const seq = this.head + offset
    if (offset < this.cursor || this.state(offset) === released) this.unackedCount--
    const lsn = this.page.lsn(slot)
    this.releaseMessage(slot)
    this.entries[slot] = gone
    this.trim()
    if (lsn !== 0) this.context.store.settled(this.owner.number, this.head, seq, lsn)
    if (offset > 0 || this.skipped > 0) this.#countSkipped(seq)
  }

  #countSkipped(completedSeq: number): void {
    this.#passedTo = Math.max(this.#passedTo, completedSeq + 1)
    const sentLater = Math.max(0, this.head + this.cursor - Math.max(this.#passedTo, this.head))
    this.skipped = Math.max(0, this.unackedCount - sentLater)
    this.setWindow(this.#normalWindow, this.pacedWindow)
  }
}
