import type { Infer } from '../../api/route.ts'
import { statsContract } from '../../api/stats.ts'
import type { LogInCounts } from '../../broker/connect/authentication.ts'
import type { TenantReport } from '../../broker/monitoring/tenant-figures.ts'
import { bind, type Route } from '../route.ts'

/** Refusals since the start, counted by reason. */
export interface Refusals extends Omit<Infer<typeof statsContract.refusals.answer>, 'logIns'> {
  readonly logIns: LogInCounts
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
