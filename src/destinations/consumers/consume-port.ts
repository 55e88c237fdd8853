import type { BrokerServices } from '../../peers/broker-services.ts'
import { checkClient, type Peer } from '../../peers/connections/peer.ts'
import { assert, MqttError, Reason } from '../../base/message/reason.ts'
import { parseFilter } from '../../base/message/topic.ts'
import { feedSize } from '../../sessions/session-size.ts'
import { destinationOf, isDestinationName, isShared, shownAddress, topicPrefixOf } from '../address.ts'
import type { AttachRequest } from '../consumer.ts'
import type { Destinations } from '../destinations.ts'
import { Feed, type FeedOpened, type FeedRequest } from './feed.ts'
import { MissingRule } from './missing-rule.ts'
import { OffsetReader } from './offset-reader.ts'
import { CheckedTarget, type PeerFeedParts, PeerFeeds, type ProtocolConsumer } from './peer-feeds.ts'
import {
  authorizeFilters,
  consumeDenial,
  countRefusedFilter,
  type FilterToCheck,
  maxGroupChars,
  type SubscribeCheckParts,
} from './subscribe-checks.ts'
import { remedies } from '../../base/message/remedies.ts'

export type ConsumePortParts = PeerFeedParts & SubscribeCheckParts & Pick<BrokerServices, 'limits' | 'gate' | 'now'>
export type FeedOptions = Omit<FeedRequest, 'address' | 'group' | 'client' | 'owner' | 'node'>

/** A queue or stream of the peer's tenant, with the unchecked names that its client has sent. */
export interface ConsumeRequest extends Pick<
  AttachRequest,
  'group' | 'start' | 'includesLast' | 'prefetch' | 'isAmqp' | 'pulls' | 'isExclusive' | 'isSingleActive'
> {
  readonly kind: 'queue' | 'stream'
  readonly name: string
  /** Tells several subscriptions of a peer to one destination apart. */
  readonly id?: number
}

const invalidName = new MqttError(Reason.topicFilterInvalid, 'godwit', 'the name or the group is not valid')

/**
 * Gives the messages of queues and streams to peers of any protocol.
 *
 *   subscribe: tenant, rules, hook ─▶ open ─▶ Feed ─▶ CheckedTarget: permission for the topic, ledger ─▶ ProtocolConsumer
 */
export class ConsumePort {
  readonly #parts: ConsumePortParts
  readonly #destinations: Destinations
  readonly #peers = new Map<Peer, PeerFeeds>()
  readonly #offsetReaders = new WeakMap<Peer, OffsetReader>()

  constructor(parts: ConsumePortParts, destinations: Destinations) {
    this.#parts = parts
    this.#destinations = destinations
  }

  /** Replaces an earlier subscription to the same. @returns the filter for `unsubscribe`; undefined: the names are not valid */
  subscribe(peer: Peer, request: ConsumeRequest, consumer: ProtocolConsumer, opened: FeedOpened): string | undefined {
    assert(peer.state === 'connected', 'only a connected peer subscribes')
    const { kind, name, group, id, ...options } = request
    const asSent = group === undefined ? `$${kind}/${name}` : `$share/${group}/$${kind}/${name}`
    const plain = hasValidNames(request) ? (peer.topicPrefix?.filter(asSent) ?? asSent) : undefined
    const answer: FeedOpened = (refusal, offset) => {
      if (refusal) countRefusedFilter(this.#parts, peer, asSent, refusal)
      opened(refusal, offset)
    }
    peer.allowance?.charge([asSent])
    if (plain === undefined) return void answer(invalidName)
    // The id has the place of the filter that would create the destination, which `open` ignores.
    const filter = id === undefined ? plain : `${plain}/${id}`
    const check: FilterToCheck = { entry: { filter: asSent, qos: 1 }, parsed: parseFilter(plain), denied: undefined }
    authorizeFilters(this.#parts, peer, [check], () => {
      const denied = check.denied ?? this.#overLimit(peer, filter) ?? this.memoryRefusal(peer, filter)
      if (denied) answer(denied)
      else
        this.open(peer, filter, options, consumer, (refusal, offset) => {
          if (refusal) this.unsubscribe(peer, filter)
          answer(refusal, offset)
        })
    })
    return filter
  }

  #overLimit(peer: Peer, filter: string): MqttError | undefined {
    const { limits, sessions } = this.#parts
    const { feeds } = this.feedsOf(peer)
    if (feeds.has(filter)) return undefined
    const why =
      feeds.size < limits.subscriptionsPerSession
        ? (sessions.charges.tenantShares.subscriptionRefusal(peer.session!, feeds.size) ?? this.#refuseFeeds(peer, 1))
        : 'limits.subscriptionsPerSession is reached'
    return why === undefined ? undefined : new MqttError(Reason.quotaExceeded, 'godwit', why)
  }

  /** A replaced feed stays in memory for a while. Without space, a peer can still repeat each subscription once, as after a reconnect. */
  memoryRefusal(peer: Peer, filter: string, partition?: number): MqttError | undefined {
    if (peer.listener.isProgram) return undefined
    const own = this.#peers.get(peer)
    const count = partition === undefined ? this.#destinations.partitions.countOf(destinationOf(filter)!.address) : 1
    const isCounted = count <= (own?.feeds.get(filter)?.size ?? 1)
    if (isCounted && (own === undefined || own.cancelled.size < Math.max(1, own.feeds.size))) return undefined
    const why = this.#refuseFeeds(peer, count)
    return why === undefined ? undefined : new MqttError(Reason.quotaExceeded, 'godwit', why)
  }

  #refuseFeeds(peer: Peer, count: number): string | undefined {
    const ofSession = feedSize * (this.#peers.get(peer)?.feeds.size ?? 0)
    return this.#parts.sessions.sessionMemory.refuse(peer.session!.owner, true, feedSize * count, ofSession)
  }

  /** For a subscription that has passed `authorizeFilters`, perhaps on an earlier connection. @param filter with the tenant's prefix */
  open(
    peer: Peer,
    filter: string,
    options: FeedOptions,
    consumer: ProtocolConsumer,
    opened: FeedOpened,
  ): Feed | undefined {
    const destination = destinationOf(filter)!
    const { address, group } = destination
    if (!mayConsume(peer, filter)) return void opened(consumeDenial(group))
    const own = this.feedsOf(peer)
    const { clientId: client, owner } = peer.session!
    const request = { ...options, address, group, client, owner, node: this.#destinations.self }
    const missingRule = new MissingRule(this.#destinations, address)
    const target = new CheckedTarget(this.#parts, own, consumer, isShared(destination), missingRule)
    const feed = new Feed(this.#destinations, target, request)
    const before = own.feeds.get(filter)
    this.unsubscribe(peer, filter)
    own.feeds.set(filter, feed)
    peer.session?.countFeeds?.(1)
    this.#parts.sessions.sessionMemory.take(owner, true, feedSize, own.holder)
    // A repeated subscription must not interrupt the flow of messages [MQTT-3.8.4-4].
    feed.open(opened, options.start === undefined ? before : undefined)
    this.#countGrowth(own, feed, 1)
    return feed
  }

  offsetReaderOf(peer: Peer): OffsetReader {
    if (!this.#offsetReaders.has(peer))
      this.#offsetReaders.set(peer, new OffsetReader(this.#parts, this.#destinations, peer))
    return this.#offsetReaders.get(peer)!
  }

  feedsOf(peer: Peer): PeerFeeds {
    assert(peer.session !== undefined, 'a peer consumes after its log-in')
    const own =
      this.#peers.get(peer) ?? new PeerFeeds(peer, this.#parts.sessions.rulesVersion, this.#destinations.tasks)
    this.#peers.set(peer, own)
    return own
  }

  unsubscribe(peer: Peer, filter: string): void {
    const own = this.#peers.get(peer)
    const feed = own?.feeds.get(filter)
    if (own === undefined || feed === undefined) return
    own.feeds.delete(filter)
    own.cancelled.set(feed, filter)
    peer.session?.countFeeds?.(-1)
    feed.cancel()
  }

  /** Returns the messages that the peer has not settled. @param hasCrashed one of them may have caused its end */
  closed(peer: Peer, hasCrashed: boolean): void {
    const own = this.#peers.get(peer)
    this.#peers.delete(peer)
    if (own === undefined) return
    if (own.feeds.size > 0) peer.session?.countFeeds?.(-own.feeds.size)
    const feeds = [...own.feeds.values(), ...own.cancelled.keys()]
    own.cancelled.clear()
    for (const feed of feeds) feed.close(hasCrashed)
    // The peer may have closed during a delivery.
    if (own.account !== undefined) this.#destinations.tasks.create(() => own.account!.close())()
    // Otherwise a client that reconnects could add tasks faster than they run.
    this.#destinations.tasks.create(() => feeds.forEach((feed) => this.#uncount(own, feed)))()
  }

  #countGrowth({ holder }: PeerFeeds, { request, size }: Feed, sizeBefore: number): void {
    if (size > sizeBefore)
      this.#parts.sessions.sessionMemory.take(request.owner!, true, feedSize * (size - sizeBefore), holder)
  }

  #uncount({ holder }: PeerFeeds, { request, size }: Feed): void {
    this.#parts.sessions.sessionMemory.release(request.owner!, true, feedSize * size, holder)
  }

  /** Waiting tasks and SUBACKs refer to feeds that have ended, so these count until both are done. */
  #freeEnded(own: PeerFeeds): void {
    const ended = [...own.cancelled.keys()].filter(({ isAttached }) => !isAttached)
    if (ended.length === 0) return
    own.isFreeing = true
    const free = (): void => {
      own.isFreeing = false
      for (const feed of ended) if (own.cancelled.delete(feed)) this.#uncount(own, feed)
    }
    this.#destinations.tasks.create(() => this.#parts.gate.sendWhenDurable(own.peer, 0, free))()
  }

  tick(): void {
    for (const own of this.#peers.values()) {
      for (const { target } of own.feeds.values()) target.retry()
      own.wake()
      for (const feed of own.feeds.values()) {
        const { size } = feed
        feed.refresh()
        this.#countGrowth(own, feed, size)
        if (feed.noticeDeletion()) this.#deleted(own.peer, feed)
      }
      if (own.cancelled.size > 0 && !own.isFreeing) this.#freeEnded(own)
    }
    this.reviewPermissions()
  }

  #deleted(peer: Peer, { request, target }: Feed): void {
    const { client, address, closesOnDelete, isAmqp } = request
    if (isAmqp === true) target.ended?.()
    else if (closesOnDelete === true)
      peer.close(Reason.administrativeAction, `${shownAddress(address)} no longer exists`, {
        remedy: remedies.noDestination,
      })
    else this.#parts.warnings.destinationDeleted(client, address)
  }

  /** After a change of the rules, consumers get nothing until this call or the next tick. */
  reviewPermissions(): void {
    const { rulesVersion } = this.#parts.sessions
    for (const [peer, own] of this.#peers) if (own.rulesVersion !== rulesVersion) this.reviewPermissionsOf(peer)
  }

  /** Closes a peer that may no longer read one of its queues or streams. */
  reviewPermissionsOf(peer: Peer): void {
    const own = this.#peers.get(peer)
    if (own === undefined) return
    checkClient(peer, () => {
      for (const { target } of own.feeds.values()) target.retry()
      for (const [feed, filter] of own.cancelled) if (!mayConsume(peer, filter)) feed.close()
      const deniedFilter = [...own.feeds.keys()].find((filter) => !mayConsume(peer, filter))
      if (deniedFilter === undefined) own.rulesVersion = this.#parts.sessions.rulesVersion
      else
        peer.close(Reason.notAuthorized, 'may no longer read a queue or stream', {
          topic: deniedFilter,
          remedy: destinationOf(deniedFilter)?.group === undefined ? remedies.consume : remedies.consumeInGroup,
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

function mayConsume({ session, topicPrefix }: Peer, filter: string): boolean {
  const { address, group } = destinationOf(filter)!
  const isOfTenant = topicPrefixOf(address)?.tenant === topicPrefix?.tenant
  return isOfTenant && session!.rights?.mayConsume(shownAddress(address), group) !== false
}
