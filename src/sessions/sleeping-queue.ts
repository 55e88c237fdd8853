import { Entry, isAlive, type Lsn, type QueueView } from '../store/port.ts'
import { noPage, type QueueEntryPage, type QueueEntryPages, slotsFor } from '../store/queue-entry-pages.ts'
import { earlierExpiry } from '../store/store-time.ts'
import type { QueueContents } from './queue-limits.ts'

/** The totals of a sleeping queue are counted at each use, so it must be short. */
const maxEntries = 32

interface SleepingContents extends QueueContents {
  /** See `DeliveryQueue.nextExpiry`. */
  readonly nextExpiry: number
}

/** The positions that a `DeliveryQueue` keeps besides its entries. */
export interface QueueMarks {
  readonly sentTo: number
  readonly recoveredTo: number
  readonly uncountedTo: number
}

/** Whether all messages just wait. One with QoS 2 may count as sent, and one of a shared subscription may move to another member. */
export function canSleep(queue: QueueView): boolean {
  if (queue.next - queue.head > maxEntries) return false
  for (let seq = queue.head; seq < queue.next; seq++)
    if ((queue.entryOf(seq) & (Entry.qos2 | Entry.shared)) !== 0) return false
  return true
}

/** The queue of an offline session while it has only a few stored QoS 1 messages. It takes a quarter of the memory of an `Outbox`. */
export class SleepingQueue implements QueueView, QueueMarks {
  next: number
  readonly sentTo: number
  readonly recoveredTo: number
  readonly uncountedTo: number
  #page: QueueEntryPage = noPage
  /** The slot of `head`. */
  #block = 0

  /** @param head the number of its first message */
  constructor(
    readonly head: number,
    marks?: QueueMarks,
  ) {
    this.next = head
    this.sentTo = Math.max(head, marks?.sentTo ?? 0)
    this.recoveredTo = marks?.recoveredTo ?? 0
    this.uncountedTo = marks?.uncountedTo ?? 0
  }

  /** @param queue one that `canSleep` */
  static copyOf(queue: QueueView, marks: QueueMarks, pages: QueueEntryPages): SleepingQueue {
    const copy = new SleepingQueue(queue.head, marks)
    for (let seq = queue.head; seq < queue.next; seq++)
      copy.append(queue.entryOf(seq), queue.lsnOf(seq), queue.expiryOf(seq), pages)
    return copy
  }

  get hasRoom(): boolean {
    return this.next - this.head < maxEntries
  }

  /** The totals that an outbox would have. */
  get contents(): SleepingContents {
    let bytes = 0
    let storedMessages = 0
    let nextExpiry = 0
    for (let seq = this.head; seq < this.next; seq++) {
      const entry = this.entryOf(seq)
      if (!isAlive(entry)) continue
      bytes += entry >>> Entry.bytesShift
      storedMessages++
      nextExpiry = earlierExpiry(nextExpiry, this.expiryOf(seq))
    }
    return { bytes, storedBytes: bytes, storedMessages, memoryMessages: 0, nextExpiry }
  }

  lsnOf(seq: number): Lsn {
    return this.#page.lsn(this.#block + seq - this.head)
  }

  entryOf(seq: number): number {
    return this.#page.entries[this.#block + seq - this.head]!
  }

  expiryOf(seq: number): number {
    return this.#page.expiry(this.#block + seq - this.head)
  }

  /** @param expirySeconds as `expiryOf` */
  append(entry: number, lsn: Lsn, expirySeconds: number, pages: QueueEntryPages): void {
    const length = this.next++ - this.head
    if (length === this.#page.blockSlots) {
      const page = pages.page(slotsFor(length + 1, 1))
      const block = page.take()
      this.#page.copy(this.#block, length, page, block)
      this.release()
      this.#page = page
      this.#block = block
    }
    const slot = this.#block + length
    this.#page.entries[slot] = entry
    this.#page.setLsn(slot, lsn)
    if (expirySeconds !== 0) this.#page.setExpiry(slot, expirySeconds)
  }

  /** The store has copied message `seq` to another lsn. */
  moved(seq: number, lsn: Lsn): void {
    if (seq >= this.head && seq < this.next) this.#page.setLsn(this.#block + seq - this.head, lsn)
  }

  /** Frees its entries, after they have been copied. */
  release(): void {
    if (this.#page !== noPage) this.#page.release(this.#block)
    this.#page = noPage
  }
}
