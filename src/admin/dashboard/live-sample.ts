import type { LiveSample } from '../api/dashboard.ts'
import { ratesBetween, type TrafficTotals } from '../../clients/statistics/traffic-rates.ts'
import { type ProcessStats, ProcessMeter } from '../../base/platform/process/process-stats.ts'
import { type DurationHistogram, durationBounds } from '../../store/duration-histogram.ts'
import type { ScrapedNode } from '../metrics/scrape.ts'
import { pick } from '../pick.ts'
import { overviewOf } from '../status.ts'

export type Commits = Pick<DurationHistogram, 'counts' | 'sumSeconds'>

interface Totals {
  readonly traffic: TrafficTotals
  readonly process: ProcessStats
  readonly commits: Commits | undefined
  readonly forwarded: ReadonlyMap<string, number>
}

/** Requests within this time get the same sample. */
const sharedMs = 500
/** Measuring stops after this time without a request. */
const idleMs = 5000

/** The figures of this node since the previous sample. It reads counters, and visits no session. */
export class LiveSampler {
  readonly #node: ScrapedNode
  #meter = new ProcessMeter()
  #latest: { readonly totals: Totals; readonly sample: LiveSample } | undefined
  #stopTimer: (() => void) | undefined

  constructor(node: ScrapedNode) {
    this.#node = node
  }

  read(): LiveSample {
    if (this.#latest && this.#ageMs < sharedMs) return this.#latest.sample
    this.#stopTimer ??= this.#node.broker.parts.clock.every(idleMs, () => {
      if (this.#ageMs >= idleMs) this.stop()
    })
    const totals = this.#totals()
    this.#latest = { totals, sample: this.#sample(this.#latest?.totals ?? totals, totals) }
    return this.#latest.sample
  }

  stop(): void {
    this.#stopTimer?.()
    this.#meter.close()
    this.#meter = new ProcessMeter()
    this.#stopTimer = this.#latest = this.#node.broker.forwardedFrom = undefined
  }

  get #ageMs(): number {
    return this.#node.broker.parts.now() - (this.#latest?.totals.traffic.atMs ?? -Infinity)
  }

  #totals(): Totals {
    const { broker, measured } = this.#node
    return {
      traffic: broker.rates.totals(),
      process: this.#meter.read(),
      commits: commitsOf(measured),
      forwarded: new Map((broker.forwardedFrom ??= new Map<string, number>())),
    }
  }

  #sample(before: Totals, now: Totals): LiveSample {
    const { broker, control, measured } = this.#node
    const freeBytes = measured.store?.().freeBytes ?? Infinity
    const totalBytes = measured.volumeBytes?.() ?? Infinity
    const { state, nodes } = control.status()
    const { activeSeconds, delayP99Seconds, delayMaxSeconds, residentBytes } = now.process
    // The first sample has the message rates of the last minute, and 0 for the other rates.
    const seconds = (now.traffic.atMs - before.traffic.atMs) / 1000 || Infinity
    return {
      ...overviewOf(this.#node),
      ...(before !== now && { rates: ratesBetween(before.traffic, now.traffic) }),
      state,
      standInOn: nodes[0]?.standInOn,
      successor: nodes[0]?.successor,
      residentBytes,
      connections: broker.connections,
      queuedBytes: broker.sessions.queued.bytes,
      ...(now.commits && { commits: commitsBetween(before.commits!, now.commits, seconds) }),
      ...(freeBytes < Infinity && {
        disk: { freeBytes: Math.max(0, freeBytes), ...(totalBytes < Infinity && { totalBytes }) },
      }),
      unmatchedSys: broker.ledger.unmatchedSys,
      eventLoop: {
        utilization: Math.min(1, (activeSeconds - before.process.activeSeconds) / seconds),
        delayP99Ms: delayP99Seconds * 1000,
        delayMaxMs: delayMaxSeconds * 1000,
      },
      links: nodes.slice(1).map((link) => ({
        ...pick(link, ['node', 'state', 'draining', 'standInOn']),
        up: link.version > 0,
        ...pick(link, ['queueMessages', 'queueBytes']),
        messagesIn: ((now.forwarded.get(link.node) ?? 0) - (before.forwarded.get(link.node) ?? 0)) / seconds,
      })),
    }
  }
}

export function commitsOf({ store }: ScrapedNode['measured']): Commits | undefined {
  const latency = store?.().commitLatency
  return latency && { counts: [...latency.counts], sumSeconds: latency.sumSeconds }
}

export function commitsBetween(before: Commits, now: Commits, seconds: number): LiveSample['commits'] {
  let total = 0
  const cumulative = now.counts.map((count, bucket) => (total += count - before.counts[bucket]!))
  if (total === 0) return { perSecond: 0, meanMs: 0, p99Ms: 0 }
  const bound = durationBounds[cumulative.findIndex((count) => count >= 0.99 * total)] ?? durationBounds.at(-1)!
  const meanMs = (1000 * (now.sumSeconds - before.sumSeconds)) / total
  return { perSecond: total / seconds, meanMs, p99Ms: 1000 * bound }
}
