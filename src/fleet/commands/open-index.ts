import { addCount } from '../../base/util/add-count.ts'
import { hashOf } from '../../base/util/hash.ts'

/** A map of 200,000 entries would block for milliseconds when it grows. */
const shardBits = 6
/** A list takes less memory than a map, but each change searches it. */
const maxListed = 8

/** A value is in a list once for each time that it was added. A map counts these times. */
type Bucket<T> = T | T[] | Map<T, number>

/** Finds values by the hash of a key. The index keeps no keys, so the caller must check what it finds. */
export class OpenIndex<T extends object> {
  size = 0
  readonly #shards: Map<number, Bucket<T>>[] = []

  add(key: string, value: T): void {
    const [shard, hash] = this.#placeOf(key)
    const known = shard.get(hash)
    this.size++
    if (known === undefined) shard.set(hash, value)
    else if (known instanceof Map) addCount(known, value, 1)
    else if (!Array.isArray(known)) shard.set(hash, [known, value])
    else if (known.push(value) > maxListed) {
      const counts = new Map<T, number>()
      for (const one of known) addCount(counts, one, 1)
      shard.set(hash, counts)
    }
  }

  /** The value must have been added. */
  delete(key: string, value: T): void {
    const [shard, hash] = this.#placeOf(key)
    const known = shard.get(hash)
    this.size--
    if (known instanceof Map) {
      addCount(known, value, -1)
      if (known.size === 0) shard.delete(hash)
    } else if (Array.isArray(known) && known.length > 1) known.splice(known.indexOf(value), 1)
    else shard.delete(hash)
  }

  /** Each value once. */
  find(key: string): T[] {
    const [shard, hash] = this.#placeOf(key)
    const known = shard.get(hash)
    if (known === undefined) return []
    if (known instanceof Map) return [...known.keys()]
    return Array.isArray(known) ? [...new Set(known)] : [known]
  }

  #placeOf(key: string): [shard: Map<number, Bucket<T>>, hash: number] {
    const hash = hashOf(key)
    return [(this.#shards[hash % 2 ** shardBits] ??= new Map()), hash >>> shardBits]
  }
}
