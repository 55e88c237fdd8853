import { z } from 'zod'
import { int } from './fields.ts'
import { shownContent } from './messages.ts'
import { listOf } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'

const delayedItem = z.object({
  id: int.describe('Number of the message on its node.'),
  node: z.string(),
  dueAt: z.iso.datetime().describe('When it is published.'),
  topic: z.string().optional().describe('Absent: the message is damaged.'),
  qos: int.optional(),
  retain: z.boolean().optional(),
  bytes: int.optional().describe('Size of the payload.'),
})

export type DelayedItem = z.output<typeof delayedItem>

export const delayedContract = contractOf(paths.delayed, () => ({
  list: listOf({
    summary: 'Messages that are published later, the next one first',
    scope: 'read',
    query: {},
    item: delayedItem,
  }),
  delete: {
    summary: 'Cancels a delayed message. Name its node with `node`',
    scope: 'operate',
    parameters: z.object({ id: z.coerce.number().int().min(0) }),
    answer: z.object({ id: int }),
  },
}))

const deadLetterItem = z.object({
  id: int.describe('Number of the letter on its node.'),
  node: z.string(),
  at: z.string().optional().describe('When the message was lost. Absent, with all following fields: it is damaged.'),
  reason: z.string().optional(),
  client: z.string().optional().describe('Client that did not get the message.'),
  isOfSource: z.boolean().optional().describe('`client` is a queue, or a consumer group of a stream.'),
  tenant: z.string().optional(),
  topic: z.string().optional(),
  qos: int.optional(),
  bytes: int.optional().describe('Size of the payload.'),
  count: int.optional().describe('How often this delivery has failed.'),
})
export type DeadLetterItem = z.output<typeof deadLetterItem>

const named = z.object({ id: z.coerce.number().int().min(0) })

export const deadLetterContract = contractOf(paths.deadLetters, () => ({
  list: listOf({
    summary: 'Messages that did not reach a client, the latest first',
    scope: 'read',
    query: {},
    item: deadLetterItem,
  }),
  show: {
    summary: 'A dead letter with its payload',
    scope: 'operate',
    parameters: named,
    answer: deadLetterItem.extend(shownContent),
  },
  delete: {
    summary: 'Removes a dead letter',
    scope: 'operate',
    parameters: named,
    answer: z.object({ id: int }),
  },
}))
