import { parseFilter, type QoS } from '../../base/message/topic.ts'
import { destinationOf, isShared } from '../address.ts'
import type { StreamStart } from '../consumer.ts'
import { unpackGrant } from '../../routing/delivery.ts'
import type { Session } from '../../sessions/session.ts'
import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import { ClientFeeds, ClientTarget, type ClientFeedParts } from './client-feeds.ts'
import { ConsumePort, type ConsumePortParts, type FeedOptions } from './consume-port.ts'
import { asReadBy } from './consumer-filters.ts'
import { Feed, type FeedOpened } from './feed.ts'
import { type ReplayResult, SessionReplay, type SessionReplayParts } from './replay.ts'
import { SubscriptionReview, type SubscriptionReviewParts } from './subscription-review.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { Lsn } from '../../store/port.ts'
import type { Destinations } from '../destinations.ts'

type ConsumerParts = ClientFeedParts &
  SessionReplayParts &
  ConsumePortParts &
  SubscriptionReviewParts &
  Pick<BrokerServices, 'cluster' | 'observer' | 'commandOrdering'>

/** JSON has no Infinity. */
const maxKeepSeconds = 0xffff_ffff

/** Connects the subscriptions of MQTT sessions to the port for consumers. */
export class ConsumerRegistry {
  readonly port: ConsumePort
  readonly review: SubscriptionReview
  readonly #parts: ConsumerParts
  readonly #destinations: Destinations
  readonly #clients = new Map<MqttClient, ClientFeeds>()
  readonly #replays = new Set<SessionReplay>()

  constructor(parts: ConsumerParts, destinations: Destinations) {
    this.#parts = parts
    this.#destinations = destinations
    this.port = new ConsumePort(parts, destinations)
    this.review = new SubscriptionReview(parts, {
      unsubscribe: (client, filter) => void this.unsubscribe(client, filter),
      release: (client, filters) => {
        this.start(client, filters)
        client.session!.pumpAll()
        parts.commandOrdering?.ready(client)
      },
    })
  }

  /** Undefined: the client has not subscribed to a destination. */
  feedsOf(client: MqttClient): ClientFeeds | undefined {
    return this.#clients.size === 0 ? undefined : this.#clients.get(client)
  }

  /**
   * Starts a subscription that the session has.
   * @param opened called once, perhaps at once
   * @returns a function that starts the delivery; call it after SUBACK
   */
  subscribe(
    client: MqttClient,
    filter: string,
    options: Omit<FeedOptions, 'prefetch' | 'keepSeconds'>,
    opened: FeedOpened,
  ): () => void {
    const session = client.session!
    const feeds = this.#clients.getOrInsertComputed(
      client,
      () => new ClientFeeds(client, this.port.feedsOf(client), this.#parts),
    )
    const destination = asReadBy(session.clientId, destinationOf(filter)!)
    const { qos, subscriptionId } = unpackGrant(session.subscriptions.get(filter)!)
    const ids = subscriptionId === 0 ? undefined : [subscriptionId]
    const target = new ClientTarget(feeds, grantedQos(session, filter, qos), ids, isShared(destination))
    if (target.competes || options.fixedPrefetch !== undefined) session.useNormalWindow()
    target.selects = session.propertyFilters?.of(filter)
    if (destination.routesByFilter)
      target.adapt = this.#destinations.consumerFilters.adapterFor(session.clientId, destination)
    const keepSeconds = session.persistent ? Math.min(session.expirySeconds, maxKeepSeconds) : undefined
    const partition = session.propertyFilters?.conditions.get(filter)?.partition
    const feed = this.port.open(
      client,
      filter,
      {
        ...options,
        partition,
        prefetch: session.window,
        keepSeconds,
        ...(target.competes && qos === 0 && { competesWithQos0: true }),
      },
      target,
      opened,
    )
    return () => {
      target.isStarted = true
      feed?.wake()
    }
  }

  /** A merge has added these subscriptions. A client that waits for CONNACK starts all its subscriptions afterwards. */
  resume(client: MqttClient, filters: readonly string[]): void {
    this.review.check(client, filters)
    const remaining = filters.filter((filter) => client.session!.subscriptions.has(filter))
    if (client.state === 'connected') this.start(client, remaining)
  }

  /** Starts subscriptions that the session had already. A stream that has no offset for the client is newer than its subscription. */
  start(client: MqttClient, filters: Iterable<string> = client.session!.subscriptions.keys()): void {
    for (const filter of filters) {
      if (!filter.startsWith('$') || !destinationOf(filter) || this.review.isSuspended(client, filter)) continue
      const isRunning = this.port.feedsOf(client).feeds.has(filter)
      this.subscribe(client, filter, isRunning ? {} : { start: 'earliest' }, () => {})()
    }
  }

  /** Ends a subscription of any kind. @returns the position of its record */
  unsubscribe(client: MqttClient, filter: string): Lsn {
    const { tree, sessions, observer, cluster } = this.#parts
    const session = client.session!
    session.unsubscribe(filter)
    tree.unsubscribe(session, parseFilter(filter))
    cluster.retained.unsubscribed(session, filter)
    this.port.unsubscribe(client, filter)
    const lsn = sessions.recordSubscription(session, filter)
    if (!client.listener.isProgram) observer.unsubscribed?.(clientIdOf(session.clientId), filter)
    this.review.unsubscribed(client, filter)
    return lsn
  }

  closed(client: MqttClient, error: Error | undefined): void {
    this.review.closed(client)
    this.feedsOf(client)?.close(this.port, error)
    this.#clients.delete(client)
  }

  /** Sends a session the messages of a stream again that match its subscriptions, from `start` up to now. */
  replay(session: Session, address: string, start: StreamStart, done: (result: ReplayResult) => void): void {
    const request = {
      address,
      client: session.clientId,
      owner: session.owner,
      node: this.#destinations.self,
      prefetch: this.#parts.limits.inflightMessages,
      start,
      isFinite: true,
    }
    this.#replays.add(
      new SessionReplay(session, this.#parts, (target) => new Feed(this.#destinations, target, request), done),
    )
  }

  tick(): void {
    for (const replay of this.#replays) if (replay.tick()) this.#replays.delete(replay)
    this.port.tick()
  }
}

/**
 * QoS 2 is for queues and sessions that end with their connection. A persistent client remembers the packet id of a QoS 2
 * message that may go to another consumer, and would take a later message with this id for a duplicate.
 */
export function grantedQos(session: Session, filter: string, wanted: QoS): QoS {
  return wanted === 2 && (session.persistent || destinationOf(filter)!.kind !== 'queue') ? 1 : wanted
}
