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
    summary: 'Figures of each tenant on the node',
    scope: 'read',
    answer: z.object({
      forgotten: int,
      tenants: z.array(tenant),
      configured: z.array(z.string()).optional().describe('The names in the section `tenants`, which can include `*`.'),
      acceptsAll: z.boolean().optional().describe('There are no log-ins, so AMQP clients can use any tenant.'),
    }),
  },
  refusals: {
    summary: 'Refused connections and log-ins by reason',
    scope: 'read',
    answer: z.object({
      connections: counts.describe('Connections refused before CONNECT.'),
      rates: counts.describe('Those refused by a rate, by limit.'),
      logIns: z.object({
        denied: counts.describe('Denied log-ins, by the source that denied them.'),
        waited: int.describe('Attempts that had to wait because of earlier failures.'),
        waiting: int.describe('Those that wait now.'),
        failing: int.describe('Pairs of address and user with recent wrong passwords.'),
        forgotten: int.describe('Such pairs that were dropped because there were too many.'),
      }),
      reasons: counts.describe('Refusals and connections closed for an error, by MQTT reason code.'),
    }),
  },
}))

export const metricsContract = contractOf(paths.metrics, () => ({
  read: {
    summary: 'The metrics of the node in the text format of Prometheus',
    scope: 'metrics',
    type: 'text/plain; version=0.0.4; charset=utf-8',
    answer: z.string(),
  },
}))

/** Refusals since the start, counted by reason. */
export type Refusals = Infer<typeof statsContract.refusals.answer>
