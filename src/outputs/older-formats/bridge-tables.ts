import type { Store } from '../../store/port.ts'
import { jsonCodec, numberCodec } from '../../store/tables/codecs.ts'
import type { Table } from '../../store/tables/table.ts'
import type { OutputState } from '../states.ts'

// These keys of `BridgeKey` are repeated here, because bridges are a higher layer. They are stored, so they never change.
const incomingPrefix = 'in/'
const retainedKey = 'retained'

/** The state of bridges up to format 6, by `NAME/KEY`. The import of `mosquitto.db` runs without a broker, so it writes these tables too. */
export function bridgeTables(store: Store): { filters: Table<readonly string[]>; packetIds: Table<number> } {
  return {
    filters: store.table('bridge-filters', jsonCodec<readonly string[]>()),
    packetIds: store.table('bridge-packet-ids', numberCodec),
  }
}

/**
 * Empties `bridgeTables` into the states of their bridges.
 * @param open returns undefined if the buffer of the bridge is not on this node. The rows of that bridge are outdated, and are dropped
 */
export function convertBridgeTables(
  store: Store,
  open: (name: string) => { readonly stream: string; readonly state: OutputState } | undefined,
): void {
  const { filters, packetIds } = bridgeTables(store)
  const opened = new Map<string, ReturnType<typeof open>>()
  for (const table of [filters, packetIds])
    for (const [row, value] of [...table]) {
      const [name, key] = row.split('/') as [string, string]
      const { stream, state } = opened.getOrInsertComputed(name, () => open(name)) ?? {}
      if (table === packetIds) state?.set(incomingPrefix + key, value)
      else state?.set(key, key === retainedKey ? { stream, filters: value } : value)
      table.delete(row)
    }
}
