import type { Clock } from '../../base/host.ts'
import { rowWithoutTime } from '../older-formats/reader-table.ts'
import type { ReplicatedTable } from '../../coordination/tables/table.ts'
import type { ReplicatedTables } from '../../coordination/tables/tables.ts'
import type { Codec } from '../../store/tables/table.ts'
import { hashOf } from '../../base/util/hash.ts'
import { addressOfKey } from '../tables.ts'

/** Of two rows, the one with the greater `changedMs` and `node` wins. */
export interface ReaderRow {
  /** A whole number above 0. Undefined: it is deleted. */
  readonly value: number | undefined
  /** The Unix time of the change, but above that of the row before. */
  readonly changedMs: number
  readonly node: string
}

export interface ReaderTableParts {
  readonly replicatedTables: ReplicatedTables
  readonly clock: Pick<Clock, 'wall'>
}

interface ReaderTableOptions {
  readonly name: 'known-readers' | 'group-starts'
  /** The name of this node. */
  readonly self: string
  /** Further values replace the oldest ones. */
  readonly maxValues: number
  /** For values that are times: converts one from the clock of a node that is ahead. */
  readonly inOwnTime?: (value: number, aheadMs: number) => number
}

const maxDeletions = 1000
/** Rows are forgotten when they exceed their limit by this factor, so that the search for the oldest ones is rare. */
const excess = 1.1

/** A number for each of the groups and persistent readers of streams, on all nodes. The last change wins. */
export class ReaderTable {
  readonly rows: ReplicatedTable<ReaderRow>
  readonly options: ReaderTableOptions
  readonly #clock: Pick<Clock, 'wall'>
  #values = 0

  constructor({ replicatedTables, clock }: ReaderTableParts, options: ReaderTableOptions) {
    const { name, inOwnTime } = options
    this.options = options
    this.#clock = clock
    this.rows = replicatedTables.open<ReaderRow>({
      name,
      isStored: true,
      codec: rowCodec,
      merge: (known, other) => (isLater(other, known) ? other : known),
      received: (row, aheadMs) =>
        inOwnTime && row.value !== undefined ? { ...row, value: inOwnTime(row.value, aheadMs) } : row,
    })
    for (const [, { value }] of this.rows) if (value !== undefined) this.#values++
    this.rows.onChange(({ row, before }) => {
      this.#values += Number(row?.value !== undefined) - Number(before?.value !== undefined)
      if (row !== undefined) this.#forgetOldest(row.value === undefined)
    })
  }

  /** Without deletions. */
  get size(): number {
    return this.#values
  }

  /** @param key begins with the address of a stream */
  get(key: string): number | undefined {
    return this.rows.get(rowKeyOf(key))?.value
  }

  set(key: string, value: number | undefined): void {
    const rowKey = rowKeyOf(key)
    const before = this.rows.get(rowKey)
    if (before?.value === value) return
    const changedMs = Math.max(Math.floor(this.#clock.wall()), (before?.changedMs ?? 0) + 1)
    this.rows.replace(rowKey, { value, changedMs, node: this.options.self })
  }

  #forgetOldest(ofDeletions: boolean): void {
    const count = ofDeletions ? this.rows.size - this.#values : this.#values
    const limit = ofDeletions ? maxDeletions : this.options.maxValues
    if (count <= limit * excess) return
    const rows = [...this.rows].filter(([, { value }]) => (value === undefined) === ofDeletions)
    rows.sort(([, one], [, other]) => one.changedMs - other.changedMs)
    for (const [rowKey] of rows.slice(0, count - limit)) this.rows.forget(rowKey)
  }
}

/** Has a hash, because client ids can be long. */
function rowKeyOf(key: string): string {
  return `${addressOfKey(key)}/${hashOf(key)}`
}

function isLater(one: ReaderRow, other: ReaderRow): boolean {
  return one.changedMs === other.changedMs ? one.node > other.node : one.changedMs > other.changedMs
}

/** value, or 0 for a deletion (f64) · changedMs (varint) · node (text) */
const rowCodec: Codec<ReaderRow> = {
  write(writer, { value = 0, changedMs, node }) {
    writer.f64(value)
    writer.varint(changedMs)
    writer.text(node)
  },
  read(reader) {
    const value = reader.f64() || undefined
    return reader.left === 0 ? rowWithoutTime(value) : { value, changedMs: reader.varint(), node: reader.text() }
  },
}
