/** With shorter pauses, the completions of the last second give a consumer enough messages. */
const minPauseMs = 800
/** Completions within this time are one batch, unless a tick without any comes between them. */
const maxBurstMs = 500
const trialSize = 3
const growth = 4
/** Rounds after a failed trial until the next one. The number doubles each time. */
const firstBackOff = 16

/**
 * How many messages a consumer takes that acknowledges in batches, seconds apart, as metric collectors do. With one message, it
 * looks like a worker with slow jobs, behind which no message should wait. So a consumer with regular pauses gets a trial:
 *
 *   1 ─▶ 1 ─▶ 3 ─▶ 12 ─▶ 48 …    as long as it completes all together, after a pause that is no longer than the last
 */
export class BatchSize {
  size = 1
  /** Since the end of the pause. */
  #completed = 0
  #completedAtTick = 0
  /** Messages in flight during the pause. */
  #held = 0
  #pauseStartMs = 0
  #pauseEndMs = 0
  #lastPauseMs = 0
  #wasTried = false
  #roundsToTrial = 0
  #backOff = firstBackOff

  /** @returns whether it is a further message of a batch that a trial has led to, which says nothing about speed */
  countCompletion(): boolean {
    const isInBatch = ++this.#completed > 1 && this.#completed <= this.#held
    return isInBatch && this.#wasTried && this.#pauseEndMs - this.#pauseStartMs >= minPauseMs
  }

  /** @param hasBacklog so many messages wait that a failed trial leaves no other consumer idle */
  tick(nowMs: number, inFlight: number, hasBacklog: boolean): void {
    if (this.#completed === 0) {
      if (this.#held === 0) this.#pauseStartMs = nowMs
      this.#held = inFlight
      this.#pauseEndMs = nowMs
    } else if (this.#completed === this.#completedAtTick || nowMs - this.#pauseEndMs >= maxBurstMs) {
      const pauseMs = this.#pauseEndMs - this.#pauseStartMs
      if (pauseMs >= minPauseMs) this.#endRound(pauseMs, hasBacklog)
      this.#pauseStartMs = this.#pauseEndMs
      this.#pauseEndMs = nowMs
      this.#held = inFlight
      this.#completed = 0
    }
    this.#completedAtTick = this.#completed
  }

  /** The consumer had too many messages. */
  reduce(size: number): void {
    if (this.size > 1 && size <= 1) {
      this.#roundsToTrial = this.#backOff
      this.#backOff *= 2
    }
    this.size = Math.max(1, Math.min(this.size, size))
  }

  #endRound(pauseMs: number, hasBacklog: boolean): void {
    const held = this.#held
    if (this.#completed < held) return this.reduce(this.#completed)
    // The messages have limited this batch, not the size.
    if (held < this.size) return
    const lastMs = this.#lastPauseMs
    this.#lastPauseMs = pauseMs
    if (isLonger(pauseMs, lastMs)) this.reduce(Math.floor(held / growth))
    else if (held > 1 && this.size > 1) this.size = held * growth
    else if (this.#roundsToTrial > 0) this.#roundsToTrial--
    else if (hasBacklog && !isLonger(lastMs, pauseMs)) {
      this.size = trialSize
      this.#wasTried = true
    }
  }
}

/** By more than the jitter of timers and ticks. */
function isLonger(ms: number, thanMs: number): boolean {
  return ms > thanMs * 1.25 + 100
}
