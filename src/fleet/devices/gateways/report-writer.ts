import { currentRow, withAttributes } from '../attributes.ts'
import type { PendingChanges } from '../changes.ts'
import type { DeviceContext } from '../context.ts'
import { gatewayKey, nameOf } from '../keys.ts'
import { earlier } from '../merge.ts'
import type { DeviceRow, RowReport } from '../row.ts'
import { entryFor } from './device-topic.ts'
import type { Gateways } from './gateways.ts'
import type { RecentReport } from './recent-reports.ts'

/** So many devices of other users with the same id are compared with a new one. */
const maxComparedOwners = 64
const moveRemedy = 'to give the device to that user, remove it with godwit devices rm; the next report lists it again'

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
    this.#changes.write(key)
    const row = currentRow(context, key)
    const known = row.report
    const atMs = this.#timeOf(recent)
    const isNew = known === undefined && !this.#isItself(recent, row)
    recent.foreignKey = isNew ? this.#refuseForeign(recent, atMs) : undefined
    if (recent.foreignKey !== undefined) return false
    const report = this.isLatest(recent, known) ? this.#reportOf(recent, row, atMs) : known
    const next: DeviceRow = {
      ...row,
      account: reporter.account > row.account ? reporter.account : row.account,
      isEstablished: row.isEstablished || recent.hasRepeated || known !== undefined,
      firstConnectMs: earlier(row.firstConnectMs, atMs),
      lastMessageMs: Math.max(row.lastMessageMs, atMs),
      report,
    }
    const takesValues = values !== undefined && report !== known && context.table.fill < 1
    context.table.set(key, takesValues ? withAttributes(context, next, values) : next)
    return report?.gateway !== known?.gateway
  }

  /** False: the device has reported through another node since, and that gateway is connected. */
  isLatest(recent: RecentReport, known: RowReport | undefined): boolean {
    if (known === undefined || this.#timeOf(recent) >= known.atMs) return true
    const { table, runs } = this.#context
    const connection = table.gateways.rowOf(gatewayKey(recent.reporter.owner, known.gateway))?.connection
    if (connection === undefined || connection.node === runs.node) return true
    // The clock of the other node may be ahead.
    return !runs.isLive(connection) && recent.reporter.ending === undefined
  }

  #timeOf({ seenMs }: RecentReport): number {
    const { clock } = this.#context
    return Math.floor(clock.wall()) - (((clock.now() | 0) - seenMs) | 0)
  }

  /** Whether the device is a client, and so needs no gateway. */
  #isItself({ key, reporter }: RecentReport, { connection }: DeviceRow): boolean {
    if (connection === undefined) return false
    return this.#context.runs.isLive(connection) || (connection.client || nameOf(key).id) === reporter.id
  }

  #reportOf(recent: RecentReport, row: DeviceRow, atMs: number): RowReport {
    const { reporter, topic } = recent
    const known = row.report
    return {
      atMs: Math.max(atMs, (known?.atMs ?? 0) + 1),
      gateway: this.#isItself(recent, row) ? '' : this.#gateways.assign(reporter, known),
      kind: reporter.kind,
      client: reporter.id,
      topic: known && known.topic !== topic && this.#rankOf(known.topic) < this.#rankOf(topic) ? known.topic : topic,
    }
  }

  /** A device that reports for several entries keeps the settings of the first. */
  #rankOf(topic: string): number {
    const { topics } = this.#context.settings
    const entry = entryFor(topics, topic)
    return entry ? topics.indexOf(entry) : Infinity
  }

  /** If a device of another user has the same name at the same place, the report becomes its last refusal. @returns its key */
  #refuseForeign({ key, reporter, entry, topic }: RecentReport, atMs: number): string | undefined {
    const { table, settings } = this.#context
    const { id, user, tenant } = nameOf(key)
    let left = maxComparedOwners
    for (const other of table.index.keysWithId(id)) {
      if (other === key || table.rows.get(other) === undefined) continue
      const name = nameOf(other)
      if (name.tenant !== tenant || name.id !== id) continue
      if (left-- === 0) break
      const row = currentRow(this.#context, other)
      const owned = row.report?.topic
      if (owned === undefined || entryFor(settings.topics, owned)?.placeOf(owned) !== entry.placeOf(topic)) continue
      const who = user === undefined ? 'a client without a user' : `the user ${user}`
      const reason = `${who} has published under its name, which does not count as a report`
      const laterMs = Math.max(atMs, (row.refusal?.atMs ?? 0) + 1)
      const refusal = { atMs: laterMs, remote: reporter.remote, reason, remedy: moveRemedy, isOwn: false }
      table.set(other, { ...row, refusal })
      return other
    }
    return undefined
  }
}
