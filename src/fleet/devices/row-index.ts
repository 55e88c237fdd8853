import { MultiMap } from '../../base/util/multi-map.ts'
import type { DeviceOwner } from './device.ts'
import { boundedName, deviceKey, kindOf, nameOf, namelessUserKey, userDeviceKey } from './keys.ts'
import { isOnlyReported } from './lazy-row.ts'

/** A map entry, and the header of its key. */
const bytesPerName = 70

/** Finds the rows of one id or user, so that a request for one device does not visit all. */
export class RowIndex {
  /** Keys by the id and by the user in them. Keys that follow from a single name are left out. */
  readonly #devices = new MultiMap<string>()
  readonly #nameless = new MultiMap<string>()
  /** By user: the devices that have only reported through gateways. They say nothing about the client ids of that user. */
  readonly #reported = new MultiMap<string>()

  /** A row has changed. */
  replace(key: string, before: string | undefined, row: string | undefined): void {
    if (row !== undefined && before !== undefined && isOnlyReported(row) === isOnlyReported(before)) return
    if (before !== undefined) this.#change(key, 'delete', before)
    if (row !== undefined) this.#change(key, 'add', row)
  }

  get bytes(): number {
    return (this.#devices.size + this.#nameless.size) * bytesPerName
  }

  /** The keys of the rows that have one of the names as their id or user, each once. Some of them may have no row. */
  *keysOf(names: readonly string[]): Iterable<string> {
    const seen = new Set<string>()
    for (const name of names) {
      const owner = { user: name, tenant: undefined }
      const single = [deviceKey({ id: name, user: undefined, tenant: undefined }), userDeviceKey(owner)]
      const indexed = [this.#devices, this.#nameless, this.#reported].flatMap((keys) => [
        ...keys.get(boundedName(name)),
      ])
      for (const key of [...single, namelessUserKey(owner), ...indexed]) if (seen.size < seen.add(key).size) yield key
    }
  }

  /** Includes the keys of all devices with this id, and of the clients of the user with this name. Some of them may have no row. */
  *keysWithId(id: string): Iterable<string> {
    yield deviceKey({ id, user: undefined, tenant: undefined })
    yield userDeviceKey({ user: id, tenant: undefined })
    yield* this.#devices.get(id)
  }

  /** The keys of the devices of a user, except the one whose id is the name of the user. */
  *otherIdsOf(owner: DeviceOwner): Iterable<string> {
    for (const key of this.#devices.get(boundedName(owner.user ?? ''))) {
      const name = nameOf(key)
      if (name.id !== name.user && isOf(name, owner)) yield key
    }
  }

  /** The keys of the nameless connections of a user, or of those without a user. */
  namelessOf(owner: DeviceOwner): string[] {
    const keys = [...this.#nameless.get(boundedName(owner.user ?? ''))]
    return keys.filter((key) => kindOf(key) === 'nameless' && isOf(nameOf(key), owner))
  }

  /** The keys of all nameless connections. Some are repeated. */
  *allNameless(): Iterable<string> {
    for (const name of this.#nameless.keys())
      yield* [...this.#nameless.get(name)].filter((key) => kindOf(key) === 'nameless')
  }

  /** The number of nameless connections with this user name, in all tenants. */
  namelessCount(user = ''): number {
    return this.#nameless.count(user)
  }

  #change(key: string, action: 'add' | 'delete', row: string): void {
    const kind = kindOf(key)
    if (kind === undefined || kind === 'run' || kind === 'user' || kind === 'gateway') return
    const { id, user, tenant } = nameOf(key)
    if (kind !== 'nameless' && tenant === undefined && (user === undefined || user === id)) return
    const keys = kind === 'device' ? this.#devices : this.#nameless
    keys[action](id, key)
    if (user !== undefined && kind === 'device' && isOnlyReported(row)) this.#reported[action](user, key)
    else if (user !== undefined || kind === 'nameless') keys[action](user ?? '', key)
  }
}

function isOf(name: DeviceOwner, { user, tenant }: DeviceOwner): boolean {
  return name.user === (user && boundedName(user)) && name.tenant === tenant
}
