import { z } from 'zod'
import { eventTypes } from '../services/monitoring/events.ts'
import { int, pageLimit } from './fields.ts'
import { paths } from './paths.ts'
import { positions } from './positions.ts'
import { contractOf } from './route.ts'

const event = z.object({
  number: int,
  at: z.string().describe('Time in UTC.'),
  type: z.enum(eventTypes),
  client: z.string().describe('Empty: no client is known.'),
  tenant: z.string().optional(),
  remote: z.string().optional().describe('Address and port of the client.'),
  by: z.string().optional().describe('For `taken-over`: the address that has the client id now, or `node NAME`.'),
  packet: z.enum(['CONNECT', 'SUBSCRIBE', 'PUBLISH']).optional().describe('For `refused`: what the client has sent.'),
  topic: z.string().optional(),
  reason: z.string().optional(),
  count: int.describe('Repetitions within a second are counted in one event.'),
})
export type EventRecord = z.infer<typeof event>

export const eventContract = contractOf(paths.events, () => ({
  list: {
    summary: 'Recent connections, refusals, takeovers, dropped messages and reached limits',
    scope: 'read',
    nodes: 'all',
    query: z.object({
      after: positions,
      type: z.enum(eventTypes).optional(),
      client: z.string().optional().describe('Client id.'),
      limit: pageLimit.describe('Most events of each node.'),
    }),
    answer: z.object({
      events: z.array(event).describe('Oldest first.'),
      next: int.describe('Position for `after`.'),
      missed: z.boolean().describe('Later events than `after` are no longer in memory.'),
    }),
  },
}))
