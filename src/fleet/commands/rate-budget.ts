/** Timers are late by up to two ticks, which must not lower the rate. */
const toleranceMs = 500

/**
 * How many devices a rate permits now. The budget begins with one device, and grows evenly. What is not used is saved for devices
 * that wake together, but no minute has more devices than the rate. Times are monotonic.
 */
export class RateBudget {
  /** The turns of the last minute, the oldest first. */
  #recent: { readonly atMs: number; readonly index: number }[] = []
  /** When the budget permits the next device. */
  #dueMs: number

  constructor(startMs: number) {
    this.#dueMs = startMs
  }

  room(nowMs: number, perMinute: number): number {
    const isRecent = (atMs: number): boolean => nowMs < atMs + 60_000 - toleranceMs
    if (!isRecent(this.#recent[0]?.atMs ?? nowMs)) this.#recent = this.#recent.filter(({ atMs }) => isRecent(atMs))
    const saved = Math.floor(((nowMs - this.#dueMs) * perMinute) / 60_000) + 1
    return Math.min(saved, Math.ceil(perMinute) - this.#recent.length)
  }

  /** @param index of the recipient */
  spend(nowMs: number, perMinute: number, index: number): void {
    this.#recent.push({ atMs: nowMs, index })
    this.#dueMs = Math.max(this.#dueMs, nowMs - 60_000) + 60_000 / perMinute
  }

  /** The last turn of this recipient was not used. */
  refund(index: number, perMinute: number): void {
    const at = this.#recent.findLastIndex((turn) => turn.index === index)
    if (at < 0) return
    this.#recent.splice(at, 1)
    this.#dueMs -= 60_000 / perMinute
  }
}
