import { fnv } from './hash.ts'

export const bucketCount = 4096

/** Nodes compare their buckets, so this function must never change. */
export function bucketOf(key: string): number {
  return bucketOfHash(fnv(key))
}

/** @param hash the `fnv` of a key */
export function bucketOfHash(hash: number): number {
  return (hash ^ (hash >>> 16)) & (bucketCount - 1)
}

/** A map for millions of keys without long pauses. Unlike `ShardedMap` it can delete keys, and does not keep their order. */
export class BucketMap<V> {
  /** Sparse. */
  readonly #buckets: Map<string, V>[] = []
  #size = 0
  readonly #bucketOf: (key: string) => number

  constructor(bucketOfKey = bucketOf) {
    this.#bucketOf = bucketOfKey
  }

  get size(): number {
    return this.#size
  }

  get(key: string): V | undefined {
    return this.#buckets[this.#bucketOf(key)]?.get(key)
  }

  has(key: string): boolean {
    return this.#buckets[this.#bucketOf(key)]?.has(key) === true
  }

  set(key: string, value: V): void {
    const bucket = (this.#buckets[this.#bucketOf(key)] ??= new Map<string, V>())
    const { size } = bucket
    this.#size += bucket.set(key, value).size - size
  }

  delete(key: string): boolean {
    const had = this.#buckets[this.#bucketOf(key)]?.delete(key) === true
    if (had) this.#size--
    return had
  }

  bucket(number: number): Iterable<[string, V]> {
    return this.#buckets[number] ?? []
  }

  /** The buckets in [from, to) that have ever had a key. Their iterators are much faster than `entries`. */
  buckets(from: number, to: number): Iterable<[string, V]>[] {
    return Object.values(this.#buckets.slice(from, to))
  }

  /** Ends even if keys are added all the time. A key may have been deleted when it is yielded. */
  *keys(): Generator<string, void, void> {
    for (const bucket of Object.values(this.#buckets)) yield* [...bucket.keys()]
  }

  *entries(): Generator<[string, V], void, void> {
    for (const bucket of Object.values(this.#buckets)) yield* bucket
  }
}
