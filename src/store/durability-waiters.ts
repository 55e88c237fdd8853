import type { Durability, Lsn, Store } from './port.ts'

interface LsnWaiter {
  readonly lsn: Lsn
  readonly run: () => void
}

const awaitedLevels = ['os', 'fsync', 'replicated'] as const

/** Callbacks of `Store.whenDurable`. Those that wait for the same durability run in the order in which they were added. */
export class DurabilityWaiters {
  readonly #store: Pick<Store, 'reached'>
  readonly #waiters: Record<(typeof awaitedLevels)[number], LsnWaiter[]> = { os: [], fsync: [], replicated: [] }

  constructor(store: Pick<Store, 'reached'>) {
    this.#store = store
  }

  add(lsn: Lsn, run: () => void, durability: Durability): void {
    if (lsn === 0 || durability === 'memory' || lsn < this.#store.reached(durability)) run()
    else this.#waiters[durability].push({ lsn, run })
  }

  /** Runs the callbacks whose records have their durability by now. */
  release(): void {
    for (const level of awaitedLevels) {
      const waiters = this.#waiters[level]
      if (waiters.length > 0) runBelow(waiters, this.#store.reached(level))
    }
  }
}

function runBelow(waiters: LsnWaiter[], end: Lsn): void {
  const first = waiters.findIndex(({ lsn }) => lsn >= end)
  // They are removed first, because a callback may add others.
  for (const { run } of waiters.splice(0, first < 0 ? waiters.length : first)) run()
}
