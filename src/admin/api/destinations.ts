import { z } from 'zod'
import { isDestinationName, destinationNameRule } from '../../destinations/address.ts'
import { parseStart, startRule } from '../../destinations/stream/start.ts'
import { int, partitionQuery, payloadFlag, plainFilter, textCursor } from './fields.ts'
import { amqpPropertiesField, bodyBytes, messageContent, shownContent } from './messages.ts'
import { listOf, naturalQuery, pageQuery, pageSchema } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'
import { contentFilters, messageFilters, time, timeRule } from './search.ts'
import { publisherFields, waitingLetterFields } from './stored-messages.ts'
import { type DestinationKind, maxBindings, maxConsumers, requestSchemas } from './destination-settings.ts'

// Queues, streams and consumer groups as the admin API shows them.

const deliveryFields = {
  consumers: int,
  inFlight: int.describe('Messages sent but not yet acknowledged.'),
  acknowledged: int.describe('Since it was moved or its node started. For a stream: by its consumer groups.'),
  redelivered: int.describe('Since it was moved or its node started.'),
}

const plainSummary = z.object({
  name: z.string(),
  node: z.string().describe("If partitioned: the partitions' nodes, separated by commas."),
  origin: z.enum(['configuration', 'api', 'client']).describe('Who defined it.'),
  state: z
    .enum(['active', 'full', 'moved', 'pending', 'partial'])
    .describe(
      '`full` rejects messages. `moved`: it is moving to another node, or another node takes the new messages. `pending`: it is new and is waiting for a majority of the nodes, and its messages are kept. `partial`: the nodes that responded have only some of its partitions.',
    ),
  isEarlierPart: z
    .literal(true)
    .optional()
    .describe('Its node has returned with it, and another node takes the new messages. Consumers receive both parts.'),
  filter: z.string().optional(),
  messages: int.describe('Including those in flight.'),
  bytes: int.describe('Size of the topics, properties and payloads, before compression.'),
  received: int.describe('Messages since it was created.'),
  ...deliveryFields,
})

const partitionSummary = plainSummary.omit({ name: true, origin: true, filter: true }).extend({
  partition: int,
  node: z.string(),
  lag: int.describe("A queue's message count, or the largest consumer group lag."),
})

const earlierPart = z.object({
  partition: int.optional(),
  node: z.string(),
  messages: int.optional().describe('Absent if the node does not respond.'),
})

const amqpTable = z.record(z.string(), z.unknown())
const amqpRoute = z.object({ exchange: z.string(), routingKey: z.string() })

const destinationSummary = plainSummary.extend({
  amqp: z
    .object({
      name: z.string().describe('As AMQP clients specify it.'),
      type: z.enum(['classic', 'quorum', 'stream']),
      durable: z.boolean(),
      exclusive: z.boolean(),
      autoDelete: z.boolean(),
      arguments: amqpTable,
      policy: amqpTable.optional().describe('Arguments from an import, which take precedence.'),
    })
    .optional()
    .describe('Present if an AMQP client declared it.'),
  hasOneCopy: z.boolean().optional().describe('It was declared as a quorum queue, but its node has no replica.'),
  bindingCount: int.optional().describe('If it is bound to AMQP exchanges.'),
  filters: z
    .array(z.union([z.string(), z.object({ topic: z.string(), match: z.record(z.string(), z.array(z.string())) })]))
    .optional()
    .describe('Replaces `filter` if there are several filters, or conditions.'),
  ...waitingLetterFields,
  partitionCount: int.optional().describe('If it has several partitions.'),
  partitions: z
    .array(partitionSummary)
    .optional()
    .describe('The partitions that responded. The other fields are their totals.'),
  earlierParts: z
    .array(earlierPart)
    .optional()
    .describe('Parts on other nodes that the other fields do not count. See `isEarlierPart`.'),
})

const destinationDetails = destinationSummary.extend({
  unavailable: z
    .array(z.object({ partition: int, node: z.string().optional() }))
    .optional()
    .describe('Partitions whose node is not responding.'),
  createdAt: z.iso.datetime(),
  storedBytes: int.describe('After compression.'),
  firstOffset: int.optional().describe('For a stream, or a single partition.'),
  nextOffset: int.optional().describe('For a stream, or a single partition: the offset of the next message.'),
  settings: z.record(z.string(), z.union([z.string(), z.number(), z.boolean(), z.array(z.unknown())]).optional()),
  bindings: z
    .array(amqpRoute.extend({ arguments: amqpTable }))
    .optional()
    .describe(`The first ${maxBindings} bindings to AMQP exchanges.`),
  clients: z
    .array(
      z.object({
        client: z.string(),
        node: z.string(),
        group: z.string().optional(),
        inFlight: int,
        prefetch: int,
      }),
    )
    .describe(`The first ${maxConsumers} consumers.`),
})

const groupFields = {
  offset: int.describe('Refers to the oldest unacknowledged message.'),
  lag: int.describe('Messages from the offset onward. In a compacted stream there can be fewer.'),
  ...deliveryFields,
}

const groupSummary = z.object({
  group: z.string(),
  ...groupFields,
  partitions: z
    .array(z.object({ partition: int, node: z.string(), ...groupFields }))
    .optional()
    .describe(
      'If the stream is partitioned: the partitions in which the group has an offset, or begins with the oldest message. `offset` and `lag` are their sums.',
    ),
  missingPartitions: z
    .array(int)
    .optional()
    .describe(
      'Partitions that `lag` does not count, because they are unavailable or the group has not begun to read them.',
    ),
})

export type PartitionSummary = z.output<typeof partitionSummary>
export type EarlierPart = z.output<typeof earlierPart>
export type SourceSummary = z.output<typeof destinationSummary>
export type SourceDetails = z.output<typeof destinationDetails>
export type GroupSummary = z.output<typeof groupSummary>

/** A text, so that the request can be passed on to each partition. */
const arrivalTime = time.transform(({ ms }) => new Date(ms).toISOString()).optional()

const peekFilters = {
  filter: plainFilter.optional().describe('Topic filter.'),
  since: arrivalTime.describe(`Arrived at or after ${timeRule}.`),
  until: arrivalTime.describe('Arrived before this time.'),
  ...messageFilters,
}
export type PeekFilters = Readonly<z.input<z.ZodObject<typeof peekFilters>>>

export function isSearch(query: PeekFilters): boolean {
  return Object.keys(peekFilters).some((name) => query[name as keyof PeekFilters] !== undefined)
}

export const peekQuery = partitionQuery.extend({
  limit: pageQuery.shape.limit,
  cursor: textCursor(/^(?!$)(\d-\d{1,15})?(\.(\d-\d{1,15})?)*$/),
  payload: payloadFlag.describe('Include payloads and properties.'),
  newest: z.stringbool().optional().describe('Newest first, within each priority.'),
  ...peekFilters,
})

const item = z.object({
  partition: int.optional().describe('Only when listing all partitions.'),
  offset: int.describe('Each queue priority has its own offsets.'),
  at: z.iso.datetime().describe('When it arrived.'),
  topic: z.string(),
  qos: int,
  bytes: int.describe('Payload size.'),
  publisher: z.object(publisherFields).optional().describe('Absent if unknown.'),
  expiresAt: z.iso.datetime().optional(),
  priority: int.optional().describe('In a queue.'),
  failures: int.optional().describe('In a queue: failed deliveries.'),
  consumer: z.string().optional().describe('In a queue: the client that currently holds it.'),
  ...shownContent,
  amqp: amqpRoute
    .extend({ properties: amqpTable.optional().describe('Only with `payload=true`. Bytes are shown as UTF-8.') })
    .optional()
    .describe('If it was published with AMQP, or to a dead-letter exchange.'),
})
export const peekPage = pageSchema(item).extend({
  nextAt: z.iso.datetime().optional().describe('In a search of one partition: when the message at `next` arrived.'),
})
export type DestinationItem = z.output<typeof item>

const parameters = z.object({ name: z.string().refine(isDestinationName, `must be ${destinationNameRule}`) })
const removed = z.object({ messages: int.describe('Messages that were deleted.') })

export type Removed = z.output<typeof removed>

export const position = z
  .union([z.string(), z.int(`must be ${startRule}`)], `must be ${startRule}`)
  .transform((given, context) => {
    const start = parseStart(String(given))
    if (start === undefined) context.addIssue(`must be ${startRule}`)
    return start ?? z.NEVER
  })
  .describe(`A position: ${startRule}.`)

/** Any id that a Kafka client can use. */
const group = z
  .string()
  .refine(
    (name) => /^\P{Cs}+$/u.test(name) && new TextEncoder().encode(name).length <= 32_767,
    'must be a string of 1 to 32,767 bytes',
  )

export const rewind = z
  .strictObject({
    group: z.string(),
    messages: int.min(1).optional(),
    seconds: int.min(1).optional().describe('Before the arrival of its next message; without one, before now.'),
  })
  .refine(
    ({ messages, seconds }) => (messages === undefined) !== (seconds === undefined),
    'specify messages or seconds',
  )

const read = { parameters, query: partitionQuery, nodes: 'first', scope: 'read' } as const
const changeAll = { parameters, nodes: 'first', scope: 'operate' } as const
const change = { ...changeAll, query: partitionQuery } as const
const peek = { ...read, payloadScope: 'inspect', contentFilters, answer: peekPage } as const

/** The routes that queues and streams have in common. */
function commonSpecs<Kind extends DestinationKind>(kind: Kind) {
  return {
    list: listOf({
      summary: `Lists all ${kind}s by name`,
      scope: 'read',
      query: naturalQuery,
      item: destinationSummary,
    }),
    show: { ...read, summary: `Returns a ${kind} with its settings and consumers`, answer: destinationDetails },
    set: {
      ...changeAll,
      summary: `Creates a ${kind}, or replaces all its settings`,
      query: z.object({
        deleteMessages: z
          .stringbool()
          .default(false)
          .describe('Accept settings that delete stored messages. Otherwise they are rejected with 409.'),
        dryRun: z.stringbool().optional().describe(`Only estimate \`deletedMessages\` for an existing ${kind}.`),
      }),
      body: requestSchemas[kind],
      answer: destinationDetails.extend({
        deletedMessages: int.optional().describe('Estimated number of stored messages that the new settings delete.'),
      }),
    },
    delete: { ...changeAll, summary: `Deletes a ${kind} with its messages`, answer: removed },
    add: {
      ...change,
      summary: `Adds a message to a ${kind} without publishing it`,
      body: messageContent.extend({ topic: z.string(), ...amqpPropertiesField }),
      bodyBytes,
      answer: z.object({}),
    },
  }
}

export type CommonDestinationSpecs = ReturnType<typeof commonSpecs<DestinationKind>>

export const workQueueContract = contractOf(paths.queues, () => ({
  ...commonSpecs('queue'),
  peek: { ...peek, summary: "Lists a queue's messages by priority and age", query: peekQuery },
  purge: { ...change, summary: 'Deletes all messages in a queue, including those in flight', answer: removed },
}))

export const streamContract = contractOf(paths.streams, () => ({
  ...commonSpecs('stream'),
  groups: {
    ...read,
    summary: "Lists a stream's consumer groups with their offset and lag",
    query: pageQuery.extend(naturalQuery).extend(partitionQuery.shape),
    answer: pageSchema(groupSummary),
  },
  resetGroup: {
    ...change,
    summary: 'Sets the offset of a consumer group, or creates the group',
    body: z.strictObject({ group, to: position }),
    answer: groupSummary,
  },
  rewindGroup: {
    ...change,
    summary: 'Rewinds a consumer group by a number of messages, or by a duration',
    body: rewind,
    answer: groupSummary,
  },
  deleteGroup: {
    ...change,
    summary: 'Deletes a consumer group that has no members',
    body: z.strictObject({ group: z.string() }),
    answer: groupSummary,
  },
  peek: {
    ...peek,
    summary: "Lists a stream's messages, oldest first",
    query: peekQuery
      .extend({
        from: position.optional(),
        last: z.coerce.number().int().min(1).optional().describe('Start this many messages before the end.'),
      })
      .refine(({ from, last }) => from === undefined || last === undefined, 'specify from or last, not both')
      .refine(
        ({ from, last, newest }) => !newest || (from ?? last) === undefined,
        'newest cannot be combined with from or last',
      )
      .refine((query) => query.last === undefined || !isSearch(query), 'last: with a filter, use newest and limit'),
  },
  trim: {
    ...change,
    summary: 'Deletes the messages before a position; an offset beyond the end is rejected',
    body: z.strictObject({ before: position, dryRun: z.boolean().optional().describe('Only count the messages.') }),
    answer: removed,
  },
  replay: {
    ...changeAll,
    summary: "Resends the messages that match a session's subscriptions; responds when finished",
    slow: true,
    body: z.strictObject({
      client: z.string(),
      user: z.string().optional().describe('Required only if client IDs are scoped per user.'),
      since: position,
    }),
    answer: z.object({
      messages: int.describe('Messages that were sent or queued.'),
      problem: z.string().optional().describe('Why it ended early.'),
    }),
  },
}))

export const partitionContract = contractOf(paths.partitions, () => ({
  rebalance: {
    summary: 'Starts moving partitions to spread them evenly across the nodes; repeat until no moves remain',
    scope: 'admin',
    nodes: 'all',
    answer: z.object({ moves: int.describe('Moves from this node that have not finished.') }),
  },
}))
