import { statsContract } from '../../api/stats.ts'
import type { LogInCounts } from '../../broker/connect/authentication.ts'
import type { TenantReport } from '../../broker/monitoring/tenant-figures.ts'
import { bind, type Route } from '../route.ts'

type Counts = Readonly<Record<string, number>>

/** Refusals since the start, counted by reason. */
export interface Refusals {
  /** Connections refused before CONNECT; those by `rate` are also counted by limit. */
  readonly connections: Counts
  readonly rates: Counts
  readonly logIns: LogInCounts
  /** Refused clients, subscriptions and messages, and connections closed for an error, by MQTT reason code. */
  readonly reasons: Counts
}

/** Counters of one node. */
export function figureRoutes(tenants: () => TenantReport, refusals: () => Refusals): readonly Route[] {
  return bind(statsContract, {
    tenants,
    refusals: () => {
      const all = refusals()
      return { ...all, logIns: { ...all.logIns } }
    },
  })
}
