import type { Page, PageRequest, SortKey } from './api/pages.ts'
import type { IdBatch, IdOrder } from '../base/util/id-windows.ts'
import { naturalOrder } from '../base/util/natural-order.ts'
import { sortInSteps, type Steps } from '../base/util/steps.ts'
import { compare } from '../base/util/compare.ts'

export type Compare = (a: SortKey[0], b: SortKey[0]) => number

const naturally: Compare = (a, b) =>
  typeof a === 'string' && typeof b === 'string' ? naturalOrder(a, b) : compare(a, b)

export function comparisonOf(natural: boolean | undefined): Compare {
  return natural ? naturally : compare
}

export interface PageRange extends PageRequest {
  readonly descending?: boolean | undefined
  /** The page begins at the cursor instead of after it. */
  readonly inclusive?: boolean
}

/** An item with the two parts of its `SortKey`. */
export interface PageEntry<Item> {
  readonly value: SortKey[0]
  readonly id: string
  readonly item: Item
}

/** A list whose values are IDs, and which can be read in their order. */
export interface OrderedList<Key> {
  /** The number of keys, including those whose items are not selected. */
  readonly size: number
  /** See `IdWindows.batch`. */
  batch(order: IdOrder, from: string | undefined): Steps<IdBatch<Key> | undefined>
  /** Offers the selected items among these. */
  offer(keys: readonly Key[]): Steps<void>
}

/** So many keys can be read in order, however short the list is. */
const minOrderedReads = 4096

/**
 * Selects one page of a list, whose items are offered in any order: the first `limit` items after the cursor, by value and then by id.
 * It keeps about two pages, so its memory does not depend on the length of the list.
 *
 *   offer ─▶ before the cursor, or after `last`: dropped
 *            otherwise kept ─▶ `trim` sorts the entries, cuts them to one page, and lowers `last`
 */
export class PageSelection<Item> {
  readonly range: PageRange
  /** 1, or -1 for a descending list. */
  readonly sign: number
  /** Items on all pages. The caller counts them, because it need not offer those that cannot be on the page. */
  total = 0
  readonly #compare: Compare
  #entries: PageEntry<Item>[] = []
  #last: PageEntry<Item> | undefined = undefined

  constructor(range: PageRange) {
    this.range = range
    this.sign = range.descending ? -1 : 1
    this.#compare = comparisonOf(range.natural)
  }

  /** The end of a full page among the items so far. No later item can be on the page. */
  get last(): PageEntry<Item> | undefined {
    return this.#last
  }

  /** Negative if the value or id `a` comes before `b` in this list. */
  order(a: SortKey[0], b: SortKey[0]): number {
    return this.sign * this.#compare(a, b)
  }

  /** False: no item with this value is on the page, so the caller need not compute its id. */
  mayInclude(value: SortKey[0]): boolean {
    const { cursor } = this.range
    if (this.#last !== undefined && this.order(value, this.#last.value) > 0) return false
    return cursor === undefined || this.order(value, cursor[0]) >= 0
  }

  offer(value: SortKey[0], id: string, item: Item): void {
    const { cursor, inclusive } = this.range
    const last = this.#last
    if (last !== undefined && (this.order(value, last.value) || this.order(id, last.id)) > 0) return
    const fromCursor = cursor === undefined ? 1 : this.order(value, cursor[0]) || this.order(id, cursor[1])
    if (fromCursor > 0 || (inclusive && fromCursor === 0)) this.#entries.push({ value, id, item })
  }

  /** Call `trim` when this is true, after some offers. */
  get isOverfull(): boolean {
    return this.#entries.length >= 2 * this.range.limit
  }

  /** Runs steps that offer items, and trims between them. */
  *during<Result>(steps: Steps<Result>): Steps<Result> {
    for (let step = steps.next(); ; step = steps.next()) {
      if (step.done) return step.value
      if (this.isOverfull) yield* this.trim()
      yield
    }
  }

  /** @returns the page among the items so far */
  *trim(): Steps<readonly PageEntry<Item>[]> {
    const { limit } = this.range
    const entries = yield* sortInSteps(this.#entries, (a, b) => this.order(a.value, b.value) || this.order(a.id, b.id))
    this.#entries = entries.slice(0, limit)
    this.#last = entries[limit - 1]
    return this.#entries
  }

  /**
   * Reads a list from the cursor until the page is full. Set `total` first.
   * @returns false: the selected items are so rare that a scan is faster, which needs a new selection
   */
  *readInOrder<Key>(list: OrderedList<Key>): Steps<boolean> {
    const { cursor, limit } = this.range
    let from = cursor?.[0]
    if (typeof from === 'number') return false
    if (this.total === 0) return true
    const expectedReads = Math.min(1, limit / this.total) * list.size
    if (expectedReads > minOrderedReads + list.size / 16) return false
    for (let left = minOrderedReads + 4 * expectedReads; left > 0;) {
      const batch: IdBatch<Key> | undefined = yield* list.batch(this.range, from)
      if (batch === undefined) return false
      yield* list.offer(batch.keys)
      if (this.#entries.length >= limit) yield* this.trim()
      from = batch.next
      if (from === undefined || (this.#last !== undefined && this.order(this.#last.value, from) < 0)) return true
      left -= batch.keys.length
      yield
    }
    return false
  }

  *page(): Steps<Page<Item>> {
    const entries = yield* this.trim()
    return {
      items: entries.map(({ item }) => item),
      keys: entries.map(({ value, id }) => [value, id]),
      total: this.total,
      descending: this.sign < 0,
    }
  }
}
