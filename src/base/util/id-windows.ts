import { naturalOrder } from './natural-order.ts'
import { sortInSteps, type Steps } from './steps.ts'
import { partitionPoint } from './search.ts'
import { compare } from './compare.ts'

/** An item of a list. Several items can have the same ID, but not the same key. */
export interface IdEntry<Key> {
  readonly id: string
  readonly key: Key
}

export interface IdOrder {
  readonly natural?: boolean | undefined
  readonly descending?: boolean | undefined
}

/** All items of a list, in any order. */
export interface IdSource<Key> {
  readonly size: number
  entries(): Iterable<IdEntry<Key>>
}

/** All items with some consecutive IDs, in order. */
export interface IdBatch<Key> {
  readonly keys: readonly Key[]
  /** Where the next batch begins. Undefined: this is the last one. */
  readonly next: string | undefined
}

/** Enough for the largest first page, even if each ID has two items. */
const defaultFirstSize = 2560
/** Reading a whole list takes about this many passes over its source. */
const windowsPerList = 16
const maxLaterWindows = 3
const batchSize = 128
const entriesPerStep = 1024

/**
 * Reads a long list in the order of its IDs, without the memory of a sorted index. Only ranges of IDs are sorted: a short one at the
 * start of each order, and one for each of a few readers that have moved beyond it.
 *
 *   IDs   [first]·············[      later      )···········
 *                             from     ▲        to
 *                                   a reader ─▶ at `to`, one pass over the source fills the next window
 */
export class IdWindows<Key extends string | number> {
  /** The oldest first. */
  readonly #windows = new Set<Window<Key>>()
  /** For each window that is being filled: the items that were added meanwhile. */
  readonly #added = new Set<IdEntry<Key>[]>()
  readonly #firstSize: number

  /** @param orders only for an empty list: their first windows then need no pass */
  constructor(orders: readonly IdOrder[] = [], firstSize = defaultFirstSize) {
    this.#firstSize = firstSize
    for (const order of orders) this.#windows.add(new Window(order, undefined, firstSize))
  }

  /** Call it for each item that is added to the source. A repeat has no effect. */
  add(entry: IdEntry<Key>): void {
    for (const window of this.#windows) window.insert(entry)
    for (const added of this.#added) added.push(entry)
  }

  /** A batch may still have the key, if a window is being filled. */
  delete(entry: IdEntry<Key>): void {
    for (const window of this.#windows) if (window.remove(entry) && window.isDepleted) this.#windows.delete(window)
  }

  /**
   * @param from the first ID; undefined: the start of the list
   * @returns undefined: more items have this ID than fit into a window
   */
  *batch(source: IdSource<Key>, order: IdOrder, from: string | undefined): Steps<IdBatch<Key> | undefined> {
    const known = this.#windows.values().find((one) => one.serves(order, from))
    const window = known ?? (yield* this.#fill(source, order, from))
    const batch = window.batch(from)
    if (batch.next === window.to && window.size > this.#firstSize) this.#windows.delete(window)
    return from !== undefined && batch.next === from ? undefined : batch
  }

  *#fill(source: IdSource<Key>, order: IdOrder, from: string | undefined): Steps<Window<Key>> {
    const part = from === undefined ? 0 : Math.ceil(source.size / windowsPerList)
    const window = new Window<Key>(order, from, Math.max(this.#firstSize, part))
    const added: IdEntry<Key>[] = []
    this.#added.add(added)
    yield* window.fill(source.entries())
    this.#added.delete(added)
    for (const entry of added) window.insert(entry)
    const later = [...this.#windows.add(window)].filter((one) => one.from !== undefined)
    if (later.length > maxLaterWindows) this.#windows.delete(later[0]!)
    return window
  }
}

/** All items from the ID `from` up to, but without, the ID `to`. Undefined stands for the start or the end of the list. */
class Window<Key extends string | number> {
  readonly from: string | undefined
  to: string | undefined = undefined
  /** The most items. */
  readonly size: number
  readonly #isNatural: boolean
  readonly #sign: number
  #entries: IdEntry<Key>[] = []

  constructor({ natural, descending }: IdOrder, from: string | undefined, size: number) {
    this.#isNatural = natural === true
    this.#sign = descending ? -1 : 1
    this.from = from
    this.size = size
  }

  /** It has lost so many items that a new window would reach much further. */
  get isDepleted(): boolean {
    return this.to !== undefined && this.#entries.length < this.size / 2
  }

  serves({ natural = false, descending = false }: IdOrder, from: string | undefined): boolean {
    if (natural !== this.#isNatural || descending !== this.#sign < 0) return false
    return from === this.from || (from !== undefined && this.#covers(from))
  }

  batch(from: string | undefined): IdBatch<Key> {
    const entries = this.#entries
    const start = from === undefined ? 0 : this.#countWhile(({ id }) => this.#compareIds(id, from) < 0)
    let end = Math.min(entries.length, start + batchSize)
    while (end < entries.length && entries[end]!.id === entries[end - 1]!.id) end++
    return { keys: entries.slice(start, end).map(({ key }) => key), next: entries[end]?.id ?? this.to }
  }

  *fill(all: Iterable<IdEntry<Key>>): Steps<void> {
    let count = 0
    for (const entry of all) {
      if (this.#covers(entry.id) && this.#entries.push(entry) >= 2 * this.size) yield* this.#sort()
      if (++count % entriesPerStep === 0) yield
    }
    yield* this.#sort()
  }

  insert(entry: IdEntry<Key>): void {
    if (!this.#covers(entry.id)) return
    const at = this.#placeOf(entry)
    if (this.#entries[at]?.key === entry.key) return
    this.#entries.splice(at, 0, entry)
    this.#cut()
  }

  /** @returns whether the window had the item */
  remove(entry: IdEntry<Key>): boolean {
    if (!this.#covers(entry.id)) return false
    const at = this.#placeOf(entry)
    return this.#entries[at]?.key === entry.key && this.#entries.splice(at, 1).length > 0
  }

  *#sort(): Steps<void> {
    this.#entries = yield* sortInSteps(this.#entries, (a, b) => this.#compare(a, b))
    this.#cut()
  }

  #cut(): void {
    const entries = this.#entries
    if (entries.length <= this.size) return
    let end = this.size
    this.to = entries[end]!.id
    while (end > 0 && entries[end - 1]!.id === this.to) end--
    entries.length = end
  }

  #covers(id: string): boolean {
    const { from, to } = this
    return (to === undefined || this.#compareIds(id, to) < 0) && (from === undefined || this.#compareIds(id, from) >= 0)
  }

  #placeOf(entry: IdEntry<Key>): number {
    return this.#countWhile((other) => this.#compare(other, entry) < 0)
  }

  #countWhile(isBefore: (entry: IdEntry<Key>) => boolean): number {
    return partitionPoint(this.#entries.length, (at) => isBefore(this.#entries[at]!))
  }

  #compare(a: IdEntry<Key>, b: IdEntry<Key>): number {
    return this.#compareIds(a.id, b.id) || compare(a.key, b.key)
  }

  #compareIds(a: string, b: string): number {
    return this.#sign * (this.#isNatural ? naturalOrder(a, b) : compare(a, b))
  }
}
