import { attempt } from '../../base/util/attempt.ts'
import { parseFilter, parseTopicName, type TopicTable } from '../../base/message/topic.ts'
import { type Grant, packGrant, unpackGrant } from '../../routing/delivery.ts'
import { SubscriptionTree } from '../../routing/tree.ts'
import type { Lsn, Store } from '../../store/port.ts'
import type { AedesSessions } from './sessions.ts'

/** A subscription of Aedes. */
export interface AedesSubscription {
  readonly topic: string
  readonly qos: 0 | 1 | 2
  /** Retain handling. It only matters during SUBSCRIBE, so it is not stored and returned as 0. */
  readonly rh?: number | undefined
  /** Retain as published. */
  readonly rap?: boolean | number | undefined
  /** No local. */
  readonly nl?: boolean | number | undefined
  readonly subscriptionIdentifier?: number | undefined
}

/** One subscription of one client in the tree. */
interface AedesSubscriber {
  readonly clientId: string
  readonly topic: string
  grant: Grant
  // Required by the tree for shared subscriptions, which Aedes does not have.
  readonly online: false
  readonly freeSlots: 0
  readonly mayReceive: () => false
}

const unshared = { online: false, freeSlots: 0, mayReceive: (): false => false } as const

/** The subscriptions of all clients. Only those above QoS 0 are found by topic. */
export class AedesSubscriptions {
  readonly #store: Store
  readonly #sessions: AedesSessions
  readonly #topics: TopicTable
  readonly #tree = new SubscriptionTree<AedesSubscriber>()
  readonly #byClient = new Map<string, Map<string, AedesSubscriber>>()

  constructor(store: Store, sessions: AedesSessions, topics: TopicTable) {
    this.#store = store
    this.#sessions = sessions
    this.#topics = topics
    for (const [clientId, { subscriptions }] of sessions.clients())
      for (const [topic, packed] of subscriptions) this.#insert(clientId, topic, unpackGrant(packed))
  }

  /** @throws MqttError when a filter is not valid, before any change */
  add(clientId: string, subscriptions: readonly AedesSubscription[]): Lsn {
    for (const { topic } of subscriptions) parseFilter(topic)
    if (subscriptions.length === 0) return 0
    const session = this.#sessions.getOrCreate(clientId)
    for (const { topic, qos, rap, nl, subscriptionIdentifier = 0 } of subscriptions) {
      const grant = { qos, noLocal: !!nl, retainAsPublished: !!rap, subscriptionId: subscriptionIdentifier }
      const packed = packGrant(grant)
      // For each filter of a SUBSCRIBE packet, Aedes passes all of them.
      if (session.subscriptions.get(topic) === packed) continue
      session.subscriptions.set(topic, packed)
      session.lastChange = this.#store.subscribed(session.number, topic, packed)
      this.#insert(clientId, topic, grant)
    }
    return session.lastChange
  }

  remove(clientId: string, topics: Iterable<string>): Lsn {
    const session = this.#sessions.get(clientId)
    if (session === undefined) return this.#sessions.lastEnd
    for (const topic of topics) {
      if (!session.subscriptions.delete(topic)) continue
      session.lastChange = this.#store.unsubscribed(session.number, topic)
      this.#remove(clientId, topic)
    }
    this.#sessions.endIfEmpty(session)
    return session.lastChange
  }

  clean(clientId: string): Lsn {
    return this.remove(clientId, [...(this.#sessions.get(clientId)?.subscriptions.keys() ?? [])])
  }

  ofClient(clientId: string): AedesSubscription[] {
    const found = []
    for (const [topic, packed] of this.#sessions.get(clientId)?.subscriptions ?? []) {
      const grant = unpackGrant(packed)
      const { subscriptionId } = grant
      found.push({
        topic,
        ...optionsOf(grant),
        ...(subscriptionId !== 0 && { subscriptionIdentifier: subscriptionId }),
      })
    }
    return found
  }

  matching(topic: string): (AedesSubscription & { readonly clientId: string })[] {
    // The topic is from a client and may not be valid. An error here would end the whole broker.
    if (attempt(() => parseTopicName(topic)) === undefined) return []
    const { deliveries } = this.#tree.match(this.#topics.named(topic))
    const found = deliveries.map(({ subscriber: { clientId, topic, grant } }) => ({
      clientId,
      topic,
      ...optionsOf(grant),
    }))
    // The most general filter first, like other persistences of Aedes.
    return found.reverse()
  }

  /** Clients that have subscribed to exactly this filter, with any QoS. */
  *clientsOf(filter: string): Generator<string, void, void> {
    for (const [clientId, { subscriptions }] of this.#sessions.clients()) if (subscriptions.has(filter)) yield clientId
  }

  count(): { subsCount: number; clientsCount: number } {
    let clientsCount = 0
    for (const [, { subscriptions }] of this.#sessions.clients()) if (subscriptions.size > 0) clientsCount++
    return { subsCount: this.#tree.size, clientsCount }
  }

  #insert(clientId: string, topic: string, grant: Grant): void {
    if (grant.qos === 0) return this.#remove(clientId, topic)
    const recipients = this.#byClient.getOrInsertComputed(clientId, () => new Map())
    const recipient = recipients.getOrInsertComputed(topic, () => ({ clientId, topic, grant, ...unshared }))
    recipient.grant = grant
    this.#tree.subscribe(recipient, parseFilter(topic), grant)
  }

  #remove(clientId: string, topic: string): void {
    const recipients = this.#byClient.get(clientId)
    const recipient = recipients?.get(topic)
    if (!recipients || !recipient) return
    this.#tree.unsubscribe(recipient, parseFilter(topic))
    recipients.delete(topic)
    if (recipients.size === 0) this.#byClient.delete(clientId)
  }
}

function optionsOf({ qos, retainAsPublished, noLocal }: Grant): Omit<AedesSubscription, 'topic'> {
  return { qos, rh: 0, rap: retainAsPublished, nl: noLocal }
}
