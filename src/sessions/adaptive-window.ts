import type { Outbox } from './outbox.ts'
import type { SessionContext } from './session-context.ts'
import type { SessionDelivery } from './session-delivery.ts'
import type { Timed } from './wheel.ts'
import { WindowDemand } from './window-demand.ts'
import { WindowProbe } from './window-probe.ts'

/** The window of a client whose pace is not known, or is slow. Most clients are tested with this default of Mosquitto. */
export const startWindow = 20
/** For a quick client that `isOutpaced`. The smallest known buffer, that of MQTT-C, has room for 45 PUBACKs. */
const outpacedWindow = 40
/** More than the initial window of TCP. */
const startBytes = 16_384
/** The largest window that a client can reach by acknowledging quickly. */
const maxGrownWindow = 8192
const periodMs = 500
/** PINGRESP waits behind the work of so many periods, and the window grows by this factor with each round trip or batch. */
const periodsInFlight = 4
const silenceMs = 10_000
/** Above the normal window. */
const acksPerResize = 64

/** The first window of a resumed session, whose SUBACK must not wait long behind large messages. */
export function backlogWindow(backlog: Outbox): number {
  return backlog.bytes > startBytes ? Math.ceil((startBytes * backlog.pending) / backlog.bytes) : startWindow
}

/**
 * Fits the window of a connection to its acknowledgements, because SUBACK and PINGRESP wait behind all that is in flight. A session
 * has one from the time that a message waits for the window, until the client is idle.
 *
 * The window keeps its starting size, or twice that for a quick client, until `WindowDemand` shows that the client needs more, and
 * `WindowProbe` that it can use more. Then it is four times the acknowledgements of this period or the previous one, up to the normal
 * window. A client that has acknowledged more than the normal window gets twice that number. A period begins with an acknowledgement,
 * so the pauses between batches do not count.
 *
 *   acknowledgement ──▶ period of 500 ms ──▶ silence of 10 s ──┬── the window is full ──▶ it doubles, up to the normal window
 *                                                              ├── no packet id is left ──▶ old ones are freed
 *                                                              └── the client is idle ──▶ the window starts again
 */
export class AdaptiveWindow implements Timed {
  dueMs = Infinity
  tick = -1
  readonly #session: SessionDelivery
  readonly #outbox: Outbox
  readonly #context: Pick<SessionContext, 'wheel' | 'now'>
  /** Undefined once the window may grow. */
  #demand: WindowDemand | undefined
  /** Undefined once the window may grow, and for a client that has chosen its window. */
  #probe: WindowProbe | undefined
  #isInPeriod = false
  #hasQos2 = false
  // With QoS 2, a client does its work before either PUBREC or PUBCOMP, and the other packet comes in bursts. So the fewer count.
  #receipts = 0
  #completions = 0
  #previousReceipts = 0
  #previousCompletions = 0

  constructor(session: SessionDelivery, outbox: Outbox, context: Pick<SessionContext, 'wheel' | 'now'>) {
    this.#session = session
    this.#outbox = outbox
    this.#context = context
    this.#demand = new WindowDemand(outbox, context.now())
    this.#probe = session.leastWindow < session.window ? new WindowProbe(session.leastWindow) : undefined
    context.wheel.schedule(this, context.now() + silenceMs)
  }

  /** The client is known to need more than the starting window. */
  allowGrowth(): void {
    this.#demand = this.#probe = undefined
    this.#session.wasOverrun = false
  }

  /** Counts PUBREC as a receipt, PUBCOMP as a completion, and PUBACK as both. */
  count(receipts: 0 | 1, completions: 0 | 1): void {
    this.#receipts += receipts
    this.#completions += completions
    if (receipts !== completions) this.#hasQos2 = true
    this.#demand?.count(completions, !this.#isInPeriod, this.#context.now())
    if (!this.#isInPeriod) this.#beginPeriod()
    if (completions > 0 && this.#probe?.count() === true) this.#endRound(this.#probe)
    const { unacked, window } = this.#outbox
    // Resizing asks the shares, which is too slow for each acknowledgement of a fast client.
    const mayGrow = completions > 0 && this.#completions % acksPerResize === 0 && unacked * 2 >= window
    if (mayGrow || window < this.#session.window) this.#resize()
  }

  /** The queue is full, so packet ids must be freed while its publishers are still paused. */
  shortenSilence(): void {
    this.#context.wheel.schedule(this, Math.min(this.dueMs, this.#context.now() + periodMs))
  }

  due(nowMs: number): void {
    this.#context.wheel.schedule(this, nowMs + silenceMs)
    const outbox = this.#outbox
    if (outbox.isOutOfPacketIds && (!this.#isInPeriod || outbox.full)) this.#session.freePacketIds(outbox)
    else if (this.#isInPeriod) this.#endPeriod()
    else this.#endSilence()
    this.#session.pumpAll()
  }

  #endRound(probe: WindowProbe): void {
    const nowMs = this.#context.now()
    this.#demand?.endRound(probe.window, nowMs)
    probe.nextRound(this.#isNeeded, nowMs)
  }

  #beginPeriod(): void {
    this.#isInPeriod = true
    this.#context.wheel.schedule(this, this.#context.now() + periodMs)
  }

  #endPeriod(): void {
    this.#isInPeriod = false
    if (this.#receipts > 0) this.#previousReceipts = this.#receipts
    if (this.#completions > 0) this.#previousCompletions = this.#completions
    this.#receipts = this.#completions = 0
    this.#demand?.endPeriod()
    this.#resize()
  }

  #endSilence(): void {
    const session = this.#session
    const outbox = this.#outbox
    if (outbox.unacked >= outbox.window) {
      // The client may wait for a whole batch, or may never acknowledge these messages.
      this.allowGrowth()
      const doubled = Math.max(2 * outbox.pacedWindow, session.leastWindow)
      if (outbox.window < session.window) outbox.setWindow(session.window, Math.min(doubled, session.window))
    } else if (outbox.unacked <= outbox.skipped && !outbox.hasUnsent) session.resetWindow()
  }

  /** Whether the client needs a larger window. After an overrun, that takes more. */
  get #isNeeded(): boolean {
    const demand = this.#demand
    if (demand === undefined) return true
    return this.#session.wasOverrun && this.#probe !== undefined ? demand.outweighsOverrun : demand.isShown
  }

  /** The window while growth is not needed. With QoS 2, a device buffers two acknowledgements for each message. */
  get #smallWindow(): number {
    const { window, leastWindow, wasOverrun } = this.#session
    const isDoubled = this.#demand?.isOutpaced === true && !this.#hasQos2 && !wasOverrun
    return isDoubled ? Math.max(leastWindow, Math.min(outpacedWindow, window)) : leastWindow
  }

  /**
   * Starts from the pace that the probe has measured. The probe has taken two round trips, and further steps would outlast the
   * pause of the publishers, who then fill the queue.
   */
  #assumePace(acksPerPeriod: number): void {
    const acks = Math.floor(Math.min(acksPerPeriod, this.#session.window / periodsInFlight))
    this.#previousReceipts = Math.max(this.#previousReceipts, acks)
    this.#previousCompletions = Math.max(this.#previousCompletions, acks)
  }

  #resize(): void {
    const { window, leastWindow, windowLimit } = this.#session
    if (!this.#isNeeded) return this.#outbox.setWindow(window, this.#smallWindow)
    if (this.#probe?.hasPassed === false && this.#demand?.acksInBatches === false)
      return this.#outbox.setWindow(window, Math.min(this.#probe.window, window))
    if (this.#probe?.hasPassed === true) this.#assumePace(periodMs / this.#probe.workMs)
    this.allowGrowth()
    const receipts = Math.max(this.#receipts, this.#previousReceipts)
    const acks = Math.min(receipts, Math.max(this.#completions, this.#previousCompletions))
    const size =
      acks > window && this.#outbox.hasRoomToGrow
        ? Math.max(window, Math.min(2 * acks, maxGrownWindow, windowLimit))
        : Math.max(leastWindow, Math.min(periodsInFlight * acks, window))
    this.#outbox.setWindow(window, size)
  }
}
