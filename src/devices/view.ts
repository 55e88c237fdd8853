import type { Affiliation } from '../access/identity.ts'
import type { Steps } from '../util/steps.ts'
import { valuesOf } from './attributes.ts'
import { type DeviceContext, hasEnded } from './context.ts'
import type { Device, DeviceDisconnect, DeviceName } from './device.ts'
import { settingsFor } from './groups.ts'
import { kindOf, nameOf, userKey } from './keys.ts'
import { decodeRow, type DeviceRow, emptyRow, isTombstone, lastContactMs, type RowConnection } from './row.ts'
import type { DeviceState } from './states.ts'
import { UserIndex } from './user-index.ts'

export interface ListVisitor {
  /** Called for each row of a device or user, before `device`. False: the row is left out. */
  row?(key: string, row: DeviceRow, name: DeviceName): boolean
  /** @param key undefined: the device has never connected */
  device(device: Device, key: string | undefined, row: DeviceRow): void
}

/** Derives the devices and their states from the rows and the users. */
export class DeviceView {
  /** Since then the rows could not be written, so later silence is not known. */
  frozenMs = Infinity
  /** A reload of the configuration replaces the index. */
  users: UserIndex
  readonly #context: DeviceContext
  /** Whether a user has ever had attributes. If not, a lookup for each device is saved. */
  #hasUserRows = false

  constructor(context: DeviceContext) {
    this.#context = context
    this.users = new UserIndex(context.users)
    for (const [key] of context.table.rows) this.#hasUserRows ||= kindOf(key) === 'user'
    context.table.rows.onChange(({ key, row }) => {
      this.#hasUserRows ||= kindOf(key) === 'user'
      if (row === undefined) this.users.forgetRow(key)
    })
  }

  /** Takes a step for every `itemsPerStep` rows and users. @param onlyId as in `DeviceList.visit` */
  *walk(visitor: ListVisitor, itemsPerStep: number, onlyId?: string): Steps<void> {
    const context = this.#context
    const { table } = context
    const { users } = this
    yield* users.update(itemsPerStep)
    const hasDevice = new Uint8Array(users.names.length)
    /** The refusals of users that have not connected with their name as the id. */
    const refused = new Map<string, DeviceRow>()
    let items = 0
    for (const [key, text] of table.rows) {
      if (++items % itemsPerStep === 0) yield
      // The key also has the user, whose rows decide whether it has never connected.
      if (onlyId !== undefined && !key.includes(onlyId)) continue
      // The row may have changed during the pause.
      const current = items % itemsPerStep === 0 ? table.rows.get(key) : text
      const kind = kindOf(key)
      if (kind === 'run' || current === undefined || (kind !== 'device' && !visitor.row)) continue
      const row = decodeRow(current)
      const name = nameOf(key)
      if (visitor.row?.(key, row, name) === false || kind !== 'device' || isTombstone(row)) continue
      const { id, user, tenant } = name
      const number = users.numberFor(key, user)
      const known = number < 0 ? undefined : users.affiliations[number]
      const listed = known?.tenant === tenant ? known : undefined
      if (!listed && hasEnded(context, user, row.account)) continue
      if (listed && id === user && !row.connection) {
        refused.set(id, row)
        continue
      }
      const device = this.#deviceOf(name, row, listed)
      if (device && listed) hasDevice[number] = 1
      if (device) visitor.device(device, row.connection && key, row)
    }
    for (let number = hasDevice.indexOf(0); number >= 0; number = hasDevice.indexOf(0, number + 1)) {
      if (++items % itemsPerStep === 0) yield
      const user = users.names[number]!
      const listed = onlyId === undefined || onlyId === user ? users.affiliations[number] : undefined
      const row = listed && (refused.get(user) ?? emptyRow)
      const device = row && this.#deviceOf({ id: user, user, tenant: listed.tenant }, row, listed)
      if (device) visitor.device(device, undefined, row)
    }
  }

  /** Undefined: the settings leave the device out of the list. */
  #deviceOf({ id, user, tenant }: DeviceName, row: DeviceRow, listed: Affiliation | undefined): Device | undefined {
    const { settings, runs } = this.#context
    const { connection, refusal } = row
    const groups = (listed ?? connection)?.groups ?? []
    const { isListed, identifyBy, silentAfterMs } = settingsFor(settings, groups)
    if (!isListed || (identifyBy === 'user' && user !== undefined && id !== user)) return undefined
    const isConnected = connection !== undefined && runs.isLive(connection)
    const lastDisconnect = connection?.isOpen && !isConnected ? this.#lossOf(row, connection) : row.disconnects[0]
    // A client that only subscribes is silent when it has been away for the time.
    const heardMs = row.lastMessageMs || row.firstDeniedMs || (isConnected ? undefined : lastDisconnect?.atMs)
    const silentSinceMs = heardMs === undefined ? undefined : this.#silentSinceMs(heardMs, silentAfterMs)
    let state: DeviceState = connection === undefined ? 'never-seen' : silentSinceMs === undefined ? 'active' : 'silent'
    const wasLast = refusal && !isConnected && refusal.atMs >= Math.max(lastContactMs(row), lastDisconnect?.atMs ?? 0)
    if (wasLast && (refusal.isOwn || state !== 'active')) state = 'refused'
    return {
      id,
      user,
      tenant,
      state,
      groups,
      client: connection && (connection.client || id),
      isConnected,
      node: connection?.node || undefined,
      remote: connection?.remote,
      firstConnectMs: row.firstConnectMs || undefined,
      lastConnectMs: connection?.atMs,
      lastMessageMs: row.lastMessageMs || undefined,
      silentSinceMs,
      isEstablished: row.isEstablished || (listed !== undefined && id === user),
      lastDisconnect,
      lastRefusal: refusal && {
        atMs: refusal.atMs,
        remote: refusal.remote,
        reason: refusal.reason,
        remedy: refusal.remedy,
      },
      attributes: valuesOf(row, this.#attributesOfUser(user, tenant)),
    }
  }

  #silentSinceMs(heardMs: number, silentAfterMs: number): number | undefined {
    const { runs, clock } = this.#context
    const nowMs = Math.min(clock.wall(), this.frozenMs)
    const sinceMs = heardMs + silentAfterMs > nowMs ? Infinity : runs.after(heardMs, silentAfterMs)
    return sinceMs > nowMs ? undefined : sinceMs
  }

  /** The end of a connection that its node could not record. */
  #lossOf(row: DeviceRow, connection: RowConnection): DeviceDisconnect {
    return {
      atMs: Math.max(this.#context.runs.endOf(connection), lastContactMs(row)),
      remote: connection.remote,
      reason: connection.node === '' ? 'the broker has stopped' : `node ${connection.node} was lost or has restarted`,
    }
  }

  #attributesOfUser(user: string | undefined, tenant: string | undefined): Map<string, string> | undefined {
    const row = this.#hasUserRows && user !== undefined ? this.#context.table.get(userKey(user, tenant)) : undefined
    return row && valuesOf(row)
  }
}
