// A user whose tenant is not configured cannot log in. The broker still starts, because removing a tenant is how to lock its users out.

import { type ConfiguredTenants, tenantFault } from '../../clients/limits/tenants.ts'
import type { Config } from './config.ts'
import type { Problem } from './problem.ts'

export type UserTenants = Iterable<readonly [name: string, user: { readonly tenant?: string | undefined }]>

/** One problem for each tenant that is not configured. @param source the file to name */
export function unknownTenants(source: string, users: UserTenants, tenants: ConfiguredTenants): Problem[] {
  const found = new Map<string, { readonly first: string; more: number }>()
  for (const [name, { tenant }] of users) {
    if (tenant === undefined) continue
    const known = found.get(tenant)
    if (known) known.more++
    else if (tenantFault(tenants, tenant) !== undefined) found.set(tenant, { first: name, more: 0 })
  }
  return [...found].map(([tenant, { first, more }]) => {
    const who = `"${first}"${more > 0 ? ` and ${more} more` : ''}`
    const advice = `add tenants: { ${tenant}: {} }, and reload`
    return { source, message: `${who} cannot authenticate: ${tenantFault(tenants, tenant)}; ${advice}` }
  })
}

/** The same for all users files of a configuration. */
export function tenantWarnings({ auth, listenerAuth, tenants }: Config): Problem[] {
  return [auth, ...(listenerAuth?.values() ?? [])].flatMap((one) =>
    one?.users ? unknownTenants(one.users.file, one.users.users, tenants) : [],
  )
}

/** Why no client can use a tenant. Without log-ins, an AMQP client can name any tenant as its virtual host. */
export function whyTenantIsClosed(
  { auth, listenerAuth, listeners, tenants }: Config,
  tenant: string | undefined,
): string | undefined {
  const acceptsAll =
    auth === undefined && listenerAuth === undefined && listeners.some(({ protocol }) => protocol === 'amqp')
  return acceptsAll ? undefined : tenantFault(tenants, tenant)
}

/** Queues and streams whose tenant no client can use, with their keys. */
export function destinationWarnings(config: Config): [string[], string][] {
  return [...(config.destinations?.keys() ?? [])].flatMap((address): [string[], string][] => {
    const [kind, name = ''] = address.slice(1).split('/')
    const fault = whyTenantIsClosed(config, name.split('@')[1])
    return fault === undefined ? [] : [[[`${kind}s`, name], fault]]
  })
}
