import { z } from 'zod'
import { int } from './fields.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

const counts = z.record(z.string(), z.number())
const tenant = z.object({
  tenant: z.string(),
  connections: int,
  sessions: int,
  subscriptions: int,
  retainedMessages: int,
  retainedBytes: int,
  messagesIn: int,
  messagesOut: int,
  bytesIn: int,
  bytesOut: int,
  refused: int,
})

export const statsContract = contractOf(paths.stats, () => ({
  tenants: {
    summary: 'Returns per-tenant statistics for the node',
    scope: 'read',
    answer: z.object({
      forgotten: int,
      tenants: z.array(tenant),
      configured: z.array(z.string()).optional().describe('The names in the `tenants` section, which can include `*`.'),
      acceptsAll: z.boolean().optional().describe('Authentication is off, so AMQP clients can use any tenant.'),
    }),
  },
  refusals: {
    summary: 'Counts rejected connections and authentication failures by reason',
    scope: 'read',
    answer: z.object({
      connections: counts.describe('Connections rejected before CONNECT.'),
      rates: counts.describe('Connections rejected by a rate limit, for each limit.'),
      logIns: z.object({
        denied: counts.describe('Authentication failures, by the source that denied access.'),
        waited: int.describe('Attempts that had to wait because of earlier failures.'),
        waiting: int.describe('Attempts that are waiting now.'),
        failing: int.describe('Address and user pairs with recent wrong passwords.'),
        forgotten: int.describe('Such pairs that were dropped because there were too many.'),
      }),
      reasons: counts.describe('Rejections, and connections closed because of an error, by MQTT reason code.'),
    }),
  },
}))

export const metricsContract = contractOf(paths.metrics, () => ({
  read: {
    summary: "Returns the node's metrics in the Prometheus text format",
    scope: 'metrics',
    type: 'text/plain; version=0.0.4; charset=utf-8',
    answer: z.string(),
  },
}))

/** Refusals since the start, counted by reason. */
export type Refusals = Infer<typeof statsContract.refusals.answer>
