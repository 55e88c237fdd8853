import { convertSession } from './older-formats/destination-rows.ts'
import { convertUnroutedFilters } from './older-formats/partitions.ts'
import { StoredMessages } from '../sessions/stored/stored-messages.ts'
import type { RecoveredSession, Store } from '../store/port.ts'
import type { StreamContext } from './stream/stream.ts'
import { addressOfKey, isHeldSession, keyOfSession } from './tables.ts'

/**
 * The internal sessions of each stored destination, by its address. Deletes the sessions and rows that belong to none, which a crash
 * during a deletion, or damage, has left.
 */
export function recoverSessions(
  recovered: readonly RecoveredSession[],
  context: StreamContext,
  store: Store,
): Map<string, RecoveredSession[]> {
  const { tables } = context
  const sessions = recovered.filter((session) => convertSession(session, store, tables))
  convertUnroutedFilters(tables.states)
  const byAddress = new Map<string, RecoveredSession[]>([...tables.states.keys()].map((address) => [address, []]))
  const unusedRows = new Set(tables.segments.keys())
  for (const session of sessions) {
    const key = keyOfSession(session)
    const isUsed = !isHeldSession(session) || tables.states.get(addressOfKey(key))?.arrival !== undefined
    if (isUsed && byAddress.get(addressOfKey(key))?.push(session)) unusedRows.delete(key)
    else deleteStored(session, context)
  }
  for (const key of unusedRows) tables.segments.delete(key)
  for (const table of [tables.failures, tables.outputs])
    for (const key of [...table.keys()]) if (!byAddress.has(addressOfKey(key))) table.delete(key)
  return byAddress
}

function deleteStored(session: RecoveredSession, context: StreamContext): void {
  const stored = new StoredMessages(session.clientId, context)
  stored.restore(session)
  stored.delete()
}
