import type { Lsn } from '../port.ts'
import type { RecordReader, RecordWriter } from '../records/codec.ts'

/** The form of a table's values on disk. `read` gets exactly the bytes of one `write`, and must keep no view of them. */
export interface Codec<T> {
  write(writer: RecordWriter, value: T): void
  read(reader: RecordReader): T
}

/**
 * Values by key, in memory and in the store. A change during the record of a message is stored atomically with that
 * message. After a start the rows may have another order.
 */
export interface Table<T> extends Iterable<[key: string, value: T]> {
  readonly size: number
  get(key: string): T | undefined
  has(key: string): boolean
  keys(): Iterable<string>
  /** The value must not be changed afterwards, because a checkpoint encodes it again. */
  set(key: string, value: T): Lsn
  /** @returns 0 if there was no such row */
  delete(key: string): Lsn
}

/** A table for millions of rows, which are in the order of their buckets. */
export interface LargeTable<T> extends Table<T> {
  /** The memory of the rows of one of `packedTables`, and otherwise 0. */
  readonly packedBytes: number
  /** The rows whose keys have this result of `bucketOf`. */
  bucket(number: number): Iterable<[key: string, value: T]>
  /** The buckets in [from, to). Empty ones may be left out. */
  buckets(from: number, to: number): Iterable<[key: string, value: T]>[]
}
