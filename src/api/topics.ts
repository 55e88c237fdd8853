import { z } from 'zod'
import { int, pageLimit, payloadFlag } from './fields.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'

export const previewBytes = 256

const topicQuery = z.object({
  parent: z.string().optional().describe('The topic whose next level is listed. Default: the first level.'),
  limit: pageLimit.describe('Most items in the answer.'),
  cursor: z
    .string()
    .regex(/^\/[^/]*$/, 'must be `next` of an earlier answer')
    .optional()
    .describe('`next` of the previous page.'),
  payload: payloadFlag.describe(`Include the first ${previewBytes} bytes of retained messages.`),
})
export type TopicQuery = z.output<typeof topicQuery>

const preview = z.object({
  qos: int,
  bytes: int,
  payload: z.string().optional(),
  encoding: z.enum(['utf8', 'base64']).optional(),
})
const item = z.object({
  level: z.string(),
  topic: z.string(),
  hasChildren: z.boolean(),
  rate: z.number().describe('Messages per second on this topic and below it.'),
  messages: int.describe('Messages on this topic and below it since counting began.'),
  subscribers: int.describe('Sessions and members of shared groups with a filter that matches this topic.'),
  retained: preview.optional(),
})
export type TopicItem = z.infer<typeof item>

const topicPage = z.object({
  items: z.array(item),
  next: z.string().optional().describe('The cursor of the next page; absent on the last one.'),
  incomplete: z.boolean().describe('Some topics count only in their parents, as they are too many or too long.'),
  unreachable: z.array(z.string()).optional().describe('Nodes that did not answer.'),
})
export type TopicPage = z.infer<typeof topicPage>

export const topicContract = contractOf(paths.topics, () => ({
  list: {
    summary: 'One level of the topic tree. Messages are counted from the first request until 60 s after the last one',
    scope: 'read',
    payloadScope: 'operate',
    nodes: 'all',
    combined: true,
    query: topicQuery,
    answer: topicPage,
  },
}))
