import { ChannelKind } from '../../cluster-port/channel.ts'
import type { ConfiguredDestination } from '../../cluster-port/cluster-port.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { ClusterNode } from '../cluster.ts'
import { channelKey, KeyKind, StartState } from '../gossip/keys.ts'
import type { NodeId } from '../transport/peers.ts'

type RestartParts = Pick<ClusterNode, 'links' | 'gossip' | 'forwarding' | 'persistedTables' | 'lostRelays'>

/**
 * A node may start again without a configured queue, stream or buffer: with an empty directory, or from a backup. That node would discard
 * the messages that wait here for that destination, so they are also kept in its backlog, as at an eviction. `LostRelays` does the
 * like for sessions that have moved away from it. A backup may also have a stored output with former filters, so the messages wait until
 * both nodes apply the same definitions.
 *
 *   first sign of a new start ─▶ its queue is paused ─▶ its table is complete ─▶ copies for what it has lost ─▶ the queue continues
 */
export class RestartedNodes {
  readonly #parts: RestartParts
  readonly #remove: (node: NodeId, key: string) => void
  /** The last start of each node whose table was compared. */
  readonly #compared = new Map<NodeId, number>()
  /** What the nodes with a later start had before it. */
  readonly #before = new Map<NodeId, readonly ConfiguredDestination[]>()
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
    if (this.#startOf(node) <= (this.#compared.get(node) ?? persistedTables.versionOf(node).incarnation)) return
    const destinations = forwarding.broker.backlog.configuredOn(node).filter(({ isRetired }) => !isRetired)
    this.#before.set(node, destinations)
    if (destinations.length > 0 || (forwarding.findQueue(node)?.messages ?? 0) > 0)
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
    if (before.some((one) => one.mayDiffer())) return void this.#differing.add(node)
    const isAnnounced = (kind: ChannelKind, key: string): boolean => table.get(channelKey(kind, clientIdOf(key))) !== 0
    const lost = before.filter(
      ({ key }) => !isAnnounced(ChannelKind.queues, key) && !isAnnounced(ChannelKind.deletions, key),
    )
    if (lost.length > 0) this.#keepFor(node, lost)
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

  /** The messages stay in the queue, for other subscribers. May wait for the disk. */
  #keepFor(node: NodeId, lost: readonly ConfiguredDestination[]): void {
    const { forwarding } = this.#parts
    const { backlog } = forwarding.broker
    for (const stream of forwarding.queueTo(node).streams)
      for (let seq = stream.outbox.head; seq < stream.outbox.next; seq++) {
        const found = stream.find(seq)
        // The node returns those that name their destination. A second copy with QoS 0 could not be recognised.
        if (found === undefined || !found.options.plain || found.options.isSplit) continue
        for (const destination of lost) {
          const lsn = destination.takes(found.message.topic) ? backlog.keep(destination.key, found.message) : 0
          if (found.wait) found.wait.lsn = Math.max(found.wait.lsn, lsn)
        }
      }
    for (const { key } of lost) {
      // A restored table is verified only later.
      this.#remove(node, channelKey(ChannelKind.queues, clientIdOf(key)))
      backlog.keptInsteadOf(node, key)
    }
    forwarding.store.sync()
  }
}
