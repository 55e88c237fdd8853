import { PassingShortage } from '../../base/message/passing-shortage.ts'
import type { PausableConnection } from '../../base/message/publisher.ts'
import type { Tasks } from '../../base/util/tasks.ts'
import type { Store } from '../../store/port.ts'
import { Slots } from './slots.ts'
import type { Tail } from './tail.ts'

/** Each packing needs buffers, whose number must not grow with that of the logs. */
const maxPackings = 4
/** In multiples of `allowedGrowth`. All tails together then have about as much memory as all segments may have. */
const overrunFactor = 4

/** What the packings of all logs of a node share. */
export class Packings {
  readonly slots = new Slots(maxPackings)
  readonly store: Store
  readonly #memory: { readonly burstEntries: number }
  /** Those that have paused publishers. */
  readonly #shortages = new Set<PassingShortage>()
  readonly #wake: () => void

  constructor(store: Store, tasks: Tasks, memory: { readonly burstEntries: number }) {
    this.store = store
    this.#memory = memory
    this.#wake = tasks.create(() => this.#review())
    // A full disk stops the packing, and so ends the pauses.
    store.onProgress(() => store.full && this.reviewSoon())
  }

  /** False: no log lags. */
  get isBusy(): boolean {
    return this.slots.jobs > 0
  }

  /** By how many entries the tail of each log that waits for its packing may grow. */
  get allowedGrowth(): number {
    return this.#memory.burstEntries / Math.max(1, this.slots.jobs)
  }

  pause(shortage: PassingShortage, publisher: PausableConnection): void {
    shortage.pause(publisher)
    this.#shortages.add(shortage)
  }

  reviewSoon(): void {
    if (this.#shortages.size > 0) this.#wake()
  }

  #review(): void {
    for (const shortage of [...this.#shortages]) {
      shortage.review()
      if (!shortage.hasPaused) this.#shortages.delete(shortage)
    }
  }
}

/**
 * Decides when a log packs its tail, and pauses the publishers that are faster than that.
 *
 *   within its limit ── tail too long ──▶ behind ── tail grows by `allowedGrowth` ──▶ lags: publishers are paused
 *
 * The growth counts, not the length. So a pause lasts about one packing of each log, also if the limit of a long tail was just lowered.
 */
export class LogPacking {
  /** The tail is over its limit. A field, because each message reads it. */
  isBehind = false
  /** The shortest that the tail has been since it is behind. */
  #leastEntries = 0
  #steps: Generator<void, void> | undefined = undefined
  #shortage: PassingShortage | undefined = undefined
  readonly #packings: Packings
  readonly #tail: Tail
  readonly #pack: () => Generator<void, void>
  readonly #wake: () => void

  /** @param pack makes one segment @param wake schedules a call of `run` */
  constructor(packings: Packings, tail: Tail, pack: () => Generator<void, void>, wake: () => void) {
    this.#packings = packings
    this.#tail = tail
    this.#pack = pack
    this.#wake = wake
  }

  /** A packing runs, or waits for its slot. */
  get isActive(): boolean {
    return this.#steps !== undefined
  }

  get lags(): boolean {
    return this.#hasGrown(1)
  }

  /** Publishers that cannot be paused have gone on for too long, so their messages must be refused. */
  get isOverrun(): boolean {
    return this.#hasGrown(overrunFactor)
  }

  /** Holds a publisher until the log no longer lags. */
  pause(publisher: PausableConnection): void {
    this.#packings.pause((this.#shortage ??= new PassingShortage(() => this.lags)), publisher)
  }

  /** @param isTooLong the tail is over its limit */
  run(isTooLong: boolean): void {
    if (isTooLong && !this.#packings.store.full) this.#steps ??= this.#packInTurn()
    const wasBehind = this.isBehind
    this.isBehind = this.#steps !== undefined
    this.#leastEntries = wasBehind ? Math.min(this.#leastEntries, this.#entries) : this.#entries
    const isDone = this.#steps?.next().done === true
    if (isDone || (wasBehind && !this.isBehind)) this.#packings.reviewSoon()
    if (!isDone) return
    this.#steps = undefined
    this.#wake()
  }

  #hasGrown(factor: number): boolean {
    const packings = this.#packings
    return this.isBehind && this.#entries > this.#leastEntries + factor * packings.allowedGrowth && !packings.store.full
  }

  get #entries(): number {
    return this.#tail.next - this.#tail.head
  }

  /** A new segment is in memory until it is written, so it keeps its slot while the store is behind. */
  *#packInTurn(): Generator<void, void> {
    const { slots, store } = this.#packings
    const slot = { isAcquired: false }
    slots.acquire(() => {
      slot.isAcquired = true
      this.#wake()
    })
    while (!slot.isAcquired) yield
    if (this.#tail.size > 0 && !store.full) yield* this.#pack()
    store.whenDurable(store.behind ? store.sync() : 0, () => slots.release())
  }
}
