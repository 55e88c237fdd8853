import type { Message } from '../../../base/message/message.ts'
import { readText } from '../../../base/message/text.ts'
import type { Steps } from '../../../base/util/steps.ts'
import type { MqttClient } from '../../../clients/connections/mqtt-client.ts'
import { withAttributes } from '../attributes.ts'
import type { PendingChanges } from '../changes.ts'
import type { Urgency } from '../connections.ts'
import { type DeviceContext, hasEnded } from '../context.ts'
import type { DeviceName, DeviceOwner } from '../device.ts'
import { deviceKey, gatewayKey, maxNameChars, nameOf } from '../keys.ts'
import { LazyRow } from '../lazy-row.ts'
import type { ReadingSource, ReportedValues } from '../readings.ts'
import { readValues } from '../reported-values.ts'
import { emptyRow, isTombstone, rowText } from '../row.ts'
import { type DeviceTopic, maxDeviceTopics } from './device-topic.ts'
import type { Gateways } from './gateways.ts'
import { type EarlierReport, RecentReport, RecentReports } from './recent-reports.ts'
import { ReportWriter } from './report-writer.ts'
import type { Reporter, ReportSource } from './reporter.ts'
import { maxSources } from './sources.ts'

const maxTopicBytes = 1024
/** About what a row takes besides its key and its topic. */
const rowBytes = 250
/** A client that has been connected for this long does not sleep between its reports. */
const staysAfterMs = 60_000

/**
 * Notes the messages that match `devices.topics`. A message only sets a time in memory. The row of a device is written soon after its
 * first report, and then once in a period. A device without a report for a whole period causes no more work.
 */
export class TopicReports {
  /** They are called when a client may have become the gateway of a device, and after `announceNext`. */
  readonly listeners: ((name: DeviceName, client: MqttClient) => void)[] = []
  /** The last user whose share had no room for a new name. */
  crowded: DeviceOwner | undefined = undefined
  readonly #context: DeviceContext
  readonly #gateways: Gateways
  readonly #writer: ReportWriter
  readonly #recent = new RecentReports()
  /** The reports that do not wait for the end of the period, the oldest first. */
  readonly #urgent = new Set<RecentReport>()

  constructor(context: DeviceContext, changes: PendingChanges, gateways: Gateways) {
    this.#context = context
    this.#gateways = gateways
    this.#writer = new ReportWriter(context, changes, gateways)
    // A report from before a removal must not give the device back to its old user.
    context.table.rows.onChange(({ key, row, cause }) => {
      if (cause === 'own' || !this.#recent.byKey.has(key)) return
      if (row === undefined ? !this.#recent.byKey.get(key)!.isDirty : isTombstone(new LazyRow(row))) this.discard(key)
    })
  }

  get size(): number {
    return this.#recent.byKey.size
  }

  get urgent(): number {
    return this.#urgent.size
  }

  /** @returns whether the topic names a device */
  published(source: ReportSource, message: Message): boolean {
    const { topics } = this.#context.settings
    const { topic } = message
    if (topic.withoutDevice === topics) return false
    for (let at = 0; at < topics.length; at++) {
      if (!topics[at]!.find(topic.wire)) continue
      this.#note(source, message, topics[at]!, at)
      return true
    }
    topic.withoutDevice = topics
    return false
  }

  /** The MQTT client of this node that speaks for a device by topic. It always has the user and the tenant of the device. */
  gatewayOf(name: DeviceName): MqttClient | undefined {
    const key = deviceKey(name)
    const known = new LazyRow(this.#context.table.rows.get(key) ?? '').report
    if (!known?.gateway || known.kind === 'bridge') return undefined
    const gateway = gatewayKey(name, known.gateway)
    const recent = this.#recent.byKey.get(key)
    const isNewer = recent?.isDirty && this.#writer.isLatest(this.#recent.settle(recent), known)
    if (isNewer && !this.#gateways.keepsDevice(gateway, name.id, recent.reporter)) return recent.reporter.client
    return this.#gateways.clientOf(gateway)
  }

  sourceOf(key: string): ReadingSource | undefined {
    return this.#recent.byKey.get(key)
  }

  /** The Unix time of a recent report; 0: there was none. */
  lastReportMs(key: string): number {
    const recent = this.#recent.byKey.get(key)
    return recent ? this.#writer.timeOf(this.#recent.settle(recent)) : 0
  }

  /** Calls the `listeners` at the next report of a device. Without a recent one, they are called anyway. */
  announceNext(key: string): void {
    const recent = this.#recent.byKey.get(key)
    if (recent) this.#recent.settle(recent).isAwaited = true
  }

  /** Writes the first reports of devices, and those through another connection, one in each step. */
  *writeUrgent(): Steps<void> {
    let left = this.#urgent.size
    for (const recent of this.#urgent) {
      if (left-- === 0 || this.#context.store.full) return
      this.#write(recent)
      yield
    }
  }

  /** Looks at one device in each step. `due` ends a period. */
  *sweep(urgency: Urgency): Steps<void> {
    if (urgency === 'values' && this.#context.settings.attributes.length === 0) return
    let left = this.size
    for (const recent of this.#recent.byKey.values()) {
      if (left-- === 0 || this.#context.store.full) return
      if (urgency === 'due') recent.hasMoved = false
      if (urgency === 'values' ? this.#hasNewValues(recent) : recent.isDirty) this.#write(recent)
      else if (urgency === 'due') this.discard(recent.key)
      yield
    }
  }

  write(key: string): void {
    const recent = this.#recent.byKey.get(key)
    if (recent?.isDirty) this.#write(recent)
  }

  discard(key: string): void {
    const recent = this.#recent.byKey.get(key)
    if (recent === undefined) return
    this.#recent.delete(recent)
    this.#urgent.delete(recent)
    this.#release(recent)
  }

  #note(source: ReportSource, message: Message, entry: DeviceTopic, rank: number): void {
    const reporter = this.#gateways.reporterOf(source)
    const { wire } = message.topic
    const { attributes } = this.#context.settings
    if (wire.length > maxTopicBytes || (message.retain && reporter.isStale(message))) return
    const seenMs = (reporter.reportedMs = source.lastSeenMs) | 0
    const tag = (Math.imul(reporter.number, maxDeviceTopics) + rank) | 0 || 1
    this.#recent.seek(reporter.seed, wire, entry.nameStart, entry.nameEnd)
    const values = attributes.length > 0 ? readValues(attributes, message) : undefined
    if (values === undefined && this.#recent.touch(tag, seenMs)) return
    const known = this.#recent.found(reporter)
    const recent = known ?? this.#add(reporter, message, entry)
    // The message of a client must not replace a report of a bridge that is not written yet.
    if (recent === undefined || (recent.isDirty && recent.reporter.kind === 'bridge' && reporter.kind !== 'bridge'))
      return
    const isRepeat = known?.reporter === reporter
    if (known !== undefined && !isRepeat) this.#keepEarlier(known, message, entry)
    this.#recent.mark(recent, isRepeat && recent.foreignKey === undefined ? tag : 0, seenMs)
    recent.isDirty = true
    recent.hasRepeated = known !== undefined
    if (recent.entry !== entry) this.#compareEntries(recent, message, entry)
    if (values) for (const [name, value] of values) (recent.values ??= new Map()).set(name, value)
    if (values) this.#compareReadings(recent, values, known === undefined)
    if (recent.foreignKey !== undefined) this.#checkOwner(recent, recent.foreignKey)
    if (known === undefined) this.#announce(recent)
    else if (!isRepeat) this.#move(recent, reporter)
    else if (!reporter.hasRepeated) {
      // From now on the client can take devices from a connected gateway.
      reporter.hasRepeated = true
      if (reporter.held.size === 0) this.#urgent.add(recent)
      this.#announce(recent)
    } else if (recent.isAwaited) this.#announce(recent)
    recent.isAwaited = false
  }

  /** Another connection has reported. The device may be another one with the same name, so the last report must not get lost. */
  #keepEarlier(recent: RecentReport, message: Message, entry: DeviceTopic): void {
    const { reporter, topic, seenMs, isDirty } = this.#recent.settle(recent)
    if (recent.entry === entry && topic !== message.topic.shown) recent.topic = rowText(message.topic.shown)
    if (!isDirty) return
    const earlier = (recent.earlier ??= new Map<Reporter, EarlierReport>())
    const hasReturned = earlier.delete(reporter)
    if (earlier.size < maxSources) earlier.set(reporter, { topic, seenMs, hasReturned })
  }

  #compareReadings(recent: RecentReport, values: ReportedValues, isFirst: boolean): void {
    const { readings, clock } = this.#context
    if (!readings.note(recent, values)) return
    const isRoutine = isFirst && clock.wall() - recent.reporter.atMs > staysAfterMs
    readings.listener?.ofTopic(recent.key, isRoutine ? values : undefined)
  }

  #add(reporter: Reporter, { topic }: Message, entry: DeviceTopic): RecentReport | undefined {
    const { table } = this.#context
    const { owner } = reporter
    const id = readText(topic.wire, entry.nameStart, entry.nameEnd)
    // A key would change such a name, and a command would then have the wrong topic.
    if (id.length > maxNameChars || rowText(id) !== id) return undefined
    const key = deviceKey({ id, user: owner.user, tenant: owner.tenant })
    const isNew = table.rows.get(key) === undefined
    if (isNew && table.shareFillOf(owner) >= 1) return void (this.crowded = owner)
    const recent = new RecentReport(key, reporter, entry, rowText(topic.shown))
    if (isNew) table.gateways.reserve(owner, (recent.reservedBytes = rowBytes + key.length + topic.wire.length))
    this.#recent.add(recent)
    this.#urgent.add(recent)
    return recent
  }

  /** After the removal of the other user's device, the next report takes the name. */
  #checkOwner(recent: RecentReport, foreignKey: string): void {
    if (new LazyRow(this.#context.table.rows.get(foreignKey) ?? '').report === undefined) this.#urgent.add(recent)
  }

  #compareEntries(recent: RecentReport, { topic }: Message, entry: DeviceTopic): void {
    const { topics } = this.#context.settings
    const rank = topics.indexOf(recent.entry)
    if (rank >= 0 && rank < topics.indexOf(entry)) return
    recent.entry = entry
    recent.topic = rowText(topic.shown)
    this.#urgent.add(recent)
  }

  /** Gateways that share their devices, as the instances of a network server do, cause one further write in a period. */
  #move(recent: RecentReport, reporter: Reporter): void {
    if (!recent.hasMoved || recent.reporter.ending) this.#urgent.add(recent)
    recent.hasMoved ||= recent.reporter.ending === undefined
    recent.reporter = reporter
    this.#announce(recent)
  }

  #announce({ key, reporter: { client } }: RecentReport): void {
    if (client) for (const listener of this.listeners) listener(nameOf(key), client)
  }

  #hasNewValues({ key, values }: RecentReport): boolean {
    if (values === undefined) return false
    const row = this.#context.table.get(key) ?? emptyRow
    return withAttributes(this.#context, row, values) !== row
  }

  #write(recent: RecentReport): void {
    const { owner, account } = recent.reporter
    if (hasEnded(this.#context, owner.user, account)) return this.discard(recent.key)
    this.#urgent.delete(recent)
    const hasMoved = this.#writer.write(this.#recent.settle(recent))
    recent.isDirty = false
    recent.values = recent.earlier = undefined
    if (recent.foreignKey === undefined) this.#release(recent)
    if (hasMoved) this.#announce(recent)
  }

  #release(recent: RecentReport): void {
    if (recent.reservedBytes > 0) this.#context.table.gateways.reserve(recent.reporter.owner, -recent.reservedBytes)
    recent.reservedBytes = 0
  }
}
