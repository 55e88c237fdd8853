/**
 * Lifeguard's "local health awareness": a node that misses answers, has to refute a suspicion or runs late multiplies its timeouts by
 * `factor`, because the fault may be its own.
 */
export class LocalHealth {
  #score = 0
  readonly #maxScore: number

  constructor(maxScore: number) {
    this.#maxScore = maxScore
  }

  get factor(): number {
    return 1 + this.#score
  }

  degrade(): void {
    if (this.#score < this.#maxScore) this.#score++
  }

  recover(): void {
    if (this.#score > 0) this.#score--
  }
}

/**
 * The time that this process has run. Time while it was suspended does not count: answers that came then are still unread, so the first
 * tick afterwards must not declare any node dead.
 */
export class RunningTime {
  nowMs = 0
  #tickedMs: number
  #wasLate = false
  readonly #tickMs: number
  readonly #lateMs: number

  constructor(clockMs: number, tickMs: number, lateMs: number) {
    this.#tickedMs = clockMs
    this.#tickMs = tickMs
    this.#lateMs = lateMs
  }

  /** `late`: the process was suspended. `checksTimeouts`: received frames have been read since, so timeouts may be checked. */
  tick(clockMs: number): { late: boolean; checksTimeouts: boolean } {
    const elapsedMs = clockMs - this.#tickedMs
    this.#tickedMs = clockMs
    const late = elapsedMs > this.#tickMs + this.#lateMs
    // A process that is always late still reads frames between its ticks, so its time advances, but slowly.
    const checksTimeouts = !late || this.#wasLate
    this.#wasLate = late
    if (checksTimeouts) this.nowMs += late ? this.#tickMs : elapsedMs
    return { late, checksTimeouts }
  }
}
