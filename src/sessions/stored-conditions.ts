import type { Store } from '../store/port.ts'
import type { Table } from '../store/tables/table.ts'
import type { Conditions } from './property-filters.ts'
import type { Session } from './session.ts'
import { conditionsCodec } from './property-entries.ts'

/** The conditions of the subscriptions of persistent sessions. The key of a row is `SESSION NUMBER/FILTER`. */
export class StoredConditions {
  readonly #table: Table<Conditions>
  /** The filters of recovered rows by session number, until that session is restored. */
  readonly #recovered = new Map<number, string[]>()

  constructor(store: Store) {
    this.#table = store.table('property-filters', conditionsCodec)
    for (const key of this.#table.keys()) {
      const number = parseInt(key, 10)
      this.#recovered.getOrInsert(number, []).push(key.slice(key.indexOf('/') + 1))
    }
  }

  /** Writes or deletes the row of one subscription. */
  save({ number, persistent, propertyFilters }: Session, filter: string): void {
    if (number === 0 || propertyFilters === undefined) return
    const conditions = propertyFilters.conditions.get(filter)
    if (conditions !== undefined && persistent) this.#table.set(keyOf(number, filter), conditions)
    else this.#table.delete(keyOf(number, filter))
  }

  saveAll(session: Session): void {
    for (const filter of session.propertyFilters?.conditions.keys() ?? []) this.save(session, filter)
  }

  deleteAll({ number, propertyFilters }: Session): void {
    for (const filter of propertyFilters?.conditions.keys() ?? []) this.#table.delete(keyOf(number, filter))
  }

  restore(session: Session): void {
    const filters = this.#recovered.get(session.number)
    if (filters === undefined) return
    this.#recovered.delete(session.number)
    for (const filter of filters) {
      const key = keyOf(session.number, filter)
      if (!session.restoreConditions(filter, this.#table.get(key)!)) this.#table.delete(key)
    }
  }

  /** Deletes the rows of sessions that were not restored: they were lost to damage, or replaced without a record. */
  deleteOrphans(): void {
    for (const [number, filters] of this.#recovered)
      for (const filter of filters) this.#table.delete(keyOf(number, filter))
    this.#recovered.clear()
  }
}

function keyOf(session: number, filter: string): string {
  return `${session}/${filter}`
}
