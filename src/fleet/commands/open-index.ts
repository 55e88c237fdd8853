import { addCount } from '../../base/util/add-count.ts'
import { hashOf } from '../../base/util/hash.ts'

/** A map of 200,000 entries would block for milliseconds when it grows. */
const shardBits = 6
/** A list takes less memory than maps, but each change searches it. */
const maxListed = 8

/** By group: how often each value was added. */
type Groups<T> = Map<string, Map<T, number>>
/** A value is in a list once for each time that it was added. */
type Bucket<T> = T | T[] | Groups<T>

/** Finds values by the hash of a key. The index keeps no keys, so the caller must check what it finds. */
export class OpenIndex<T extends object> {
  size = 0
  readonly #shards: Map<number, Bucket<T>>[] = []
  readonly #groupOf: (value: T) => string

  /** @param groupOf `find` can skip the values of a group without visiting them */
  constructor(groupOf: (value: T) => string) {
    this.#groupOf = groupOf
  }

  add(key: string, value: T): void {
    const [shard, hash] = this.#placeOf(key)
    const known = shard.get(hash)
    this.size++
    if (known === undefined) shard.set(hash, value)
    else if (known instanceof Map) this.#count(known, value, 1)
    else if (!Array.isArray(known)) shard.set(hash, [known, value])
    else if (known.push(value) > maxListed) {
      const groups: Groups<T> = new Map()
      for (const one of known) this.#count(groups, one, 1)
      shard.set(hash, groups)
    }
  }

  /** The value must have been added. */
  delete(key: string, value: T): void {
    const [shard, hash] = this.#placeOf(key)
    const known = shard.get(hash)
    this.size--
    if (known instanceof Map) {
      this.#count(known, value, -1)
      if (known.size === 0) shard.delete(hash)
    } else if (Array.isArray(known) && known.length > 1) known.splice(known.indexOf(value), 1)
    else shard.delete(hash)
  }

  /** Each value once. */
  find(key: string, isWanted: (group: string) => boolean = () => true): T[] {
    const [shard, hash] = this.#placeOf(key)
    const known = shard.get(hash)
    if (known === undefined) return []
    if (known instanceof Map)
      return [...known].flatMap(([group, values]) => (isWanted(group) ? [...values.keys()] : []))
    return (Array.isArray(known) ? [...new Set(known)] : [known]).filter((value) => isWanted(this.#groupOf(value)))
  }

  #count(groups: Groups<T>, value: T, change: 1 | -1): void {
    const group = this.#groupOf(value)
    const values = groups.get(group) ?? new Map<T, number>()
    addCount(values, value, change)
    if (values.size > 0) groups.set(group, values)
    else groups.delete(group)
  }

  #placeOf(key: string): [shard: Map<number, Bucket<T>>, hash: number] {
    const hash = hashOf(key)
    return [(this.#shards[hash % 2 ** shardBits] ??= new Map()), hash >>> shardBits]
  }
}
