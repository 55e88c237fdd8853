import { MiB } from '../base/util/units.ts'
import type { Outbox } from './outbox.ts'

/**
 * By default, Mosquitto holds 1,020 messages for a client and drops the rest, so its devices do not depend on longer bursts.
 * With a larger number, publishers would be paused at `longQueueMessages` before the window could grow.
 */
const burstMessages = 1020
/** Large messages fill a queue before there are that many. */
const burstBytes = MiB
/** Longer than the round trip of a slow modem, and than a loop of firmware that sleeps for one or two seconds. */
const batchPauseMs = 2500
/** A single pause can be a lost TCP segment, or a device that is starting. */
const batchPauses = 2

/**
 * Decides whether a client needs more than the starting window. Firmware has room for a few dozen acknowledgements, and disconnects
 * if more messages arrive at once. The delay of acknowledgements does not identify it: a device that polls five times a second
 * answers exactly like a backend that is 200 ms away. So the amount of traffic decides, or the long pauses between batches.
 */
export class WindowDemand {
  readonly #outbox: Outbox
  #ignoredBacklog: number
  #lastAckMs: number
  /** Since the client last caught up. */
  #completions = 0
  /** Consecutive periods that began after a pause. */
  #pauses = 0

  /** @param ignoredBacklog so many pending messages count only when the client has acknowledged them */
  constructor(outbox: Outbox, ignoredBacklog: number, nowMs: number) {
    this.#outbox = outbox
    this.#ignoredBacklog = ignoredBacklog
    this.#lastAckMs = nowMs
  }

  get isShown(): boolean {
    const outbox = this.#outbox
    return (
      this.#completions + Math.max(0, outbox.pending - this.#ignoredBacklog) > burstMessages ||
      this.#pauses >= batchPauses ||
      outbox.bytes - outbox.storedBytes > burstBytes ||
      outbox.full
    )
  }

  count(completions: 0 | 1, beginsPeriod: boolean, nowMs: number): void {
    this.#completions += completions
    if (beginsPeriod) this.#pauses = nowMs - this.#lastAckMs >= batchPauseMs ? this.#pauses + 1 : 0
    this.#lastAckMs = nowMs
  }

  /** Separate bursts do not add up, because the starting window is enough for a client that catches up between them. */
  endPeriod(): void {
    const { unacked, window, hasUnsent } = this.#outbox
    if (unacked < window && !hasUnsent) this.#completions = this.#pauses = this.#ignoredBacklog = 0
  }
}
