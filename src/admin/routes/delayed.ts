import { z } from 'zod'
import { dateOf } from '../../platform/host.ts'
import type { DelayedMessages } from '../../publish/delayed/delayed.ts'
import { listRoute, selectPage } from '../pages.ts'
import { missing } from '../problem.ts'
import { route, type Route } from '../route.ts'

const item = z.object({
  id: z.int().describe('Number of the message on its node.'),
  node: z.string(),
  dueAt: z.iso.datetime().describe('When it is published.'),
  topic: z.string().optional().describe('Absent: the message is damaged.'),
  qos: z.int().optional(),
  retain: z.boolean().optional(),
  bytes: z.int().optional().describe('Size of the payload.'),
})

export type DelayedItem = z.output<typeof item>

/** Messages that were published to `$delayed/SECONDS/TOPIC` and wait for their time. @param node the name of this one */
export function delayedRoutes(delayed: DelayedMessages, node: string): readonly Route[] {
  return [
    listRoute({
      path: '/v1/delayed',
      summary: 'Messages that are published later, the next one first',
      scope: 'read',
      query: {},
      item,
      handle: ({ query }) =>
        selectPage(
          delayed.scheduled(),
          query,
          { value: ({ dueSeconds }) => dueSeconds, id: ({ id }) => `${String(id).padStart(16, '0')} ${node}` },
          ({ id, dueSeconds }) => {
            const { payloadBytes: bytes, topic, qos, retain } = delayed.describe(id) ?? {}
            return { id, node, dueAt: dateOf(dueSeconds * 1000).toISOString(), topic, qos, retain, bytes }
          },
        ),
    }),
    route({
      method: 'DELETE',
      path: '/v1/delayed/:id',
      summary: 'Cancels a delayed message. Name its node with `node`',
      scope: 'operate',
      parameters: z.object({ id: z.coerce.number().int().min(0) }),
      answer: z.object({ id: z.int() }),
      handle: ({ path: { id } }) => {
        if (!delayed.remove(id)) throw missing('message', String(id))
        return { id }
      },
    }),
  ]
}
