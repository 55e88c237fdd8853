import { isFlatFilter } from '../base/message/amqp/dotted-levels.ts'
import type { ParsedFilter, TopicFilter } from '../base/message/topic.ts'
import {
  destinationKey,
  isDestinationKey,
  parseDestinationFilter,
  partitionOfTopic,
  partitionPrefix,
} from '../destinations/address.ts'
import { HostedDestination } from '../destinations/hosted-destination.ts'
import type { Grant } from '../routing/delivery.ts'
import { SubscriptionTree } from '../routing/tree.ts'
import type { LocalSubscriber } from '../sessions/local-subscriber.ts'

/**
 * The subscriptions that messages are routed to. It leaves out those that read queues and streams, whether they
 * come from a client, from the store or from another node.
 */
export class SessionTree extends SubscriptionTree<LocalSubscriber> {
  override subscribe(session: LocalSubscriber, parsed: ParsedFilter, grant: Grant): boolean {
    if (isFlatFilter(parsed.filter)) {
      const isOfBinding = session instanceof HostedDestination && session.bindings.filters.has(parsed.filter)
      return isOfBinding && super.subscribe(session, parsed, grant)
    }
    const { clientId } = session
    const partition = partitionOfTopic(parsed.filter)
    if (partition !== undefined && clientId !== destinationKey(partition)) return false
    return (
      (isDestinationKey(clientId) || isRouted(parsed.filter, parsed.group)) && super.subscribe(session, parsed, grant)
    )
  }
}

export function isRouted(filter: TopicFilter, group: string | undefined): boolean {
  if (filter.startsWith(partitionPrefix)) return false
  return parseDestinationFilter(group === undefined ? { filter } : { filter, group }) === undefined
}
