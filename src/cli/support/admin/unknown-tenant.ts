import { api } from '../../../admin/api/index.ts'
import { type Io, warn } from '../io.ts'
import type { AdminClient } from './client.ts'

/**
 * For a command that stores something for a tenant. It only warns, because scripts may configure the tenant afterwards.
 * @param name undefined or empty: no tenant
 */
export async function warnOfUnknownTenant(client: AdminClient, name: string | undefined, io: Io): Promise<void> {
  if (!name) return
  // The command must not fail because of a warning.
  const answer = await client.call(api.stats.tenants, {}).catch(() => undefined)
  if (answer?.acceptsAll) return
  if (answer?.configured === undefined || answer.configured.some((one) => one === name || one === '*')) return
  const fault = `tenant "${name}" is not in the configuration, so its clients cannot authenticate`
  warn(io, `${fault}; correct the name, or add tenants: { ${name}: {} }, and reload`)
}
