import type { Audit, Party } from '../audit.ts'
import type { DenyingSource } from '../identity.ts'
import { clientIdOf, tenantOf } from '../../../sessions/client-key.ts'
import { addressOf, type Client } from '../../connections/client.ts'
import type { ClientIdentities } from './identities.ts'

/** Writes log-ins and refused packets to the audit log, if there is one. */
export class ClientAudit {
  /** A reload replaces `audit`. */
  readonly #access: { readonly audit: Audit | undefined }
  readonly #identities: ClientIdentities

  constructor(access: { readonly audit: Audit | undefined }, identities: ClientIdentities) {
    this.#access = access
    this.#identities = identities
  }

  /** @param by the source that has accepted the log-in */
  loggedIn(client: Client, by: DenyingSource, user: string | undefined, tenant?: string): void {
    this.#access.audit?.write({ event: 'log-in', party: partyOf(client, user, tenant), by })
  }

  logInDenied(client: Client, by: DenyingSource | undefined, user: string | undefined, why: string): void {
    this.#access.audit?.refused(`log-in\0${addressOf(client)}\0${user}\0${why}`, () => {
      return { event: 'log-in-denied', party: partyOf(client, user), by, why }
    })
  }

  /** A client has changed a stream. @param action create, grow, alter, trim or delete */
  changedStream(client: Client, action: string, stream: string): void {
    const identity = this.#identities.get(client)?.identity
    const party = partyOf(client, identity?.user, identity?.tenant)
    this.#access.audit?.write({
      event: 'administration',
      party,
      action,
      target: { stream },
      outcome: 'done',
      status: 200,
      result: {},
    })
  }

  /** A packet was refused. @param action connect, publish, will or subscribe */
  refused(client: Client, action: string, topic: string, why: string): void {
    this.#access.audit?.refused(`${action}\0${client.topicPrefix?.tenant}\0${client.clientId}`, () => {
      const identity = this.#identities.get(client)?.identity
      return { event: 'refused', party: partyOf(client, identity?.user, identity?.tenant), action, topic, why }
    })
  }

  /**
   * A will or a stored message was refused when it was to be published.
   * @param action will, delayed, commit or tx-check
   * @param key the session key of its client
   */
  refusedLater(action: string, key: string, user: string | undefined, topic: string, why: string): void {
    this.#access.audit?.refused(`${action}\0${key}`, () => {
      return { event: 'refused', party: { clientId: clientIdOf(key), user, tenant: tenantOf(key) }, action, topic, why }
    })
  }
}

function partyOf({ clientId, remote, scheme, transport }: Client, user: string | undefined, tenant?: string): Party {
  return { clientId, user, tenant, remote, protocol: scheme ?? transport.protocol }
}
