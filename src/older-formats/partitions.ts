import { publicFilters } from '../destinations/address.ts'
import type { Layout } from '../destinations/partitions/layouts.ts'
import type { DestinationState, DestinationTables } from '../destinations/tables.ts'

// A store of format 8 or 9 may be from a time when a node without partitions was in the cluster.

/** The other partitions were not created at that time. */
export function isHeldBack({ count, definition }: Layout): boolean {
  return count < (definition.partitions ?? 1)
}

/** Partition 0 has subscribed to the public filters. They keep applying until each node has sent the messages that wait there. */
export function convertUnroutedFilters(states: DestinationTables['states']): void {
  for (const [address, stored] of [...states]) {
    const { takesUnrouted, ...state }: DestinationState & { readonly takesUnrouted?: true } = stored
    if (!takesUnrouted) continue
    const filters = state.isRetired ? [] : publicFilters(address, state.definition)
    const formerFilters = [...(state.formerFilters ?? []), ...filters.map((filter) => ({ filter, done: [] }))]
    states.set(address, formerFilters.length > 0 ? { ...state, formerFilters } : state)
  }
}
