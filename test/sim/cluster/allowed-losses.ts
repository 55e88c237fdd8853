import { internalQueues } from '../../../src/sessions/stored/stored-sessions.ts'
import type { NodeQueue } from '../../../src/cluster/forwarding/node-queue.ts'
import type { NodeId } from '../../../src/cluster/transport/peers.ts'
import type { Message } from '../../../src/base/message/message.ts'
import { isNewer, type Stamp } from '../../../src/base/message/stamp.ts'
import type { RetainedStore } from '../../../src/retain/retained.ts'
import { StreamDeliveryOptions } from '../../../src/cluster/forwarding/stream.ts'
import { Entry, type QueueView, type Recovered, type RecoveredSession, type Store } from '../../../src/store/port.ts'
import type { Session } from '../../../src/sessions/session.ts'
import { idOf } from '../publication.ts'
import type { ClusterHistory, SessionHistory, Publication } from './history.ts'
import { unpacked } from '../../store/unpacked.ts'

/** A queued copy of a message, and the groups that it was for. */
interface Copy {
  readonly publication: Publication
  readonly groups: readonly string[]
}

/** The sessions or groups that a copy was for. */
interface Lost {
  readonly node: NodeId | undefined
  readonly clientId: string | undefined
  readonly groups: readonly string[]
}

const relayPrefix = internalQueues.moved.prefix
const outPrefix = internalQueues.toNode.prefix

/**
 * Messages that were lost with a disk (kind 3) or that the operator discarded with an evicted node (kind 1), recorded for
 * each copy in a queue, and retained messages that a crash has lost before they were acknowledged (kind 1).
 */
export class AllowedLosses {
  /** Wills of lost sessions, and wills that were still waiting while their client was connected to another node. */
  readonly wills = new Set<Publication>()
  /** Messages that were retained on a single node. */
  readonly retained = new Set<Publication>()
  /** Retained messages and deletions that were never acknowledged, and that their node had only in memory when it crashed. */
  readonly unstored = new Set<Publication>()
  /** Messages that evicted nodes brought back: copies queued for other nodes, and retained messages. */
  readonly broughtBack = new Set<Publication>()
  /** Messages that an eviction has kept for the subscribers of the node. They get them when they return, after newer ones. */
  readonly kept = new Set<Publication>()
  readonly #copies = new Map<Publication, Lost[]>()
  /** The retained messages without an acknowledgement that each node had at its last crash. */
  readonly #atCrash = new Map<NodeId, Map<Publication, Stamp>>()
  /** When a node deleted the subscriptions of an evicted node. */
  readonly #forgotten: { readonly by: NodeId; readonly node: NodeId; readonly seq: number }[] = []
  readonly #history: ClusterHistory

  constructor(history: ClusterHistory) {
    this.#history = history
  }

  /** Discards the messages that a node has queued for another one. Returns the number of copies. */
  givesUp(outgoing: NodeQueue | undefined, store: Store): number {
    let count = 0
    for (const { outbox, number } of outgoing?.streams ?? [])
      for (let seq = outbox.head; seq < outbox.next; seq++) {
        if (isGone(outbox, seq)) continue
        count++
        const held = outbox.messageAt(seq)
        const copy = held
          ? this.#copy(held.message.payload(), held.options as StreamDeliveryOptions)
          : this.#stored(outbox, number, seq, store)
        if (copy) this.#lose(copy, outgoing!.node, undefined)
      }
    return count
  }

  keeps(message: Message): void {
    const publication = this.#history.find(idOf(message.payload()))
    if (publication) this.kept.add(publication)
  }

  crashes(node: NodeId, retained: Pick<RetainedStore, 'get' | 'stampOf'>): void {
    const stamps = new Map<Publication, Stamp>()
    for (const topic of this.#history.retainedTopics()) {
      const message = retained.get(topic)
      const stamp = retained.stampOf(topic)
      const publication = message
        ? this.#history.find(idOf(message.payload()))
        : this.#history.publications.findLast((one) => one.isEmpty && one.topic === topic && one.nodes.has(node))
      if (stamp && publication?.ackedSeq === Infinity && publication.nodes.has(node)) stamps.set(publication, stamp)
    }
    this.#atCrash.set(node, stamps)
  }

  restarted(node: NodeId, retained: Pick<RetainedStore, 'stampOf'>): void {
    for (const [publication, stamp] of this.#atCrash.get(node) ?? [])
      if (isNewer(stamp, retained.stampOf(publication.topic))) this.unstored.add(publication)
  }

  /** @param sessions those of one client on all running nodes */
  reconnected(sessions: readonly Session[]): void {
    if (!sessions.some(({ online }) => online)) return
    for (const { online, will } of sessions) if (!online && will) this.outdated(will.payload)
  }

  /** The client of the will with this payload has connected to another node. */
  outdated(payload: Uint8Array): void {
    const publication = this.#history.find(idOf(payload))
    if (publication) this.wills.add(publication)
  }

  /** Records the loss of a disk with all its data. Returns the client ids of the sessions on it. */
  disk({ sessions }: Recovered, store: Store): Set<string> {
    const clients = new Set<string>()
    for (const session of sessions) {
      const { clientId, will } = session
      // An incomplete session import: the previous owner still has the whole session.
      if (clientId.startsWith(internalQueues.arriving.prefix)) continue
      const node = clientId.startsWith(outPrefix)
        ? clientId.slice(outPrefix.length, clientId.lastIndexOf('/'))
        : undefined
      const client = clientId.startsWith(relayPrefix) ? clientId.slice(relayPrefix.length) : clientId
      for (const copy of this.#copiesOf(session, store)) this.#lose(copy, node, client)
      if (clientId.startsWith('\0')) continue
      clients.add(clientId)
      const publication = will && this.#history.find(idOf(will.payload))
      if (publication) this.wills.add(publication)
    }
    return clients
  }

  /** Retained messages and removals that only the lost disk had are lost. */
  onlyRetained(node: NodeId, message: Message, others: readonly Pick<RetainedStore, 'get' | 'stampOf'>[]): void {
    const { name } = message.topic
    const isKnown = (stamp: Stamp | undefined) => stamp !== undefined && !isNewer(message.stamp!, stamp)
    if (others.some((retained) => isKnown(retained.stampOf(name)))) return
    // A message that it had replaced there is lost, too, if it is newer than what the other nodes have.
    const last = this.#seqOf(message)
    const known = Math.max(-1, ...others.map((retained) => this.#seqOf(retained.get(name))))
    for (const publication of this.#history.publications) {
      const { retain, topic, nodes, sentSeq } = publication
      if (retain && topic === name && sentSeq > known && (nodes.has(node) || sentSeq <= last))
        this.retained.add(publication)
    }
  }

  /** When the retained message was sent; -1: none, or unknown. */
  #seqOf(message: Message | undefined): number {
    return (message && this.#history.find(idOf(message.payload()))?.sentSeq) ?? -1
  }

  /** An evicted node restarts with its previous disk. */
  return({ sessions, retained }: Recovered, store: Store): void {
    for (const session of sessions)
      if (session.clientId.startsWith(outPrefix))
        for (const { publication } of this.#copiesOf(session, store)) this.broughtBack.add(publication)
    for (const message of unpacked(retained)) {
      const publication = this.#history.find(idOf(message.payload()))
      if (publication) this.broughtBack.add(publication)
    }
  }

  forgets(by: NodeId, node: NodeId, seq: number): void {
    this.#forgotten.push({ by, node, seq })
  }

  /** Whether a copy for this session was lost, or not created because its node was evicted at that time. */
  had(publication: Publication, { client, homes }: SessionHistory): boolean {
    const { id } = client.options
    const { nodes, sentSeq, ackedSeq } = publication
    const isBetween = ({ by, node, seq }: { by: NodeId; node: NodeId; seq: number }) =>
      nodes.has(by) && homes.has(node) && sentSeq <= seq && seq <= ackedSeq
    if (this.#forgotten.some(isBetween)) return true
    return (
      this.#copies
        .get(publication)
        ?.some(({ node, clientId }) => clientId === id || (node !== undefined && homes.has(node))) === true
    )
  }

  /** Whether a copy for this group was lost. */
  hadOf(publication: Publication, group: string): boolean {
    return (
      this.#copies
        .get(publication)
        ?.some(({ groups }) => groups.some((name) => name.startsWith(`$share/${group}/`))) === true
    )
  }

  #lose({ publication, groups }: Copy, node: NodeId | undefined, clientId: string | undefined): void {
    const lost = { node, clientId, groups }
    const known = this.#copies.get(publication)
    if (known) known.push(lost)
    else this.#copies.set(publication, [lost])
  }

  *#copiesOf({ queue, number }: RecoveredSession, store: Store): Iterable<Copy> {
    for (let seq = queue.head; seq < queue.next; seq++) {
      const copy = isGone(queue, seq) ? undefined : this.#stored(queue, number, seq, store)
      if (copy) yield copy
    }
  }

  #stored(queue: QueueView, number: number, seq: number, store: Store): Copy | undefined {
    const found = store.readNow(queue.lsnOf(seq), number, seq)
    return found && this.#copy(found.message.payload(), StreamDeliveryOptions.of(found.subscriptionIds, found.shared))
  }

  /** Undefined for an empty payload, which only removes the retained message. */
  #copy(payload: Uint8Array, { groups }: StreamDeliveryOptions): Copy | undefined {
    const publication = this.#history.find(idOf(payload))
    return publication && { publication, groups }
  }
}

function isGone(queue: QueueView, seq: number): boolean {
  return (queue.entryOf(seq) & Entry.stateBits) === Entry.gone
}
