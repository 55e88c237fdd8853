import { z } from 'zod'
import { int, pageLimit, payloadFlag } from './fields.ts'
import { accepted, bodyBytes, messageFields, messagesOf, shownContent } from './messages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

/** Ends the check of a list at its first invalid element; see `checkedBy`. */
const abort = { abort: true }

/** A message for the queue of a session. */
export const queuedMessage = z.strictObject({
  topic: z.string().describe('As the client sees it.'),
  retain: z.boolean().default(false),
  subscriptionIds: z.array(z.int(abort).min(1, abort).max(268_435_455, abort)).max(100).optional(),
  ...messageFields,
  qos: z.literal([1, 2]).default(1),
})

const owner = { tenant: z.string().optional(), user: z.string().optional() }
const search = (count: z.ZodType<number>) => ({
  filter: z.string().optional().describe('Topic filter.'),
  olderSeconds: count.optional().describe('Written to disk at least this long ago.'),
  from: count.default(0).describe('The first position: `next` from the previous response.'),
})
const inQuery = z.coerce.number().int().min(0)
const inBody = int.min(0)

const payload = payloadFlag.describe('Include payloads and properties.')
const inflight = 'Also delete QoS 1 messages that were sent, if the client is offline.'

const item = z.object({
  position: int,
  state: z.enum(['queued', 'sent', 'released']),
  qos: z.literal([0, 1, 2]),
  retain: z.boolean(),
  topic: z.string().exactOptional().describe('Absent if the message is damaged, or was not kept after it was sent.'),
  bytes: int.exactOptional().describe('Payload size.'),
  ageSeconds: int.exactOptional().describe('Time since it was written to disk.'),
  expiresAt: z.iso.datetime().exactOptional(),
  subscriptionIds: z.array(int).exactOptional(),
  ...shownContent,
})
const next = int.exactOptional().describe('The position at which the next request continues; absent at the end.')
const page = z.object({ items: z.array(item), next })
const purged = z.object({
  purged: int,
  inflight: int.describe('Matching messages that were kept, because the client may have received them.'),
  next,
})

const path = { parameters: z.object({ id: z.string() }), nodes: 'first' } as const
const named = z.strictObject({ id: z.string().describe('Client ID.'), ...owner })
const body = { nodes: 'first', bodyBytes: 400_000 } as const
const add = { scope: 'operate', slow: true, bodyBytes, answer: accepted } as const

export const sessionQueueContract = contractOf(paths.sessionQueue, () => ({
  showByPath: {
    ...path,
    summary: "Lists a session's queued and in-flight messages. A page may be short or empty even if more follow",
    scope: 'read',
    payloadScope: 'inspect',
    query: z.object({ ...owner, ...search(inQuery), limit: pageLimit, payload }),
    answer: page,
  },
  addByPath: {
    ...path,
    ...add,
    summary: "Adds messages to a session's queue. If one is invalid, none is added, unless `skipInvalid` is set",
    query: z.object(owner),
    body: z.strictObject(messagesOf(queuedMessage)),
  },
  purgeByPath: {
    ...path,
    summary: "Deletes messages from a session's queue",
    scope: 'operate',
    query: z.object({
      ...owner,
      ...search(inQuery),
      inflight: z.stringbool().default(false).describe(inflight),
      dryRun: z.stringbool().default(false),
    }),
    answer: purged,
  },
  show: {
    ...body,
    summary: 'Same as GET /v1/sessions/{id}/queue, with a client ID of any length',
    scope: 'read',
    payloadScope: 'inspect',
    query: z.object({ payload }),
    body: named.extend({ ...search(inBody), limit: int.min(1).max(1000).default(100) }),
    answer: page,
  },
  add: {
    ...body,
    ...add,
    summary: 'Same as POST /v1/sessions/{id}/queue, with a client ID of any length',
    body: named.extend(messagesOf(queuedMessage)),
  },
  purge: {
    ...body,
    summary: 'Same as DELETE /v1/sessions/{id}/queue, with a client ID of any length',
    scope: 'operate',
    body: named.extend({
      ...search(inBody),
      inflight: z.boolean().default(false).describe(inflight),
      dryRun: z.boolean().default(false),
    }),
    answer: purged,
  },
}))

export type QueueItem = Infer<typeof item>
export type QueuePage = Infer<typeof page>
export type QueueSearch = Infer<ReturnType<typeof search>>
export type PurgeOptions = Pick<Infer<typeof sessionQueueContract.purge.body>, 'inflight' | 'dryRun'>
export type Purged = Infer<typeof purged>
