import { z } from 'zod'
import { int, pageLimit, payloadFlag } from './fields.ts'
import { bodyBytes, messageContent, shownContent, tenantName } from './messages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

const count = z.coerce.number().int().min(0)
const search = {
  filter: z.string().default('#').describe('Topic filter.'),
  tenant: tenantName.optional().describe('Messages in this tenant, with topics as its clients see them.'),
  bytesAbove: count.optional().describe('Only payloads larger than this.'),
  bytesBelow: count.optional().describe('Only payloads smaller than this.'),
  olderSeconds: count.optional().describe('Set at least this long ago.'),
  newerSeconds: count.optional().describe('Set at most this long ago.'),
}
const cursor = z.string().optional().describe('The `next` value from the previous response.')
const payload = payloadFlag.describe('Include the payload and the properties.')
const named = z.object({ topic: z.string(), tenant: tenantName.optional() })
const next = z.string().exactOptional().describe('The cursor for the next request; absent at the end.')
const item = z.object({
  topic: z.string(),
  tenant: z.string().exactOptional(),
  qos: z.literal([0, 1, 2]),
  bytes: int.describe('Payload size.'),
  ageSeconds: int.describe('Time since it was set. If that time is not recorded, the message may be older.'),
  expiresAt: z.iso.datetime().exactOptional(),
  client: z.string().exactOptional().describe("The publisher's client ID, if known."),
  ...shownContent,
})

const one = { query: named, answer: item } as const

export const retainedContract = contractOf(paths.retained, () => ({
  get: {
    ...one,
    summary: "Returns a topic's retained message",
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
    summary: 'Deletes the retained message of a topic. Subscribers receive an empty message',
    scope: 'operate',
  },
  list: {
    summary: 'Lists retained messages by topic. A page also ends after 1 MiB of payload',
    scope: 'read',
    payloadScope: 'inspect',
    query: z.object({ ...search, limit: pageLimit, cursor, payload }),
    answer: z.object({
      items: z.array(item),
      total: int.exactOptional().describe('Total number of items across all pages; only on the first page.'),
      next,
    }),
  },
  deleteAll: {
    summary: 'Deletes retained messages, up to `limit` in one request. Subscribers receive an empty message for each',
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
