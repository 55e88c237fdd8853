import type { Host, Log } from '../base/host.ts'
import type { Lsn, Store } from '../store/port.ts'
import type { Table } from '../store/tables/table.ts'
import { rowKey } from './tables.ts'

/** A later time is a wrong clock. As an incarnation, it would give serials of more than 53 bits, which the store cannot read. */
const latestStartMs = Date.UTC(2200, 0)
/** No node reaches this incarnation by counting from `latestStartMs`. */
const highestIncarnation = Date.UTC(2240, 0)
/** Serials begin at 1,024 times the incarnation, so this distance leaves 61 million of them to a start that the store has lost. */
const lostStartMs = 60_000
const row = 'incarnation'
/** The other nodes do not notice a start that fails early, so the last one that they know may be several starts ago. */
const earlierRows = Array.from({ length: 16 }, (_, age) => rowKey('earlier-start', age))

/** The number of this start: its time, but above that of each start that the store knows. */
export class OwnIncarnation {
  readonly value: number
  /** The store knows no earlier start. */
  readonly isFirstStart: boolean
  /** The incarnations of the last starts whose data the store has completely, the latest first. */
  readonly earlier: readonly number[]
  readonly #rows: Table<number>
  readonly #store: Store
  readonly #log: Log
  readonly #lsn: Lsn

  /** @param isRestored the store may lack the end of what earlier starts have written */
  constructor(rows: Table<number>, store: Store, { clock, log }: Host, isRestored: boolean) {
    this.#rows = rows
    this.#store = store
    this.#log = log
    const last = rows.get(row)
    this.isFirstStart = last === undefined
    this.earlier = isRestored ? [] : [row, ...earlierRows].flatMap((key) => rows.get(key) ?? [])
    for (const [age, key] of earlierRows.entries()) {
      const start = this.earlier[age]
      if (start !== undefined) rows.set(key, start)
      else if (rows.get(key) !== undefined) rows.delete(key)
    }
    this.value = Math.max(Math.min(Math.floor(clock.wall()), latestStartMs), (last ?? 0) + 1)
    rows.set(row, this.value)
    this.#lsn = last === undefined ? 0 : store.sync()
  }

  /** Before that, a crash and a clock that is set back could give the next start a lower incarnation, which the peers refuse. */
  readonly whenStored = (then: () => void): void =>
    this.#store.full ? then() : this.#store.whenDurable(this.#lsn, then, 'fsync')

  /**
   * Another node knows a start with a higher number, which the next one will exceed. This one cannot change its number: the serials
   * and streams that it has stored depend on it.
   */
  readonly superseded = (known: number): void => {
    if (known <= this.#rows.get(row)! || known > highestIncarnation) return
    this.#rows.set(row, known + lostStartMs)
    const report = (): void =>
      this.#log.error(
        { incarnation: this.value, known },
        'the cluster has seen a newer instance of this node: restart it to rejoin, unless another process is using its name',
      )
    this.#store.whenDurable(this.#store.sync(), report, 'fsync')
  }
}
