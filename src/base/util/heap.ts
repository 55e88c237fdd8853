/**
 * A binary heap of items by time. Times are in an array of their own, so that comparing them does not load the items.
 *
 *   index    0    1    2    3         children of i: 2i + 1 and 2i + 2
 *   times   [10,  20,  15,  40]       invariant: times[parent] <= times[child]
 *
 * Items can know their index, so that a replaced retained message or a finished command leaves the heap without a search. heap-js
 * searches the whole heap for it, which takes 15 times as long with 100,000 items.
 */
export class Heap<T> {
  #times: number[] = []
  #items: T[] = []
  readonly #compare: (a: T, b: T) => number
  readonly #placed: ((item: T, index: number) => void) | undefined

  /**
   * @param compare orders items with the same time
   * @param placed gets each new index of an item, for `take`
   */
  constructor(compare: (a: T, b: T) => number, placed?: (item: T, index: number) => void) {
    this.#compare = compare
    this.#placed = placed
  }

  get size(): number {
    return this.#items.length
  }

  /** Infinity when it is empty. */
  get firstTime(): number {
    return this.#times[0] ?? Infinity
  }

  /** The heap must not be empty. */
  get first(): T {
    return this.#items[0]!
  }

  add(time: number, item: T): void {
    this.#fill(this.size, time, item)
  }

  /** Removes the item at an index, which must exist. Default: the first one. */
  take(index = 0): T {
    const taken = this.#items[index]!
    const time = this.#times.pop()!
    const last = this.#items.pop()!
    if (index < this.size) this.#fill(index, time, last)
    return taken
  }

  /** Removes all other items. */
  keep(isKept: (item: T) => boolean): void {
    const [times, items] = [this.#times, this.#items]
    this.#times = []
    this.#items = []
    for (const [at, item] of items.entries()) if (isKept(item)) this.add(times[at]!, item)
  }

  /** Moves a hole up or down until the item fits into it. */
  #fill(hole: number, time: number, item: T): void {
    let at = hole
    for (let parent = (at - 1) >> 1; at > 0 && this.#order(parent, time, item) > 0; parent = (at - 1) >> 1) {
      this.#put(at, this.#times[parent]!, this.#items[parent]!)
      at = parent
    }
    for (let child = 2 * at + 1; child < this.size; child = 2 * at + 1) {
      if (child + 1 < this.size && this.#order(child, this.#times[child + 1]!, this.#items[child + 1]!) > 0) child++
      if (this.#order(child, time, item) >= 0) break
      this.#put(at, this.#times[child]!, this.#items[child]!)
      at = child
    }
    this.#put(at, time, item)
  }

  /** Positive: the item at the index comes after the given one. */
  #order(at: number, time: number, item: T): number {
    return this.#times[at]! - time || this.#compare(this.#items[at]!, item)
  }

  #put(at: number, time: number, item: T): void {
    this.#times[at] = time
    this.#items[at] = item
    this.#placed?.(item, at)
  }
}
