const maxLeafItems = 256

/** The position of a reader. It stays usable when items are inserted or removed, and needs no cleanup. */
export interface ItemPosition {
  version: number
  leaf: number
  index: number
}

/**
 * Items in the order of their names, in leaves of 256 at most. A million items are about 6,000 leaves, so an insert
 * moves a few KiB at most.
 *
 *   bounds   ""            "dev/3/temp"        "site/1"
 *   leaves   [a, b, b/1]   [dev/3/temp, …]     [site/1, …]
 *
 * Invariant: leaf i has the names from bounds[i] up to, but without, bounds[i + 1].
 *
 * With sorted-btree instead, a new retained topic takes a third more CPU time and 14 more bytes, among 200,000 topics.
 */
export class OrderedItems<T extends { readonly name: string }> {
  readonly #bounds: string[] = ['']
  readonly #leaves: T[][] = [[]]
  /** Incremented by each insert and removal. A position with another version must be searched again. */
  #version = 0
  #size = 0
  // Where `#locate` has found its name, or where that name belongs.
  #leaf = 0
  #index = 0
  /** The name for which they are valid, if it is not there. A new item is usually searched for before its insert. */
  #missing: string | undefined = undefined

  get size(): number {
    return this.#size
  }

  find(name: string): T | undefined {
    return this.#locate(name) ? this.#leaves[this.#leaf]![this.#index] : undefined
  }

  /** The first name that is `start` or later. @param position makes a series of ascending searches faster */
  nameFrom(start: string, position: ItemPosition = { version: -1, leaf: 0, index: 0 }): string | undefined {
    return this.seek(position, start)?.name
  }

  /** Adds an item, or replaces the one with its name. */
  insert(item: T): void {
    const isKnown = this.#locate(item.name)
    const at = this.#leaf
    const leaf = this.#leaves[at]!
    if (isKnown || this.#index === leaf.length) leaf[this.#index] = item
    else leaf.splice(this.#index, 0, item)
    if (isKnown) return
    this.#missing = undefined
    this.#version++
    this.#size++
    if (leaf.length <= maxLeafItems) return
    const right = leaf.splice(maxLeafItems / 2)
    this.#leaves.splice(at + 1, 0, right)
    this.#bounds.splice(at + 1, 0, right[0]!.name)
  }

  /** Removes an item, which must be there. */
  remove(item: T): void {
    this.#locate(item.name)
    const at = this.#leaf
    const leaf = this.#leaves[at]!
    leaf.splice(this.#index, 1)
    this.#version++
    this.#size--
    // A bound would keep the name in memory.
    if (at > 0 && leaf.length > 0) this.#bounds[at] = leaf[0]!.name
    const right = leaf.length === 0 && at > 0 ? at : Math.min(at + 1, this.#leaves.length - 1)
    if (right === 0) return
    if (leaf.length > 0 && this.#leaves[right - 1]!.length + this.#leaves[right]!.length > maxLeafItems / 2) return
    this.#leaves[right - 1] = this.#leaves[right - 1]!.concat(this.#leaves[right]!)
    this.#leaves.splice(right, 1)
    this.#bounds.splice(right, 1)
  }

  /** All items in order. Do not insert or remove items during the iteration. */
  *all(): Generator<T, void, void> {
    for (const leaf of this.#leaves) yield* leaf
  }

  /** Moves to the first item whose name is `name` or later. */
  seek(position: ItemPosition, name: string): T | undefined {
    const leaf = this.#leaves[position.leaf]
    const here = leaf?.[position.index]
    // Most moves are short and forward, so the current leaf is tried first.
    if (here === undefined || here.name > name || leaf![leaf!.length - 1]!.name < name) {
      position.leaf = this.#leafOf(name)
      position.index = 0
    }
    position.version = this.#version
    position.index = lowerBound(this.#leaves[position.leaf]!, name, position.index)
    return this.#itemAt(position)
  }

  /** Moves to the item after `name`, the name of the current item. That item may have been removed since. */
  after(position: ItemPosition, name: string): T | undefined {
    if (position.version !== this.#version && this.seek(position, name)?.name !== name) return this.#itemAt(position)
    position.index++
    return this.#itemAt(position)
  }

  /** Sets `#leaf` and `#index`, and returns whether the name is there. Names that repeat or come in order need no search. */
  #locate(name: string): boolean {
    if (name === this.#missing) return false
    this.#missing = undefined
    const recent = this.#leaves[this.#leaf]
    if (recent !== undefined) {
      if (this.#leaf === this.#leaves.length - 1 && recent.length > 0 && recent[recent.length - 1]!.name < name) {
        this.#index = recent.length
        return false
      }
      if (hasNameAt(recent, this.#index, name) || hasNameAt(recent, ++this.#index, name)) return true
    }
    this.#leaf = this.#leafOf(name)
    const leaf = this.#leaves[this.#leaf]!
    this.#index = lowerBound(leaf, name, 0)
    if (hasNameAt(leaf, this.#index, name)) return true
    this.#missing = name
    return false
  }

  #itemAt(position: ItemPosition): T | undefined {
    let leaf = this.#leaves[position.leaf]!
    while (position.index === leaf.length && position.leaf < this.#leaves.length - 1) {
      leaf = this.#leaves[++position.leaf]!
      position.index = 0
    }
    return leaf[position.index]
  }

  /** The index of the leaf whose range contains `name`. */
  #leafOf(name: string): number {
    let low = 0
    let high = this.#bounds.length
    while (high - low > 1) {
      const middle = (low + high) >>> 1
      if (this.#bounds[middle]! <= name) low = middle
      else high = middle
    }
    return low
  }
}

function hasNameAt(leaf: readonly { readonly name: string }[], index: number, name: string): boolean {
  return index < leaf.length && leaf[index]!.name === name
}

/** The index, from `low` on, of the first name in `leaf` that is `name` or later. */
function lowerBound(leaf: readonly { readonly name: string }[], name: string, low: number): number {
  let high = leaf.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (leaf[middle]!.name < name) low = middle + 1
    else high = middle
  }
  return low
}
