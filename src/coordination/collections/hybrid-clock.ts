import type { Clock } from '../../base/host.ts'
import { isNewer, type Stamp } from '../../base/message/stamp.ts'

/** The clock does not follow stamps that are further ahead, so a wrong clock affects only the keys that its node has changed. */
export const maxAheadMs = 60_000
/** The counter of a stamp is below this. */
const countLimit = 0x1_0000

/** The next stamp of the same node. */
export function successorOf({ ms, count, node }: Stamp): Stamp {
  return count + 1 >= countLimit ? { ms: ms + 1, count: 0, node } : { ms, count: count + 1, node }
}

/**
 * A hybrid logical clock: the wall clock, or the newest observed stamp if that is ahead. A new stamp is newer than all that were
 * observed before.
 */
export class HybridClock {
  readonly #node: string
  readonly #clock: Clock
  #ms = 0
  #count = 0

  constructor(node: string, clock: Clock) {
    this.#node = node
    this.#clock = clock
  }

  /** The time of the newest stamp that was made or observed. */
  get ms(): number {
    return this.#ms
  }

  /**
   * The stamp for a new change.
   * @param after the stamp that it replaces, which may be too far ahead to be observed
   */
  next(after: Stamp | undefined): Stamp {
    const wallMs = Math.max(1, Math.floor(this.#clock.wall()))
    // A full counter can add a millisecond to an observed stamp.
    const wasAhead = this.#ms > wallMs + maxAheadMs + 1
    if (wallMs > this.#ms || wasAhead) this.#set(wallMs, 0)
    else this.#set(this.#ms, this.#count + 1)
    const stamp = { ms: this.#ms, count: this.#count, node: this.#node }
    return after === undefined || isNewer(stamp, after) ? stamp : successorOf({ ...after, node: this.#node })
  }

  /** Takes the stamp of another node into account, unless it is too far ahead. */
  observe({ ms, count }: Stamp): void {
    if (ms > this.#clock.wall() + maxAheadMs) return
    if (ms > this.#ms || (ms === this.#ms && count > this.#count)) this.#set(ms, count)
  }

  #set(ms: number, count: number): void {
    this.#ms = count === countLimit ? ms + 1 : ms
    this.#count = count === countLimit ? 0 : count
  }
}
