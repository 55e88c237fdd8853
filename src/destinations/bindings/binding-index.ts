import { decodeContentProperties } from '../../base/message/amqp/content-properties.ts'
import { flatFilterOf, flatKeyOf, hasDottedLevel, isRespelledKey } from '../../base/message/amqp/dotted-levels.ts'
import { decodeTable, emptyTable, type FieldTable } from '../../base/message/amqp/field-table.ts'
import { amqpPropertiesOf } from '../../base/message/amqp/mqtt-properties.ts'
import { exchangePrefix, mqttExchange, routeOfTopic, topicOfRoute } from '../../base/message/amqp/names.ts'
import type { Message } from '../../base/message/message.ts'
import { amqpFactsOf } from '../../base/message/origin.ts'
import { type Topic, topicMatches, type TopicTable } from '../../base/message/topic.ts'
import { setNested } from '../../base/util/nested-map.ts'
import { FilterIndex } from '../../routing/filter-index.ts'
import type { HashKey } from '../../routing/path.ts'
import { attempt } from '../../base/util/attempt.ts'
import {
  bindingKey,
  type BindingTest,
  type ExchangeBinding,
  filterOf,
  hashType,
  type TestedMessage,
  testOf,
} from './binding.ts'
import { HashMember } from './consistent-hash.ts'
import { exchangeKey, type ExchangeLink } from './exchange-table.ts'

interface Indexed {
  /** The prefix of the tenant's topics. */
  readonly prefix: string
}

export interface KnownQueueBinding extends Indexed {
  readonly binding: ExchangeBinding
  readonly node: string
  readonly address: string
}

export interface KnownLink extends Indexed {
  readonly binding: ExchangeLink
  readonly node?: undefined
  readonly address?: undefined
}

export type KnownBinding = KnownQueueBinding | KnownLink

interface HashBinding {
  readonly known: KnownBinding
  readonly member: HashMember
}

type QueueTest = (address: string) => boolean

/** What routing needs to know besides the bindings. */
export interface RouteLookups {
  /** Which queues a hash can select. */
  readonly exists: QueueTest
  /** Asked about the creator of a binding that matches only the flat key, because a hashed message gets a new topic. */
  readonly mayRead: (owner: string, topic: Topic) => boolean
  readonly alternateOf: (prefix: string, exchange: string) => string | undefined
}

/** Without `exists`, a message ends at a hashing exchange. */
interface RouteOptions extends Partial<RouteLookups> {
  readonly isEnd?: (exchange: string) => boolean
}

interface Reached {
  readonly addresses: Set<string>
  readonly exchanges: ReadonlySet<string>
}

const dollar = 0x24

/** All bindings of the cluster: those of the queues on each node, and the links between exchanges. */
export class BindingIndex {
  readonly #topics: TopicTable
  readonly #byFilter: FilterIndex<string, { readonly known: KnownBinding; readonly test: BindingTest | undefined }>
  // By `exchangeKey`, and then by the key of the binding.
  readonly #from = new Map<string, Map<string, KnownBinding>>()
  readonly #into = new Map<string, Map<string, KnownLink>>()
  readonly #hashes = new Map<string, Map<string, HashBinding>>()
  /** One entry, with the filters of all messages that can come to a hashing exchange. */
  readonly #hashFilters: FilterIndex<true, true>
  #areHashFiltersOld = false
  /** All queues that test a message ask about it in a row. */
  #last: LastRouting | undefined = undefined

  constructor(topics: TopicTable, hashKey: HashKey) {
    this.#topics = topics
    this.#byFilter = new FilterIndex(hashKey)
    this.#hashFilters = new FilterIndex(hashKey)
  }

  get size(): number {
    return this.#byFilter.size
  }

  add(key: string, known: KnownBinding): void {
    const { prefix, binding } = known
    const isHashed = binding.type === hashType
    // A queue gets a hashed message under its own topic.
    const filters = isHashed && known.address !== undefined ? [] : withFlatFilter(prefix + filterOf(binding))
    this.#byFilter.set(key, { known, test: testOf(binding) }, filters)
    if (isHashed) {
      const member = new HashMember(known.address ?? known.binding.destination, Number(binding.routingKey))
      setNested(this.#hashes, exchangeKey(prefix, binding.exchange), key, { known, member })
    }
    this.#areHashFiltersOld ||= isHashed || known.address === undefined
    setNested(this.#from, exchangeKey(prefix, binding.exchange), key, known)
    if (known.address === undefined) setNested(this.#into, exchangeKey(prefix, known.binding.destination), key, known)
    this.#last = undefined
  }

  remove(key: string): KnownBinding | undefined {
    const known = this.#byFilter.get(key)?.known
    if (known === undefined) return undefined
    this.#byFilter.delete(key)
    const isHashed = known.binding.type === hashType
    if (isHashed) setNested(this.#hashes, exchangeKey(known.prefix, known.binding.exchange), key, undefined)
    this.#areHashFiltersOld ||= isHashed || known.address === undefined
    setNested(this.#from, exchangeKey(known.prefix, known.binding.exchange), key, undefined)
    if (known.address === undefined)
      setNested(this.#into, exchangeKey(known.prefix, known.binding.destination), key, undefined)
    this.#last = undefined
    return known
  }

  *all(): Generator<KnownBinding> {
    for (const ofExchange of this.#from.values()) yield* ofExchange.values()
  }

  /** The bindings of an exchange, by their keys. */
  from(prefix: string, exchange: string): ReadonlyMap<string, KnownBinding> {
    return this.#from.get(exchangeKey(prefix, exchange)) ?? none
  }

  /** Whether the queue or stream has this binding, whoever has added it. */
  binds(prefix: string, address: string, binding: ExchangeBinding): boolean {
    for (const known of this.from(prefix, binding.exchange).values()) {
      const isSimilar = known.address === address && known.binding.routingKey === binding.routingKey
      if (isSimilar && bindingKey(known.binding) === bindingKey(binding)) return true
    }
    return false
  }

  /** The links that lead to an exchange, by their keys. */
  into(prefix: string, exchange: string): ReadonlyMap<string, KnownLink> {
    return this.#into.get(exchangeKey(prefix, exchange)) ?? none
  }

  /** The filters of all links on which a message can come to an exchange, without the prefix. */
  filtersBefore(prefix: string, exchange: string): string[] {
    const filters = new Set<string>()
    const exchanges = new Set([exchange])
    for (const name of exchanges)
      for (const { binding } of this.into(prefix, name).values()) {
        exchanges.add(binding.exchange)
        filters.add(filterOf(binding))
      }
    return [...filters]
  }

  /** The bindings of queues that a message of an exchange can reach. */
  *queuesBehind(prefix: string, exchange: string): Generator<KnownQueueBinding> {
    const exchanges = new Set([exchange])
    for (const name of exchanges)
      for (const known of this.from(prefix, name).values())
        if (known.address === undefined) exchanges.add(known.binding.destination)
        else yield known
  }

  /** A copy with all links and the bindings on one node, and by address the filters to which its queues subscribe for them. */
  copyFor(node: string, hashKey: HashKey): { index: BindingIndex; filters: ReadonlyMap<string, readonly string[]> } {
    const index = new BindingIndex(this.#topics, hashKey)
    const filters = new Map<string, string[]>()
    for (const key of this.#byFilter.keys()) {
      const { known } = this.#byFilter.get(key)!
      if ((known.node ?? node) !== node) continue
      index.add(key, known)
      const { address, prefix, binding } = known
      if (address === undefined || binding.type === hashType) continue
      const own = filters.getOrInsert(address, [])
      for (const filter of [filterOf(binding), ...this.filtersBefore(prefix, binding.exchange)])
        own.push(...withFlatFilter(prefix + filter))
    }
    return { index, filters }
  }

  /** Whether a queue on the node may have subscribed to the topic for a binding. */
  mayExplain(node: string, topic: Topic): boolean {
    return this.#byFilter.matching(topic).some(({ value }) => (value.known.node ?? node) === node)
  }

  /** The addresses of the queues and streams whose bindings take a message, without those behind a hashing exchange. */
  addressesFor(message: Message): ReadonlySet<string> {
    const { topic, properties } = message
    const { properties: amqpProperties, routingKeys } = amqpFactsOf(message.origin)
    const last = this.#last
    if (
      last?.topic === topic &&
      last.properties === properties &&
      last.amqpProperties === amqpProperties &&
      last.routingKeys === routingKeys
    )
      return last.addresses
    if (this.#byFilter.matching(topic).length === 0) return noAddresses
    const { addresses } = this.#route(message)
    this.#last = { topic, properties, amqpProperties, routingKeys, addresses }
    return addresses
  }

  /** Whether a message on the topic may pass a hash or a link, and so need further copies. */
  mayBeIndirect(topic: Topic): boolean {
    return this.#mayBeHashed(topic) || this.#leavesExchange(topic)
  }

  /** At least the addresses that a message reaches through hashing exchanges. */
  hashedFor(message: Message, { exists, mayRead }: RouteLookups): string[] {
    if (!this.#mayBeHashed(message.topic)) return []
    return [...this.#route(message, { exists, mayRead }).addresses].filter(exists)
  }

  /** Whether links take a message of another exchange into `amq.topic`, also through the alternate exchanges of linked ones. */
  entersMqtt(message: Message, lookups: RouteLookups): boolean {
    return this.#leavesExchange(message.topic) && this.#route(message, lookups).exchanges.has(mqttExchange)
  }

  /** The addresses that a message reaches, also by a hash, without entering an exchange that `isEnd` selects. */
  addressesBefore(message: Message, exists: QueueTest, isEnd: (exchange: string) => boolean): string[] {
    return [...this.#route(message, { exists, isEnd }).addresses].filter(exists)
  }

  #mayBeHashed(topic: Topic): boolean {
    if (this.#areHashFiltersOld) this.#findHashFilters()
    return this.#hashFilters.matching(topic).length > 0
  }

  /** Whether the topic is of an exchange other than `amq.topic`, and matches the filter of a link. */
  #leavesExchange(topic: Topic): boolean {
    if (topic.wire[0] !== dollar || !topic.name.startsWith(exchangePrefix, topic.hiddenBytes)) return false
    return this.#byFilter.matching(topic).some(({ value }) => value.known.address === undefined)
  }

  #findHashFilters(): void {
    const filters = [...this.#hashes.values()].flatMap((bindings) => {
      const { prefix, binding } = bindings.values().next().value!.known
      return [filterOf(binding), ...this.filtersBefore(prefix, binding.exchange)].flatMap((filter) =>
        withFlatFilter(prefix + filter),
      )
    })
    this.#hashFilters.set(true, true, filters)
    this.#areHashFiltersOld = false
  }

  /** Visits each exchange once, so cycles end. In the first exchange, each routing key has a copy of its own. The later ones get all keys. */
  #route(message: Message, { exists, mayRead, alternateOf, isEnd }: RouteOptions = {}): Reached {
    const { topic, origin } = message
    const { exchange: first, routingKey } = routeOfTopic(topic.shown)
    const { routingKeys, properties } = amqpFactsOf(origin)
    const addresses = new Set<string>()
    const exchanges = new Set([first])
    if (first === mqttExchange && isRespelledKey(routingKey, routingKeys)) return { addresses, exchanges }
    // A slash in the key of an AMQP message is an ordinary character.
    const flatKey = properties === undefined && hasDottedLevel(topic) ? flatKeyOf(routingKey) : undefined
    const keys = routingKeys.length > 0 ? routingKeys.filter((key) => !isRespelledKey(key, routingKeys)) : [routingKey]
    if (flatKey !== undefined) keys.push(flatKey)
    const tested = testedMessage(message)
    let followed = 0
    const follow = (known: KnownBinding): void => {
      followed++
      if (known.address === undefined) exchanges.add(known.binding.destination)
      else addresses.add(known.address)
    }
    const passes = (test: BindingTest | undefined, key: string): boolean => {
      if (test === undefined) return true
      tested.words = key === '' ? [] : key.split('.')
      return test(tested)
    }
    for (const exchange of exchanges) {
      if (isEnd?.(exchange) === true) continue
      const followedBefore = followed
      const selected = exists && this.#selectByHash(exchangeKey(topic.tenantPrefix, exchange), keys[0]!, exists)
      if (selected) follow(selected)
      for (const key of exchange === first ? [routingKey] : keys) {
        // The topic of a device can be too long for another exchange.
        const here =
          exchange === first
            ? topic
            : attempt(() => this.#topics.named(topic.tenantPrefix + topicOfRoute(exchange, key)))
        if (here === undefined) continue
        for (const { value } of this.#byFilter.matching(here)) {
          const { known, test } = value
          const { binding } = known
          if (binding.exchange !== exchange || binding.type === hashType) continue
          const isExact = !hasDottedLevel(here) || topicMatches(known.prefix + filterOf(binding), here.name)
          if (isExact && passes(test, key)) follow(known)
          else if (here !== topic || flatKey === undefined || !passes(test, flatKey)) continue
          else if (isExact || mayRead?.(binding.owner, topic) !== false) follow(known)
        }
      }
      const alternate = exchange !== first && followed === followedBefore && alternateOf?.(topic.tenantPrefix, exchange)
      if (alternate) exchanges.add(alternate)
    }
    return { addresses, exchanges }
  }

  #selectByHash(exchange: string, routingKey: string, exists: QueueTest): KnownBinding | undefined {
    const bindings = [...(this.#hashes.get(exchange) ?? none).values()]
    const candidates = bindings.filter(({ known }) => known.address === undefined || exists(known.address))
    return HashMember.select(routingKey, candidates)?.known
  }
}

interface LastRouting {
  readonly topic: Topic
  readonly properties: Uint8Array | undefined
  readonly amqpProperties: Uint8Array | undefined
  readonly routingKeys: readonly string[]
  readonly addresses: ReadonlySet<string>
}

const none: ReadonlyMap<string, never> = new Map<string, never>()
const noAddresses: ReadonlySet<string> = new Set()

function withFlatFilter(filter: string): string[] {
  const flat = flatFilterOf(filter)
  return flat === undefined ? [filter] : [filter, flat]
}

/** The headers are decoded only for a test that reads them. */
function testedMessage(message: Message): Pick<TestedMessage, 'headers'> & { words: readonly string[] } {
  let headers: FieldTable | undefined
  return {
    words: [],
    get headers() {
      return (headers ??= attempt(() => headersOf(message)) ?? emptyTable)
    },
  }
}

function headersOf(message: Message): FieldTable | undefined {
  const { headers } = decodeContentProperties(amqpPropertiesOf(message, 0))
  return headers && decodeTable(headers)
}
