import type { Lsn } from '../port.ts'
import { CorruptRecordError, RecordReader, type RecordWriter } from '../records/codec.ts'
import { BucketMap } from '../../base/util/bucket-map.ts'
import { hashSeed } from '../../base/platform/hash-seed.ts'
import { PackedMap } from '../../base/util/packed-map.ts'
import { numberCodec, textCodec } from './codecs.ts'
import { bucketedTables, largeTables, packedTables, type TableName, tableNames, tableNumbers } from './names.ts'
import { NodeRows } from './node-rows.ts'
import type { Codec, Table } from './table.ts'

// A row has the same form in the log and in the index:
//
//   number of the table varint · key text · 1 and the value, or 0 if the row is deleted

/** Keeps values encoded until their table is opened. A string takes less memory than a buffer. */
const encoded: Codec<string> = {
  write: (writer, value) => writer.bytes(Buffer.from(value, 'latin1'), 0, value.length),
  read: (reader) => reader.buffer.toString('latin1', reader.at, (reader.at = reader.end)),
}

type RowMap<V> = Pick<BucketMap<V>, 'size' | 'get' | 'has' | 'set' | 'delete'> & {
  keys(): Iterable<string>
  entries(): IterableIterator<[string, V]>
}

export type DirtyRows = Pick<RowMap<string>, 'keys'>

export class StoredTable implements Table<unknown> {
  readonly rows: RowMap<unknown>
  /** Keys that have changed since the last checkpoint began. Their values are empty. */
  #dirty: RowMap<string>
  #codec: Codec<unknown>
  readonly #tables: Tables

  constructor(
    readonly name: TableName,
    tables: Tables,
  ) {
    this.#tables = tables
    // The rows of a large table are texts, so the start need not pass over them again.
    this.#codec = largeTables.some((large) => large === name) ? textCodec : encoded
    this.rows = this.#newMap()
    if (name === 'peer-tables') [this.rows, this.#codec] = [new NodeRows(), numberCodec]
    this.#dirty = this.#newMap()
  }

  get size(): number {
    return this.rows.size
  }

  get packedBytes(): number {
    return this.rows instanceof PackedMap ? this.rows.bytes : 0
  }

  [Symbol.iterator](): Iterator<[string, unknown]> {
    return this.rows.entries()
  }

  get(key: string): unknown {
    return this.rows.get(key)
  }

  has(key: string): boolean {
    return this.rows.has(key)
  }

  keys(): Iterable<string> {
    return this.rows.keys()
  }

  set(key: string, value: unknown): Lsn {
    this.rows.set(key, value)
    return this.#tables.record(this, key)
  }

  delete(key: string): Lsn {
    return this.rows.delete(key) ? this.#tables.record(this, key) : 0
  }

  /** Only for `largeTables`. */
  bucket(number: number): Iterable<[string, unknown]> {
    return (this.rows as BucketMap<unknown>).bucket(number)
  }

  /** Only for `largeTables`. */
  buckets(from: number, to: number): Iterable<[string, unknown]>[] {
    return (this.rows as BucketMap<unknown>).buckets(from, to)
  }

  /** The next checkpoint must write the row. */
  markDirty(key: string): void {
    if (this.rows instanceof NodeRows) this.rows.markDirty(key)
    else this.#dirty.set(key, '')
  }

  /** Includes the rows that were marked since the last call. */
  takeDirty(): DirtyRows {
    if (this.rows instanceof NodeRows) return this.rows.takeDirty()
    const dirty = this.#dirty
    this.#dirty = this.#newMap()
    return dirty
  }

  /** Includes all keys that exist now and stay, and ends even if the table grows faster than it is read. */
  *presentKeys(): Generator<string, void, void> {
    let left = this.rows instanceof Map ? this.size : Infinity
    for (const key of this.rows instanceof NodeRows ? this.rows.presentKeys() : this.rows.keys()) {
      if (left-- === 0) return
      yield key
    }
  }

  /** Decodes the recovered rows, at the first call. @throws CorruptRecordError */
  open(codec: Codec<unknown>): void {
    for (const map of [this.rows, this.#dirty]) if (map instanceof PackedMap) map.endLoad()
    if (this.#codec !== encoded) return
    this.#codec = codec
    const reader = new RecordReader()
    for (const [key, value] of this.rows.entries()) {
      const bytes = Buffer.from(value as string, 'latin1')
      this.rows.set(key, codec.read(reader.over(bytes, 0, bytes.length)))
    }
  }

  /** Applies a row from its key on. See `Tables.load`. */
  load(reader: RecordReader, isIndexed: boolean): void {
    if (this.rows instanceof PackedMap) return this.#loadPacked(this.rows, reader, isIndexed)
    const key = reader.text()
    if (reader.u8() === 0) this.rows.delete(key)
    else this.rows.set(key, this.#codec.read(reader))
    if (!isIndexed) this.markDirty(key)
    else if (this.rows instanceof NodeRows) this.rows.markIndexed(key)
  }

  /** Writes the current state of a row. */
  writeRow(writer: RecordWriter, key: string): void {
    const value = this.rows.get(key)
    const exists = value !== undefined || this.rows.has(key)
    writer.varint(tableNumbers[this.name])
    writer.text(key)
    writer.u8(exists ? 1 : 0)
    if (exists) this.#codec.write(writer, value)
  }

  /** Creates no strings, which would take most of the time. */
  #loadPacked(rows: PackedMap, reader: RecordReader, isIndexed: boolean): void {
    const { buffer } = reader
    const keyFrom = reader.skipBlock()
    const keyTo = reader.at
    if (reader.u8() === 0) rows.delete(buffer.toString('utf8', keyFrom, keyTo))
    else rows.load(buffer, keyFrom, keyTo, reader.skipBlock(), reader.at)
    if (!isIndexed) (this.#dirty as PackedMap).load(buffer, keyFrom, keyTo, 0, 0)
  }

  #newMap(): RowMap<string> {
    if (packedTables.has(this.name)) return new PackedMap(hashSeed)
    return bucketedTables.has(this.name) ? new BucketMap() : new Map()
  }
}

/** The tables of a store. */
export class Tables {
  readonly byNumber = new Map<number, StoredTable>(
    tableNames.map((name) => [tableNumbers[name], new StoredTable(name, this)]),
  )
  /** Records a changed row. A store with a disk sets it. */
  record: (table: StoredTable, key: string) => Lsn = () => 0

  open<T>(name: TableName, codec: Codec<T>): Table<T> {
    const table = this.byNumber.get(tableNumbers[name]) as StoredTable
    table.open(codec)
    return table as Table<T>
  }

  /**
   * Applies a row of the index or the log, before its table is opened.
   * @param isIndexed the next checkpoint need not write it
   * @throws CorruptRecordError
   */
  load(reader: RecordReader, isIndexed: boolean): void {
    const number = reader.varint()
    const table = this.byNumber.get(number)
    if (table === undefined) throw new CorruptRecordError(`table ${number} is not known`)
    table.load(reader, isIndexed)
  }
}

/** The value stays encoded. @throws CorruptRecordError */
export function readRow(reader: RecordReader): { number: number; key: string; value: string | undefined } {
  return { number: reader.varint(), key: reader.text(), value: reader.u8() === 0 ? undefined : encoded.read(reader) }
}
