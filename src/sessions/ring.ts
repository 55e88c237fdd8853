import { type Message, Slab } from '../base/message/message.ts'
import { noPage, type QueueEntryPage, slotsFor } from '../store/queue-entry-pages.ts'
import { Entry, type Lsn, type QueueView } from '../store/port.ts'
import type { OutboxContext, DeliveryOptions } from './outbox-context.ts'
import { PlainCopies } from './plain-copies.ts'
import { longQueueMessages, type QueueContents, type QueueQuotas, type QueueShares } from './queue-limits.ts'
import { emptySlots, unrolled } from './slots.ts'

const { stateBits, gone, bytesShift, maxBytes } = Entry
const flagMask = (1 << bytesShift) - 1

export const packetIdCount = 65_535

/**
 * The entries of an outbox, as a ring buffer in a block of slots of a page. Queues share pages, so that many small
 * queues need few arrays. `Outbox` is a subclass and does not own a `Ring`, as one more object would cost each delivery
 * one more cache line.
 *
 * A ring of 8 slots (mask 7) with 5 entries, e0 to e4; the next one goes behind e4:
 *
 *     base                                base + start
 *     ┌──────┬──────┬──────┬──────┬──────┬──────┬──────┬──────┐
 *     │ e3   │ e4   │      │      │      │ e0   │ e1   │ e2   │
 *     └──────┴──────┴──────┴──────┴──────┴──────┴──────┴──────┘
 *
 * "offset" counts from the head (e0 has 0); "slot" is an index into the page.
 */
export abstract class Ring implements QueueView, QueueContents {
  // Fields that each delivery reads come first, so that they share cache lines.
  protected readonly context: OutboxContext
  protected page: QueueEntryPage = noPage
  protected entries: Uint32Array = noPage.entries
  #base = 0
  /** Number of slots, which is a power of two, less 1; -1: no slots. */
  #mask = -1
  /** Position of the head in the ring. Invariant: 0 <= start <= mask, or 0 when there are no slots. */
  #start = 0
  /** Sequence number of the first entry. */
  #head = 0
  /** Number of entries, including completed ones that are not at the head. Invariant: length <= mask + 1. */
  #length = 0
  #bytes = 0
  #storedBytes = 0
  #storedMessages = 0
  #memoryMessages = 0
  /** Undefined: it is not the queue of a client. */
  protected shares: QueueShares | undefined = undefined
  /** Messages that are in memory only, and their options, by position in the ring. */
  #messages: (Message | undefined)[] | undefined = undefined
  #options: (DeliveryOptions | undefined)[] | undefined = undefined
  /** Holds some of these messages instead of `#messages`. */
  #plainCopies: PlainCopies | undefined = undefined
  /** For the payloads of a long queue. In the slab of all queues, each of them could keep a whole page in memory. */
  #ownSlab: Slab | undefined = undefined

  constructor(context: OutboxContext) {
    this.context = context
  }

  get head(): number {
    return this.#head
  }

  get next(): number {
    return this.#head + this.#length
  }

  protected get length(): number {
    return this.#length
  }

  lsnOf(seq: number): Lsn {
    return this.page.lsn(this.slot(seq - this.#head))
  }

  entryOf(seq: number): number {
    return this.entry(seq - this.#head)
  }

  expiryOf(seq: number): number {
    return this.page.expiry(this.slot(seq - this.#head))
  }

  /** The store has copied message `seq` to another lsn. */
  moved(seq: number, lsn: Lsn): void {
    const offset = seq - this.#head
    if (offset >= 0 && offset < this.#length) this.page.setLsn(this.slot(offset), lsn)
  }

  /** Entries that are not completed. */
  get pending(): number {
    let pending = 0
    for (let offset = 0; offset < this.#length; offset++) if (this.state(offset) !== gone) pending++
    return pending
  }

  /** Bytes of all messages, in memory or on disk. */
  get bytes(): number {
    return this.#bytes
  }

  get storedBytes(): number {
    return this.#storedBytes
  }

  get storedMessages(): number {
    return this.#storedMessages
  }

  get memoryMessages(): number {
    return this.#memoryMessages
  }

  /** Counts the messages in the shares of an owner from now on. @param owner undefined: in none */
  chargeTo(quotas: QueueQuotas, owner: string | undefined, isClean = false): void {
    const { shares } = this
    if (shares !== undefined && shares.owner === owner && shares.isClean === isClean) return
    if (shares !== undefined) quotas.release(shares, this)
    this.shares = owner === undefined ? undefined : quotas.take(owner, isClean, this)
  }

  /** Its messages were restored from a sleeping queue, which is counted in these shares and in `queued` already. */
  takeOverCharge(shares: QueueShares): void {
    this.shares = shares
    this.context.queued.bytes -= this.#bytes
  }

  /** The reverse of `takeOverCharge`. It leaves the ring empty. */
  passOnCharge(): void {
    this.shares = undefined
    this.context.queued.bytes += this.#bytes
    this.clear()
  }

  /** Message `seq`, if it is in memory. */
  messageAt(seq: number): { readonly message: Message; readonly options: DeliveryOptions } | undefined {
    const offset = seq - this.#head
    const slot = this.slot(offset)
    const message = offset >= 0 && offset < this.#length ? this.messageIn(slot) : undefined
    return message && { message, options: this.optionsIn(slot)! }
  }

  /** Message `seq` is in the record that is being written, so it need not stay in memory. */
  moveToStore(seq: number): void {
    const slot = this.slot(seq - this.#head)
    const bytes = this.entries[slot]! >>> bytesShift
    this.#count(slot, -bytes, -1)
    this.page.setLsn(slot, this.context.store.next)
    this.#count(slot, bytes, 1)
    this.#forgetInMemory(slot)
  }

  protected slot(offset: number): number {
    return this.#base + ((this.#start + offset) & this.#mask)
  }

  protected entry(offset: number): number {
    return this.entries[this.slot(offset)]!
  }

  protected state(offset: number): number {
    return this.entry(offset) & stateBits
  }

  /** The offset of the entry with a packet id; -1 when there is none. */
  protected offsetOfPacketId(packetId: number): number {
    let offset = packetId - packetIdOf(this.#head)
    if (offset < 0) offset += packetIdCount
    return offset < this.#length ? offset : -1
  }

  protected messageIn(slot: number): Message | undefined {
    return this.#messages?.[slot - this.#base] ?? this.#plainCopies?.get(slot - this.#base)
  }

  protected optionsIn(slot: number): DeliveryOptions | undefined {
    return this.#options?.[slot - this.#base]
  }

  /** Starts an empty ring at sequence number `head`, with `length` completed entries. */
  startAt(head: number, length: number): void {
    if (length > this.#mask + 1) this.#resize(slotsFor(length))
    this.#head = head
    this.#length = length
  }

  /** Copies an entry that the store has read. @returns its slot */
  protected restoreEntry(queue: QueueView, seq: number, entry: number): number {
    const slot = this.slot(seq - this.head)
    const expiry = queue.expiryOf(seq)
    this.page.setLsn(slot, queue.lsnOf(seq))
    if (expiry !== 0) this.page.setExpiry(slot, expiry)
    this.entries[slot] = entry
    this.addBytes(slot, entry >>> bytesShift)
    return slot
  }

  protected append(entry: number): number {
    if (this.#length > this.#mask) this.#resize(slotsFor(this.#length + 1))
    const slot = this.slot(this.#length++)
    this.entries[slot] = entry
    return slot
  }

  /** The message of the entry is in the record that is being written. */
  protected setStored(slot: number, message: Message): void {
    this.page.setLsn(slot, this.context.store.next)
    this.addBytes(slot, message.bytes)
  }

  /** Keeps the message of the entry in memory. */
  protected setInMemory(slot: number, message: Message, options: DeliveryOptions): void {
    const size = this.#mask + 1
    const at = slot - this.#base
    const slab = this.#memoryMessages < longQueueMessages ? this.context.slab : (this.#ownSlab ??= new Slab())
    ;(this.#messages ??= emptySlots(size))[at] = message.keep(slab)
    ;(this.#options ??= emptySlots(size))[at] = options
    this.addBytes(slot, message.bytes)
  }

  /** `setInMemory` for a message that was sent, and that no other queue is likely to share. */
  protected setOwnCopy(slot: number, message: Message, options: DeliveryOptions): void {
    if (!message.isPlain) return this.setInMemory(slot, message, options)
    const size = this.#mask + 1
    const at = slot - this.#base
    ;(this.#plainCopies ??= new PlainCopies(size)).set(at, message, this.context.slab)
    ;(this.#options ??= emptySlots(size))[at] = options
    this.addBytes(slot, message.bytes)
  }

  #forgetInMemory(slot: number): void {
    if (this.#options === undefined) return
    const at = slot - this.#base
    this.#options[at] = undefined
    if (this.#messages !== undefined) this.#messages[at] = undefined
    this.#plainCopies?.delete(at)
  }

  /** Counts the message of an entry. Its lsn, if it has one, must be set before. */
  protected addBytes(slot: number, bytes: number): void {
    const counted = bytes < maxBytes ? bytes : maxBytes
    this.entries[slot] = (this.entries[slot]! & flagMask) | (counted << bytesShift)
    if (counted !== 0) this.#count(slot, counted, 1)
  }

  #count(slot: number, bytes: number, messages: 1 | -1): void {
    if (this.page.lsn(slot) !== 0) this.#add(bytes, bytes, messages, 0)
    else this.#add(bytes, 0, 0, messages)
  }

  #add(bytes: number, storedBytes: number, storedMessages: number, memoryMessages: number): void {
    this.#bytes += bytes
    this.#storedBytes += storedBytes
    this.#storedMessages += storedMessages
    this.#memoryMessages += memoryMessages
    this.context.queued.bytes += bytes
    this.shares?.add(bytes, storedBytes, storedMessages, memoryMessages)
  }

  /** Releases the memory and the lsn of an entry's message. */
  protected releaseMessage(slot: number): void {
    const entry = this.entries[slot]!
    const counted = entry >>> bytesShift
    if (counted !== 0) {
      this.#count(slot, -counted, -1)
      this.entries[slot] = entry & flagMask
      this.#forgetInMemory(slot)
    }
    this.page.forget(slot)
  }

  /** Removes the first entry if it is exactly `entry`, and if `removeCompleted` would neither remove others nor release slots. */
  protected removeOldestIf(entry: number): boolean {
    const { entries } = this
    const slot = this.#base + this.#start
    const next = (this.#start + 1) & this.#mask
    const leavesWork =
      this.#length > 1 ? (entries[this.#base + next]! & stateBits) === gone : this.#mask > packetIdCount
    if (entries[slot] !== entry || leavesWork) return false
    entries[slot] = gone
    this.#start = next
    this.#length--
    this.#head++
    return true
  }

  /** Removes completed entries from the head. Returns how many. */
  protected removeCompleted(): number {
    const { entries } = this
    let steps = 0
    while (this.#length > 0 && (entries[this.#base + this.#start]! & stateBits) === gone) {
      this.#start = (this.#start + 1) & this.#mask
      this.#length--
      steps++
    }
    this.#head += steps
    // After a very long queue, return the slots to the page.
    if (this.#length === 0 && this.#mask > packetIdCount) this.#releaseSlots()
    return steps
  }

  /** Removes all entries and returns the slots to the page. */
  protected clear(): void {
    // Not `-this.#bytes`: after one -0, V8 keeps the counters as floating-point numbers and discards the code of all deliveries.
    this.#add(0 - this.#bytes, 0 - this.#storedBytes, 0 - this.#storedMessages, 0 - this.#memoryMessages)
    this.#length = 0
    this.#releaseSlots()
  }

  /** Moves the rest of a long queue into a smaller block. Only for a ring that has had no message in memory. */
  shrink(): void {
    const slots = slotsFor(2 * this.#length)
    if (2 * slots <= this.#mask && !this.#messages && !this.#options && !this.#plainCopies) this.#resize(slots)
  }

  /** Copies the ring into another block, so that the head is its first slot. */
  #resize(slots: number): void {
    const page = this.context.entryPages.page(slots)
    const base = page.take()
    const start = this.#start
    const straight = Math.min(this.#mask + 1 - start, slots)
    this.page.copy(this.#base + start, straight, page, base)
    this.page.copy(this.#base, Math.min(start, slots - straight), page, base + straight)
    if (this.#messages) this.#messages = unrolled(this.#messages, start, slots)
    if (this.#options) this.#options = unrolled(this.#options, start, slots)
    this.#plainCopies?.unroll(start, slots)
    if (this.#mask >= 0) this.page.release(this.#base)
    this.#useSlots(page, base, slots - 1)
  }

  #releaseSlots(): void {
    this.#messages = this.#options = this.#plainCopies = this.#ownSlab = undefined
    if (this.#mask >= 0) this.page.release(this.#base)
    this.#useSlots(noPage, 0, -1)
  }

  #useSlots(page: QueueEntryPage, base: number, mask: number): void {
    this.page = page
    this.entries = page.entries
    this.#base = base
    this.#mask = mask
    this.#start = 0
  }
}

export function packetIdOf(seq: number): number {
  return 1 + (seq % packetIdCount)
}

/** The first sequence number from `head` on that has this packet id. */
export function seqOfPacketId(packetId: number, head: number): number {
  return head + ((packetId - packetIdOf(head) + packetIdCount) % packetIdCount)
}
