import type { BrokerServices } from '../../clients/broker-services.ts'
import { flatFilterOf, hasDottedLevel } from '../../base/message/amqp/dotted-levels.ts'
import { exchangePrefix } from '../../base/message/amqp/names.ts'
import type { Message } from '../../base/message/message.ts'
import { type Topic, topicMatches } from '../../base/message/topic.ts'
import { filterSize } from '../../sessions/session-size.ts'
import type { Tenant } from '../../sessions/tenant.ts'
import { type Quota, shareUsedUp } from '../../base/quotas/quotas.ts'
import { prefixOfAddress, publicFilters, topicPrefixOf } from '../address.ts'
import type { HostedDestination } from '../hosted-destination.ts'
import type { BindingIndex } from './binding-index.ts'
import { bindingKey, type ExchangeBinding, filterOf, hashType, testOf } from './binding.ts'

export interface BindingContext {
  readonly parts: Pick<BrokerServices, 'sessions' | 'limits' | 'tenants'>
  readonly index: BindingIndex
  /** The number of bindings of each owner. */
  readonly counts: Quota
  changed(hosted: HostedDestination, binding: ExchangeBinding, isPresent: boolean): void
}

interface BoundExchange {
  bindings: number
  /** See `BindingIndex.filtersBefore`. */
  filtersBefore: readonly string[]
  /** Whose share these filters use. */
  readonly owner: string
}

/**
 * The bindings of a queue or stream on this node. Each is a row of its own, so a change takes the same time with any number of them.
 *
 *   binding ─▶ its filter, and those of the links before its exchange ─▶ subscriptions ─▶ `takes`, if a filter can match too much
 */
export class QueueBindings implements Iterable<ExchangeBinding> {
  /** Some message of its filters may not be for it. A field, because each delivery reads it. */
  isTesting = false
  /** Changes that are not durable yet, or not known on all nodes. */
  unconfirmed = 0
  readonly #hosted: HostedDestination
  readonly #context: BindingContext
  /** By `bindingKey`, with the tenant in which each is counted. */
  readonly #bindings = new Map<string, { readonly binding: ExchangeBinding; readonly tenant: Tenant | undefined }>()
  readonly #exchanges = new Map<string, BoundExchange>()
  /** How often each filter is needed. */
  readonly #filters = new Map<string, number>()
  /** How many of these needs have a test. */
  #tests = 0
  /** How many of them also have a flat filter, whose messages always need a test. */
  #flattened = 0
  /** The filters of `isOwn`, and the state that has them. */
  #own: { readonly state: object; readonly filters: readonly string[] } | undefined = undefined

  constructor(hosted: HostedDestination, context: BindingContext) {
    this.#hosted = hosted
    this.#context = context
  }

  get size(): number {
    return this.#bindings.size
  }

  /** With the prefix of its tenant. */
  get filters(): Pick<ReadonlyMap<string, number>, 'has' | 'keys'> {
    return this.#filters
  }

  *[Symbol.iterator](): Iterator<ExchangeBinding> {
    for (const { binding } of this.#bindings.values()) yield binding
  }

  has(binding: ExchangeBinding): boolean {
    return this.#bindings.has(bindingKey(binding))
  }

  /** Who has added the binding. */
  ownerOf(binding: ExchangeBinding): string | undefined {
    return this.#bindings.get(bindingKey(binding))?.binding.owner
  }

  /** Whether a message of its subscriptions is for the destination: by a binding, or by a filter of its own. */
  takes(message: Message): boolean {
    if (this.#tests === 0 && !hasDottedLevel(message.topic)) return true
    return this.selects(message) || this.isOwn(message.topic)
  }

  /** Whether one of the bindings takes the message. */
  selects(message: Message): boolean {
    return this.size > 0 && this.#context.index.addressesFor(message).has(this.#hosted.destination.address)
  }

  /** Whether the destination gets the topic without a binding. */
  isOwn({ name }: Topic): boolean {
    const { destination, state } = this.#hosted
    if (this.#own?.state !== state) {
      const former = state.formerFilters?.map(({ filter }) => filter) ?? []
      this.#own = { state, filters: [...publicFilters(destination.address, state.definition), ...former] }
    }
    for (const filter of this.#own.filters) if (topicMatches(filter, name)) return true
    return false
  }

  /** Why there is no space for one more binding, which counts as a subscription. */
  refusal(binding: ExchangeBinding): string | undefined {
    const { parts, counts } = this.#context
    const { limits, sessions } = parts
    const { owner } = binding
    if (this.size >= limits.subscriptionsPerSession) return 'limits.subscriptionsPerSession is reached'
    const tenant = this.#tenant()
    const most = tenant?.limits.subscriptions ?? Infinity
    if (tenant && tenant.subscriptions >= most) return `its tenant is limited to ${most} subscriptions`
    if (tenant && counts.of(owner) >= sessions.quotas.shareInTenant(most, tenant.subscriptions, counts.of(owner)))
      return shareUsedUp(owner, `tenants.${tenant.name}.subscriptions`)
    const before = this.#exchanges.has(binding.exchange) ? [] : this.#filtersBefore(binding.exchange)
    // Other users may have bound the queue too.
    const own = Math.min(this.#hosted.shares.jointUse.bindingBytes, sessions.sessionQuota.of(owner))
    return sessions.sessionMemory.refuseGrowth(
      owner,
      this.#hosted.isTemporary,
      sizeOf(binding) + filtersSize(before),
      own,
    )
  }

  add(binding: ExchangeBinding): void {
    const key = bindingKey(binding)
    if (this.#bindings.has(key)) return
    const { address, context } = this.#hosted.destination
    const tenant = this.#tenant()
    this.#bindings.set(key, { binding, tenant })
    if (!context.tables.bindings.has(`${address}/${key}`)) context.tables.bindings.set(`${address}/${key}`, binding)
    if (tenant) tenant.subscriptions++
    this.#context.counts.take(binding.owner, 1)
    this.#hosted.shares.takeMemory(binding.owner, sizeOf(binding))
    this.#hosted.shares.jointUse.bindingBytes += sizeOf(binding)
    this.#follow(binding, 1)
  }

  remove(given: ExchangeBinding): void {
    const key = bindingKey(given)
    const { binding, tenant } = this.#bindings.get(key) ?? {}
    if (binding === undefined) return
    const { address, context } = this.#hosted.destination
    this.#bindings.delete(key)
    context.tables.bindings.delete(`${address}/${key}`)
    if (tenant) tenant.subscriptions--
    this.#context.counts.release(binding.owner, 1)
    this.#hosted.shares.releaseMemory(binding.owner, sizeOf(binding))
    this.#hosted.shares.jointUse.bindingBytes -= sizeOf(binding)
    this.#follow(binding, -1)
  }

  clear(): void {
    for (const binding of this) this.remove(binding)
  }

  /** Call it when the links before an exchange have changed. */
  linksChanged(exchange: string): void {
    const bound = this.#exchanges.get(exchange)
    if (bound) this.#setFiltersBefore(bound, this.#filtersBefore(exchange))
  }

  #follow(binding: ExchangeBinding, change: 1 | -1): void {
    // The node of the publisher selects the queue for a hash, so such a binding needs no subscription.
    if (binding.type === hashType) return this.#context.changed(this.#hosted, binding, change > 0)
    const { exchange, owner } = binding
    const bound = this.#exchanges.getOrInsertComputed(exchange, () => ({ bindings: 0, filtersBefore: [], owner }))
    if (bound.bindings === 0) this.linksChanged(exchange)
    bound.bindings += change
    if (bound.bindings === 0) {
      this.#setFiltersBefore(bound, [])
      this.#exchanges.delete(exchange)
    }
    this.#count(filterOf(binding), testOf(binding) !== undefined, change)
    this.#context.changed(this.#hosted, binding, change > 0)
  }

  #setFiltersBefore(bound: BoundExchange, filters: readonly string[]): void {
    const { shares } = this.#hosted
    for (const filter of filters) this.#count(filter, true, 1)
    for (const filter of bound.filtersBefore) this.#count(filter, true, -1)
    if (filters.length > 0) shares.takeMemory(bound.owner, filtersSize(filters))
    if (bound.filtersBefore.length > 0) shares.releaseMemory(bound.owner, filtersSize(bound.filtersBefore))
    bound.filtersBefore = filters
  }

  #count(shown: string, hasTest: boolean, change: 1 | -1): void {
    const filter = prefixOfAddress(this.#hosted.address) + shown
    const flat = flatFilterOf(filter)
    if (hasTest) this.#tests += change
    if (flat !== undefined) this.#flattened += change
    this.isTesting = this.#tests + this.#flattened > 0
    this.#countFilter(filter, change)
    if (flat !== undefined) this.#countFilter(flat, change)
  }

  #countFilter(filter: string, change: 1 | -1): void {
    const count = (this.#filters.get(filter) ?? 0) + change
    if (count === 0) this.#filters.delete(filter)
    else this.#filters.set(filter, count)
    if (count === Math.max(0, change)) this.#hosted.followFilter(filter)
  }

  #filtersBefore(exchange: string): string[] {
    return this.#context.index.filtersBefore(prefixOfAddress(this.#hosted.address), exchange)
  }

  #tenant(): Tenant | undefined {
    const name = topicPrefixOf(this.#hosted.destination.address)?.tenant
    return name === undefined ? undefined : this.#context.parts.tenants.get(name)
  }
}

/** A full queue refuses the messages of an exchange. It drops those of `amq.topic`, because a backend must not stop the devices. */
export function isRefusable({ name, hiddenBytes }: Topic): boolean {
  return name.startsWith(exchangePrefix, hiddenBytes)
}

/** An estimate of its memory in the store, the index, the subscriptions and the table for other nodes. */
function sizeOf(binding: ExchangeBinding): number {
  return 1500 + 5 * bindingKey(binding).length + 2 * filterSize(filterOf(binding))
}

function filtersSize(filters: readonly string[]): number {
  return filters.reduce((sum, filter) => sum + filterSize(filter), 0)
}
