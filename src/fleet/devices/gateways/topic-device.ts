import type { DeviceDisconnect, DeviceGateway, DeviceName, DeviceRefusal, TimedDevice } from '../device.ts'
import { valuesOf } from '../attributes.ts'
import type { DeviceContext } from '../context.ts'
import { silenceOf } from '../groups.ts'
import { gatewayKey } from '../keys.ts'
import type { LazyRow } from '../lazy-row.ts'
import { type DeviceFacts, lastDisconnectOf, lastRefusalOf, silenceDue } from '../listed-device.ts'
import { type DeviceRow, emptyRow, type RowReport } from '../row.ts'
import type { DeviceState } from '../states.ts'
import { type DeviceTopic, entryFor } from './device-topic.ts'

/** A device that is known by its topic. It has the connection of its gateway, but not the groups of that user. */
export class TopicDevice implements TimedDevice {
  readonly id: string
  readonly user: string | undefined
  readonly tenant: string | undefined
  readonly naming = 'topic'
  readonly state: DeviceState
  readonly groups: readonly string[]
  readonly client: string
  readonly lastMessageMs: number
  readonly silenceDueMs: number
  readonly silentSinceMs: number | undefined
  /** The configuration says that it is a device, so one report is enough. */
  readonly isEstablished = true
  readonly mayHaveAnyId = false
  readonly hasNameOfUser = false
  readonly hasOtherIds = false
  readonly oldPasswordUntil = undefined
  readonly #context: DeviceContext
  readonly #facts: DeviceFacts
  readonly #row: LazyRow
  readonly #report: RowReport
  #gatewayRow: DeviceRow | undefined = undefined

  constructor(
    context: DeviceContext,
    facts: DeviceFacts,
    name: DeviceName,
    row: LazyRow,
    entry: DeviceTopic,
    nowMs: number,
  ) {
    const { runs, settings } = (this.#context = context)
    this.#facts = facts
    this.#row = row
    this.#report = row.report!
    this.id = name.id
    this.user = name.user
    this.tenant = name.tenant
    this.groups = entry.groups
    this.client = this.#report.client
    this.lastMessageMs = row.lastMessageMs
    this.silenceDueMs = silenceDue(runs, row.lastMessageMs, silenceOf(settings, entry.groups, entry), nowMs)
    this.silentSinceMs = this.silenceDueMs > nowMs ? undefined : this.silenceDueMs
    this.state = this.silentSinceMs === undefined ? 'active' : 'silent'
  }

  get isConnected(): boolean {
    const { connection } = this.#gateway
    return connection !== undefined && this.#context.runs.isLive(connection)
  }

  get gateway(): DeviceGateway {
    const client = this.#gateway.connection?.client ?? this.client
    const devices = this.#context.table.gateways.devicesOf(gatewayKey(this, this.#report.gateway))
    return { client, isConnected: this.isConnected, kind: this.#report.kind, devices }
  }

  get topics(): readonly string[] {
    const { topics } = this.#context.settings
    const { topic } = this.#report
    const own = entryFor(topics, topic)
    const sorted = topics.toSorted((one, other) => Number(other === own) - Number(one === own))
    return sorted.map((entry) => entry.filterFor(this.id, topic))
  }

  get node(): string | undefined {
    return this.#gateway.connection?.node || undefined
  }

  get remote(): string | undefined {
    return this.#gateway.connection?.remote || undefined
  }

  get firstConnectMs(): number {
    return this.#row.firstConnectMs
  }

  get lastConnectMs(): number | undefined {
    return this.#gateway.connection?.atMs
  }

  get lastDisconnect(): DeviceDisconnect | undefined {
    return lastDisconnectOf(this.#context.runs, this.#gateway, this.isConnected)
  }

  get lastRefusal(): DeviceRefusal | undefined {
    return lastRefusalOf(this.#row)
  }

  get attributes(): ReadonlyMap<string, string> {
    return valuesOf(this.#row, this.#facts.inheritedAttributes(this, this.naming))
  }

  attribute(name: string): string | undefined {
    return this.#row.attribute(name) ?? this.#facts.inheritedAttributes(this, this.naming)?.get(name)
  }

  /** The scan in the background needs it only for silent devices. */
  get #gateway(): DeviceRow {
    return (this.#gatewayRow ??= this.#context.table.gateways.rowOf(gatewayKey(this, this.#report.gateway)) ?? emptyRow)
  }
}
