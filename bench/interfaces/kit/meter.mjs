// Measures the rate of some work, and the CPU time for one unit of it.
import { setTimeout as delay } from 'node:timers/promises'
import { processorNs } from '../../support/processes.mjs'

const measuredSeconds = 1.1
/** V8 compiles the code of a new server during the first warm-up. */
const warmUpSeconds = { first: 4, later: 0.6 }
/** A process that uses less of a core is idle. */
const idleShare = 0.15

/** @returns a function that reads the CPU time of these processes in nanoseconds */
export function cpuOf(...processes) {
  return () => processes.reduce((sum, { pid }) => sum + processorNs(pid), 0)
}

export class Meter {
  #scale
  #warmedUp = new WeakSet()

  constructor(scale) {
    this.#scale = scale
  }

  /**
   * Measures work that cannot be repeated, such as the first connections after a start.
   * @param cpuNs reads the CPU time that counts
   * @param work takes the units and a timer. It calls `timer.begin()` if it prepares something first, and `timer.end()` if it checks
   *   something afterwards. It may return further figures, and `seconds` if it knows them better.
   * @returns seconds, rate, cpuUs
   */
  async once(cpuNs, units, work) {
    await this.#settle(cpuNs)
    const { beganNs, ...figures } = await timed(cpuNs, units, work)
    await this.#settle(cpuNs)
    return { ...figures, cpuUs: (cpuNs() - beganNs) / 1000 / units }
  }

  /**
   * Warms up, and then measures as many units as take about a second. Fixed counts would not suit builds that differ a hundredfold.
   * @param cpuNs as for `once`. The warm-up is shorter when the same function is passed again
   * @param step the units of a call of `work` are a multiple of this
   */
  async sustained(cpuNs, step, work) {
    const warmUp = this.#scale * warmUpSeconds[this.#warmedUp.has(cpuNs) ? 'later' : 'first']
    this.#warmedUp.add(cpuNs)
    const unitsFor = (seconds, { rate }) => step * Math.ceil((rate * seconds) / step)
    let figures = await timed(cpuNs, step, work)
    for (let spent = figures.seconds; spent < warmUp; spent += figures.seconds)
      figures = await timed(cpuNs, unitsFor(warmUp / 3, figures), work)
    // Short runs can underestimate the rate.
    const wanted = this.#scale * measuredSeconds
    do figures = await this.once(cpuNs, unitsFor(wanted, figures), work)
    while (figures.seconds < 0.6 * wanted)
    return figures
  }

  /** Waits for deferred work, such as writing the index, but at most for two seconds. */
  async #settle(cpuNs) {
    const pauseMs = 50 * Math.min(1, this.#scale)
    for (let pauses = 0; pauses < 40; pauses++) {
      const beforeNs = cpuNs()
      await delay(pauseMs)
      if (cpuNs() - beforeNs < idleShare * pauseMs * 1e6) return
    }
  }
}

async function timed(cpuNs, units, work) {
  let beganNs, beganMs, endedMs
  const timer = {
    begin() {
      beganNs = cpuNs()
      beganMs = performance.now()
    },
    end() {
      endedMs ??= performance.now()
    },
  }
  timer.begin()
  const further = await work(units, timer)
  timer.end()
  const seconds = further?.seconds ?? (endedMs - beganMs) / 1000
  return { ...further, beganNs, seconds, rate: units / seconds }
}
