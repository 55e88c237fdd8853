import { bucketCount, bucketOf } from '../../util/bucket-map.ts'
import { KeyedHash } from '../../util/keyed-hash.ts'

/** The sum of two hashes is still an exact number. */
const modulus = 2 ** 52

export interface BucketSum {
  sum: number
  rows: number
}

/** Sums of the hashes of rows: one for all collections, and one for each bucket of each collection. */
export class CollectionDigest {
  root = 0
  /** By `collection × bucketCount + bucket`. */
  readonly buckets = new Map<number, BucketSum>()
  readonly #hash = new KeyedHash('collections')

  hashOf(key: string, row: string): number {
    return this.#hash.hash53(`${key}\0${row}`) % modulus
  }

  replace(collection: number, key: string, before: string | undefined, row: string | undefined): void {
    const number = collection * bucketCount + bucketOf(key)
    const added = row === undefined ? 0 : this.hashOf(key, row)
    const removed = before === undefined ? 0 : this.hashOf(key, before)
    const change = (added + modulus - removed) % modulus
    let bucket = this.buckets.get(number)
    if (bucket === undefined) this.buckets.set(number, (bucket = { sum: 0, rows: 0 }))
    bucket.sum = (bucket.sum + change) % modulus
    bucket.rows += Number(row !== undefined) - Number(before !== undefined)
    this.root = (this.root + change) % modulus
  }
}
