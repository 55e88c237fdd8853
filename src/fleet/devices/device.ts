import { finish } from '../../base/util/steps.ts'
import type { Rotation } from '../../clients/access/login/old-password.ts'
import type { Validity } from '../../clients/connections/certificate-facts.ts'
import { currentRow, valuesOf } from './attributes.ts'
import { type ExpiryNotice, expiryNoticeOf } from './certificates.ts'
import type { DeviceContext, DirectoryUser } from './context.ts'
import type { DesiredStatus } from './desired-status.ts'
import { entryFor } from './gateways/device-topic.ts'
import { type DeviceSource, lossOf, sourcesOf } from './gateways/sources.ts'
import { gatewayKey, nameOf, userKey } from './keys.ts'
import type { LazyRow } from './lazy-row.ts'
import { NamelessUser } from './nameless-user.ts'
import { problemOf, recoveredAfterMs } from './problems.ts'
import { certificatesIn, type DeviceRow, emptyRow, lastContactMs } from './row.ts'
import type { AuthenticationMethod, DeviceState } from './states.ts'

export interface DeviceOwner {
  readonly user: string | undefined
  readonly tenant: string | undefined
}

/** What identifies a device. */
export interface DeviceName extends DeviceOwner {
  /** The client id; the user name if its `naming` is `user` or `assumed`; a topic level if it is `topic`. */
  readonly id: string
}

/** What a device is, apart from its connections and times. */
export interface DeviceDescription extends DeviceName {
  readonly groups: readonly string[]
  readonly isBehindGateway: boolean
  attribute(name: string): string | undefined
  /** As `attribute`, but without the values of its user. */
  reported(name: string): string | undefined
}

/**
 * How the list knows a device.
 *
 *   id           by the client id that somebody has chosen
 *   user         by its user, because `devices.identifyBy` says so
 *   assumed      by its user, whose clients are nameless, or who has never connected
 *   connection   it is a nameless client that does not stand for its user, and is listed only while it is connected
 *   topic        by a level of the topics on which a gateway reports for it
 */
export type DeviceNaming = 'id' | 'user' | 'assumed' | 'connection' | 'topic'

/** An MQTT client, a bridge of this broker, or a client of another protocol. */
export type GatewayKind = 'mqtt' | 'bridge' | 'other'

/** The client that speaks for a device by topic. */
export interface DeviceGateway {
  /** The client id of its last connection. */
  readonly client: string
  readonly isConnected: boolean
  readonly kind: GatewayKind
  /** The number of devices that it speaks for. */
  readonly devices: number
}

/** The nameless clients of a user, or those without one, of which the list cannot tell who is missing. */
export interface ListGap extends DeviceOwner {
  /** The id of a device that has the same user. */
  readonly namedDevice: string | undefined
  readonly connected: number
  /** At least so many have been there recently. */
  readonly most: number
  /** One of them has recently had a subscription. */
  readonly hasSubscribers: boolean
  /** Fewer than `most` have been connected for `silentAfter`. */
  readonly isOverdue: boolean
  /** Has what is known of the missing ones: the user, its groups and its attributes. */
  readonly device: Device
}

/** Times are Unix times in milliseconds. */
export interface DeviceDisconnect {
  readonly atMs: number
  /** Address and port of the client. */
  readonly remote: string
  readonly reason: string
}

export interface DeviceRefusal extends DeviceDisconnect {
  readonly remedy: string | undefined
}

/** How many periods ago a device fell silent, as `Census` explains. Undefined: it does not count for outages. */
export type Period = number | 'reporting' | undefined

/** The value of an attribute in `devices.alarmBy`. */
export interface AttributeValue {
  readonly attribute: string
  readonly value: string
}

/** How a device is counted. */
export interface Standing extends Pick<Device, 'tenant' | 'groups' | 'state'> {
  readonly period: Period
  readonly isCertificateExpiring: boolean
  readonly values: readonly AttributeValue[]
}

/** Undefined removes an attribute. */
export type AttributeChanges = ReadonlyMap<string, string | undefined>

/** Takes part in the scan of all devices, which each node repeats in the background at least once a minute. */
export interface DeviceObserver {
  visited(device: Device): void
  /** Stands for the devices that the scan need not visit. */
  counted(standing: Standing, count: number): void
  foundGap?(gap: ListGap): void
  scanEnded(): void
}

/** What applies to a device besides its row. */
interface Circumstances {
  readonly groups: readonly string[]
  /** Its user, if a file or the store has that. */
  readonly listed?: DirectoryUser | undefined
  readonly naming: DeviceNaming
  readonly nameless?: NamelessUser | undefined
  readonly silentAfterMs: number
}

/** A device that reports daily, with a limit of one day, is often a few minutes late. */
export const graceShare = 0.05
export const noValues: readonly AttributeValue[] = []
/** So many other ids of a user are compared with that of a device. */
const maxComparedIds = 16

/**
 * A device as all nodes show it. The getters compute what a walk needs only for few devices. Times are Unix times in milliseconds.
 * A device by topic has the connection of its gateway, but not the groups of that user.
 */
export class Device implements DeviceDescription {
  readonly id: string
  readonly user: string | undefined
  readonly tenant: string | undefined
  readonly state: DeviceState
  readonly naming: DeviceNaming
  readonly groups: readonly string[]
  /** Its silence does not reach the limit before this time. A time that has come is exact. */
  readonly silenceDueMs: number
  /** When its silence has reached the limit, also if the device is refused. Undefined: the limit is not reached. */
  readonly silentSinceMs: number | undefined
  /** False: its id was seen only once and briefly, as that of a command line tool. Such a device raises no alarm. */
  readonly isEstablished: boolean
  readonly #context: DeviceContext
  readonly #row: LazyRow
  readonly #rotation: Rotation | undefined
  readonly #nameless: NamelessUser | undefined
  readonly #silentAfterMs: number
  /** As it was when the device was read. Undefined for a device by topic. */
  readonly #isConnected: boolean | undefined
  #gatewayRow: DeviceRow | undefined = undefined
  /** Null: it has not been derived yet. */
  #desired: DesiredStatus | undefined | null = null

  constructor(
    context: DeviceContext,
    { id, user, tenant }: DeviceName,
    row: LazyRow,
    { groups, listed, naming, nameless, silentAfterMs }: Circumstances,
    nowMs: number,
  ) {
    this.#context = context
    this.#row = row
    this.#rotation = listed?.rotation
    this.#nameless = nameless
    this.#silentAfterMs = silentAfterMs
    this.id = id
    this.user = user
    this.tenant = tenant
    this.groups = groups
    this.naming = naming
    // The configuration says that a topic names a device, so one report is enough.
    const isConfigured = naming === 'topic' || (listed !== undefined && id === user)
    this.isEstablished = naming !== 'connection' && (row.isEstablished || isConfigured)
    this.#isConnected = naming === 'topic' ? undefined : this.#isLive(row)
    this.silenceDueMs = this.#findSilence(silentAfterMs, nowMs)
    this.silentSinceMs = this.silenceDueMs > nowMs ? undefined : this.silenceDueMs
    this.state = this.#findState()
  }

  get isConnected(): boolean {
    return this.#isConnected ?? this.#isLive(this.#connectionRow)
  }

  /** The client id of the last connection, or of the last report for a device by topic. */
  get client(): string | undefined {
    const { connection, report } = this.#row
    return this.naming === 'topic' ? report!.client : connection && (connection.client || this.id)
  }

  /** Only for a device by topic. */
  get gateway(): DeviceGateway | undefined {
    if (this.naming !== 'topic') return undefined
    const report = this.#row.report!
    const client = this.#connectionRow.connection?.client ?? report.client
    const devices = this.#context.table.gateways.devicesOf(gatewayKey(this, report.gateway))
    return { client, isConnected: this.isConnected, kind: report.kind, devices }
  }

  /** Only for a device by topic: the filters for its reports. The first is one that it has used. */
  get topics(): readonly string[] | undefined {
    if (this.naming !== 'topic') return undefined
    const { topics } = this.#context.settings
    const { topic } = this.#row.report!
    const own = entryFor(topics, topic)
    const sorted = topics.toSorted((one, other) => Number(other === own) - Number(one === own))
    return sorted.map((entry) => entry.filterFor(this.id, topic))
  }

  /** Only for a device by topic: the index of the level at which its reports name it. */
  get nameLevel(): number | undefined {
    return this.naming === 'topic' ? entryFor(this.#context.settings.topics, this.#row.report!.topic)?.level : undefined
  }

  /** The sources that report in turn for an active device by topic, each with the time in which its silence counts. */
  get watchedSources(): readonly (DeviceSource & ReturnType<typeof lossOf>)[] {
    if (this.naming !== 'topic' || this.state !== 'active') return []
    const watched = [...sourcesOf(this.#row).values()].filter(({ isWatched }) => isWatched)
    return watched.map((one) => ({ ...one, ...lossOf(this.#context, one, this.#silentAfterMs * (1 + graceShare)) }))
  }

  /** Its client id is still to be seen: its user has never connected, or has only tried its password. */
  get mayHaveAnyId(): boolean {
    if (this.id !== this.user || this.naming === 'topic') return false
    return this.#row.connection === undefined || (this.naming === 'assumed' && this.#nameless?.isProven === false)
  }

  /** It is a nameless connection, and the name of its user means no other device. */
  get hasNameOfUser(): boolean {
    return this.naming === 'connection' && this.#nameless!.hasNameOfUser
  }

  /**
   * It is offline, and its user connects with other ids or none, as a device with a random id does. Another id that is established, or
   * has run beside it, shows that several devices share the user. Costs some lookups.
   */
  get hasOtherIds(): boolean {
    const [context, row] = [this.#context, this.#row]
    if (this.naming !== 'id' || this.user === undefined || this.isConnected || row.connection === undefined)
      return false
    // One test with the name of the user as the id takes the entry of a nameless device.
    if (this.id === this.user && finish(new NamelessUser(context, this).read(Infinity)).hasSubscribers) return true
    let [compared, hasOther] = [0, false]
    for (const key of context.table.index.otherIdsOf(this)) {
      const other = nameOf(key).id === this.id ? undefined : context.table.get(key)
      if (other?.connection === undefined) continue
      const isLater = other.firstConnectMs >= lastContactMs(row)
      const hasOutlasted = this.#isLive(other) || row.firstConnectMs < lastHeardMs(other)
      if ((other.isEstablished && !isLater) || (hasOutlasted && other.firstConnectMs < lastHeardMs(row))) return false
      hasOther ||= isLater || !row.isEstablished
      if (++compared === maxComparedIds) break
    }
    return hasOther
  }

  /** The node of the last connection. Undefined without a cluster. */
  get node(): string | undefined {
    return this.#connectionRow.connection?.node || undefined
  }

  /** Address and port of the last connection. A bridge has none. */
  get remote(): string | undefined {
    return this.#connectionRow.connection?.remote || undefined
  }

  get firstConnectMs(): number | undefined {
    return this.#row.firstConnectMs || undefined
  }

  get lastConnectMs(): number | undefined {
    return this.#connectionRow.connection?.atMs
  }

  get lastMessageMs(): number | undefined {
    return this.#row.lastMessageMs || undefined
  }

  /**
   * A node that has ended may have held back later messages and connections, up to this time. Undefined: none has.
   * @param isUnconfirmed a node that seems to be running has not answered the request for its times
   */
  unknownUntilMs(isUnconfirmed = false): number | undefined {
    const { lag, runs, clock } = this.#context
    const { lastMessageMs } = this.#row
    if (lastMessageMs === 0 || lag.mostMs === 0) return undefined
    const settledMs = lastMessageMs + lag.settledAfterMs
    const isOpen = (isUnconfirmed && clock.wall() < settledMs) || runs.hasEndBetween(lastMessageMs, settledMs)
    return isOpen ? lastMessageMs + lag.mostMs : undefined
  }

  get lastDisconnect(): DeviceDisconnect | undefined {
    const row = this.#connectionRow
    const { connection } = row
    if (!connection?.isOpen || this.isConnected) return row.disconnects[0]
    // The node of the connection could not record its end.
    return {
      atMs: Math.max(this.#context.runs.endOf(connection), lastContactMs(row)),
      remote: connection.remote,
      reason: connection.node === '' ? 'the broker has stopped' : `node ${connection.node} was lost or has restarted`,
    }
  }

  get lastRefusal(): DeviceRefusal | undefined {
    const { refusal } = this.#row
    return refusal && { atMs: refusal.atMs, remote: refusal.remote, reason: refusal.reason, remedy: refusal.remedy }
  }

  /** When the old password of its user ends. Undefined: none is valid, or the last log-in of the device has used the new one. */
  get oldPasswordUntil(): string | undefined {
    const rotation = this.#rotation
    if (rotation === undefined || this.#row.connection?.newPasswordOf === rotation.id) return undefined
    return this.#context.users.isValid?.(this.user!, rotation) ? rotation.until : undefined
  }

  /** What has accepted its last connection. Undefined: it is not known, or the device is behind a gateway. */
  get authentication(): AuthenticationMethod | undefined {
    return this.naming === 'topic' ? undefined : this.#row.connection?.authentication
  }

  /** SHA-256 of the last verified certificate that it has presented, in hexadecimal, even if it has since connected without one. */
  get certificateFingerprint(): string | undefined {
    const fingerprint = this.naming === 'topic' ? undefined : this.#row.connection?.fingerprint
    return fingerprint && Buffer.from(fingerprint, 'base64url').toString('hex')
  }

  /** When each unexpired certificate of its earlier connections expires, by fingerprint. That of its last connection is not among them. */
  get earlierCertificates(): ReadonlyMap<string, number> {
    const all = this.naming === 'topic' ? [] : certificatesIn(this.#row.connection?.earlier)
    const valid = all.filter(([, expiresMs]) => expiresMs > this.#context.clock.wall())
    return new Map(
      valid.map(([fingerprint, expiresMs]) => [Buffer.from(fingerprint, 'base64url').toString('hex'), expiresMs]),
    )
  }

  /** The start of the certificate of its last connection. */
  get certificateFromMs(): number | undefined {
    return this.#certificate?.fromMs
  }

  /** The end of the certificate of its last connection. */
  get certificateExpiresMs(): number | undefined {
    return this.#certificate?.expiresMs
  }

  /** When that certificate counts for the alarm. */
  get expiryNotice(): ExpiryNotice | undefined {
    const certificate = this.#certificate
    if (certificate === undefined) return undefined
    const connectMs = this.lastConnectMs!
    if (this.isConnected) return expiryNoticeOf(certificate, connectMs, undefined)
    const sinceMs = this.lastDisconnect?.atMs ?? connectMs
    const lateMs = this.#context.runs.after(sinceMs, this.#silentAfterMs * (1 + graceShare))
    return expiryNoticeOf(certificate, connectMs, { sinceMs, lateMs })
  }

  /** The attributes of the device, and those of its user for which the device has no value. */
  get attributes(): ReadonlyMap<string, string> {
    return valuesOf(this.#row, this.#inheritedAttributes())
  }

  /** One of `attributes`, which is faster to read. */
  attribute(name: string): string | undefined {
    return this.#row.attribute(name) ?? this.#inheritedAttributes()?.get(name)
  }

  /** Its values of the attributes in `devices.alarmBy`. */
  get alarmValues(): readonly AttributeValue[] {
    const { alarmBy } = this.#context.settings
    if (alarmBy.length === 0) return noValues
    return alarmBy.flatMap((attribute) => {
      const value = this.attribute(attribute)
      return value ? { attribute, value } : []
    })
  }

  reported(name: string): string | undefined {
    return this.#row.attribute(name)
  }

  /** Since when it has the value of `reported`. */
  reportedMs(name: string): number | undefined {
    return this.#row.attributes.find((one) => one.name === name && one.value !== undefined)?.atMs
  }

  get isBehindGateway(): boolean {
    return this.naming === 'topic'
  }

  /** Undefined: it has no desired value. */
  get desired(): DesiredStatus | undefined {
    if (this.#desired === null) this.#desired = this.#context.desiredOf(this)
    return this.#desired
  }

  /** Its own row, or that of its gateway, which the scan in the background needs only for silent devices. */
  get #connectionRow(): DeviceRow {
    if (this.naming !== 'topic') return this.#row
    this.#gatewayRow ??= this.#context.table.gateways.rowOf(gatewayKey(this, this.#row.report!.gateway)) ?? emptyRow
    return this.#gatewayRow
  }

  /** The certificate of a gateway counts once, for the gateway itself. */
  get #certificate(): Validity | undefined {
    return this.naming === 'topic' ? undefined : this.#row.connection?.certificate
  }

  #isLive({ connection }: DeviceRow): boolean {
    return connection !== undefined && this.#context.runs.isLive(connection)
  }

  /** A nameless connection also has the attributes that were set on the row of its user. Values from payloads may be another's. */
  #inheritedAttributes(): Map<string, string> | undefined {
    const { table, settings } = this.#context
    const key = table.hasUserRows && this.user !== undefined ? userKey(this.user, this.tenant) : undefined
    const values = key === undefined ? undefined : valuesOf(currentRow(this.#context, key))
    const shared = this.naming === 'connection' ? new NamelessUser(this.#context, this) : undefined
    if (shared?.userRow === undefined) return values
    const isOwn = (attribute: { name: string }): boolean =>
      shared.isOneDevice || !settings.attributes.some(({ name }) => name === attribute.name)
    return valuesOf({ attributes: shared.userRow.attributes.filter(isOwn) }, values)
  }

  #findSilence(silentAfterMs: number, nowMs: number): number {
    const row = this.#row
    // A client that only subscribes is silent when it has been away for the time.
    const heardMs = row.lastMessageMs || row.firstDeniedMs || (this.isConnected ? undefined : this.lastDisconnect?.atMs)
    if (heardMs === undefined) return Infinity
    if (heardMs + silentAfterMs > nowMs) return heardMs + silentAfterMs
    const { runs, lag } = this.#context
    const dueMs = runs.after(heardMs, silentAfterMs)
    if (row.lastMessageMs === 0 || lag.mostMs === 0) return dueMs
    // The second time is the later one only just after `silentAfter` was shortened, or while another node has a longer one.
    const sureMs = Math.max(runs.after(this.unknownUntilMs() ?? heardMs, silentAfterMs), heardMs + lag.settledAfterMs)
    // Only a message ends a silence that has had its event, which 0.7.0 may have stored.
    return row.silentEventMs > heardMs ? Math.min(sureMs, Math.max(dueMs, row.silentEventMs)) : sureMs
  }

  #findState(): DeviceState {
    if (this.naming === 'topic') return this.silentSinceMs === undefined ? 'active' : 'silent'
    const row = this.#row
    const { connection, refusal } = row
    const state = connection === undefined ? 'never-seen' : this.silentSinceMs === undefined ? 'active' : 'silent'
    if (refusal === undefined) return state
    // A refusal on the last accepted connection was that of a message.
    const isOfMessage =
      refusal.remote === connection?.remote && refusal.atMs >= Math.max(connection.atMs, row.lastMessageMs)
    if (isOfMessage && (state === 'silent' || (row.lastMessageMs === 0 && row.firstDeniedMs > 0))) return 'refused'
    // A row that 0.7.0 has stored records no recovery, but it records messages.
    if (this.isConnected)
      return problemOf(row) && row.lastMessageMs < connection!.atMs + recoveredAfterMs ? 'refused' : state
    const wasLast = refusal.atMs >= Math.max(lastContactMs(row), this.lastDisconnect?.atMs ?? 0)
    return wasLast && (refusal.isOwn || state !== 'active') ? 'refused' : state
  }
}

/** A disconnect does not count, because the connection may have been half-open. */
function lastHeardMs({ connection, lastMessageMs }: DeviceRow): number {
  return Math.max(connection?.atMs ?? 0, lastMessageMs)
}
