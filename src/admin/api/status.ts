import { z } from 'zod'
import { losses } from '../../sessions/losses.ts'
import { kindNames } from './alarm-kinds.ts'
import { int } from './fields.ts'
import type { OfNodes } from './route.ts'

// Where all messages have gone. These sums hold:
//
//   published = unmatched + matched + refused
//   copies    = delivered + queued + deadLetters + Σ dropped     a message has a copy for each subscriber

const dropped = z
  .partialRecord(z.enum(losses), int)
  .describe('Copies that did not reach their subscriber and are lost, by reason.')
const deadLetters = int.optional().describe('Copies that were kept as dead letters. Absent: none.')

export const nodeAccount = z.object({
  published: int.describe('Messages from clients, wills and the broker itself.'),
  refused: int,
  unmatched: int.describe('Messages without a subscriber.'),
  matched: int,
  copies: int.describe('One for each subscriber of each message, and retained messages for new subscriptions.'),
  delivered: int.describe('Sent with QoS 0, or acknowledged.'),
  queued: int.describe('Queued, or sent and not acknowledged yet.'),
  deadLetters,
  dropped,
  abandonedSessions: int
    .optional()
    .describe(
      'Sessions that were offline for over `limits.abandonedSeconds`, and were removed because a limit was reached.',
    ),
})
export type NodeAccount = z.infer<typeof nodeAccount>

export const topicAccount = z.object({
  filter: z.string().describe('`#`: all topics that are counted in no other entry.'),
  published: int,
  refused: int,
  unmatched: int,
  copies: int,
  passedOn: int.describe('Copies that were delivered or are queued.'),
  deadLetters,
  dropped,
})
export type TopicAccountRecord = z.infer<typeof topicAccount>

export const clientAccount = z.object({
  client: z.string(),
  tenant: z.string().optional(),
  published: int.describe('Messages from the client, including rejected ones.'),
  refused: int,
  copies: int.describe('Messages for the client, since its session has been on this node.'),
  delivered: int,
  queued: int,
  deadLetters,
  dropped,
})
export type ClientAccount = z.infer<typeof clientAccount>

export const clientOrders = ['published', 'copies', 'dropped'] as const

const names = z.object({
  client: z.string().optional(),
  user: z.string().optional().describe('A user whose clients cannot be told apart, or the user of a transaction.'),
  tenant: z.string().optional(),
  source: z.string().optional().describe('`$queue/NAME` or `$stream/NAME`.'),
  group: z.string().optional().describe('A consumer group of the stream, or a device group.'),
  attribute: z.string().optional().describe('An attribute in `devices.alarmBy`.'),
  value: z.string().optional().describe('The value of that attribute.'),
  node: z.string().optional(),
  output: z.string().optional().describe('An output or bridge.'),
  command: z.string().optional().describe('The ID of a device command.'),
  change: z.string().optional().describe('The ID of a change of desired values.'),
  transaction: z.string().optional().describe('The `transactional.id` of a Kafka producer.'),
  owner: z.string().optional().describe('Whose fair-share quota it is.'),
  file: z.string().optional().describe('A certificate file or users file.'),
})
export type AlarmNames = z.infer<typeof names>

const alarm = z.object({
  alarm: z.enum(kindNames),
  text: z.string().describe('What happened, including names.'),
  severity: z.enum(['warning', 'critical']).optional(),
  reason: z.string().optional().describe('The reason for a loss or a missing link, or the key of a limit.'),
  names: names.optional().describe('What the alarm is about.'),
  remedy: z.string().optional().describe('What to do. Its commands contain the names that are safe to paste.'),
  since: z.iso.datetime().optional(),
})
export type Alarm = z.infer<typeof alarm>

const rates = z.object({
  messagesIn: z.number(),
  messagesOut: z.number(),
  bytesIn: z.number(),
  bytesOut: z.number(),
})

const listener = z.object({ url: z.string(), engine: z.enum(['epoll', 'node']).describe('What serves its sockets.') })

export const replicaState = z.enum(['replicating', 'copying', 'unreachable', 'fenced'])

export const nodeOverview = z.object({
  standInOn: z
    .string()
    .optional()
    .describe('The node has stopped or failed, and the named node runs its stand-in, which the other fields describe.'),
  version: z.string(),
  uptimeSeconds: z.number(),
  clients: int.describe('Connected clients.'),
  sessions: int,
  subscriptions: int,
  retainedMessages: int.describe("Excludes the broker's `$SYS` topics."),
  waitingLetters: int.optional().describe('Dead letters currently waiting on this node.'),
  rates: rates.describe('Per second, over the last minute.'),
  messages: nodeAccount,
  unmatchedSys: int.optional().describe('The part of `messages.unmatched` that the broker published to `$SYS`.'),
  forwarding: z
    .object({
      waiting: int.describe('Messages queued here for unreachable nodes.'),
      dropped: int.describe('Messages for other nodes that were dropped since startup, for example by an eviction.'),
    })
    .optional()
    .describe('These are not counted in `messages`. Absent if both are 0.'),
  unlinked: z
    .array(z.string())
    .optional()
    .describe('Other nodes to which this one has no link. Absent if there are none.'),
  listeners: z.array(listener).optional(),
  threads: int.optional().describe('Running I/O threads.'),
  replica: replicaState.optional(),
  outputs: z
    .object({ states: z.record(z.string(), int).describe('The count in each state.'), lagMessages: int })
    .optional()
    .describe('Outputs and bridges. Absent if none runs on the node.'),
  alarms: z.array(alarm),
})
export type NodeOverview = z.infer<typeof nodeOverview>

export type BrokerStatus = OfNodes<NodeOverview>
