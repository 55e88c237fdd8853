import type { Clock } from '../base/host.ts'
import type { Store } from '../store/port.ts'
import { Timer, type TimingWheel } from './wheel.ts'

interface ScheduledQueue {
  pump(): void
  dropExpired(nowSeconds: number): void
}

class ExpiryTimer extends Timer {
  readonly waitsLong = true
}

/** Shortest interval between two searches of one queue for expired messages. */
const minExpiryIntervalMs = 1000

/** Runs the work that the queues of sessions have left for later: when a message expires, the store advances or the turn ends. */
export class QueueScheduler {
  readonly #clock: Clock
  readonly #wheel: TimingWheel
  readonly #store: Pick<Store, 'offsetMs'>
  /** For the next message that expires in each queue. */
  readonly #expiries = new Map<ScheduledQueue, Timer>()
  #awaitingStore = new Set<ScheduledQueue>()

  constructor(clock: Clock, wheel: TimingWheel, store: Pick<Store, 'offsetMs'>) {
    this.#clock = clock
    this.#wheel = wheel
    this.#store = store
  }

  /** Calls `dropExpired` of the queue when this time has come, in seconds of the store's clock. */
  scheduleExpiry(queue: ScheduledQueue, atSeconds: number): void {
    let expiry = this.#expiries.get(queue)
    if (expiry === undefined) {
      expiry = new ExpiryTimer((nowMs) => {
        this.#expiries.delete(queue)
        queue.dropExpired(Math.floor((nowMs + this.#store.offsetMs) / 1000))
      })
      this.#expiries.set(queue, expiry)
    }
    const atMs = Math.max(atSeconds * 1000 - this.#store.offsetMs, this.#clock.now() + minExpiryIntervalMs)
    if (atMs < expiry.dueMs) this.#wheel.schedule(expiry, atMs)
  }

  cancelExpiry(queue: ScheduledQueue): void {
    const expiry = this.#expiries.get(queue)
    if (expiry) this.#wheel.cancel(expiry)
    this.#expiries.delete(queue)
  }

  /** Calls `pump` of the queue once more records are durable. */
  pumpWhenDurable(queue: ScheduledQueue): void {
    this.#awaitingStore.add(queue)
  }

  awaitsStore(queue: ScheduledQueue): boolean {
    return this.#awaitingStore.has(queue)
  }

  /** Sends the messages that waited for records to become durable. */
  pumpDurable(): void {
    if (this.#awaitingStore.size === 0) return
    const waiting = this.#awaitingStore
    this.#awaitingStore = new Set()
    for (const queue of waiting) queue.pump()
  }

  atEndOfTurn(run: () => void): void {
    this.#clock.endOfTurn(run)
  }
}
