import { isAccountOfFile } from './accounts.ts'
import { ClientPermissions, type Holder, Permissions } from '../rules/permissions.ts'
import type { Policy } from '../rules/rules.ts'
import type { Log } from '../../../base/host.ts'
import { assert, MqttError, Reason } from '../../../base/message/reason.ts'
import type { StoredPublisher } from './stored-publisher.ts'
import { clientIdOf, tenantOf } from '../../../sessions/client-key.ts'
import type { Rights } from '../../../sessions/rights.ts'
import type { Session } from '../../../sessions/session.ts'
import type { Client, ClientSession } from '../../connections/client.ts'
import type { ClientIdentities } from './identities.ts'
import type { Remedy } from '../../../base/message/remedy.ts'
import { remedies } from '../../../base/message/remedies.ts'

/** Permissions of all users; a reload replaces it. */
export interface PolicySet {
  /** Empty: every client may do everything that its token does not limit. */
  readonly policies: readonly Policy[]
  /** Whose permissions a user has who is not connected; undefined: they may depend on the next log-in. */
  named(user: string): Holder | undefined
  /** Whether a file or the store has this user, with this tenant. Default: no. */
  lists?(user: string, tenant: string | undefined): boolean
  /** As `lists`, with any tenant. */
  has?(user: string): boolean
  /** There are files of users, and neither they nor the store have this one. */
  misses?(user: string): boolean
  /** What replaces this set for some listeners, by their `authName`. */
  readonly byListener?: ReadonlyMap<string, PolicySet>
  /** Each listener has its own set, so this one says nothing about a client that is not connected. */
  readonly isUnused?: boolean
}

interface RulesInUse {
  readonly policySet: PolicySet
  readonly permissions: Permissions
}

export const openToAll: PolicySet = { policies: [], named: (user) => ({ user }) }

/** Shared, because a client may be refused a million times. */
export const notAllowed = {
  publish: denial('MQTT-3.3.5-2', 'no permission to publish to this topic', remedies.publish),
  retain: denial('MQTT-3.3.5-2', 'no permission to publish a retained message to this topic', remedies.retain),
  will: denial('MQTT-3.1.4-2', 'no permission to set a last will on this topic', remedies.will),
  retainedWill: denial('MQTT-3.1.4-2', 'no permission to set a last will on this topic', remedies.retainedWill),
  subscribe: denial('MQTT-3.9.3', 'no permission to subscribe to this filter', remedies.subscribe),
  republish: denial('MQTT-3.9.3', 'no permission to subscribe to this filter', remedies.republish),
}

function denial(clause: string, why: string, remedy: Remedy): MqttError {
  return new MqttError(Reason.notAuthorized, clause, why, { remedy })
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
 *
 * The rules are those of the listener that the client has used last. If this node has no such listener, the client may do nothing
 * until its next log-in.
 */
export class SessionPermissions {
  /** A stand-in has users or rules that may differ from those of its node. What they refuse is not published, but kept. */
  areOfOtherNode = false
  /** By the `authName` of listeners. */
  readonly #rules = new Map<string | undefined, RulesInUse>()
  readonly #identities: Pick<ClientIdentities, 'holderOf'>
  /** Sessions that have not been renewed since the last reload. */
  #outdated: Iterator<Session> | undefined = undefined

  constructor(policySet: PolicySet, identities: Pick<ClientIdentities, 'holderOf'>) {
    this.#use(undefined, policySet)
    this.#identities = identities
  }

  get policySet(): PolicySet {
    return this.#rules.get(undefined)!.policySet
  }

  /** Undefined: everything. */
  of(client: Client, session = client.session): Rights | undefined {
    if (client.listener.isProgram) return undefined
    const rules = this.#rules.get(client.listener.authName)
    assert(rules !== undefined, 'a reload keeps the rules of open listeners')
    const holder = this.#identities.holderOf(client)
    return rules.permissions.limiting(holder, client.clientId, session?.sharesId)?.from(client.remote)
  }

  /** @param before the permissions of the session before the reload */
  renewed(session: ClientSession, before: Rights | undefined): Rights | undefined {
    if (session.connection) return this.of(session.connection, session)
    const earlier = before instanceof ClientPermissions ? before : undefined
    if (earlier?.hasExternalRules) return earlier.offline(earlier)
    const rights = this.#ofOffline(session, earlier)
    return rights && this.areOfOtherNode ? queuingAll(rights) : rights
  }

  /** As `renewed`, but never throws: it runs while other clients are served. A failure leaves no permissions until the next log-in. */
  renewedOrNone(session: ClientSession, before: Rights | undefined, log: Log): Rights | undefined {
    try {
      return this.renewed(session, before)
    } catch (err) {
      log.error({ client: clientIdOf(session.clientId), err }, "cannot compute a client's permissions")
      // Nothing more is sent to it, and its session stays unchanged until the stream reports its end.
      session.connection?.destroy()
      return untilLogIn
    }
  }

  /** The rights of a client that has no session here. It may receive everything if its rights depend on the log-in. */
  ofAbsent(username: string | undefined, clientId: string): Rights | undefined {
    return this.#ofOffline({ username, clientId, authName: undefined, account: '' })
  }

  #ofOffline(
    session: Pick<ClientSession, 'username' | 'clientId' | 'authName' | 'sharesId' | 'account'>,
    before?: ClientPermissions,
  ): Rights | undefined {
    const { username, clientId: key, authName, sharesId, account } = session
    const rules = this.#rules.get(authName)
    if (!rules || rules.policySet.isUnused) return untilLogIn
    const clientId = clientIdOf(key)
    if (username === undefined) return rules.permissions.limiting(undefined, clientId, sharesId)?.offline(before)
    // The groups of a user who may return to its file are unknown, and it must not miss messages for lack of them.
    if (isAccountOfFile(account) && rules.policySet.misses?.(username)) return untilLogIn
    const holder = rules.policySet.named(username)
    return holder === undefined ? untilLogIn : rules.permissions.limiting(holder, clientId, sharesId)?.offline(before)
  }

  /** Whether the files or the store have a user for the listener of a client. */
  hasUser({ listener }: Client, user: string): boolean {
    return this.#rules.get(listener.authName)?.policySet.has?.(user) === true
  }

  lists(user: string, tenant: string | undefined, authName: string | undefined): boolean {
    return this.#rules.get(authName)?.policySet.lists?.(user, tenant) === true
  }

  ofStored({
    client,
    username: user,
    verifiedBy,
    groups = [],
    granted,
    authName,
  }: StoredPublisher): Rights | undefined {
    const rules = this.#rules.get(authName)
    if (!rules || rules.policySet.isUnused) return untilLogIn
    const { policySet, permissions } = rules
    const clientId = clientIdOf(client)
    if (user === undefined || verifiedBy === undefined) return permissions.limiting(undefined, clientId)
    if (verifiedBy === 'other')
      return permissions.limiting({ user, groups, ...(granted !== undefined && { granted }) }, clientId)
    if (!this.lists(user, tenantOf(client), authName)) return untilLogIn
    return permissions.limiting(policySet.named(user), clientId)
  }

  reload(policySet: PolicySet, sessions: Iterable<Session>): void {
    this.#use(undefined, policySet)
    this.#outdated = sessions[Symbol.iterator]()
  }

  #use(authName: string | undefined, policySet: PolicySet): void {
    const known = this.#rules.get(authName)?.permissions
    known?.reload(policySet.policies)
    this.#rules.set(authName, { policySet, permissions: known ?? new Permissions(policySet.policies) })
    for (const [name, own] of policySet.byListener ?? []) this.#use(name, own)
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

/** As `untilLogIn`, but a will is published if the rights allow it. */
function queuingAll(rights: Rights): Rights {
  return {
    ...untilLogIn,
    may: (actions, topic) => rights.may(actions, topic),
    denies: (actions, topic) => rights.denies(actions, topic),
    publishes: (topic) => rights.publishes(topic),
    from: (remote) => queuingAll(rights.from?.(remote) ?? rights),
  }
}

/** For a user who is in no file. Nothing is published for it. Queued messages are checked again after the log-in. */
const untilLogIn: Rights = {
  may: () => false,
  mayFilter: () => false,
  mayConsume: () => false,
  denies: () => false,
  publishes: () => false,
  publishesAll: () => false,
  receives: () => true,
  deniesReceiving: () => false,
  receivesAll: () => true,
  receivesAny: () => true,
}
