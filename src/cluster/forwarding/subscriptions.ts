import { isRouted } from '../../broker/session-tree.ts'
import { awaitsQos0, isDestinationKey } from '../../destinations/address.ts'
import { ChannelKind } from '../../coordination/port/channel.ts'
import { channelKey, filterKey, groupKey, KeyKind, keyName } from '../gossip/keys.ts'
import { type ParsedFilter, parseFilter, type Topic } from '../../base/message/topic.ts'
import { KeyedHash } from '../../base/util/keyed-hash.ts'
import { CachedMatch, compact, LargeMatches } from '../../routing/cached-match.ts'
import type { Match, Merger } from '../../routing/delivery.ts'
import type { HashKey } from '../../routing/path.ts'
import { SubscriptionTree } from '../../routing/tree.ts'
import type { Session } from '../../sessions/session.ts'
import type { PackedKeys } from '../../store/tables/packed-keys.ts'
import { type RemoteNode, RemoteFullSubscriptions } from './full-subscriptions.ts'
import { isLiteral, LiteralFilters } from './literal-filters.ts'

// The subscriptions of a node in its table:
//
//   f<filter>           `SubscriberKind` bits, and above them the number of recipients after the first: see `NodeDelivery.recipients`
//   g<group>/<filter>   members of a shared subscription, rounded down to a power of two
//   p<group>/<filter>   the same for members with a persistent session
//   `severalKey`        several persistent sessions have the filter
export const SubscriberKind = {
  any: 1,
  persistent: 2,
  /** QoS 0 messages wait for one of the subscribers: see `awaitsQos0`. */
  awaiting: 4,
  /** That holds for all of them. */
  onlyAwaiting: 8,
} as const

/** This node's own table, which gossip copies to the others. */
export interface SubscriptionTable {
  get(key: string): number
  /** @param value 0 removes the key */
  set(key: string, value: number): void
}

const recipientUnit = 16
const persistentUnit = 0x400_0000
const shards = 256

/** The queues, streams and output buffers that have one filter. */
interface DestinationCounts {
  readonly persistent: number
  /** See `awaitsQos0`. */
  readonly awaiting: number
}

const noDestinations: DestinationCounts = { persistent: 0, awaiting: 0 }

/** Counts the subscriptions of this node, and changes its table only if that matters to other nodes. */
export class LocalSubscriptions {
  readonly #table: SubscriptionTable
  /**
   * Sessions by key: all in the lower 26 bits, persistent ones above. Several maps, because a large one blocks the process when it
   * grows. Most filters have one session, and need no entry: see `soleCountOf`.
   */
  readonly #counts: readonly Map<string, number>[] = Array.from({ length: shards }, () => new Map<string, number>())
  /** By key. There are few. */
  readonly #destinations = new Map<string, DestinationCounts>()

  constructor(table: SubscriptionTable) {
    this.#table = table
  }

  /** A subscription was added or removed. @param clientId the key of its subscriber */
  changed(filter: ParsedFilter, persistent: boolean, present: boolean, clientId = ''): void {
    const sign = present ? 1 : -1
    const destinations = isDestinationKey(clientId)
      ? { persistent: persistent ? sign : 0, awaiting: awaitsQos0({ clientId }) ? sign : 0 }
      : noDestinations
    this.#count(filter, sign * (1 + (persistent ? persistentUnit : 0)), destinations)
  }

  /** `persistent` of a session has changed. */
  persistence({ persistent, subscriptions }: Session): void {
    for (const filter of subscriptions.keys()) {
      const parsed = parseFilter(filter)
      if (isRouted(parsed.filter, parsed.group)) this.#count(parsed, persistent ? persistentUnit : -persistentUnit)
    }
  }

  #count({ filter, group }: ParsedFilter, change: number, destinationChange = noDestinations): void {
    if (isOfNode(filter)) return
    const key = group === undefined ? filterKey(filter) : groupKey(KeyKind.group, group, filter)
    const counts = this.#counts[shardOf(key)]!
    const before = counts.get(key) ?? soleCountOf(this.#table.get(key))
    const now = before + change
    let implied = 0
    if (group === undefined) {
      const destinationsBefore = this.#destinations.get(key) ?? noDestinations
      const destinations = this.#countDestinations(key, destinationChange)
      const value = filterValue(now, destinations)
      this.#update(key, filterValue(before, destinationsBefore), value)
      const isOfSeveral = persistentSessions(now, destinations) > 1
      if (isOfSeveral !== persistentSessions(before, destinationsBefore) > 1)
        this.#table.set(severalKey(filter), Number(isOfSeveral))
      implied = soleCountOf(value)
    } else {
      this.#update(key, weightOf(before % persistentUnit), weightOf(now % persistentUnit))
      const persistent = (count: number) => weightOf(Math.floor(count / persistentUnit))
      this.#update(groupKey(KeyKind.persistentGroup, group, filter), persistent(before), persistent(now))
    }
    if (now === implied) counts.delete(key)
    else counts.set(key, now)
  }

  #countDestinations(key: string, change: DestinationCounts): DestinationCounts {
    const before = this.#destinations.get(key) ?? noDestinations
    if (change === noDestinations) return before
    const now = { persistent: before.persistent + change.persistent, awaiting: before.awaiting + change.awaiting }
    if (now.persistent === 0 && now.awaiting === 0) this.#destinations.delete(key)
    else this.#destinations.set(key, now)
    return now
  }

  #update(key: string, before: number, now: number): void {
    if (before !== now) this.#table.set(key, now)
  }
}

/** Tells `LostSubscribers` that the return of one session does not end the wait for this filter. */
export function severalKey(filter: string): string {
  return channelKey(ChannelKind.lostSubscribers, `*${filter}`)
}

function persistentSessions(count: number, destinations: DestinationCounts): number {
  return Math.floor(count / persistentUnit) - destinations.persistent
}

function filterValue(count: number, { persistent, awaiting }: DestinationCounts): number {
  if (count === 0) return 0
  const hasSessions = Math.floor(count / persistentUnit) > persistent
  const recipients = persistent + (hasSessions ? 1 : 0)
  return (
    (Math.max(0, recipients - 1) * recipientUnit) |
    SubscriberKind.any |
    (count >= persistentUnit ? SubscriberKind.persistent : 0) |
    (awaiting > 0 ? SubscriberKind.awaiting : 0) |
    (awaiting === count % persistentUnit ? SubscriberKind.onlyAwaiting : 0)
  )
}

/** The count of a filter with this value, if it has at most one subscriber. */
function soleCountOf(value: number): number {
  if (value === 0) return 0
  return value & SubscriberKind.persistent ? 1 + persistentUnit : 1
}

/** See `NodeDelivery.recipients`. @param value of a filter in a table */
export function recipientsOf(value: number): number {
  return (value & SubscriberKind.persistent) === 0 ? 0 : 1 + Math.floor(value / recipientUnit)
}

/** Rounded, so a group that grows changes the table only when it has doubled. */
function weightOf(members: number): number {
  return members === 0 ? 0 : 2 ** Math.floor(Math.log2(members))
}

function shardOf(key: string): number {
  let hash = 0
  for (let at = Math.max(0, key.length - 16); at < key.length; at++) hash = Math.imul(hash, 31) + key.charCodeAt(at)
  return (hash ^ (hash >>> 8)) & (shards - 1)
}

/** `$SYS` topics and filters belong to one node and are not forwarded. */
export function isOfNode(name: string): boolean {
  return name.startsWith('$SYS/') || name === '$SYS'
}

/** The number of members that each other node has of one shared subscription. */
export class RemoteGroup<P> {
  readonly #weights = new Map<P, { any: number; persistent: number }>()
  #turn = 0
  /** On all other nodes together. */
  members = 0

  /** @param group the GROUP of `$share/GROUP/FILTER` */
  constructor(readonly group = '') {}

  get empty(): boolean {
    return this.#weights.size === 0
  }

  set(node: P, kind: 'any' | 'persistent', weight: number): void {
    const weights = this.#weights.get(node) ?? { any: 0, persistent: 0 }
    this.members -= Math.max(weights.any, weights.persistent)
    weights[kind] = weight
    this.members += Math.max(weights.any, weights.persistent)
    if (weights.any > 0 || weights.persistent > 0) this.#weights.set(node, weights)
    else this.#weights.delete(node)
  }

  nodes(): Iterable<P> {
    return this.#weights.keys()
  }

  has(node: P): boolean {
    return this.#weights.has(node)
  }

  /** False: only a restored table or a delayed removal (`DelayedUnsubscribes`) says that the node has members. */
  isConfirmedBy(node: P): boolean {
    return (this.#weights.get(node)?.any ?? 0) > 0
  }

  /** Has the node a member with a persistent session? */
  persists(node: P): boolean {
    return (this.#weights.get(node)?.persistent ?? 0) > 0
  }

  /**
   * Selects a node by weighted round-robin. Undefined if all weights are 0.
   * @param peek does not advance the round-robin
   */
  pick(
    weight: (node: P, weights: { readonly any: number; readonly persistent: number }) => number,
    peek = false,
  ): P | undefined {
    let total = 0
    for (const [node, weights] of this.#weights) total += weight(node, weights)
    if (total === 0) return undefined
    let left = this.#turn % total
    if (!peek) this.#turn++
    for (const [node, weights] of this.#weights) {
      left -= weight(node, weights)
      if (left < 0) return node
    }
    return undefined
  }
}

/** What the subscribers of another node are like that match a topic. */
export class NodeDelivery<P> implements Merger {
  /** One of them has a persistent session. */
  isPersistent = false
  /** QoS 0 messages wait for one of them. */
  hasAwaiting = false
  /** QoS 0 messages do not wait for one of them. */
  hasOthers = false
  /**
   * Their persistent subscriptions. Each queue, stream and output buffer counts by itself, and all sessions with one filter count as
   * one, so that the table does not change with each session.
   */
  recipients = 0

  constructor(readonly subscriber: P) {}

  /** @param kinds the value of a filter in the table */
  add(kinds: number): this {
    this.recipients += recipientsOf(kinds)
    this.isPersistent ||= (kinds & SubscriberKind.persistent) !== 0
    this.hasAwaiting ||= (kinds & SubscriberKind.awaiting) !== 0
    this.hasOthers ||= (kinds & SubscriberKind.onlyAwaiting) === 0
    return this
  }

  copy(): NodeDelivery<P> {
    const copy = new NodeDelivery(this.subscriber)
    copy.isPersistent = this.isPersistent
    copy.hasAwaiting = this.hasAwaiting
    copy.hasOthers = this.hasOthers
    copy.recipients = this.recipients
    return copy
  }
}

type NodeMatch<P extends RemoteNode> = CachedMatch<P, NodeDelivery<P>>

/** See `LargeMatches`. */
const maxLargeMatchEntries = 250_000

/**
 * The other nodes with subscribers for a topic.
 *
 *   tables of the other nodes ─┬─▶ `LiteralFilters`, for most filters of single devices ─┬─▶ match, cached on the topic
 *                              └─▶ subscription tree with nodes as subscribers ──────────┘
 */
export class RemoteSubscriptions<P extends RemoteNode> {
  readonly full: RemoteFullSubscriptions<P>
  /** The members of a shared subscription on a node have changed. */
  onGroupChanged = (_name: string): void => {}
  readonly #tree: SubscriptionTree<P, NodeDelivery<P>>
  /** By `$share/<group>/<filter>`. */
  readonly #groups = new Map<string, RemoteGroup<P>>()
  readonly #literals: LiteralFilters<P>
  readonly #largeMatches = new LargeMatches<P, NodeDelivery<P>>(maxLargeMatchEntries)
  /** By node: the last match that had one literal filter and no other. The topics of the node's devices share it. */
  readonly #soleMatches = new Map<P, { readonly value: number; readonly deliveries: readonly NodeDelivery<P>[] }>()
  /** Number of changes. A match with this version is up to date. */
  #version = 0
  /** The version of the last change of the tree. */
  #treeVersion = 0

  /** @param keysOf see `LiteralFilters` */
  constructor(hashKey: HashKey, keysOf: (node: P) => PackedKeys, hash = new KeyedHash(hashKey.join())) {
    this.#literals = new LiteralFilters(hash, keysOf)
    this.#tree = new SubscriptionTree({ hashKey, newDelivery: (node: P) => new NodeDelivery(node) })
    this.full = new RemoteFullSubscriptions<P>(hashKey)
  }

  /** Without the tables of the nodes. */
  get bytes(): number {
    return this.#tree.bytes + this.#literals.bytes
  }

  /** The result is cached like that of `SubscriptionTree.match`. */
  match(topic: Topic): Match<P, NodeDelivery<P>> {
    let route = topic.route as NodeMatch<P> | undefined
    while (route !== undefined && route.owner !== this) route = route.next as NodeMatch<P> | undefined
    return route !== undefined && route.version === this.#version ? route : this.#refresh(topic, route)
  }

  hasPersistent(topic: Topic): boolean {
    const { deliveries } = this.match(topic)
    for (let i = 0; i < deliveries.length; i++) if (deliveries[i]!.isPersistent) return true
    return false
  }

  spellingsOf(topic: Topic): string[] {
    return this.#tree.spellingsOf(topic)
  }

  group(name: string): RemoteGroup<P> | undefined {
    return this.#groups.get(name)
  }

  /** A value of a node's table has changed. @throws MqttError if the key has an invalid filter */
  changed(node: P, key: string, value: number): void {
    const name = keyName(key)
    if (key.startsWith(KeyKind.filter)) return this.#plain(node, key, value)
    if (key.startsWith(KeyKind.group)) this.#shared(node, name, 'any', value)
    else if (key.startsWith(KeyKind.persistentGroup)) this.#shared(node, name, 'persistent', value)
  }

  checkInvariants(): void {
    this.#literals.checkInvariants()
  }

  #refresh(topic: Topic, cached: NodeMatch<P> | undefined): NodeMatch<P> {
    if (cached !== undefined && this.#isValid(cached, topic)) {
      cached.version = this.#version
      return cached
    }
    const { deliveries, groups } = this.#tree.match(topic)
    const route = cached ?? this.#addMatch(topic)
    this.#largeMatches.update(route, this.#withLiterals(topic, deliveries), groups)
    route.version = this.#version
    return route
  }

  #isValid({ version }: NodeMatch<P>, topic: Topic): boolean {
    return version >= this.#treeVersion && !this.#literals.changedSince(version, topic.bytes)
  }

  /** The first match on the topic keeps its place, because `SubscriptionTree` finds that one fastest. */
  #addMatch(topic: Topic): NodeMatch<P> {
    const first = topic.route as NodeMatch<P>
    const route = new CachedMatch<P, NodeDelivery<P>>(this)
    route.next = first.next
    return (first.next = route)
  }

  /** @param ofTree other matches share these, so they must not change */
  #withLiterals(topic: Topic, ofTree: readonly NodeDelivery<P>[]): readonly NodeDelivery<P>[] {
    const count = this.#literals.find(topic.bytes)
    if (count === 0) return ofTree
    const { foundNodes, foundValues } = this.#literals
    if (count === 1 && ofTree.length === 0) return this.#soleMatch(foundNodes[0]!, foundValues[0]!)
    const deliveries = ofTree.slice()
    for (let i = 0; i < count; i++) {
      const node = foundNodes[i]!
      let at = 0
      while (at < deliveries.length && deliveries[at]!.subscriber !== node) at++
      deliveries[at] = (at < deliveries.length ? deliveries[at]!.copy() : new NodeDelivery(node)).add(foundValues[i]!)
    }
    return compact(deliveries)
  }

  #soleMatch(node: P, value: number): readonly NodeDelivery<P>[] {
    const last = this.#soleMatches.get(node)
    if (last?.value === value) return last.deliveries
    const deliveries = [new NodeDelivery(node).add(value)]
    this.#soleMatches.set(node, { value, deliveries })
    return deliveries
  }

  #plain(node: P, key: string, value: number): void {
    const filter = parseFilter(keyName(key))
    if (isLiteral(filter)) return this.#literals.set(node, key, value, ++this.#version)
    this.#treeVersion = ++this.#version
    if (value === 0) this.#tree.unsubscribe(node, filter)
    else this.#tree.subscribePacked(node, filter, value)
  }

  #shared(node: P, name: string, kind: 'any' | 'persistent', value: number): void {
    const full = `$share/${name}`
    const filter = parseFilter(full)
    const group = this.#groups.getOrInsertComputed(full, () => new RemoteGroup<P>(filter.group))
    const before = group.has(node)
    group.set(node, kind, value)
    this.#treeVersion = ++this.#version
    if (!before && group.has(node)) this.#tree.subscribe(node, filter, grant)
    if (before && !group.has(node)) this.#tree.unsubscribe(node, filter)
    if (group.empty) this.#groups.delete(full)
    this.onGroupChanged(full)
  }
}

/** Of the members of a shared subscription, whose options are in `RemoteGroup`. */
const grant = { qos: 1, noLocal: false, retainAsPublished: false, subscriptionId: 0 } as const
