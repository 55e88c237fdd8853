import { compare } from '../../base/util/compare.ts'
import type { DeviceDisconnect } from './device.ts'
import {
  attributeText,
  connectionText,
  credentialsText,
  type DeviceRow,
  disconnectText,
  refusalText,
  reportText,
  type RowAttribute,
  type RowConnection,
  type RowPresence,
  type RowReport,
} from './row.ts'

const keptDisconnects = 3

/** Combines two versions of a row, field by field. The result depends neither on their order nor on repeats. */
export function mergeRows(one: DeviceRow, other: DeviceRow): DeviceRow {
  if (one.removedMs !== other.removedMs) return one.removedMs > other.removedMs ? one : other
  const presence = mergePresence(one.presence, other.presence)
  const report = mergeReports(one.report, other.report)
  return {
    removedMs: one.removedMs,
    account: one.account > other.account ? one.account : other.account,
    isEstablished: one.isEstablished || other.isEstablished,
    firstConnectMs: earlier(one.firstConnectMs, other.firstConnectMs),
    lastMessageMs: Math.max(one.lastMessageMs, other.lastMessageMs),
    firstDeniedMs: earlier(one.firstDeniedMs, other.firstDeniedMs),
    silentEventMs: Math.max(one.silentEventMs, other.silentEventMs),
    activeEventMs: Math.max(one.activeEventMs, other.activeEventMs),
    connection: later(one.connection, other.connection, ({ stampMs }) => stampMs, wholeConnectionText),
    disconnects: mergeDisconnects(one.disconnects, other.disconnects),
    refusal: later(one.refusal, other.refusal, timeOf, refusalText),
    attributes: mergeAttributes(one.attributes, other.attributes),
    ...(presence && { presence }),
    ...(report && { report }),
  }
}

export function mergePresence(one: RowPresence | undefined, other: RowPresence | undefined): RowPresence | undefined {
  if (one === undefined || other === undefined) return one ?? other
  return { aliveMs: Math.max(one.aliveMs, other.aliveMs), hasSubscribed: one.hasSubscribed || other.hasSubscribed }
}

export function mergeReports(one: RowReport | undefined, other: RowReport | undefined): RowReport | undefined {
  return later(one, other, timeOf, reportText)
}

/** Of two times, of which 0 means never. */
export function earlier(oneMs: number, otherMs: number): number {
  return Math.min(oneMs || otherMs, otherMs || oneMs)
}

function wholeConnectionText(connection: RowConnection): string {
  return `${connectionText(connection)}\0${credentialsText(connection)}`
}

function timeOf({ atMs }: { readonly atMs: number }): number {
  return atMs
}

/** The text decides between equal times. */
function later<T>(
  one: T | undefined,
  other: T | undefined,
  msOf: (item: T) => number,
  textOf: (item: T) => string,
): T | undefined {
  if (one === undefined || other === undefined) return one ?? other
  return (msOf(one) - msOf(other) || compare(textOf(one), textOf(other))) >= 0 ? one : other
}

function latestFirst(one: DeviceDisconnect, other: DeviceDisconnect): number {
  return other.atMs - one.atMs || compare(disconnectText(other), disconnectText(one))
}

export function mergeDisconnects(
  some: readonly DeviceDisconnect[],
  others: readonly DeviceDisconnect[],
): readonly DeviceDisconnect[] {
  if (some.length + others.length < 2) return some.length === 0 ? others : some
  const all = [...some, ...others].sort(latestFirst)
  return all.filter((one, at) => at === 0 || latestFirst(one, all[at - 1]!) !== 0).slice(0, keptDisconnects)
}

function mergeAttributes(some: readonly RowAttribute[], others: readonly RowAttribute[]): readonly RowAttribute[] {
  if (some.length === 0 || others.length === 0) return some.length === 0 ? others : some
  const byName = new Map<string, RowAttribute>()
  for (const one of [...some, ...others]) byName.set(one.name, later(one, byName.get(one.name), timeOf, attributeText)!)
  return sortedByName([...byName.values()])
}

export function sortedByName(attributes: RowAttribute[]): RowAttribute[] {
  return attributes.sort((one, other) => compare(one.name, other.name))
}
