import type { SendingRates } from './rates/message-rates.ts'
import { Traffic } from '../../mqtt/traffic.ts'
import { Tenant, type TenantLimits } from '../../sessions/tenant.ts'
import { tenantOf } from '../../sessions/client-key.ts'
import { VirtualHosts } from './virtual-hosts.ts'

export interface TenantSettings extends TenantLimits {
  /** For all its clients together. */
  readonly rates: SendingRates
  /** Default: the name of the tenant. */
  readonly virtualHost?: string | undefined
}

/** The tenants of the configuration. */
export interface ConfiguredTenants {
  readonly named: ReadonlyMap<string, TenantSettings>
  /** For each tenant that is not named; undefined: its clients are refused. */
  readonly others: TenantSettings | undefined
}

export const noTenants: ConfiguredTenants = { named: new Map(), others: undefined }

/** Why the users of a tenant cannot log in. Undefined: it is configured, or they have none. */
export function tenantFault({ named, others }: ConfiguredTenants, name: string | undefined): string | undefined {
  if (name === undefined || others !== undefined || named.has(name)) return undefined
  return `tenant "${name}" is not in the configuration, nor is "*"`
}

/** For unlisted virtual hosts, and for removed tenants, whose sessions and retained messages are kept until they expire. */
const unlimited: TenantSettings = {
  connections: Infinity,
  sessions: Infinity,
  subscriptions: Infinity,
  retained: { messages: Infinity, bytes: Infinity },
  rates: {},
}

/**
 * The tenants of this node.
 *
 *   active: has sessions ⇄ idle: has none ─▶ forgotten: if there are too many, the one that has been idle longest
 */
export class Tenants {
  readonly #maxTenants: number
  #configured: ConfiguredTenants
  readonly #active = new Map<string, Tenant>()
  readonly #idle = new Map<string, Tenant>()
  readonly #forgottenTraffic = new Traffic()
  forgotten = 0
  /** Replaced by a reload. */
  virtualHosts: VirtualHosts

  /** @param maxTenants limit for active and idle tenants; tenants with restored sessions may exceed it */
  constructor(configured: ConfiguredTenants, maxTenants = 10_000) {
    this.#configured = configured
    this.#maxTenants = maxTenants
    this.virtualHosts = new VirtualHosts(configured.named)
  }

  get size(): number {
    return this.#active.size + this.#idle.size
  }

  /** Why clients of this tenant are refused; undefined: they are accepted. */
  refusal(name: string): string | undefined {
    return tenantFault(this.#configured, name) ?? this.whyTooMany(name)
  }

  whyTooMany(name: string): string | undefined {
    if (this.#active.has(name) || this.#active.size < this.#maxTenants) return undefined
    return `tenant "${name}" would exceed the limit of ${this.#maxTenants} tenants`
  }

  /** Whether the configuration names the tenant, or its clients have used this node. */
  has(name: string): boolean {
    return this.#configured.named.has(name) || this.#active.has(name) || this.#idle.has(name)
  }

  get(name: string): Tenant {
    return this.#active.get(name) ?? this.#idle.get(name) ?? this.#add(name)
  }

  rates(name: string): SendingRates {
    return this.#settingsOf(name)?.rates ?? {}
  }

  /** The configuration key of its limits. */
  keyOf(name: string): string {
    return `tenants.${this.#configured.named.has(name) ? name : '*'}`
  }

  /** A session has begun here or was imported. @returns its tenant */
  join(key: string): Tenant | undefined {
    const name = tenantOf(key)
    if (name === undefined) return undefined
    const tenant = this.get(name)
    if (tenant.sessions++ === 0) {
      this.#idle.delete(name)
      this.#active.set(name, tenant)
    }
    return tenant
  }

  /** A session has ended or was moved to another node. */
  leave(tenant: Tenant): void {
    if (--tenant.sessions > 0) return
    this.#active.delete(tenant.name)
    this.#setIdle(tenant)
  }

  /** @returns true when rates have changed */
  reload(configured: ConfiguredTenants): boolean {
    const ratesOf = ({ named, others }: ConfiguredTenants) =>
      JSON.stringify([others?.rates, [...named].map(([name, { rates }]) => [name, rates])])
    const changed = ratesOf(configured) !== ratesOf(this.#configured)
    this.#configured = configured
    this.virtualHosts = new VirtualHosts(configured.named)
    for (const tenant of this.known()) tenant.limits = this.#settingsOf(tenant.name) ?? unlimited
    return changed
  }

  /** Names in the configuration. */
  get named(): Iterable<string> {
    return this.#configured.named.keys()
  }

  /** Whether the configuration has the tenant `*`. */
  get acceptsOthers(): boolean {
    return this.#configured.others !== undefined
  }

  *known(): Generator<Tenant, void, void> {
    yield* this.#active.values()
    yield* this.#idle.values()
  }

  /** Adds the traffic of all tenants to `sum`. */
  addTraffic(sum: Traffic): void {
    sum.add(this.#forgottenTraffic)
    for (const { traffic } of this.known()) sum.add(traffic)
  }

  #settingsOf(name: string): TenantSettings | undefined {
    return this.#configured.named.get(name) ?? this.#configured.others
  }

  #add(name: string): Tenant {
    const tenant = new Tenant(name, this.#settingsOf(name) ?? unlimited)
    this.#setIdle(tenant)
    return tenant
  }

  #setIdle(tenant: Tenant): void {
    this.#idle.set(tenant.name, tenant)
    if (this.size <= this.#maxTenants) return
    const [first] = this.#idle.values()
    this.#idle.delete(first!.name)
    this.#forgottenTraffic.add(first!.traffic)
    this.forgotten++
  }
}
