// A log-in decides the tenant of a client. On a broker without log-ins, the virtual host does.
import type { BrokerParts } from '../../../broker/parts.ts'
import type { Client } from '../../../clients/connections/client.ts'
import { AmqpError } from '../wire/errors.ts'

export function hasLogIns({ sessions }: BrokerParts): boolean {
  return sessions.quotas.verifiesUsers()
}

/** Call it before `logIn`, which applies the limits and bans of the tenant. With log-ins, it does nothing. @throws AmqpError */
export function enterOpenTenant(parts: BrokerParts, client: Client, tenant: string | undefined): void {
  if (tenant === undefined || hasLogIns(parts)) return
  const why = parts.tenants.whyTooMany(tenant)
  if (why !== undefined) throw new AmqpError('notAllowed', why)
  client.topicPrefix = parts.tenants.get(tenant).topicPrefix
}
