import { z } from 'zod'
import { int, pageLimit, payloadFlag } from './fields.ts'
import { bodyBytes, messageContent, shownContent, tenantName } from './messages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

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
const next = z.string().exactOptional().describe('The cursor of the next request; absent at the end.')
const item = z.object({
  topic: z.string(),
  tenant: z.string().exactOptional(),
  qos: z.literal([0, 1, 2]),
  bytes: int.describe('Size of the payload.'),
  ageSeconds: int.describe('Time since it was set. A message that 0.7.0 has stored without a cluster may be older.'),
  expiresAt: z.iso.datetime().exactOptional(),
  client: z.string().exactOptional().describe('Client id of the publisher, if it is known.'),
  ...shownContent,
})

const one = { query: named, answer: item } as const

export const retainedContract = contractOf(paths.retained, () => ({
  get: {
    ...one,
    summary: 'The retained message of a topic',
    scope: 'read',
    payloadScope: 'inspect',
    query: named.extend({ payload }),
  },
  set: {
    ...one,
    summary: 'Publishes a retained message, which also reaches the subscribers',
    scope: 'operate',
    bodyBytes,
    body: messageContent,
  },
  delete: {
    ...one,
    summary: 'Deletes the retained message of a topic. Subscribers get an empty message',
    scope: 'operate',
  },
  list: {
    summary: 'Retained messages, sorted by topic. A page also ends after 1 MiB of payload',
    scope: 'read',
    payloadScope: 'inspect',
    query: z.object({ ...search, limit: pageLimit, cursor, payload }),
    answer: z.object({
      items: z.array(item),
      total: int.exactOptional().describe('Items on all pages; only on the first one.'),
      next,
    }),
  },
  deleteAll: {
    summary: 'Deletes retained messages, up to `limit` in one request. Subscribers get an empty message for each',
    scope: 'operate',
    slow: true,
    query: z.object({
      ...search,
      filter: z.string().describe('Topic filter.'),
      limit: z.coerce.number().int().min(1).max(10_000).default(1000),
      cursor,
    }),
    answer: z.object({ deleted: int, next }),
  },
}))

export type RetainedSearch = Infer<typeof search>
export type RetainedItem = Infer<typeof item>
export type RetainedPage = Infer<typeof retainedContract.list.answer>
