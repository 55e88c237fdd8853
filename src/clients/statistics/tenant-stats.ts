import type { RetainedStore } from '../../retain/retained.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import type { Tenant } from '../../sessions/tenant.ts'
import type { Tenants } from '../limits/tenants.ts'

/** One tenant on this node. Traffic and refusals count from the start of the node. */
export type TenantStats = Readonly<ReturnType<typeof statsOf>>

export interface TenantReport {
  /** Tenants without sessions whose figures were dropped because there were too many. */
  readonly forgotten: number
  /** By name. */
  readonly tenants: readonly TenantStats[]
  /** The names in the section `tenants`, which can include `*`. */
  readonly configured: readonly string[]
}

/** The figures of all tenants that the configuration names or that have had sessions or retained messages here. */
export function tenantStats(tenants: Tenants, retained: RetainedStore): TenantReport {
  const known = new Map([...tenants.known()].map((tenant) => [tenant.name, tenant]))
  const names = new Set([
    ...tenants.named,
    ...known.keys(),
    ...Array.from(retained.tenantPrefixes(), (tenantPrefix) => TenantTopicPrefix.tenantOf(tenantPrefix)),
  ])
  const rows = [...names].sort().map((name) => statsOf(name, known.get(name), retained))
  return {
    forgotten: tenants.forgotten,
    tenants: rows,
    configured: [...tenants.named, ...(tenants.acceptsOthers ? ['*'] : [])],
  }
}

/** The figures of up to `maxTenants` tenants: those with the most messages since the start. */
export function busiestTenants(tenants: Tenants, retained: RetainedStore, maxTenants: number): readonly TenantStats[] {
  const known = [...tenants.known()]
  const messages = ({ traffic }: Tenant): number => traffic.messagesIn + traffic.messagesOut
  const busiest =
    known.length <= maxTenants ? known : known.sort((a, b) => messages(b) - messages(a)).slice(0, maxTenants)
  return busiest.map((tenant) => statsOf(tenant.name, tenant, retained))
}

function statsOf(name: string, tenant: Tenant | undefined, retained: RetainedStore) {
  const { connections = 0, sessions = 0, subscriptions = 0, refused = 0, traffic } = tenant ?? {}
  const { messages, bytes } = retained.volume(new TenantTopicPrefix(name).text)
  const { messagesIn = 0, messagesOut = 0, bytesIn = 0, bytesOut = 0 } = traffic ?? {}
  return {
    tenant: name,
    connections,
    sessions,
    subscriptions,
    retainedMessages: messages,
    retainedBytes: bytes,
    messagesIn,
    messagesOut,
    bytesIn,
    bytesOut,
    refused,
  }
}
