import type { Check } from '../../api/diagnostics.ts'
import type { Destinations } from '../../destinations/destinations.ts'
import { parseFilter, topicMatches } from '../../mqtt/topic.ts'
import { parseDestinationFilter } from '../../destinations/address.ts'

/** Whether a message reaches a client through a queue or stream. Undefined: not with this subscription. */
export function consumerCheck(destinations: Destinations, subscription: string, topic: string): Check | undefined {
  const { filter, group } = parseFilter(subscription)
  const destination = parseDestinationFilter(filter)
  if (destination === undefined) return undefined
  const { kind, address } = destination
  const [node] = destinations.directory.nodesOf(address)
  if (node === undefined) return undefined
  const definition = destinations.hosted.get(address)?.state.definition ?? destinations.configured.get(address)
  const matches = topic === address || topicMatches(definition?.filter ?? address, topic)
  if (!matches && definition !== undefined) return undefined
  const condition = matches ? '' : `if it matches the filter on node ${node} (see godwit ${kind}s ls), `
  const reader = kind === 'queue' || group !== undefined ? 'this client or another consumer' : 'this client'
  return { check: 'subscriptions', result: 'waits', found: `${condition}it is stored in ${address} for ${reader}` }
}
