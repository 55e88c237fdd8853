import type { RecoveredSession, Store } from '../../store/port.ts'
import type { StoredState } from '../life/codec.ts'
import {
  addressOfKey,
  keyOfSession,
  type SegmentSummary,
  type DestinationTables,
  type StoredOffset,
} from '../tables.ts'

/**
 * Moves a row of a destination into its table, atomically. Up to format 4, each row is JSON in the user name of an internal session.
 * @returns false when the session has ended, because it had no messages
 */
export function convertSession(session: RecoveredSession, store: Store, tables: DestinationTables): boolean {
  if (session.username === undefined) return true
  const key = keyOfSession(session)
  const address = addressOfKey(key)
  const value: unknown = JSON.parse(session.username)
  return store.atomically(() => {
    if (key.startsWith(`${address}/log/`)) {
      const { present, ...summary } = value as SegmentSummary & { present: string }
      tables.segments.set(key, { summary, present: new Uint8Array(Buffer.from(present, 'base64')) })
      store.session({ ...session, username: undefined })
      return true
    }
    if (key === address) tables.states.set(key, value as StoredState)
    else tables.offsets.set(key, value as StoredOffset)
    session.queue.release()
    store.ended(session.number)
    return false
  })
}
