import { ClientPermissions, type Holder, Permissions } from '../../access/permissions.ts'
import type { Policy } from '../../access/rules.ts'
import { MqttError, Reason } from '../../mqtt/reason.ts'
import type { StoredPublisher } from '../stored/stored-publisher.ts'
import { clientIdOf, tenantOf } from '../../sessions/client-key.ts'
import type { Rights } from '../../sessions/rights.ts'
import type { Session } from '../../sessions/session.ts'
import type { Client } from '../client.ts'
import type { ClientIdentities } from './identities.ts'

/** Permissions of all users; a reload replaces it. */
export interface PolicySet {
  /** Empty: every client may do everything that its token does not limit. */
  readonly policies: readonly Policy[]
  /** Whose permissions a user has who is not connected; undefined: they may depend on the next log-in. */
  named(user: string): Holder | undefined
  /** Whether a users or password file has this user, with this tenant. Default: there are no such files. */
  lists?(user: string, tenant: string | undefined): boolean
}

export const openToAll: PolicySet = { policies: [], named: (user) => ({ user }) }

/** Shared, because a client may be refused a million times. */
export const notAllowed = {
  publish: new MqttError(Reason.notAuthorized, 'MQTT-3.3.5-2', 'no permission to publish to this topic'),
  retain: new MqttError(Reason.notAuthorized, 'MQTT-3.3.5-2', 'no permission to publish to this topic and retain it'),
  will: new MqttError(Reason.notAuthorized, 'MQTT-3.1.4-2', 'no permission to leave this will'),
  subscribe: new MqttError(Reason.notAuthorized, 'MQTT-3.9.3', 'no permission to subscribe to this filter'),
}

/** Sessions whose permissions are renewed in one tick after a reload: about a millisecond. */
const sessionsPerTick = 1000

/**
 * Computes what the client of each session may do.
 *
 *   log-in                ─▶ of(client)         by its identity, with the rules of its token
 *   restart, other node   ─▶ #ofOffline         by user name: as the files say, else nothing until the next log-in
 *   stored message        ─▶ ofStored           as the files say, else with the groups and rules of its log-in
 *   reload                ─▶ renewed            on first use, and in the following ticks for all other sessions
 */
export class SessionPermissions {
  readonly #permissions: Permissions
  readonly #identities: Pick<ClientIdentities, 'holderOf'>
  #policySet: PolicySet
  /** Sessions that have not been renewed since the last reload. */
  #outdated: Iterator<Session> | undefined = undefined

  constructor(policySet: PolicySet, identities: Pick<ClientIdentities, 'holderOf'>) {
    this.#policySet = policySet
    this.#permissions = new Permissions(policySet.policies)
    this.#identities = identities
  }

  /** Undefined: everything. */
  of(client: Client): Rights | undefined {
    return this.#permissions.limiting(this.#identities.holderOf(client), client.clientId)
  }

  /** @param before the permissions of the session before the reload */
  renewed(session: Session, before: Rights | undefined): Rights | undefined {
    if (session.connection) return this.of(session.connection)
    return before instanceof ClientPermissions && before.hasExternalRules ? before : this.#ofOffline(session)
  }

  #ofOffline({ username, clientId: key }: Session): Rights | undefined {
    const clientId = clientIdOf(key)
    if (username === undefined) return this.#permissions.limiting(undefined, clientId)
    const holder = this.#policySet.named(username)
    return holder === undefined ? untilLogIn : this.#permissions.limiting(holder, clientId)
  }

  lists(user: string, tenant: string | undefined): boolean {
    return this.#policySet.lists?.(user, tenant) === true
  }

  ofStored({ client, username: user, verifiedBy, groups = [], granted }: StoredPublisher): Rights | undefined {
    const clientId = clientIdOf(client)
    if (user === undefined || verifiedBy === undefined) return this.#permissions.limiting(undefined, clientId)
    if (verifiedBy === 'other')
      return this.#permissions.limiting({ user, groups, ...(granted !== undefined && { granted }) }, clientId)
    if (!this.lists(user, tenantOf(client))) return untilLogIn
    return this.#permissions.limiting(this.#policySet.named(user), clientId)
  }

  reload(policySet: PolicySet, sessions: Iterable<Session>): void {
    this.#policySet = policySet
    this.#permissions.reload(policySet.policies)
    this.#outdated = sessions[Symbol.iterator]()
  }

  /** Renews some sessions that have not been used since the reload: they would keep the old rules in memory. */
  tick(): void {
    for (let count = 0; count < sessionsPerTick && this.#outdated; count++) {
      const next = this.#outdated.next()
      if (next.done === true) this.#outdated = undefined
      else void next.value.rights
    }
  }
}

/** For a user who is in no file. Nothing is published for it. Queued messages are checked again after the log-in. */
const untilLogIn: Rights = {
  may: () => false,
  mayFilter: () => false,
  mayConsume: () => false,
  denies: () => false,
  publishes: () => false,
  receives: () => true,
  receivesAll: () => true,
}
