import { noPage, type QueueEntryPage, type QueueEntryPages, slotsFor } from '../queue-entry-pages.ts'
import { Entry, isAlive, type Lsn, type QueueView } from '../port.ts'
import { chunkOf } from '../index/dirty-sessions.ts'

/**
 * A queue that is rebuilt from the index and the log, in one block of a page that grows when necessary.
 *
 *   base 5             head 7            next 10
 *   [ 5 gone · 6 gone · 7 · 8 gone · 9 · free …  ]
 *   append(11)   [ 5 gone · 6 gone · 7 · 8 gone · 9 · 10 gone · 11 · free … ]      10 was lost, or was only in memory
 */
export class RecoveredQueue implements QueueView {
  head = 0
  next = 0
  /** Messages from this number on are from the log, and not in the index; undefined: none. */
  appendedFrom: number | undefined = undefined
  /** Chunks below `appendedFrom` that the log has changed. */
  changedChunks: Set<number> | undefined = undefined
  readonly #pages: QueueEntryPages
  #page: QueueEntryPage = noPage
  /** First slot of its block. */
  #block = 0
  /** Message number of the first slot. Invariant: base <= head <= next <= base + size. */
  #base = 0

  constructor(entryPages: QueueEntryPages) {
    this.#pages = entryPages
  }

  lsnOf(seq: number): Lsn {
    return this.#page.lsn(this.#slotOf(seq))
  }

  entryOf(seq: number): number {
    return this.#page.entries[this.#slotOf(seq)]!
  }

  expiryOf(seq: number): number {
    return this.#page.expiry(this.#slotOf(seq))
  }

  /** Sets the range [head, next) from the index. New entries are gone until `setEntry` is called. */
  open(head: number, next: number): void {
    this.trim(head)
    if (next <= this.next) return
    this.#makeSpace(next)
    this.#clear(this.next, next)
    this.next = next
  }

  /** Sets an entry from the index; 0: the message is gone. */
  setEntry(seq: number, entry: number, lsn: Lsn, expirySeconds: number): void {
    if (this.#has(seq)) this.#set(seq, entry, lsn, expirySeconds)
  }

  /** The number of the next message, whose low 16 bits are `low`. */
  numberOf(low: number): number {
    return this.next + ((low - this.next) & 0xffff)
  }

  /** Adds a message from the log. Numbers between the last message and `seq` are gone. */
  append(seq: number, entry: number, lsn: Lsn, expirySeconds: number): void {
    this.appendedFrom ??= seq
    if (this.head === this.next) this.#base = this.head = this.next = seq
    this.#makeSpace(seq + 1)
    this.#clear(this.next, seq)
    this.next = seq + 1
    this.#set(seq, entry, lsn, expirySeconds)
  }

  /** Adds a message that was written after later ones of the queue, because it was only in memory first. */
  fill(seq: number, entry: number, lsn: Lsn, expirySeconds: number): void {
    // The first message in the log was a later one.
    if (seq < this.head) this.#reopen(seq)
    else if (isAlive(this.entryOf(seq))) return
    this.#set(seq, entry, lsn, expirySeconds)
    this.#markChanged(seq)
  }

  /** Removes the messages before `head`. */
  trim(head: number): void {
    if (head > this.head) this.head = head
    if (head > this.next) this.next = this.#base = head
  }

  markGone(seq: number): void {
    if (!this.#has(seq)) return
    this.#page.entries[this.#slotOf(seq)] = Entry.gone
    this.#markChanged(seq)
  }

  markReleased(seq: number): void {
    if (!this.#has(seq)) return
    const entry = this.entryOf(seq)
    if (!isAlive(entry)) return
    this.#page.entries[this.#slotOf(seq)] = (entry & ~Entry.stateBits) | Entry.released
    this.#markChanged(seq)
  }

  moved(seq: number, lsn: Lsn): void {
    if (this.#has(seq)) this.#page.setLsn(this.#slotOf(seq), lsn)
  }

  /** `moved` for a record of the log. */
  markMoved(seq: number, lsn: Lsn): void {
    this.moved(seq, lsn)
    if (this.#has(seq)) this.#markChanged(seq)
  }

  /** Releases its memory, after the new owner has copied the entries. */
  release(): void {
    if (this.#size > 0) this.#page.release(this.#block)
    this.head = this.next
    this.#page = noPage
  }

  /** Removes all messages for which `keeps` returns false. */
  filter(keeps: (seq: number, lsn: Lsn) => boolean): void {
    for (let seq = this.head; seq < this.next; seq++)
      if (isAlive(this.entryOf(seq)) && !keeps(seq, this.lsnOf(seq))) this.markGone(seq)
    while (this.head < this.next && this.entryOf(this.head) === Entry.gone) this.head++
  }

  /** Slots of its block. */
  get #size(): number {
    return this.#page.blockSlots
  }

  #clear(from: number, to: number): void {
    // For the few entries of most queues, a loop is faster than `fill`.
    for (let seq = from; seq < to; seq++) this.#page.entries[this.#slotOf(seq)] = Entry.gone
  }

  #has(seq: number): boolean {
    return seq >= this.head && seq < this.next
  }

  #slotOf(seq: number): number {
    return this.#block + seq - this.#base
  }

  #markChanged(seq: number): void {
    if (this.appendedFrom === undefined || seq < this.appendedFrom)
      (this.changedChunks ??= new Set<number>()).add(chunkOf(seq))
  }

  #set(seq: number, entry: number, lsn: Lsn, expirySeconds: number): void {
    const at = this.#slotOf(seq)
    this.#page.entries[at] = entry
    this.#page.setLsn(at, lsn)
    if (expirySeconds !== this.#page.expiry(at)) this.#page.setExpiry(at, expirySeconds)
  }

  /** Moves the head back to `seq`. The entries in between are gone. */
  #reopen(seq: number): void {
    if (seq < this.#base) {
      this.#resize(this.next - seq, this.#base - seq)
      this.#base = seq
    }
    this.#clear(seq, this.head)
    if (this.appendedFrom !== undefined && seq < this.appendedFrom) this.appendedFrom = seq
    this.head = seq
  }

  /** Ensures that there are slots for messages before `next`: reuses those before the head, or takes a larger block. */
  #makeSpace(next: number): void {
    if (next - this.#base <= this.#size) return
    const passed = this.head - this.#base
    if (passed * 2 >= this.#size) {
      this.#page.copy(this.#block + passed, this.#size - passed, this.#page, this.#block)
      this.#base = this.head
    }
    const length = next - this.#base
    if (length > this.#size) this.#resize(length)
  }

  /** @param before free slots in front of the existing entries */
  #resize(length: number, before = 0): void {
    const size = slotsFor(length, 1)
    const page = this.#pages.page(size)
    const block = page.take()
    this.#page.copy(this.#block, Math.min(this.#size, size - before), page, block + before)
    if (this.#size > 0) this.#page.release(this.#block)
    this.#page = page
    this.#block = block
  }
}
