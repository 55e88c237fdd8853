import {
  type AuthenticationResult,
  type Authenticator,
  type Identity,
  type UserListing,
  userIdentity,
  type UserTraits,
} from '../clients/access/identity.ts'
import { nameProofsOf, proofWarning } from '../admin/api/name-proofs.ts'
import type { SqlAuthenticator } from '../clients/access/login/sql.ts'
import type { Collection } from '../coordination/collections/collections.ts'
import type { AuthConfig } from './config/auth.ts'
import type { Config } from './config/config.ts'
import { storedUserOf, type UserLookup } from './stored-users.ts'
import { filesOf, has, sectionsOf, type UserFile } from './user-files.ts'

// A certificate or a pre-shared key proves only a name. The rest of the identity is that of the user with this name:
//
//   file of the listener ─▶ general files ─▶ store ─▶ files of other listeners ─▶ database ─▶ unlisted
//
// An unlisted name has no tenant, and no groups except those of `auth.certificate.groups`.
//
// A name is refused when it is unlisted if it has once logged in as a listed user, in any way, or if the node has seen the removal of
// its user, also at a start. Otherwise the removal of a user would free its certificate from the rules of its groups, and from its tenant.
// The exception is a password_file that only other listeners use, see `ignoresPasswordFiles`.

type AuthSections = Pick<Config, 'auth' | 'listenerAuth'>

/** The log-ins of one listener, and those of the whole configuration. */
export interface ListingScope extends AuthSections {
  readonly own: AuthConfig | undefined
}

interface ListedUser {
  readonly traits: UserTraits
  readonly listedIn: UserListing
}

export function scopeOf({ auth, listenerAuth }: AuthSections, authName: string | undefined): ListingScope {
  return { own: authName === undefined ? auth : listenerAuth?.get(authName), auth, listenerAuth }
}

/** Whether one of these log-in methods proves only a name. */
export function provesNames(auth: AuthConfig | undefined): boolean {
  return (auth?.certificate ?? auth?.psk) !== undefined
}

/**
 * Whether proven names are independent of the password files, as in Mosquitto: no `auth` section has both, which is how a mosquitto.conf
 * converts. A line of such a file has no groups or tenant, so its removal cannot widen any permissions.
 */
export function ignoresPasswordFiles(config: AuthSections): boolean {
  const sections = sectionsOf(config)
  return (
    sections.some(provesNames) &&
    sections.some(({ mosquitto }) => mosquitto) &&
    sections.every((one) => !one.users && !one.sql && !(one.mosquitto && provesNames(one)))
  )
}

/** The user that a certificate or pre-shared key with this name authenticates as. */
function provenUserOf(scope: ListingScope, stored: UserLookup, name: string): ListedUser | undefined {
  if (!ignoresPasswordFiles(scope)) return listedUserOf(scope, stored, name)
  const traits = storedUserOf(scope.auth, stored, name)
  return traits && { traits, listedIn: 'store' }
}

/** The user that a file or the store has for a proven name. */
export function listedUserOf(
  { own, auth, listenerAuth }: ListingScope,
  stored: UserLookup | undefined,
  name: string,
): ListedUser | undefined {
  const inFileOf = (section: AuthConfig | undefined): ListedUser | undefined => {
    const traits = section?.users?.users.get(name) ?? section?.mosquitto?.get(name)
    return traits && { traits, listedIn: 'file' }
  }
  const inFile = inFileOf(own) ?? inFileOf(auth)
  if (inFile) return inFile
  const traits = storedUserOf(auth, stored, name)
  return traits ? { traits, listedIn: 'store' } : inFileOf([...(listenerAuth?.values() ?? [])].find(inFileOf))
}

/** The current identity of a connected client with a proven name; undefined: it must log in again. */
export function reviewListed(scope: ListingScope, stored: UserLookup, identity: Identity): Identity | undefined {
  const now = provenUserOf(scope, stored, identity.user)
  if (!now && identity.listedIn === 'nowhere') return asUnlisted(identity, scope)
  if (!now) return identity.listedIn === 'sql' ? identity : undefined
  // A connected client can change neither its account nor its tenant.
  return now.listedIn === identity.listedIn && now.traits.tenant === identity.tenant
    ? withUser(identity, now)
    : undefined
}

/** What a reload restores if it enables users of the users file. */
export function enabledUsersWarning(before: AuthSections, next: AuthSections): string | undefined {
  const enabled: string[] = []
  const proofs = nameProofsOf(sectionsOf(next))
  for (const [name, { disabled }] of (proofs.length > 0 && before.auth?.users?.users) || []) {
    const now = disabled && next.auth?.users?.users.get(name)
    if (now && !now.disabled) enabled.push(name)
  }
  return proofWarning(proofs, 'listed', enabled)
}

/** Makes a proven name the user with that name. */
export class ListedUsers {
  /** If not, a new user concerns no connected client. */
  hasAcceptedOthers = false
  /** Whether a users file had this user before the start, and no longer has it. */
  isLostFromFiles: (user: string) => boolean = () => false
  #ignoredFiles: readonly UserFile[] = []
  readonly #stored: UserLookup
  readonly #onceListed: Collection<{ readonly wasListed: boolean }>

  constructor(stored: UserLookup, onceListed: Collection<{ readonly wasListed: boolean }>) {
    this.#stored = stored
    this.#onceListed = onceListed
  }

  /** @param prover gives identities without groups, tenant and limits */
  around(prover: Authenticator, scope: ListingScope, sql: SqlAuthenticator | undefined): Authenticator {
    return {
      source: prover.source,
      authenticate: async (credentials) => {
        const proven = await prover.authenticate(credentials)
        if (proven === 'not-mine' || 'denied' in proven) return proven
        const { identity } = proven
        const { user } = identity
        const local = () => provenUserOf(scope, this.#stored, user)
        const row = sql && !local() ? await sql.traitsOf(user, credentials.clientId) : undefined
        // The user may have been stored during the query.
        const listed = local()
        if (listed) return this.#listed(withUser(identity, listed))
        if (row && 'denied' in row) return row
        this.hasAcceptedOthers = true
        if (!row) return this.#unlisted(identity, scope)
        return this.#listed({ ...identity, ...row, listedIn: 'sql' })
      },
    }
  }

  /** Call it with each configuration. */
  configure(config: AuthSections): void {
    this.#ignoredFiles = ignoresPasswordFiles(config) ? filesOf(config) : []
  }

  remember(user: string): void {
    if (has(this.#ignoredFiles, user)) return
    if (!this.#onceListed.has(user)) this.#onceListed.setInitial(user, { wasListed: true })
    else if (!this.wasListed(user)) this.#onceListed.set(user, { wasListed: true })
  }

  /** Drops the record of a user that an ignored password file still has. One that was removed earlier stays locked out. */
  release(user: string): void {
    if (this.wasListed(user)) this.#onceListed.set(user, { wasListed: false })
  }

  wasListed(user: string): boolean {
    return this.#onceListed.get(user)?.wasListed === true
  }

  #listed(identity: Identity): AuthenticationResult {
    this.remember(identity.user)
    return { identity }
  }

  #unlisted(identity: Identity, scope: ListingScope): AuthenticationResult {
    const { user } = identity
    const listsUsers = (one: AuthConfig | undefined) => one?.stored || (one?.users ?? one?.mosquitto ?? one?.sql)
    const isRemoved = ignoresPasswordFiles(scope)
      ? this.wasListed(user) && !has(filesOf(scope), user)
      : this.wasListed(user) || this.isLostFromFiles(user)
    if (isRemoved && sectionsOf(scope).some(listsUsers))
      return { denied: 'its user was removed; add the user again to restore access', verifiedUser: user }
    return { identity: asUnlisted(identity, scope) }
  }
}

function asUnlisted({ groups: _, ...proven }: Identity, { own }: ListingScope): Identity {
  const groups = proven.source === 'certificate' ? own?.certificateGroups : undefined
  return { ...proven, ...(groups && { groups }), listedIn: 'nowhere' }
}

function withUser(identity: Identity, { traits, listedIn }: ListedUser): Identity {
  const { groups: _groups, clientId: _clientId, disabled: _disabled, ...proven } = identity
  return { ...proven, ...userIdentity(identity.user, traits, identity.source), listedIn }
}
