import { z } from 'zod'
import type { DeadLetters } from '../../destinations/dead-letters.ts'
import { contentOf, shownContent } from '../messages.ts'
import { listRoute, selectPage } from '../pages.ts'
import { missing } from '../problem.ts'
import { route, type Route } from '../route.ts'

const item = z.object({
  id: z.int().describe('Number of the letter on its node.'),
  node: z.string(),
  at: z.string().optional().describe('When the message was lost. Absent, with all following fields: it is damaged.'),
  reason: z.string().optional(),
  client: z.string().optional().describe('Client that did not get the message.'),
  isOfSource: z.boolean().optional().describe('`client` is a queue, or a consumer group of a stream.'),
  tenant: z.string().optional(),
  topic: z.string().optional(),
  qos: z.int().optional(),
  bytes: z.int().optional().describe('Size of the payload.'),
  count: z.int().optional().describe('How often this delivery has failed.'),
})
export type DeadLetterItem = z.output<typeof item>

const named = z.object({ id: z.coerce.number().int().min(0) })

/** Deliveries that were lost. An id belongs to one node, so name it with `node`. @param node the name of this one */
export function deadLetterRoutes(letters: DeadLetters, node: string): readonly Route[] {
  const show = (id: number): DeadLetterItem => {
    const { message, ...letter } = letters.letter(id) ?? {}
    return { id, node, ...letter, ...(message && { qos: message.qos, bytes: message.payloadLength }) }
  }
  return [
    listRoute({
      path: '/v1/dead-letters',
      summary: 'Messages that did not reach a client, the latest first',
      scope: 'read',
      query: {},
      item,
      handle: ({ query }) => {
        // All letters are kept for the same time, so their expiry tells their order.
        const value = (id: number): number => letters.expiryOf(id)
        const tie = (id: number): string => `${String(id).padStart(16, '0')} ${node}`
        return selectPage(letters.numbers(), query, { value, id: tie, descending: true }, show)
      },
    }),
    route({
      method: 'GET',
      path: '/v1/dead-letters/:id',
      summary: 'A dead letter with its payload',
      scope: 'operate',
      parameters: named,
      answer: item.extend(shownContent),
      handle: ({ path: { id } }) => {
        const letter = letters.letter(id)
        if (!letter) throw missing('message', String(id))
        return { ...show(id), ...contentOf(letter.message) }
      },
    }),
    route({
      method: 'DELETE',
      path: '/v1/dead-letters/:id',
      summary: 'Removes a dead letter',
      scope: 'operate',
      parameters: named,
      answer: z.object({ id: z.int() }),
      handle: ({ path: { id } }) => {
        if (!letters.remove(id)) throw missing('message', String(id))
        return { id }
      },
    }),
  ]
}
