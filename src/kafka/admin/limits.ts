import type { Broker } from '../../broker/broker.ts'
import { partitionAddress, topicPrefixOf } from '../../destinations/address.ts'
import { shareUsedUp } from '../../store/quotas.ts'

/** Queues, streams and partitions of clients on one node. */
interface Used {
  all: number
  tenant: number
  owner: number
}

/**
 * Why a client may not grow a topic from `before` to `count` partitions. Each counts on its node like a queue that the client has
 * created. This node checks for the others, because they create their partitions later, without asking.
 */
export function partitionsRefusal(
  broker: Broker,
  base: string,
  owner: string,
  before: number,
  count: number,
): string | undefined {
  const { configured, directory, hosted, partitions, self } = broker.destinations
  const tenant = topicPrefixOf(base)?.tenant
  const futureNodeOf = (address: string): string => partitions.candidatesFor(address)[0]!
  const nodes = new Map<string, { added: number; used: Used }>()
  for (let index = before; index < count; index++) {
    // This node creates partition 0. If it then has too many, one moves to the node that has too few.
    const planned = count > 1 ? [futureNodeOf(partitionAddress(base, index))] : []
    for (const node of new Set(index === 0 ? [self, ...planned] : planned)) {
      if (!nodes.has(node)) nodes.set(node, { added: 0, used: { all: 0, tenant: 0, owner: 0 } })
      nodes.get(node)!.added++
    }
  }
  for (const address of new Set([...configured.keys(), ...hosted.keys()])) {
    const created = hosted.get(address)?.state ?? partitions.originOf(address)
    if (created.origin !== 'client') continue
    const used = nodes.get(directory.nodesOf(address)[0] ?? futureNodeOf(address))?.used
    if (used === undefined) continue
    used.all++
    if (topicPrefixOf(address)?.tenant === tenant) used.tenant++
    if (created.owner === owner) used.owner++
  }
  return [...nodes.values()].map(({ added, used }) => nodeRefusal(broker, tenant, owner, used, added)).find(Boolean)
}

function nodeRefusal(
  { parts }: Broker,
  tenant: string | undefined,
  owner: string,
  used: Used,
  added: number,
): string | undefined {
  const refusal = (key: string, limit: number | undefined, total: number, own: number): string | undefined => {
    if (limit === undefined) return undefined
    if (total + added > limit) return `clients may create ${limit} queues, streams and partitions on a node (${key})`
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
