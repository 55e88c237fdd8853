import type { ClusterStatus } from '../api/cluster.ts'
import type { Refusals } from '../api/stats.ts'
import type { Alarm } from '../api/status.ts'
import type { ClientBans } from '../../broker/connect/client-bans.ts'
import type { SysStats } from '../../clients/statistics/sys.ts'
import type { TenantStats } from '../../clients/statistics/tenant-stats.ts'
import type { ProcessStats } from '../../base/platform/process/process-stats.ts'
import type { Ledger } from '../../sessions/ledger.ts'
import type { DurationHistogram } from '../../store/duration-histogram.ts'

/** What a scrape reads once, for all metrics. */
export interface NodeStats {
  readonly process: ProcessStats
  readonly broker: SysStats
  readonly ledger: Ledger
  readonly connections: number
  readonly connects: number
  readonly bans: ClientBans
  readonly refusals: Refusals
  readonly alarms: readonly Alarm[]
  /** Names of listeners, and when their certificates expire in Unix milliseconds. */
  readonly certificates: Iterable<readonly [listener: string, expiresMs: number]>
  readonly tenantCount: number
  readonly tenants: readonly TenantStats[]
}

export interface ClusterStats extends Pick<ClusterStatus, 'state' | 'nodes' | 'lost' | 'unserved' | 'evicted'> {
  /** Sessions that have moved to and from this node, and merged ones. */
  readonly handovers: { readonly arrived: number; readonly left: number; readonly merged: number }
}

/** One value, or one for each value of the label and the second label. */
type Values = number | Iterable<readonly [label: string, value: number, second?: number | string | undefined]>

/** A family of time series: one row of docs/reference/metrics.md. */
export interface Metric<Stats> {
  readonly name: string
  /** One sentence, with the unit if the name does not end with it. */
  readonly help: string
  readonly type: 'counter' | 'gauge' | 'histogram'
  readonly label?: string | undefined
  /** Default: `partition`, for values that have one. */
  readonly secondLabel?: string
  readonly read: (stats: Stats) => Values | DurationHistogram
}

type Define<Stats> = (name: string, help: string, read: (stats: Stats) => Values, label?: string) => Metric<Stats>

/** Functions that declare metrics which are read from `Figures`. */
export function metricsFrom<Stats>(): { readonly counter: Define<Stats>; readonly gauge: Define<Stats> } {
  return {
    counter: (name, help, read, label) => ({ name, help, type: 'counter', read, label }),
    gauge: (name, help, read, label) => ({ name, help, type: 'gauge', read, label }),
  }
}
