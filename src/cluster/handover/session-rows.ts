import type { Lsn } from '../../store/port.ts'
import type { Table } from '../../store/tables/table.ts'
import { parseRowKey, rowKey } from '../tables.ts'

/** Facts about one session that must survive a crash. Each is a row, so adding or removing one costs one small record. */
export class SessionRows<T> {
  /** The position in the log of the last row that was added. */
  lsn: Lsn = 0
  /** The oldest first. */
  readonly #indexes: Set<number>
  readonly #session: number
  readonly #table: SessionRowTable<T>

  constructor(table: SessionRowTable<T>, session: number, indexes: readonly number[] = []) {
    this.#table = table
    this.#session = session
    this.#indexes = new Set(indexes)
  }

  *[Symbol.iterator](): Iterator<[index: number, row: T]> {
    for (const index of this.#indexes) yield [index, this.#table.rows.get(rowKey(this.#session, index)) as T]
  }

  /** @returns the index for `delete` */
  add(row: T): number {
    const index = this.#table.nextIndex++
    this.#indexes.add(index)
    this.lsn = this.#table.rows.set(rowKey(this.#session, index), row)
    return index
  }

  delete(index: number): void {
    this.#indexes.delete(index)
    this.#table.rows.delete(rowKey(this.#session, index))
  }

  /** The rows are deleted later, after the end of the session is recorded: a crash must not leave the session without them. */
  end(): void {
    this.#table.ended.push(this)
  }
}

/** The rows of all sessions. A session is identified by its number, which is never reused. */
export class SessionRowTable<T> {
  nextIndex = 0
  readonly ended: SessionRows<T>[] = []
  /** Rows from the store, until `takeRecovered` is called for them. */
  readonly #recovered = new Map<number, number[]>()

  constructor(readonly rows: Table<T>) {
    for (const key of rows.keys()) {
      const [session = 0, index = 0] = parseRowKey(key).map(Number)
      this.#recovered.getOrInsert(session, []).push(index)
      this.nextIndex = Math.max(this.nextIndex, index + 1)
    }
  }

  /** Undefined if the store had no rows of the session, or they were taken before. */
  takeRecovered(session: number): SessionRows<T> | undefined {
    const indexes = this.#recovered.get(session)?.sort((a, b) => a - b)
    this.#recovered.delete(session)
    return indexes && new SessionRows(this, session, indexes)
  }

  /** Deletes the rows that have ended, and those of sessions that were not restored. */
  deleteUnused(): void {
    for (const session of this.#recovered.keys()) this.takeRecovered(session)?.end()
    for (const rows of this.ended.splice(0)) for (const [index] of rows) rows.delete(index)
  }
}
