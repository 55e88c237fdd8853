import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import type { PendingChanges } from './changes.ts'
import type { DeviceConnections } from './connections.ts'
import { type DeviceContext, hasEnded } from './context.ts'
import type { Device, DeviceDescription, DeviceName } from './device.ts'
import { entryFor } from './gateways/device-topic.ts'
import type { TopicReports } from './gateways/topic-reports.ts'
import { settingsFor, silenceOf } from './groups.ts'
import { deviceKey, gatewayKey, kindOf, nameOf, namelessKey, userDeviceKey, userKey } from './keys.ts'
import { attributesIn, gatewayIn, LazyRow } from './lazy-row.ts'
import { type ReadingSource, valueIn } from './readings.ts'
import { isByTopic, isTombstone } from './row.ts'
import type { AuthenticationMethod } from './states.ts'
import type { DeviceView } from './view.ts'

/** So many clients with the user name of a device are asked whether they are that device. */
const maxComparedClients = 32
const emptyRow = new LazyRow('')

interface LiveParts {
  readonly context: DeviceContext
  readonly changes: PendingChanges
  readonly connections: DeviceConnections
  readonly reports: TopicReports
  readonly view: DeviceView
}

/** A device with what this node knows beyond its row. It is valid for one turn of the event loop. */
export class LiveDevice implements DeviceDescription {
  readonly id: string
  readonly user: string | undefined
  readonly tenant: string | undefined
  readonly isBehindGateway: boolean
  readonly #parts: LiveParts
  readonly #row: LazyRow
  readonly #sources: readonly ReadingSource[]

  /** @param clients its connections on this node, the newest first, or that of its gateway */
  constructor(
    parts: LiveParts,
    readonly key: string,
    { id, user, tenant }: DeviceName,
    row: LazyRow,
    readonly clients: readonly MqttClient[],
  ) {
    this.id = id
    this.user = user
    this.tenant = tenant
    this.isBehindGateway = isByTopic(row)
    this.#parts = parts
    this.#row = row
    const own = this.isBehindGateway ? [] : clients.map((client) => parts.connections.sourceOf(client)!)
    const recent = parts.reports.sourceOf(key)
    this.#sources = recent ? [recent, ...own] : own
  }

  /** As `DeviceView` derives them. */
  get groups(): readonly string[] {
    const { settings, users, identities } = this.#parts.context
    const { report, connection } = this.#row
    const ofEntry = (report && entryFor(settings.topics, report.topic))?.groups ?? []
    if (this.isBehindGateway) return ofEntry
    const listed = this.user === undefined ? undefined : users.get(this.user)
    const identity = this.clients[0] && identities.get(this.clients[0])?.identity
    const ofUser = listed !== undefined && listed.tenant === this.tenant ? listed : (identity ?? connection)
    return [...(ofUser?.groups ?? []), ...ofEntry]
  }

  get silentAfterMs(): number {
    const { settings } = this.#parts.context
    const { report } = this.#row
    const entry = report && entryFor(settings.topics, report.topic)
    return silenceOf(settings, this.groups, entry)
  }

  /** Only an MQTT client can take a message for the devices behind it. */
  get hasUnsupportedGateway(): boolean {
    return this.isBehindGateway && this.#row.report!.kind !== 'mqtt'
  }

  get sharesGateway(): boolean {
    const { gateways } = this.#parts.context.table
    return this.isBehindGateway && gateways.devicesOf(gatewayKey(this, this.#row.report!.gateway)) > 1
  }

  /** The Unix time of its last sign of life. The packets of a gateway are none. */
  get heardMs(): number {
    const { context, reports } = this.#parts
    const times = [this.#row.lastMessageMs, reports.lastReportMs(this.key)]
    if (!this.isBehindGateway)
      for (const { lastSeenMs } of this.clients) times.push(context.clock.wall() - (context.clock.now() - lastSeenMs))
    return Math.max(...times)
  }

  /** The Unix time at which its last connection began. Undefined: it is behind a gateway, or has never connected. */
  get connectedMs(): number | undefined {
    if (this.isBehindGateway) return undefined
    const [newest] = this.clients
    return newest ? this.#parts.connections.startOf(newest) : this.#row.connection?.atMs
  }

  /** The Unix time at which it may last have woken up. Behind a gateway, each report may be a wake-up. */
  get wokeMs(): number {
    return this.connectedMs ?? this.heardMs
  }

  /** Makes its next report through a gateway known, even if that has no new value. */
  awaitReport(): void {
    if (this.isBehindGateway) this.#parts.reports.announceNext(this.key)
  }

  reported(name: string): string | undefined {
    for (const { values } of this.#sources) if (values?.has(name)) return values.get(name)
    return this.#parts.changes.get(this.key)?.attributes?.get(name) ?? this.#row.attribute(name)
  }

  /** Whether the value is from the present connection, or from a recent report through a gateway. */
  hasJustReported(name: string): boolean {
    return this.#sources.some(({ lastReadings }) => valueIn(lastReadings, name) !== undefined)
  }

  /** Makes the next report of these attributes count as a new one, even if it repeats their values. */
  forgetReadings(names: readonly string[]): void {
    for (const source of this.#sources)
      source.lastReadings = source.lastReadings?.filter(([name]) => !names.includes(name))
  }

  attribute(name: string): string | undefined {
    const { table, settings } = this.#parts.context
    const own = this.reported(name)
    if (own !== undefined || this.user === undefined) return own
    const inRow = (key: string): string | undefined => {
      const row = new LazyRow(table.rows.get(key) ?? '')
      return hasEnded(this.#parts.context, this.user, row.account) ? undefined : row.attribute(name)
    }
    // Only the row of a nameless connection has `presence`.
    const isShared = this.#row.presence !== undefined && !settings.attributes.some((one) => one.name === name)
    return (
      (isShared ? inRow(userDeviceKey(this)) : undefined) ??
      (table.hasUserRows ? inRow(userKey(this.user, this.tenant)) : undefined)
    )
  }

  /** Writes its reported values now, so that the node of its next connection has them. */
  write(): void {
    const { connections, changes, reports } = this.#parts
    if (!this.isBehindGateway) for (const _ of connections.sweep('values', this.clients));
    changes.write(this.key)
    reports.write(this.key)
  }
}

/** Finds single devices for work that cannot wait until their rows are written. */
export class LiveDevices {
  readonly #parts: LiveParts

  constructor(parts: LiveParts) {
    this.#parts = parts
  }

  lastAuthenticationOf(device: DeviceName): AuthenticationMethod | undefined {
    return this.#parts.changes.lastConnection(deviceKey(device))?.authentication
  }

  /** Undefined: the registry has no such device. @param hint a client that may be the device */
  find(key: string, hint?: MqttClient): LiveDevice | undefined {
    const { context, changes, reports } = this.#parts
    const name = nameOf(key)
    let row = this.#rowOf(key, name)
    // The first write decides whether the name belongs to this user, and who its gateway is.
    if (row.report === undefined && reports.sourceOf(key) !== undefined && !context.store.full) {
      reports.write(key)
      row = this.#rowOf(key, name)
    }
    if (isByTopic(row)) {
      const entry = entryFor(context.settings.topics, row.report!.topic)
      if (entry === undefined || !settingsFor(context.settings, entry.groups).isListed) return undefined
      const gateway = reports.gatewayOf(name)
      return new LiveDevice(this.#parts, key, name, row, gateway?.state === 'connected' ? [gateway] : [])
    }
    const clients = this.#clientsOf(key, hint)
    const isKnown = clients.length > 0 || !isTombstone(row) || changes.get(key) !== undefined
    return isKnown ? new LiveDevice(this.#parts, key, name, row, clients) : undefined
  }

  /** The device as its row shows it. */
  listed(key: string): Device | undefined {
    const { context, view } = this.#parts
    const name = nameOf(key)
    const user = name.user === undefined ? undefined : context.users.get(name.user)
    const device = view.deviceOfRow(name, this.#rowOf(key, name), user, context.clock.wall())
    return device === 'refused-user' ? undefined : device
  }

  /** Whether the registry knows a client as the gateway of other devices. */
  isGateway({ session, topicPrefix, clientId }: MqttClient): boolean {
    const { settings, table } = this.#parts.context
    if (settings.topics.length === 0) return false
    const owner = { user: session!.username || undefined, tenant: topicPrefix?.tenant }
    return [...table.gateways.keysOf(owner, clientId)].length > 0
  }

  /** Calls a listener when a device is new, has another gateway, or it or a user has another value for a watched attribute. */
  onChange(listener: { device(key: string): void; user(name: string): void }): void {
    const { table, readings } = this.#parts.context
    table.rows.onChange(({ key, before, row }) => {
      if (readings.watched.size === 0) return
      const kind = kindOf(key)
      if (kind !== 'device' && kind !== 'nameless' && kind !== 'user') return
      const isSame =
        before !== undefined && row !== undefined && gatewayIn(before) === gatewayIn(row) && this.#agree(before, row)
      if (isSame) return
      if (kind === 'user') listener.user(nameOf(key).id)
      else listener.device(kind === 'device' ? key : deviceKey(nameOf(key)))
    })
  }

  #agree(before: string, after: string): boolean {
    if (attributesIn(before) === attributesIn(after)) return true
    const [one, other] = [new LazyRow(before), new LazyRow(after)]
    return this.#parts.context.readings.watched.values().every((name) => one.attribute(name) === other.attribute(name))
  }

  #rowOf(key: string, name: DeviceName): LazyRow {
    const { context } = this.#parts
    const text = context.table.rows.get(key) ?? context.table.rows.get(namelessKey(name))
    const row = text === undefined ? emptyRow : new LazyRow(text)
    return hasEnded(context, name.user, row.account) ? emptyRow : row
  }

  #clientsOf(key: string, hint: MqttClient | undefined): MqttClient[] {
    const { connections } = this.#parts
    const clients = hint && connections.deviceKeyOf(hint) === key ? [hint] : []
    let left = maxComparedClients
    for (const client of connections.withKey(key)) {
      if (left-- === 0) break
      if (client !== hint && connections.deviceKeyOf(client) === key) clients.push(client)
    }
    return clients.length < 2 ? clients : clients.sort((one, other) => other.connectNumber - one.connectNumber)
  }
}
