import { z } from 'zod'
import { isSourceName, sourceNameRule } from '../../destinations/address.ts'
import type { WorkQueue } from '../../destinations/queue/work-queue.ts'
import { messageContent } from '../messages.ts'
import { listRoute } from '../pages.ts'
import { route, type Route } from '../route.ts'
import { sourceDetails, sourceSummary } from '../sources/figures.ts'
import { peek, peekPage, peekQuery } from '../sources/peek.ts'
import { definitionSchemas } from '../sources/settings.ts'
import type { SourceAdmin } from '../sources/source-admin.ts'
import { bodyBytes } from './accepted.ts'

const parameters = z.object({ name: z.string().refine(isSourceName, `must be ${sourceNameRule}`) })
export const removed = z.object({ messages: z.int().describe('Messages that were deleted.') })

type Removed = z.output<typeof removed>
type Named = { readonly path: z.output<typeof parameters> }

/** Options of a route that is answered by the node that stores new messages. */
export function onActiveNode(admin: SourceAdmin) {
  return { parameters, nodes: 'first', hosts: ({ path }: Named) => admin.nodesOf(path.name).slice(-1) } as const
}

/** For a route that also deletes the messages that a move has left on the old node. */
function onAllParts(admin: SourceAdmin) {
  return {
    ...onActiveNode(admin),
    hosts: ({ path }: Named) => admin.nodesOf(path.name),
    answer: removed,
    merge: (a: Removed, b: Removed): Removed => ({ messages: a.messages + b.messages }),
  }
}

/** The routes that queues and streams have in common. */
export function sourceRoutes(admin: SourceAdmin): readonly Route[] {
  const { kind } = admin
  const path = `/v1/${kind}s/:name`
  return [
    listRoute({
      path: `/v1/${kind}s`,
      summary: `All ${kind}s by name`,
      scope: 'read',
      query: {},
      item: sourceSummary,
      handle: ({ query }) => admin.list(query),
    }),
    route({
      ...onActiveNode(admin),
      method: 'GET',
      path,
      summary: `A ${kind} with its settings and consumers`,
      scope: 'read',
      answer: sourceDetails,
      handle: ({ path }) => admin.show(path.name),
    }),
    route({
      method: 'PUT',
      path,
      summary: `Creates a ${kind}, or replaces all its settings`,
      scope: 'operate',
      nodes: 'first',
      parameters,
      body: definitionSchemas[kind],
      answer: sourceDetails,
      hosts: ({ path, body }) => admin.nodesToDeclare(path.name, body.node),
      handle: ({ path, body }) => admin.declare(path.name, body),
    }),
    route({
      ...onAllParts(admin),
      method: 'DELETE',
      path,
      summary: `Deletes a ${kind} with its messages`,
      scope: 'operate',
      handle: async ({ path }) => ({ messages: await admin.delete(path.name) }),
    }),
    route({
      ...onActiveNode(admin),
      method: 'POST',
      path: `${path}/messages`,
      summary: `Adds a message to a ${kind} without publishing it`,
      scope: 'operate',
      body: messageContent.extend({ topic: z.string() }),
      bodyBytes,
      answer: z.object({}),
      handle: ({ path, body }) => admin.add(path.name, body).then(() => ({})),
    }),
  ]
}

/** `$queue/NAME`. For the queue of a session see `queue.ts`. */
export function workQueueRoutes(admin: SourceAdmin<WorkQueue>): readonly Route[] {
  const path = '/v1/queues/:name/messages'
  return [
    ...sourceRoutes(admin),
    route({
      ...onActiveNode(admin),
      method: 'GET',
      path,
      summary: 'The messages of a queue, by priority and age',
      scope: 'read',
      payloadScope: 'operate',
      query: peekQuery,
      answer: peekPage,
      handle: ({ path, query }) => peek(admin.broker, admin.find(path.name), query),
    }),
    route({
      ...onAllParts(admin),
      method: 'DELETE',
      path,
      summary: 'Deletes all messages of a queue, also those in flight',
      scope: 'operate',
      handle: ({ path }) => admin.change(path.name, (queue) => ({ messages: queue.purge() })),
    }),
  ]
}
