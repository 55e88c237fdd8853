import type { Clock } from '../host.ts'

/** Limits the time that work takes in each turn of the event loop, and continues it in the next turns. */
export class TimeSlice {
  readonly #clock: Clock
  readonly #sliceMs: number
  readonly #work: () => boolean
  #isBegun = false
  #untilMs = 0

  /** @param work runs at the end of each turn in which `begin` was called. It returns when `isOver`, and tells whether work is left. */
  constructor(clock: Clock, sliceMs: number, work: () => boolean) {
    this.#clock = clock
    this.#sliceMs = sliceMs
    this.#work = work
  }

  /** There is work in this turn. */
  begin(): void {
    if (this.#isBegun) return
    this.#isBegun = true
    this.#untilMs = this.#clock.now() + this.#sliceMs
    this.#clock.endOfTurn(this.#end)
  }

  get isOver(): boolean {
    return this.#clock.now() >= this.#untilMs
  }

  readonly #end = () => {
    // Other code may have used the whole slice in each turn. Half a slice is guaranteed, so that the work ends.
    this.#untilMs = Math.max(this.#untilMs, this.#clock.now() + this.#sliceMs / 2)
    let isLeft = true
    try {
      isLeft = this.#work()
    } finally {
      this.#isBegun = false
      if (isLeft) this.begin()
    }
  }
}
