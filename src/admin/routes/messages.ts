import { z } from 'zod'
import { parseTopicName, type QoS } from '../../mqtt/topic.ts'
import { dateOf } from '../../platform/host.ts'
import {
  accountOfNode,
  accountsOfClients,
  accountsOfTopics,
  clientAccount,
  clientOrders,
  nodeAccount,
  topicAccount,
} from '../accounting.ts'
import { BusiestSampler, busiestParts } from '../busiest.ts'
import { listRoute } from '../pages.ts'
import { route, type Route } from '../route.ts'
import { slowClient, slowClients, slowOrders } from '../slow.ts'
import { nodeOverview, overviewOf, type OverviewParts } from '../status.ts'
import { checkNames } from '../verdict.ts'
import { explainDelivery, explainPublish } from '../why.ts'

const topicName = z.string().refine((text) => {
  try {
    return parseTopicName(text) === text
  } catch {
    return false
  }
}, 'must be the name of a topic, without wildcards')

/** A message that might be published. */
const possibleMessage = {
  topic: topicName.describe('As clients write it.'),
  tenant: z.string().optional().describe('The tenant of the clients.'),
  qos: z.coerce.number().int().min(0).max(2).default(1),
  retain: z.stringbool().default(false),
  size: z.coerce.number().int().min(0).max(268_435_455).default(0).describe('Bytes of the payload.'),
}

const check = z.object({
  check: z.enum(checkNames),
  result: z.enum(['ok', 'waits', 'no', 'note']).describe('`no` ends the message, `waits` queues it.'),
  found: z.string(),
  change: z.string().optional().describe('What to change for a better result.'),
  condition: z.string().optional().describe('`ok` holds only then.'),
})
const recentMessage = z.object({
  state: z.enum(['in-flight', 'queued', 'dropped', 'refused']),
  text: z.string(),
  at: z.string().optional(),
})
export type RecentMessageRecord = z.infer<typeof recentMessage>

/** What happens to messages: explanations, sums and slow clients. @param node the name of this one */
export function messageRoutes(parts: OverviewParts, node: string): readonly Route[] {
  const { broker } = parts
  const { sessions, ledger } = broker
  const sampler = new BusiestSampler(broker)
  const topLimit = z.coerce.number().int().min(1).max(100).default(10)
  return [
    route({
      method: 'GET',
      path: '/v1/why',
      summary: 'The checks that decide whether a client gets a message, on the node with its session',
      scope: 'read',
      nodes: 'first',
      query: z.object({
        client: z.string(),
        ...possibleMessage,
        from: z.string().optional().describe('Client id of the publisher.'),
      }),
      answer: z.object({ node: z.string(), checks: z.array(check), recent: z.array(recentMessage) }),
      handle: ({ query: { client, tenant, qos, ...message } }) => {
        const { checks, recent } = explainDelivery(broker, client, tenant, { ...message, qos: qos as QoS })
        const dated = recent.map(({ wallMs, ...rest }) => ({
          ...rest,
          ...(wallMs !== undefined && { at: dateOf(wallMs).toISOString() }),
        }))
        return { node, checks, recent: dated }
      },
    }),
    route({
      method: 'GET',
      path: '/v1/why/publisher',
      summary: 'The checks that decide whether a publish is accepted, on the node with the session of the publisher',
      scope: 'read',
      nodes: 'first',
      query: z.object({ from: z.string().describe('Client id of the publisher.'), ...possibleMessage }),
      answer: z.object({ node: z.string(), checks: z.array(check) }),
      handle: ({ query: { tenant, qos, ...message } }) => {
        return { node, ...explainPublish(broker, tenant, { ...message, qos: qos as QoS }) }
      },
    }),
    route({
      method: 'GET',
      path: '/v1/accounting',
      summary: 'Where the messages of each node have gone: delivered, queued, or dropped by reason',
      scope: 'read',
      nodes: 'all',
      query: z.object({ topics: z.coerce.number().int().min(0).max(1001).default(20).describe('Most topics.') }),
      answer: nodeAccount.extend({ topics: z.array(topicAccount).describe('Those with the most messages.') }),
      handle: ({ query }) => ({ ...accountOfNode(ledger), topics: accountsOfTopics(ledger, query.topics) }),
    }),
    listRoute({
      path: '/v1/accounting/clients',
      summary: 'Where the messages of each client have gone, those with the most messages first',
      scope: 'read',
      query: { sort: z.enum(clientOrders).default('copies'), client: z.string().optional().describe('Client id.') },
      item: clientAccount,
      handle: ({ query }) => accountsOfClients(sessions, query),
    }),
    listRoute({
      path: '/v1/slow',
      summary: 'Connected clients that are behind with their messages, the slowest first',
      scope: 'read',
      query: { sort: z.enum(slowOrders).default('unacknowledgedSeconds') },
      item: slowClient,
      handle: ({ query }) => slowClients(sessions, query),
    }),
    route({
      method: 'GET',
      path: '/v1/status',
      summary: 'An overview of each node, with its alarms',
      scope: 'read',
      nodes: 'all',
      answer: nodeOverview,
      handle: () => overviewOf(parts),
    }),
    route({
      method: 'GET',
      path: '/v1/top',
      summary: 'The clients and topics with the most messages since the previous request',
      scope: 'read',
      nodes: 'all',
      query: z.object({ limit: topLimit }),
      answer: busiestParts,
      handle: ({ query }) => sampler.read(query.limit),
    }),
  ]
}
