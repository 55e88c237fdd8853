import { notAllowed } from '../../clients/access/authorization/authorization.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { checkClient, type Client } from '../../clients/connections/client.ts'
import { assert, MqttError, Reason } from '../../base/message/reason.ts'
import { feedSize } from '../../sessions/session-size.ts'
import { destinationOf, isDestinationName, isShared, shownAddress, topicPrefixOf } from '../address.ts'
import type { AttachRequest } from '../consumer.ts'
import type { Destinations } from '../destinations.ts'
import { Feed, type FeedOpened, type FeedRequest } from './feed.ts'
import { MissingRule } from './missing-rule.ts'
import { OffsetReader } from './offset-reader.ts'
import { CheckedTarget, type ProtocolFeedParts, ProtocolFeeds, type ProtocolConsumer } from './protocol-feeds.ts'
import {
  authorizeFilters,
  countRefusedFilter,
  filterToCheck,
  maxGroupChars,
  type SubscribeCheckParts,
} from './subscribe-checks.ts'
import { remedies } from '../../base/message/remedies.ts'

export type ConsumePortParts = ProtocolFeedParts & SubscribeCheckParts & Pick<BrokerServices, 'limits' | 'gate' | 'now'>
export type FeedOptions = Omit<FeedRequest, 'address' | 'group' | 'client' | 'owner' | 'node'>

/** A queue or stream of the client's tenant, with the unchecked names that the client has sent. */
export interface ConsumeRequest extends Pick<
  AttachRequest,
  'group' | 'start' | 'includesLast' | 'prefetch' | 'isAmqp' | 'pulls' | 'isExclusive' | 'isSingleActive'
> {
  readonly kind: 'queue' | 'stream'
  readonly name: string
  /** Tells several subscriptions of a client to one destination apart. */
  readonly id?: number
}

const invalidName = new MqttError(Reason.topicFilterInvalid, 'godwit', 'the name or the group is not valid')

/**
 * Gives the messages of queues and streams to clients of any protocol.
 *
 *   subscribe: tenant, rules, hook ─▶ open ─▶ Feed ─▶ CheckedTarget: permission for the topic, ledger ─▶ ProtocolConsumer
 */
export class ConsumePort {
  readonly #parts: ConsumePortParts
  readonly #destinations: Destinations
  readonly #clients = new Map<Client, ProtocolFeeds>()
  readonly #offsetReaders = new WeakMap<Client, OffsetReader>()

  constructor(parts: ConsumePortParts, destinations: Destinations) {
    this.#parts = parts
    this.#destinations = destinations
  }

  /** Replaces an earlier subscription to the same. @returns the filter for `unsubscribe`; undefined: the names are not valid */
  subscribe(
    client: Client,
    request: ConsumeRequest,
    consumer: ProtocolConsumer,
    opened: FeedOpened,
  ): string | undefined {
    assert(client.state === 'connected', 'only a connected client subscribes')
    const { kind, name, group, id, ...options } = request
    const asSent = group === undefined ? `$${kind}/${name}` : `$share/${group}/$${kind}/${name}`
    const plain = hasValidNames(request) ? (client.topicPrefix?.filter(asSent) ?? asSent) : undefined
    const answer: FeedOpened = (refusal, offset) => {
      if (refusal) countRefusedFilter(this.#parts, client, asSent, refusal)
      opened(refusal, offset)
    }
    client.allowance?.charge([asSent])
    if (plain === undefined) return void answer(invalidName)
    // The id has the place of the filter that would create the destination, which `open` ignores.
    const filter = id === undefined ? plain : `${plain}/${id}`
    const check = filterToCheck(asSent, plain)
    authorizeFilters(this.#parts, client, [check], () => {
      const denied = check.denied ?? this.#overLimit(client, filter) ?? this.memoryRefusal(client, filter)
      if (denied) answer(denied)
      else
        this.open(client, filter, options, consumer, (refusal, offset) => {
          if (refusal) this.unsubscribe(client, filter)
          answer(refusal, offset)
        })
    })
    return filter
  }

  #overLimit(client: Client, filter: string): MqttError | undefined {
    const { limits, sessions } = this.#parts
    const { feeds } = this.feedsOf(client)
    if (feeds.has(filter)) return undefined
    const why =
      feeds.size < limits.subscriptionsPerSession
        ? (sessions.charges.tenantShares.subscriptionRefusal(client.session!, feeds.size) ??
          this.#refuseFeeds(client, 1))
        : 'limits.subscriptionsPerSession is reached'
    return why === undefined ? undefined : new MqttError(Reason.quotaExceeded, 'godwit', why)
  }

  /** A replaced feed stays in memory for a while. Without space, a client can still repeat each subscription once, as after a reconnect. */
  memoryRefusal(client: Client, filter: string, partition?: number): MqttError | undefined {
    if (client.listener.isProgram) return undefined
    const own = this.#clients.get(client)
    const count = partition === undefined ? this.#destinations.partitions.countOf(destinationOf(filter)!.address) : 1
    const isCounted = count <= (own?.feeds.get(filter)?.size ?? 1)
    if (isCounted && (own === undefined || own.cancelled.size < Math.max(1, own.feeds.size))) return undefined
    const why = this.#refuseFeeds(client, count)
    return why === undefined ? undefined : new MqttError(Reason.quotaExceeded, 'godwit', why)
  }

  #refuseFeeds(client: Client, count: number): string | undefined {
    const ofSession = feedSize * (this.#clients.get(client)?.feeds.size ?? 0)
    return this.#parts.sessions.sessionMemory.refuse(client.session!.owner, true, feedSize * count, ofSession)
  }

  /** For a subscription that has passed `authorizeFilters`, perhaps on an earlier connection. @param filter with the tenant's prefix */
  open(
    connection: Client,
    filter: string,
    options: FeedOptions,
    consumer: ProtocolConsumer,
    opened: FeedOpened,
  ): Feed | undefined {
    const destination = destinationOf(filter)!
    const { address, group } = destination
    if (!mayConsume(connection, filter)) return void opened(notAllowed.subscribe)
    const own = this.feedsOf(connection)
    const { clientId: client, owner } = connection.session!
    const request = { ...options, address, group, client, owner, node: this.#destinations.self }
    const missingRule = new MissingRule(this.#destinations, address)
    const target = new CheckedTarget(this.#parts, own, consumer, isShared(destination), missingRule)
    const feed = new Feed(this.#destinations, target, request)
    const before = own.feeds.get(filter)
    this.unsubscribe(connection, filter)
    own.feeds.set(filter, feed)
    connection.session?.countFeeds?.(1)
    this.#parts.sessions.sessionMemory.take(owner, true, feedSize, own.holder)
    // A repeated subscription must not interrupt the flow of messages [MQTT-3.8.4-4].
    feed.open(opened, options.start === undefined ? before : undefined)
    this.#countGrowth(own, feed, 1)
    return feed
  }

  offsetReaderOf(client: Client): OffsetReader {
    return this.#offsetReaders.getOrInsertComputed(
      client,
      () => new OffsetReader(this.#parts, this.#destinations, client),
    )
  }

  feedsOf(client: Client): ProtocolFeeds {
    assert(client.session !== undefined, 'a client consumes after its log-in')
    return this.#clients.getOrInsertComputed(
      client,
      () => new ProtocolFeeds(client, this.#parts.sessions.rulesVersion, this.#destinations.tasks),
    )
  }

  unsubscribe(client: Client, filter: string): void {
    const own = this.#clients.get(client)
    const feed = own?.feeds.get(filter)
    if (own === undefined || feed === undefined) return
    own.feeds.delete(filter)
    own.cancelled.set(feed, filter)
    client.session?.countFeeds?.(-1)
    feed.cancel()
  }

  /** Returns the messages that the client has not settled. @param hasCrashed one of them may have caused its end */
  closed(client: Client, hasCrashed: boolean): void {
    const own = this.#clients.get(client)
    this.#clients.delete(client)
    if (own === undefined) return
    if (own.feeds.size > 0) client.session?.countFeeds?.(-own.feeds.size)
    const feeds = [...own.feeds.values(), ...own.cancelled.keys()]
    own.cancelled.clear()
    for (const feed of feeds) feed.close(hasCrashed)
    // The client may have closed during a delivery.
    if (own.account !== undefined) this.#destinations.tasks.create(() => own.account!.close())()
    // Otherwise a client that reconnects could add tasks faster than they run.
    this.#destinations.tasks.create(() => feeds.forEach((feed) => this.#uncount(own, feed)))()
  }

  #countGrowth({ holder }: ProtocolFeeds, { request, size }: Feed, sizeBefore: number): void {
    if (size > sizeBefore)
      this.#parts.sessions.sessionMemory.take(request.owner!, true, feedSize * (size - sizeBefore), holder)
  }

  #uncount({ holder }: ProtocolFeeds, { request, size }: Feed): void {
    this.#parts.sessions.sessionMemory.release(request.owner!, true, feedSize * size, holder)
  }

  /** Waiting tasks and SUBACKs refer to feeds that have ended, so these count until both are done. */
  #freeEnded(own: ProtocolFeeds): void {
    const ended = [...own.cancelled.keys()].filter(({ isAttached }) => !isAttached)
    if (ended.length === 0) return
    own.isFreeing = true
    const free = (): void => {
      own.isFreeing = false
      for (const feed of ended) if (own.cancelled.delete(feed)) this.#uncount(own, feed)
    }
    this.#destinations.tasks.create(() => this.#parts.gate.sendWhenDurable(own.client, 0, free))()
  }

  tick(): void {
    for (const own of this.#clients.values()) {
      for (const { target } of own.feeds.values()) target.retry()
      own.wake()
      for (const feed of own.feeds.values()) {
        const { size, request } = feed
        // The refresh replaces a refused link.
        if (feed.noticeQos0Refusal()) this.#parts.warnings.qos0ConsumerRejected(request.client, request.address)
        feed.refresh()
        this.#countGrowth(own, feed, size)
        if (feed.noticeDeletion()) this.#deleted(own.client, feed)
      }
      if (own.cancelled.size > 0 && !own.isFreeing) this.#freeEnded(own)
    }
    this.reviewPermissions()
  }

  #deleted(connection: Client, { request, target }: Feed): void {
    const { client, address, closesOnDelete, isAmqp } = request
    if (isAmqp === true) target.ended?.()
    else if (closesOnDelete === true)
      connection.close(Reason.administrativeAction, `${shownAddress(address)} no longer exists`, {
        remedy: remedies.noDestination,
      })
    else this.#parts.warnings.destinationDeleted(client, address)
  }

  /** After a change of the rules, consumers get nothing until this call or the next tick. */
  reviewPermissions(): void {
    const { rulesVersion } = this.#parts.sessions
    for (const [client, own] of this.#clients) if (own.rulesVersion !== rulesVersion) this.reviewPermissionsOf(client)
  }

  /** Closes a client that may no longer read one of its queues or streams. */
  reviewPermissionsOf(client: Client): void {
    const own = this.#clients.get(client)
    if (own === undefined) return
    checkClient(client, () => {
      for (const { target } of own.feeds.values()) target.retry()
      for (const [feed, filter] of own.cancelled) if (!mayConsume(client, filter)) feed.close()
      const deniedFilter = [...own.feeds.keys()].find((filter) => !mayConsume(client, filter))
      if (deniedFilter === undefined) own.rulesVersion = this.#parts.sessions.rulesVersion
      else
        client.close(Reason.notAuthorized, 'may no longer read a queue or stream', {
          topic: deniedFilter,
          remedy: remedies.subscribe,
        })
    })
  }
}

function hasValidNames({ kind, name, group }: ConsumeRequest): boolean {
  if (!isDestinationName(name) || name.includes('@')) return false
  return group === undefined || (kind === 'stream' && isGroupName(group))
}

function isGroupName(group: string): boolean {
  return group.length <= maxGroupChars && /^(?!\$)[^/+#\p{C}]+$/u.test(group)
}

function mayConsume({ session, topicPrefix }: Client, filter: string): boolean {
  const { address, group } = destinationOf(filter)!
  const isOfTenant = topicPrefixOf(address)?.tenant === topicPrefix?.tenant
  return isOfTenant && session!.rights?.mayConsume(shownAddress(address), group) !== false
}
