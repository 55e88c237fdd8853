import { type ELDHistogram, monitorEventLoopDelay, performance } from 'node:perf_hooks'
import { attempt } from '../../util/attempt.ts'

export interface ProcessStats {
  /** Unix time. */
  readonly startedSeconds: number
  readonly cpuSeconds: number
  readonly residentBytes: number
  /** Time in which the event loop was not waiting for events. */
  readonly activeSeconds: number
  /** Delays of the event loop. */
  readonly delayP99Seconds: number
  readonly delayMaxSeconds: number
}

/** The histogram gets the time between two ticks of this length, so the delay is what exceeds it. */
const tickMs = 10

let residentBytes = 0

export function processUsage(): Omit<ProcessStats, 'delayP99Seconds' | 'delayMaxSeconds'> {
  const { user, system } = process.cpuUsage()
  // It opens a file. Without free descriptors, the previous value remains.
  residentBytes = attempt(() => process.memoryUsage.rss()) ?? residentBytes
  return {
    startedSeconds: performance.timeOrigin / 1000,
    cpuSeconds: (user + system) / 1e6,
    residentBytes,
    activeSeconds: performance.eventLoopUtilization().active / 1000,
  }
}

/** Figures of this process for one reader: the delays are those since the last `read`, and 0 at the first one. */
export class ProcessMeter {
  #delays: ELDHistogram | undefined

  read(): ProcessStats {
    const delays = (this.#delays ??= startMonitor())
    const delaySeconds = (nanoseconds: number) =>
      delays.count === 0 ? 0 : Math.max(0, nanoseconds / 1e9 - tickMs / 1000)
    const stats = {
      ...processUsage(),
      delayP99Seconds: delaySeconds(delays.percentile(99)),
      delayMaxSeconds: delaySeconds(delays.max),
    }
    delays.reset()
    return stats
  }

  close(): void {
    this.#delays?.disable()
  }
}

function startMonitor(): ELDHistogram {
  const monitor = monitorEventLoopDelay({ resolution: tickMs })
  monitor.enable()
  return monitor
}
