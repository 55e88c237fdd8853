import { canEnd } from '../clients/access/authorization/accounts.ts'
import type { SqlAuthenticator } from '../clients/access/login/sql.ts'
import type { BrokerServices } from '../clients/broker-services.ts'
import { Slices } from '../base/util/steps.ts'
import { clientIdOf, tenantOf } from '../sessions/client-key.ts'
import type { Config } from './config/config.ts'
import { listedUserOf, provesNames, scopeOf } from './listed-users.ts'

const maxExamples = 20

const remedy =
  'to let the clients fetch their messages first, remove the tenant from their users until they have ' +
  'connected; otherwise let the sessions expire, or delete each with godwit sessions rm CLIENT'

/**
 * Up to 0.7.0, a certificate gave no tenant. The sessions of that time are not moved into the tenant, because their subscriptions
 * and messages belong to the topics outside of it.
 */
export async function warnOfSessionsWithoutTenant(
  config: Config,
  { sessions, collections, clock, host }: Pick<BrokerServices, 'sessions' | 'collections' | 'clock' | 'host'>,
  sql: Pick<SqlAuthenticator, 'traitsOf'> | undefined,
): Promise<void> {
  if (config.tenants.named.size === 0 && config.tenants.others === undefined) return
  const stored = collections.of('stored-users')
  const slices = new Slices(clock)
  const clients: string[] = []
  let unchecked = 0
  for (const { clientId: key, username, account, authName } of sessions.values()) {
    if (slices.isOver()) await slices.next()
    const scope = scopeOf(config, authName)
    if (username === undefined || canEnd(account) || tenantOf(key) !== undefined || !provesNames(scope.own)) continue
    const listed = listedUserOf(scope, stored, username)?.traits
    // It rejects while too many queries wait.
    const user = listed ?? (await sql?.traitsOf(username, clientIdOf(key)).catch(() => ({ denied: 'busy' })))
    if (user && 'denied' in user) unchecked++
    else if (user?.tenant !== undefined) clients.push(clientIdOf(key))
  }
  if (clients.length > 0)
    host.log.warn(
      { sessions: clients.length, clients: clients.slice(0, maxExamples), remedy },
      'some sessions have no tenant although their users do: clients that authenticate with a certificate ' +
        'get new sessions in that tenant',
    )
  if (unchecked > 0)
    host.log.warn(
      { sessions: unchecked },
      'auth.sql did not report whether the users of sessions without a tenant have one; the check is ' +
        'repeated at the next start',
    )
}
