import type { Clock } from '../../base/host.ts'
import { MiB } from '../../base/util/units.ts'
import { largeMessageBytes } from '../../sessions/message-memory.ts'
import type { Lsn, Store } from '../../store/port.ts'
import type { Slots } from './slots.ts'

type FetchStore = Pick<Store, 'fetch' | 'next'>

const maxFetches = 32
/** The system's file cache usually has so much of what was written last. */
const recentBytes = 64 * MiB
/** For each log. Its messages may be so far apart that each needs a read. */
const blockingReadsPerTurn = 4

/** The reads of one log for records that are not in the store's cache. */
export class LogFetches {
  readonly #store: FetchStore
  readonly #slots: Slots
  readonly #clock: Pick<Clock, 'endOfTurn'>
  readonly #ended: () => void
  /** Earlier records were written before the start. */
  readonly #firstLsn: Lsn
  /** Records that were requested from the disk; true: the read has ended. */
  readonly #requested = new Map<Lsn, boolean>()
  #running = 0
  #blockingReads = 0

  /** @param slots shared by all logs @param ended called after each fetch */
  constructor(store: FetchStore, slots: Slots, clock: Pick<Clock, 'endOfTurn'>, ended: () => void) {
    this.#store = store
    this.#slots = slots
    this.#clock = clock
    this.#ended = ended
    this.#firstLsn = store.next
  }

  /**
   * Whether to read a recent message at once. A fetch takes two turns, in which the publishers of many queues write more than all
   * slots read, so their consumers would never catch up. A log that reads alone needs no such help.
   */
  mayBlockFor(lsn: Lsn, bytes: number): boolean {
    const isAlone = this.#slots.jobs === this.#running
    if (isAlone || this.#blockingReads >= blockingReadsPerTurn || bytes >= largeMessageBytes) return false
    if (lsn < Math.max(this.#firstLsn, this.#store.next - recentBytes)) return false
    if (this.#blockingReads++ === 0) this.#clock.endOfTurn(() => (this.#blockingReads = 0))
    return true
  }

  /** Starts to read a record. True: it was read, but is damaged or has left the store's cache again. */
  isFetched(lsn: Lsn): boolean {
    const requested = this.#requested
    const hasEnded = requested.get(lsn)
    if (hasEnded !== undefined) return hasEnded && requested.delete(lsn)
    if (requested.size >= maxFetches) {
      const [oldest, isOver] = requested.entries().next().value!
      if (!isOver) return false
      // Otherwise a much later read of the same record would block instead of fetching it.
      requested.delete(oldest)
    }
    requested.set(lsn, false)
    this.#running++
    this.#slots.acquire(() => this.#store.fetch(lsn, () => this.#fetched(lsn)))
    return false
  }

  #fetched(lsn: Lsn): void {
    this.#running--
    this.#slots.release()
    this.#requested.set(lsn, true)
    this.#ended()
  }
}
