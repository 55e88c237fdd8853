import { z } from 'zod'
import { parseTopicName } from '../../base/message/topic.ts'
import { attempt } from '../../base/util/attempt.ts'
import { int } from './fields.ts'
import { listOf } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'
import { clientAccount, clientOrders, nodeAccount, nodeOverview, topicAccount } from './status.ts'
import { checkNames } from './verdict.ts'

const slowClient = z.object({
  client: z.string(),
  tenant: z.string().optional(),
  remote: z.string(),
  unacknowledgedSeconds: int.describe('Since the last acknowledgement, while messages wait for one.'),
  inFlight: int.describe('Messages sent but not yet acknowledged.'),
  window: int.describe(
    "The current in-flight window. It depends on the client's Receive Maximum, its speed and `limits.inflightMessages`.",
  ),
  queued: int.describe('Messages waiting to be sent.'),
  unsentBytes: int.describe('Data waiting to be written to its connection.'),
})
export type SlowClient = z.infer<typeof slowClient>

export const slowOrders = ['unacknowledgedSeconds', 'queued', 'unsentBytes'] as const

const rate = {
  in: z.number().describe('Published messages per second.'),
  out: z.number().describe('Copies per second.'),
}

const busiestParts = z.object({
  seconds: z.number().describe('The interval that the rates cover: since the previous request.'),
  clients: z.array(z.object({ client: z.string(), tenant: z.string().optional(), ...rate })),
  topics: z.array(z.object({ filter: z.string(), ...rate })),
})
export type Busiest = z.infer<typeof busiestParts>

const isTopicName = (text: string): boolean => attempt(() => parseTopicName(text)) === text
export const topicName = z.string().refine(isTopicName, 'must be a topic name, without wildcards')

/** A message that might be published. */
const possibleMessage = {
  topic: topicName.describe('As clients specify it.'),
  tenant: z.string().optional().describe("The clients' tenant."),
  qos: z.coerce.number().int().min(0).max(2).default(1),
  retain: z.stringbool().default(false),
  size: z.coerce.number().int().min(0).max(268_435_455).default(0).describe('Payload size in bytes.'),
}

const check = z.object({
  check: z.enum(checkNames),
  result: z.enum(['ok', 'waits', 'no', 'note']).describe('`no`: the message is not delivered. `waits`: it is queued.'),
  found: z.string(),
  change: z.string().optional().describe('What to change for a better result.'),
  condition: z.string().optional().describe('The condition under which `ok` applies.'),
})
const recentMessage = z.object({
  state: z.enum(['in-flight', 'queued', 'dead-letter', 'dropped', 'refused']),
  text: z.string(),
  at: z.string().optional(),
})
export type Check = Infer<typeof check>
export type RecentMessageRecord = z.infer<typeof recentMessage>

const topLimit = z.coerce.number().int().min(1).max(100).default(10)

export const diagnosticsContract = contractOf(paths.diagnostics, () => ({
  why: {
    summary:
      'Explains whether a client would receive a message, by running the checks on the node that holds its session',
    scope: 'read',
    nodes: 'first',
    query: z.object({
      client: z.string(),
      ...possibleMessage,
      from: z.string().optional().describe("The publisher's client ID."),
    }),
    answer: z.object({ node: z.string(), checks: z.array(check), recent: z.array(recentMessage) }),
  },
  whyPublisher: {
    summary:
      "Explains whether a publish would be accepted, by running the checks on the node that holds the publisher's session",
    scope: 'read',
    nodes: 'first',
    query: z.object({ from: z.string().describe("The publisher's client ID."), ...possibleMessage }),
    answer: z.object({
      node: z.string(),
      checks: z.array(check),
      rewrittenTo: z.string().optional().describe('What `rewrite` makes of the topic.'),
    }),
  },
  accounting: {
    summary: "Accounts for each node's messages: delivered, queued, or dropped by reason",
    scope: 'read',
    nodes: 'all',
    query: z.object({
      topics: z.coerce.number().int().min(0).max(1001).default(20).describe('Maximum number of topics.'),
    }),
    answer: nodeAccount.extend({ topics: z.array(topicAccount).describe('Those with the most messages.') }),
  },
  clientAccounting: listOf({
    summary: "Accounts for each client's messages, busiest clients first",
    scope: 'read',
    query: { sort: z.enum(clientOrders).default('copies'), client: z.string().optional().describe('Client ID.') },
    item: clientAccount,
  }),
  slow: listOf({
    summary: 'Lists slow consumers among the connected clients, slowest first',
    scope: 'read',
    query: { sort: z.enum(slowOrders).default('unacknowledgedSeconds') },
    item: slowClient,
  }),
  status: {
    summary: 'Returns an overview of each node, with its alarms',
    scope: 'read',
    nodes: 'all',
    answer: nodeOverview,
  },
  top: {
    summary: 'Lists the clients and topics with the most messages since the previous request',
    scope: 'read',
    nodes: 'all',
    query: z.object({ limit: topLimit }),
    answer: busiestParts,
  },
}))
