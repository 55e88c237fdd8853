import { isRouted } from '../../broker/session-tree.ts'
import { MqttError } from '../../base/message/reason.ts'
import { parseFilter, type Topic } from '../../base/message/topic.ts'
import { type Merger, type Subscriber, unpackGrant } from '../../routing/delivery.ts'
import type { HashKey } from '../../routing/path.ts'
import { SubscriptionTree } from '../../routing/tree.ts'
import type { BrokerSide } from '../../coordination/port/cluster-port.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import type { Session } from '../../sessions/session.ts'
import type { NodeId, Peers } from '../transport/peers.ts'
import { forwardingFrames } from './frames.ts'
import { DurabilityCode } from './publish-frame.ts'
import { isGroupName } from './lost-routes.ts'
import { setNested } from '../../base/util/nested-map.ts'

// With `overflow: reject`, a node tells the others which of its subscriptions have a full queue, so that they refuse the publishers.
// Messages that they have accepted before are queued above the limit. With the other policies, it tells them only of shared
// subscriptions whose members are offline and full, so that they prefer another node. With each policy, it tells them of shared
// subscriptions that have no connected member, so that they prefer a node that has one.

/** Which messages the queue of a subscription rejects. */
export const Rejects = {
  /** The queue rejects messages of the class `memory`. */
  memory: 1,
  stored: 2,
  /** The session is persistent, so it is still full while its node is unreachable. */
  whileUnreachable: 4,
  /** As `memory` and `stored`, but the queue drops messages, and nobody is refused. */
  dropsMemory: 8,
  dropsStored: 16,
  /** All members of the shared subscription are offline. Nobody is refused. */
  offline: 32,
} as const
const dropBits = Rejects.dropsMemory | Rejects.dropsStored
const allBits = Object.values(Rejects)

const filtersPerFrame = 256

interface FullSession {
  readonly rejects: number
  readonly filters: readonly string[]
}

/** Announces the subscriptions of this node whose queues reject messages. */
export class LocalFullSubscriptions {
  readonly #peers: Peers
  readonly #broker: Pick<BrokerSide, 'sessions' | 'tree'>
  readonly #soon: (run: () => void) => void
  /** By session key. */
  readonly #sessions = new Map<string, FullSession>()
  /** By filter: the number of full sessions for each bit of `Rejects`. */
  readonly #counts = new Map<string, number[]>()
  /** The filters in `#counts` that are shared subscriptions, whose state also depends on the members that have space. */
  readonly #groups = new Set<string>()
  /** The shared subscriptions without a connected member. */
  #offlineGroups = new Set<string>()
  /** A session has changed since `#offlineGroups` was computed. */
  #areGroupsOutdated = true
  readonly #announced = new Map<string, number>()
  /** Sessions to look at when the turn ends. */
  readonly #changed = new Set<string>()

  constructor(peers: Peers, broker: Pick<BrokerSide, 'sessions' | 'tree'>, soon: (run: () => void) => void) {
    this.#peers = peers
    this.#broker = broker
    this.#soon = soon
    const { sessions } = broker
    sessions.listeners.onChange((key) => {
      this.#areGroupsOutdated = true
      const mayChangeGroup = this.#offlineGroups.size > 0 || sessions.get(key)?.online !== true
      if (mayChangeGroup || sessions.limits.overflow === 'reject' || this.#sessions.has(key)) this.#updateSoon(key)
    })
    sessions.listeners.queueChanged = (session) => {
      if (this.#rejectsOf(session) !== (this.#sessions.get(session.clientId)?.rejects ?? 0))
        this.#updateSoon(session.clientId)
    }
  }

  linked(node: NodeId): void {
    this.#send(node, [...this.#announced])
  }

  /** Call it regularly: expiry, other queues and a reload also make space. */
  tick(): void {
    for (const [key, { rejects }] of this.#sessions)
      if (this.#rejectsOf(this.#broker.sessions.get(key)) !== rejects) this.#changed.add(key)
    this.#update()
  }

  #updateSoon(key: string): void {
    if (this.#changed.size === 0) this.#soon(() => this.#update())
    this.#changed.add(key)
  }

  #update(): void {
    const filters = new Set(this.#groups)
    if (this.#areGroupsOutdated) this.#updateOfflineGroups(filters)
    for (const key of this.#changed) {
      const session = this.#broker.sessions.get(key)
      const rejects = this.#rejectsOf(session)
      const before = this.#sessions.get(key)
      if (before !== undefined) this.#count(before, -1, filters)
      if (rejects === 0) this.#sessions.delete(key)
      else {
        const queueing = queueingFilters(session!)
        const full = { rejects, filters: rejects & dropBits ? queueing.filter(isGroupName) : queueing }
        this.#sessions.set(key, full)
        this.#count(full, 1, filters)
      }
    }
    this.#changed.clear()
    const changes = [...filters]
      .map((filter) => [filter, this.#bitsFor(filter)] as const)
      .filter(([filter, rejects]) => rejects !== (this.#announced.get(filter) ?? 0))
    for (const [filter, rejects] of changes)
      if (rejects === 0) this.#announced.delete(filter)
      else this.#announced.set(filter, rejects)
    for (const node of this.#peers.linked()) this.#send(node, changes)
  }

  #count({ rejects, filters }: FullSession, change: number, changed: Set<string>): void {
    for (const filter of filters) {
      const before = this.#counts.get(filter)
      const counts = allBits.map((bit, at) => (before?.[at] ?? 0) + (rejects & bit ? change : 0))
      changed.add(filter)
      if (counts.some((count) => count > 0)) {
        this.#counts.set(filter, counts)
        if (isGroupName(filter)) this.#groups.add(filter)
      } else {
        this.#counts.delete(filter)
        this.#groups.delete(filter)
      }
    }
  }

  #updateOfflineGroups(changed: Set<string>): void {
    const before = this.#offlineGroups
    const names = new Set<string>()
    for (const { name, deliveries } of this.#broker.tree.groups())
      if (!deliveries.some(({ subscriber }) => subscriber.online)) names.add(name)
    for (const name of names) if (!before.delete(name)) changed.add(name)
    for (const name of before) changed.add(name)
    this.#offlineGroups = names
    this.#areGroupsOutdated = false
  }

  #bitsFor(filter: string): number {
    return this.#rejectsFor(filter) | (this.#offlineGroups.has(filter) ? Rejects.offline : 0)
  }

  /** A shared subscription rejects what all members reject that could be picked. */
  #rejectsFor(filter: string): number {
    const counts = this.#counts.get(filter)
    if (counts === undefined) return 0
    const ofAny = allBits.reduce<number>((bits, bit, at) => bits | (counts[at]! > 0 ? bit : 0), 0)
    if (!isGroupName(filter)) return ofAny
    const members = this.#broker.tree.group(parseFilter(filter))?.deliveries ?? []
    const online = members.filter(({ subscriber }) => subscriber.online)
    return (online.length > 0 ? online : members).reduce(
      (bits, { subscriber, qos }) => bits & (qos > 0 ? this.#rejectsOf(subscriber) : 0),
      ofAny,
    )
  }

  #rejectsOf(subscriber: LocalSubscriber | undefined): number {
    if (subscriber === undefined) return 0
    if (this.#broker.sessions.limits.overflow !== 'reject') return this.#dropsOf(subscriber as Session)
    const rejects =
      (subscriber.rejectsOverflow(1, false) ? Rejects.memory : 0) |
      (subscriber.rejectsOverflow(1, this.#broker.sessions.store.hasDisk) ? Rejects.stored : 0)
    return rejects !== 0 && subscriber.persistent ? rejects | Rejects.whileUnreachable : rejects
  }

  #dropsOf(session: Session): number {
    if (session.online) return 0
    return (
      (session.isQueueFull(1, false) ? Rejects.dropsMemory : 0) |
      (session.isQueueFull(1, this.#broker.sessions.store.hasDisk) ? Rejects.dropsStored : 0)
    )
  }

  #send(node: NodeId, changes: readonly (readonly [filter: string, rejects: number])[]): void {
    for (let at = 0; at < changes.length; at += filtersPerFrame) {
      if (!forwardingFrames.fullSubscriptions.send(this.#peers, node, changes.slice(at, at + filtersPerFrame))) return
    }
  }
}

/** The filters whose messages can enter the queue of the session. */
function queueingFilters({ subscriptions }: Session): string[] {
  return [...subscriptions].flatMap(([text, grant]) => {
    const { filter, group } = parseFilter(text)
    return unpackGrant(grant).qos > 0 && isRouted(filter, group) ? text : []
  })
}

export interface RemoteNode extends Subscriber {
  readonly reachable: boolean
}

/** What the other nodes have announced. */
export class RemoteFullSubscriptions<P extends RemoteNode> {
  /** A node has announced another state of a shared subscription. */
  onGroupChanged = (_name: string): void => {}
  readonly #tree: SubscriptionTree<P, FullMatch<P>>
  readonly #byNode = new Map<P, Map<string, number>>()

  constructor(hashKey: HashKey) {
    this.#tree = new SubscriptionTree({ hashKey, newDelivery: (node: P) => new FullMatch(node) })
  }

  /** False: no subscription is full or offline. */
  get any(): boolean {
    return this.#byNode.size > 0
  }

  /** A node with a full queue for the topic, by a subscription that is not shared. @param kind `Rejects.memory` or `Rejects.stored` */
  rejecting(topic: Topic, kind: number): P | undefined {
    for (const { subscriber, rejects } of this.#tree.match(topic).deliveries)
      for (const bits of rejects) if (applies(bits, kind, subscriber)) return subscriber
    return undefined
  }

  /** Whether the members of a shared subscription on a node are full. */
  rejectsFor(node: P, group: string, kind: number): boolean {
    return applies(this.#byNode.get(node)?.get(group) ?? 0, kind, node)
  }

  /** Like `rejectsFor`, but also true if they drop messages. */
  isFull(node: P, group: string, kind: number): boolean {
    return this.rejectsFor(node, group, kind | (kind === Rejects.memory ? Rejects.dropsMemory : Rejects.dropsStored))
  }

  /** Whether all members of a shared subscription on a node are known to be offline. */
  isOffline(node: P, group: string): boolean {
    return this.rejectsFor(node, group, Rejects.offline)
  }

  /** Applies a `fullSubscriptions` frame. */
  update(node: P, changes: readonly (readonly [filter: string, rejects: number])[]): void {
    for (const [filter, rejects] of changes) this.#set(node, filter, rejects)
  }

  /** For a new link, and for a node that was removed. */
  forget(node: P): void {
    for (const filter of this.#byNode.get(node)?.keys() ?? []) this.#set(node, filter, 0)
  }

  #set(node: P, filter: string, rejects: number): void {
    try {
      if (!isGroupName(filter)) this.#route(node, filter, rejects)
    } catch (error) {
      // The limits of the other node allow this filter. No topic that is allowed here can match it.
      if (error instanceof MqttError) return
      throw error
    }
    setNested(this.#byNode, node, filter, rejects || undefined)
    if (isGroupName(filter)) this.onGroupChanged(filter)
  }

  #route(node: P, filter: string, rejects: number): void {
    if (rejects === 0) this.#tree.unsubscribe(node, parseFilter(filter))
    else this.#tree.subscribePacked(node, parseFilter(filter), rejects)
  }
}

/** The full subscriptions of another node that match a topic. */
class FullMatch<P> implements Merger {
  /** The `Rejects` bits of each. */
  readonly rejects: number[] = []

  constructor(readonly subscriber: P) {}

  add(bits: number): this {
    this.rejects.push(bits)
    return this
  }
}

function applies(rejects: number, kind: number, { reachable }: RemoteNode): boolean {
  return (rejects & kind) !== 0 && (reachable || (rejects & Rejects.whileUnreachable) !== 0)
}

/** The bit of `Rejects` that applies to a message. */
export function kindOf(durabilityCode: number): number {
  return durabilityCode === DurabilityCode.memory ? Rejects.memory : Rejects.stored
}
