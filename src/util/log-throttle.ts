import type { Clock } from '../host.ts'

const windowMs = 60_000
/** Lines per minute, for all keys together. */
const maxLines = 50

/**
 * Limits repeated log lines: one line a minute for each key, and fifty a minute in total. Each line reports how many
 * were suppressed before it.
 */
export class LogThrottle {
  readonly #clock: Pick<Clock, 'now'>
  /** Time of the last line of each key, oldest first. */
  readonly #loggedAtMs = new Map<string, number>()
  #suppressed = 0

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock
  }

  /** @param write writes the line; gets a field with the number of suppressed lines, if there are any */
  log(key: string, write: (more: { readonly unsaid?: number }) => void): void {
    const nowMs = this.#clock.now()
    for (const [old, atMs] of this.#loggedAtMs) {
      if (nowMs - atMs < windowMs) break
      this.#loggedAtMs.delete(old)
    }
    if (this.#loggedAtMs.size >= maxLines || this.#loggedAtMs.has(key)) {
      this.#suppressed++
      return
    }
    this.#loggedAtMs.set(key, nowMs)
    const suppressed = this.#suppressed
    this.#suppressed = 0
    write(suppressed > 0 ? { unsaid: suppressed } : {})
  }
}
