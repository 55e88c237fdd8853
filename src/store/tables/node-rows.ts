import { KeyedHash } from '../../base/util/keyed-hash.ts'
import { Column, PackedKeys } from './packed-keys.ts'
import type { Table } from './table.ts'

type KeyList = readonly [node: string, keys: Iterable<string>]

/** `peer-tables`. */
export interface NodeTable extends Table<number> {
  readonly rows: NodeRows
}

/**
 * The rows of `peer-tables`: integers in (0, 2^53) by `node \0 key`, in the `stored` column of one `PackedKeys` for each node. Gossip
 * keeps its replica of that node in the `current` column, and forwarding its filters in `routed`, so each key is in memory once.
 */
export class NodeRows {
  readonly byNode = new Map<string, PackedKeys>()
  /** The next checkpoint writes these rows, and the recent entries of `byNode`. */
  #changed = new Map<string, PackedKeys>()
  /** It also writes all rows that these nodes had before `deleteAll`. */
  readonly #deleted: KeyList[] = []
  #deletingNode: string | undefined = undefined
  #hash: KeyedHash | undefined = undefined
  // The row that was used last, because a change uses it several times.
  #row: string | undefined = undefined
  #node = ''
  #key = ''

  get size(): number {
    let size = 0
    for (const keys of this.byNode.values()) size += keys.size(Column.stored)
    return size
  }

  /** With the replicas of gossip. */
  get bytes(): number {
    return [...this.byNode.values(), ...this.#changed.values()].reduce((sum, keys) => sum + keys.bytes, 0)
  }

  /** Gossip needs its own hash, which is not known while the store is read. */
  useHash(hash: KeyedHash): void {
    this.#hash = hash
    for (const keys of this.byNode.values()) keys.rehash(hash)
  }

  /** Creates them if necessary. */
  keysOf(node: string): PackedKeys {
    return this.#keysIn(this.byNode, node)
  }

  /** Gossip does not use the keys of the node any more. */
  release(node: string): void {
    const keys = this.byNode.get(node)
    if (keys?.size(Column.stored) === 0 && keys.size(Column.routed) === 0) this.byNode.delete(node)
  }

  /** Saves the next calls the work of splitting the row. */
  rowOf(node: string, key: string): string {
    this.#node = node
    this.#key = key
    return (this.#row = `${node}\0${key}`)
  }

  get(row: string): number | undefined {
    return this.#find(row)?.get(this.#key, Column.stored) || undefined
  }

  has(row: string): boolean {
    return this.get(row) !== undefined
  }

  set(row: string, value: number): void {
    const keys = this.#find(row) ?? this.keysOf(this.#node)
    keys.set(this.#key, Column.stored, value)
  }

  delete(row: string): boolean {
    return (this.#find(row)?.set(this.#key, Column.stored, 0) ?? 0) !== 0
  }

  /** Calls `deleteRow` for each key of the node. Their rows are marked as dirty together, which is much faster. */
  deleteAll(node: string, deleteRow: (key: string) => void): void {
    const keys = this.byNode.get(node)
    if (keys === undefined || keys.size(Column.stored) === 0) return
    const former = keys.allKeys()
    this.#deletingNode = node
    for (const [key] of keys.entries(Column.stored)) deleteRow(key)
    this.#deletingNode = undefined
    this.#deleted.push([node, former])
  }

  *entries(): Generator<[row: string, value: number], void, void> {
    for (const [node, keys] of this.byNode)
      for (const [key, value] of keys.entries(Column.stored)) yield [this.rowOf(node, key), value]
  }

  *keys(): Generator<string, void, void> {
    for (const [row] of this.entries()) yield row
  }

  /** See `PackedKeys.presentKeys`. */
  presentKeys(): Iterable<string> {
    return this.#rowsOf(Array.from(this.byNode, ([node, keys]) => [node, keys.presentKeys(Column.stored)]))
  }

  /** The next checkpoint must write the row. For a new one, that takes no memory. */
  markDirty(row: string): void {
    if (this.#find(row)?.isRecent(this.#key, Column.stored) || this.#node === this.#deletingNode) return
    this.#keysIn(this.#changed, this.#node).set(this.#key, Column.stored, 1)
  }

  /** The row comes from the index, as did all before it. */
  markIndexed(row: string): void {
    this.#find(row)?.clearRecent()
  }

  /** Includes the rows that were marked since the last call. */
  takeDirty(): { keys(): Iterable<string> } {
    const lists = [...this.#changed, ...this.byNode].map(
      ([node, keys]) => [node, keys.recentKeys(Column.stored)] as const,
    )
    lists.push(...this.#deleted.splice(0))
    for (const keys of this.byNode.values()) keys.clearRecent()
    this.#changed = new Map()
    return { keys: () => this.#rowsOf(lists) }
  }

  #find(row: string): PackedKeys | undefined {
    if (row !== this.#row) {
      const at = row.indexOf('\0')
      this.#row = row
      if (at !== this.#node.length || !row.startsWith(this.#node)) this.#node = row.slice(0, at)
      this.#key = row.slice(at + 1)
    }
    return this.byNode.get(this.#node)
  }

  #keysIn(tables: Map<string, PackedKeys>, node: string): PackedKeys {
    return tables.getOrInsertComputed(node, () => new PackedKeys(this.#hash ?? new KeyedHash(node)))
  }

  *#rowsOf(lists: readonly KeyList[]): Generator<string, void, void> {
    for (const [node, keys] of lists) for (const key of keys) yield this.rowOf(node, key)
  }
}
