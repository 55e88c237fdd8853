import type { Table } from '../../store/tables/table.ts'
import type { OffsetSet } from '../log/offset-set.ts'
import type { OutputRow } from '../tables.ts'

const unread: OutputRow = { offset: 0, atMs: 0, sent: 0, generation: 0, isPaused: false, rejected: [], dropped: 0 }

/** An output or a Kafka fetch that reads a destination on this node now. */
export interface PositionHolder {
  /** The output waits for an answer of its target. A move gives it some seconds. */
  isBusy(): boolean
  onReadable(): void
  /** The destination moves or is deleted. */
  interrupt(): void
}

/** How far each output has read one buffer or stream. */
export class OutputPositions {
  readonly readers = new Set<PositionHolder>()
  readonly #rows: Table<OutputRow>
  readonly #prefix: string
  /** An output reads its row for each message, and a new key would be copied and hashed each time. */
  #last: { readonly name?: string; readonly key: string } = { key: '' }

  constructor(rows: Table<OutputRow>, address: string) {
    this.#rows = rows
    this.#prefix = `${address}/output/`
  }

  get names(): string[] {
    const prefix = this.#prefix
    return [...this.#rows.keys()].filter((key) => key.startsWith(prefix)).map((key) => key.slice(prefix.length))
  }

  of(name: string): OutputRow {
    if (name !== this.#last.name) this.#last = { name, key: this.#prefix + name }
    return this.#rows.get(this.#last.key) ?? unread
  }

  update(name: string, changes: Partial<OutputRow>): void {
    const row = { ...this.of(name), ...changes }
    this.#rows.set(this.#prefix + name, { ...row, rejected: row.rejected.filter((offset) => offset >= row.offset) })
  }

  /** A limit has removed the messages before an offset. @param hidden those that no output would have got */
  removedBefore(end: number, hidden?: OffsetSet): void {
    for (const name of this.names) {
      const { offset, dropped, rejected } = this.of(name)
      const unwanted = rejected.filter((at) => at < end).length + (hidden?.count(offset, end) ?? 0)
      if (offset < end) this.update(name, { offset: end, dropped: dropped + end - offset - unwanted })
    }
  }

  /** The store was restored, and the log has the messages before `end`. */
  restored(end: number, wallMs: number): void {
    for (const name of this.names) {
      const { generation, restore } = this.of(name)
      // An output that has not reached its target since an earlier restore has not written the position that it finds there.
      const shared = restore !== undefined && generation < restore.nextGeneration ? restore : { generation, end }
      this.update(name, { restore: { ...shared, nextGeneration: Math.max(generation + 1, Math.floor(wallMs)) } })
    }
  }

  readable(): void {
    for (const reader of this.readers) reader.onReadable()
  }

  interrupt(): void {
    for (const reader of this.readers) reader.interrupt()
  }

  delete(name: string): void {
    this.#rows.delete(this.#prefix + name)
  }

  deleteAll(): void {
    this.interrupt()
    for (const name of this.names) this.delete(name)
  }
}
