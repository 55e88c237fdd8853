import type { Broker } from '../../broker/broker.ts'
import { topicPrefixOf } from '../../destinations/address.ts'
import { shareUsedUp } from '../../store/quotas.ts'

/**
 * Why a client may not add partitions. Each counts like a queue that it has created. Those of all nodes count, because the other
 * nodes create theirs later, without asking.
 */
export function partitionsRefusal(
  { destinations, parts }: Broker,
  base: string,
  owner: string,
  added: number,
): string | undefined {
  const { configured, hosted, partitions } = destinations
  const tenant = topicPrefixOf(base)?.tenant
  const used = { all: 0, tenant: 0, owner: 0 }
  for (const address of new Set([...configured.keys(), ...hosted.keys()])) {
    const created = hosted.get(address)?.state ?? partitions.originOf(address)
    if (created.origin !== 'client') continue
    used.all++
    if (topicPrefixOf(address)?.tenant === tenant) used.tenant++
    if (created.owner === owner) used.owner++
  }
  const refusal = (key: string, limit: number | undefined, total: number, own: number): string | undefined => {
    if (limit === undefined) return undefined
    if (total + added > limit) return `clients may create ${limit} queues, streams and partitions (${key})`
    return own + added > parts.sessions.quotas.shareInTenant(limit, total, own) ? shareUsedUp(owner, key) : undefined
  }
  const { clientQueues } = parts.limits
  if (tenant === undefined) return refusal('limits.clientQueues', clientQueues, used.all, used.owner)
  const ofTenant = parts.sessions.quotas.shareInTenant(clientQueues, used.all, used.tenant)
  return (
    refusal('limits.clientQueues', ofTenant, used.tenant, used.owner) ??
    refusal(`tenants.${tenant}.queues`, parts.tenants.get(tenant).limits.queues, used.tenant, used.owner)
  )
}
