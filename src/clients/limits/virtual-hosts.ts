// AMQP and STOMP clients name a tenant by its virtual host.
import { isTenantName } from '../../base/message/tenant-name.ts'
import { KeyedHash } from '../../base/util/keyed-hash.ts'

/** Stored queues have the resulting names, so the hash must never change. */
const hash = new KeyedHash('virtual host')
const maxReadableChars = 48

/** The tenant of a virtual host that the configuration does not list. */
export function tenantNameFor(virtualHost: string): string {
  return isTenantName(virtualHost) ? virtualHost : hashedName(virtualHost)
}

function hashedName(virtualHost: string): string {
  const readable = virtualHost.match(/[A-Za-z0-9]+/g)?.join('-') ?? 'host'
  return `${readable.slice(0, maxReadableChars)}-${hash.hash53(virtualHost).toString(36)}`
}

type NamedTenants = ReadonlyMap<string, { readonly virtualHost?: string | undefined }>

/** The virtual hosts of one configuration. */
export class VirtualHosts {
  readonly #named: NamedTenants
  readonly #tenants: ReadonlyMap<string, string>

  constructor(named: NamedTenants) {
    this.#named = named
    this.#tenants = new Map(Array.from(named.keys(), (tenant) => [this.of(tenant), tenant]))
  }

  of(tenant: string | undefined): string {
    return tenant === undefined ? '/' : (this.#named.get(tenant)?.virtualHost ?? tenant)
  }

  /** Undefined: no tenant of the configuration has this virtual host. */
  listedTenant(virtualHost: string): string | undefined {
    return this.#tenants.get(virtualHost)
  }

  /** Undefined: the default virtual host. A URL that ends with one slash has the empty name. */
  tenantOf(virtualHost: string): string | undefined {
    if (virtualHost === '/' || virtualHost === '') return undefined
    // A listed tenant with this name would have another virtual host.
    const unlisted = this.#named.has(virtualHost) ? hashedName : tenantNameFor
    return this.listedTenant(virtualHost) ?? unlisted(virtualHost)
  }

  /** Whether a client that has logged in to the tenant may call it so. */
  admits(tenant: string | undefined, virtualHost: string): boolean {
    if (virtualHost === tenant) return (this.listedTenant(virtualHost) ?? tenant) === tenant
    return (this.tenantOf(virtualHost) ?? tenant) === tenant
  }
}
