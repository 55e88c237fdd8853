import { z } from 'zod'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'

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

export const statsContract = contractOf(paths.stats, {
  tenants: {
    summary: 'Figures of each tenant on the node',
    scope: 'read',
    answer: z.object({ forgotten: z.int(), tenants: z.array(tenant) }),
  },
  refusals: {
    summary: 'Refused connections and log-ins by reason',
    scope: 'read',
    answer: z.object({ connections: counts, rates: counts, logIns: z.looseObject({}), reasons: counts }),
  },
})

export const metricsContract = contractOf(paths.metrics, {
  read: {
    summary: 'The metrics of the node in the text format of Prometheus',
    scope: 'metrics',
    type: 'text/plain; version=0.0.4; charset=utf-8',
    answer: z.string(),
  },
})
