import { sessionQueueContract } from '../../api/queue.ts'
import type { QueueAdmin } from '../queue.ts'
import { bind, type Route } from '../route.ts'

/** Queues of sessions. */
export function queueRoutes(queue: QueueAdmin): readonly Route[] {
  return bind(sessionQueueContract, {
    showByPath: ({ path, query }) => queue.list({ ...path, ...query }, query, query.limit, query.payload),
    addByPath: ({ path, query, body }) => queue.add({ ...path, ...query }, body.messages, body),
    purgeByPath: ({ path, query }) => queue.purge({ ...path, ...query }, query, query),
    show: ({ query, body }) => queue.list(body, body, body.limit, query.payload),
    add: ({ body }) => queue.add(body, body.messages, body),
    purge: ({ body }) => queue.purge(body, body, body),
  })
}
