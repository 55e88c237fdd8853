import { z } from 'zod'
import type { LogInCounts } from '../../broker/connect/authentication.ts'
import type { TenantReport } from '../../broker/monitoring/tenant-figures.ts'
import { route, type Route } from '../route.ts'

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

const counts = z.record(z.string(), z.number())
const tenant = z.object({
  tenant: z.string(),
  connections: z.int(),
  sessions: z.int(),
  subscriptions: z.int(),
  retainedMessages: z.int(),
  retainedBytes: z.int(),
  messagesIn: z.int(),
  messagesOut: z.int(),
  bytesIn: z.int(),
  bytesOut: z.int(),
  refused: z.int(),
})

/** Counters of one node. */
export function figureRoutes(tenants: () => TenantReport, refusals: () => Refusals): readonly Route[] {
  return [
    route({
      method: 'GET',
      path: '/v1/tenants',
      summary: 'Figures of each tenant on the node',
      scope: 'read',
      answer: z.object({ forgotten: z.int(), tenants: z.array(tenant) }),
      handle: () => {
        const report = tenants()
        return { ...report, tenants: [...report.tenants] }
      },
    }),
    route({
      method: 'GET',
      path: '/v1/refusals',
      summary: 'Refused connections and log-ins by reason',
      scope: 'read',
      answer: z.object({ connections: counts, rates: counts, logIns: z.looseObject({}), reasons: counts }),
      handle: () => {
        const all = refusals()
        return { ...all, logIns: { ...all.logIns } }
      },
    }),
  ]
}
