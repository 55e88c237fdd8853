import { BatchSize } from './batch-size.ts'

const slotMs = 100
const slotCount = 10

/**
 * How many messages a consumer may hold: a fixed number, or as many as it has completed in the last second. Each completion
 * frees one place and adds another, so the number doubles with each round trip of a fast consumer.
 */
export class PrefetchWindow {
  /** Undefined: the size adapts. */
  fixed: number | undefined = undefined
  /** The least size that adapts. */
  readonly batch = new BatchSize()
  /** A ring of the completions in each tenth of the last second. */
  readonly #slots = new Array<number>(slotCount).fill(0)
  #at = 0
  #sum = 0
  /** Slots since the clock's origin. */
  #now = 0

  get size(): number {
    return this.fixed ?? Math.max(this.#sum, this.batch.size)
  }

  countCompletion(): void {
    if (this.batch.countCompletion()) return
    this.#slots[this.#at]!++
    this.#sum++
  }

  /** Forgets the completions that are older than a second. */
  advance(nowMs: number): void {
    const now = Math.floor(nowMs / slotMs)
    for (let passed = now - this.#now; passed > 0 && this.#sum > 0; passed--) {
      this.#at = (this.#at + 1) % slotCount
      this.#sum -= this.#slots[this.#at]!
      this.#slots[this.#at] = 0
    }
    this.#now = now
  }
}
