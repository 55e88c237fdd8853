import type { Message } from '../../base/message/message.ts'
import { addressOfTopic } from '../address.ts'
import type { DestinationParts } from '../context.ts'
import type { Destinations } from '../destinations.ts'
import { HostedDestination } from '../hosted-destination.ts'

type RoutableParts = Pick<DestinationParts, 'tree' | 'cluster' | 'partitionRoutes' | 'furtherCopies'>

/** Whether a queue, a stream or a subscriber on any node would take the message. @param except addresses that do not count */
export function isRoutable(
  parts: RoutableParts,
  destinations: Destinations,
  message: Message,
  except?: readonly string[],
): boolean {
  if (hasRecipient(parts, destinations, message, except)) return true
  for (const { message: copy, addresses } of parts.furtherCopies.of(message))
    if (addresses.some((address) => !except?.includes(address)) || hasRecipient(parts, destinations, copy, except))
      return true
  return false
}

function hasRecipient(
  parts: RoutableParts,
  destinations: Destinations,
  message: Message,
  except: readonly string[] | undefined,
): boolean {
  const { index } = destinations.bindings
  const { topic } = message
  if (except?.includes(addressOfTopic(topic.name) ?? '')) return false
  const { deliveries, groups } = parts.tree.match(topic)
  for (const { subscriber } of deliveries) {
    if (!(subscriber instanceof HostedDestination)) return true
    const { bindings, destination } = subscriber
    if (!except?.includes(destination.address) && (!bindings.isTesting || bindings.takes(message))) return true
  }
  if (groups.length > 0 || parts.partitionRoutes.targetsOf(message) !== undefined) return true
  // The bindings of a temporary queue are still known when it has ended with its node.
  for (const address of index.addressesFor(message))
    if (destinations.directory.has(address) && !except?.includes(address)) return true
  return parts.cluster.forwarding.isSubscribed(topic, (node) => index.mayExplain(node, topic))
}
