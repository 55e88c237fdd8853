import { sessionQueueContract } from '../api/queue.ts'
import { sessionContract } from '../api/sessions.ts'
import type { ClusterControl } from '../cluster/control.ts'
import type { QueueAdmin } from '../sessions/queue.ts'
import { bind, type Route } from '../http/route.ts'
import { drainClients } from '../sessions/session-drain.ts'
import { unlessStopped } from '../messages/publishing.ts'
import type { SessionAdmin } from '../sessions/sessions.ts'
import type { AdminServices } from '../services.ts'

export function sessionRoutes(
  sessions: SessionAdmin,
  services: Pick<AdminServices, 'sessions' | 'clock'>,
  control: ClusterControl,
): readonly Route[] {
  return bind(sessionContract, {
    list: ({ query }) => sessions.list(query),
    showByPath: ({ path, query }) => sessions.details({ ...path, ...query }),
    disconnectByPath: ({ path, query, body }) => sessions.disconnect({ ...path, ...query }, body),
    deleteByPath: ({ path, query }) => sessions.remove({ ...path, ...query }, query.will),
    show: ({ body }) => sessions.details(body),
    disconnect: ({ body }) => sessions.disconnect(body, body),
    delete: ({ body }) => sessions.remove(body, body.will),
    disconnectAll: ({ body }) => sessions.disconnectAll(body, body, body.dryRun),
    deleteAll: ({ body }) => sessions.removeAll(body, body.will, body.dryRun),
    drain: async ({ body }) => ({ disconnected: await drainClients(services, control, body) }),
  })
}

/** Queues of sessions. */
export function queueRoutes(queue: QueueAdmin): readonly Route[] {
  return bind(sessionQueueContract, {
    showByPath: ({ path, query }) => queue.list({ ...path, ...query }, query, query.limit, query.payload),
    addByPath: {
      handle: ({ path, query, body }) => queue.add({ ...path, ...query }, body.messages, body),
      supplement: unlessStopped,
    },
    purgeByPath: ({ path, query }) => queue.purge({ ...path, ...query }, query, query),
    show: ({ query, body }) => queue.list(body, body, body.limit, query.payload),
    add: { handle: ({ body }) => queue.add(body, body.messages, body), supplement: unlessStopped },
    purge: ({ body }) => queue.purge(body, body, body),
  })
}
