import type { Affiliation } from '../../clients/access/identity.ts'
import { BucketMap, bucketOfHash } from '../../base/util/bucket-map.ts'
import { fnv, fnvStep } from '../../base/util/hash.ts'
import type { Steps } from '../../base/util/steps.ts'
import type { DirectoryUser, UserDirectory } from './context.ts'
import type { DeviceOwner } from './device.ts'
import { userDeviceKey } from './keys.ts'

/** Further combinations of tenant and groups are not shared between their users. */
const maxShared = 1000
const keyStartHash = fnv(userDeviceKey({ user: '', tenant: undefined }))

/**
 * Gives each user a number, and keeps its tenant and groups. A walk of the list needs these for each device, and would spend most
 * of its time on parsing stored users and on a set of their names.
 */
export class UserIndex {
  /** By number. A deleted user keeps its number, and has no affiliation. */
  readonly names: string[] = []
  readonly affiliations: (DirectoryUser | undefined)[] = []
  readonly #numbers = new BucketMap<number>(bucketOfUser)
  readonly #shared = new Map<string, Affiliation>()
  #directory: UserDirectory
  /** Lists of users that are still to be read. */
  readonly #unread: Iterator<string>[]
  readonly #changed: string[] = []
  readonly #onAdded: (user: string) => void

  /** @param onAdded called when a user gets its number */
  constructor(directory: UserDirectory, onAdded: (user: string) => void = () => {}) {
    this.#onAdded = onAdded
    this.#directory = directory
    this.#unread = [directory.names()[Symbol.iterator]()]
  }

  /** The index for the users after a reload: this one, if it can keep the stored users. */
  reloaded(directory: UserDirectory): UserIndex {
    const [before, after] = [this.#directory.namesInFiles, directory.namesInFiles]
    if (before === undefined || after === undefined) return new UserIndex(directory, this.#onAdded)
    this.#directory = directory
    this.#unread.push(before()[Symbol.iterator](), after()[Symbol.iterator]())
    return this
  }

  /** The number of the user in the key of a row. -1: the tenant has no such user. */
  numberFor({ user, tenant }: DeviceOwner): number {
    const number = user === undefined ? undefined : this.#numbers.get(user)
    if (number === undefined) return -1
    const known = this.affiliations[number]
    return known !== undefined && known.tenant === tenant ? number : -1
  }

  /** @param number a result of `numberFor` */
  affiliationOf(number: number): DirectoryUser | undefined {
    return number < 0 ? undefined : this.affiliations[number]
  }

  numberOf(user: string): number | undefined {
    return this.#numbers.get(user)
  }

  changed(user: string): void {
    this.#changed.push(user)
  }

  /** Reads the users that are new or have changed. Several walks may run this at the same time. */
  *update(usersPerStep: number): Steps<void> {
    for (let count = 1; ; count++) {
      const user = this.#changed.pop() ?? this.#nextUnread()
      if (user === undefined) return
      this.#read(user)
      if (count % usersPerStep === 0) yield
    }
  }

  #nextUnread(): string | undefined {
    for (; this.#unread.length > 0; this.#unread.shift()) {
      const next = this.#unread[0]!.next()
      if (!next.done) return next.value
    }
    return undefined
  }

  #read(user: string): void {
    let number = this.#numbers.get(user)
    if (number === undefined) {
      this.#numbers.set(user, (number = this.names.push(user) - 1))
      this.#onAdded(user)
    }
    const found = this.#directory.get(user)
    const shared = found && this.#share(found)
    this.affiliations[number] = found?.rotation ? { ...shared, rotation: found.rotation } : shared
  }

  /** The result also lacks the secrets of the user. */
  #share({ tenant, groups = [] }: Affiliation): Affiliation {
    const key = JSON.stringify([tenant, groups])
    const affiliation = this.#shared.get(key) ?? (tenant === undefined ? { groups } : { tenant, groups })
    if (this.#shared.size < maxShared) this.#shared.set(key, affiliation)
    return affiliation
  }
}

/** The bucket of the row of a device that is named after its user. So a walk over such rows finds the users in the cache of the CPU. */
function bucketOfUser(user: string): number {
  let hash = keyStartHash
  for (let at = 0; at < user.length; at++) hash = fnvStep(hash, user.charCodeAt(at))
  return bucketOfHash(hash)
}
