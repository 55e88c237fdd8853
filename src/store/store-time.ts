import type { Clock } from '../host.ts'

/**
 * A wall clock that is further behind the store's time was wrong, for example for lack of a battery. One that is less
 * behind may have been set back on purpose.
 */
const wrongClockMs = 3_600_000
/** Smaller differences between the wall clock and the monotonic clock are not recorded. */
const driftMs = 1000

/**
 * The time that is used in the store's files, for expiries and for the time of each frame. While the process runs, it
 * follows the monotonic clock, so setting the wall clock does not change lifetimes. The duration of a stop is measured
 * with the wall clock; for that, its lead is recorded whenever it is set.
 *
 *   wall clock   ─────────┐ set back ┌───────────     ahead = wall clock − store's time
 *                         └──────────┘
 *   store's time ─────────────────────···─────────    never goes back; a new store starts with the wall clock
 *                  one process         the next one
 */
export class StoreTime {
  /** The store's time minus the monotonic clock. */
  offsetMs = 0
  readonly #clock: Clock
  /** The last recorded value of `aheadMs`. */
  #writtenMs = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Continues the time of a store after a stop. If the wall clock is behind the last recorded time, the downtime is
   * unknown and counts as zero. If it was far behind while the broker ran and is not any more, it was corrected in
   * between, and its old lead is ignored.
   * @param lastMs the last recorded time of the store
   * @param aheadMs the last recorded lead of the wall clock
   */
  resume(lastMs: number, aheadMs: number): void {
    const wallMs = this.#clock.wall()
    const wasCorrected = aheadMs < -wrongClockMs && wallMs >= lastMs
    this.#writtenMs = aheadMs
    this.offsetMs = Math.max(lastMs, wasCorrected ? wallMs : wallMs - aheadMs) - this.#clock.now()
  }

  now(): number {
    return this.#clock.now() + this.offsetMs
  }

  get aheadMs(): number {
    return this.#clock.wall() - this.now()
  }

  /** The wall clock was set since the last record of its lead. */
  get wasSet(): boolean {
    return Math.abs(this.aheadMs - this.#writtenMs) > driftMs
  }

  /** The lead of the wall clock, which the caller records now. */
  written(): number {
    return (this.#writtenMs = this.aheadMs)
  }
}

/**
 * The second in which a queue drops a message that expires at `atMs` of the store's time; 0: never. Times beyond 32
 * bits count as never; the exact expiry is checked when the message is sent.
 */
export function dropSeconds(atMs: number): number {
  const seconds = Math.max(1, Math.ceil(atMs / 1000))
  return seconds > 0xffff_ffff ? 0 : seconds
}
