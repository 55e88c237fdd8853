import { isExternalSource } from '../../../clients/access/identity.ts'
import { certificateOf } from '../../../clients/connections/certificate-facts.ts'
import { HookClient } from '../../../clients/connections/hook-arguments.ts'
import type { HookSubject } from '../../../clients/connections/hook-runner.ts'
import { ClientPermissions, type Holder } from '../../../clients/access/rules/permissions.ts'
import type { WillGrant, WillPacket } from '../../../mqtt/packets.ts'
import type { Topic } from '../../../base/message/topic.ts'
import type { LeftBy, StoredPublisher } from '../../../clients/access/authorization/stored-publisher.ts'
import { clientIdOf, tenantOf } from '../../../sessions/client-key.ts'
import type { Permitted, Rights } from '../../../sessions/rights.ts'
import type { Session } from '../../../sessions/session.ts'
import { type Client, clientInfo, type ClientSession } from '../../../clients/connections/client.ts'
import type { BrokerServices } from '../../../clients/broker-services.ts'

export type PublisherParts = Pick<
  BrokerServices,
  'sessions' | 'permissions' | 'identities' | 'pastBans' | 'publisherOrigins'
>

/** The client that a message is published for. */
export interface MessagePublisher {
  /** Its current permissions. */
  permitted(): Permitted
  hookSubject(): HookSubject
  /** The message was left earlier, and has passed its check then. */
  readonly wasAllowed?: boolean
}

/** Finds the permissions of a publisher, whether it is connected, offline, or known only from a stored message. */
export class Publishers {
  readonly #parts: PublisherParts

  constructor(parts: PublisherParts) {
    this.#parts = parts
  }

  /** A client that is connected, or has logged in and waits for CONNACK. */
  connected(client: Client): MessagePublisher {
    const { permissions } = this.#parts
    const hasTenant = client.topicPrefix !== undefined
    return {
      permitted: () => ({ hasTenant, rights: client.session ? client.session.rights : permissions.of(client) }),
      hookSubject: () => ({ info: clientInfo(client), waiting: client }),
    }
  }

  /** The session of a will. @param info of the connection that has left it, unless that was in another process */
  offline(session: Session, { left }: WillPacket, info?: HookClient): MessagePublisher {
    const { clientId: client, username, authName } = session
    const publisher = { client, username, authName, remote: '', willRemote: left?.remote, version: 5 } as const
    const rights = (): Rights | undefined => {
      const grant = grantInUse(session, left?.grant)
      return grant ? this.#parts.permissions.ofStored({ ...publisher, verifiedBy: 'other', ...grant }) : session.rights
    }
    return this.#detached(publisher, rights, () => info, left?.wasDenied !== true)
  }

  stored(publisher: StoredPublisher): MessagePublisher {
    const info = (): HookClient | undefined => {
      const connection = this.#parts.sessions.get(publisher.client)?.connection
      const isSame = connection?.remote === publisher.remote && connection.username === publisher.username
      return isSame ? clientInfo(connection) : undefined
    }
    return this.#detached(publisher, () => this.#rightsOf(publisher), info, true)
  }

  /**
   * For a message that was denied. No earlier verdict speaks for it, so its client must be connected if a hook or the rules of its
   * log-in decide.
   * @returns undefined if it cannot be checked now
   */
  denied(publisher: StoredPublisher, asksHook: boolean): MessagePublisher | undefined {
    const connection = this.#sessionOf(publisher)?.connection
    const isSame = connection !== undefined && (!asksHook || connection.username === publisher.username)
    if (!isSame && (asksHook || publisher.granted !== undefined)) return undefined
    return this.#detached(
      publisher,
      () => this.#rightsOf(publisher),
      () => connection && clientInfo(connection),
      false,
    )
  }

  /** What to store with an allowed will for `topic`. Undefined: the files decide, also after a restart. */
  grantOf(client: Client, topic: Topic): WillGrant | undefined {
    const holder = this.#parts.identities.holderOf(client)
    const { verifiedBy, groups, granted } = this.#identityOf(client.session!, holder, topic)
    return verifiedBy === 'other' ? { groups, granted } : undefined
  }

  /** What to store with a message for `topic`, so that it can be checked when its client is gone. */
  remember(client: Client, topic: Topic): StoredPublisher {
    const { remote, version, username } = client
    const session = client.session!
    const holder = this.#parts.identities.holderOf(client)
    const { clientId, authName, account } = session
    const fingerprint = certificateOf(client.transport)?.fingerprint
    return {
      facts: this.#parts.publisherOrigins.factsToStore(clientId, client),
      client: clientId,
      username,
      account,
      remote,
      fingerprint,
      leftMs: this.#parts.pastBans.leftMs({ client: clientId, username, remote, fingerprint }),
      version,
      authName,
      ...this.#identityOf(session, holder, topic),
    }
  }

  /** As `remember`, for the will of a session. */
  rememberOffline(session: Session, { left }: WillPacket, by: LeftBy, topic: Topic): StoredPublisher {
    const { username, rights, authName } = session
    const grant = grantInUse(session, left?.grant)
    if (grant) return { ...by, version: 5, authName, verifiedBy: 'other', ...grant }
    const isVerified = username !== undefined && this.#parts.sessions.quotas.verifiesUsers()
    const groups = rights instanceof ClientPermissions ? rights.basis.subject.groups : []
    const holder = isVerified ? { user: username, groups } : undefined
    return { ...by, version: 5, authName, ...this.#identityOf(session, holder, topic) }
  }

  #identityOf(
    { rights, tenant, authName }: ClientSession,
    holder: Holder | undefined,
    topic: Topic,
  ): Partial<StoredPublisher> {
    if (holder === undefined) return {}
    const { user, groups = [], source } = holder
    const own = rights instanceof ClientPermissions ? rights : undefined
    const isExternal = isExternalSource(source) || own?.hasExternalRules === true
    if (!isExternal && this.#parts.permissions.lists(user, tenant?.name, authName))
      return { username: user, verifiedBy: 'file' }
    return {
      username: user,
      verifiedBy: 'other',
      ...(groups.length > 0 && { groups }),
      granted: own?.ownActions(topic),
    }
  }

  /** A client that is connected may have a newer token than the one with which it has sent the message. */
  #rightsOf(publisher: StoredPublisher): Rights | undefined {
    const session = this.#sessionOf(publisher)
    return session ? session.rights : this.#parts.permissions.ofStored(publisher)
  }

  /** Undefined: the client is not connected, or not as the same user. */
  #sessionOf(publisher: StoredPublisher): Session | undefined {
    const { sessions, identities } = this.#parts
    const session = sessions.get(publisher.client)
    const user = publisher.verifiedBy && publisher.username
    const isConnected = session?.connection !== undefined && identities.holderOf(session.connection)?.user === user
    return isConnected && session.authName === publisher.authName ? session : undefined
  }

  /** Address rules apply to the connection that has left the message, wherever its client is now. */
  #detached(
    { client, username, remote, willRemote = remote, version }: StoredPublisher,
    rights: () => Rights | undefined,
    originalInfo: () => HookClient | undefined,
    wasAllowed: boolean,
  ): MessagePublisher {
    const tenant = tenantOf(client)
    return {
      permitted() {
        const current = rights()
        return { hasTenant: tenant !== undefined, rights: current?.from?.(willRemote) ?? current }
      },
      hookSubject() {
        const info = originalInfo()
        if (info) return { info }
        return { info: new HookClient({ id: clientIdOf(client), username, tenant, remote, version }), isRebuilt: true }
      },
      wasAllowed,
    }
  }
}

/** A session has the rules of its log-in until the broker restarts or the session moves. */
function grantInUse({ rights }: Session, grant: WillGrant | undefined): WillGrant | undefined {
  if (!(rights instanceof ClientPermissions)) return grant
  // If the log-in has proven only a name, the current files know more about it.
  return rights.hasExternalRules || (grant?.groups ?? grant?.granted) === undefined ? undefined : grant
}
