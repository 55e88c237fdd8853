import type { Lsn, Store } from '../../store/port.ts'
import type { TableName } from '../../store/tables/names.ts'
import type { Codec, LargeTable, Table } from '../../store/tables/table.ts'

/**
 * The name identifies the table between nodes. A stored table also needs a number in `tableNumbers` and a new store format, because
 * an older version cannot open a store with a table that it does not know.
 */
type TablePlace =
  { readonly isStored: true; readonly name: TableName } | { readonly isStored: false; readonly name: string }

export type TableDeclaration<T> = TablePlace & {
  /** The form of a row on disk and between nodes. For JSON, use `json(shape)`, which checks the rows of other nodes. */
  readonly codec: Codec<T>
  /**
   * Combines two versions of a row. The result must not depend on the order of the versions, or on repeats, as with `Math.max`.
   * The function must return `known` itself if `other` adds nothing.
   */
  readonly merge: (known: T, other: T, key: string) => T
  /**
   * Checks or adapts a row of another node before it is merged.
   * @param aheadMs how far the clock of that node is ahead at least; 0: that is not known
   */
  readonly received?: (row: T, aheadMs: number) => T
  /** Selects rows that are never sent. */
  readonly isLocal?: (key: string) => boolean
}

export interface RowChange<T> {
  readonly key: string
  readonly row: T | undefined
  readonly before: T | undefined
  /**
   *   own         this node has changed the row
   *   received    the row of another node has replaced it
   *   combined    it was merged with the row of another node, and the result differs from both
   *   forgotten   `forget` was called
   */
  readonly cause: 'own' | 'received' | 'combined' | 'forgotten'
}

/**
 * Rows by key that every node has completely and may change. `ReplicatedTables` sends the changes to the other nodes.
 * A deletion must be a row that wins the merge, because a missing row returns from a node that still has it.
 */
export class ReplicatedTable<T> implements Iterable<[key: string, row: T]> {
  readonly declaration: TableDeclaration<T>
  /** The position of the last change in the log. */
  lsn: Lsn = 0
  readonly #rows: Table<T> | Map<string, T>
  readonly #listeners: ((change: RowChange<T>) => void)[] = []

  constructor(store: Pick<Store, 'table'>, declaration: TableDeclaration<T>) {
    this.declaration = declaration
    this.#rows = declaration.isStored ? store.table(declaration.name, declaration.codec) : new Map()
  }

  get size(): number {
    return this.#rows.size
  }

  /** See `LargeTable.packedBytes`. */
  get packedBytes(): number {
    return (this.#rows as LargeTable<T>).packedBytes
  }

  get(key: string): T | undefined {
    return this.#rows.get(key)
  }

  [Symbol.iterator](): Iterator<[key: string, row: T]> {
    return this.#rows[Symbol.iterator]()
  }

  keys(): Iterable<string> {
    return this.#rows.keys()
  }

  /** The rows that other nodes get. */
  shared(): [key: string, row: T][] {
    return [...this].filter(([key]) => this.declaration.isLocal?.(key) !== true)
  }

  /** The rows whose keys have this result of `bucketOf`. Only for `largeTables`. */
  bucket(number: number): Iterable<[key: string, row: T]> {
    return (this.#rows as LargeTable<T>).bucket(number)
  }

  /** See `LargeTable.buckets`. */
  buckets(from: number, to: number): Iterable<[key: string, row: T]>[] {
    return (this.#rows as LargeTable<T>).buckets(from, to)
  }

  /** Merges a change of this node into its row. */
  merge(key: string, row: T): void {
    const merged = this.#merged(key, row)
    if (merged !== this.get(key)) this.#write(key, merged, 'own')
  }

  /** As `merge`, for a row that is known to win over the present one. It is sent even if it is equal. */
  replace(key: string, row: T): void {
    this.#write(key, row, 'own')
  }

  /** Merges the row of another node. @returns whether it has changed the table */
  receive(key: string, sent: T, aheadMs = 0): boolean {
    if (sent === this.get(key)) return false
    const row = this.declaration.received?.(sent, aheadMs) ?? sent
    const merged = this.#merged(key, row)
    if (merged === this.get(key)) return false
    this.#write(key, merged, merged === row ? 'received' : 'combined')
    return true
  }

  /**
   * Removes a row from this node only, to limit the size of the table. All nodes should forget rows by the same rule.
   * @param rest stays in its place
   */
  forget(key: string, rest?: T): void {
    this.#write(key, rest, 'forgotten')
  }

  /** Calls the listener after each later change. It may change the table. */
  onChange(listener: (change: RowChange<T>) => void): void {
    this.#listeners.push(listener)
  }

  /** Calls `send` for each later change that no other node has. */
  onUnsent(send: (key: string, row: T) => void): void {
    this.onChange(({ key, row, cause }) => {
      const isNew = cause === 'own' || cause === 'combined'
      if (isNew && row !== undefined && this.declaration.isLocal?.(key) !== true) send(key, row)
    })
  }

  #merged(key: string, row: T): T {
    const known = this.get(key)
    return known === undefined ? row : this.declaration.merge(known, row, key)
  }

  #write(key: string, row: T | undefined, cause: RowChange<T>['cause']): void {
    const change = { key, row, before: this.get(key), cause }
    const lsn = row === undefined ? this.#rows.delete(key) : this.#rows.set(key, row)
    if (typeof lsn === 'number') this.lsn = Math.max(this.lsn, lsn)
    for (const listener of this.#listeners) listener(change)
  }
}
