import type { Lsn, Store } from '../store/port.ts'
import { jsonCodec } from '../store/tables/codecs.ts'
import type { Table } from '../store/tables/table.ts'

/** How far the retained messages of one subscription are in the session's queue. */
export interface FeedPosition {
  /** Later subscriptions of a session have higher ones. */
  readonly id: number
  readonly filter: string
  /** Packed by `packGrant`. */
  readonly grant: number
  /** The last topic; empty: none yet. */
  readonly after: string
}

/** What a session needs to continue its retained messages after a restart, or on another node. */
export interface FeedProgress {
  readonly positions: FeedPosition[]
  /** Topics whose new value was queued when it was published, and the id of the last feed that must skip each. */
  readonly updated: [topic: string, lastId: number][]
}

/** The `FeedProgress` of persistent sessions. The key of a row is `SESSION NUMBER/ID` or `SESSION NUMBER:TOPIC`. */
export class StoredFeeds {
  readonly #table: Table<FeedPosition | number>

  constructor(store: Store) {
    this.#table = store.table('retained-feeds', jsonCodec<FeedPosition | number>())
  }

  savePosition(session: number, position: FeedPosition): Lsn {
    return session === 0 ? 0 : this.#table.set(`${session}/${position.id}`, position)
  }

  deletePosition(session: number, id: number): void {
    this.#table.delete(`${session}/${id}`)
  }

  saveUpdate(session: number, topic: string, lastId: number): void {
    if (session !== 0) this.#table.set(`${session}:${topic}`, lastId)
  }

  deleteUpdate(session: number, topic: string): void {
    this.#table.delete(`${session}:${topic}`)
  }

  /** By session number. */
  read(): Map<number, FeedProgress> {
    const all = new Map<number, FeedProgress>()
    for (const [key, value] of this.#table) {
      const progress = all.getOrInsertComputed(parseInt(key, 10), () => ({ positions: [], updated: [] }))
      if (typeof value === 'number') progress.updated.push([key.slice(key.indexOf(':') + 1), value])
      else progress.positions.push(value)
    }
    return all
  }

  deleteAll(session: number, { positions, updated }: FeedProgress): void {
    for (const { id } of positions) this.deletePosition(session, id)
    for (const [topic] of updated) this.deleteUpdate(session, topic)
  }
}
