import type { ClusterStatus } from '../../api/cluster.ts'
import type { Refusals } from '../../api/stats.ts'
import type { Alarm } from '../../api/status.ts'
import type { SysFigures } from '../../broker/monitoring/sys.ts'
import type { TenantFigures } from '../../broker/monitoring/tenant-figures.ts'
import type { ProcessFigures } from '../../platform/process-figures.ts'
import type { Ledger } from '../../sessions/ledger.ts'
import type { DurationHistogram } from '../../store/duration-histogram.ts'

/** What a scrape reads once, for all metrics. */
export interface NodeFigures {
  readonly process: ProcessFigures
  readonly broker: SysFigures
  readonly ledger: Ledger
  readonly connections: number
  readonly connects: number
  readonly refusals: Refusals
  readonly alarms: readonly Alarm[]
  /** Names of listeners, and when their certificates expire in Unix milliseconds. */
  readonly certificates: Iterable<readonly [listener: string, expiresMs: number]>
  readonly tenantCount: number
  readonly tenants: readonly TenantFigures[]
}

export interface ClusterFigures extends Pick<ClusterStatus, 'state' | 'nodes' | 'lost' | 'unserved' | 'evicted'> {
  /** Sessions that have moved to and from this node, and merged ones. */
  readonly handovers: { readonly arrived: number; readonly left: number; readonly merged: number }
}

/** One value, or one for each value of the label. */
type Values = number | Iterable<readonly [label: string, value: number]>

/** A family of time series: one row of docs/metrics.md. */
export interface Metric<Figures> {
  readonly name: string
  /** One sentence, with the unit if the name does not end with it. */
  readonly help: string
  readonly type: 'counter' | 'gauge' | 'histogram'
  readonly label?: string | undefined
  readonly read: (figures: Figures) => Values | DurationHistogram
}

type Define<Figures> = (
  name: string,
  help: string,
  read: (figures: Figures) => Values,
  label?: string,
) => Metric<Figures>

/** Functions that declare metrics which are read from `Figures`. */
export function metricsFrom<Figures>(): { readonly counter: Define<Figures>; readonly gauge: Define<Figures> } {
  return {
    counter: (name, help, read, label) => ({ name, help, type: 'counter', read, label }),
    gauge: (name, help, read, label) => ({ name, help, type: 'gauge', read, label }),
  }
}
