import type { RetainedRefusal } from '../../retain/shares.ts'
import type { MemoryGuard } from './memory.ts'
import type { Tenants } from './tenants.ts'

/** The configuration key of the limit that keeps a message from being retained. */
export function retainedLimitKey(
  { memory, tenants }: { readonly memory: Pick<MemoryGuard, 'refusesNew'>; readonly tenants: Pick<Tenants, 'keyOf'> },
  { limit, isQuota }: RetainedRefusal,
  tenant: { readonly name: string } | undefined,
): string {
  if (memory.refusesNew) return 'memory.limitBytes'
  return `${isQuota ? tenants.keyOf(tenant!.name) : 'limits'}.${limit}`
}
