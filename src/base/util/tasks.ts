import type { Clock } from '../host.ts'

/** Messages that one run of a task handles: about a millisecond. */
export const stepsPerRun = 1024
/** Each KiB counts as one step of a run. */
export const stepShift = 10

/**
 * Time per turn for all tasks. While they are behind, they get a part of the time that the rest of the turn took, or busy publishers
 * would outrun the consumers. The part is below 1, so that two instances do not prolong each other's turns.
 */
const turnTime = { leastMs: 8, mostMs: 50, part: 0.75 } as const
/** Ends the turn even if the clock does not advance, as in simulations. */
const runsPerMs = 8

/** Runs the work of queues and streams at the end of turns, in rotation, so that clients do not wait for it. */
export class Tasks {
  readonly #clock: Clock
  readonly #waiting = new Set<() => void>()
  #isScheduled = false
  #isStopped = false
  /** When the last turn ended although tasks were left; Infinity: none were. */
  #interruptedMs = Infinity

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** @returns a function that schedules `run`. Further calls before the run have no effect */
  create(run: () => void): () => void {
    let isWaiting = false
    const task = (): void => {
      isWaiting = false
      run()
    }
    return () => {
      if (isWaiting) return
      isWaiting = true
      this.#waiting.add(task)
      this.#schedule()
    }
  }

  stop(): void {
    this.#isStopped = true
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#clock.endOfTurn(this.#run)
  }

  readonly #run = (): void => {
    if (this.#isStopped) return
    const nowMs = this.#clock.now()
    const { leastMs, mostMs, part } = turnTime
    const turnMs = Math.min(Math.max(leastMs, part * (nowMs - this.#interruptedMs)), mostMs)
    let runs = 0
    for (const task of this.#waiting) {
      this.#waiting.delete(task)
      task()
      if (++runs >= runsPerMs * turnMs || this.#clock.now() >= nowMs + turnMs) break
    }
    this.#isScheduled = false
    this.#interruptedMs = this.#waiting.size > 0 ? this.#clock.now() : Infinity
    if (this.#waiting.size > 0) this.#schedule()
  }
}
