import type { Outbox } from './outbox.ts'
import type { SessionDelivery } from './session-delivery.ts'
import type { Timer, TimingWheel } from './wheel.ts'

/** More than the initial window of TCP, which also doubles with each round trip. */
export const slowStartBytes = 16_384
/** The largest window that a client can reach by acknowledging quickly. */
const maxGrownWindow = 8192
const slowStartPeriodMs = 2000
const slowStartPeriods = 5
/** PINGRESP waits about so long behind a grown window. */
const growthPeriodMs = 500

/**
 * Fits the window of a connection to its acknowledgements, because SUBACK and PINGRESP wait behind all that is in flight. A session
 * has one only while its window differs from the normal one, or is too small for its messages.
 *
 *   slow start   below the normal window   the first size plus the most acknowledgements of one period
 *   growth       above the normal window   the acknowledgements of this period or the previous one
 */
export class AdaptiveWindow {
  readonly #session: SessionDelivery
  readonly #wheel: TimingWheel
  readonly #slowStart: { readonly first: number; window: number } | undefined
  #timer: Timer
  #periods = 1
  #acksBefore: number
  #previousAcks = 0

  /** @param backlog of a resumed session, which starts slowly */
  constructor(session: SessionDelivery, wheel: TimingWheel, nowMs: number, backlog?: Outbox) {
    this.#session = session
    this.#wheel = wheel
    this.#slowStart = backlog && { first: Math.ceil((slowStartBytes * backlog.pending) / backlog.bytes), window: 0 }
    this.#acksBefore = session.acks
    this.#timer = this.#schedule(nowMs)
  }

  /** Sets the window of the outbox. */
  apply(outbox: Outbox): void {
    const session = this.#session
    const acks = session.acks - this.#acksBefore
    const slowStart = this.#slowStart
    if (slowStart === undefined) {
      const growth = Math.min(Math.max(this.#previousAcks, acks), maxGrownWindow, session.windowLimit) - session.window
      return outbox.setWindow(session.window, growth > 0 && outbox.hasRoomToGrow ? growth : 0)
    }
    outbox.window = slowStart.window = Math.max(slowStart.window, slowStart.first + acks)
    // Messages that are held back must not take the place of new ones.
    if (slowStart.window >= Math.min(session.window, outbox.pending) || !outbox.halfEmpty) session.resetWindow()
  }

  discard(): void {
    this.#timer.discard()
  }

  #schedule(nowMs: number): Timer {
    const periodMs = this.#slowStart === undefined ? growthPeriodMs : slowStartPeriodMs
    return this.#wheel.at(nowMs + periodMs, (endMs) => this.#endPeriod(endMs))
  }

  #endPeriod(nowMs: number): void {
    const session = this.#session
    const acks = (this.#previousAcks = session.acks - this.#acksBefore)
    this.#acksBefore = session.acks
    // A client that acknowledges nothing during the slow start may wait for a whole batch.
    const continues =
      this.#slowStart === undefined ? acks > session.window : acks > 0 && this.#periods++ < slowStartPeriods
    if (continues) this.#timer = this.#schedule(nowMs)
    else session.resetWindow()
    session.pump()
  }
}
