import { MqttError, Reason } from '../../message/reason.ts'
import { parseFilter, type QoS } from '../../message/topic.ts'
import type { Tenants } from '../../limits/tenants.ts'
import type { Limits } from '../../limits/limits.ts'
import { type DestinationFilter, parseDestinationFilter, shownAddress, topicPrefixOf } from '../address.ts'
import type { AttachRequest, StreamStart } from '../consumer.ts'
import { unpackGrant } from '../../routing/delivery.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { Session } from '../../sessions/session.ts'
import { anonymous, shareUsedUp } from '../../store/quotas.ts'
import type { Client } from '../../clients/client.ts'
import { checkClient } from '../../clients/peer.ts'
import { ClientFeeds, ClientTarget, type ClientFeedParts } from './client-feeds.ts'
import { type ConsumerFilterParts, ConsumerFilters } from './consumer-filters.ts'
import { Feed, type FeedOpened } from './feed.ts'
import { type ReplayResult, SessionReplay, type SessionReplayParts } from './replay.ts'
import type { Destinations } from '../destinations.ts'
import type { HostedDestination } from '../hosted-destination.ts'

interface ConsumerParts extends ClientFeedParts, SessionReplayParts, ConsumerFilterParts {
  readonly limits: Limits
  readonly tenants: Tenants
}

/** JSON has no Infinity. */
const maxKeepSeconds = 0xffff_ffff

/** Connects the subscriptions of clients to queues and streams. */
export class ConsumerRegistry {
  readonly #parts: ConsumerParts
  readonly #destinations: Destinations
  readonly #filters: ConsumerFilters
  readonly #clients = new Map<Client, ClientFeeds>()
  readonly #replays = new Set<SessionReplay>()

  constructor(parts: ConsumerParts, destinations: Destinations) {
    this.#parts = parts
    this.#destinations = destinations
    this.#filters = new ConsumerFilters(parts)
    destinations.checkRequest = (request) => this.#check(request)
  }

  /** Undefined: the client has not subscribed to a destination. */
  feedsOf(client: Client): ClientFeeds | undefined {
    return this.#clients.size === 0 ? undefined : this.#clients.get(client)
  }

  /**
   * Starts a subscription that the session has.
   * @param opened called once, perhaps at once
   * @returns a function that starts the delivery; call it after SUBACK
   */
  subscribe(
    client: Client,
    filter: string,
    options: Pick<AttachRequest, 'start' | 'resets' | 'create' | 'expects' | 'fixedPrefetch'>,
    opened: FeedOpened,
  ): () => void {
    const session = client.session!
    const feeds = this.#open(client)
    const destination = destinationOf(filter)!
    const { kind, address, group } = destination
    const { qos, subscriptionId } = unpackGrant(session.subscriptions.get(filter)!)
    const ids = subscriptionId === 0 ? undefined : [subscriptionId]
    const target = new ClientTarget(
      feeds,
      grantedQos(session, filter, qos),
      ids,
      kind === 'queue' || group !== undefined,
    )
    target.selects = session.propertyFilters?.of(filter)
    if (destination.routesByFilter) target.adapt = this.#filters.adapterFor(session.clientId, destination)
    const keepSeconds = session.persistent ? Math.min(session.expirySeconds, maxKeepSeconds) : undefined
    const before = feeds.feeds.get(filter)
    const feed = new Feed(this.#destinations, target, {
      ...this.#requestOf(session, address),
      ...options,
      group,
      keepSeconds,
    })
    before?.cancel()
    feeds.feeds.set(filter, feed)
    // A repeated subscription must not interrupt the flow of messages [MQTT-3.8.4-4].
    feed.open(opened, options.start === undefined ? before : undefined)
    return () => {
      target.isStarted = true
      feed.wake()
    }
  }

  unsubscribe(client: Client, filter: string): void {
    const feeds = this.feedsOf(client)?.feeds
    feeds?.get(filter)?.cancel()
    feeds?.delete(filter)
  }

  /**
   * A client continues its session, or has got subscriptions in a merge. A stream that has no offset for it is newer than its
   * subscription.
   */
  resume(client: Client, filters: Iterable<string> = client.session!.subscriptions.keys()): void {
    const session = client.session!
    for (const filter of filters) {
      if (!filter.startsWith('$') || !destinationOf(filter) || !mayConsume(session, filter)) continue
      const isRunning = this.feedsOf(client)?.feeds.has(filter) === true
      this.subscribe(client, filter, isRunning ? {} : { start: 'earliest' }, () => {})()
    }
  }

  closed(client: Client, error: Error | undefined): void {
    this.feedsOf(client)?.close(error)
    this.#clients.delete(client)
  }

  /** Sends a session the messages of a stream again that match its subscriptions, from `start` up to now. */
  replay(session: Session, address: string, start: StreamStart, done: (result: ReplayResult) => void): void {
    const request = {
      ...this.#requestOf(session, address),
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
    for (const [client, feeds] of this.#clients) {
      feeds.wake()
      for (const feed of feeds.feeds.values()) feed.refresh()
      this.#review(client, feeds)
    }
  }

  /** After a change of the rules, consumers get nothing until this call or the next tick. */
  reviewPermissions(): void {
    for (const [client, feeds] of this.#clients) this.#review(client, feeds)
  }

  #review(client: Client, feeds: ClientFeeds): void {
    const { rulesVersion } = this.#parts.sessions
    if (feeds.rulesVersion === rulesVersion) return
    checkClient(client, () => {
      if ([...feeds.feeds.keys()].every((filter) => mayConsume(client.session!, filter)))
        feeds.rulesVersion = rulesVersion
      else client.close(Reason.notAuthorized, 'may no longer read a queue or stream')
    })
  }

  /** On the node of the destination. @throws MqttError */
  #check(request: AttachRequest): void {
    const { hosted, configured } = this.#destinations
    const definition = hosted.get(request.address)?.state.definition ?? configured.get(request.address)
    if (definition !== undefined) this.#filters.check(request, definition)
    else if (request.create !== undefined) this.#checkTenantLimit(request)
  }

  #checkTenantLimit({ address, client, owner = anonymous }: AttachRequest): void {
    const { tenants, events, sessions } = this.#parts
    const tenant = topicPrefixOf(address)?.tenant
    const most = tenant === undefined ? undefined : tenants.get(tenant).limits.queues
    if (most === undefined) return
    const isOwn = ([other, { state }]: [string, HostedDestination]) =>
      state.origin === 'client' && other.endsWith(`@${tenant}`)
    const created = [...this.#destinations.hosted].filter(isOwn)
    const ofUser = created.filter(([, { shareOwner }]) => shareOwner === owner).length
    if (ofUser < sessions.quotas.shareInTenant(most, created.length, ofUser)) return
    events.limitReached(`${tenants.keyOf(tenant!)}.queues`, clientIdOf(client), address)
    throw new MqttError(
      Reason.quotaExceeded,
      'MQTT-3.9.3',
      created.length < most
        ? shareUsedUp(owner, `tenants.${tenant}.queues`)
        : `the clients of its tenant may create ${most} queues and streams`,
    )
  }

  #requestOf(session: Session, address: string): AttachRequest {
    return {
      address,
      client: session.clientId,
      owner: session.owner,
      node: this.#destinations.self,
      prefetch: session.window,
    }
  }

  #open(client: Client): ClientFeeds {
    const known = this.#clients.get(client)
    if (known) return known
    const feeds = new ClientFeeds(client, this.#parts)
    this.#clients.set(client, feeds)
    return feeds
  }
}

/**
 * QoS 2 is for queues and sessions that end with their connection. A persistent client remembers the packet id of a QoS 2
 * message that may go to another consumer, and would take a later message with this id for a duplicate.
 */
export function grantedQos(session: Session, filter: string, wanted: QoS): QoS {
  return wanted === 2 && (session.persistent || destinationOf(filter)!.kind !== 'queue') ? 1 : wanted
}

function mayConsume({ rights }: Session, text: string): boolean {
  const { address, group } = destinationOf(text)!
  return rights?.mayConsume(shownAddress(address), group) !== false
}

function destinationOf(subscription: string): DestinationFilter | undefined {
  return parseDestinationFilter(parseFilter(subscription))
}
