import type { Steps } from '../util/steps.ts'

export interface RoundPace {
  /** From the start of a round to that of the next. */
  readonly everyMs: number
  /** A round takes about this long at most, however many steps it has. */
  readonly withinMs: number
  /** The steps of a tick, if that is fast enough. */
  readonly stepsPerTick: number
}

/** A late tick does not make up for more than this, so that no client waits for it. */
const maxTickMs = 200

/** Repeats long work, and spreads each round over the ticks of the broker. */
export class Rounds {
  readonly #begin: () => Steps<void>
  readonly #count: () => number
  #running: Steps<void> | undefined = undefined
  #steps = 0
  #begunMs: number
  #tickMs: number

  /** @param count estimates the steps of a round that begins now */
  constructor(nowMs: number, begin: () => Steps<void>, count: () => number) {
    this.#begunMs = this.#tickMs = nowMs
    this.#begin = begin
    this.#count = count
  }

  tick(nowMs: number, { everyMs, withinMs, stepsPerTick }: RoundPace): void {
    const elapsedMs = Math.min(nowMs - this.#tickMs, maxTickMs)
    this.#tickMs = nowMs
    if (this.#running === undefined) {
      if (nowMs - this.#begunMs < everyMs) return
      this.#begunMs = nowMs
      this.#steps = this.#count()
      this.#running = this.#begin()
    }
    let left = Math.max(stepsPerTick, (this.#steps * elapsedMs) / withinMs)
    for (; left > 0 && this.#running; left--) if (this.#running.next().done) this.#running = undefined
  }
}
