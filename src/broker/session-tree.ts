import type { ParsedFilter } from '../mqtt/topic.ts'
import { isSourceKey, parseSourceFilter } from '../destinations/address.ts'
import type { Grant } from '../routing/delivery.ts'
import { SubscriptionTree } from '../routing/tree.ts'
import { isPropertyEntry, PropertyFilters } from '../sessions/property-filters.ts'
import type { LocalSubscriber } from '../sessions/local-subscriber.ts'
import { Session } from '../sessions/session.ts'

/**
 * The subscriptions that messages are routed to. It leaves out the other entries of a session, whether they come from a
 * client, from the store or from another node: subscriptions to queues and streams, and conditions on user properties.
 */
export class SessionTree extends SubscriptionTree<LocalSubscriber> {
  override subscribe(session: LocalSubscriber, parsed: ParsedFilter, grant: Grant): boolean {
    const { filter, group } = parsed
    if (isSourceKey(session.clientId)) return super.subscribe(session, parsed, grant)
    if (!(session instanceof Session)) return isRouted(filter) && super.subscribe(session, parsed, grant)
    if (isPropertyEntry(filter)) session.propertyFilters ??= new PropertyFilters(session.subscriptions.keys())
    if (group === undefined) session.propertyFilters?.subscribed(filter)
    return isRouted(filter) && super.subscribe(session, parsed, grant)
  }
}

/** @param filter without `$share/GROUP/` */
export function isRouted(filter: string): boolean {
  return !isPropertyEntry(filter) && parseSourceFilter(filter) === undefined
}
