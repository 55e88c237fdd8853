import type { DeviceContext } from './context.ts'
import { settingsFor } from './groups.ts'
import { kindOf } from './keys.ts'
import { decodeRow, type DeviceRow, isTombstone, isValidRow, lastContactMs } from './row.ts'
import { isValidRun } from './runs.ts'

// Which rows the list keeps. Each node forgets rows by these rules, and does not take such rows from the others.

const dayMs = 86_400_000
const tombstoneMs = 7 * dayMs
const toolMs = 10 * 60_000
/** When the list is full, an established device gives way after this time without contact. */
const abandonedMs = 7 * dayMs

/** Parts of the memory of the list. */
export const fills = {
  /** A scan counts the rows that could give way. */
  countFrom: 0.5,
  /** Rows that give way are forgotten from `evictFrom` on, down to `evictTo`. */
  evictTo: 0.85,
  evictFrom: 0.9,
  /** The rest is for devices that are connected or established. */
  seenOnce: 0.95,
} as const

/** In the order in which rows give way. `last-of-user`: it has expired, but see `LastRows`. */
export type Worth = 'expired' | 'last-of-user' | 'seen-once' | 'abandoned' | 'kept'

export function worthOf({ runs, settings }: DeviceContext, row: DeviceRow, nowMs: number): Worth {
  const { connection, refusal } = row
  if (isTombstone(row)) return nowMs - row.removedMs > tombstoneMs ? 'expired' : 'seen-once'
  if (connection ? runs.isLive(connection) : row.isEstablished) return 'kept'
  const contactMs = Math.max(lastContactMs(row), refusal?.atMs ?? 0)
  // A device that sleeps between its reports must still be there at the second one.
  const waitMs = Math.max(dayMs, 2 * settingsFor(settings, connection?.groups ?? []).silentAfterMs)
  const isOlder = (ms: number): boolean => nowMs - contactMs > ms && nowMs > runs.after(contactMs, ms)
  if (row.isEstablished) return isOlder(Math.max(abandonedMs, waitMs)) ? 'abandoned' : 'kept'
  if (!isOlder(connection?.isTool ? toolMs : waitMs)) return 'seen-once'
  return connection?.isTool === false && row.account !== '' ? 'last-of-user' : 'expired'
}

/** Whether there is room for a further row of this node. */
export function hasRoomFor({ table }: DeviceContext, row: DeviceRow): boolean {
  return table.fill < (row.isEstablished || row.connection?.isOpen ? 1 : fills.seenOnce)
}

/** Whether the row of another node is merged. */
export function acceptsRow(context: DeviceContext, key: string, text: string): boolean {
  const { table, clock } = context
  const kind = kindOf(key)
  if (kind === 'run') return isValidRun(key, text)
  if (kind === undefined || !isValidRow(text)) return false
  const worth = worthOf(context, decodeRow(text), clock.wall())
  if (worth === 'expired') return false
  return table.fill < (worth === 'kept' ? 1 : fills.evictTo) || table.rows.get(key) !== undefined
}
