import { z } from 'zod'
import { int } from './fields.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'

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
    answer: z.object({ forgotten: int, tenants: z.array(tenant) }),
  },
  refusals: {
    summary: 'Refused connections and log-ins by reason',
    scope: 'read',
    answer: z.object({
      connections: counts.describe('Connections refused before CONNECT.'),
      rates: counts.describe('Those refused by a rate, by limit.'),
      logIns: z.looseObject({}),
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
