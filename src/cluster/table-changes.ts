import type { Log } from '../base/host.ts'
import { MqttError } from '../base/message/reason.ts'
import type { Table } from '../store/tables/table.ts'
import type { Channels } from './channels.ts'
import type { ClusterNode } from './cluster.ts'
import { AbsentSubscriptions } from './forwarding/absent-subscriptions.ts'
import { RestartedNodes } from './forwarding/restarted-nodes.ts'
import { isSubscriptionKey, KeyKind, keyName } from './gossip/keys.ts'
import { MissedMoves } from './handover/missed-moves.ts'
import type { NodeId } from './transport/peers.ts'
import type { Steps } from '../base/util/steps.ts'

/**
 * Applies the gossip tables of other nodes. Each key goes to the module that uses it:
 *
 *   gossip ─▶ `MissedMoves` may hold it ─▶ stored ─┬─ claims, relays and ends of sessions ─▶ `Handover`
 *                                                  ├─ addresses for clients ─▶ `KnownNodes`
 *   the store, `AbsentSubscriptions` ──────────────┴─ subscriptions ─▶ `Forwarding`; keys of features ─▶ `Channels`
 */
export class TableChanges {
  readonly missedMoves: MissedMoves
  readonly restarted: RestartedNodes
  readonly absent: AbsentSubscriptions
  readonly #cluster: ClusterNode
  readonly #channels: Channels
  readonly #log: Log

  /** @param addresses the stored addresses of other nodes */
  constructor(cluster: ClusterNode, channels: Channels, addresses: Table<string>, log: Log) {
    const { gossip, nodes, persistedTables } = cluster
    this.#cluster = cluster
    this.#channels = channels
    this.#log = log
    this.missedMoves = new MissedMoves({
      own: gossip.own,
      nodes,
      persistedTables,
      apply: (...change) => this.changed(...change),
    })
    this.restarted = new RestartedNodes(cluster, (node, key) => this.changed(node, key, 0, 0))
    this.absent = new AbsentSubscriptions(cluster, addresses, (...change) => this.#subscriptionChanged(...change))
  }

  /** Applies the stored tables, until gossip has them. */
  *restore(): Steps<void> {
    const { gossip, persistedTables } = this.#cluster
    yield* persistedTables.restore((node, key, value) => this.#subscriptionChanged(node, key, value))
    for (const node of persistedTables.nodes()) gossip.requireVersion(node, persistedTables.versionOf(node))
  }

  changed(node: NodeId, key: string, value: number, before: number): void {
    const { handover, nodes, persistedTables } = this.#cluster
    this.restarted.notice(node)
    if (this.missedMoves.holds(node, key, value)) return
    // After a restart, a stored relay without a claim means that its session has ended.
    const isMissedMove = key.startsWith(KeyKind.relay) && this.missedMoves.isFrom(node)
    persistedTables.persist(node, key, isMissedMove ? 0 : value)
    if (key.startsWith(KeyKind.claim)) handover.claimed(node, key, value)
    else if (key.startsWith(KeyKind.relay)) handover.relayChanged(key, value)
    else if (key.startsWith(KeyKind.ended)) handover.endChanged(node, key, value)
    else if (key.startsWith(KeyKind.clientAddress)) nodes.clientAddressChanged(node, keyName(key), value > 0)
    else this.#subscriptionChanged(node, key, value, before)
  }

  /** Withdraws the keys that only the store or a third node has reported, once gossip has the node's own table. */
  withdrawOutdated(): void {
    const { gossip, nodes, persistedTables } = this.#cluster
    for (const node of persistedTables.unverified()) {
      const table = gossip.replica(node)
      if (table !== undefined && nodes.hasTable(node) && !this.missedMoves.isFrom(node))
        persistedTables.verify(node, table, (key) => this.#subscriptionChanged(node, key, 0))
    }
    for (const node of this.absent.replaced()) if (!this.missedMoves.isFrom(node)) this.absent.forget(node)
  }

  /** Withdraws all keys of a node that will not return. */
  withdrawAll(node: NodeId, incarnation: number): void {
    const { gossip, persistedTables } = this.#cluster
    gossip.forget(node, incarnation)
    this.absent.forget(node)
    persistedTables.forget(node, (key) => this.#subscriptionChanged(node, key, 0))
  }

  #subscriptionChanged(node: NodeId, key: string, value: number, before = 0): void {
    if (key.startsWith(KeyKind.channel)) return this.#channels.tableChanged(node, key, value)
    if (key.startsWith(KeyKind.member)) return this.#cluster.forwarding.hashedMembers.changed(node, key, value)
    if (!isSubscriptionKey(key)) return
    try {
      this.#cluster.forwarding.changeSubscriptions(node, key, value, before)
    } catch (error) {
      // The limits of the other node allow this filter. No topic that is allowed here can match it.
      if (!(error instanceof MqttError)) throw error
      this.#log.warn({ node, key, fault: error.message }, 'ignored an invalid filter from another node')
    }
  }
}
