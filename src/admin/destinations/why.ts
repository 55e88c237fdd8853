import { bindingsOf } from '../../destinations/definition.ts'
import type { Check } from '../api/diagnostics.ts'
import type { Destinations } from '../../destinations/destinations.ts'
import { parseFilter, topicMatches } from '../../base/message/topic.ts'
import { parseDestinationFilter, topicOfAddress } from '../../destinations/address.ts'

/** Whether a message reaches a client through a queue or stream. Undefined: not with this subscription. */
export function consumerCheck(destinations: Destinations, subscription: string, topic: string): Check | undefined {
  const destination = parseDestinationFilter(parseFilter(subscription))
  if (destination === undefined) return undefined
  const { kind, address, group, filter, routesByFilter } = destination
  const [node] = destinations.directory.nodesOf(address)
  if (node === undefined) return undefined
  const definition = destinations.hosted.get(address)?.state.definition ?? destinations.configured.get(address)
  const isDirect = topic === topicOfAddress(address)
  const bindings =
    definition && definition.kind !== 'buffer'
      ? bindingsOf(definition).filter((one) => topicMatches(one.filter, topic))
      : []
  const matches = isDirect || bindings.length > 0
  if (!matches && definition !== undefined) return undefined
  if (routesByFilter && !isDirect && !topicMatches(filter!, topic)) {
    if (!matches) return undefined
    const found = `it is stored in ${address}, but does not match this client's subscription filter`
    return { check: 'subscriptions', result: 'no', found, change: `subscribe with the ${kind}'s filter` }
  }
  const demand =
    isDirect || bindings.some(({ conditions }) => !conditions)
      ? ''
      : 'if it has the user properties that the filter requires, '
  const condition = matches ? demand : `if it matches the filter on node ${node} (see godwit ${kind}s ls), `
  const reader = kind === 'queue' || group !== undefined ? 'this client or another consumer' : 'this client'
  return { check: 'subscriptions', result: 'waits', found: `${condition}it is stored in ${address} for ${reader}` }
}
