import type { Steps } from '../../base/util/steps.ts'
import { currentRow, withAttributes } from './attributes.ts'
import type { DeviceContext } from './context.ts'
import type { DeviceDisconnect } from './device.ts'
import { settingsFor } from './groups.ts'
import { LazyRow } from './lazy-row.ts'
import { earlier, mergeDisconnects, mergePresence } from './merge.ts'
import { problemOf } from './problems.ts'
import { hasRoomFor } from './retention.ts'
import { type DeviceRow, emptyRow, isTombstone, type RowConnection, type RowPresence, type RowRefusal } from './row.ts'

/** What has happened to a device on this node since its row was written. */
export class DeviceChange {
  account = ''
  isEstablished = false
  firstConnectMs = 0
  lastMessageMs = 0
  firstDeniedMs = 0
  /** The connection gets its stamp when the row is written. */
  connection: RowConnection | undefined = undefined
  disconnects = emptyRow.disconnects
  refusal: RowRefusal | undefined = undefined
  attributes: Map<string, string> | undefined = undefined
  presence: RowPresence | undefined = undefined
}

/** Names the optional fields too, so that a new one is not forgotten. */
type Complete<T> = T & Record<keyof T, unknown>

/** A waiting change takes about a quarter of this. */
const limitBytesPerChange = 2000

/** Collects the changes of each device, so that connections wait for no row, and a reconnect loop causes few writes. */
export class PendingChanges {
  readonly #context: DeviceContext
  /** The oldest first. */
  readonly #changes = new Map<string, DeviceChange>()
  /** The keys of the changes with a connect or disconnect. */
  readonly #connections = new Set<string>()

  constructor(context: DeviceContext) {
    this.#context = context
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
    return mergeDisconnects(this.#context.table.get(key)?.disconnects ?? [], this.get(key)?.disconnects ?? [])
  }

  /** Also if it is not written yet. */
  problemOf(key: string): RowRefusal | undefined {
    const refusal = this.get(key)?.refusal ?? new LazyRow(this.#context.table.rows.get(key) ?? '').refusal
    return refusal && problemOf({ refusal, disconnects: this.disconnectsOf(key) })
  }

  /** Writes the changes that are waiting now, one in each step. */
  writeAll(): Steps<void> {
    return this.#writeEach(this.#changes)
  }

  /** As `writeAll`, but only for the devices that have connected or disconnected. */
  writeConnections(): Steps<void> {
    return this.#writeEach(this.#connections)
  }

  write(key: string): void {
    const context = this.#context
    const change = this.#changes.get(key)
    if (change === undefined) return
    this.discard(key)
    const row = this.#applied(currentRow(context, key), change)
    if (isTombstone(row) || !(hasRoomFor(context, row) || context.table.rows.get(key) !== undefined)) return
    const { attributes } = change
    context.table.set(key, attributes && context.table.fill < 1 ? withAttributes(context, row, attributes) : row)
  }

  /** A full store keeps its reserve for other records. */
  *#writeEach(keys: ReadonlySet<string> | ReadonlyMap<string, unknown>): Steps<void> {
    let left = keys.size
    for (const key of keys.keys()) {
      if (left-- === 0 || this.#context.store.full) return
      this.write(key)
      yield
    }
  }

  /** It names each field, because a spread takes several times as long. */
  #applied(row: DeviceRow, change: DeviceChange): Complete<DeviceRow> {
    const lastMessageMs = Math.max(row.lastMessageMs, change.lastMessageMs)
    const { connection, refusal } = change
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
      connection: connection ? this.#laterConnection(row.connection, connection) : row.connection,
      disconnects: mergeDisconnects(row.disconnects, change.disconnects),
      presence: mergePresence(row.presence, change.presence),
      refusal: refusal ? { ...refusal, atMs: Math.max(refusal.atMs, (row.refusal?.atMs ?? 0) + 1) } : row.refusal,
      attributes: row.attributes,
      report: row.report,
    }
  }

  #laterConnection(known: RowConnection | undefined, own: RowConnection): RowConnection {
    const { runs, clock } = this.#context
    // The device has moved to another node, which has written its row first.
    const hasMoved = known && !own.isOpen && known.node !== own.node && (runs.isLive(known) || known.atMs > own.atMs)
    if (hasMoved && !displaces(this.#context, own, known)) return known
    // Only the change has this object, so it needs no copy.
    return Object.assign(own, { stampMs: Math.max(Math.floor(clock.wall()), (known?.stampMs ?? 0) + 1) })
  }
}

/** A client whose id is the name of its user takes that row from nameless clients, even if it has left and they have not. */
export function displaces({ settings }: DeviceContext, own: RowConnection, other: RowConnection): boolean {
  return own.client === '' && other.client !== '' && settingsFor(settings, own.groups).identifyBy !== 'user'
}

export function isSame(one: RowConnection, other: RowConnection): boolean {
  return one.atMs === other.atMs && one.remote === other.remote && one.node === other.node
}
