import { BridgeKey } from '../bridges/state.ts'
import type { Store } from '../store/port.ts'
import { jsonCodec, numberCodec } from '../store/tables/codecs.ts'
import type { Table } from '../store/tables/table.ts'
import type { OutputState } from '../outputs/states.ts'

/** The state of bridges up to format 6, by `NAME/KEY`. The import of `mosquitto.db` writes it too, because it has no broker. */
export function bridgeTables(store: Store): { filters: Table<readonly string[]>; packetIds: Table<number> } {
  return {
    filters: store.table('bridge-filters', jsonCodec<readonly string[]>()),
    packetIds: store.table('bridge-packet-ids', numberCodec),
  }
}

/**
 * Empties `bridgeTables` into the states of their bridges.
 * @param open undefined: the buffer is not on this node, so the rows are left over from an earlier time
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
      if (!opened.has(name)) opened.set(name, open(name))
      const { stream, state } = opened.get(name) ?? {}
      if (table === packetIds) state?.set(BridgeKey.incoming + key, value)
      else state?.set(key, key === BridgeKey.retained ? { stream, filters: value } : value)
      table.delete(row)
    }
}
