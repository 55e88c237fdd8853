import { type Gauge, Registry } from 'prom-client'
import { DurationHistogram, durationBounds } from '../../store/duration-histogram.ts'
import type { Metric } from './metric.ts'

interface MetricSample {
  readonly metricName?: string
  readonly labels: Readonly<Record<string, string>>
  readonly value: number
}

/** The answer to one scrape. */
export class MetricsText {
  readonly #registry = new Registry()

  add<Stats>(metrics: readonly Metric<Stats>[], stats: Stats): void {
    for (const metric of metrics) {
      const { name, help, type } = metric
      const values = samplesOf(metric, stats)
      // The broker keeps the values, so no Gauge is needed. The registry uses only `name` and `get`, although its types ask for more.
      const read = { name, get: () => Promise.resolve({ name, help, type, values }) }
      this.#registry.registerMetric(read as unknown as Gauge)
    }
  }

  text(): Promise<string> {
    return this.#registry.metrics()
  }
}

function samplesOf<Stats>(
  { name, label = '', secondLabel = 'partition', read }: Metric<Stats>,
  stats: Stats,
): MetricSample[] {
  const values = read(stats)
  if (typeof values === 'number') return [{ labels: {}, value: values }]
  if (values instanceof DurationHistogram) return bucketsOf(name, values)
  return Array.from(values, ([text, value, second]) => ({
    labels: { [label]: text, ...(second !== undefined && { [secondLabel]: String(second) }) },
    value,
  }))
}

/** Each bucket includes the smaller ones. */
function bucketsOf(name: string, { counts, sumSeconds }: DurationHistogram): MetricSample[] {
  let count = 0
  const buckets = counts.map((more, i) => {
    count += more
    return { metricName: `${name}_bucket`, labels: { le: String(durationBounds[i] ?? '+Inf') }, value: count }
  })
  return [
    ...buckets,
    { metricName: `${name}_sum`, labels: {}, value: sumSeconds },
    { metricName: `${name}_count`, labels: {}, value: count },
  ]
}
