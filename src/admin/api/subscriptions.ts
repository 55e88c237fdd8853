import { z } from 'zod'
import { int } from './fields.ts'
import { listOf, naturalQuery, type PageRequest } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'
import { omittedFilters, subscriptionFields } from './sessions.ts'

const subscriber = { client: z.string().describe('Client ID.'), node: z.string(), tenant: z.string().optional() }
const tenant = z.string().optional()

export const subscriptionContract = contractOf(paths.subscriptions, () => ({
  list: listOf({
    summary: 'Lists the subscriptions of all sessions',
    scope: 'read',
    query: {
      filter: z.string().optional().describe('Topic filter prefix, without `$share/GROUP/`.'),
      client: z.string().optional().describe('Client ID. `*` matches any characters.'),
      group: z.string().optional().describe('Shared subscription group name.'),
      tenant,
    },
    item: z.object({ ...subscriber, ...subscriptionFields }),
  }),
  match: listOf({
    summary: 'Lists the sessions that would receive a message on a topic',
    scope: 'read',
    query: { topic: z.string().describe('Topic name, as clients specify it.'), tenant, ...naturalQuery },
    item: z.object({
      ...subscriber,
      state: z.enum(['online', 'offline']),
      qos: subscriptionFields.qos.describe('Highest QoS at which it receives messages.'),
      retainAsPublished: z.boolean(),
      subscriptionIds: z.array(int),
      filters: z.array(z.string()).describe('The matching filters, up to 100.'),
      omitted: omittedFilters,
      allowed: z.boolean().describe('Whether the ACL rules allow delivery.'),
      next: z
        .boolean()
        .optional()
        .describe('For a shared subscription member: whether it receives the next message published on its node.'),
    }),
  }),
}))

export type SubscriberSummary = Infer<typeof subscriber>
export type SubscriptionSummary = Infer<typeof subscriptionContract.list.answer>
export type SubscriptionFilter = Omit<Infer<typeof subscriptionContract.list.query>, keyof PageRequest>
export type Recipient = Infer<typeof subscriptionContract.match.answer>
