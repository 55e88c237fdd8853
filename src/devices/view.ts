import type { Rotation } from '../access/login/old-password.ts'
import type { Steps } from '../util/steps.ts'
import { valuesOf } from './attributes.ts'
import { type DeviceContext, type DirectoryUser, hasEnded } from './context.ts'
import type { Device, DeviceName } from './device.ts'
import { settingsFor } from './groups.ts'
import { kindOf, nameOf, userKey } from './keys.ts'
import { LazyRow } from './lazy-row.ts'
import { ListedDevice } from './listed-device.ts'
import { type DeviceRow, isTombstone } from './row.ts'
import type { Runs } from './runs.ts'
import { UserIndex } from './user-index.ts'

export interface ListVisitor {
  /** Called for each row of a device or user, before `device`. False: the row is left out. */
  row?(key: string, row: DeviceRow, name: DeviceName): boolean
  /** @param key undefined: the device has never connected */
  device(device: Device, key: string | undefined, row: DeviceRow): void
}

const emptyRow = new LazyRow('')

/** Derives the devices from the rows and the users. */
export class DeviceView {
  /** Since then the rows could not be written, so later silence is not known. */
  frozenMs = Infinity
  /** A reload of the configuration can replace the index. */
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
    const { table, clock } = context
    const { users } = this
    yield* users.update(itemsPerStep)
    const hasDevice = new Uint8Array(users.names.length)
    /** The refusals of users that have not connected with their name as the id. */
    const refused = new Map<string, LazyRow>()
    let items = 0
    let nowMs = clock.wall()
    for (const [key, text] of table.rows) {
      if (++items % itemsPerStep === 0) {
        yield
        nowMs = clock.wall()
      }
      // The key also has the user, whose rows decide whether it has never connected.
      if (onlyId !== undefined && !key.includes(onlyId)) continue
      // The row may have changed during the pause.
      const current = items % itemsPerStep === 0 ? table.rows.get(key) : text
      const kind = kindOf(key)
      if (kind === 'run' || current === undefined || (kind !== 'device' && !visitor.row)) continue
      const row = new LazyRow(current)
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
      const device = this.#deviceOf(name, row, listed, nowMs)
      // A test of its password with `godwit pub` leaves a user as one that has never connected.
      if (device && listed && !device.hasLeftForGood) hasDevice[number] = 1
      if (device) visitor.device(device, row.connection && key, row)
    }
    for (let number = hasDevice.indexOf(0); number >= 0; number = hasDevice.indexOf(0, number + 1)) {
      if (++items % itemsPerStep === 0) yield
      const user = users.names[number]!
      const listed = onlyId === undefined || onlyId === user ? users.affiliations[number] : undefined
      if (listed && !refused.has(user) && context.users.isPerson?.(listed)) continue
      const row = listed && (refused.get(user) ?? emptyRow)
      const device = row && this.#deviceOf({ id: user, user, tenant: listed.tenant }, row, listed, nowMs)
      if (device) visitor.device(device, undefined, row)
    }
  }

  /** Undefined: the settings leave the device out of the list. */
  #deviceOf(name: DeviceName, row: LazyRow, listed: DirectoryUser | undefined, nowMs: number): Device | undefined {
    const groups = (listed ?? row.connection)?.groups ?? []
    const { isListed, identifyBy, silentAfterMs } = settingsFor(this.#context.settings, groups)
    if (!isListed || (identifyBy === 'user' && name.user !== undefined && name.id !== name.user)) return undefined
    return new ListedDevice(this, name, row, groups, listed, silentAfterMs, Math.min(nowMs, this.frozenMs))
  }

  get runs(): Runs {
    return this.#context.runs
  }

  isValid(user: string, rotation: Rotation): boolean {
    return this.#context.users.isValid?.(user, rotation) === true
  }

  attributesOfUser({ user, tenant }: DeviceName): Map<string, string> | undefined {
    const row = this.#hasUserRows && user !== undefined ? this.#context.table.get(userKey(user, tenant)) : undefined
    return row && valuesOf(row)
  }
}
