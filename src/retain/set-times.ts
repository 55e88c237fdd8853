import { partitionPoint } from '../base/util/search.ts'

/** Marks that are kept before those are removed that are not needed. Ten years at an accuracy of 1 % need 2,200. */
const maxMarks = 4096
const accuracy = 0.01

/**
 * Knows when retained messages were set, without a field in each of them: at each tick it notes the value that the
 * counter of the retained store has reached.
 *
 *   counter   120 at 10.0 s   340 at 10.1 s       message 200 was set before 10.1 s, and not before 10.0 s
 *
 * The result is the later of the two times, so a message is never taken for older than it is. Its age is accurate to a
 * tick or 1 %.
 */
export class SetTimes {
  readonly #counters: number[] = []
  readonly #times: number[] = []

  /** The counter has this value now. */
  note(counter: number, nowMs: number): void {
    if (this.#counters.at(-1) === counter) return
    this.#counters.push(counter)
    this.#times.push(nowMs)
    if (this.#counters.length > maxMarks) this.#thin(nowMs)
  }

  /** Removes marks where the next one is accurate enough. */
  #thin(nowMs: number): void {
    const counters = this.#counters
    const times = this.#times
    let kept = 1
    for (let at = 1; at < times.length; at++) {
      const gapMs = (times[at + 1] ?? Infinity) - times[kept - 1]!
      if (gapMs <= accuracy * (nowMs - times[at]!)) continue
      counters[kept] = counters[at]!
      times[kept++] = times[at]!
    }
    counters.length = times.length = kept
  }

  /** When the message with this value of the counter was set; `nowMs` if it was after the last tick. */
  of(counter: number, nowMs: number): number {
    const counters = this.#counters
    return this.#times[partitionPoint(counters.length, (at) => counters[at]! < counter)] ?? nowMs
  }
}
