import type { Log } from '../base/host.ts'
import { damagedKeptAccess, readKeptAccess, writeKeptAccess } from '../base/platform/files/kept-access.ts'
import type { Collections } from '../coordination/collections/collections.ts'
import { mergeRows } from '../fleet/devices/merge.ts'
import { decodeRow, emptyRow, encodeRow } from '../fleet/devices/row.ts'
import type { Store } from '../store/port.ts'
import { CorruptRecordError } from '../store/records/codec.ts'
import { textCodec } from '../store/tables/codecs.ts'
import { collectionTables } from '../store/tables/names.ts'

/** Merges the revocations that a restore has kept, like the rows of another node. Doing so twice changes nothing. @throws DataFolderError */
export function applyKeptAccess(data: string, collections: Collections, store: Store, log: Log): void {
  const rows = readKeptAccess(data)
  if (rows.length === 0) return
  for (const [table, key, row] of rows) {
    if (table === 'devices') {
      mergeDevice(store, key, row)
      continue
    }
    const name = collectionTables.find((known) => known === table)
    if (name === undefined) throw damagedKeptAccess(data)
    try {
      collections.of(name).rows.receive(key, row)
    } catch (error) {
      throw error instanceof CorruptRecordError ? damagedKeptAccess(data) : error
    }
  }
  log.info({ data }, 'applied the user removals, bans and revocations that are newer than the restored backup')
  store.whenDurable(store.sync(), () => {
    try {
      writeKeptAccess(data, [])
    } catch (error) {
      log.warn({ data, why: (error as Error).message }, 'a file in the data directory cannot be removed')
    }
  })
}

/** The device registry reads its table later. */
function mergeDevice(store: Store, key: string, row: string): void {
  const table = store.table('devices', textCodec)
  const known = table.get(key)
  table.set(key, encodeRow(mergeRows(known === undefined ? emptyRow : decodeRow(known), decodeRow(row))))
}
