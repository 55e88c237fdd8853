import { hashOf } from '../util/hash.ts'

/** A map of 200,000 entries would block for milliseconds when it grows. */
const shardBits = 6

/** Finds values by the hash of a key. The index keeps no keys, so the caller must check what it finds. */
export class OpenIndex<T extends object> {
  size = 0
  /** A value is in a list once for each time that it was added. */
  readonly #shards: Map<number, T | T[]>[] = []

  add(key: string, value: T): void {
    const [shard, hash] = this.#placeOf(key)
    const known = shard.get(hash)
    if (Array.isArray(known)) known.push(value)
    else shard.set(hash, known === undefined ? value : [known, value])
    this.size++
  }

  /** The value must have been added. */
  delete(key: string, value: T): void {
    const [shard, hash] = this.#placeOf(key)
    const known = shard.get(hash)
    if (Array.isArray(known) && known.length > 1) known.splice(known.indexOf(value), 1)
    else shard.delete(hash)
    this.size--
  }

  /** Each value once. */
  find(key: string): Iterable<T> {
    const [shard, hash] = this.#placeOf(key)
    const known = shard.get(hash)
    return Array.isArray(known) ? new Set(known) : known === undefined ? [] : [known]
  }

  #placeOf(key: string): [shard: Map<number, T | T[]>, hash: number] {
    const hash = hashOf(key)
    return [(this.#shards[hash % 2 ** shardBits] ??= new Map()), hash >>> shardBits]
  }
}
