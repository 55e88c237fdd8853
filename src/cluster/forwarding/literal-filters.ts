import { isFlatFilter } from '../../base/message/amqp/dotted-levels.ts'
import { assert } from '../../base/message/reason.ts'
import { levelsOf, type ParsedFilter } from '../../base/message/topic.ts'
import type { KeyedHash } from '../../base/util/keyed-hash.ts'
import { HashIndex } from '../../routing/hash-index.ts'
import { Column, type PackedKeys } from '../../store/tables/packed-keys.ts'
import { KeyKind } from '../gossip/keys.ts'

/** Each level of a topic may need a hash of all levels up to it, so this limits the work for one topic. */
const maxFilterLength = 256
const shapeBits = 12
const versionBits = 14
const wholeName = 0
const slash = 0x2f
const hash = 0x23

interface NodeKeys<P> {
  readonly node: P
  readonly number: number
  /** Undefined: the node has no literal filter, and its table may be released. */
  keys: PackedKeys | undefined
}

/** Whether `LiteralFilters` can have the filter. Those with a dot are left out, because `spellingsOf` needs them in a tree. */
export function isLiteral({ filter, group }: ParsedFilter): boolean {
  if (group !== undefined || filter.length > maxFilterLength) return false
  if (/[+.\P{ASCII}]/u.test(filter) || isFlatFilter(filter)) return false
  if (!filter.endsWith('#')) return true
  // `#` and `$tenant/NAME/#` do not match a next level that begins with "$" [MQTT-4.7.2-1].
  return filter.startsWith('$') ? levelsOf(filter) > 3 : filter.length > '/#'.length
}

/**
 * The filters of other nodes that have no wildcard but a final `#`. Only a hash of each is kept here. Its text is a key of its node's
 * table anyway, where it gets a value in the `routed` column. The table compares the text, so a collision of hashes has no effect.
 *
 *   topic d/7/set ─▶ d/7/set · d/#, d/7/#, d/7/set/# ─▶ those with a shape in use ─▶ nodes with that hash ─▶ their tables
 *
 * The _shape_ of a filter is the length and the first and last character of its literal part, and whether `#` follows. A fleet has few
 * shapes, so most topics need one key or none.
 */
export class LiteralFilters<P> {
  /** The results of the last `find`. A node is listed once for each of its filters that match. */
  readonly foundNodes: P[] = []
  readonly foundValues: number[] = []
  readonly #hash: KeyedHash
  readonly #keysOf: (node: P) => PackedKeys
  /** From the hash of each filter to the number of its node. Searching all tables instead would cost a cache miss for each node. */
  readonly #index = new HashIndex(8)
  readonly #byNode = new Map<P, NodeKeys<P>>()
  /** By number, from 1. */
  readonly #byNumber: (NodeKeys<P> | undefined)[] = [undefined]
  /** The number of filters by `shapeOf`. */
  readonly #shapes = new Int32Array(1 << shapeBits)
  /** By the upper bits of a hash: the version of the last change. */
  readonly #versions = new Float64Array(1 << versionBits)
  /** The version at which a shape last lost its last filter. `changedSince` does not look for keys of that shape. */
  #shapeEndedVersion = 0
  /** The result of `#listKeys`: `wholeName`, or the number of bytes of the name that `/#` follows. */
  readonly #ends = new Int32Array(1 + maxFilterLength)
  /** The key that is searched for. */
  readonly #key = Buffer.alloc(1 + maxFilterLength + '/#'.length, KeyKind.filter)

  /** @param keysOf the table of a node. It must stay the same while it has a value in the `routed` column */
  constructor(hash: KeyedHash, keysOf: (node: P) => PackedKeys) {
    this.#hash = hash
    this.#keysOf = keysOf
  }

  /** Without the tables of the nodes. */
  get bytes(): number {
    return this.#index.bytes
  }

  /**
   * @param key of a filter for which `isLiteral` is true
   * @param value 0 removes the filter
   * @param version larger than in each earlier call
   */
  set(node: P, key: string, value: number, version: number): void {
    const entry = this.#byNode.get(node) ?? this.#addNode(node)
    const keys = entry.keys ?? (value === 0 ? undefined : this.#keysOf(node))
    if (keys === undefined) return
    const before = keys.set(key, Column.routed, value)
    if (before === value) return
    entry.keys = keys.size(Column.routed) === 0 ? undefined : keys
    this.#hash.update(key)
    const { low } = this.#hash
    this.#versions[low >>> (32 - versionBits)] = version
    if (before === 0) {
      this.#index.insert(low, entry.number)
      this.#shapes[shapeOfKey(key)]!++
    } else if (value === 0) {
      this.#index.remove(low, entry.number)
      if (--this.#shapes[shapeOfKey(key)]! === 0) this.#shapeEndedVersion = version
    }
  }

  /** Fills `foundNodes` and `foundValues` with the filters that match a topic name. Returns their number. */
  find(name: Uint8Array): number {
    let count = 0
    for (let at = 0, keys = this.#listKeys(name); at < keys; at++)
      count = this.#findKey(this.#hashKey(name, this.#ends[at]!), count)
    return count
  }

  /** Whether the result of `find` may have changed after `version`. This reads no table, so it is much faster. */
  changedSince(version: number, name: Uint8Array): boolean {
    if (this.#shapeEndedVersion > version) return true
    for (let at = 0, keys = this.#listKeys(name); at < keys; at++) {
      this.#hashKey(name, this.#ends[at]!)
      if (this.#versions[this.#hash.low >>> (32 - versionBits)]! > version) return true
    }
    return false
  }

  checkInvariants(): void {
    const shapes = new Int32Array(this.#shapes.length)
    let filters = 0
    for (const { node, number, keys } of this.#byNode.values()) {
      if (keys === undefined) continue
      assert(keys === this.#keysOf(node) && keys.size(Column.routed) > 0)
      for (const [key] of keys.entries(Column.routed)) {
        filters++
        shapes[shapeOfKey(key)]!++
        this.#hash.update(key)
        let found = this.#index.first(this.#hash.low)
        while (found !== 0 && found !== number) found = this.#index.next()
        assert(found === number)
      }
    }
    assert(filters === this.#index.size && shapes.every((count, shape) => count === this.#shapes[shape]))
  }

  #addNode(node: P): NodeKeys<P> {
    const entry = { node, number: this.#byNumber.length, keys: undefined }
    this.#byNode.set(node, entry)
    this.#byNumber.push(entry)
    return entry
  }

  /** Fills `#ends` with the keys that would match the name, and have a shape in use. Returns their number. */
  #listKeys(name: Uint8Array): number {
    if (this.#index.size === 0) return 0
    const { length } = name
    const shapes = this.#shapes
    let count = 0
    if (length <= maxFilterLength && shapes[shapeOf(length, name[0]!, name[length - 1]!, false)] !== 0)
      this.#ends[count++] = wholeName
    // `a/#` also matches `a` (MQTT 5.0, 4.7.1.2).
    for (let end = 1, last = Math.min(length, maxFilterLength); end <= last; end++)
      if ((end === length || name[end] === slash) && shapes[shapeOf(end, name[0]!, name[end - 1]!, true)] !== 0)
        this.#ends[count++] = end
    return count
  }

  /** Sets `#key` and `#hash` for an element of `#ends`. Returns the length of the key. */
  #hashKey(name: Uint8Array, end: number): number {
    const key = this.#key
    let length = 1
    for (let at = 0, literal = end === wholeName ? name.length : end; at < literal; at++) key[length++] = name[at]!
    if (end !== wholeName) {
      key[length++] = slash
      key[length++] = hash
    }
    this.#hash.updateAscii(key, length)
    return length
  }

  /** Adds the nodes that have `#key` to the first `before` results. Returns the new count. */
  #findKey(length: number, before: number): number {
    let count = before
    for (let number = this.#index.first(this.#hash.low); number !== 0; number = this.#index.next()) {
      const { node, keys } = this.#byNumber[number]!
      // If two filters of a node have the same hash, the index has that node twice.
      let at = before
      while (at < count && this.foundNodes[at] !== node) at++
      const value = at < count ? 0 : keys!.getAscii(this.#key, length, Column.routed)
      if (value === 0) continue
      this.foundNodes[count] = node
      this.foundValues[count++] = value
    }
    return count
  }
}

/** If two shapes have the same result, a key is searched for without need, which is harmless. */
function shapeOf(length: number, first: number, last: number, endsInHash: boolean): number {
  return Math.imul((length << 17) | (endsInHash ? 1 << 16 : 0) | (first << 8) | last, 0x9e3779b1) >>> (32 - shapeBits)
}

/** The literal part begins behind the `KeyKind`. */
function shapeOfKey(key: string): number {
  const endsInHash = key.endsWith('#')
  const end = endsInHash ? key.length - '/#'.length : key.length
  return shapeOf(end - 1, key.charCodeAt(1), key.charCodeAt(end - 1), endsInHash)
}
