import type { Clock } from '../host.ts'

/** The most work in one turn of the event loop. */
interface SliceSize {
  readonly ms: number
  readonly steps: number
}

export type WorkClock = Pick<Clock, 'now' | 'every' | 'endOfTurn'>

/** Does work that arises at any time in slices, one in each turn, until none is left. */
export class BackgroundWork {
  readonly #clock: WorkClock
  readonly #slice: SliceSize
  readonly #step: () => boolean
  /** What begins the next slice. */
  #next: 'nothing' | 'end-of-turn' | 'timer' = 'nothing'
  #isStopped = false

  /** @param step does a small part of the work, and returns whether there was any */
  constructor(clock: WorkClock, slice: SliceSize, step: () => boolean) {
    this.#clock = clock
    this.#slice = slice
    this.#step = step
  }

  /** Begins at the end of this turn. */
  wake(): void {
    if (this.#next !== 'nothing') return
    this.#next = 'end-of-turn'
    this.#clock.endOfTurn(() => {
      // A step has woken the work, and its slice has then paused. If both went on, the slices would double in each turn.
      if (this.#next === 'timer') return
      this.#next = 'nothing'
      this.run()
    })
  }

  /** Begins at once, unless the next slice is already scheduled. */
  run(): void {
    if (this.#next !== 'nothing') return
    const untilMs = this.#clock.now() + this.#slice.ms
    for (let steps = 0; steps < this.#slice.steps; steps++) {
      if (this.#isStopped || !this.#step()) return
      if (this.#clock.now() >= untilMs) return this.#pause()
    }
    this.wake()
  }

  /** On few cores, a main thread without pauses keeps the I/O threads waiting, and then waits as long for them. */
  #pause(): void {
    this.#next = 'timer'
    const cancel = this.#clock.every(Math.ceil(this.#slice.ms), () => {
      cancel()
      this.#next = 'nothing'
      this.run()
    })
  }

  stop(): void {
    this.#isStopped = true
  }
}
