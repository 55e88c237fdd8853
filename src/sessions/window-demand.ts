import { MiB } from '../base/util/units.ts'
import type { Outbox } from './outbox.ts'

/**
 * By default, Mosquitto holds 1,020 messages for a client and drops the rest, so its devices do not depend on longer bursts.
 * With a larger number, publishers would be paused at `longQueueMessages` before the window could grow.
 */
const burstMessages = 1020
/** Large messages fill a queue before there are that many. */
const burstBytes = MiB
/** A client that acknowledges a starting window in less time handles 4,000 messages a second, and is on the same network. */
const quickRoundMs = 5
/** Longer than the round trip of a slow modem, and than a loop of firmware that sleeps for one or two seconds. */
const batchPauseMs = 2500
/** A single pause can be a lost TCP segment, or a device that is starting. */
const batchPauses = 2
/** Traffic that lasts for so many periods is not a single burst. */
const sustainedPeriods = 4
/** After an overrun, a backlog alone keeps the starting window for this long. A polling device receives about 100,000 messages. */
const overrunHoldMs = 600_000

/**
 * Decides whether a client needs more than the starting window. Firmware has room for a few dozen acknowledgements, and a device
 * that polls ten times a second passes a `WindowProbe` like a backend that is 100 ms away. So growth is a risk, which only the
 * amount of traffic or the long pauses between batches justify.
 */
export class WindowDemand {
  readonly #outbox: Outbox
  /** Messages from this sequence number on are new. The backlog of a resumed session counts only as it is acknowledged. */
  #newFrom: number
  #lastAckMs: number
  /** Since the client last caught up. */
  #completions = 0
  /** Consecutive periods that began after a pause. */
  #pauses = 0
  #behindSinceMs: number
  #periodNext: number
  #periodCompletions = 0
  /** Periods in which the client was behind, and new messages came at half its rate or more. */
  #busyPeriods = 0
  #roundStartMs = -Infinity
  #roundNext = 0
  /** Whether new messages arrive faster than the starting window passes them on, although the client is quick. */
  isOutpaced = false

  constructor(outbox: Outbox, nowMs: number) {
    this.#outbox = outbox
    // For a client that is already connected, this runs with the first message that waits.
    this.#newFrom = outbox.waiting > 1 ? outbox.next : outbox.next - outbox.unacked - outbox.waiting
    this.#periodNext = outbox.next
    this.#lastAckMs = this.#behindSinceMs = nowMs
  }

  get isShown(): boolean {
    const outbox = this.#outbox
    return (
      Math.max(this.#completions, outbox.next - this.#newFrom) > burstMessages ||
      this.acksInBatches ||
      outbox.bytes - outbox.storedBytes > burstBytes ||
      outbox.full
    )
  }

  get acksInBatches(): boolean {
    return this.#pauses >= batchPauses
  }

  /**
   * Whether the starting window does more harm than another overrun would. A backend that has crashed looks like a device that was
   * overrun, but new traffic keeps it from catching up.
   */
  get outweighsOverrun(): boolean {
    const { next, full } = this.#outbox
    const hasTraffic = next - this.#newFrom > burstMessages || full
    return (
      (hasTraffic && this.#busyPeriods >= sustainedPeriods) || this.#lastAckMs - this.#behindSinceMs >= overrunHoldMs
    )
  }

  count(completions: 0 | 1, beginsPeriod: boolean, nowMs: number): void {
    this.#completions += completions
    this.#periodCompletions += completions
    if (beginsPeriod) this.#pauses = nowMs - this.#lastAckMs >= batchPauseMs ? this.#pauses + 1 : 0
    this.#lastAckMs = nowMs
  }

  /** The client has acknowledged another `acks` messages, which is a whole starting window. */
  endRound(acks: number, nowMs: number): void {
    const { next } = this.#outbox
    const isQuick = nowMs - this.#roundStartMs < quickRoundMs
    this.isOutpaced = isQuick && (this.isOutpaced || next - this.#roundNext > acks)
    this.#roundStartMs = nowMs
    this.#roundNext = next
  }

  /** Separate bursts do not add up, because the starting window is enough for a client that catches up between them. */
  endPeriod(): void {
    const { unacked, window, hasUnsent, waiting, next, full } = this.#outbox
    if (full || (waiting > window && 2 * (next - this.#periodNext) >= this.#periodCompletions)) this.#busyPeriods++
    this.#periodNext = next
    this.#periodCompletions = 0
    if (unacked >= window || hasUnsent) return
    this.#completions = this.#pauses = this.#busyPeriods = 0
    this.isOutpaced = false
    this.#newFrom = next - unacked
    this.#behindSinceMs = this.#lastAckMs
  }
}
