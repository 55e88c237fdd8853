import { z } from 'zod'
import { int } from './fields.ts'
import { listOf } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'

const item = z.object({
  id: int.describe('Number of the message on its node.'),
  node: z.string(),
  dueAt: z.iso.datetime().describe('When it is published.'),
  topic: z.string().optional().describe('Absent: the message is damaged.'),
  qos: int.optional(),
  retain: z.boolean().optional(),
  bytes: int.optional().describe('Size of the payload.'),
})

export type DelayedItem = z.output<typeof item>

export const delayedContract = contractOf(paths.delayed, () => ({
  list: listOf({
    summary: 'Messages that are published later, the next one first',
    scope: 'read',
    query: {},
    item,
  }),
  delete: {
    summary: 'Cancels a delayed message. Name its node with `node`',
    scope: 'operate',
    parameters: z.object({ id: z.coerce.number().int().min(0) }),
    answer: z.object({ id: int }),
  },
}))
