const pageItems = 256

interface ArrayPage<T> {
  readonly items: (T | undefined)[]
  used: number
}

/**
 * A map for keys that are assigned in the order 1, 2, 3 …, which is faster than `Map`.
 *
 *   before set(600, x)     page 0 [ 1 · 2 · 3 … 255 ]
 *   after                  page 0 [ 1 · 2 · 3 … 255 ]   page 2 [ 600 ]      a page without items is removed
 */
export class PagedArray<T extends object> {
  readonly #pages = new Map<number, ArrayPage<T>>()
  /** Result of the last lookup. */
  #last: ArrayPage<T> | undefined = undefined
  #lastAt = -1

  get(number: number): T | undefined {
    return this.#page(number)?.items[number & (pageItems - 1)]
  }

  set(number: number, item: T): void {
    let page = this.#page(number)
    if (page === undefined) {
      page = { items: new Array<undefined>(pageItems).fill(undefined), used: 0 }
      this.#pages.set(Math.floor(number / pageItems), page)
    }
    const at = number & (pageItems - 1)
    if (page.items[at] === undefined) page.used++
    page.items[at] = item
  }

  delete(number: number): void {
    const page = this.#page(number)
    const at = number & (pageItems - 1)
    if (page?.items[at] === undefined) return
    page.items[at] = undefined
    if (--page.used > 0) return
    this.#pages.delete(Math.floor(number / pageItems))
    this.#last = undefined
    this.#lastAt = -1
  }

  *values(): Generator<T, void, void> {
    for (const { items } of this.#pages.values()) for (const item of items) if (item !== undefined) yield item
  }

  /** Removes the items page by page, while they are iterated. */
  *take(): Generator<T, void, void> {
    for (const [at, { items }] of this.#pages) {
      this.#pages.delete(at)
      this.#last = undefined
      this.#lastAt = -1
      for (const item of items) if (item !== undefined) yield item
    }
  }

  #page(number: number): ArrayPage<T> | undefined {
    const at = Math.floor(number / pageItems)
    if (at === this.#lastAt) return this.#last
    const page = this.#pages.get(at)
    if (page === undefined) return undefined
    this.#lastAt = at
    return (this.#last = page)
  }
}
