import { canEnd } from '../../clients/access/authorization/accounts.ts'
import type { CredentialSource, Identity } from '../../clients/access/identity.ts'
import { certificateOf, validityOf } from '../../clients/connections/certificate-facts.ts'
import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import { checkClient } from '../../clients/connections/client.ts'
import { cutText } from '../../base/message/own-text.ts'
import { lacksExpiry, missingExpiry } from '../../mqtt/session-expiry.ts'
import type { RefusalReport } from '../../clients/monitoring/events.ts'
import { fnv } from '../../base/util/hash.ts'
import { MultiMap } from '../../base/util/multi-map.ts'
import type { Steps } from '../../base/util/steps.ts'
import { withAttributes } from './attributes.ts'
import { type DeviceChange, displaces, isSame, type PendingChanges } from './changes.ts'
import type { DeviceContext } from './context.ts'
import type { DeviceName } from './device.ts'
import { settingsFor } from './groups.ts'
import { boundedName, deviceKey, nameOf, namelessKey, userDeviceKey } from './keys.ts'
import { earlier, mergeDisconnects } from './merge.ts'
import { isAssignedId } from '../../sessions/client-key.ts'
import { isNameless } from './nameless-ids.ts'
import { isEvidence, NamelessUser } from './nameless-user.ts'
import { type Faults, problemOf, recoveredAfterMs, repeatedFault } from './problems.ts'
import {
  decodeRow,
  type DeviceRow,
  emptyRow,
  type RowConnection,
  type RowRefusal,
  rowText,
  withFingerprintOf,
} from './row.ts'
import type { ReadingSource, ReportedValues } from './readings.ts'
import type { DeviceSettings } from './settings.ts'
import type { AuthenticationMethod } from './states.ts'
import { maxPeriodMs } from './time-lag.ts'

const maxReasonChars = 200
const maxGroups = 32
/** One connection of this length establishes a device, as does one of half its `silentAfter`. */
const establishedAfterMs = 3_600_000

export const methodsBySource: Record<CredentialSource, AuthenticationMethod> = {
  users: 'password',
  mosquitto: 'password',
  scram: 'password',
  sql: 'password',
  certificate: 'certificate',
  psk: 'psk',
  jwt: 'other',
  http: 'other',
}

/** Which device a connected client is. */
export interface DeviceConnection {
  /** The `deviceKey` of its client id. Undefined: the client is not listed. */
  readonly key: string | undefined
  /** The `deviceKey` of its user, while the client stands for that user. */
  readonly userKey: string | undefined
  /** Whether the client may be the device of a user whose client id is not known yet. */
  readonly takesAnyClient: boolean
  /** The client is nameless, and neither the settings nor a topic say which device it is. */
  readonly isNameless: boolean
  /** The broker has assigned the client id, which ends with this connection. */
  readonly endsWithConnection: boolean
  /** The Unix time of CONNACK. */
  readonly atMs: number
}

/**
 * What a row is to a client.
 *
 *   own        the row of its client id
 *   user       the row of its user, which is its id or identifies it
 *   nameless   the row of this connection
 *   shared     the row of its user, which all nameless clients of that user write, and which shows the connection of the newest
 */
type RowRole = 'own' | 'user' | 'nameless' | 'shared'

/** The connection of a client, and how much of it one row knows. */
class Watched implements ReadingSource {
  key: string | undefined = undefined
  /** What `key` was derived from. */
  settings: DeviceSettings | undefined = undefined
  identity: Identity | undefined = undefined
  role: RowRole = 'own'
  /** The same for the second row of a nameless client that has logged in. */
  shared: Watched | undefined = undefined
  silentAfterMs = 0
  /** The counters of the session at the last look. */
  accepted: number
  refused: number
  /** Of a message that is not in a change yet; 0: there is none. */
  messageMs = 0
  values: Map<string, string> | undefined = undefined
  lastReadings: ReportedValues | undefined = undefined
  /** Of the last refused message, if that is not in a change yet. */
  refusal: RefusalReport | undefined = undefined
  refusalPeriod = -1
  /** The numbers of the periods in which a message and values were last written. */
  messagePeriod = -1
  valuesPeriod = -1
  /** For a nameless connection: what its row knows, and the period in which that was written. */
  lastSeenMs = -Infinity
  hasSubscribed = false
  presencePeriod = -1
  /** A hash of the row when it last had this connection, and needed no change. The text would be an uncompressed copy. */
  checkedHash: number | undefined = undefined
  isEstablished = false
  /** The connection has reached `recoveredAfterMs`. */
  hasLasted = false

  constructor(
    readonly atMs: number,
    { published, refused }: { readonly published: number; readonly refused: number },
  ) {
    this.accepted = published - refused
    this.refused = refused
  }
}

/** What a sweep passes on besides what is due. */
export type Urgency = 'due' | 'values' | 'all'

/** Follows the MQTT clients of this node. It finds their messages by the counters of their sessions, so a message causes no work. */
export class DeviceConnections {
  /** Counts the connects and disconnects. */
  events = 0
  /** They are called when `of` may have another result for a client, or it has succeeded a gateway. They must only queue work. */
  readonly keyListeners: ((client: MqttClient) => void)[] = []
  readonly #context: DeviceContext
  readonly #changes: PendingChanges
  readonly #clients = new Map<MqttClient, Watched>()
  /** The clients that `#begin` has not seen yet. */
  readonly #unseen = new Set<MqttClient>()
  /** The other clients, by the `deviceKey` of their id and by that of their user. */
  readonly #byKey = new MultiMap<MqttClient>()

  constructor(context: DeviceContext, changes: PendingChanges) {
    this.#context = context
    this.#changes = changes
  }

  /** The keys are the MQTT clients that have got CONNACK. */
  get clients(): ReadonlyMap<MqttClient, unknown> {
    return this.#clients
  }

  /** Undefined: the client is not connected. */
  of(client: MqttClient): DeviceConnection | undefined {
    const watched = this.#clients.get(client)
    if (watched === undefined) return undefined
    this.#begin(client, watched)
    this.#review(client, watched)
    const { atMs, role, shared } = watched
    const isListed = watched.key !== undefined
    const key = isListed ? deviceKey(nameOfClient(client)) : undefined
    const standsForUser = shared ? this.#standsForUser(client, shared) : role === 'user' && watched.key !== key
    const isNamedByTopic = standsForUser && shared && this.#context.table.get(shared.key!)?.report !== undefined
    return {
      atMs,
      key,
      isNameless: role === 'nameless' && !isNamedByTopic,
      userKey: standsForUser ? (shared ?? watched).key : undefined,
      takesAnyClient: isListed && (role !== 'nameless' || standsForUser),
      endsWithConnection: isAssignedId(client.clientId) && !client.session!.persistent,
    }
  }

  /** The `deviceKey` of the one device that a client is. Undefined: it is not connected, or not listed. */
  deviceKeyOf(client: MqttClient): string | undefined {
    const watched = this.#clients.get(client)
    if (watched === undefined) return undefined
    this.#begin(client, watched)
    this.#review(client, watched)
    const { key, role, shared } = watched
    if (key === undefined || role !== 'nameless') return key
    return shared && this.#standsForUser(client, shared) ? shared.key : deviceKey(nameOfClient(client))
  }

  sourceOf(client: MqttClient): ReadingSource | undefined {
    return this.#clients.get(client)
  }

  /** The Unix time of CONNACK. From now on the changes have the connection. */
  startOf(client: MqttClient): number | undefined {
    const watched = this.#clients.get(client)
    if (watched) this.#begin(client, watched)
    return watched?.atMs
  }

  keysChanged(client: MqttClient): void {
    for (const listener of this.keyListeners) listener(client)
  }

  /** The clients with this `deviceKey`. For the key of a user, all clients of that user. */
  withKey(key: string): Iterable<MqttClient> {
    for (const client of this.#unseen) this.#begin(client, this.#clients.get(client)!)
    return this.#byKey.get(key)
  }

  /** The rest is left to `#begin`, because a whole fleet may be connecting. */
  connected(client: MqttClient): void {
    this.events++
    this.#clients.set(client, new Watched(Math.floor(this.#context.clock.wall()), client.session!))
    this.#unseen.add(client)
  }

  closed(client: MqttClient, reason: string, faults: Faults | undefined): void {
    const watched = this.#clients.get(client)
    if (watched === undefined) return
    this.events++
    this.#clients.delete(client)
    if (this.#unseen.delete(client)) this.#identify(client, watched)
    else for (const key of keysOfClient(client)) this.#byKey.delete(key, client)
    const isExpiryMissing = lacksExpiry(client.version, client.cleanStart, client.session!.expirySeconds)
    for (const one of this.#rowsOf(watched)) {
      this.#noteActivity(client, one, 'all')
      this.#noteEnd(client, one, isExpiryMissing ? withMissingExpiry(reason) : reason, faults)
    }
  }

  /** Ends the problem of a connected device, which stays its last refusal. */
  recovered(client: MqttClient): void {
    for (let one = this.#clients.get(client); one?.key !== undefined; one = one.shared) {
      const problem = this.#changes.problemOf(one.key)
      const change = problem && this.#changes.open(one.key)
      if (change) change.refusal = { ...problem, isOwn: false }
    }
  }

  /** A message of the client has these values for attributes. */
  reported(client: MqttClient, values: ReportedValues): void {
    const watched = this.#clients.get(client)
    if (watched === undefined) return
    this.#begin(client, watched)
    for (let one: Watched | undefined = watched; one?.key !== undefined; one = one.shared)
      for (const [name, value] of values) (one.values ??= new Map()).set(name, value)
    const { readings } = this.#context
    if (watched.key !== undefined && readings.note(watched, values)) readings.listener?.ofClient(client)
  }

  /** A message of the client is refused. An MQTT 3 client is not told of a missing permission, so the list must tell. */
  refused(client: MqttClient, report: RefusalReport): void {
    for (let one = this.#clients.get(client); one !== undefined; one = one.shared) one.refusal = report
  }

  /** Notes the new connections, one in each step. */
  *beginAll(): Steps<void> {
    let left = this.#unseen.size
    for (const client of this.#unseen) {
      if (left-- === 0) return
      checkClient(client, () => this.#begin(client, this.#clients.get(client)!))
      yield
    }
  }

  /** Looks at one client in each step. */
  *sweep(urgency: Urgency, clients: Iterable<MqttClient> = this.#clients.keys()): Steps<void> {
    let left = this.#clients.size
    for (const client of clients) {
      if (left-- === 0) return
      const watched = this.#clients.get(client)
      if (watched === undefined) continue
      checkClient(client, () => {
        this.#begin(client, watched)
        this.#review(client, watched)
        this.#checkRecovery(client, watched)
        for (const one of this.#rowsOf(watched)) {
          this.#noteActivity(client, one, urgency)
          this.#checkRow(client, one)
        }
      })
      yield
    }
  }

  /** Another node can bring back the row of a nameless connection whose end it has missed. Nothing else would end that row. */
  endIfGone(key: string, { connection }: DeviceRow): void {
    const { runs } = this.#context
    if (connection?.node !== runs.node || !runs.isLive(connection) || this.#changes.get(key)?.connection) return
    if (this.#byKey.count(deviceKey(nameOf(key))) > 0) return
    const change = this.#changes.openConnection(key)
    if (change) change.connection = { ...this.#context.table.get(key)!.connection!, isOpen: false }
  }

  /** Notes a new connection, once. */
  #begin(client: MqttClient, watched: Watched): void {
    if (watched.settings !== undefined) return
    this.#unseen.delete(client)
    for (const key of keysOfClient(client)) this.#byKey.add(key, client)
    this.#identify(client, watched)
    for (const one of this.#rowsOf(watched)) this.#noteConnection(client, one, true)
  }

  #identify(client: MqttClient, watched: Watched): void {
    const { settings, identities } = this.#context
    const identity = identities.get(client)?.identity
    const { identifyBy, isListed, silentAfterMs } = settingsFor(settings, identity?.groups ?? [])
    const name = nameOfClient(client)
    const isByUser = name.user !== undefined && (identifyBy === 'user' || name.id === name.user)
    const role = isByUser ? 'user' : isNameless(client) ? 'nameless' : 'own'
    const keyOf = isByUser ? userDeviceKey : role === 'own' ? deviceKey : namelessKey
    const key = isListed && !client.isTool ? keyOf(name) : undefined
    watched.key = key
    watched.role = role
    watched.settings = settings
    watched.identity = identity
    watched.silentAfterMs = silentAfterMs
    // Without a log-in, a user name identifies nobody.
    if (role !== 'nameless' || key === undefined || name.user === undefined || identity === undefined)
      return void (watched.shared = undefined)
    watched.shared ??= new Watched(watched.atMs, {
      published: watched.accepted + watched.refused,
      refused: watched.refused,
    })
    watched.shared.refusal ??= watched.refusal
    Object.assign(watched.shared, { key: userDeviceKey(name), role: 'shared', identity, silentAfterMs })
  }

  /** New settings or groups can give a connected client another row. */
  #review(client: MqttClient, watched: Watched): void {
    const { settings, identities } = this.#context
    if (watched.settings === settings && watched.identity === identities.get(client)?.identity) return
    const before = this.#rowsOf(watched).map((one) => ({ ...one }))
    this.#identify(client, watched)
    if (watched.key === before[0]!.key) return
    for (const one of before) this.#noteEnd(client, one, 'the device registry settings have changed')
    watched.isEstablished = false
    this.keysChanged(client)
  }

  /** A nameless client leaves the row of its user alone if a client has the name of that user as its id. */
  #rowsOf(watched: Watched): Watched[] {
    const { shared } = watched
    return shared && this.#changes.lastConnection(shared.key!)?.client !== '' ? [watched, shared] : [watched]
  }

  /** Whether the shared row shows this connection, or none that exists. */
  #holds(client: MqttClient, shared: Watched): boolean {
    const last = this.#changes.lastConnection(shared.key!)
    if (last === undefined) return true
    return last.client !== '' && (last.client === client.clientId || !this.#context.runs.isLive(last))
  }

  #standsForUser(client: MqttClient, shared: Watched): boolean {
    if (!this.#holds(client, shared)) return false
    // A new connection must count before it is compared with an id that was seen once.
    if (!this.#context.store.full) this.#changes.write(shared.key!)
    return new NamelessUser(this.#context, nameOfClient(client)).namedDevice === undefined
  }

  #noteConnection(client: MqttClient, watched: Watched, isOpen: boolean): DeviceChange | undefined {
    const change = watched.key === undefined ? undefined : this.#changes.openConnection(watched.key)
    if (change === undefined) return undefined
    const connection = this.#connectionOf(client, watched, isOpen)
    const other = change.connection && !isSame(change.connection, connection) ? change.connection : undefined
    if (isOpen || !other?.isOpen || displaces(this.#context, connection, other))
      change.connection = withFingerprintOf(connection, change.connection)
    else change.connection = withFingerprintOf(other, connection)
    change.firstConnectMs = earlier(change.firstConnectMs, watched.atMs)
    change.isEstablished ||= this.#establishes(watched) || other !== undefined
    const { account } = client.session!
    if (canEnd(account)) change.account = account
    // The refusal may be from the same millisecond, but it was not the last attempt.
    if (change.refusal?.isOwn && !problemOf(change)) change.refusal = { ...change.refusal, isOwn: false }
    return change
  }

  #noteEnd(client: MqttClient, watched: Watched, reason: string, faults?: Faults): void {
    if (watched.role === 'shared' && !this.#holds(client, watched) && !this.#hasNewCertificate(client, watched)) return
    const change = this.#noteConnection(client, watched, false)
    if (change === undefined) return
    const { table, clock } = this.#context
    const isSingleCall = watched.role === 'nameless' && !isEvidence(change)
    if (isSingleCall && table.rows.get(watched.key!) === undefined) return this.#changes.discard(watched.key!)
    const atMs = Math.floor(clock.wall())
    const disconnect = { atMs, remote: rowText(client.remote), reason: reasonText(reason) }
    const problem = faults && repeatedFault(faults, disconnect, this.#changes.disconnectsOf(watched.key!))
    if (problem) change.refusal = rowRefusalOf(client, problem, atMs, true)
    change.hasFault ||= faults !== undefined
    change.disconnects = mergeDisconnects(change.disconnects, [disconnect])
  }

  /** A brief connection can end before the row has recorded its certificate, which must be revocable. */
  #hasNewCertificate(client: MqttClient, watched: Watched): boolean {
    const { fingerprint } = this.#connectionOf(client, watched, false)
    const last = this.#changes.lastConnection(watched.key!)
    return fingerprint !== undefined && fingerprint !== last?.fingerprint && !last?.earlier?.includes(fingerprint)
  }

  #checkRecovery(client: MqttClient, watched: Watched): void {
    if (watched.hasLasted) return
    const { clock } = this.#context
    watched.hasLasted = clock.wall() - (clock.now() - client.lastSeenMs) >= watched.atMs + recoveredAfterMs
    if (watched.hasLasted) this.recovered(client)
  }

  #connectionOf(client: MqttClient, watched: Watched, isOpen: boolean): RowConnection {
    const { node, run } = this.#context.runs
    const { clientId, remote } = client
    const { username } = client.session!
    const certificate = validityOf(client.transport)
    const fingerprint = certificate && certificateOf(client.transport)?.fingerprint
    return {
      stampMs: 0,
      atMs: watched.atMs,
      node,
      run,
      isOpen,
      isTool: false,
      client: isOfUser(watched) && clientId !== username ? boundedName(clientId) : '',
      remote: rowText(remote),
      groups: watched.identity?.groups?.slice(0, maxGroups).map(boundedName) ?? [],
      newPasswordOf: watched.identity?.newPasswordOf,
      certificate,
      authentication: watched.identity ? methodsBySource[watched.identity.source] : 'other',
      fingerprint: fingerprint && Buffer.from(fingerprint, 'hex').toString('base64url'),
    }
  }

  #establishes(watched: Watched): boolean {
    if (isOfUser(watched) && watched.identity !== undefined) return true
    return this.#context.clock.wall() - watched.atMs >= Math.min(establishedAfterMs, watched.silentAfterMs / 2)
  }

  /** Notes when a nameless client was last seen running, which tells it from a half-open connection. */
  #notePresence(client: MqttClient, watched: Watched, urgency: Urgency): void {
    const { clock } = this.#context
    const { lastSeenMs } = client
    const hasSubscribed = watched.hasSubscribed || client.session!.subscriptions.size > 0
    const period = periodOf(watched, clock.wall())
    const isDue = lastSeenMs !== watched.lastSeenMs && (urgency !== 'due' || period !== watched.presencePeriod)
    const change = isDue || hasSubscribed !== watched.hasSubscribed ? this.#changes.open(watched.key!) : undefined
    if (change === undefined) return
    change.presence = { aliveMs: Math.floor(clock.wall() - (clock.now() - lastSeenMs)), hasSubscribed }
    Object.assign(watched, { lastSeenMs, hasSubscribed, presencePeriod: period })
  }

  #noteActivity(client: MqttClient, watched: Watched, urgency: Urgency): void {
    const { clock, table } = this.#context
    const { key, values, refusal } = watched
    if (key !== undefined && watched.role === 'nameless') this.#notePresence(client, watched, urgency)
    const { published, refused } = client.session!
    const hasReported = published - refused !== watched.accepted
    const wasDenied = refused !== watched.refused && published === refused
    watched.accepted = published - refused
    if (key === undefined || !(hasReported || wasDenied || watched.messageMs > 0 || values || refusal)) return
    const wallMs = clock.wall()
    const seenMs = Math.floor(wallMs - (clock.now() - client.lastSeenMs))
    if (hasReported) watched.messageMs = seenMs
    const period = periodOf(watched, wallMs)
    const hasMessage = watched.messageMs > 0 && (urgency === 'all' || period !== watched.messagePeriod)
    let hasValues = values !== undefined && (urgency !== 'due' || period !== watched.valuesPeriod)
    if (hasValues && this.#changes.get(key) === undefined) {
      const row = table.get(key) ?? emptyRow
      hasValues = withAttributes(this.#context, row, values!) !== row
      if (!hasValues) watched.values = undefined
    }
    const hasRefusal = refusal !== undefined && (urgency === 'all' || period !== watched.refusalPeriod)
    const change = hasMessage || hasValues || hasRefusal || wasDenied ? this.#changes.open(key) : undefined
    if (change === undefined) return
    watched.refused = refused
    if (wasDenied) change.firstDeniedMs ||= seenMs
    if (hasRefusal) {
      change.refusal = rowRefusalOf(client, refusal, Math.max(seenMs, watched.atMs), false)
      watched.refusal = undefined
      watched.refusalPeriod = period
    }
    if (hasMessage) {
      change.lastMessageMs = Math.max(change.lastMessageMs, watched.messageMs)
      watched.messageMs = 0
      watched.messagePeriod = period
    }
    if (hasValues) {
      change.attributes = new Map([...(change.attributes ?? []), ...values!])
      watched.values = undefined
      watched.valuesPeriod = period
    }
  }

  /** The row may have been removed, may have had no room, or may show another connection of the device that has ended. */
  #checkRow(client: MqttClient, watched: Watched): void {
    const { table, runs } = this.#context
    const { key } = watched
    if (key === undefined || this.#changes.get(key)?.connection?.isOpen) return
    const text = table.rows.get(key)
    const isDue = !watched.isEstablished && this.#establishes(watched)
    if (text === undefined ? table.fill >= 1 : fnv(text) === watched.checkedHash && !isDue) return
    const { connection, isEstablished } = text === undefined ? emptyRow : decodeRow(text)
    watched.isEstablished = isEstablished
    if (!connection || !runs.isLive(connection) || (isDue && !isEstablished)) {
      this.#noteConnection(client, watched, true)
      if (watched.role === 'shared') this.keysChanged(client)
    } else if (connection.node === runs.node) watched.checkedHash = fnv(text!)
  }
}

export function reasonText(reason: string): string {
  return rowText(cutText(reason, maxReasonChars))
}

/** The row keeps this fact in its reason, because the session is gone by the time that somebody asks. */
function withMissingExpiry(reason: string): string {
  const suffix = `; ${missingExpiry.detail}`
  return cutText(reason, maxReasonChars - suffix.length - 1) + suffix
}

export function rowRefusalOf(
  { remote }: Pick<MqttClient, 'remote'>,
  { detail, remedy, topic }: Pick<RefusalReport, 'detail' | 'remedy' | 'topic'>,
  atMs: number,
  isOwn: boolean,
): RowRefusal {
  const text = topic === undefined ? detail : `${cutText(topic, maxReasonChars / 2)}: ${detail}`
  const reason = reasonText(text)
  return { atMs, remote: rowText(remote), reason, remedy: rowText(cutText(remedy, 2 * maxReasonChars)), isOwn }
}

/** All devices have the same periods, so that their rows share the writes to the disk. */
function periodOf({ silentAfterMs }: Watched, wallMs: number): number {
  return Math.floor(wallMs / Math.min(maxPeriodMs, silentAfterMs / 4))
}

function isOfUser({ role }: Watched): boolean {
  return role === 'user' || role === 'shared'
}

export function nameOfClient({ clientId, session, topicPrefix }: MqttClient): DeviceName {
  return { id: clientId, user: session!.username || undefined, tenant: topicPrefix?.tenant }
}

function keysOfClient(client: MqttClient): string[] {
  const name = nameOfClient(client)
  return name.user === undefined ? [deviceKey(name)] : [deviceKey(name), userDeviceKey(name)]
}
