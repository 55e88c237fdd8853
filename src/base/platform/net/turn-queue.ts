import type { Clock } from '../../host.ts'
import { LinkedQueue } from '../../util/linked-queue.ts'

/** Closing a socket and handling its end takes 30 to 60 µs, so these need less than 8 ms. */
export const socketsPerTurn = 128

/** Work that thousands of connections can ask for at the same moment. Each turn does some of it, so that other clients do not wait. */
export class TurnQueue {
  readonly #clock: Pick<Clock, 'endOfTurn'>
  readonly #perTurn: number
  /** No array, because V8 moves all items of a large one for each `shift`. */
  readonly #waiting = new LinkedQueue<() => void>()
  #isScheduled = false

  constructor(clock: Pick<Clock, 'endOfTurn'>, perTurn: number) {
    this.#clock = clock
    this.#perTurn = perTurn
  }

  /** Calls `run` at the end of this turn or a later one. */
  add(run: () => void): void {
    this.#waiting.add(run)
    this.#schedule()
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#clock.endOfTurn(this.#runSome)
  }

  /** Includes work that is added meanwhile, so that the steps of a single close take one turn. */
  readonly #runSome = (): void => {
    const waiting = this.#waiting
    try {
      for (let left = this.#perTurn; left > 0 && waiting.size > 0; left--) {
        const run = waiting.oldest!
        waiting.shift()
        run()
      }
    } finally {
      this.#isScheduled = false
      if (waiting.size > 0) this.#schedule()
    }
  }
}
