import { isFlatFilter } from '../../base/message/amqp/dotted-levels.ts'
import { assert } from '../../base/message/reason.ts'
import { levelsOf, type ParsedFilter } from '../../base/message/topic.ts'
import { Column, type PackedKeys } from '../../store/tables/packed-keys.ts'
import { KeyKind } from '../gossip/keys.ts'

/** Each level of a topic may need a hash of all levels up to it, so this limits the work for one topic. */
const maxFilterLength = 256
const shapeBits = 12
const slash = 0x2f
const hash = 0x23

/** The table of a node that has at least one literal filter. */
interface NodeKeys<P> {
  readonly node: P
  readonly keys: PackedKeys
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
 * The filters of other nodes that have no wildcard but a final `#`. They take no memory here: each is a key of its node's table anyway,
 * where it gets a value in the `routed` column. A search hashes the keys that could match, and finds them in the index of each table.
 * The table compares the text, so a collision of hashes has no effect.
 *
 *   topic d/7/set ─▶ d/7/set · d/#, d/7/#, d/7/set/# ─▶ those with a shape in use ─▶ table of each node
 *
 * The _shape_ of a filter is the length and the first and last character of its literal part, and whether `#` follows. A fleet has few
 * shapes, so most topics need one key or none.
 */
export class LiteralFilters<P> {
  /** The results of the last `find`. A node is listed once for each of its filters that match. */
  readonly foundNodes: P[] = []
  readonly foundValues: number[] = []
  readonly #keysOf: (node: P) => PackedKeys
  readonly #tables = new Map<P, PackedKeys>()
  /** The same as a list, which a search reads without an iterator. */
  #list: readonly NodeKeys<P>[] = []
  /** The number of filters by `shapeOf`. */
  readonly #shapes = new Int32Array(1 << shapeBits)
  /** The key that is searched for. */
  readonly #key = Buffer.alloc(1 + maxFilterLength + '/#'.length, KeyKind.filter)

  /** @param keysOf the table of a node. All must have the same `KeyedHash` */
  constructor(keysOf: (node: P) => PackedKeys) {
    this.#keysOf = keysOf
  }

  /** @param key of a filter for which `isLiteral` is true @param value 0 removes the filter */
  set(node: P, key: string, value: number): void {
    const keys = this.#tables.get(node) ?? (value === 0 ? undefined : this.#keysOf(node))
    if (keys === undefined) return
    const before = keys.set(key, Column.routed, value)
    this.#shapes[shapeOfKey(key)]! += Number(value !== 0) - Number(before !== 0)
    if (keys.size(Column.routed) === 0) this.#tables.delete(node)
    else this.#tables.set(node, keys)
    if (this.#tables.size !== this.#list.length)
      this.#list = Array.from(this.#tables, ([one, ofOne]) => ({ node: one, keys: ofOne }))
  }

  /** Fills `foundNodes` and `foundValues` with the filters that match a topic name. Returns their number. */
  find(name: Uint8Array): number {
    if (this.#list.length === 0) return 0
    const { length } = name
    let count = length > maxFilterLength ? 0 : this.#findKey(name, length, false, 0)
    const lastEnd = Math.min(length, maxFilterLength)
    // `a/#` also matches `a` (MQTT 5.0, 4.7.1.2).
    for (let end = 1; end <= lastEnd; end++)
      if (end === length || name[end] === slash) count = this.#findKey(name, end, true, count)
    return count
  }

  checkInvariants(): void {
    const shapes = new Int32Array(this.#shapes.length)
    assert(this.#list.length === this.#tables.size)
    for (const { node, keys } of this.#list) {
      assert(keys === this.#tables.get(node) && keys === this.#keysOf(node) && keys.size(Column.routed) > 0)
      assert(keys.hashAscii(this.#key, 1) === this.#list[0]!.keys.hashAscii(this.#key, 1))
      for (const [key] of keys.entries(Column.routed)) shapes[shapeOfKey(key)]!++
    }
    assert(shapes.every((count, shape) => count === this.#shapes[shape]))
  }

  /** Adds the nodes with the filter whose literal part is `name[0, end)` to the first `count` results. Returns the new count. */
  #findKey(name: Uint8Array, end: number, endsInHash: boolean, count: number): number {
    if (this.#shapes[shapeOf(end, name[0]!, name[end - 1]!, endsInHash)] === 0) return count
    const key = this.#key
    let length = 1
    for (let at = 0; at < end; at++) key[length++] = name[at]!
    if (endsInHash) {
      key[length++] = slash
      key[length++] = hash
    }
    const list = this.#list
    const keyHash = list[0]!.keys.hashAscii(key, length)
    for (let i = 0; i < list.length; i++) {
      const { node, keys } = list[i]!
      const value = keys.getAscii(key, length, keyHash, Column.routed)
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
