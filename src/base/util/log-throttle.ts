import type { Clock } from '../host.ts'
import { addCount } from './add-count.ts'

const windowMs = 60_000

/** Lines per minute. */
interface LineLimits {
  readonly total: number
  /** For the keys of one group, so that one client cannot use up the total. */
  readonly perGroup: number
}

interface WrittenLine {
  readonly atMs: number
  readonly group: string
}

/**
 * Limits repeated log lines: one line a minute for each key, and by default fifty a minute in total. Each line reports how many
 * were suppressed before it.
 */
export class LogThrottle {
  readonly #clock: Pick<Clock, 'now'>
  readonly #limits: LineLimits
  /** The last line of each key, oldest first. */
  readonly #lines = new Map<string, WrittenLine>()
  readonly #linesByGroup = new Map<string, number>()
  #suppressed = 0

  constructor(clock: Pick<Clock, 'now'>, limits: LineLimits = { total: 50, perGroup: 50 }) {
    this.#clock = clock
    this.#limits = limits
  }

  /** @param write writes the line; gets a field with the number of suppressed lines, if there are any */
  log(key: string, write: (more: { readonly unsaid?: number }) => void, group = ''): void {
    const nowMs = this.#clock.now()
    this.#forgetBefore(nowMs - windowMs)
    const inGroup = this.#linesByGroup.get(group) ?? 0
    if (this.#lines.size >= this.#limits.total || inGroup >= this.#limits.perGroup || this.#lines.has(key)) {
      this.#suppressed++
      return
    }
    this.#lines.set(key, { atMs: nowMs, group })
    this.#linesByGroup.set(group, inGroup + 1)
    const suppressed = this.#suppressed
    this.#suppressed = 0
    write(suppressed > 0 ? { unsaid: suppressed } : {})
  }

  #forgetBefore(limitMs: number): void {
    for (const [key, { atMs, group }] of this.#lines) {
      if (atMs > limitMs) return
      this.#lines.delete(key)
      addCount(this.#linesByGroup, group, -1)
    }
  }
}
