import type { Clock } from '../host.ts'
import type { Steps } from '../util/steps.ts'

export interface RoundPace {
  /** From the start of a round to that of the next. */
  readonly everyMs: number
  /** A round takes about this long at most, however many steps it has. */
  readonly withinMs: number
  /** The steps of a tick, if that is fast enough. */
  readonly stepsPerTick: number
  /** After this time, a tick takes only the steps that `withinMs` needs. */
  readonly sliceMs: number
}

/** A late tick does not make up for more than this, so that no client waits for it. */
const maxTickMs = 200

/** Repeats long work, and spreads each round over the ticks of the broker. */
export class Rounds {
  readonly #clock: Pick<Clock, 'now'>
  readonly #begin: () => Steps<void>
  readonly #count: () => number
  #running: Steps<void> | undefined = undefined
  #steps = 0
  #begunMs: number
  #tickMs: number

  /** @param count estimates the steps of a round that begins now */
  constructor(clock: Pick<Clock, 'now'>, begin: () => Steps<void>, count: () => number) {
    this.#clock = clock
    this.#begunMs = this.#tickMs = clock.now()
    this.#begin = begin
    this.#count = count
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
    const needed = (this.#steps * elapsedMs) / withinMs
    const untilMs = this.#clock.now() + sliceMs
    for (let taken = 0; this.#running; taken++) {
      if (taken >= needed && (taken >= stepsPerTick || this.#clock.now() >= untilMs)) return
      if (this.#running.next().done) this.#running = undefined
    }
  }
}
