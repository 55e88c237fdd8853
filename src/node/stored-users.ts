import type { AuthenticationResult, Authenticator, Identity } from '../clients/access/identity.ts'
import { rotationOf } from '../clients/access/login/old-password.ts'
import type { OldPasswords } from '../clients/access/login/old-passwords.ts'
import { checkedHash } from '../clients/access/login/password-hash.ts'
import { PasswordAuthenticator, type PasswordCheck, type PasswordUser } from '../clients/access/login/passwords.ts'
import { parseVerifier, type ScramUser } from '../clients/access/login/scram.ts'
import type { StoredUser } from '../clients/access/stored-access.ts'
import type { AuthConfig } from './config/auth.ts'
import type { Collection } from '../coordination/collections/collections.ts'

export type UserLookup = Pick<Collection<StoredUser>, 'get'>

export function isInFile(auth: AuthConfig | undefined, name: string): boolean {
  return auth?.users?.users.has(name) === true || auth?.mosquitto?.has(name) === true
}

/** A stored user who can log in with this configuration. A user of a file hides a stored one with the same name. */
export function storedUserOf(
  auth: AuthConfig | undefined,
  users: UserLookup | undefined,
  name: string,
): StoredUser | undefined {
  return auth?.stored && !isInFile(auth, name) ? users?.get(name) : undefined
}

/** The current identity of a client that has logged in as a stored user; undefined: it must log in again. */
export function reviewStored(auth: AuthConfig, users: UserLookup, identity: Identity): Identity | undefined {
  const user = storedUserOf(auth, users, identity.user)
  const isScram = identity.source === 'scram'
  if (!user || user.tenant !== identity.tenant || (isScram && !auth.scram)) return undefined
  const { oldPasswordOf: _, ...kept } = identity
  const renewed = { ...kept, groups: user.groups ?? [] }
  if ((isScram ? user.scram : user.password) === identity.storedSecret) return renewed
  const rotation = user.oldPassword === identity.storedSecret ? rotationOf(user) : undefined
  return rotation && { ...renewed, oldPasswordOf: rotation }
}

export function storedAuthenticator(
  auth: AuthConfig,
  users: Collection<StoredUser>,
  check: PasswordCheck,
  oldPasswords?: OldPasswords,
): Authenticator {
  // One authentication looks its user up several times, and each lookup would parse the row.
  let last: { name: string; version: number; user: PasswordUser | undefined } | undefined
  const table = {
    get size() {
      return users.size
    },
    get: (name: string) => {
      if (last?.name !== name || last.version !== users.version)
        last = { name, version: users.version, user: passwordUserOf(storedUserOf(auth, users, name)) }
      return last.user
    },
    at(index: number) {
      const name = users.sample(index)
      return name === undefined ? undefined : passwordUserOf(users.get(name))
    },
    nameAt: (index: number) => users.sample(index),
  }
  const passwords = new PasswordAuthenticator('users', table, check, undefined, oldPasswords)
  const afterChange = (result: AuthenticationResult): AuthenticationResult => {
    if (result === 'not-mine' || 'denied' in result) return result
    const reviewed = reviewStored(auth, users, result.identity)
    const identity = oldPasswords ? oldPasswords.watch(reviewed) : reviewed
    return identity ? { identity } : { denied: 'the user was changed during authentication', busy: true }
  }
  return {
    source: 'users',
    decoys: passwords,
    lookUp: table.get,
    authenticate(credentials) {
      const { version } = users
      const answer = passwords.authenticate(credentials)
      if (!(answer instanceof Promise)) return answer
      return answer.then((result) => (version === users.version ? result : afterChange(result)))
    },
  }
}

function passwordUserOf(user: StoredUser | undefined): PasswordUser | undefined {
  if (user?.password === undefined) return undefined
  const password = checkedHash(user.password)
  const { tenant, groups, oldPasswordUntil } = user
  const oldPassword = user.oldPassword === undefined ? undefined : checkedHash(user.oldPassword)
  const storedSecret = user.password
  return password && ({ tenant, groups, password, oldPassword, oldPasswordUntil, storedSecret } as PasswordUser)
}

export function scramUserOf(user: StoredUser | undefined): ScramUser | undefined {
  if (user?.scram === undefined) return undefined
  const scram = parseVerifier(user.scram)
  return typeof scram === 'string' ? undefined : { ...user, scram, storedSecret: user.scram }
}
