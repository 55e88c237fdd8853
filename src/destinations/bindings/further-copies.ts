import { isServedBefore } from '../../base/message/amqp/dotted-levels.ts'
import { encodeName, mqttExchange, routeOf, routeOfTopic, topicOfRoute } from '../../base/message/amqp/names.ts'
import { Message } from '../../base/message/message.ts'
import { amqpFactsOf, type Origin, withAmqp } from '../../base/message/origin.ts'
import type { Topic } from '../../base/message/topic.ts'
import { attempt } from '../../base/util/attempt.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Match } from '../../routing/delivery.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import { addressOfTopic, topicOfAddress } from '../address.ts'
import type { Destinations } from '../destinations.ts'
import { Fullness, type FullQueues } from '../full-queues.ts'
import { HostedDestination } from '../hosted-destination.ts'
import type { PartitionRoutes } from '../partitions/routes.ts'
import type { RouteLookups } from './binding-index.ts'

interface CopyParts extends Pick<BrokerServices, 'topics' | 'tree'> {
  readonly fullQueues: FullQueues
  readonly partitionRoutes: PartitionRoutes
}

export interface FurtherCopy {
  readonly message: Message
  /** The queues and streams that get it by a binding or by their name, and get no earlier copy. */
  readonly addresses: readonly string[]
}

const noCopies: readonly FurtherCopy[] = []

/**
 * The copies of a message for the recipients that its own topic does not reach. The node of the publisher makes them, and each has
 * an ordinary topic, so forwarding and moves need no special case.
 *
 *   a key of CC or BCC           the topic of that key. The recipients of earlier keys ignore it
 *   a link into amq.topic        the MQTT topic of each key, because MQTT subscribers have no bindings
 *   a filter with a dot          see `DottedTopics`
 *   a queue that a hash selects  the topic of that queue, so one queue gets it even while nodes disagree about the bindings
 */
export class FurtherCopies {
  /** Whether there has been a link, or a binding to a hashing exchange. A field, because each PUBLISH reads it. */
  hasIndirectRoutes = false
  readonly #parts: CopyParts
  readonly #broker: { readonly destinations: Destinations }

  constructor(parts: CopyParts, broker: { readonly destinations: Destinations }) {
    this.#parts = parts
    this.#broker = broker
  }

  /** For a message that is published on this node. */
  of(message: Message): readonly FurtherCopy[] {
    const { amqp } = message.origin
    const mayHaveCopies =
      (amqp !== undefined && (amqp.routingKeys.length > 1 || amqp.firstExchange !== undefined)) ||
      (this.hasIndirectRoutes && this.#broker.destinations.bindings.index.mayBeIndirect(message.topic))
    return mayHaveCopies && !message.origin.isRetainOnly ? this.#copiesOf(message) : noCopies
  }

  /** Whether a message is for `amq.topic`, or gets there if its exchange and the alternate ones have no other recipient. */
  mayReachMqtt(message: Message): boolean {
    const { exchanges, index } = this.#broker.destinations.bindings
    const { tenantPrefix, shown } = message.topic
    if (!shown.startsWith('$')) return true
    const { exchange: first, routingKey } = routeOfTopic(shown)
    const chain = new Set([first])
    for (const exchange of chain) {
      if (exchange === mqttExchange) return true
      const topic = exchange === first ? message.topic : this.#topicOf(tenantPrefix, exchange, routingKey)
      const isLinked = topic !== undefined && this.hasIndirectRoutes
      if (isLinked && index.entersMqtt(copyOf(message, topic, message.origin), this.#lookups)) return true
      chain.add(exchanges.find(tenantPrefix, exchange)?.alternate ?? exchange)
    }
    return false
  }

  /** The other topics that the keys have in the exchange of `topic`, each once. */
  topicsOf(topic: Topic, routingKeys: readonly string[]): Topic[] {
    const { exchange } = routeOfTopic(topic.shown)
    const names = new Set<string>()
    for (const key of routingKeys.slice(1)) {
      // Such topics belong to the broker. A publisher cannot name them, but a dead letter keeps its keys in another exchange.
      if (exchange !== mqttExchange || !key.startsWith('$'))
        names.add(this.topicName(topic.tenantPrefix, exchange, key))
    }
    names.delete(topic.name)
    return Array.from(names, (name) => this.#parts.topics.named(name))
  }

  /** A key of the default exchange can also name a stream. */
  topicName(prefix: string, exchange: string, key: string): string {
    const name = prefix + topicOfRoute(exchange, key)
    if (exchange !== '' || this.#named(name) !== undefined) return name
    const stream = `${prefix}$stream/${encodeName(key)}`
    return this.#named(stream) === undefined ? name : stream
  }

  /** The queues and streams that get a message under its own topic: by their name, by a binding, or into a partition. */
  addressesByTopic(message: Message): string[] {
    const named = this.#named(message.topic.name)
    if (named !== undefined) return [named]
    const partitioned = this.#parts.partitionRoutes.targetsOf(message)?.map(({ base }) => base) ?? []
    return [...this.#broker.destinations.bindings.index.addressesFor(message), ...partitioned].filter(this.#exists)
  }

  /** Call it before the message is routed: the queues of its copies must neither take nor refuse it a second time. */
  exclude(message: Message, copies: readonly FurtherCopy[]): void {
    const others = copies.flatMap(({ addresses }) => addresses)
    const { origin } = message
    const refusedBy = origin.refusedBy.filter((address) => !others.includes(address))
    const hashed = copies.flatMap((copy) =>
      amqpFactsOf(copy.message.origin).earlierTopics.length === 0 ? copy.addresses : [],
    )
    message.origin = { ...origin, refusedBy, partitioned: [...origin.partitioned, ...hashed] }
  }

  /** The recipients of a copy on this node, without the subscribers that have got the message for an earlier key. */
  matchOf(copy: Message): Match<LocalSubscriber> {
    const { tree, topics } = this.#parts
    const served = new Set<LocalSubscriber>()
    for (const name of amqpFactsOf(copy.origin).earlierTopics) {
      const topic = topics.named(name)
      for (const { subscriber } of tree.match(topic).deliveries) {
        const isTested = subscriber instanceof HostedDestination && subscriber.bindings.isTesting
        if (isTested ? subscriber.bindings.isOwn(topic) : subscriber.mayReceive(topic)) served.add(subscriber)
      }
    }
    const match = tree.match(copy.topic)
    return {
      ...match,
      deliveries: match.deliveries.filter(({ subscriber }) => !served.has(subscriber)),
      groups: match.groups.filter(({ filter }) => !isServedBefore(filter, copy)),
    }
  }

  #copiesOf(message: Message): FurtherCopy[] {
    const { topics, fullQueues } = this.#parts
    const { exchange, routingKey } = routeOf(message)
    const { partitioned, refusedBy } = message.origin
    const { routingKeys: keys, hasDeaths } = amqpFactsOf(message.origin)
    const origin = withAmqp(message.origin, {
      firstExchange: exchange,
      routingKeys: keys.length > 0 ? keys : [routingKey],
    })
    // A full queue still gets its copy, in order to count it or to make a dead letter of it.
    const served = new Set([
      ...partitioned.filter((one) => !refusedBy.includes(one)),
      ...this.addressesByTopic(message),
    ])
    const copies: FurtherCopy[] = []
    const byKey = [message]
    for (const topic of this.#furtherTopics(message, origin)) {
      // The default exchange as a dead-letter exchange is permitted by the rules for queues, which do not cover streams.
      if (hasDeaths && topic.shown.startsWith('$stream/')) continue
      const copy = copyOf(message, topic, origin)
      const addresses = this.addressesByTopic(copy).filter((address) => !served.has(address))
      if (addresses.length === 0 && routeOfTopic(topic.shown).exchange === '') continue
      copy.origin = {
        ...origin,
        amqp: { ...amqpFactsOf(origin), earlierTopics: byKey.map((earlier) => earlier.topic.name) },
        partitioned: [...served, ...refusedBy],
        refusedBy: refusedBy.filter((address) => addresses.includes(address)),
      }
      for (const address of addresses) served.add(address)
      copies.push({ message: copy, addresses })
      byKey.push(copy)
    }
    for (const source of byKey)
      for (const address of this.#broker.destinations.bindings.index.hashedFor(source, this.#lookups)) {
        if (served.has(address)) continue
        served.add(address)
        const topic = topics.named(topicOfAddress(address))
        // A backend must not stop the devices.
        const isDropped = exchange === mqttExchange && fullQueues.fullnessOf(topic.name) !== Fullness.none
        const copy = copyOf(message, topic, isDropped ? { ...origin, refusedBy: [address] } : origin)
        copies.push({ message: copy, addresses: [address] })
      }
    return copies
  }

  /** @param origin has all routing keys */
  #furtherTopics(message: Message, origin: Origin): Topic[] {
    const { index, dotted } = this.#broker.destinations.bindings
    const { topic } = message
    const { routingKeys, firstExchange } = amqpFactsOf(origin)
    const ofKeys = routingKeys.length > 1 ? this.topicsOf(topic, routingKeys) : []
    if (firstExchange === mqttExchange) return ofKeys
    // The creator of a link or an alternate exchange may publish to all topics of `amq.topic`.
    const own = [topic, ...ofKeys]
    const isLinked = own.some((one) => index.entersMqtt(copyOf(message, one, origin), this.#lookups))
    const linked = (isLinked ? routingKeys : []).flatMap(
      (key) => (key.startsWith('$') ? undefined : this.#topicOf(topic.tenantPrefix, mqttExchange, key)) ?? [],
    )
    const spellings = [...own, ...linked].flatMap((one) => dotted.spellingsOf(one))
    return [...new Map([...ofKeys, ...linked, ...spellings].map((one) => [one.name, one])).values()]
  }

  /** Undefined: it is too long. */
  #topicOf(prefix: string, exchange: string, key: string): Topic | undefined {
    return attempt(() => this.#parts.topics.named(prefix + topicOfRoute(exchange, key)))
  }

  #named(topic: string): string | undefined {
    const address = addressOfTopic(topic)
    return address !== undefined && this.#exists(address) ? address : undefined
  }

  readonly #exists = (address: string): boolean => this.#broker.destinations.exists(address)

  readonly #lookups: RouteLookups = {
    exists: this.#exists,
    mayRead: (owner, topic) => this.#broker.destinations.bindings.dotted.mayRead(owner, topic),
    alternateOf: (prefix, name) => this.#broker.destinations.bindings.exchanges.find(prefix, name)?.alternate,
  }
}

export function copyOf(message: Message, topic: Topic, origin: Origin, qos = message.qos): Message {
  const { source, payloadStart, payloadEnd, properties, expiresAtMs, publisher } = message
  const copy = new Message(topic, qos, false, source, payloadStart, payloadEnd, properties, expiresAtMs, publisher)
  copy.origin = origin
  return copy
}
