import { BackgroundWork, type WorkClock } from '../../base/util/background-work.ts'
import type { Steps } from '../../base/util/steps.ts'

export interface RoundPace {
  /** From the start of a round to that of the next. */
  readonly everyMs: number
  /** A round takes about this long at most, however many steps it has. */
  readonly withinMs: number
  /** The steps of a tick, if that is fast enough. */
  readonly stepsPerTick: number
  /** A tick works for this time at once if the round has fallen behind, as it can on a busy node. */
  readonly sliceMs: number
}

/** A late tick does not make up for more than this, so that no client waits for it. */
const maxTickMs = 200
/** A slice is short, so that messages hardly wait. Its limit is a time, because steps are much slower while V8 marks a large heap. */
const slice = { ms: 0.25, steps: Infinity } as const

/** Repeats long work, and spreads each round over the ticks of the broker. */
export class Rounds {
  readonly #clock: WorkClock
  readonly #begin: () => Steps<void>
  readonly #count: () => number
  readonly #work: BackgroundWork
  #running: Steps<void> | undefined = undefined
  #steps = 0
  /** The steps by which the round is behind the pace that `withinMs` needs. */
  #dueSteps = 0
  /** What is left of `stepsPerTick`. */
  #allowedSteps = 0
  #begunMs: number
  #tickMs: number

  /** @param count estimates the steps of a round that begins now */
  constructor(clock: WorkClock, begin: () => Steps<void>, count: () => number) {
    this.#clock = clock
    this.#begunMs = this.#tickMs = clock.now()
    this.#begin = begin
    this.#count = count
    this.#work = new BackgroundWork(clock, slice, () => this.#step())
  }

  tick(nowMs: number, { everyMs, withinMs, stepsPerTick, sliceMs }: RoundPace): void {
    const elapsedMs = Math.min(nowMs - this.#tickMs, maxTickMs)
    this.#tickMs = nowMs
    if (this.#running === undefined) {
      if (nowMs - this.#begunMs < everyMs) return
      this.#begunMs = nowMs
      this.#steps = this.#count()
      this.#running = this.#begin()
    }
    const isBehind = this.#dueSteps > 0 || sliceMs === Infinity
    this.#dueSteps += (this.#steps * elapsedMs) / withinMs
    this.#allowedSteps = stepsPerTick
    const untilMs = this.#clock.now() + (isBehind ? sliceMs : 0)
    while (this.#clock.now() < untilMs && this.#step());
    this.#work.run()
  }

  /** The time until the next round counts from now. */
  postpone(): void {
    this.#begunMs = this.#clock.now()
  }

  stop(): void {
    this.#work.stop()
  }

  /** @returns whether there was a step to take */
  #step(): boolean {
    if (this.#dueSteps === 0 && this.#allowedSteps === 0) return false
    this.#dueSteps = Math.max(0, this.#dueSteps - 1)
    this.#allowedSteps = Math.max(0, this.#allowedSteps - 1)
    if (this.#running!.next().done) {
      this.#running = undefined
      this.#dueSteps = this.#allowedSteps = 0
    }
    return true
  }
}
