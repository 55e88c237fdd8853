/** The values of the last hour are kept by the second, and older ones by the minute. */
export const fineSeconds = 3720
const keptSeconds = 86_400 + 300

/**
 * Some figures over time, as runs in which they have not changed. So a queue that nobody uses has one run.
 *
 *   from, to, value, value … │ from, to, value, value … │ …       seconds; `to` is not included
 */
export class Timeline {
  /** For each figure: a longer time has the largest of its values, instead of their mean. */
  readonly #peaks: readonly boolean[]
  readonly #width: number
  readonly #runs: number[] = []

  constructor(peaks: readonly boolean[]) {
    this.#peaks = peaks
    this.#width = 2 + peaks.length
  }

  get size(): number {
    return this.#runs.length / this.#width
  }

  /** @param from not before the end of the last run; a later one leaves a gap */
  add(from: number, to: number, values: readonly number[]): void {
    const runs = this.#runs
    const last = runs.length - this.#width
    const continues = last >= 0 && runs[last + 1] === from && values.every((value, at) => value === runs[last + 2 + at])
    if (continues) runs[last + 1] = to
    else runs.push(from, to, ...values)
  }

  /** For each figure, a value for each step, or null if there is no run in it. */
  read(start: number, seconds: number, step: number): (number | null)[][] {
    const runs = this.#runs
    const covered = new Float64Array(Math.ceil(seconds / step))
    const series = this.#peaks.map(() => Array.from(covered, (): number | null => null))
    for (let run = 0; run < runs.length; run += this.#width) {
      const to = Math.min(seconds, runs[run + 1]! - start)
      for (let from = Math.max(0, runs[run]! - start); from < to;) {
        const point = Math.floor(from / step)
        const length = Math.min(to, (point + 1) * step) - from
        const share = length / (covered[point] = covered[point]! + length)
        for (const [at, values] of series.entries())
          values[point] = this.#combine(at, values[point] ?? 0, runs[run + 2 + at]!, share)
        from += length
      }
    }
    return series
  }

  /** Removes and combines old runs. To keep at most `maxRuns`, it combines newer ones too, and for longer than a minute. */
  compact(now: number, maxRuns = Infinity): void {
    this.#coarsen(now, fineSeconds, 60)
    const fine = Math.min(fineSeconds, Math.floor(maxRuns / 3))
    for (let cell = 60; this.size > maxRuns && cell < Number.MAX_SAFE_INTEGER; cell *= 2) this.#coarsen(now, fine, cell)
  }

  /** Combines the runs that are older than `fine` seconds and lie in the same `cell` seconds. */
  #coarsen(now: number, fine: number, cell: number): void {
    const runs = this.#runs
    const width = this.#width
    let last = -width
    for (let run = 0; run < runs.length; run += width) {
      const to = runs[run + 1]!
      if (to < now - keptSeconds) continue
      if (last >= 0 && to <= now - fine && Math.floor(runs[last]! / cell) === Math.floor((to - 1) / cell)) {
        const length = to - runs[run]!
        const share = length / (length + runs[last + 1]! - runs[last]!)
        for (let at = 2; at < width; at++)
          runs[last + at] = this.#combine(at - 2, runs[last + at]!, runs[run + at]!, share)
        runs[last + 1] = to
      } else if ((last += width) !== run) for (let at = 0; at < width; at++) runs[last + at] = runs[run + at]!
    }
    runs.length = last + width
  }

  /** @param share of `next` in the time of both */
  #combine(figure: number, value: number, next: number, share: number): number {
    return this.#peaks[figure] ? Math.max(value, next) : value + (next - value) * share
  }
}
