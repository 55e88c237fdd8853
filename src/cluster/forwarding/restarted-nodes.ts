import { ChannelKind } from '../../coordination/port/channel.ts'
import type { NodeDestination, NodeDestinations } from '../../coordination/port/cluster-port.ts'
import { MqttError, orRefusal } from '../../base/message/reason.ts'
import { parseFilter } from '../../base/message/topic.ts'
import { FilterIndex } from '../../routing/filter-index.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { ClusterNode } from '../cluster.ts'
import { channelKey, KeyKind, keyName, StartState } from '../gossip/keys.ts'
import { relayKeyOf } from '../handover/claims.ts'
import type { NodeId } from '../transport/peers.ts'
import { type LostRoute, sharePrefix } from './lost-routes.ts'
import type { KnownTable, PersistedTables } from './persisted-tables.ts'
import { recipientsOf, severalKey } from './subscriptions.ts'

type RestartParts = Pick<
  ClusterNode,
  'links' | 'gossip' | 'forwarding' | 'persistedTables' | 'lostRelays' | 'lostSubscribers'
>

/** The persistent sessions of a node and their subscriptions, as keys and values of its table. */
interface Subscribers {
  readonly claims: ReadonlyMap<string, number>
  readonly filters: ReadonlyMap<string, number>
  readonly groups: ReadonlyMap<string, number>
  /** See `severalKey`. */
  readonly several: ReadonlyMap<string, number>
}

/** The recipients that a node had before its start. */
interface Recipients extends Subscribers {
  /** Of the last start that is known here. */
  readonly incarnation: number
  readonly destinations: NodeDestinations
}

/**
 * A node may start again without a queue, stream, buffer or session: with an empty directory, or from a backup. That node would discard
 * the messages that wait here for it, so they are also kept in the backlog of the destination, or by `LostSubscribers`. `LostRelays` does
 * the like for sessions that have moved away from it. A backup may also have a stored output with former filters, so the messages wait
 * until both nodes apply the same definitions.
 *
 *   first sign of a new start ─▶ its queue is paused ─▶ its table is complete ─▶ copies for what it has lost ─▶ the queue continues
 */
export class RestartedNodes {
  readonly #parts: RestartParts
  readonly #remove: (node: NodeId, key: string) => void
  /** The last start of each node whose table was compared. */
  readonly #compared = new Map<NodeId, number>()
  /** What the nodes with a later start had before it. */
  readonly #before = new Map<NodeId, Recipients>()
  /** The restarted nodes that only wait for equal definitions. */
  readonly #differing = new Set<NodeId>()

  /** @param remove applies the removal of a key from the table of a node */
  constructor(parts: RestartParts, remove: (node: NodeId, key: string) => void) {
    this.#parts = parts
    this.#remove = remove
  }

  /** Call it before a new link is used, and before a change of the node's table is applied. */
  notice(node: NodeId): void {
    const { forwarding, persistedTables } = this.#parts
    if (this.#before.has(node)) return
    const incarnation = this.#compared.get(node) ?? persistedTables.versionOf(node).incarnation
    if (this.#startOf(node) <= incarnation) return
    const destinations = forwarding.broker.backlog.destinationsOn(node)
    const isAwaited = (forwarding.findQueue(node)?.messages ?? 0) > 0
    this.#before.set(node, { incarnation, destinations, ...subscribersOf(node, persistedTables) })
    if (isAwaited || destinations.all.some(({ isConfigured, isRetired }) => isConfigured && !isRetired))
      forwarding.queueTo(node).isPaused = true
  }

  /** The definitions may also become equal by a change on this node. */
  tick(): void {
    for (const node of [...this.#differing]) if (this.#parts.gossip.replica(node)) this.advanced(node)
  }

  /** The table of a node has a new version. */
  advanced(node: NodeId): void {
    const { gossip, forwarding, lostRelays } = this.#parts
    // The table of a new start may equal the last one.
    this.notice(node)
    const before = this.#before.get(node)
    const table = gossip.replica(node)!
    const state = table.get(KeyKind.start)
    if (before === undefined || table.incarnation < this.#startOf(node) || state !== StartState.restored) return
    if (before.destinations.all.some((one) => !one.isRetired && one.mayDiffer())) {
      // The table has no lost subscriptions any more, so new messages for them cannot wait in the queue.
      if (!this.#differing.has(node)) this.#expectLost(node, before, table)
      return void this.#differing.add(node)
    }
    this.#keepForLost(node, before, table)
    const wasPaused = forwarding.findQueue(node)?.isPaused === true
    if (wasPaused) lostRelays.copyLost(node, table)
    this.forget(node)
    this.#compared.set(node, table.incarnation)
    if (wasPaused) forwarding.queueTo(node).pump()
  }

  forget(node: NodeId): void {
    const queue = this.#parts.forwarding.findQueue(node)
    if (queue) queue.isPaused = false
    this.#before.delete(node)
    this.#differing.delete(node)
    this.#compared.delete(node)
  }

  #startOf(node: NodeId): number {
    const { links, gossip } = this.#parts
    return Math.max(links.incarnationOf(node), gossip.replica(node)?.incarnation ?? 0)
  }

  /** Makes `LostSubscribers` wait for the sessions that the node has lost. @returns whether there are any */
  #expectLost(node: NodeId, before: Recipients, table: KnownTable): boolean {
    const { lostSubscribers } = this.#parts
    if (continues(before, table)) return false
    // A session that has begun anew has another value.
    const claims = [...before.claims].filter(
      ([key, value]) => table.get(key) !== value && table.get(relayKeyOf(key)) === 0,
    )
    if (claims.length === 0) return false
    lostSubscribers.expect(node, new Map(claims), lostRoutes(before, goneDestinations(before, table), table))
    lostSubscribers.report(node)
    return true
  }

  /** The messages stay in the queue, for other subscribers. May wait for the disk. */
  #keepForLost(node: NodeId, before: Recipients, table: KnownTable): void {
    const { forwarding, lostSubscribers } = this.#parts
    const { backlog } = forwarding.broker
    const streams = forwarding.findQueue(node)?.streams ?? []
    const gone = goneDestinations(before, table)
    const lost = new Set(
      gone.filter(({ key, isRetired }) => !isRetired && !announces(table, ChannelKind.deletions, key)),
    )
    if (!continues(before, table)) for (const stream of streams) stream.restartedAt = stream.outbox.next
    const lacksSessions = this.#expectLost(node, before, table)
    if (lost.size === 0 && !lacksSessions) return
    const filters = new FilterIndex<string, string>(forwarding.broker.tree.hashKey)
    if (lacksSessions)
      for (const filter of lostFilters(before.filters, gone, table)) filters.set(filter, filter, [filter])
    for (const stream of streams)
      for (let seq = stream.outbox.head; seq < stream.outbox.next; seq++) {
        const found = stream.find(seq)
        // The node returns those that name their recipient. A second copy with QoS 0 could not be recognised.
        if (found === undefined || !found.options.plain || found.options.isSplit) continue
        const { message, wait } = found
        const takers = before.destinations.taking(message).filter((destination) => lost.has(destination))
        const lsns = takers.map(({ key }) => backlog.keep(key, message))
        const matching = message.origin.isRetainOnly ? [] : filters.matching(message.topic).map(({ value }) => value)
        if (matching.length > 0) lsns.push(lostSubscribers.keep(node, message, matching))
        if (wait) wait.lsn = Math.max(wait.lsn, ...lsns)
      }
    for (const { key } of lost) {
      // A restored table is verified only later.
      this.#remove(node, channelKey(ChannelKind.queues, clientIdOf(key)))
      backlog.keptInsteadOf(node, key)
    }
    forwarding.store.sync()
  }
}

/** The node still has its data, so its missing sessions have ended in the ordinary way. */
function continues({ incarnation }: Recipients, table: KnownTable): boolean {
  return table.get(channelKey(ChannelKind.lostSubscribers, String(incarnation))) !== 0
}

function announces(table: KnownTable, kind: ChannelKind, destinationKey: string): boolean {
  return table.get(channelKey(kind, clientIdOf(destinationKey))) !== 0
}

function goneDestinations({ destinations }: Recipients, table: KnownTable): NodeDestination[] {
  return destinations.all.filter(({ key }) => !announces(table, ChannelKind.queues, key))
}

/** Reads the stored table of the node once, because it may be large and each restart needs this. */
export function subscribersOf(node: NodeId, tables: PersistedTables): Subscribers {
  const [claims, filters, groups, several] = tables.valuesOf(node, [
    KeyKind.claim,
    KeyKind.filter,
    KeyKind.persistentGroup,
    severalKey(''),
  ])
  return { claims: claims!, filters: filters!, groups: groups!, several: several! }
}

/** The subscriptions that have lost a persistent session. @param table undefined: the node was evicted */
export function lostRoutes(
  { filters, groups, several }: Subscribers,
  gone: readonly NodeDestination[],
  table?: KnownTable,
): LostRoute[] {
  const isSole = (filter: string): boolean => !several.has(severalKey(filter))
  // The limits of the other node may allow a filter that is invalid here.
  return [
    ...lostFilters(filters, gone, table).map((filter): LostRoute => [filter, isSole(filter)]),
    ...[...groups.keys()]
      .filter((key) => !table?.get(key))
      .map((key): LostRoute => [sharePrefix + keyName(key), false]),
  ].filter(([name]) => !(orRefusal(() => parseFilter(name)) instanceof MqttError))
}

/** The filters that have lost a persistent subscriber other than the destinations in `gone`. @param table undefined: the node was evicted */
function lostFilters(
  before: ReadonlyMap<string, number>,
  gone: readonly NodeDestination[],
  table?: KnownTable,
): string[] {
  const missing = new Map<string, number>()
  for (const [key, value] of before) missing.set(keyName(key), recipientsOf(value) - recipientsOf(table?.get(key) ?? 0))
  for (const { filters } of gone) for (const filter of filters) missing.set(filter, (missing.get(filter) ?? 0) - 1)
  return [...missing].flatMap(([filter, count]) => (count > 0 ? filter : []))
}
