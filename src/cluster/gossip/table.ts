import { type KeyedHash, mix, upperBits } from '../../base/util/keyed-hash.ts'
import { Column, PackedKeys, positionBits } from '../../store/tables/packed-keys.ts'

/** Each key has a position in [0, positions), derived from its hash and the same on all nodes. Snapshots are sent in this order. */
export const positions = 1 << positionBits

/**
 * The table of one node: keys with integer values, and a hash of the contents.
 *
 *   small table: a snapshot has one shard       large table: a snapshot has one shard for each position
 *   hash: exclusive or of the hashes of all (key, value), so each change updates it, and the order does not matter
 */
export class GossipTable {
  /** The hash of the contents: two integers of 32 bits. */
  low = 0
  high = 0
  readonly #hash: KeyedHash
  readonly #shardAtKeys: number
  readonly #keys: PackedKeys
  #isSharded = false
  /** The `kindBit` of each key that was ever set. Each handover looks for relays and ends of sessions, which most tables lack. */
  #kinds = 0

  /** @param keys with the same hash, and an empty `current` column */
  constructor(hash: KeyedHash, shardAtKeys = 8192, keys = new PackedKeys(hash)) {
    this.#hash = hash
    this.#shardAtKeys = shardAtKeys
    this.#keys = keys
  }

  get size(): number {
    return this.#keys.size(Column.current)
  }

  get bytes(): number {
    return this.#keys.bytes
  }

  /** 0: absent. */
  get(key: string): number {
    return (this.#kinds & kindBit(key)) === 0 ? 0 : this.#keys.get(key, Column.current)
  }

  position(key: string): number {
    this.#hash.update(key)
    return this.#hash.high >>> (32 - positionBits)
  }

  /** Returns the previous value. A value of 0 removes the key. */
  set(key: string, value: number): number {
    const before = this.#keys.set(key, Column.current, value)
    if (before === value) return before
    if (before !== 0) this.#toggle(before)
    if (value === 0) return before
    this.#toggle(value)
    this.#kinds |= kindBit(key)
    this.reserve(this.size)
    return before
  }

  /** Prepares the table for `size` keys. */
  reserve(size: number): void {
    if (size > this.#shardAtKeys) this.#isSharded = true
  }

  /** Once sharded, a table stays sharded. */
  get isUnsharded(): boolean {
    return !this.#isSharded
  }

  /** The entries at `position`; all if the table is unsharded. Includes keys that are added meanwhile, or their receiver would sweep them. */
  shard(position: number): IterableIterator<[key: string, value: number]> {
    return this.#keys.entriesAt(this.#isSharded ? position : undefined, Column.current)
  }

  /** The keys that `shard` has now. */
  keysOfShard(position: number): Iterable<string> {
    return this.#isSharded ? this.#keys.keysAt(position, Column.current) : this.#keys.presentKeys(Column.current)
  }

  entries(): IterableIterator<[key: string, value: number]> {
    return this.#keys.entries(Column.current)
  }

  /** Adds the key that was set last, with `value`, to the hash of the contents, or removes it. */
  #toggle(value: number): void {
    const { low, high } = this.#keys.keyHash
    const salt = mix((value | 0) + 0x3c6ef372) ^ upperBits(value)
    this.low ^= mix(low ^ salt)
    this.high ^= mix(high + salt)
  }
}

/** The first character of a key is its `KeyKind`. Kinds may share a bit. */
function kindBit(key: string): number {
  return 1 << (key.charCodeAt(0) & 31)
}

// A key may have 64 KiB, so their total length is limited too.
const charactersPerChange = 64
const spareCharacters = 512 * 1024

/** The last changes of a table: a ring buffer that grows up to a limit, and then drops the oldest. Each change is one version. */
export class RecentChanges {
  /** Contains the versions in (since, until]. */
  since = 0
  until = 0
  readonly #capacity: number
  #characters = 0
  #keys: string[] = []
  #values: number[] = []

  constructor(capacity: number) {
    this.#capacity = capacity
  }

  push(key: string, value: number): void {
    if (this.until - this.since === this.#keys.length) {
      if (this.#keys.length < this.#capacity) this.#grow()
      else this.#dropOldest()
    }
    const at = this.until++ % this.#keys.length
    this.#keys[at] = key
    this.#values[at] = value
    this.#characters += key.length
    while (this.#characters > spareCharacters + charactersPerChange * this.#capacity) this.#dropOldest()
  }

  /** Drops all changes. The next one has the version `version` + 1. */
  restart(version: number): void {
    this.since = this.until = version
    this.#characters = 0
    this.#keys = []
    this.#values = []
  }

  key(version: number): string {
    return this.#keys[(version - 1) % this.#keys.length]!
  }

  value(version: number): number {
    return this.#values[(version - 1) % this.#keys.length]!
  }

  #dropOldest(): void {
    const at = this.since++ % this.#keys.length
    this.#characters -= this.#keys[at]!.length
    this.#keys[at] = ''
  }

  #grow(): void {
    const length = Math.min(this.#capacity, Math.max(4, this.#keys.length * 2))
    const keys = new Array<string>(length).fill('')
    const values = new Array<number>(length).fill(0)
    for (let version = this.since + 1; version <= this.until; version++) {
      keys[(version - 1) % length] = this.key(version)
      values[(version - 1) % length] = this.value(version)
    }
    this.#keys = keys
    this.#values = values
  }
}
