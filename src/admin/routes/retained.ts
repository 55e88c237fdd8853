import { retainedContract } from '../../api/retained.ts'
import type { RetainedAdmin } from '../retained.ts'
import { bind, type Route } from '../route.ts'

/** Retained messages. */
export function retainedRoutes(retained: RetainedAdmin): readonly Route[] {
  return bind(retainedContract, {
    get: ({ query }) => retained.get(query.topic, query.tenant, query.payload),
    set: ({ query, body }) => retained.set(query.topic, query.tenant, body),
    delete: ({ query }) => retained.remove(query.topic, query.tenant),
    list: ({ query }) => retained.list(query, query, query.payload),
    deleteAll: ({ query }) => retained.removeAll(query, query),
  })
}
