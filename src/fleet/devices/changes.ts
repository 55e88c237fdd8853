import type { Steps } from '../../base/util/steps.ts'
import { currentRow, withAttributes } from './attributes.ts'
import type { DeviceContext } from './context.ts'
import type { DeviceDisconnect } from './device.ts'
import { settingsFor } from './groups.ts'
import { HeldTimes, type Times } from './held-times.ts'
import { LazyRow } from './lazy-row.ts'
import { earlier, mergeDisconnects, mergePresence, mergeReports } from './merge.ts'
import { problemOf } from './problems.ts'
import { hasRoomFor } from './retention.ts'
import {
  type DeviceRow,
  emptyRow,
  isTombstone,
  type RowConnection,
  type RowPresence,
  type RowRefusal,
  withFingerprintOf,
} from './row.ts'

/** What has happened to a device on this node since its row was written. */
export class DeviceChange {
  account = ''
  isEstablished = false
  firstConnectMs = 0
  lastMessageMs = 0
  firstDeniedMs = 0
  /** The connection gets its stamp when the row is written, or its times are held back. */
  connection: RowConnection | undefined = undefined
  disconnects = emptyRow.disconnects
  refusal: RowRefusal | undefined = undefined
  attributes: Map<string, string> | undefined = undefined
  presence: RowPresence | undefined = undefined
  /** The next node must know of this disconnect to see that the fault repeats. */
  hasFault = false
}

/** Names the optional fields too, so that a new one is not forgotten. */
type Complete<T> = T & Record<keyof T, unknown>

/** A waiting change takes about a quarter of this. */
const limitBytesPerChange = 2000
/** A device that sleeps between its reports has usually left again after this time. */
const wakeMs = 5000

/**
 * What a write may leave out.
 *
 *   times   the times that `HeldTimes` takes
 *   wakes   also a new connection that will probably end as the last one did, and is then one of these times
 */
type Saving = 'nothing' | 'times' | 'wakes'

/** Collects the changes of each device, so that connections wait for no row, and a reconnect loop causes few writes. */
export class PendingChanges {
  readonly held: HeldTimes
  readonly #context: DeviceContext
  /** The oldest first. */
  readonly #changes = new Map<string, DeviceChange>()
  /** The keys of the changes with a connect or disconnect. */
  readonly #connections = new Set<string>()

  constructor(context: DeviceContext) {
    this.#context = context
    this.held = new HeldTimes(context)
  }

  get size(): number {
    return this.#changes.size
  }

  /** The part of their limit that the changes use. */
  get fill(): number {
    return (this.#changes.size * limitBytesPerChange) / this.#context.table.limitBytes
  }

  get(key: string): DeviceChange | undefined {
    return this.#changes.get(key)
  }

  /** The change to add to. Undefined: too many are waiting. */
  open(key: string): DeviceChange | undefined {
    let change = this.#changes.get(key)
    if (change === undefined && this.fill < 1) this.#changes.set(key, (change = new DeviceChange()))
    return change
  }

  /** As `open`, for a connect or disconnect. */
  openConnection(key: string): DeviceChange | undefined {
    const change = this.open(key)
    if (change !== undefined) this.#connections.add(key)
    return change
  }

  /** As `openConnection`, but beyond the limit, because no sweep repeats the change. The rows of gateways limit their number. */
  openGateway(key: string): DeviceChange {
    if (!this.#changes.has(key)) this.#changes.set(key, new DeviceChange())
    return this.openConnection(key)!
  }

  discard(key: string): void {
    this.#changes.delete(key)
    this.#connections.delete(key)
  }

  /** Also if it is not written yet. */
  lastConnection(key: string): RowConnection | undefined {
    const waiting = this.get(key)?.connection
    const text = waiting ? undefined : this.#context.table.rows.get(key)
    return text === undefined ? waiting : new LazyRow(text).connection
  }

  /** The latest first, with those that are not written yet. */
  disconnectsOf(key: string): readonly DeviceDisconnect[] {
    const row = this.#context.table.get(key) ?? emptyRow
    const known = mergeDisconnects(row.disconnects, this.held.get(key, row)?.disconnects ?? [])
    return mergeDisconnects(known, this.get(key)?.disconnects ?? [])
  }

  /** Also if it is not written yet. */
  problemOf(key: string, rejectedSinceMs = Infinity): RowRefusal | undefined {
    const refusal = this.get(key)?.refusal ?? new LazyRow(this.#context.table.rows.get(key) ?? '').refusal
    if (refusal && refusal.atMs >= rejectedSinceMs) return refusal
    return refusal && problemOf({ refusal, disconnects: this.disconnectsOf(key) })
  }

  /** Writes the changes that are waiting now, one in each step. */
  writeAll(saving: Saving = 'times'): Steps<void> {
    return this.#writeEach(this.#changes, (key) => this.write(key, saving))
  }

  /** As `writeAll`, but only for the devices that have connected or disconnected. */
  writeConnections(): Steps<void> {
    return this.#writeEach(this.#connections, (key) => this.write(key, 'times'))
  }

  /** Writes the times that are held back, and looks at one device in each step. */
  writeHeld(which: 'due' | 'all'): Steps<void> {
    return this.#writeEach(this.held, (key) => {
      if (which === 'all') this.writeTimes(key)
      else if (this.held.isDue(key)) this.#write(key, this.get(key) ?? new DeviceChange(), 'wakes')
    })
  }

  write(key: string, saving: Saving = 'nothing'): void {
    const change = this.#changes.get(key)
    if (change) this.#write(key, change, saving)
  }

  /** As `write`, but also if only times are held back. */
  writeTimes(key: string): void {
    if (this.held.has(key)) this.#write(key, this.get(key) ?? new DeviceChange(), 'nothing')
    else this.write(key)
  }

  /** Writes or holds back a row that has a later report. @param next has the unchanged objects of `row`, which is the present one */
  writeReport(key: string, row: DeviceRow, next: DeviceRow): void {
    const whole = this.#applied(next, new DeviceChange(), this.held.get(key, row))
    if (!this.held.hold(key, row, whole)) this.#set(key, whole)
  }

  #write(key: string, change: DeviceChange, saving: Saving): void {
    const context = this.#context
    const known = currentRow(context, key)
    const { attributes } = change
    const row = this.#applied(known, change, this.held.get(key, known))
    const next = attributes && context.table.fill < 1 ? withAttributes(context, row, attributes) : row
    const maySave = saving !== 'nothing' && !change.hasFault
    if (maySave && saving === 'wakes' && this.#isWake(key, known, next)) return
    this.discard(key)
    if (isTombstone(row) || !(hasRoomFor(context, row) || context.table.rows.get(key) !== undefined))
      this.held.delete(key)
    else if (!maySave || !this.held.hold(key, known, next)) this.#set(key, next)
  }

  #set(key: string, row: DeviceRow): void {
    this.held.delete(key)
    this.#context.table.set(key, row)
  }

  #isWake(key: string, known: DeviceRow, next: DeviceRow): boolean {
    const { connection } = next
    if (!connection?.isOpen || known.connection?.isOpen !== false || !this.#connections.has(key)) return false
    if (this.#context.clock.wall() - connection.atMs >= wakeMs) return false
    return this.held.isRoutine(key, known, { ...next, connection: { ...connection, isOpen: false } })
  }

  /** A full store keeps its reserve for other records. */
  *#writeEach(keys: { readonly size: number; keys(): Iterable<string> }, write: (key: string) => void): Steps<void> {
    let left = keys.size
    for (const key of keys.keys()) {
      if (left-- === 0 || this.#context.store.full) return
      write(key)
      yield
    }
  }

  /** It names each field, because a spread takes several times as long. */
  #applied(row: DeviceRow, change: DeviceChange, held: Times = emptyRow): Complete<DeviceRow> {
    const lastMessageMs = Math.max(row.lastMessageMs, held.lastMessageMs, change.lastMessageMs)
    const { connection = held.connection, refusal } = change
    // Several nodes may write their held connections at once, and the latest must win.
    const stampMs = (change.connection ? undefined : connection?.stampMs) ?? Math.floor(this.#context.clock.wall())
    const hasReturned = connection && row.connection && !isSame(connection, row.connection)
    return {
      removedMs: row.removedMs,
      account: change.account > row.account ? change.account : row.account,
      isEstablished: row.isEstablished || change.isEstablished || hasReturned === true,
      firstConnectMs: earlier(row.firstConnectMs, change.firstConnectMs),
      lastMessageMs,
      firstDeniedMs: lastMessageMs > 0 ? row.firstDeniedMs : earlier(row.firstDeniedMs, change.firstDeniedMs),
      silentEventMs: row.silentEventMs,
      activeEventMs: row.activeEventMs,
      connection: connection ? this.#laterConnection(row.connection, connection, stampMs) : row.connection,
      disconnects: mergeDisconnects(row.disconnects, mergeDisconnects(held.disconnects, change.disconnects)),
      presence: mergePresence(row.presence, mergePresence(held.presence, change.presence)),
      refusal: refusal ? { ...refusal, atMs: Math.max(refusal.atMs, (row.refusal?.atMs ?? 0) + 1) } : row.refusal,
      attributes: row.attributes,
      report: mergeReports(row.report, held.report),
    }
  }

  #laterConnection(known: RowConnection | undefined, own: RowConnection, stampMs: number): RowConnection {
    const { runs } = this.#context
    // The device has moved to another node, which has written its row first.
    const hasMoved = known && !own.isOpen && known.node !== own.node && (runs.isLive(known) || known.atMs > own.atMs)
    if (hasMoved && !displaces(this.#context, own, known)) {
      const kept = withFingerprintOf(known, own)
      return kept === known ? known : { ...kept, stampMs: known.stampMs + 1 }
    }
    // Only the change has this object, so it needs no copy.
    return Object.assign(withFingerprintOf(own, known), { stampMs: Math.max(stampMs, (known?.stampMs ?? 0) + 1) })
  }
}

/** A client whose id is the name of its user takes that row from nameless clients, even if it has left and they have not. */
export function displaces({ settings }: DeviceContext, own: RowConnection, other: RowConnection): boolean {
  return own.client === '' && other.client !== '' && settingsFor(settings, own.groups).identifyBy !== 'user'
}

export function isSame(one: RowConnection, other: RowConnection): boolean {
  return one.atMs === other.atMs && one.remote === other.remote && one.node === other.node
}
