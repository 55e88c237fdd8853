import { BucketMap } from './bucket-map.ts'

const none: readonly never[] = []

/** Several values for each of millions of keys. Most keys have one value, which then needs no `Set`. */
export class MultiMap<V> {
  readonly #values = new BucketMap<V | Set<V>>()

  /** The number of keys. */
  get size(): number {
    return this.#values.size
  }

  /** In the order in which they were added. */
  get(key: string): Iterable<V> {
    const known = this.#values.get(key)
    if (known === undefined) return none
    return known instanceof Set ? known : [known]
  }

  /** As `BucketMap.keys`. */
  keys(): Iterable<string> {
    return this.#values.keys()
  }

  count(key: string): number {
    const known = this.#values.get(key)
    return known instanceof Set ? known.size : Number(known !== undefined)
  }

  add(key: string, value: V): void {
    const known = this.#values.get(key)
    if (known instanceof Set) known.add(value)
    else this.#values.set(key, known === undefined || known === value ? value : new Set([known, value]))
  }

  delete(key: string, value: V): void {
    const known = this.#values.get(key)
    if (known instanceof Set ? known.delete(value) && known.size === 0 : known === value) this.#values.delete(key)
  }
}
