import { parseDestinationFilter } from '../../../destinations/address.ts'
import { parseFilter, type QoS } from '../../../message/topic.ts'
import { type Io, note } from '../io.ts'
import type { WantedSubscription } from './connection.ts'
import type { InboxFlags } from './inbox.ts'

/** The subscriptions of `sub`. Its defaults must not lose messages of a queue or consumer group. */
export function subscriptionsOf(
  filters: readonly string[],
  { qos, count, filterOut, randomFilter }: InboxFlags & { readonly qos?: QoS },
  io: Io,
): WantedSubscription[] {
  return filters.map((filter) => {
    if (!consumes(filter)) return { filter, qos: qos ?? 0 }
    if (filterOut !== undefined || randomFilter !== undefined)
      note(io, `messages of "${filter}" that are not shown are consumed too`)
    if (qos !== 2 || count === undefined) return { filter, qos: qos ?? 1 }
    note(io, `"${filter}" uses QoS 1, because QoS 2 would also acknowledge messages after the last one of -C`)
    return { filter, qos: 1 }
  })
}

/** Whether other consumers lose a message that this subscription acknowledges. */
export function consumes(filter: string): boolean {
  const destination = parseDestinationFilter(parseFilter(filter))
  return destination !== undefined && (destination.kind === 'queue' || destination.group !== undefined)
}
