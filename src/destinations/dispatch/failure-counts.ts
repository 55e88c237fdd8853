import type { MessageLog } from '../log/message-log.ts'
import type { DestinationTables } from '../tables.ts'

/** How often the messages of a lane have failed, by offset. They share one row of the store. */
export class FailureCounts {
  readonly #counts = new Map<number, number>()
  readonly #table: DestinationTables['failures']
  readonly #key: string
  readonly #log: MessageLog
  #isChanged = false

  constructor(table: DestinationTables['failures'], key: string, log: MessageLog) {
    this.#table = table
    this.#key = key
    this.#log = log
    this.restore()
  }

  /** Reads the row. Messages that the log does not have are left out. */
  restore(): void {
    for (const [offset, failures] of this.#table.get(this.#key) ?? [])
      if (this.#log.has(offset)) this.#counts.set(offset, failures)
      else this.#isChanged = true
  }

  of(offset: number): number {
    return this.#counts.size === 0 ? 0 : (this.#counts.get(offset) ?? 0)
  }

  set(offset: number, failures: number): void {
    if (failures > 0) this.#counts.set(offset, failures)
    else if (!this.#counts.delete(offset)) return
    this.#isChanged = true
  }

  /** Also deletes the row. */
  clear(): void {
    this.#counts.clear()
    this.#table.delete(this.#key)
    this.#isChanged = false
  }

  /** Records the counts if they have changed. */
  save(): void {
    if (!this.#isChanged) return
    if (this.#counts.size === 0) return this.clear()
    this.#table.set(this.#key, [...this.#counts])
    this.#isChanged = false
  }
}
