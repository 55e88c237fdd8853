import { z } from 'zod'
import { pageLimit, payloadFlag } from '../fields.ts'
import { shownContent } from '../messages.ts'
import { type QueueAdmin, queuedMessage } from '../queue.ts'
import { route, type Route } from '../route.ts'
import { accepted, bodyBytes, messagesOf } from './accepted.ts'

const owner = { tenant: z.string().optional(), user: z.string().optional() }
const search = (count: z.ZodType<number>) => ({
  filter: z.string().optional().describe('Topic filter.'),
  olderSeconds: count.optional().describe('Written to disk at least so long ago.'),
  from: count.default(0).describe('First position; `next` of the previous answer.'),
})
const inQuery = z.coerce.number().int().min(0)
const inBody = z.int().min(0)

const payload = payloadFlag.describe('Include payloads and properties.')
const inflight = 'Also delete QoS 1 messages that were sent, if the client is offline.'

const item = z.object({
  position: z.int(),
  state: z.enum(['queued', 'sent', 'released']),
  qos: z.literal([0, 1, 2]),
  retain: z.boolean(),
  topic: z.string().optional().describe('Absent if the message is damaged, or was not kept after it was sent.'),
  bytes: z.int().optional().describe('Size of the payload.'),
  ageSeconds: z.int().optional().describe('Time since it was written to disk.'),
  expiresAt: z.iso.datetime().optional(),
  subscriptionIds: z.array(z.int()).optional(),
  ...shownContent,
})
const next = z.int().optional().describe('The position at which the next request continues; absent at the end.')
const page = z.object({ items: z.array(item), next })
const purged = z.object({
  purged: z.int(),
  inflight: z.int().describe('Matching messages that stay, as the client may have received them.'),
  next,
})

/** Queues of sessions. The routes under `/v1/session/` take client ids of any length. */
export function queueRoutes(queue: QueueAdmin): readonly Route[] {
  const path = { path: '/v1/sessions/:id/queue', parameters: z.object({ id: z.string() }), nodes: 'first' } as const
  const named = z.strictObject({ id: z.string().describe('Client id.'), ...owner })
  const body = { method: 'POST', nodes: 'first', bodyBytes: 400_000 } as const
  const add = { scope: 'operate', slow: true, bodyBytes, answer: accepted } as const
  return [
    route({
      ...path,
      method: 'GET',
      summary: 'Queued and in-flight messages of a session. A page may be short, or empty, and others follow',
      scope: 'read',
      payloadScope: 'operate',
      query: z.object({ ...owner, ...search(inQuery), limit: pageLimit, payload }),
      answer: page,
      handle: ({ path, query }) => queue.list({ ...path, ...query }, query, query.limit, query.payload),
    }),
    route({
      ...path,
      ...add,
      method: 'POST',
      summary:
        'Adds messages to the queue of a session. If one is not valid, none is added, unless `skipInvalid` is set',
      query: z.object(owner),
      body: z.strictObject(messagesOf(queuedMessage)),
      handle: ({ path, query, body }) => queue.add({ ...path, ...query }, body.messages, body),
    }),
    route({
      ...path,
      method: 'DELETE',
      summary: 'Deletes messages from the queue of a session',
      scope: 'operate',
      query: z.object({
        ...owner,
        ...search(inQuery),
        inflight: z.stringbool().default(false).describe(inflight),
        dryRun: z.stringbool().default(false),
      }),
      answer: purged,
      handle: ({ path, query }) => queue.purge({ ...path, ...query }, query, query),
    }),
    route({
      ...body,
      path: '/v1/session/queue/show',
      summary: 'As GET /v1/sessions/{id}/queue, with a client id of any length',
      scope: 'read',
      payloadScope: 'operate',
      query: z.object({ payload }),
      body: named.extend({ ...search(inBody), limit: z.int().min(1).max(1000).default(100) }),
      answer: page,
      handle: ({ query, body }) => queue.list(body, body, body.limit, query.payload),
    }),
    route({
      ...body,
      ...add,
      path: '/v1/session/queue/add',
      summary: 'As POST /v1/sessions/{id}/queue, with a client id of any length',
      body: named.extend(messagesOf(queuedMessage)),
      handle: ({ body }) => queue.add(body, body.messages, body),
    }),
    route({
      ...body,
      path: '/v1/session/queue/purge',
      summary: 'As DELETE /v1/sessions/{id}/queue, with a client id of any length',
      scope: 'operate',
      body: named.extend({
        ...search(inBody),
        inflight: z.boolean().default(false).describe(inflight),
        dryRun: z.boolean().default(false),
      }),
      answer: purged,
      handle: ({ body }) => queue.purge(body, body, body),
    }),
  ]
}
