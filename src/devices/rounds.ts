import { BackgroundWork, type WorkClock } from '../util/background-work.ts'
import type { Steps } from '../util/steps.ts'

export interface RoundPace {
  /** From the start of a round to that of the next. */
  readonly everyMs: number
  /** A round takes about this long at most, however many steps it has. */
  readonly withinMs: number
  /** The steps of a tick, if that is fast enough. */
  readonly stepsPerTick: number
  /** A tick ends after this time. Further steps that `withinMs` needs follow in later turns. */
  readonly sliceMs: number
}

/** A late tick does not make up for more than this, so that no client waits for it. */
const maxTickMs = 200
/** Limited by time, because the same steps take many times as long while V8 marks a large heap. */
const laterSlice = { ms: 2, steps: Infinity } as const

/** Repeats long work, and spreads each round over the ticks of the broker. */
export class Rounds {
  readonly #clock: WorkClock
  readonly #begin: () => Steps<void>
  readonly #count: () => number
  readonly #later: BackgroundWork
  #running: Steps<void> | undefined = undefined
  #steps = 0
  /** The steps by which the round is behind the pace that `withinMs` needs. */
  #dueSteps = 0
  #begunMs: number
  #tickMs: number

  /** @param count estimates the steps of a round that begins now */
  constructor(clock: WorkClock, begin: () => Steps<void>, count: () => number) {
    this.#clock = clock
    this.#begunMs = this.#tickMs = clock.now()
    this.#begin = begin
    this.#count = count
    this.#later = new BackgroundWork(clock, laterSlice, () => this.#dueSteps > 0 && this.#step())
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
    this.#dueSteps += (this.#steps * elapsedMs) / withinMs
    const untilMs = this.#clock.now() + sliceMs
    for (let taken = 0; this.#dueSteps > 0 || taken < stepsPerTick; taken++)
      if (!this.#step() || this.#clock.now() >= untilMs) break
    if (this.#dueSteps > 0) this.#later.wake()
  }

  stop(): void {
    this.#later.stop()
  }

  /** @returns whether the round goes on */
  #step(): boolean {
    if (this.#running!.next().done) this.#running = undefined
    this.#dueSteps = this.#running ? Math.max(0, this.#dueSteps - 1) : 0
    return this.#running !== undefined
  }
}
