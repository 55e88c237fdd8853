/** A probe adds so many messages to the window, which still fits the buffers and timeouts of firmware. */
const probeMessages = 10
/** A client that acknowledges a whole window in less time needs no probe. */
const fastRoundMs = 50
/** The share by which a probe may lengthen a round. Within it, the client can handle at least 80 messages in a round trip. */
const tolerance = 1 / 8

/**
 * Finds out whether the round trip or the client's own work limits its rate. The pace of acknowledgements does not show it: a
 * device that needs 15 ms for each message acknowledges 20 in 300 ms, and so does a backend that is 300 ms away. But a few more
 * messages lengthen the device's round, and not the backend's. A round is the time in which a whole window is acknowledged.
 *
 *   measure a round ──▶ probe with 10 more ──┬── the round is no longer ──▶ the probe has passed
 *          ▲                                 └── it is longer ──▶ drain the extra messages ──┐
 *          └─────────────────────────────────────────────────────────────────────────────────┘
 */
export class WindowProbe {
  /** The client has shown that it can use a larger window. */
  hasPassed = false
  /** The time that the client needed for each extra message of the last probe. */
  workMs = Infinity
  readonly #leastWindow: number
  #baseWindow: number
  #phase: 'drain' | 'measure' | 'probe' = 'drain'
  #acksLeft = 1
  #startMs = 0
  #lastRoundMs = Infinity
  /** The shorter of the last two rounds, so that one delayed packet does not let a probe pass. */
  #baseRoundMs = Infinity

  constructor(leastWindow: number) {
    this.#leastWindow = this.#baseWindow = leastWindow
  }

  /** The window to use until the probe has passed. */
  get window(): number {
    return this.#phase === 'probe' ? this.#baseWindow + probeMessages : this.#baseWindow
  }

  /** Counts a completed message. True: a round has ended, and the caller must call `nextRound`. */
  count(): boolean {
    return --this.#acksLeft === 0
  }

  /** @param mayProbe false: the client needs no larger window, so its rounds are only measured */
  nextRound(mayProbe: boolean, nowMs: number): void {
    const roundMs = nowMs - this.#startMs
    const { window } = this
    if (this.#phase === 'drain') this.#phase = 'measure'
    else if (this.#phase === 'measure') {
      this.#baseRoundMs = Math.min(roundMs, this.#lastRoundMs)
      this.#lastRoundMs = roundMs
      this.hasPassed = roundMs < fastRoundMs
      if (mayProbe) this.#phase = 'probe'
    } else {
      this.hasPassed = roundMs <= this.#baseRoundMs * (1 + tolerance)
      this.workMs = Math.max(0, roundMs - this.#baseRoundMs) / probeMessages
      // A client that is both distant and slow keeps the messages that it handles in one round trip.
      if (!this.hasPassed)
        this.#baseWindow = Math.max(this.#leastWindow, Math.round((window * this.#baseRoundMs) / roundMs))
      this.#phase = 'drain'
    }
    this.#startMs = nowMs
    this.#acksLeft = Math.max(window, this.window)
  }
}
