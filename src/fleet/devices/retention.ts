import type { DeviceContext } from './context.ts'
import { entryFor } from './gateways/device-topic.ts'
import { settingsFor, silenceOf } from './groups.ts'
import { kindOf, nameOf, userDeviceKey } from './keys.ts'
import { decodeRecord, isValidRecord, type NamelessRecord } from './nameless-record.ts'
import { decodeValidRow, type DeviceRow, isByTopic, isTombstone, lastContactMs } from './row.ts'
import { isValidRun } from './runs.ts'

// Which rows the list keeps. Each node forgets rows by these rules, and does not take such rows from the others.

const dayMs = 86_400_000
export const tombstoneMs = 7 * dayMs
/** A nameless connection that has ended, or a gateway without devices, stays until each node has scanned it. */
const namelessMs = 2 * 60_000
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

export function worthOf(context: DeviceContext, key: string, row: DeviceRow, nowMs: number): Worth {
  const { runs, table } = context
  const { connection, report } = row
  const kind = kindOf(key)
  if (kind === 'gateway' && table.gateways.devicesOf(key) > 0) return 'kept'
  if ((kind === 'nameless' || kind === 'gateway') && !(connection && runs.isLive(connection)))
    return nowMs > runs.after(Math.max(lastContactMs(row), row.removedMs), namelessMs) ? 'expired' : 'seen-once'
  if (isTombstone(row)) return nowMs - row.removedMs > tombstoneMs ? 'expired' : 'seen-once'
  if (connection ? runs.isLive(connection) : row.isEstablished && !report) return 'kept'
  if (row.isEstablished && nowMs - row.lastMessageMs < abandonedMs) return 'kept'
  if (connection?.isTool && !row.isEstablished) return 'expired'
  const isAbsent = nowMs > absenceEndOf(context, row, nowMs)
  if (row.isEstablished) return isAbsent ? 'abandoned' : 'kept'
  if (!isAbsent) return 'seen-once'
  return connection && row.account !== '' ? 'last-of-user' : 'expired'
}

/** The row of a device or a user does not expire before this time. */
export function expiryOf(context: DeviceContext, row: DeviceRow, nowMs: number): number {
  if (isTombstone(row)) return row.removedMs + tombstoneMs
  if (row.isEstablished || (row.connection && context.runs.isLive(row.connection))) return Infinity
  if (row.connection?.isTool) return 0
  // This bound needs no more of the row, and holds for most new devices.
  if (row.lastMessageMs + dayMs > nowMs) return row.lastMessageMs + dayMs
  return absenceEndOf(context, row, nowMs)
}

/** Until when a device may be absent without losing worth. A time in the future may be too early. */
function absenceEndOf({ runs, settings }: DeviceContext, row: DeviceRow, nowMs: number): number {
  const { connection, refusal, report } = row
  const contactMs = Math.max(lastContactMs(row), refusal?.atMs ?? 0)
  const entry = report && entryFor(settings.topics, report.topic)
  // A device that sleeps between its reports must still be there at the second one.
  const waitMs = Math.max(dayMs, 2 * silenceOf(settings, connection?.groups ?? entry?.groups ?? [], entry))
  const limitMs = row.isEstablished ? Math.max(abandonedMs, waitMs) : waitMs
  return contactMs + limitMs > nowMs ? contactMs + limitMs : runs.after(contactMs, limitMs)
}

/** Whether a device by topic gives way to the new names of its own user, whose share is nearly used up. */
export function exceedsShare({ table }: DeviceContext, key: string, row: DeviceRow, worth: Worth): boolean {
  return worth !== 'kept' && isByTopic(row) && table.shareFillOf(nameOf(key)) > fills.evictFrom
}

/** How long it counts that nameless clients were there. Their absence raises an alarm for what exceeds `silentAfterMs`. */
export function namelessMemoryMs(silentAfterMs: number): number {
  return silentAfterMs + Math.max(dayMs, silentAfterMs)
}

/** A record stays as long as the row of its user, because a device may sleep for any time. */
export function keepsRecord(context: DeviceContext, key: string, { mostMs, subscribedMs }: NamelessRecord): boolean {
  const { table, runs, settings, clock } = context
  if (table.get(userDeviceKey(nameOf(key)))?.connection?.client) return true
  const { silentAfterMs } = settingsFor(settings, [...settings.groups.keys()])
  const memoryMs = namelessMemoryMs(Math.max(silentAfterMs, settings.silentAfterMs))
  return clock.wall() < runs.after(Math.max(mostMs, subscribedMs), memoryMs)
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
  if (kind === 'nameless-user') return isValidRecord(text) && keepsRecord(context, key, decodeRecord(text))
  const row = kind && decodeValidRow(text)
  if (row === undefined) return false
  const worth = worthOf(context, key, row, clock.wall())
  if (worth === 'expired' || (exceedsShare(context, key, row, worth) && table.rows.get(key) === undefined)) return false
  return table.fill < (worth === 'kept' ? 1 : fills.evictTo) || table.rows.get(key) !== undefined
}
