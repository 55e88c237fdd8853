import type { NodeDestination, NodeDestinations } from '../../coordination/port/cluster-port.ts'
import { FilterIndex } from '../../routing/filter-index.ts'
import type { HashKey } from '../../routing/path.ts'
import {
  destinationKey,
  filtersOf,
  partitionIndex,
  publicFilters,
  topicOfAddress,
  transactionsAddress,
} from '../address.ts'
import type { Destinations } from '../destinations.ts'
import type { AnnouncedFilters } from './announced-filters.ts'

/** What this node knows now of the queues, streams and buffers of another one. Later changes do not affect the result. */
export function destinationsOn(
  node: string,
  destinations: Destinations,
  announced: AnnouncedFilters,
  hashKey: HashKey,
): NodeDestinations {
  const { configured, directory, bindings } = destinations
  const bound = bindings.index.copyFor(node, hashKey)
  const byAddress = new Map<string, NodeDestination>()
  const byFilter = new FilterIndex<string, string>(hashKey)
  for (const address of directory.addresses()) {
    if (!directory.nodesOf(address).includes(node) || directory.isCopied(address)) continue
    if (address === transactionsAddress) continue
    const definition = configured.get(address)
    // A partition without a layout belongs to a deleted queue or stream.
    if (definition === undefined && partitionIndex(address) > 0) continue
    const own = definition ? filtersOf(address, definition) : [topicOfAddress(address), ...announced.of(node, address)]
    // Partition 0 also takes the messages from before the destination had partitions.
    const earlier = definition && partitionIndex(address) === 0 ? publicFilters(address, definition) : []
    byFilter.set(address, address, [...new Set([...own, ...earlier])])
    byAddress.set(address, {
      key: destinationKey(address),
      isConfigured: definition !== undefined,
      isRetired: directory.isRetiredOn(node, address),
      filters: [...new Set([...own, ...(bound.filters.get(address) ?? [])])],
      mayDiffer: () => definition !== undefined && directory.mayDiffer(node, address),
    })
  }
  return {
    all: [...byAddress.values()],
    taking: (message) => {
      const addresses = byFilter.matching(message.topic).map(({ value }) => value)
      return [...new Set([...addresses, ...bound.index.addressesFor(message)])].flatMap(
        (address) => byAddress.get(address) ?? [],
      )
    },
  }
}
