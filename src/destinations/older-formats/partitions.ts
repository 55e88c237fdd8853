import { publicFilters } from '../address.ts'
import { readLife, type StoredState } from '../life/codec.ts'
import type { Layout } from '../partitions/layouts.ts'
import type { DestinationTables } from '../tables.ts'

// A store of format 8 or 9 may be from a time when a node without partitions was in the cluster.

/** Whether a layout has fewer partitions than its definition, because a node without partitions prevented their creation. */
export function isHeldBack({ count, definition }: Layout): boolean {
  return count < (definition.partitions ?? 1)
}

/**
 * While a node without partitions was a member, partition 0 subscribed to the public filters. These become former filters, which
 * apply until each node has sent its waiting messages.
 */
export function convertUnroutedFilters(states: DestinationTables['states']): void {
  for (const [address, stored] of [...states]) {
    const { takesUnrouted, ...state }: StoredState & { readonly takesUnrouted?: true } = stored
    if (!takesUnrouted) continue
    const filters = readLife(state).allows('subscribe') ? publicFilters(address, state.definition) : []
    const formerFilters = [...(state.formerFilters ?? []), ...filters.map((filter) => ({ filter, done: [] }))]
    states.set(address, formerFilters.length > 0 ? { ...state, formerFilters } : state)
  }
}
