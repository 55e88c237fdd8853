import { currentRow, withAttributes } from '../attributes.ts'
import type { PendingChanges } from '../changes.ts'
import type { DeviceContext } from '../context.ts'
import { silenceOf } from '../groups.ts'
import { gatewayKey, nameOf } from '../keys.ts'
import { earlier } from '../merge.ts'
import { type DeviceRow, isByTopic, type RowReport } from '../row.ts'
import { entryFor } from './device-topic.ts'
import type { Gateways } from './gateways.ts'
import type { RecentReport } from './recent-reports.ts'
import type { Reporter } from './reporter.ts'
import { hasSources, sourceChanges } from './sources.ts'

/** So many devices of other users with the same id are compared with a new one. */
const maxComparedOwners = 64
const moveRemedy =
  'to assign the device to that user, remove it with godwit devices rm; the next report registers it again'

/** Writes reports into the rows of their devices. */
export class ReportWriter {
  readonly #context: DeviceContext
  readonly #changes: PendingChanges
  readonly #gateways: Gateways

  constructor(context: DeviceContext, changes: PendingChanges, gateways: Gateways) {
    this.#context = context
    this.#changes = changes
    this.#gateways = gateways
  }

  /** @returns whether the device has got another gateway */
  write(recent: RecentReport): boolean {
    const context = this.#context
    const { key, reporter, values } = recent
    this.#changes.write(key, 'wakes')
    const row = currentRow(context, key)
    const known = row.report
    const atMs = this.timeOf(recent)
    // Bridges and anonymous clients both have no user, so the key does not keep their devices apart.
    const isOfBridge = known?.kind === 'bridge' && isByTopic(row)
    const isItself = !isOfBridge && this.#isItself(recent, row)
    if (isOfBridge) recent.foreignKey = reporter.kind === 'bridge' ? undefined : key
    else recent.foreignKey = known || isItself ? undefined : this.#foreignKeyOf(recent)
    if (recent.foreignKey !== undefined) {
      this.#refuse(recent.foreignKey, reporter, atMs)
      return false
    }
    reporter.hasRepeated ||= known?.client === reporter.id
    const report = this.isLatest(recent, known) ? this.#reportOf(recent, known, isItself, atMs) : known
    const next: DeviceRow = {
      ...row,
      account: reporter.account > row.account ? reporter.account : row.account,
      isEstablished: row.isEstablished || recent.hasRepeated || known !== undefined,
      firstConnectMs: earlier(row.firstConnectMs, atMs),
      lastMessageMs: Math.max(row.lastMessageMs, atMs),
      report,
    }
    const takesValues = values !== undefined && report !== known && context.table.fill < 1
    const changes = this.#sourceChanges(recent, row)
    if (takesValues) for (const [name, value] of values) changes.set(name, value)
    this.#changes.writeReport(key, row, changes.size > 0 ? withAttributes(context, next, changes) : next)
    return report?.gateway !== known?.gateway
  }

  /** False: the device has reported through another node since, and that gateway is connected. */
  isLatest(recent: RecentReport, known: RowReport | undefined): boolean {
    if (known === undefined || this.timeOf(recent) >= known.atMs) return true
    const { table, runs } = this.#context
    const connection = table.gateways.rowOf(gatewayKey(recent.reporter.owner, known.gateway))?.connection
    if (connection === undefined || connection.node === runs.node) return true
    // The clock of the other node may be ahead.
    return !runs.isLive(connection) && recent.reporter.ending === undefined
  }

  timeOf({ seenMs }: Pick<RecentReport, 'seenMs'>): number {
    const { clock } = this.#context
    return Math.floor(clock.wall()) - (((clock.now() | 0) - seenMs) | 0)
  }

  #sourceChanges(recent: RecentReport, row: DeviceRow): Map<string, string | undefined> {
    const { reporter, topic, seenMs, earlier, entry } = recent
    const known = row.report
    if (earlier === undefined && (known?.client ?? reporter.id) === reporter.id && !hasSources(row)) return new Map()
    const { settings } = this.#context
    const placeOf = (topic: string): string => (entryFor(settings.topics, topic) ?? entry).placeOf(topic)
    const last = { topic, seenMs, hasReturned: earlier?.has(reporter) === true }
    const reports = [...(earlier ?? []), [reporter, last] as const].map(([{ id, isBridge }, one]) => ({
      client: id,
      place: placeOf(one.topic),
      atMs: this.timeOf(one),
      isBridge,
      hasReturned: one.hasReturned,
    }))
    const previous = known && { client: known.client, place: placeOf(known.topic), atMs: known.atMs }
    return sourceChanges(this.#context, row, previous, reports, silenceOf(settings, entry.groups, entry))
  }

  /** Whether the device is a client, and so needs no gateway. */
  #isItself({ key, reporter }: RecentReport, { connection }: DeviceRow): boolean {
    if (connection === undefined) return false
    return this.#context.runs.isLive(connection) || (connection.client || nameOf(key).id) === reporter.id
  }

  #reportOf(recent: RecentReport, known: RowReport | undefined, isItself: boolean, atMs: number): RowReport {
    const { key, reporter, topic } = recent
    const gateway = isItself ? '' : this.#gateways.assign(nameOf(key).id, reporter, known)
    return {
      atMs: Math.max(atMs, (known?.atMs ?? 0) + 1),
      gateway,
      kind: isItself || reporter.held.has(gatewayKey(reporter.owner, gateway)) ? reporter.kind : known!.kind,
      client: reporter.id,
      topic: known && known.topic !== topic && this.#rankOf(known.topic) < this.#rankOf(topic) ? known.topic : topic,
    }
  }

  /** A device that reports for several entries keeps the settings of the first. */
  #rankOf(topic: string): number {
    const rank = this.#context.settings.topics.findIndex((entry) => entry.matches(topic))
    return rank < 0 ? Infinity : rank
  }

  /** The key of a device of another user that has the same name at the same place. */
  #foreignKeyOf({ key, entry, topic }: RecentReport): string | undefined {
    const { table, settings } = this.#context
    const { id, tenant } = nameOf(key)
    let left = maxComparedOwners
    for (const other of table.index.keysWithId(id)) {
      if (other === key || table.rows.get(other) === undefined) continue
      const name = nameOf(other)
      if (name.tenant !== tenant || name.id !== id) continue
      if (left-- === 0) break
      const owned = currentRow(this.#context, other).report?.topic
      if (owned !== undefined && entryFor(settings.topics, owned)?.placeOf(owned) === entry.placeOf(topic)) return other
    }
    return undefined
  }

  /** The report becomes the last refusal of the device. */
  #refuse(key: string, { owner: { user }, remote }: Reporter, atMs: number): void {
    const row = currentRow(this.#context, key)
    const who = user === undefined ? 'a client without a user' : `the user ${user}`
    const reason = `${who} has published under its name, which does not count as a report`
    const laterMs = Math.max(atMs, (row.refusal?.atMs ?? 0) + 1)
    const refusal = { atMs: laterMs, remote, reason, remedy: moveRemedy, isOwn: false }
    this.#context.table.set(key, { ...row, refusal })
  }
}
