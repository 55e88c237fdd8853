import type { Steps } from '../../base/util/steps.ts'
import { nameOf } from './keys.ts'
import type { DeviceTable } from './table.ts'

interface KeptRow {
  readonly key: string
  readonly text: string | undefined
  readonly contactMs: number
}

/** Keeps one expired row of a user that has no other device, because the user would count as never seen without it. */
export class LastRows {
  readonly #table: DeviceTable
  /** By user, in this scan. */
  readonly #found = new Map<string, KeptRow>()

  constructor(table: DeviceTable) {
    this.#table = table
  }

  /** All nodes keep the latest row. @returns false if this one is forgotten */
  expired(user: string, key: string, contactMs: number): boolean {
    const row = { key, contactMs, text: this.#table.rows.get(key) }
    const other = this.#found.get(user)
    const isLatest = !other || contactMs > other.contactMs || (contactMs === other.contactMs && key > other.key)
    if (isLatest) this.#found.set(user, row)
    this.#forget(isLatest ? other : row)
    return isLatest
  }

  /** Forgets the rows whose users have another device. The scan has left no other one that has expired. */
  *endScan(itemsPerStep: number): Steps<void> {
    const table = this.#table
    let items = 0
    for (const [user, row] of this.#found) {
      if (++items % itemsPerStep === 0) yield
      for (const key of table.index.keysWithId(user)) {
        const other = key === row.key ? undefined : table.get(key)
        if (other?.connection && nameOf(key).user === user) {
          this.#forget(row)
          break
        }
        if (other && ++items % itemsPerStep === 0) yield
      }
    }
    this.#found.clear()
  }

  /** The device may have returned since the scan has passed it. */
  #forget(row: KeptRow | undefined): void {
    if (row && this.#table.rows.get(row.key) === row.text) this.#table.rows.forget(row.key)
  }
}
