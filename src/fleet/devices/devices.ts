import type { BrokerServices } from '../../clients/broker-services.ts'
import { ChannelKind } from '../../coordination/port/channel.ts'
import { type MqttClient, isMqttClient } from '../../clients/connections/mqtt-client.ts'
import type { Client } from '../../clients/connections/client.ts'
import type { Message } from '../../base/message/message.ts'
import type { Reason } from '../../base/message/reason.ts'
import type { CertificateRefusal } from '../../clients/monitoring/certificate-refusal.ts'
import type { RefusalReport } from '../../clients/monitoring/events.ts'
import { LargeTableSync } from '../../coordination/tables/large-tables.ts'
import { isLeader } from '../../coordination/quorum/leader.ts'
import { clientIdOf, tenantOf } from '../../sessions/client-key.ts'
import type { Session } from '../../sessions/session.ts'
import { finish, itemsPerStep, type Steps } from '../../base/util/steps.ts'
import { TlsFailure } from '../../base/message/tls-failure.ts'
import { changeAttributes, currentRow, meansUser, valuesOf } from './attributes.ts'
import { PendingChanges } from './changes.ts'
import { DeviceConnections, type Urgency } from './connections.ts'
import { type DeviceContext, noUsers, type UserDirectory } from './context.ts'
import type {
  AttributeChanges,
  Device,
  DeviceDisconnect,
  DeviceName,
  DeviceObserver,
  DeviceOwner,
  DeviceRefusal,
  ListGap,
} from './device.ts'
import type { DeviceEvents } from './events.ts'
import { Gateways } from './gateways/gateways.ts'
import type { BridgeSource, ReportSource } from './gateways/reporter.ts'
import { TopicReports } from './gateways/topic-reports.ts'
import { shortestSilenceMs } from './groups.ts'
import { boundedName, deviceKey, kindOf, nameOf, namelessKey, userDeviceKey, userKey } from './keys.ts'
import { LiveDevices } from './live-devices.ts'
import type { PendingCommand } from './problems.ts'
import { Readings } from './readings.ts'
import { noteCertificateRefusal, noteRefusal } from './refused.ts'
import { readValues } from './reported-values.ts'
import { acceptsRow, fills } from './retention.ts'
import { Rounds } from './rounds.ts'
import { RowCalls, type WantedTimes } from './row-calls.ts'
import { isTombstone } from './row.ts'
import { Runs } from './runs.ts'
import { DeviceScan, scanItemsPerStep } from './scan.ts'
import { defaultDeviceSettings, type DeviceSettings } from './settings.ts'
import { DeviceTable } from './table.ts'
import { maxPeriodMs, TimeLag } from './time-lag.ts'
import { type CountingVisitor, type DevicesById, DeviceView, type ListVisitor } from './view.ts'

/** A tick with more connects, disconnects and copies of messages than this writes as few rows as it can. */
const busy = { connections: 20, copies: 500 } as const
/** The background work pauses for this long when the ticks become busy. */
const burstMs = 10_000
/** Each kind of background work may take this long in a tick, unless it is behind. */
const sliceMs = 3
/** After a full store, the waiting changes of all nodes are written within this time. */
const catchUpMs = 60_000
/** Rows change all the time, so the digests of two nodes often differ only by what is on its way. */
const pullPauseMs = 30_000
const warningPauseMs = 3_600_000

/**
 * The list of devices.
 *
 *   CONNECT, refusal, disconnect ──┬─▶ PendingChanges ─▶ DeviceTable ◀─▶ other nodes
 *   sweep of the connected clients ┘                         └─▶ DeviceView ─▶ admin API; DeviceScan ─▶ events, observers
 *   message that matches `devices.topics` ─▶ TopicReports ─▶ DeviceTable
 */
export class Devices {
  /** `published` has work. A field, because each PUBLISH reads it. */
  readsMessages = false
  readonly connections: DeviceConnections
  readonly reports: TopicReports
  readonly live: LiveDevices
  readonly readings = new Readings()
  /** Gets the key of a device whose connection was rejected. */
  onRejected = (_key: string): void => {}
  readonly #parts: BrokerServices
  readonly #context: DeviceContext
  readonly #changes: PendingChanges
  readonly #gateways: Gateways
  readonly #view: DeviceView
  readonly #scan: DeviceScan
  readonly #rounds: Record<'sweep' | 'write' | 'reports' | 'held' | 'scan', Rounds>
  #sync: LargeTableSync | undefined = undefined
  #calls: RowCalls | undefined = undefined
  #silenceMs = 0
  #thawMs = 0
  /** The last tick that was not busy. */
  #calmMs: number
  #counted = { connections: 0, copies: 0 }
  #warnAtMs = 0
  /** Until then it counts that the share of a user had no room for a new name. */
  #crowdedUntilMs = -Infinity
  /** The `SettledRows.revision` at which `count` last checked all clients. */
  #checkedRevision = -1
  #takesRefusals = true
  #isStopped = false

  constructor(parts: BrokerServices, publish: DeviceEvents['publish'], settings: DeviceSettings | undefined) {
    const { clock, store, accounts, identities, memory } = (this.#parts = parts)
    const table = new DeviceTable(store, clock, memory)
    const runs = new Runs(table, clock)
    const lag = new TimeLag(clock)
    const defaults = { settings: defaultDeviceSettings, users: noUsers, desiredOf: () => undefined }
    const context = { clock, store, accounts, identities, table, runs, lag, readings: this.readings, ...defaults }
    this.#context = context
    const changes = (this.#changes = new PendingChanges(context))
    const connections = (this.connections = new DeviceConnections(context, changes))
    this.#gateways = new Gateways(context, changes, connections, parts)
    const reports = (this.reports = new TopicReports(context, changes, this.#gateways))
    this.#view = new DeviceView(context)
    this.live = new LiveDevices({ context, changes, connections, reports, view: this.#view })
    parts.collections.of('stored-users').onChange((user) => {
      this.#view.users.changed(user)
      this.#scan.settled.reset()
    })
    const scan = (this.#scan = new DeviceScan(context, this.#view, connections, {
      publish,
      isResponsible: () => this.#leads(),
    }))
    lag.onChange = () => scan.settled.reset()
    this.#calmMs = clock.now()
    this.#rounds = {
      sweep: new Rounds(
        clock,
        () => connections.sweep('due'),
        () => connections.clients.size,
      ),
      write: new Rounds(
        clock,
        () => this.#writeWaiting(changes.writeAll('wakes')),
        () => changes.size + reports.urgent,
      ),
      reports: new Rounds(
        clock,
        () => reports.sweep('due'),
        () => reports.size,
      ),
      held: new Rounds(
        clock,
        () => changes.writeHeld('due'),
        () => changes.held.size,
      ),
      scan: new Rounds(
        clock,
        () => scan.run(),
        () => (table.rows.size + context.users.size) / scanItemsPerStep,
      ),
    }
    this.configure(settings)
  }

  /** An estimate of the memory that the list takes. */
  get bytes(): number {
    return this.#context.table.bytes
  }

  configure(settings = defaultDeviceSettings): void {
    this.#context.settings = settings
    this.#scan.settled.reset()
    this.#silenceMs = shortestSilenceMs(settings)
    this.#context.lag.configure(this.#silenceMs)
    this.readsMessages = settings.attributes.length + settings.topics.length > 0
  }

  useUsers(users: UserDirectory): void {
    this.#context.users = users
    this.#view.users = this.#view.users.reloaded(users)
    this.#scan.settled.reset()
  }

  /** Supplies `Device.desired`. */
  useDesired(statusOf: DeviceContext['desiredOf']): void {
    this.#context.desiredOf = statusOf
  }

  get isStopped(): boolean {
    return this.#isStopped
  }

  /** Empty: neither a file nor the store has the user. */
  accountOf(user: string): string {
    return this.#context.users.accountOf(user)
  }

  /** Keeps the list equal to that of the other nodes. Call it before the cluster is restored. */
  share(): void {
    const { cluster, clock, store } = this.#parts
    const context = this.#context
    this.#sync = new LargeTableSync([context.table.rows], cluster, clock, {
      kind: ChannelKind.devices,
      pullPauseMs,
      accepts: (key, row) => !store.full && acceptsRow(context, key, row),
    })
    this.#calls = new RowCalls(this.#parts, {
      sendRows: (wanted) => this.#sendRows(wanted),
      whenApplied: (then) => this.#sync!.whenApplied(then),
      announced: (node, key, value) => context.lag.announced(node, key, value),
    })
    context.lag.share(this.#calls.channel)
    context.runs.node = this.#sync.channel.self
  }

  /** @param stoppedMs the monotonic time of the last record in the store */
  restore(stoppedMs: number | undefined): void {
    this.#context.runs.restore(stoppedMs)
    // Restoring a large fleet's sessions uses up the wait for the first scan, which would then cut the faster preparation short.
    this.#rounds.scan.postpone()
  }

  /** Whether the broker has been running for more than `durationMs` of the last `pastMs`. */
  hasRunFor(durationMs: number, pastMs: number): boolean {
    const nowMs = this.#context.clock.wall()
    return this.#context.runs.after(nowMs - pastMs, durationMs) < nowMs
  }

  // ── clients ────────────────────────────────────────────────────────────────────────────────────────────────────

  /** A client has got CONNACK. */
  connected(client: MqttClient): void {
    if (this.#isStopped) return
    this.connections.connected(client)
    this.sourceConnected(client)
  }

  /** @param command the oldest one that the client has failed to acknowledge */
  closed(client: MqttClient, reason: string, error: Error | undefined, command: PendingCommand | undefined): void {
    const tls = error instanceof TlsFailure ? error : undefined
    this.connections.closed(client, reason, tls || command ? { tls, command } : undefined)
    this.sourceClosed(client, reason)
  }

  /** The fault that has ended the last connections of a device, unless it has recovered; or its latest rejection since that time. */
  problemOf(device: DeviceName, rejectedSinceMs?: number): DeviceRefusal | undefined {
    return this.#changes.problemOf(deviceKey(device), rejectedSinceMs)
  }

  refused(client: Client, report: RefusalReport, reason: Reason): void {
    if (!this.#takesRefusals || this.#parts.cluster.draining || !isMqttClient(client)) return
    if (report.packet === 'PUBLISH') this.connections.refused(client, report)
    else noteRefusal(this.#context, this.#changes, client, report, reason, this.onRejected)
  }

  certificateRefused(refusal: CertificateRefusal): void {
    if (this.#takesRefusals && !this.#parts.cluster.draining)
      noteCertificateRefusal(this.#context, this.#changes, refusal, this.onRejected)
  }

  /** A message of a client is accepted. Call it only while `readsMessages`. */
  published(client: Client | undefined, message: Message): void {
    if (client === undefined || this.reports.published(client, message)) return
    const { attributes } = this.#context.settings
    const values = attributes.length > 0 && readValues(attributes, message)
    if (values && isMqttClient(client)) this.connections.reported(client, values)
  }

  /** The last disconnects of the client of a session, the latest first. */
  disconnectsOf({ clientId, username }: Pick<Session, 'clientId' | 'username'>): readonly DeviceDisconnect[] {
    const name = { id: clientIdOf(clientId), user: username || undefined, tenant: tenantOf(clientId) }
    const ofUser = userDeviceKey(name)
    // The row of the user applies only if the last connection of that user was to this session.
    const isLast = name.user !== undefined && this.#changes.lastConnection(ofUser)?.client === boundedName(name.id)
    const keys = [namelessKey(name), isLast ? ofUser : deviceKey(name)]
    return keys.map((key) => this.#changes.disconnectsOf(key)).find(({ length }) => length > 0) ?? []
  }

  // ── gateways ───────────────────────────────────────────────────────────────────────────────────────────────────

  /** A bridge of this broker, or a client of any protocol, has connected. */
  sourceConnected(source: ReportSource): void {
    if (this.#context.settings.topics.length > 0) this.#gateways.connected(source)
  }

  /** Whether a message of a gateway is a deletion or an old copy, and so does not come from its device. */
  isStale(gateway: MqttClient, message: Message): boolean {
    return message.retain && this.#gateways.reporterOf(gateway).isStale(message)
  }

  get bridges(): Gateways['bridges'] {
    return this.#gateways.bridges
  }

  sourceClosed(source: ReportSource, reason: string): void {
    this.#gateways.closed(source, reason)
  }

  /** A bridge of this broker has brought a message that is no copy of a retained one. Call it only while `readsMessages`. */
  imported(source: BridgeSource, message: Message): void {
    source.lastSeenMs = this.#parts.clock.now()
    this.reports.published(source, message)
  }

  // ── admin API ──────────────────────────────────────────────────────────────────────────────────────────────────

  /** The list may lack new devices, because its memory is used up. */
  get isFull(): boolean {
    return this.#context.table.fill >= fills.seenOnce || this.#parts.clock.now() < this.#crowdedUntilMs
  }

  /** Brings the list up to date with the clients of this node. Run it before reading. @param names as in `visit` */
  refresh(names?: readonly string[]): Steps<void> {
    return names === undefined
      ? this.#catchUp('values')
      : this.#refreshKeys(this.#context.table.index.keysOf(names), 'values')
  }

  /** Fetches the recent connects and disconnects of the other nodes. @param then gets the nodes that have not answered */
  fetchConnections(then: (silentNodes: readonly string[]) => void): void {
    if (this.#calls) this.#calls.fetch(then)
    else then([])
  }

  /** Nodes may hold back later times of the devices whose last message is more recent than this. 0: they hold back none. */
  get heldWithinMs(): number {
    return this.#context.lag.settledAfterMs
  }

  /** Makes the nodes write the times that they hold back. @param then gets the reachable nodes that have not answered */
  fetchTimes(wanted: WantedTimes, then: (silentNodes: readonly string[]) => void): void {
    if (this.#calls) this.#calls.fetchTimes(wanted, then)
    else then([])
  }

  /**
   * Visits each device once, in no order, including the users that have never connected. The visitor may keep a device.
   * @param names devices that have none of them as id or user may be left out, and then cost no time
   */
  visit(visitor: (device: Device) => void, names?: readonly string[], gap?: (gap: ListGap) => void): Steps<void> {
    return this.#view.walk({ device: (device) => visitor(device), gap }, itemsPerStep, names)
  }

  /**
   * Counts all devices, without reading those whose rows are settled.
   * @param ofNameless gets the devices and gaps of nameless clients in place of `visitor`
   * @param mustCheckAll as `refresh`. Otherwise, it checks only the clients of visited devices, unless others may lack their rows
   * @returns undefined: the devices cannot be read in order
   */
  *count(visitor: CountingVisitor, ofNameless: ListVisitor, mustCheckAll: boolean): Steps<DevicesById | undefined> {
    const [view, { settled }, { table }] = [this.#view, this.#scan, this.#context]
    const { revision } = settled
    const checksAll = mustCheckAll || revision !== this.#checkedRevision
    yield* checksAll ? this.refresh() : this.#refreshKeys(table.index.allNameless(), 'values')
    this.#checkedRevision = revision
    if (!this.#isStopped) yield* inGroups(this.#changes.writeAll())
    settled.begin()
    const read = yield* view.walkUnsettled(visitor, itemsPerStep, settled.summaries(), ofNameless)
    if (view.hasLongName) return undefined
    const refresh = (keys: readonly string[]): Steps<void> =>
      this.#refreshKeys(checksAll ? [] : keys.filter((key) => kindOf(key) === 'device'), 'values')
    return {
      size: view.ids.size,
      batch: (order, from) => table.byId.batch(view.ids, order, from),
      *visit(keys, reader) {
        yield* refresh(keys)
        for (const key of keys) read(reader, key)
      },
    }
  }

  observe(observer: DeviceObserver): void {
    this.#scan.observers.push(observer)
  }

  /** @returns why the attributes are refused, beginning with the name of the attribute; undefined: they are set */
  setAttributes(device: DeviceName, changes: AttributeChanges): string | undefined {
    this.#changes.write(deviceKey(device))
    const key = meansUser(this.#context, device) ? userKey(device.id, device.tenant) : deviceKey(device)
    return changeAttributes(this.#context, key, changes)
  }

  /** As `setAttributes`, for all present and future devices of a user. An unchanged value causes no write. */
  setUserAttributes(user: string, tenant: string | undefined, changes: AttributeChanges): string | undefined {
    return changeAttributes(this.#context, userKey(user, tenant), changes)
  }

  userAttributes(user: string, tenant: string | undefined): ReadonlyMap<string, string> {
    return valuesOf(currentRow(this.#context, userKey(user, tenant)))
  }

  /** Whether a user has a gateway, or a device by topic. */
  hasGateway(owner: DeviceOwner): boolean {
    return this.#context.table.gateways.hasOwner(owner)
  }

  /** Whether `devices.attributes` reads this attribute from payloads. */
  isReported(attribute: string): boolean {
    return this.#context.settings.attributes.some(({ name }) => name === attribute)
  }

  /** Forgets a device with its attributes. The device is listed again when it connects, or at once if it is connected. */
  remove(device: DeviceName): void {
    const { table } = this.#context
    const key = deviceKey(device)
    // `setAttributes` gives the attributes of a user that has never connected to the user.
    const isUser = meansUser(this.#context, device)
    this.#changes.discard(key)
    this.reports.discard(key)
    for (const one of isUser ? [key, userKey(device.id, device.tenant)] : [key]) {
      const row = table.get(one)
      if (row && !isTombstone(row)) table.set(one, table.tombstoneOf(row))
    }
  }

  /** Calls `then` when all changes so far are durable here, and the reachable nodes have applied them or had a second for it. */
  whenConfirmed(then: () => void): void {
    const { store } = this.#parts
    let left = 2
    const done = (): void => void (--left === 0 && then())
    store.whenDurable(this.#context.table.rows.lsn, done)
    if (this.#sync) this.#sync.whenApplied(done)
    else done()
  }

  // ── background work ────────────────────────────────────────────────────────────────────────────────────────────

  tick(nowMs: number): void {
    if (this.#isStopped) return
    const { sweep, write, reports, held, scan } = this.#rounds
    const part = (divisor: number, maxMs: number): number => Math.max(100, Math.min(maxMs, this.#silenceMs / divisor))
    const isBusy = this.#wasBusy()
    if (!isBusy) this.#calmMs = nowMs
    this.#updateTimes()
    // In a cluster, the links that come up would reset the result.
    this.#scan.prepare(!isBusy && this.#sync === undefined)
    // Most bursts, such as the return of a fleet, are over within seconds.
    if (isBusy && nowMs - this.#calmMs < part(8, burstMs) && this.#changes.fill <= 0.5) return
    const writes =
      this.#changes.fill > 0.5
        ? { stepsPerTick: 1000, sliceMs: Infinity }
        : { stepsPerTick: isBusy ? 16 : 400, sliceMs }
    sweep.tick(nowMs, {
      everyMs: part(16, 2000),
      withinMs: part(8, 10_000),
      stepsPerTick: isBusy ? 200 : 1000,
      sliceMs,
    })
    write.tick(nowMs, { everyMs: part(16, 2000), withinMs: part(4, 20_000), ...writes })
    reports.tick(nowMs, {
      everyMs: part(4, maxPeriodMs),
      withinMs: part(4, 15_000),
      stepsPerTick: isBusy ? 16 : 400,
      sliceMs,
    })
    held.tick(nowMs, { everyMs: 15_000, withinMs: 15_000, stepsPerTick: isBusy ? 16 : 400, sliceMs })
    this.#warnIfFull(nowMs)
    this.#warnIfCrowded(nowMs)
    scan.tick(nowMs, { everyMs: part(8, 15_000), withinMs: 40_000, stepsPerTick: isBusy ? 2 : 32, sliceMs })
  }

  /** The node is stopping, so its refusals are not the fault of a device. */
  drain(): void {
    this.#takesRefusals = false
    this.#changes.held.isOn = false
  }

  /** Writes what is waiting. */
  stop(): void {
    if (!this.#isStopped && !this.#parts.store.full) {
      finish(this.#catchUp('all'))
      finish(this.#changes.writeHeld('all'))
      this.#context.runs.stop()
      this.#sync?.push()
    }
    this.disable()
  }

  /** From now on the list writes nothing by itself. A stand-in has no clients, and leaves the list to the other nodes. */
  disable(): void {
    this.#isStopped = true
    for (const rounds of Object.values(this.#rounds)) rounds.stop()
    this.#scan.prepare(false)
    this.#sync?.stop()
    this.#calls?.stop()
  }

  /** Rows are also written before the sweep, which compares them with the connections, and whenever the changes need room. */
  *#catchUp(urgency: Urgency): Steps<void> {
    if (this.#isStopped) return
    const changes = this.#changes
    this.#updateTimes()
    yield* inGroups(changes.writeAll())
    for (const _ of inGroups(this.connections.sweep(urgency))) {
      if (changes.fill > 0.5) yield* inGroups(changes.writeAll())
      yield
    }
    yield* inGroups(this.#writeWaiting(changes.writeAll()))
    yield* inGroups(this.reports.sweep(urgency))
    this.#updateTimes()
  }

  *#writeWaiting(changes: Steps<void>): Steps<void> {
    yield* changes
    yield* this.reports.writeUrgent()
  }

  *#refreshKeys(keys: Iterable<string>, urgency: Urgency): Steps<void> {
    yield* this.#writeConnections()
    if (this.#isStopped || this.#parts.store.full) return
    yield* inGroups(this.#catchUpWith(keys, urgency))
    yield* this.#writeConnections()
  }

  *#catchUpWith(keys: Iterable<string>, urgency: Urgency): Steps<void> {
    const seen = new Set<MqttClient>()
    for (const key of keys) {
      const clients = [...this.connections.withKey(deviceKey(nameOf(key)))].filter((client) => !seen.has(client))
      for (const client of clients) seen.add(client)
      yield* this.connections.sweep(urgency, clients)
      this.#changes.write(key)
      this.reports.write(key)
      this.#changes.writeTimes(key)
      yield
    }
  }

  /** Takes time only for the connects, disconnects and first reports since the last write. */
  *#writeConnections(): Steps<void> {
    if (this.#isStopped) return
    this.#updateTimes()
    for (const _ of inGroups(this.connections.beginAll())) {
      if (this.#changes.fill > 0.5) yield* inGroups(this.#changes.writeAll())
      yield
    }
    yield* inGroups(this.#changes.writeConnections())
    yield* inGroups(this.reports.writeUrgent())
    this.#updateTimes()
  }

  *#sendRows(wanted: readonly WantedTimes[]): Steps<void> {
    yield* this.#writeConnections()
    for (const names of wanted)
      if (names !== 'all') yield* this.#refreshKeys(this.#context.table.index.keysOf(names), 'all')
    if (wanted.includes('all')) {
      yield* this.refresh()
      yield* inGroups(this.#changes.writeHeld('all'))
    }
    this.#sync!.push()
  }

  #updateTimes(): void {
    const { store, clock } = this.#parts
    this.#context.runs.update(this.#sync?.channel.nodes() ?? [], !store.full)
    this.#context.lag.update()
    if (store.full) {
      this.#view.frozenMs = Math.min(this.#view.frozenMs, clock.wall())
      this.#thawMs = clock.now() + catchUpMs
    } else if (clock.now() >= this.#thawMs) this.#view.frozenMs = Infinity
  }

  #warnIfFull(nowMs: number): void {
    const { fill, limitBytes, rows } = this.#context.table
    if (fill < fills.seenOnce || nowMs < this.#warnAtMs) return
    this.#warnAtMs = nowMs + warningPauseMs
    this.#parts.host.log.warn(
      { rows: rows.size, limitBytes: Math.floor(limitBytes) },
      'the device registry is full, so new devices may be missing: set devices.identifyBy if client IDs are random, or raise memory.limitBytes',
    )
  }

  #warnIfCrowded(nowMs: number): void {
    const owner = this.reports.crowded
    if (owner === undefined || nowMs < this.#crowdedUntilMs) return
    this.reports.crowded = undefined
    this.#crowdedUntilMs = nowMs + warningPauseMs
    this.#parts.host.log.warn(
      { ...owner },
      'a user has reached its fair-share quota of the device registry, so new devices are missing: check that devices.topics matches only devices, or raise memory.limitBytes',
    )
  }

  #wasBusy(): boolean {
    const before = this.#counted
    const { connections, copies } = (this.#counted = {
      connections: this.connections.events,
      copies: this.#parts.ledger.copies,
    })
    return connections - before.connections > busy.connections || copies - before.copies > busy.copies
  }

  /** The leader publishes the events, once it has all rows. A node without the list hides its clients. */
  #leads(): boolean {
    const { cluster } = this.#parts
    const sync = this.#sync
    if (sync === undefined) return cluster.isIsolated !== true
    const others = sync.channel.members().filter(({ isReachable }) => isReachable)
    return cluster.ready && isLeader(cluster, sync.channel) && others.every(({ node }) => sync.hasRowsOf(node))
  }
}

/** Joins small steps. */
function* inGroups(steps: Steps<void>): Steps<void> {
  for (let count = 1; !steps.next().done; count++) if (count % itemsPerStep === 0) yield
}
