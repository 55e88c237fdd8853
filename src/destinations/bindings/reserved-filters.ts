import { parseFilter } from '../../base/message/topic.ts'
import { subscribeDenial } from '../consumers/subscribe-checks.ts'

/** A key of `amq.topic` could give these filters, which do not subscribe to ordinary topics. */
export const notBindable = /^\$(?:share|queue|stream|godwit-partition)(?:\/|$)/

/** Whether no rule could allow a binding with this filter. */
export function isReservedForBindings(filter: string, hasTenant: boolean): boolean {
  return (
    notBindable.test(filter) || subscribeDenial({ rights: undefined, hasTenant }, parseFilter(filter)) !== undefined
  )
}
