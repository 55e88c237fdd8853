import { z } from 'zod'
import { destinationNameRule, isDestinationName } from '../../destinations/address.ts'
import { int, pageLimit, partitionQuery, payloadFlag, textCursor } from './fields.ts'
import { shownContent } from './messages.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'

export const previewBytes = 256

const topicQuery = z.object({
  parent: z.string().optional().describe('The topic whose next level is listed. Default: the first level.'),
  limit: pageLimit.describe('Maximum number of items to return.'),
  cursor: textCursor(/^\/[^/]*$/),
  payload: payloadFlag.describe(`Include the first ${previewBytes} bytes of payloads.`),
  sort: z
    .enum(['code', 'natural'])
    .default('code')
    .describe('By character codes (1, 10, 2), or natural (1, 2, 10) with the topics that begin with `$` last.'),
})
export type TopicQuery = z.output<typeof topicQuery>

const topicSearch = topicQuery.pick({ limit: true, payload: true }).extend({
  text: z
    .string()
    .min(1)
    .max(1000)
    .describe('With `+` or `#`: a topic filter. Otherwise a case-insensitive substring of the name.'),
  cursor: textCursor(/^\//),
})
export type TopicSearch = z.output<typeof topicSearch>

const preview = z.object({
  qos: int,
  bytes: int.describe('Full payload size.'),
  ...shownContent,
  truncated: z.boolean().optional().describe('`payload` contains only the first bytes.'),
  format: z.string().optional().describe("The topic's format in `formats`."),
  decoded: z.string().optional().describe('The payload in that format, as JSON text with exact integers.'),
  bytesFields: z
    .array(z.array(z.string()))
    .optional()
    .describe('Paths of the first fields of `decoded`, or of its items, that are Base64-encoded bytes.'),
  schemaFields: z
    .array(
      z.object({
        path: z.array(z.string()),
        kind: z.enum(['integer', 'float', 'boolean', 'text', 'bytes', 'time', 'json']),
      }),
    )
    .optional()
    .describe('The first fields that `decoded` can have, according to its Protobuf schema.'),
  decodeError: z.string().optional().describe('Why there is no `decoded`.'),
  birthNote: z.string().optional().describe('Names from the Sparkplug birth, for testing an output with this message.'),
})
const value = preview.extend({
  at: z.iso.datetime().describe('When it arrived.'),
  retain: z.boolean(),
  client: z.string().optional().describe("The publisher's client ID, if known."),
})
export type TopicValue = z.infer<typeof value>

const ofTopic = z.object({
  topic: z.string().min(1).describe("A tenant's topic begins with `$tenant/NAME/`."),
  payload: payloadFlag.describe('Include the first 64 KiB of payloads, and the properties.'),
})
const recentValues = z.object({
  values: z.array(value.extend({ number: int.describe("Counts the topic's messages on this node.") })),
  publishers: z.array(
    z.object({
      client: z.string(),
      tenant: z.string().optional(),
      messages: int,
      at: z.iso.datetime().describe('From its latest message.'),
    }),
  ),
})
export type RecentValues = z.infer<typeof recentValues>

const storedQuery = ofTopic.extend({
  ...partitionQuery.shape,
  before: z.coerce.number().int().min(0).optional().describe('The `next` value from the previous response.'),
})
export type StoredValuesQuery = z.output<typeof storedQuery>

const storedValues = z.object({
  values: z.array(value.extend({ number: int.describe('The offset.') })),
  next: int.optional().describe('The stream has earlier messages that were not searched.'),
})
export type StoredValues = z.infer<typeof storedValues>

const item = z.object({
  level: z.string().describe('In a search, the whole topic.'),
  topic: z.string(),
  hasChildren: z.boolean(),
  rate: z.number().describe('Messages per second on this topic and below it.'),
  messages: int.describe('Messages on this topic and below it since counting began.'),
  subscribers: int.describe('Sessions and shared subscription members with a filter that matches this topic.'),
  retained: preview.optional(),
  latest: value.optional().describe('The latest message since counting began, retained or not.'),
})
export type TopicItem = z.infer<typeof item>

const topicPage = z.object({
  items: z.array(item),
  next: z.string().optional().describe('The cursor for the next page; absent on the last page.'),
  incomplete: z
    .boolean()
    .describe('Some topics are counted only in their parents, because there are too many or they are too long.'),
  valuesLeftOut: z.boolean().describe('There was no room for the latest payloads of some topics.'),
  unreachable: z.array(z.string()).optional().describe('Nodes that did not respond.'),
})
export type TopicPage = z.infer<typeof topicPage>

const read = { scope: 'read', payloadScope: 'inspect' } as const
const topics = { ...read, nodes: 'all', combined: true, answer: topicPage } as const

export const topicContract = contractOf(paths.topics, () => ({
  list: {
    ...topics,
    summary:
      'Returns one level of the topic tree. Messages are counted from the first request until 60 s after the last one',
    query: topicQuery,
  },
  search: { ...topics, summary: 'Searches topics by substring or topic filter, in natural order', query: topicSearch },
  recent: {
    ...read,
    summary:
      "Returns a topic's recent messages and publishers, recorded from the first request until 60 s after the last one",
    nodes: 'all',
    query: ofTopic,
    answer: recentValues,
  },
  stored: {
    ...read,
    summary: "Returns a topic's newest messages in a stream, oldest first",
    nodes: 'first',
    parameters: z.object({ name: z.string().refine(isDestinationName, `must be ${destinationNameRule}`) }),
    query: storedQuery,
    answer: storedValues,
  },
}))
