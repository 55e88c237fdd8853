import type { Steps } from '../../base/util/steps.ts'
import { type DeviceContext, hasEnded } from './context.ts'
import type { DeviceOwner, ListGap } from './device.ts'
import { settingsFor } from './groups.ts'
import { nameOf, namelessUserKey, userDeviceKey } from './keys.ts'
import { LazyRow } from './lazy-row.ts'
import { decodeRecord, type NamelessRecord } from './nameless-record.ts'
import { namelessMemoryMs } from './retention.ts'
import { type DeviceRow, isTombstone, lastContactMs } from './row.ts'

// Whether the nameless clients of a user are one device. They are, unless one of these facts contradicts it:
//
//   1. The user has a named device.
//   2. Two of them have run side by side, which means that each has sent a packet after the other had connected. A half-open
//      connection sends nothing. A client that only subscribes is not compared with one that publishes, because it may be watching.
//
// The second fact is forgotten after `namelessMemoryMs`, and the first with its device.

/** A client that publishes for a shorter time and has no subscription is a single call, as of `mosquitto_pub`. */
const singleCallMs = 1000
/** The times of a record are renewed this often, or four times in `silentAfter`. */
const maxRenewMs = 600_000

export interface NamelessClient {
  readonly key: string
  readonly row: LazyRow
  readonly isConnected: boolean
}

/** Whether the row of a nameless connection can show that clients run side by side. */
export function isEvidence({ connection, presence }: Pick<DeviceRow, 'connection' | 'presence'>): boolean {
  if (connection === undefined || presence === undefined) return false
  return presence.hasSubscribed || presence.aliveMs - connection.atMs >= singleCallMs
}

/** The nameless clients of one user, or those without a user, as the rows show them at one time. */
export class NamelessUser {
  readonly owner: DeviceOwner
  /** The row with the name of the user, unless a client with that id has it. All nameless clients of the user write to it. */
  readonly userRow: LazyRow | undefined
  /** Empty until `read` has ended. */
  readonly connected: NamelessClient[] = []
  readonly #context: DeviceContext
  readonly #nowMs: number
  readonly #hasOwnId: boolean
  readonly #stored: NamelessRecord
  #record: NamelessRecord
  #groups: readonly string[] | undefined

  constructor(context: DeviceContext, owner: DeviceOwner) {
    this.#context = context
    this.owner = owner
    this.#nowMs = Math.floor(context.clock.wall())
    const row = owner.user === undefined ? undefined : this.#rowAt(userDeviceKey(owner))
    this.#hasOwnId = row?.connection?.client === ''
    this.userRow = row?.connection && !this.#hasOwnId ? row : undefined
    this.#groups = this.userRow?.connection!.groups
    this.#record = this.#stored = decodeRecord(context.table.rows.get(namelessUserKey(owner)))
  }

  /** Reads the rows of the connections. */
  *read(itemsPerStep: number): Steps<this> {
    const { table, runs } = this.#context
    const clients: NamelessClient[] = []
    for (const key of table.index.namelessOf(this.owner)) {
      const row = this.#rowAt(key)
      if (row?.connection === undefined) continue
      const client = { key, row, isConnected: runs.isLive(row.connection) }
      if (client.isConnected) this.connected.push(client)
      this.#groups ??= row.connection.groups
      if (clients.push(client) % itemsPerStep === 0) yield
    }
    this.#record = this.#recordWith(clients)
    return this
  }

  get groups(): readonly string[] {
    const { user } = this.owner
    return (user === undefined ? undefined : this.#context.users.get(user)?.groups) ?? this.#groups ?? []
  }

  /** The record to store. Undefined: the stored one is recent enough. */
  get renewedRecord(): NamelessRecord | undefined {
    const [stored, record] = [this.#stored, this.#record]
    const isLater = (time: 'mostMs' | 'subscribedMs'): boolean => record[time] - stored[time] >= this.#renewMs
    return record.most !== stored.most || isLater('mostMs') || isLater('subscribedMs') ? record : undefined
  }

  /** Whether the row of the user is listed as one device. */
  get isOneDevice(): boolean {
    return this.userRow !== undefined && this.#most < 2 && this.namedDevice === undefined
  }

  /** False: a client whose id is the name of the user has connected. */
  get hasNameOfUser(): boolean {
    return !this.#hasOwnId
  }

  /** Whether they have acted as a device that takes commands, and not only tried the password. */
  get isProven(): boolean {
    return this.#record.subscribedMs > 0 && (this.userRow?.lastMessageMs ?? 0) > 0
  }

  get hasSubscribers(): boolean {
    return this.#remembers(this.#record.subscribedMs)
  }

  /** The id of a named device of the user. An id that was seen once does not displace the device that was there before it. */
  get namedDevice(): string | undefined {
    if (this.#hasOwnId || this.owner.user === undefined) return this.owner.user
    const { userRow } = this
    const isPresent = userRow && (this.#record.subscribedMs > 0 || this.#context.runs.isLive(userRow.connection!))
    for (const key of this.#context.table.index.otherIdsOf(this.owner)) {
      const row = this.#rowAt(key)
      if (row?.connection === undefined) continue
      if (row.isEstablished || !isPresent || row.firstConnectMs <= userRow.firstConnectMs) return nameOf(key).id
    }
    return undefined
  }

  /** What the list cannot tell about these clients. Undefined: they are one device, or have not been seen for long. */
  get gap(): Omit<ListGap, 'device'> | undefined {
    const connected = this.connected.length
    const most = this.#most
    const { hasSubscribers } = this
    const wasSeen = most > 0 || hasSubscribers || (this.userRow && this.#remembers(lastContactMs(this.userRow)))
    if (this.isOneDevice ? connected < 2 : connected === 0 && !wasSeen) return undefined
    const dueMs = this.#context.runs.after(this.#record.mostMs, this.#silentAfterMs + this.#renewMs)
    const isOverdue = connected < most && dueMs <= this.#nowMs
    return { ...this.owner, namedDevice: this.namedDevice, connected, most, hasSubscribers, isOverdue }
  }

  get #most(): number {
    return this.#remembers(this.#record.mostMs) ? this.#record.most : 0
  }

  get #silentAfterMs(): number {
    return settingsFor(this.#context.settings, this.groups).silentAfterMs
  }

  get #renewMs(): number {
    return Math.min(maxRenewMs, this.#silentAfterMs / 4)
  }

  #remembers(atMs: number): boolean {
    return atMs > 0 && this.#nowMs < this.#context.runs.after(atMs, namelessMemoryMs(this.#silentAfterMs))
  }

  #recordWith(clients: readonly NamelessClient[]): NamelessRecord {
    let { most, mostMs, subscribedMs } = this.#stored
    for (const { row, isConnected } of clients)
      if (row.presence?.hasSubscribed)
        subscribedMs = Math.max(subscribedMs, isConnected ? this.#nowMs : row.presence.aliveMs)
    const count = (some: readonly NamelessClient[]): number => {
      const most = sideBySide(some.map(({ row }) => row))
      if (most > 1) return most
      // A single client that reports beside named devices has no entry that could fall silent, so its absence must be noticed here.
      const reports = some.some(({ row, isConnected }) => isConnected && row.isEstablished && row.lastMessageMs > 0)
      return Number(reports && !this.isOneDevice)
    }
    const [ever, now] = [count(clients), count(this.connected)]
    if (ever > this.#most || (now > 0 && now >= this.#most)) [most, mostMs] = [ever, Math.max(this.#nowMs, mostMs + 1)]
    return { most, mostMs, subscribedMs }
  }

  #rowAt(key: string): LazyRow | undefined {
    const text = this.#context.table.rows.get(key)
    const row = text === undefined ? undefined : new LazyRow(text)
    return row && !isTombstone(row) && !hasEnded(this.#context, this.owner.user, row.account) ? row : undefined
  }
}

/** The most connections that were running at the same time. */
function sideBySide(rows: readonly LazyRow[]): number {
  if (rows.length < 2) return rows.length
  const counted = rows.filter(isEvidence)
  const kinds = [true, false].map((publishes) => counted.filter((row) => row.lastMessageMs > 0 === publishes))
  return Math.max(...kinds.map(mostOverlapping))
}

function mostOverlapping(rows: readonly LazyRow[]): number {
  const starts = Float64Array.from(rows, (row) => row.connection!.atMs).sort()
  // A connection that has ended in the millisecond in which the next one began did not run beside it.
  const ends = Float64Array.from(rows, (row) => Math.max(row.presence!.aliveMs, row.connection!.atMs + 0.5)).sort()
  let [most, ended] = [0, 0]
  for (const [at, startMs] of starts.entries()) {
    while (ends[ended]! <= startMs) ended++
    most = Math.max(most, at + 1 - ended)
  }
  return most
}
