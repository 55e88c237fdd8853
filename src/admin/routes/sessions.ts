import { sessionContract } from '../../api/sessions.ts'
import type { SessionDrain } from '../session-drain.ts'
import { bind, type Route } from '../route.ts'
import type { SessionAdmin } from '../sessions.ts'

export function sessionRoutes(sessions: SessionAdmin, drain: SessionDrain): readonly Route[] {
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
    drain: async ({ body }) => ({ disconnected: await drain.run(body.count, body.clientsPerSecond) }),
  })
}
