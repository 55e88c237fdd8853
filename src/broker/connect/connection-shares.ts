import type { ListenerRules } from '../../mqtt/listener-rules.ts'
import type { Peer } from '../../connections/peer.ts'
import type { Tenants } from '../../limits/tenants.ts'
import type { Tenant } from '../../sessions/tenant.ts'
import { ownerOf, type Quota, type Quotas } from '../../store/quotas.ts'
import type { Access } from './authentication.ts'

/** A limit, and the owner that a client has in it. */
type QuotaOwner = readonly [Quota, owner: string]

/**
 * Enforces the limits for connections, and gives each user a share of them. A connection counts from its log-in until the broker ends it:
 * other sockets have no owner, and would take the space that the shares leave.
 */
export class ConnectionShares {
  /** The limits of the whole node. */
  readonly limits = { maxConnections: Infinity, maxSockets: Infinity }
  onConnected = (_client: Peer): void => {}
  /** The broker has ended a connection. Its socket may still be open. */
  onClosed = (_client: Peer): void => {}
  readonly #quotas: Quotas
  readonly #tenants: Tenants
  readonly #access: Access
  readonly #ofNode: readonly Quota[]
  readonly #byScope = new WeakMap<ListenerRules | Tenant, Quota>()
  /** The verified user of each counted client. A reload may change whether names are verified. */
  readonly #users = new Map<Peer, string | undefined>()

  constructor(quotas: Quotas, tenants: Tenants, access: Access) {
    this.#quotas = quotas
    this.#tenants = tenants
    this.#access = access
    this.#ofNode = [
      quotas.create('maxConnections', () => this.limits.maxConnections),
      quotas.create('the limit of open files', () => this.limits.maxSockets),
    ]
  }

  /** The connections of all listeners. */
  get count(): number {
    return this.#users.size
  }

  countOf(listener: ListenerRules): number {
    return this.#byScope.get(listener)?.used ?? 0
  }

  /** Why the user of a client may not have a further connection. */
  refusal(client: Peer): string | undefined {
    for (const [quota, owner] of this.#claimsOf(client, this.#userOf(client))) {
      const hasShares = quota !== this.#byScope.get(client.listener) || !this.#hasNoUsers(client.listener)
      if (!hasShares && quota.used < quota.limit) continue
      const why = quota.refuse(owner)
      if (why !== undefined) return why
    }
    return undefined
  }

  connected(client: Peer): void {
    const user = this.#userOf(client)
    this.#users.set(client, user)
    for (const [quota, owner] of this.#claimsOf(client, user)) quota.take(owner, 1)
    this.onConnected(client)
  }

  /** Call it while the client has its session. */
  closed(client: Peer): void {
    const user = this.#users.get(client)
    if (this.#users.delete(client)) for (const [quota, owner] of this.#claimsOf(client, user)) quota.release(owner, 1)
    this.onClosed(client)
  }

  #userOf({ username }: Peer): string | undefined {
    return this.#quotas.verifiesUsers() ? username : undefined
  }

  /** All clients of such a listener are anonymous, so they have nobody to leave space for. */
  #hasNoUsers({ authName }: ListenerRules): boolean {
    return authName !== undefined && this.#access.byListener?.get(authName)?.methods?.length === 0
  }

  #claimsOf({ listener, topicPrefix }: Peer, user: string | undefined): QuotaOwner[] {
    const owner = ownerOf(topicPrefix?.tenant, user)
    const ofListener = this.#quotaOf(listener, 'listeners.maxConnections', () => listener.maxConnections ?? Infinity)
    const claims = [...this.#ofNode, ofListener].map((quota): QuotaOwner => [quota, owner])
    if (topicPrefix === undefined) return claims
    const tenant = this.#tenants.get(topicPrefix.tenant)
    const ofTenant = this.#quotaOf(tenant, `tenants.${tenant.name}.connections`, () => tenant.limits.connections)
    return [...claims, [ofTenant, ownerOf(undefined, user)]]
  }

  #quotaOf(scope: ListenerRules | Tenant, key: string, limit: () => number): Quota {
    let quota = this.#byScope.get(scope)
    if (quota === undefined) this.#byScope.set(scope, (quota = this.#quotas.unlisted(key, limit)))
    return quota
  }
}
