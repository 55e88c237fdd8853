import type { Rotation } from '../../peers/access/login/old-password.ts'
import { valuesOf } from './attributes.ts'
import type { DirectoryUser } from './context.ts'
import type { Device, DeviceDisconnect, DeviceName, DeviceNaming, DeviceRefusal, TimedDevice } from './device.ts'
import type { LazyRow } from './lazy-row.ts'
import type { NamelessUser } from './nameless-user.ts'
import { problemOf, recoveredAfterMs } from './problems.ts'
import { type DeviceRow, lastContactMs } from './row.ts'
import type { Runs } from './runs.ts'
import type { DeviceState } from './states.ts'

export interface DeviceFacts {
  readonly runs: Runs
  isValid(user: string, rotation: Rotation): boolean
  inheritedAttributes(name: DeviceName, naming: DeviceNaming): Map<string, string> | undefined
  hasOtherIds(device: Device, row: DeviceRow): boolean
}

/** What applies to a device besides its row. */
interface Circumstances {
  readonly groups: readonly string[]
  /** Its user, if a file or the store has that. */
  readonly listed: DirectoryUser | undefined
  readonly naming: DeviceNaming
  readonly nameless: NamelessUser | undefined
  readonly silentAfterMs: number
}

/** Derives the state of a device from its row. The getters compute what a walk needs only for few devices. */
export class ListedDevice implements TimedDevice {
  readonly id: string
  readonly user: string | undefined
  readonly tenant: string | undefined
  readonly state: DeviceState
  readonly naming: DeviceNaming
  readonly groups: readonly string[]
  readonly isConnected: boolean
  readonly silenceDueMs: number
  readonly silentSinceMs: number | undefined
  readonly isEstablished: boolean
  readonly #facts: DeviceFacts
  readonly #row: LazyRow
  readonly #rotation: Rotation | undefined
  readonly #nameless: NamelessUser | undefined

  constructor(
    facts: DeviceFacts,
    { id, user, tenant }: DeviceName,
    row: LazyRow,
    { groups, listed, naming, nameless, silentAfterMs }: Circumstances,
    nowMs: number,
  ) {
    this.#facts = facts
    this.#row = row
    this.#rotation = listed?.rotation
    this.id = id
    this.user = user
    this.tenant = tenant
    this.groups = groups
    this.naming = naming
    this.#nameless = nameless
    this.isEstablished = naming !== 'connection' && (row.isEstablished || (listed !== undefined && id === user))
    this.isConnected = row.connection !== undefined && facts.runs.isLive(row.connection)
    this.silenceDueMs = this.#findSilence(silentAfterMs, nowMs)
    this.silentSinceMs = this.silenceDueMs > nowMs ? undefined : this.silenceDueMs
    this.state = this.#findState()
  }

  get client(): string | undefined {
    const { connection } = this.#row
    return connection && (connection.client || this.id)
  }

  get mayHaveAnyId(): boolean {
    if (this.id !== this.user) return false
    return this.#row.connection === undefined || (this.naming === 'assumed' && this.#nameless?.isProven === false)
  }

  get hasNameOfUser(): boolean {
    return this.naming === 'connection' && this.#nameless!.hasNameOfUser
  }

  get hasOtherIds(): boolean {
    if (this.naming !== 'id' || this.user === undefined || this.isConnected) return false
    return this.#row.connection !== undefined && this.#facts.hasOtherIds(this, this.#row)
  }

  get node(): string | undefined {
    return this.#row.connection?.node || undefined
  }

  get remote(): string | undefined {
    return this.#row.connection?.remote
  }

  get firstConnectMs(): number | undefined {
    return this.#row.firstConnectMs || undefined
  }

  get lastConnectMs(): number | undefined {
    return this.#row.connection?.atMs
  }

  get lastMessageMs(): number | undefined {
    return this.#row.lastMessageMs || undefined
  }

  get lastDisconnect(): DeviceDisconnect | undefined {
    return lastDisconnectOf(this.#facts.runs, this.#row, this.isConnected)
  }

  get lastRefusal(): DeviceRefusal | undefined {
    return lastRefusalOf(this.#row)
  }

  get oldPasswordUntil(): string | undefined {
    const rotation = this.#rotation
    if (rotation === undefined || this.#row.connection?.newPasswordOf === rotation.id) return undefined
    return this.#facts.isValid(this.user!, rotation) ? rotation.until : undefined
  }

  get attributes(): ReadonlyMap<string, string> {
    return valuesOf(this.#row, this.#facts.inheritedAttributes(this, this.naming))
  }

  attribute(name: string): string | undefined {
    return this.#row.attribute(name) ?? this.#facts.inheritedAttributes(this, this.naming)?.get(name)
  }

  #findSilence(silentAfterMs: number, nowMs: number): number {
    const row = this.#row
    // A client that only subscribes is silent when it has been away for the time.
    const heardMs = row.lastMessageMs || row.firstDeniedMs || (this.isConnected ? undefined : this.lastDisconnect?.atMs)
    return heardMs === undefined ? Infinity : silenceDue(this.#facts.runs, heardMs, silentAfterMs, nowMs)
  }

  #findState(): DeviceState {
    const row = this.#row
    const { connection, refusal } = row
    const state = connection === undefined ? 'never-seen' : this.silentSinceMs === undefined ? 'active' : 'silent'
    if (refusal === undefined) return state
    // A refusal on the last accepted connection was that of a message.
    const isOfMessage =
      refusal.remote === connection?.remote && refusal.atMs >= Math.max(connection.atMs, row.lastMessageMs)
    if (isOfMessage && (state === 'silent' || (row.lastMessageMs === 0 && row.firstDeniedMs > 0))) return 'refused'
    // A node of 0.7.0 does not record a recovery, but it records messages.
    if (this.isConnected)
      return problemOf(row) && row.lastMessageMs < connection!.atMs + recoveredAfterMs ? 'refused' : state
    const wasLast = refusal.atMs >= Math.max(lastContactMs(row), this.lastDisconnect?.atMs ?? 0)
    return wasLast && (refusal.isOwn || state !== 'active') ? 'refused' : state
  }
}

/** See `TimedDevice.silenceDueMs`. A time that has come is exact. */
export function silenceDue(runs: Runs, heardMs: number, silentAfterMs: number, nowMs: number): number {
  return heardMs + silentAfterMs > nowMs ? heardMs + silentAfterMs : runs.after(heardMs, silentAfterMs)
}

export function lastDisconnectOf(runs: Runs, row: DeviceRow, isConnected: boolean): DeviceDisconnect | undefined {
  const { connection } = row
  if (!connection?.isOpen || isConnected) return row.disconnects[0]
  // The node of the connection could not record its end.
  return {
    atMs: Math.max(runs.endOf(connection), lastContactMs(row)),
    remote: connection.remote,
    reason: connection.node === '' ? 'the broker has stopped' : `node ${connection.node} was lost or has restarted`,
  }
}

export function lastRefusalOf({ refusal }: DeviceRow): DeviceRefusal | undefined {
  return refusal && { atMs: refusal.atMs, remote: refusal.remote, reason: refusal.reason, remedy: refusal.remedy }
}
