import type { SliceClock } from './steps.ts'

/** The most work in one turn of the event loop. */
interface SliceSize {
  readonly ms: number
  readonly steps: number
}

/** Does work that arises at any time in slices, one in each turn, until none is left. */
export class BackgroundWork {
  readonly #clock: SliceClock
  readonly #slice: SliceSize
  readonly #step: () => boolean
  #isAwake = false
  #isStopped = false

  /** @param step does a small part of the work, and returns whether there was any */
  constructor(clock: SliceClock, slice: SliceSize, step: () => boolean) {
    this.#clock = clock
    this.#slice = slice
    this.#step = step
  }

  /** Begins at the end of this turn. */
  wake(): void {
    if (this.#isAwake) return
    this.#isAwake = true
    this.#clock.endOfTurn(() => {
      this.#isAwake = false
      this.run()
    })
  }

  /** Begins at once, unless a slice is already due in this turn. */
  run(): void {
    if (this.#isAwake) return
    const untilMs = this.#clock.now() + this.#slice.ms
    for (let steps = 0; steps < this.#slice.steps && this.#clock.now() < untilMs; steps++)
      if (this.#isStopped || !this.#step()) return
    this.wake()
  }

  stop(): void {
    this.#isStopped = true
  }
}
