import type { Lsn } from './port.ts'

/** Slots of a page that several queues share. */
export const pageSlots = 4096
const minBlockSlots = 4
/** A larger block has a page of its own. */
const maxSharedSlots = pageSlots / 8

/** Slots of the block for a queue of `length` messages: a power of two. */
export function slotsFor(length: number, minSlots = minBlockSlots): number {
  let slots = minSlots
  while (slots < length) slots *= 2
  return slots
}

/**
 * Memory for the entries of all queues. Each queue has a block of 1, 2, 4 … slots in a page, and a page has blocks of
 * one size. Without arrays of their own, 100,000 small queues need no memory besides their slots, and queues that get
 * the same messages are next to each other.
 *
 *   a page with blocks of 4 slots:      slots 0-3   4-7     8-11    12-…
 *   before                              [ queue A │ queue B │ queue C │ never used …
 *   after release(4)                    [ queue A │ free    │ queue C │ never used …      an empty page is removed
 *   after take() = 4                    [ queue A │ queue D │ queue C │ never used …
 */
export class QueueEntryPages {
  /** Pages with a free block, by the size of their blocks. */
  readonly #open = new Map<number, Set<QueueEntryPage>>()

  /** A page with a free block of `slots` slots (a power of two). The caller takes it with `take`. */
  page(slots: number): QueueEntryPage {
    if (slots > maxSharedSlots) return new QueueEntryPage(slots, slots, undefined)
    const open = this.#open.getOrInsertComputed(slots, () => new Set())
    for (const page of open) return page
    const page = new QueueEntryPage(pageSlots, slots, open)
    open.add(page)
    return page
  }
}

export class QueueEntryPage {
  /** See `Entry`. In a free block, the first one links to the next free block. */
  readonly entries: Uint32Array
  /** Created with the first lsn, because queues that are only in memory have none. */
  #lsns: Float64Array | undefined = undefined
  #expiries: Uint32Array | undefined = undefined
  readonly blockSlots: number
  /** All pages of this block size that have a free block. Undefined for a page with a single block. */
  readonly #open: Set<QueueEntryPage> | undefined
  /** First slot of the block that was released last, plus 1; 0: there is none. */
  #free = 0
  /** Slots from here on were never used, and are 0. */
  #touched = 0
  /** Blocks in use. */
  #taken = 0

  constructor(slots: number, blockSlots: number, open: Set<QueueEntryPage> | undefined) {
    this.entries = new Uint32Array(slots)
    this.blockSlots = blockSlots
    this.#open = open
  }

  /** 0: the message is only in memory. */
  lsn(slot: number): Lsn {
    return this.#lsns === undefined ? 0 : this.#lsns[slot]!
  }

  setLsn(slot: number, lsn: Lsn): void {
    ;(this.#lsns ??= new Float64Array(this.entries.length))[slot] = lsn
  }

  /** As a result of `dropSeconds`; 0: never. */
  expiry(slot: number): number {
    return this.#expiries === undefined ? 0 : this.#expiries[slot]!
  }

  setExpiry(slot: number, atSeconds: number): void {
    ;(this.#expiries ??= new Uint32Array(this.entries.length))[slot] = atSeconds
  }

  /** Removes the lsn and the expiry of a slot, but not its entry. */
  forget(slot: number): void {
    if (this.#lsns !== undefined) this.#lsns[slot] = 0
    if (this.#expiries !== undefined) this.#expiries[slot] = 0
  }

  /** Takes a free block and returns its first slot. All slots are 0. */
  take(): number {
    this.#taken++
    let first = this.#free - 1
    if (first < 0) {
      first = this.#touched
      this.#touched += this.blockSlots
    } else {
      this.#free = this.entries[first]!
      const end = first + this.blockSlots
      this.entries.fill(0, first, end)
      this.#lsns?.fill(0, first, end)
      this.#expiries?.fill(0, first, end)
    }
    if (this.#free === 0 && this.#touched === this.entries.length) this.#open?.delete(this)
    return first
  }

  /** Releases the block that begins at slot `first`. */
  release(first: number): void {
    this.entries[first] = this.#free
    this.#free = first + 1
    this.#taken--
    const open = this.#open
    if (open === undefined) return
    open.add(this)
    // One empty page is kept for the next queue.
    if (this.#taken === 0 && open.size > 1) open.delete(this)
  }

  /** Copies `count` slots to slot `at` of another page. */
  copy(from: number, count: number, to: QueueEntryPage, at: number): void {
    if (count === 0) return
    to.entries.set(this.entries.subarray(from, from + count), at)
    if (this.#lsns) (to.#lsns ??= new Float64Array(to.entries.length)).set(this.#lsns.subarray(from, from + count), at)
    if (this.#expiries)
      (to.#expiries ??= new Uint32Array(to.entries.length)).set(this.#expiries.subarray(from, from + count), at)
  }
}

/** The page of an empty queue. */
export const noPage = new QueueEntryPage(0, 0, undefined)
