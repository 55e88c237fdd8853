import { isTenantName } from '../../../../base/message/tenant-name.ts'
import { VirtualHosts } from '../../../../clients/limits/virtual-hosts.ts'
import type { DefinitionChange } from '../definitions.ts'
import type { RabbitmqFile } from './file.ts'
import type { Target } from './target.ts'

/** The tenant of each virtual host. `/` has none. */
export type TenantNames = ReadonlyMap<string, string | undefined>

/** `/shop` becomes `shop`, unless that name could mean another tenant. */
export function planTenants(
  { vhosts }: RabbitmqFile,
  target: Target,
): { tenants: TenantNames; changes: DefinitionChange[] } {
  const { named = new Map<string, object>(), others } = target.files?.config.values.tenants ?? {}
  const known = new VirtualHosts(named)
  const used = new Set([
    ...target.users.values(),
    ...[...target.queues, ...target.exchanges].map(({ tenant }) => tenant),
  ])
  const taken = new Set([...used, ...named.keys(), ...vhosts.map(({ name }) => name)])
  // Without an entry, the broker itself derives the tenant from the virtual host.
  const needsEntries = target.hasLogIns && others === undefined
  const tenants = new Map<string, string | undefined>()
  const changes: DefinitionChange[] = []
  for (const { name: virtualHost } of vhosts) {
    const derived = known.tenantOf(virtualHost)
    tenants.set(virtualHost, derived)
    if (!needsEntries || derived === undefined || named.has(derived)) continue
    const short = virtualHost.replace(/^\//, '')
    const name = isTenantName(short) && !taken.has(short) && !used.has(derived) ? short : derived
    tenants.set(virtualHost, name)
    const after = name === virtualHost ? {} : { virtualHost }
    changes.push({ action: 'add', section: 'tenants', name, before: undefined, after })
  }
  return { tenants, changes }
}
