import type { PersistedTables } from './forwarding/persisted-tables.ts'
import type { Gossip } from './gossip/gossip.ts'
import { NodeState, nodeStateKey } from './gossip/keys.ts'
import type { Membership } from './membership/membership.ts'
import type { Links } from './transport/links.ts'
import type { NodeId } from './transport/peers.ts'

/** After a node was reachable for this number of ticks, it has begun to send the missing changes of its table. */
const currentTicks = 10
/** A link that has only been reset is usually up again after this number of ticks. */
const redialTicks = 5
/** A running node is dialled several times in this number of ticks. */
const dialTicks = 30

/** The other nodes, as links, membership, gossip and the tables in the store know them. */
export class KnownNodes {
  /** Whether this node differs in its settings from a running node, or did so from the given one when that was last linked. */
  settingsDiffer = (_node: NodeId): boolean => false
  /** Only a stand-in replaces it. False: the node might discard what it gets in a drain, because of its configuration. */
  keepsSameMessages = (_node: NodeId): boolean => true
  readonly #links: Links
  readonly #membership: Membership
  readonly #gossip: Gossip
  readonly #persistedTables: PersistedTables
  readonly #clientAddresses = new Map<NodeId, string>()
  readonly #reachableTicks = new Map<NodeId, number>()
  /** The tick at which each link was last lost. */
  readonly #unlinkedAt = new Map<NodeId, number>()
  #ticks = 0

  constructor(links: Links, membership: Membership, gossip: Gossip, persistedTables: PersistedTables) {
    this.#links = links
    this.#membership = membership
    this.#gossip = gossip
    this.#persistedTables = persistedTables
  }

  /** All nodes of the cluster, reachable or not. */
  all(): NodeId[] {
    const all: NodeId[] = []
    for (const { node, state } of this.#membership.all()) if (state !== 'left') all.push(node)
    for (const node of this.#persistedTables.nodes()) if (this.#membership.state(node) === undefined) all.push(node)
    return all
  }

  /** Nodes that have a link and are not known to be dead: they can answer now. */
  reachable(): NodeId[] {
    return [...this.#links.linked()].filter((node) => this.#mayAnswer(node))
  }

  isReachable(node: NodeId): boolean {
    return this.#links.version(node) > 0 && this.#mayAnswer(node)
  }

  reachesAll(): boolean {
    return this.all().every((node) => node === this.#links.self || this.isReachable(node))
  }

  #mayAnswer(node: NodeId): boolean {
    if (this.#membership.isEvicted(node)) return false
    const state = this.#membership.state(node)
    return state === undefined || state === 'alive' || state === 'suspect'
  }

  /** See `Links.isDelayed`. */
  isDelayed(node: NodeId): boolean {
    return this.#links.isDelayed(node)
  }

  /** Nodes that accept sessions and clients of this one. */
  drainTargets(): NodeId[] {
    return this.reachable().filter((node) => !this.isDraining(node))
  }

  isDraining(node: NodeId): boolean {
    return this.#gossip.replica(node)?.get(nodeStateKey) === NodeState.draining
  }

  /** Where clients of the node connect; undefined if it has not published an address. */
  clientAddress(node: NodeId): string | undefined {
    return this.#clientAddresses.get(node)
  }

  /** A node has published or removed an address for clients. */
  clientAddressChanged(node: NodeId, address: string, isPresent: boolean): void {
    if (isPresent) this.#clientAddresses.set(node, address)
    else if (this.#clientAddresses.get(node) === address) this.#clientAddresses.delete(node)
  }

  /** Has gossip received the whole table of the node since our start? */
  hasTable(node: NodeId): boolean {
    const table = this.#gossip.replica(node)
    return table !== undefined && table.incarnation > 0 && table.isComplete
  }

  /** Are the recent changes of the node's table known, too? */
  isCurrent(node: NodeId): boolean {
    return (this.#reachableTicks.get(node) ?? 0) >= currentTicks && this.hasTable(node)
  }

  hasAllTables(): boolean {
    return this.all().every((node) => this.hasTable(node))
  }

  /** Like `hasAllTables`, but a table from the store is enough. */
  knowsAllTables(): boolean {
    return this.all().every((node) => this.#persistedTables.has(node) || this.hasTable(node))
  }

  /** A live node has lost its link a moment ago. If a session moved now, that node's new messages could overtake its waiting ones. */
  get isAnyRedialled(): boolean {
    for (const [node, at] of this.#unlinkedAt)
      if (this.#ticks - at < redialTicks && this.#links.version(node) === 0 && this.#membership.state(node) === 'alive')
        return true
    return false
  }

  /** Has an unreachable node had too little time to connect, since our start or the end of its last link? */
  mayConnectSoon(node: NodeId): boolean {
    return this.#ticks - (this.#unlinkedAt.get(node) ?? 0) < dialTicks
  }

  tick(): void {
    this.#ticks++
    for (const [node, at] of this.#unlinkedAt) if (this.#ticks - at >= dialTicks) this.#unlinkedAt.delete(node)
    for (const node of this.reachable()) this.#reachableTicks.set(node, (this.#reachableTicks.get(node) ?? 0) + 1)
  }

  unlinked(node: NodeId): void {
    this.#reachableTicks.delete(node)
    this.#unlinkedAt.set(node, this.#ticks)
  }

  /** The value of a key in each table: from gossip, or from the store as long as gossip has not brought it since our start. */
  valuesOf(key: string): (readonly [NodeId, number])[] {
    return this.all().map((node) => {
      const value = this.#gossip.replica(node)?.get(key) ?? 0
      return [node, value > 0 || this.hasTable(node) ? value : this.#persistedTables.get(node, key)]
    })
  }
}
