import { z } from 'zod'
import type { PublisherFacts } from '../../base/message/origin.ts'
import { destinationNameRule, isDestinationName } from '../../destinations/address.ts'
import { int, plainFilter } from './fields.ts'
import { letterReasons } from './letter-reasons.ts'
import { amqpPropertiesField, shownContent, tenantName } from './messages.ts'
import { listOf } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'
import { contentFilters, messageFilters, time, timeRule } from './search.ts'

// Requests for many messages. All nodes answer, unless `node` names one.

const bulk = { scope: 'operate', nodes: 'all', combined: true, slow: true } as const
const seconds = int.min(0).optional()
const bulkFields = {
  all: z.boolean().default(false).describe('Selects all messages. Otherwise a message must match all given filters.'),
  dryRun: z.boolean().default(false).describe('Only count the messages.'),
  filter: plainFilter.optional().describe('Topic filter. For the messages of a tenant, add `tenant`.'),
  tenant: tenantName.optional().describe('Messages in this tenant, with topics as its clients see them.'),
}

/** A request that has lost its filters by mistake must not select everything. */
function selectsInOneWay(fields: { readonly all: boolean }): boolean {
  const isFilter = (name: string): boolean => !['all', 'dryRun', 'toClient'].includes(name)
  return fields.all !== Object.keys(fields).some(isFilter)
}
const selectionRule = 'specify either filters or "all": true'

const affected = z.object({
  messages: int.describe('Messages that were changed; with `dryRun`, messages that are selected.'),
  unreachable: z.array(z.string()).exactOptional().describe('Nodes that did not respond.'),
})
export type Affected = Infer<typeof affected>

const affectedDelayed = affected.extend({
  lostLetters: int
    .exactOptional()
    .describe(
      'With `dryRun` and `user`: the estimated number of dead letters that would not fit if the user were removed.',
    ),
})
export type AffectedDelayed = Infer<typeof affectedDelayed>

const delayedFields = {
  ...bulkFields,
  client: z.string().optional().describe("The publisher's client ID."),
  user: z.string().optional().describe("The publisher's user name."),
  dueWithinSeconds: seconds.describe('Due in at most this time.'),
  dueAfterSeconds: seconds.describe('Due in more than this time.'),
}
export type DelayedSelection = Infer<typeof delayedFields>

const delayedItem = z.object({
  id: int.describe("The message's number on its node."),
  node: z.string(),
  dueAt: z.iso.datetime().describe('When it will be published.'),
  topic: z.string().optional().describe('Absent: the message is damaged.'),
  qos: int.optional(),
  retain: z.boolean().optional(),
  bytes: int.optional().describe('Payload size.'),
  publisher: z
    .object({ client: z.string(), user: z.string().optional() })
    .optional()
    .describe('Absent if no client has published it.'),
})

export type DelayedItem = z.output<typeof delayedItem>

export const delayedContract = contractOf(paths.delayed, () => ({
  list: listOf({
    summary: 'Lists delayed messages, soonest first',
    scope: 'read',
    query: {},
    item: delayedItem,
  }),
  show: {
    summary: 'Returns a delayed message with its payload. Specify its node with `node`',
    scope: 'inspect',
    parameters: z.object({ id: z.coerce.number().int().min(0) }),
    answer: delayedItem.extend(shownContent),
  },
  delete: {
    summary: 'Cancels a delayed message. Specify its node with `node`',
    scope: 'operate',
    parameters: z.object({ id: z.coerce.number().int().min(0) }),
    answer: z.object({ id: int }),
  },
  deleteAll: {
    ...bulk,
    summary: 'Cancels all delayed messages, or those that match the filters',
    body: z.strictObject(delayedFields).refine(selectsInOneWay, selectionRule),
    answer: affectedDelayed,
  },
}))

export const birthNote = z
  .string()
  .regex(/^[["][^\x00-\x1f]*$/, 'must be the `birthNote` value from an earlier response')
  .optional()

export const firstArrival = z
  .strictObject({
    atMs: z.number().min(-8.64e15).max(8.64e15).describe('Arrival time, in Unix milliseconds.'),
    offset: z.int().min(0),
    retain: z.boolean(),
    birthNote: birthNote.describe('Names from its Sparkplug birth; only with the payload.'),
  })
  .describe('How a message originally reached the output that rejected it. A replay keeps these values.')

/**
 * A replay passes these fields from the dead letter to `outputs.add`. A node refuses a field that it does not know, so during a
 * rolling upgrade a replay with a new field fails until the node of the output is upgraded.
 */
export const publisherFields = {
  client: z.string().default('').describe("The publisher's client ID."),
  user: z.string().default('').describe("The publisher's user name."),
} satisfies { [Name in keyof PublisherFacts]: z.ZodType<PublisherFacts[Name]> }

const deadLetterItem = z.object({
  id: int.describe("The dead letter's number on its node."),
  node: z.string(),
  at: z
    .string()
    .optional()
    .describe('When the dead letter was written. If it is damaged, this and all following fields are absent.'),
  reason: z.string().optional(),
  client: z.string().optional().describe('Client that did not receive the message.'),
  isOfSource: z
    .boolean()
    .optional()
    .describe('`client` is a queue, a consumer group of a stream, or `$delayed/USER` for a delayed message.'),
  tenant: z.string().optional(),
  topic: z.string().optional(),
  qos: int.optional(),
  bytes: int.optional().describe('Payload size.'),
  count: int.optional().describe('How many times this delivery has failed.'),
  detail: z
    .string()
    .optional()
    .describe(
      "A job's last error, or why an output's target rejected the message. It may quote the payload, so it requires the `inspect` scope.",
    ),
  worker: z.string().optional().describe("Client ID of the consumer on which the job's last attempt failed."),
  publisher: z.object(publisherFields).optional().describe('Who published the message, if known.'),
  arrival: firstArrival.optional(),
})
export type DeadLetterItem = z.output<typeof deadLetterItem>

const name = z.string().refine(isDestinationName, `must be ${destinationNameRule}`).optional()

const letterFilters = {
  filter: bulkFields.filter,
  tenant: bulkFields.tenant,
  queue: name.describe('Dead letters from this queue.'),
  stream: name.describe("Dead letters from this stream's consumer groups."),
  output: name.describe('Dead letters from this output or bridge.'),
  since: time.optional().describe(`Written at or after ${timeRule}.`),
  until: time.optional().describe('Written before this time.'),
  reason: z.string().optional(),
  client: z.string().optional().describe("Client ID, queue or consumer group, as in a dead letter's `client`."),
  olderSeconds: seconds.describe('Written at least this long ago.'),
  newerSeconds: seconds.describe('Written at most this long ago.'),
}
export type LetterFilters = Infer<typeof letterFilters>
const letterFields = { ...bulkFields, ...letterFilters }
export type LetterSelection = Infer<typeof letterFields>

const replayed = affected.extend({
  remaining: int.describe('Dead letters that could not be sent, and were kept.'),
  problem: z.string().exactOptional().describe('Why the first of them was not sent.'),
})
export type ReplayedLetters = Infer<typeof replayed>

const letterTotals = z.object({
  waiting: int.describe('All waiting dead letters, including those for clients.'),
  sources: z
    .array(z.object({ source: z.string().describe('`$queue/NAME`, `$stream/NAME` or `$output/NAME`.'), waiting: int }))
    .describe('The queues, streams and outputs that have dead letters, including deleted ones.'),
  unreachable: affected.shape.unreachable,
})
export type LetterTotals = Infer<typeof letterTotals>

/** For the requests that list or show queues, streams and outputs. */
export const waitingLetterFields = {
  waitingLetters: int.optional().describe('Its waiting dead letters, across all nodes and partitions.'),
  uncountedNodes: z
    .array(z.string())
    .optional()
    .describe('Nodes whose dead letters are missing from `waitingLetters`.'),
}
export type WaitingLetters = Infer<typeof waitingLetterFields>

const decodedFields = {
  format: z.string().optional().describe("The topic's format in `formats`."),
  decoded: z.string().optional().describe('The payload in that format, as JSON text with exact integers.'),
  decodeError: z.string().optional().describe('Why there is no `decoded`.'),
}

const named = z.object({ id: z.coerce.number().int().min(0) })

export const deadLetterContract = contractOf(paths.deadLetters, () => ({
  list: listOf({
    summary: 'Lists dead letters (messages that did not reach a client), newest first, optionally filtered',
    scope: 'read',
    contentFilters,
    query: {
      ...letterFilters,
      ...messageFilters,
      reason: z.enum(letterReasons, `must be ${letterReasons.join(', ')}`).optional(),
      olderSeconds: z.coerce.number().int().min(0).optional().describe(letterFilters.olderSeconds.description!),
      newerSeconds: z.coerce.number().int().min(0).optional().describe(letterFilters.newerSeconds.description!),
    },
    item: deadLetterItem,
  }),
  counts: {
    summary: 'Counts waiting dead letters, in total and for each queue, stream and output',
    scope: 'read',
    nodes: 'all',
    combined: true,
    answer: letterTotals,
  },
  show: {
    summary: 'Returns a dead letter with its payload',
    scope: 'inspect',
    parameters: named,
    answer: deadLetterItem.extend(shownContent).extend(decodedFields).extend(amqpPropertiesField),
  },
  delete: {
    summary: 'Removes a dead letter',
    scope: 'operate',
    parameters: named,
    answer: z.object({ id: int }),
  },
  publish: {
    summary:
      'Publishes the message in a dead letter with the reason `withdrawn` or `publish-denied`, and removes the dead letter',
    scope: 'operate',
    parameters: named,
    answer: z.object({ id: int }),
  },
  replayAll: {
    ...bulk,
    summary: 'Replays and removes all dead letters, or those that match the filters',
    body: z
      .strictObject({ ...letterFields, toClient: z.string().optional().describe('Send them to this client.') })
      .refine(selectsInOneWay, selectionRule),
    answer: replayed,
  },
  deleteAll: {
    ...bulk,
    summary: 'Removes all dead letters, or those that match the filters',
    body: z.strictObject(letterFields).refine(selectsInOneWay, selectionRule),
    answer: affected,
  },
}))
