import type { Message } from '../../base/message/message.ts'
import type { Lsn } from '../../store/port.ts'
import type { Table } from '../../store/tables/table.ts'
import type { ClusterNode } from '../cluster.ts'
import { backlogKey, KeyKind } from '../gossip/keys.ts'
import { relayKeyOf } from '../handover/claims.ts'
import { parseRowKey, rowKey } from '../tables.ts'
import type { NodeId } from '../transport/peers.ts'
import type { NodeQueue } from './node-queue.ts'
import type { KnownTable } from './persisted-tables.ts'
import { decodeDurability, movedSessions } from './publish-frame.ts'
import { type OutgoingStream, StreamDeliveryOptions } from './stream.ts'

type LostRelaysParts = Pick<ClusterNode, 'gossip' | 'nodes' | 'forwarding' | 'persistedTables' | 'lostSubscribers'>

/** Messages that have waited for a node, and are not all acknowledged. */
interface RelayBacklog {
  /** For each stream, the seq after the last of them. */
  ends: readonly (readonly [stream: OutgoingStream, next: number])[]
  /** The claims of persistent sessions that the node has withdrawn meanwhile. They are stored, too. */
  readonly withdrawn: Set<string>
}

const kind = 'withdrawn'

/**
 * Messages that wait here for a node may be for a session that has moved away from it. If that node starts without its relay
 * (`LateMessageRelay`), with an empty directory or from a backup, or is removed, all other nodes get a copy of them.
 *
 *   queue for a ─▶ copies for `movedSessions` in the other queues ─▶ `LateMessageRelay.deliverCopy` ─▶ sessions that lack them
 *
 * Only its duplicate filter tells what a session lacks. So no filter ends while a node announces a backlog.
 * The announcement also covers the messages that `LostSubscribers` has for new sessions.
 */
export class LostRelays {
  readonly #parts: LostRelaysParts
  readonly #rows: Table<number>
  readonly #backlogs = new Map<NodeId, RelayBacklog>()

  constructor(parts: LostRelaysParts, rows: Table<number>) {
    this.#parts = parts
    this.#rows = rows
    for (const row of rows.keys()) {
      if (!row.startsWith(rowKey(kind, ''))) continue
      const [node, key] = parseRowKey(parseRowKey(row)[1])
      this.#backlogOf(node).withdrawn.add(key)
    }
    parts.persistedTables.onClaimRemoved = (node, key) => this.#claimRemoved(node, key)
  }

  /**
   * Call it before the queue for a node continues or is discarded. May wait for the disk.
   * @param table the complete one of the node's new start. Undefined: the node was removed
   */
  copyLost(node: NodeId, table: KnownTable | undefined): void {
    const { forwarding, nodes } = this.#parts
    const queue = forwarding.findQueue(node)
    if (queue === undefined || queue.messages === 0) return
    const owners = this.#possibleOwners(node, table)
    if (owners.length === 0) return
    const targets = nodes
      .all()
      .filter((other) => owners.includes(other))
      .map((other) => forwarding.queueTo(other))
    for (const stream of queue.streams)
      for (let seq = stream.outbox.head; seq < stream.outbox.next; seq++) {
        const found = stream.find(seq)
        if (found === undefined || found.options.isSplit) continue
        const { message, options, wait } = found
        if (!options.plain && !options.groups.includes(movedSessions)) continue
        const lsn = this.#copy(message, options.durabilityCode, targets)
        if (wait) wait.lsn = Math.max(wait.lsn, lsn)
      }
    for (const target of targets) this.#extend(target)
    forwarding.store.sync()
  }

  /** Announces whether there is a backlog. Call it also before the first link. */
  tick(): void {
    const { forwarding, gossip, lostSubscribers } = this.#parts
    for (const queue of forwarding.nodes()) if (isWaiting(queue)) this.#extend(queue)
    for (const [node, { ends, withdrawn }] of this.#backlogs) {
      if (ends.some(([{ outbox }, next]) => outbox.head < next)) continue
      for (const key of withdrawn) this.#rows.delete(rowOf(node, key))
      this.#backlogs.delete(node)
    }
    gossip.own.set(backlogKey, this.#backlogs.size > 0 || lostSubscribers.needsDuplicateFilters ? 1 : 0)
  }

  /** The nodes, including this one, that may have a session for which `node` has neither a claim nor a relay any more. */
  #possibleOwners(node: NodeId, table: KnownTable | undefined): NodeId[] {
    const { gossip, nodes, persistedTables, forwarding } = this.#parts
    const gone = [
      ...(this.#backlogs.get(node)?.withdrawn ?? []),
      ...persistedTables.keysOf(node, KeyKind.claim),
    ].filter((key) => !table?.get(key) && !table?.get(relayKeyOf(key)))
    if (gone.length === 0) return []
    const others = nodes.all().filter((other) => other !== node)
    const isClaimed = (key: string): boolean =>
      gossip.own.get(key) > 0 || nodes.valuesOf(key).some(([other, value]) => other !== node && value > 0)
    // The session may be moving on. One that no current table has may as well have ended.
    return gone.some(isClaimed) ? [forwarding.peers.self, ...others] : others.filter((other) => !nodes.isCurrent(other))
  }

  /** @returns the lsn of the last record; 0: there is none */
  #copy(message: Message, durabilityCode: number, targets: readonly NodeQueue[]): Lsn {
    const { store, deliverToMoved } = this.#parts.forwarding.parts
    const durability = decodeDurability(durabilityCode, store)
    const lsn = deliverToMoved(message, durability)
    const options = new StreamDeliveryOptions(durabilityCode, false, [movedSessions], true)
    message.persistent = store.hasDisk && durability !== 'memory'
    let isRecorded = false
    for (const target of targets) if (target.push(message, options, undefined, 'nobody')) isRecorded = true
    return isRecorded ? store.endMessage(message, durability) : lsn
  }

  #claimRemoved(node: NodeId, key: string): void {
    const queue = this.#parts.forwarding.findQueue(node)
    if (queue === undefined || !isWaiting(queue)) return
    this.#backlogOf(node).withdrawn.add(key)
    this.#rows.set(rowOf(node, key), 1)
  }

  /** All that is in the queue now belongs to its backlog. */
  #extend({ node, streams }: NodeQueue): void {
    this.#backlogOf(node).ends = streams.map((stream) => [stream, stream.outbox.next])
  }

  #backlogOf(node: NodeId): RelayBacklog {
    return this.#backlogs.getOrInsertComputed(node, () => ({ ends: [], withdrawn: new Set<string>() }))
  }
}

function isWaiting(queue: NodeQueue): boolean {
  return (queue.storing || queue.isPaused || !queue.linked) && queue.messages > 0
}

function rowOf(node: NodeId, key: string): string {
  return rowKey(kind, rowKey(node, key))
}
