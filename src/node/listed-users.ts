import {
  type AuthenticationResult,
  type Authenticator,
  type Identity,
  type UserListing,
  userIdentity,
  type UserTraits,
} from '../peers/access/identity.ts'
import type { SqlAuthenticator } from '../peers/access/login/sql.ts'
import type { Collection } from '../coordination/collections/collections.ts'
import type { AuthConfig } from './config/auth.ts'
import type { Config } from './config/config.ts'
import { storedUserOf, type UserLookup } from './stored-users.ts'

// A certificate or a pre-shared key proves only a name. The rest of the identity is that of the user with this name:
//
//   file of the listener ─▶ general files ─▶ store ─▶ files of other listeners ─▶ database ─▶ unlisted: no groups, no tenant
//
// A name is refused when it is unlisted if it has once logged in as a listed user, in any way, or if the node has seen the removal of
// its user, also at a start. Otherwise the removal of a user would free its certificate from the rules of its groups, and from its tenant.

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
  const now = listedUserOf(scope, stored, identity.user)
  if (!now) return identity.listedIn === 'sql' || identity.listedIn === 'nowhere' ? identity : undefined
  // A connected client can change neither its account nor its tenant.
  return now.listedIn === identity.listedIn && now.traits.tenant === identity.tenant
    ? withUser(identity, now)
    : undefined
}

/** Makes a proven name the user with that name. */
export class ListedUsers {
  /** If not, a new user concerns no connected client. */
  hasAcceptedOthers = false
  /** Whether a users file had this user before the start, and no longer has it. */
  isLostFromFiles: (user: string) => boolean = () => false
  readonly #stored: UserLookup
  readonly #onceListed: Collection<{ readonly wasListed: true }>

  constructor(stored: UserLookup, onceListed: Collection<{ readonly wasListed: true }>) {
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
        const local = () => listedUserOf(scope, this.#stored, user)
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

  remember(user: string): void {
    if (!this.#onceListed.has(user)) this.#onceListed.setInitial(user, { wasListed: true })
  }

  #listed(identity: Identity): AuthenticationResult {
    this.remember(identity.user)
    return { identity }
  }

  #unlisted(identity: Identity, { auth, listenerAuth }: AuthSections): AuthenticationResult {
    const { user } = identity
    const listsUsers = (one: AuthConfig | undefined) => one?.stored || (one?.users ?? one?.mosquitto ?? one?.sql)
    const wasListed = this.#onceListed.has(user) || this.isLostFromFiles(user)
    if (wasListed && [auth, ...(listenerAuth?.values() ?? [])].some(listsUsers))
      return { denied: 'its user was removed; list the user again to let it in', verifiedUser: user }
    return { identity: { ...identity, listedIn: 'nowhere' } }
  }
}

function withUser(identity: Identity, { traits, listedIn }: ListedUser): Identity {
  const { groups: _groups, clientId: _clientId, disabled: _disabled, ...proven } = identity
  return { ...proven, ...userIdentity(identity.user, traits, identity.source), listedIn }
}
