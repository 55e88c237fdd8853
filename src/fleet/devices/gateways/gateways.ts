import type { BrokerServices } from '../../../clients/broker-services.ts'
import { type MqttClient, isMqttClient } from '../../../clients/connections/mqtt-client.ts'
import type { PendingChanges } from '../changes.ts'
import { type DeviceConnections, reasonText } from '../connections.ts'
import type { DeviceContext } from '../context.ts'
import { gatewayKey, kindOf } from '../keys.ts'
import { earlier, mergeDisconnects } from '../merge.ts'
import type { RowReport } from '../row.ts'
import { BridgeClients } from './bridge-copies.ts'
import { BridgeSource, ownerOfSource, Reporter, type ReportSource } from './reporter.ts'

/**
 * Decides which connection is the gateway of a device, and keeps the rows of the gateways.
 *
 *   row of a device ─▶ row of its gateway ◀─ the connection that holds it
 *
 * So a connect or disconnect changes one row, however many devices are behind it. The key of that row has the first client id of the
 * gateway. A later connection of the user holds the row if it has the same client id, or if it succeeds the gateway.
 */
export class Gateways {
  readonly bridges: BridgeClients
  readonly #context: DeviceContext
  readonly #changes: PendingChanges
  readonly #connections: DeviceConnections
  readonly #parts: BrokerServices
  #seed: number | undefined = undefined
  #count = 0
  readonly #reporters = new Map<ReportSource, Reporter>()
  /** By the key of the gateway. */
  readonly #holders = new Map<string, Reporter>()
  /** Who has last reported for a device of a connected gateway. That connection may be half-open. */
  readonly #candidates = new Map<string, Reporter>()
  /** Messages come in runs from one source. */
  #lastSource: ReportSource | undefined = undefined
  #lastReporter: Reporter | undefined = undefined

  constructor(context: DeviceContext, changes: PendingChanges, connections: DeviceConnections, parts: BrokerServices) {
    this.#context = context
    this.#changes = changes
    this.#connections = connections
    this.#parts = parts
    this.bridges = new BridgeClients(context, parts)
    context.table.rows.onChange(({ key, row }) => {
      if (row !== undefined && kindOf(key) === 'gateway') this.#rowChanged(key)
    })
  }

  reporterOf(source: ReportSource): Reporter {
    if (source === this.#lastSource) return this.#lastReporter!
    const reporter = this.#reporters.get(source) ?? this.#begin(source)
    this.#lastSource = source
    return (this.#lastReporter = reporter)
  }

  /** A gateway that returns with its client id has its devices before they report again. */
  connected(source: ReportSource): void {
    for (const key of this.#context.table.gateways.keysOf(ownerOfSource(source), source.clientId)) {
      const reporter = this.reporterOf(source)
      // The names of AMQP and STOMP connections are not unique, so a new one does not replace the gateway.
      if (this.#isLive(key) && (reporter.kind === 'other' || this.#changes.lastConnection(key)!.client !== reporter.id))
        continue
      reporter.hasFixedId = true
      this.#hold(key, reporter)
    }
  }

  closed(source: ReportSource, reason: string): void {
    const reporter = this.#reporters.get(source)
    if (reporter === undefined) return
    this.#reporters.delete(source)
    this.#lastSource = this.#lastReporter = undefined
    reporter.end(Math.floor(this.#context.clock.wall()), reasonText(reason))
    for (const key of reporter.awaited) if (this.#candidates.get(key) === reporter) this.#candidates.delete(key)
    for (const key of reporter.held) {
      if (this.#holders.get(key) !== reporter) continue
      this.#holders.delete(key)
      this.#note(key, reporter)
    }
  }

  /** Undefined: no MQTT client of this node holds the gateway. */
  clientOf(key: string): MqttClient | undefined {
    const client = this.#holders.get(key)?.client
    return client && this.#changes.lastConnection(key)?.node === this.#context.runs.node ? client : undefined
  }

  /** Whether a report leaves a device with its gateway. One report may be a test, and a client that only publishes takes no commands. */
  keepsDevice(key: string, id: string, reporter: Reporter): boolean {
    if (!this.#isLive(key)) return false
    const { gateways } = this.#context.table
    const holder = this.#holders.get(key)
    const hasSubscribed = holder?.hasSubscribed ?? gateways.rowOf(key)?.presence?.hasSubscribed
    if (reporter.ending !== undefined || (hasSubscribed && !reporter.hasSubscribed)) return true
    if (reporter.hasRepeated) return false
    // A device that connects by itself may report only once after a restart, while its old connection is half-open.
    return !(reporter.subscribesFor(id) && (holder?.subscribesFor(id) ?? gateways.devicesOf(key) === 1))
  }

  /** @param known the report that the row of the device has so far @returns the new `RowReport.gateway` */
  assign(id: string, reporter: Reporter, known: RowReport | undefined): string {
    if (known?.gateway) {
      const key = gatewayKey(reporter.owner, known.gateway)
      if (reporter.held.has(key) || this.#succeeds(key, reporter, known.atMs)) {
        this.#confirm(key, reporter)
        return known.gateway
      }
      if (reporter.ending === undefined && reporter.atMs >= known.atMs) {
        this.#candidates.set(key, reporter)
        reporter.awaited.add(key)
      }
      if (this.keepsDevice(key, id, reporter)) return known.gateway
    }
    const [key = gatewayKey(reporter.owner, reporter.id)] = reporter.held
    this.#confirm(key, reporter)
    return key.slice(gatewayKey(reporter.owner, '').length)
  }

  #begin(source: ReportSource): Reporter {
    const atMs = source instanceof BridgeSource || !isMqttClient(source) ? undefined : this.#connections.startOf(source)
    const { host, clock } = this.#parts
    this.#seed ??= host.random.below(0x1_0000_0000)
    const connectedMs = atMs ?? Math.floor(clock.wall())
    const reporter = new Reporter(source, ++this.#count, connectedMs, this.#seed, this.bridges)
    this.#reporters.set(source, reporter)
    return reporter
  }

  /** A client that has run beside a gateway, or is known as another one, gets only the devices that it reports for. */
  #succeeds(key: string, reporter: Reporter, reportedMs: number): boolean {
    const last = this.#changes.lastConnection(key)
    const { runs } = this.#context
    if (last === undefined || runs.isLive(last) || reporter.hasFixedId) return false
    // A connection of an earlier run precedes the reporter, even if the machine has started with a late clock.
    if (last.node === runs.node && last.run !== runs.run) return true
    const written = this.#context.table.gateways.rowOf(key)?.lastMessageMs ?? 0
    return reporter.atMs >= Math.max(last.atMs, reportedMs, written, this.#changes.get(key)?.lastMessageMs ?? 0)
  }

  /** Brings the row up to date before that of a device refers to it. */
  #confirm(key: string, reporter: Reporter): void {
    const row = this.#context.table.gateways.rowOf(key)
    const isCurrent = reporter.ending
      ? this.#isLive(key) || (row !== undefined && reporter.held.has(key))
      : this.#holders.get(key) === reporter && row !== undefined && this.#isLive(key)
    const hasSubscribedSince = !reporter.ending && reporter.hasSubscribed && !row?.presence?.hasSubscribed
    if (isCurrent && !hasSubscribedSince) return
    this.#hold(key, reporter)
    this.#changes.write(key)
    if (reporter.client) this.#connections.keysChanged(reporter.client)
  }

  /** The node that a gateway has left may write the end of its old connection after this node has written the new one. */
  #rowChanged(key: string): void {
    if (this.#isLive(key) || this.#context.table.gateways.rowOf(key) === undefined) return
    const candidate = this.#candidates.get(key)
    this.#candidates.delete(key)
    const reporter = this.#holders.get(key) ?? (candidate && this.#succeeds(key, candidate, 0) ? candidate : undefined)
    if (reporter === undefined) return
    this.#hold(key, reporter)
    if (reporter.client) this.#connections.keysChanged(reporter.client)
  }

  #hold(key: string, reporter: Reporter): void {
    reporter.held.add(key)
    if (reporter.ending === undefined) this.#holders.set(key, reporter)
    this.#note(key, reporter)
  }

  #note(key: string, { id, atMs, remote, ending, account, reportedMs, hasSubscribed }: Reporter): void {
    const { clock, runs } = this.#context
    const { node, run } = runs
    const change = this.#changes.openGateway(key)
    change.account = account
    change.connection = { stampMs: 0, atMs, node, run, isOpen: !ending, isTool: false, client: id, remote, groups: [] }
    change.firstConnectMs = earlier(change.firstConnectMs, atMs)
    change.lastMessageMs = Math.max(change.lastMessageMs, Math.floor(clock.wall() - (clock.now() - reportedMs)))
    if (hasSubscribed) change.presence = { aliveMs: atMs, hasSubscribed }
    if (ending) change.disconnects = mergeDisconnects(change.disconnects, [{ ...ending, remote }])
  }

  #isLive(key: string): boolean {
    const { table, runs } = this.#context
    const connection = this.#changes.get(key)?.connection ?? table.gateways.rowOf(key)?.connection
    return connection !== undefined && runs.isLive(connection)
  }
}
