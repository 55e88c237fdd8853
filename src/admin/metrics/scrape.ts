import { transactionsAddress } from '../../destinations/address.ts'
import type { Refusals } from '../api/stats.ts'
import { busiestTenants } from '../../clients/statistics/tenant-stats.ts'
import { lazyModule } from '../../base/platform/process/descriptors.ts'
import type { ProcessStats } from '../../base/platform/process/process-stats.ts'
import type { StoreStats } from '../../store/disk-options.ts'
import type { Alarms } from '../alarms/alarms.ts'
import type { ClusterControl } from '../cluster/control.ts'
import type { OverviewParts } from '../status.ts'
import { clusterMetrics } from './cluster-metrics.ts'
import { desiredMetrics } from './desired-metrics.ts'
import { deviceMetrics } from './device-metrics.ts'
import type { ClusterStats, NodeStats } from './metric.ts'
import { nodeMetrics } from './node-metrics.ts'
import { outputMetrics } from './output-metrics.ts'
import { replicaMetrics } from './replica-metrics.ts'
import { destinationStats, destinationMetrics } from './destination-metrics.ts'
import { storeMetrics } from './store-metrics.ts'

/** What is measured outside of the broker. */
export interface MetricSources {
  readonly process: () => ProcessStats
  readonly certificates: () => NodeStats['certificates']
  /** Undefined: nothing is stored. */
  readonly store: (() => StoreStats) | undefined
  /** The size of the volume of the data directory. */
  readonly volumeBytes?: (() => number) | undefined
  /** Undefined: the node has no cluster. */
  readonly handovers: (() => ClusterStats['handovers']) | undefined
}

export interface ScrapedNode extends OverviewParts {
  readonly control: ClusterControl
  readonly alarms: Pick<Alarms, 'read' | 'census'>
  readonly refusals: () => Refusals
  readonly measured: MetricSources
}

/** Each tenant has ten time series, and there may be thousands of tenants. */
export const maxTenants = 100

/** A broker that nobody scrapes does not need it. */
const loadRegistry = lazyModule(() => import('./registry.ts'))

/** The metrics of this node in the text format of Prometheus. */
export async function scrape(node: ScrapedNode): Promise<string> {
  const { broker, control, refusals, measured, alarms, replica, outputs } = node
  const { MetricsText } = await loadRegistry()
  const answer = new MetricsText()
  const { tenants, retained, ledger, connections, bans } = broker
  const { connects } = broker.mqtt
  answer.add(nodeMetrics, {
    ledger,
    connections,
    connects,
    bans,
    process: measured.process(),
    broker: broker.stats(),
    refusals: refusals(),
    alarms: alarms.read(),
    certificates: measured.certificates(),
    tenantCount: tenants.size,
    tenants: busiestTenants(tenants, retained, maxTenants),
  })
  answer.add(deviceMetrics, alarms.census.counts)
  answer.add(desiredMetrics, { desired: broker.desired, wallMs: broker.parts.clock.wall() })
  const hosted = [...broker.destinations.hosted.values()].filter(
    ({ destination: { address, definition } }) => definition.kind !== 'buffer' && address !== transactionsAddress,
  )
  if (hosted.length > 0) answer.add(destinationMetrics, destinationStats(hosted, broker.destinations))
  const running = Array.from(outputs.hosted.values(), (output) => output.stats())
  if (running.length > 0) answer.add(outputMetrics, running)
  if (measured.store) answer.add(storeMetrics, measured.store())
  if (replica) answer.add(replicaMetrics, { ...replica.replicator.stats, standIns: replica.standIns.length })
  if (measured.handovers) answer.add(clusterMetrics, { ...control.status(), handovers: measured.handovers() })
  return answer.text()
}
