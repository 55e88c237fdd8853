import type { ListenerRules } from '../../mqtt/listener-rules.ts'
import type { Client } from '../../clients/connections/client.ts'
import type { Tenants } from '../../clients/limits/tenants.ts'
import type { Tenant } from '../../sessions/tenant.ts'
import { ownerOf, type Quota, type Quotas } from '../../base/quotas/quotas.ts'
import type { Access } from './authentication.ts'

/**
 * Enforces the limits for connections, and gives each user a share of them. A connection counts from its log-in until the broker ends it:
 * other sockets have no owner, and would take the space that the shares leave.
 */
export class ConnectionShares {
  /** The limits of the whole node. */
  readonly limits = { maxConnections: Infinity, maxSockets: Infinity }
  onConnected = (_client: Client): void => {}
  /** The broker has ended a connection. Its socket may still be open. */
  onClosed = (_client: Client): void => {}
  readonly #quotas: Quotas
  readonly #tenants: Tenants
  readonly #access: Access
  readonly #ofNode: Quota
  readonly #ofSockets: Quota
  readonly #byScope = new WeakMap<ListenerRules | Tenant, Quota>()
  /** The verified users of counted clients. A reload may change whether names are verified. */
  readonly #users = new Map<Client, string>()

  constructor(quotas: Quotas, tenants: Tenants, access: Access) {
    this.#quotas = quotas
    this.#tenants = tenants
    this.#access = access
    this.#ofNode = quotas.create('maxConnections', () => this.limits.maxConnections)
    this.#ofSockets = quotas.create('the limit of open files', () => this.limits.maxSockets)
  }

  /** The connections of all listeners. */
  get count(): number {
    return this.#ofNode.used
  }

  countOf(listener: ListenerRules): number {
    return this.#byScope.get(listener)?.used ?? 0
  }

  /** Why the user of a client may not have a further connection. */
  refusal(client: Client): string | undefined {
    const tenant = client.topicPrefix?.tenant
    const user = this.#userOf(client)
    const owner = ownerOf(tenant, user)
    return (
      this.#ofNode.refuse(owner) ??
      this.#ofSockets.refuse(owner) ??
      this.#refusalOfListener(client.listener, owner) ??
      (tenant === undefined ? undefined : this.#ofTenant(tenant).refuse(ownerOf(undefined, user)))
    )
  }

  /** Call it when the client gets its session. */
  connected(client: Client): void {
    const user = this.#userOf(client)
    if (user !== undefined) this.#users.set(client, user)
    this.#count(client, user, take)
    this.onConnected(client)
  }

  /** Call it once, while the client has its session. */
  closed(client: Client): void {
    if (client.session !== undefined) this.#count(client, this.#users.get(client), release)
    this.#users.delete(client)
    this.onClosed(client)
  }

  #userOf({ username }: Client): string | undefined {
    return this.#quotas.verifiesUsers() ? username : undefined
  }

  /** All clients of such a listener are anonymous, so they have nobody to leave space for. */
  #hasNoUsers({ authName }: ListenerRules): boolean {
    return authName !== undefined && this.#access.byListener?.get(authName)?.methods?.length === 0
  }

  #refusalOfListener(listener: ListenerRules, owner: string): string | undefined {
    if (listener.maxConnections === undefined) return undefined
    const quota = this.#ofListener(listener)
    return this.#hasNoUsers(listener) && quota.used < quota.limit ? undefined : quota.refuse(owner)
  }

  #count({ listener, topicPrefix }: Client, user: string | undefined, change: typeof take): void {
    if (listener.isProgram) return
    const owner = ownerOf(topicPrefix?.tenant, user)
    change(this.#ofNode, owner)
    change(this.#ofSockets, owner)
    change(this.#ofListener(listener), owner)
    if (topicPrefix !== undefined) change(this.#ofTenant(topicPrefix.tenant), ownerOf(undefined, user))
  }

  #ofListener(listener: ListenerRules): Quota {
    return this.#byScope.getOrInsertComputed(listener, () =>
      this.#quotas.unlisted('listeners.maxConnections', () => listener.maxConnections ?? Infinity),
    )
  }

  #ofTenant(name: string): Quota {
    const tenant = this.#tenants.get(name)
    return this.#byScope.getOrInsertComputed(tenant, () =>
      this.#quotas.unlisted(`tenants.${tenant.name}.connections`, () => tenant.limits.connections),
    )
  }
}

function take(quota: Quota, owner: string): void {
  quota.take(owner, 1)
}

function release(quota: Quota, owner: string): void {
  quota.release(owner, 1)
}
