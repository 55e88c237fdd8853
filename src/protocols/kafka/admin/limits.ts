import { addCount } from '../../../base/util/add-count.ts'
import type { Broker } from '../../../broker/broker.ts'
import { topicPrefixOf } from '../../../destinations/address.ts'
import { shareUsedUp } from '../../../base/quotas/quotas.ts'

/** Queues, streams and partitions of clients on one node. */
interface Used {
  all: number
  tenant: number
  owner: number
}

/**
 * Each partition counts on its node like a queue that its client has created. This node checks the limits for the others, because
 * they create their partitions later, without asking.
 */
export class PartitionLimits {
  readonly #broker: Broker
  /** By the keys of `keysOf`. */
  readonly #counts = new Map<string, number>()
  /** The keys under which each address is counted. */
  readonly #counted = new Map<string, readonly string[]>()
  /** The addresses that have changed since they were counted. */
  readonly #changed: Set<string>

  constructor(broker: Broker) {
    const { configured, directory, hosted, tasks } = broker.destinations
    this.#broker = broker
    this.#changed = new Set([...configured.keys(), ...hosted.keys()])
    const countSoon = tasks.create(() => this.#countChanged())
    directory.onChange((address) => {
      this.#changed.add(address)
      countSoon()
    })
  }

  /** Why a client may not grow a topic from `before` to `count` partitions. This node has partition 0, or is to create it. */
  refusal(base: string, owner: string, before: number, count: number): string | undefined {
    const { partitions, self } = this.#broker.destinations
    const nodes = partitions.nodesFor(base, count, self).slice(before)
    this.#countChanged()
    for (const node of new Set(nodes)) {
      const [all = 0, ofTenant = 0, ofOwner = 0] = keysOf(node, base, owner).map((key) => this.#counts.get(key))
      const added = nodes.filter((one) => one === node).length
      const why = nodeRefusal(this.#broker, base, owner, { all, tenant: ofTenant, owner: ofOwner }, added)
      if (why !== undefined) return why
    }
    return undefined
  }

  #countChanged(): void {
    for (const address of this.#changed) {
      const keys = this.#keysOfAddress(address)
      for (const key of this.#counted.get(address) ?? []) addCount(this.#counts, key, -1)
      for (const key of keys) addCount(this.#counts, key, 1)
      if (keys.length > 0) this.#counted.set(address, keys)
      else this.#counted.delete(address)
    }
    this.#changed.clear()
  }

  /** None, unless a client has created the destination. */
  #keysOfAddress(address: string): readonly string[] {
    const { configured, directory, hosted, partitions, self } = this.#broker.destinations
    const created = hosted.get(address)?.state ?? (configured.has(address) ? partitions.originOf(address) : undefined)
    if (created?.origin !== 'client') return []
    const node = directory.nodesOf(address)[0] ?? partitions.candidatesFor(address)[0] ?? self
    return keysOf(node, address, created.owner)
  }
}

/** The keys of the counts of `Used`, in its order. */
function keysOf(node: string, address: string, owner: string | undefined): string[] {
  const scopes = [[], ['tenant', topicPrefixOf(address)?.tenant], ['owner', owner]]
  return scopes.map((scope) => JSON.stringify([node, ...scope]))
}

function nodeRefusal(
  { parts, destinations }: Broker,
  base: string,
  owner: string,
  used: Used,
  added: number,
): string | undefined {
  const refusal = (key: string, limit: number | undefined, total: number, own: number): string | undefined => {
    if (limit === undefined) return undefined
    if (total + added > limit)
      return `clients may create at most ${limit} queues, streams and partitions on a node (${key})`
    const most = parts.sessions.quotas.shareInTenant(limit, total, own)
    return own + added > most ? shareUsedUp(owner, key) : undefined
  }
  const tenant = topicPrefixOf(base)?.tenant
  const clientQueues = destinations.clientLimits.quota.limit
  if (tenant === undefined) return refusal('limits.clientQueues', clientQueues, used.all, used.owner)
  const ofTenant = parts.sessions.quotas.shareInTenant(clientQueues, used.all, used.tenant)
  if (used.all + added > clientQueues) return refusal('limits.clientQueues', clientQueues, used.all, used.owner)
  if (used.tenant + added > ofTenant) return shareUsedUp(owner, 'limits.clientQueues')
  return (
    refusal('limits.clientQueues', ofTenant, used.tenant, used.owner) ??
    refusal(`tenants.${tenant}.queues`, parts.tenants.get(tenant).limits.queues, used.tenant, used.owner)
  )
}
