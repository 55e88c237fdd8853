import { z } from 'zod'
import { pageLimit, payloadFlag } from '../fields.ts'
import { messageContent, shownContent, tenantName } from '../messages.ts'
import { accepted, bodyBytes, messagesOf } from './accepted.ts'
import { type AdminPublishing, publication } from '../publishing.ts'
import type { RetainedAdmin } from '../retained.ts'
import { route, type Route } from '../route.ts'

const count = z.coerce.number().int().min(0)
const search = {
  filter: z.string().default('#').describe('Topic filter.'),
  tenant: tenantName.optional().describe('Messages of this tenant, with topics as its clients see them.'),
  bytesAbove: count.optional().describe('With a larger payload.'),
  bytesBelow: count.optional().describe('With a smaller payload.'),
  olderSeconds: count.optional().describe('Set at least so long ago.'),
  newerSeconds: count.optional().describe('Set at most so long ago.'),
}
const cursor = z.string().optional().describe('`next` of the previous answer.')
const payload = payloadFlag.describe('Include the payload and the properties.')
const named = z.object({ topic: z.string(), tenant: tenantName.optional() })
const next = z.string().optional().describe('The cursor of the next request; absent at the end.')
const item = z.object({
  topic: z.string(),
  tenant: z.string().optional(),
  qos: z.literal([0, 1, 2]),
  bytes: z.int().describe('Size of the payload.'),
  ageSeconds: z.int().describe('Time since it was set; without a cluster, since the start of the node at most.'),
  expiresAt: z.iso.datetime().optional(),
  client: z.string().optional().describe('Client id of the publisher, if it is known.'),
  ...shownContent,
})

/** Retained messages, and publishing for operators. */
export function retainedRoutes(retained: RetainedAdmin, publishing: AdminPublishing): readonly Route[] {
  const one = { path: '/v1/retained/message', query: named, answer: item } as const
  return [
    route({
      ...one,
      method: 'GET',
      summary: 'The retained message of a topic',
      scope: 'read',
      payloadScope: 'operate',
      query: named.extend({ payload }),
      handle: ({ query }) => retained.get(query.topic, query.tenant, query.payload),
    }),
    route({
      ...one,
      method: 'PUT',
      summary: 'Publishes a retained message, which also reaches the subscribers',
      scope: 'operate',
      bodyBytes,
      body: messageContent,
      handle: ({ query, body }) => retained.set(query.topic, query.tenant, body),
    }),
    route({
      ...one,
      method: 'DELETE',
      summary: 'Deletes the retained message of a topic. Subscribers get an empty message',
      scope: 'operate',
      handle: ({ query }) => retained.remove(query.topic, query.tenant),
    }),
    route({
      method: 'GET',
      path: '/v1/retained',
      summary: 'Retained messages, sorted by topic. A page also ends after 1 MiB of payload',
      scope: 'read',
      payloadScope: 'operate',
      query: z.object({ ...search, limit: pageLimit, cursor, payload }),
      answer: z.object({
        items: z.array(item),
        total: z.int().optional().describe('Items on all pages; only on the first one.'),
        next,
      }),
      handle: ({ query }) => retained.list(query, query, query.payload),
    }),
    route({
      method: 'DELETE',
      path: '/v1/retained',
      summary: 'Deletes retained messages, up to `limit` in one request. Subscribers get an empty message for each',
      scope: 'operate',
      slow: true,
      query: z.object({
        ...search,
        filter: z.string().describe('Topic filter.'),
        limit: z.coerce.number().int().min(1).max(10_000).default(1000),
        cursor,
      }),
      answer: z.object({ deleted: z.int(), next }),
      handle: ({ query }) => retained.removeAll(query, query),
    }),
    route({
      method: 'POST',
      path: '/v1/messages',
      summary: 'Publishes messages. If one is not valid, none is published, unless `skipInvalid` is set',
      scope: 'operate',
      slow: true,
      bodyBytes,
      body: z.strictObject(messagesOf(publication)),
      answer: accepted,
      handle: ({ body }) => publishing.publishAll(body.messages, body),
    }),
  ]
}
