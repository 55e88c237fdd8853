import { bucketCount, bucketOf } from '../../base/util/bucket-map.ts'
import { KeyedHash } from '../../base/util/keyed-hash.ts'

/** The sum of two hashes is still an exact number. */
const modulus = 2 ** 52

export interface BucketSum {
  sum: number
  rows: number
}

/** Sums of the hashes of rows: one for all tables, and one for each bucket of each table. */
export class RowDigest {
  root = 0
  /** By `table × bucketCount + bucket`. */
  readonly buckets = new Map<number, BucketSum>()
  readonly #hash = new KeyedHash('collections')

  hashOf(key: string, row: string): number {
    return this.#hash.hash53(`${key}\0${row}`) % modulus
  }

  replace(table: number, key: string, before: string | undefined, row: string | undefined): void {
    const number = table * bucketCount + bucketOf(key)
    const added = row === undefined ? 0 : this.hashOf(key, row)
    const removed = before === undefined ? 0 : this.hashOf(key, before)
    const change = (added + modulus - removed) % modulus
    const bucket = this.buckets.getOrInsertComputed(number, () => ({ sum: 0, rows: 0 }))
    bucket.sum = (bucket.sum + change) % modulus
    bucket.rows += Number(row !== undefined) - Number(before !== undefined)
    this.root = (this.root + change) % modulus
  }
}
