import { parseHostPort } from '../base/util/host-port.ts'
import type { ClusterNode } from './cluster.ts'
import { JoinState, KeyKind } from './gossip/keys.ts'
import type { ClusterOptions } from './options.ts'
import type { ClusterTables } from './tables.ts'
import type { NodeId } from './transport/peers.ts'

/** An existing cluster has this time to answer, before the node begins a new one or logs what it waits for. */
const answerTicks = 50
const reportTicks = 300
/** The store has this row from its first start in a cluster until it knows other nodes. */
const unjoinedRow = 'unjoined'
/** Its value. `afterOthers`: at that start, the cluster directory had already issued certificates to other nodes. */
const Unjoined = { first: 1, afterOthers: 2 } as const

interface FirstJoinParts extends Pick<ClusterNode, 'links' | 'membership' | 'nodes' | 'gossip'> {
  readonly tables: ClusterTables
  readonly absent: { readonly areKnown: boolean }
  /** The store has never been used in a cluster. */
  readonly isFirstStart: boolean
}

/**
 * Keeps a new node unready until it knows the subscriptions of its cluster. It has no stored tables of other nodes, so it would
 * acknowledge messages without keeping them for their recipients.
 */
export class FirstJoin {
  readonly #parts: FirstJoinParts
  readonly #options: ClusterOptions
  /** A node that fails while it sends its table is still awaited, because a third node passes the table on. */
  readonly #seenAlive = new Set<NodeId>()
  #isWaiting: boolean
  #ticks = 0

  constructor(parts: FirstJoinParts, options: ClusterOptions) {
    const { tables, gossip, isFirstStart } = parts
    this.#parts = parts
    this.#options = options
    if (isFirstStart)
      tables.node.set(unjoinedRow, this.#otherCertified().length > 0 ? Unjoined.afterOthers : Unjoined.first)
    const joins = options.standInOn === undefined && !options.isIsolated && !this.#isAlone()
    this.#isWaiting = joins && tables.node.has(unjoinedRow)
    if (this.#isWaiting) gossip.own.set(KeyKind.join, JoinState.dialling)
  }

  get isWaiting(): boolean {
    return this.#isWaiting
  }

  /** A link has come up. With that, the first node of a cluster becomes a member like the others. */
  linked(): void {
    if (this.#isWaiting) this.#announceAnswers()
    else if (this.#options.standInOn === undefined) this.#storeJoined()
  }

  tick(): void {
    if (!this.#isWaiting) return
    const { gossip, membership, nodes, absent } = this.#parts
    this.#ticks++
    for (const node of membership.alive()) this.#seenAlive.add(node)
    const reached = nodes.reachable()
    const awaited = new Set([...reached, ...nodes.all().filter((node) => this.#seenAlive.has(node))])
    const missing = [...awaited].filter((node) => !nodes.hasTable(node) || membership.state(node) === undefined)
    if (missing.length === 0 && absent.areKnown && this.#hasCluster([...awaited])) {
      this.#isWaiting = false
      gossip.own.set(KeyKind.join, 0)
      if (reached.length > 0) this.#storeJoined()
      return
    }
    if (reached.length > 0) this.#announceAnswers()
    if (this.#ticks % reportTicks === answerTicks) this.#report(missing)
  }

  #announceAnswers(): void {
    if (this.#unanswered().length === 0) this.#parts.gossip.own.set(KeyKind.join, JoinState.answered)
  }

  #storeJoined(): void {
    const rows = this.#parts.tables.node
    if (!rows.has(unjoinedRow)) return
    rows.delete(unjoinedRow)
    this.#options.store.sync()
  }

  /** New nodes that reach only each other are a cluster only if none of them has another address to try. */
  #hasCluster(others: readonly NodeId[]): boolean {
    const { gossip, nodes } = this.#parts
    const stateOf = (node: NodeId): number | undefined => gossip.replica(node)?.get(KeyKind.join)
    if (others.some((node) => stateOf(node) === 0 && nodes.isReachable(node))) return true
    if (this.#unanswered().length > 0) return this.#ticks >= answerTicks && this.#isFirstNode()
    if (others.length === 0) return this.#isAlone()
    return others.every((node) => stateOf(node) === JoinState.answered)
  }

  /** Nothing points to an existing cluster, and this node is the one to begin it. */
  #isFirstNode(): boolean {
    const { links, nodes, tables } = this.#parts
    const { node: self, address, join, certifiedNodes } = this.#options
    if (certifiedNodes === undefined) return false
    if ([...certifiedNodes, ...tables.addresses.keys()].some((node) => node !== self && !nodes.isReachable(node)))
      return false
    if (!this.#unanswered().every((seed) => links.seeds.get(seed)!.isVacant)) return false
    // Nodes on one machine share the cluster directory. A copy on another machine does not show which nodes exist.
    return links.isOwnAddress(join[0]!) || join.every((seed) => isSameHost(seed, address))
  }

  #isAlone(): boolean {
    const { links, tables } = this.#parts
    if (tables.addresses.size > 0 || this.#mayLackJoin()) return false
    return this.#options.join.every((seed) => links.isOwnAddress(seed))
  }

  /**
   * The replacement of the first node has that node's options, and after an eviction no member dials it. A node without a disk is
   * new at each start, so for it the certificates do not show that a cluster runs.
   */
  #mayLackJoin(): boolean {
    const { join, store } = this.#options
    return join.length === 0 && store.hasDisk && this.#parts.tables.node.get(unjoinedRow) === Unjoined.afterOthers
  }

  #otherCertified(): NodeId[] {
    const { node: self, certifiedNodes = [] } = this.#options
    return certifiedNodes.filter((node) => node !== self)
  }

  #unanswered(): string[] {
    const { links } = this.#parts
    const linked = Array.from(links.linked(), (node) => links.addressOf(node))
    return [...links.seeds.keys()].filter((seed) => !links.isOwnAddress(seed) && !linked.includes(seed))
  }

  #report(missing: readonly NodeId[]): void {
    const { host, join } = this.#options
    // `Readiness` reports that.
    if (this.#parts.links.nameRejection) return
    const waits = 'this new node accepts no clients until'
    if (missing.length > 0)
      return host.log.warn({ nodes: missing }, `${waits} it has received the subscriptions of these nodes`)
    if (this.#mayLackJoin())
      return host.log.warn(
        { nodes: this.#otherCertified() },
        `${waits} it reaches the other nodes of its cluster directory: set cluster.join to the address of one of them, or to the address of this node to start a new cluster`,
      )
    host.log.warn(
      { join, unanswered: this.#unanswered() },
      `${waits} a cluster member responds: check cluster.join and the firewall, or start the first node of a new cluster with only its own address there`,
    )
  }
}

function isSameHost(one: string, other: string): boolean {
  const [a, b] = [parseHostPort(one), parseHostPort(other)]
  return typeof a !== 'string' && typeof b !== 'string' && a.host === b.host
}
