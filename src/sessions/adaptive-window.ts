import type { Outbox } from './outbox.ts'
import type { SessionDelivery } from './session-delivery.ts'
import type { Timer, TimingWheel } from './wheel.ts'

/** More than the initial window of TCP, which also doubles with each round trip. */
export const slowStartBytes = 16_384
/** The largest window that a client can reach by acknowledging quickly. */
const maxGrownWindow = 8192
const periodMs = 2000
const slowStartPeriods = 5
/** A grown window is what the client acknowledges in a quarter of a period, so PINGRESP waits for half a second. */
const windowsPerPeriod = 4

/**
 * Fits the window of a connection to its acknowledgements, because SUBACK and PINGRESP wait behind all that is in flight. A session
 * has one only while its window differs from the normal one, or is too small for its messages.
 *
 *   slow start   below the normal window   the first size plus the most acknowledgements of one period
 *   growth       above the normal window   a part of the acknowledgements of this period or the previous one
 */
export class AdaptiveWindow {
  readonly #session: SessionDelivery
  readonly #wheel: TimingWheel
  readonly #onEnd: () => void
  #timer: Timer
  #periods = 1
  #acksBefore: number
  #previousAcks = 0
  #slowStart: { readonly first: number; window: number } | undefined = undefined

  /** @param onEnd called when the window is the normal one again */
  constructor(session: SessionDelivery, wheel: TimingWheel, nowMs: number, onEnd: () => void) {
    this.#session = session
    this.#wheel = wheel
    this.#onEnd = onEnd
    this.#acksBefore = session.acks
    this.#timer = this.#schedule(nowMs)
  }

  /** For a resumed session that begins to send its backlog. */
  startSlowly({ pending, bytes }: Outbox): void {
    this.#slowStart = { first: Math.ceil((slowStartBytes * pending) / bytes), window: 0 }
  }

  /** Sets the window of the outbox. */
  apply(outbox: Outbox): void {
    const { window: normal, acks } = this.#session
    const slowStart = this.#slowStart
    if (slowStart !== undefined) {
      outbox.window = slowStart.window = Math.max(slowStart.window, slowStart.first + acks - this.#acksBefore)
      // Messages that are held back must not take the place of new ones.
      if (slowStart.window < Math.min(normal, outbox.pending) && outbox.halfEmpty) return
      this.#slowStart = undefined
    }
    outbox.setWindow(normal, this.#growth(Math.max(this.#previousAcks, acks - this.#acksBefore)))
  }

  discard(): void {
    this.#timer.discard()
  }

  #growth(acksInPeriod: number): number {
    const { window, windowLimit } = this.#session
    return Math.max(0, Math.min(Math.floor(acksInPeriod / windowsPerPeriod), maxGrownWindow, windowLimit) - window)
  }

  #schedule(nowMs: number): Timer {
    return this.#wheel.at(nowMs + periodMs, (endMs) => this.#endPeriod(endMs))
  }

  #endPeriod(nowMs: number): void {
    const session = this.#session
    this.#previousAcks = session.acks - this.#acksBefore
    this.#acksBefore = session.acks
    // A client that acknowledges nothing may wait for a whole batch.
    if (this.#periods++ === slowStartPeriods || this.#previousAcks === 0) this.#slowStart = undefined
    if (session.outbox !== undefined) this.apply(session.outbox)
    if (this.#slowStart === undefined && this.#growth(this.#previousAcks) === 0) this.#onEnd()
    else this.#timer = this.#schedule(nowMs)
    session.pump()
  }
}
