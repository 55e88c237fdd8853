import type { Affiliation } from '../clients/access/identity.ts'
import type { UserHashes } from '../clients/access/login/old-password.ts'
import type { OldPasswords } from '../clients/access/login/old-passwords.ts'
import type { StoredUser } from '../clients/access/stored-access.ts'
import type { BrokerServices } from '../clients/broker-services.ts'
import type { Config } from './config/config.ts'
import { firstUserGroup } from './config/first-user.ts'
import type { DirectoryUser, UserDirectory } from '../fleet/devices/context.ts'
import type { Device } from '../fleet/devices/device.ts'
import { filesOf, has, sectionsOf } from './user-files.ts'

/** The users that can log in with a configuration, for the list of devices. A user of a file hides a stored one with its name. */
export function userDirectoryOf(
  config: Config,
  { collections, accounts }: Pick<BrokerServices, 'collections' | 'accounts'>,
  oldPasswords: OldPasswords,
): UserDirectory {
  const files = filesOf(config)
  const stored = sectionsOf(config).some((auth) => auth.stored) ? collections.of<StoredUser>('stored-users') : undefined
  const withRotation = (name: string, user: (Affiliation & UserHashes) | undefined): DirectoryUser | undefined => {
    const rotation = user && oldPasswords.validRotation(name, user)
    return rotation ? { ...user, rotation } : user
  }
  return {
    get size() {
      return files.reduce((sum, file) => sum + file.size, stored?.size ?? 0)
    },
    get(user) {
      for (const file of files) {
        const entry = file.get(user)
        if (entry) return withRotation(user, entry)
      }
      return withRotation(user, stored?.get(user))
    },
    *names() {
      for (const [at, users] of [...files, ...(stored ? [stored] : [])].entries()) {
        const earlier = files.slice(0, at)
        for (const user of users.keys()) if (!has(earlier, user)) yield user
      }
    },
    namesInFiles:
      stored &&
      function* () {
        for (const file of files) yield* file.keys()
      },
    isPerson: (user) => isPerson(config.people, user),
    isValid: (user, rotation) => oldPasswords.isValid(user, rotation),
    accountOf: (user) => (has(files, user) ? accounts.ofFile(user) : stored?.has(user) ? accounts.ofStored(user) : ''),
  }
}

/** Whether a user may log in to the dashboard with its password. */
export function isPerson(
  people: Config['people'],
  { tenant, groups = [] }: Pick<Device, 'tenant' | 'groups'> | Affiliation,
): boolean {
  return tenant === undefined && groups.some((group) => group === firstUserGroup || people?.groups.has(group))
}
