/** Timers are late by up to two ticks, which must not lower the rate. */
const toleranceMs = 500

/**
 * How many devices a rate permits now. The budget begins with one device, and grows evenly. What is not used is saved for devices
 * that wake together, but no minute has more devices than the rate. Times are monotonic.
 */
export class RateBudget {
  /** When each device of the last minute has got its turn. */
  #recentMs: number[] = []
  /** When the budget permits the next device. */
  #dueMs: number

  constructor(startMs: number) {
    this.#dueMs = startMs
  }

  room(nowMs: number, perMinute: number): number {
    const isRecent = (atMs: number): boolean => nowMs < atMs + 60_000 - toleranceMs
    if (!isRecent(this.#recentMs[0] ?? nowMs)) this.#recentMs = this.#recentMs.filter(isRecent)
    const saved = Math.floor(((nowMs - this.#dueMs) * perMinute) / 60_000) + 1
    return Math.min(saved, Math.ceil(perMinute) - this.#recentMs.length)
  }

  spend(nowMs: number, perMinute: number): void {
    this.#recentMs.push(nowMs)
    this.#dueMs = Math.max(this.#dueMs, nowMs - 60_000) + 60_000 / perMinute
  }
}
