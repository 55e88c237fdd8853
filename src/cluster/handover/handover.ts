import type { SessionDecision, SessionRequest, SessionsElsewhere } from '../../coordination/port/cluster-port.ts'
import type { Message } from '../../base/message/message.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import type { Session } from '../../sessions/session.ts'
import type { Durability, Lsn, RecoveredSession } from '../../store/port.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { AbsentOwners } from './absent-owners.ts'
import { ImportBuffer } from './imported-session.ts'
import { SessionImporter } from './importer.ts'
import { beats, type SessionClaim } from './claims.ts'
import { creationIdOf, isLater, movedEpoch } from './epochs.ts'
import { SessionExporter } from './exporter.ts'
import { handoverFrames } from './frames.ts'
import {
  type HandoverParts,
  HandoverContext,
  HandoverRefusal,
  progressTimeoutMs,
  refusedOtherUser,
  refusedOwnerUnreachable,
  refusedTakenOver,
  refusedTimeout,
  refusedUnknownOwner,
  refusedUnmerged,
  type WaitingClient,
} from './context.ts'
import type { DuplicateFilter } from './duplicate-filter.ts'
import { endedClaimKey } from './ended-sessions.ts'
import { hasHashedGroups } from './group-order.ts'
import type { HeldPacketIds } from './held-packet-ids.ts'
import { SessionMerger } from './merger.ts'
import { isForeign } from './owner-field.ts'
import { LateMessageRelay } from './late-messages.ts'
import { WaitingClients } from './waiting-clients.ts'
import type { NodeId, ClusterModule } from '../transport/peers.ts'
import { FrameType } from '../transport/wire.ts'
import { targetOfRelayValue } from './relay-codec.ts'
import { precedesTarget, successorOf } from './relay-target.ts'
import { oddReadingOf } from '../older-formats/creation-ids.ts'

// A session moves from its owner (the exporting node) to the node where its client connects (the importing node).
//
// Rules
//   1. The owner of a client id is the node with the highest claim: epoch, then node name (`claims.ts`, `epochs.ts`).
//   2. The exporting node keeps the session until the importing node has it on disk (`committed`).
//   3. The client gets CONNACK when the exporting node has deleted the session on disk (`released`). If that node does not answer,
//      the client gets it all the same. The exporting node uses the session again only when it knows that the other one has no claim,
//      and then with an epoch that is higher by more than a move (`resumedEpoch`).
//   4. `complete` is sent when all live nodes send new messages to the importing node and their earlier ones have arrived (barrier).
//      Messages that arrive later are relayed (`LateMessageRelay`), and second copies are dropped (`DuplicateFilter`).
//   5. A session has a filter as long as it may lack messages. For one without a filter, all relayed messages are second copies.
//   6. A node that has missed a move sends to the old owner, and refuses the client, until it knows the new claim (`MissedMoves`).
//   7. A session whose will is due is neither moved nor merged before its node has published the will.
//   8. A session is discarded only if it was exported, or its end is announced (`EndedSessions`). Otherwise it is merged.
//
// Frames. `states.ts` has the states and transitions of both sides.
//
//   importing node (`SessionImporter`)              exporting node (`SessionExporter`)
//                                   ◀── invite ──   only in a drain
//   CONNECT ─────────────── sessionRequest ─────▶   disconnects the client; a clean start ends the session and gets `complete`
//   informs all nodes          ◀── snapshot, heldIds, entry …
//   all nodes informed ──────────── progress ───▶   barrier to all live nodes
//   barrier to all live nodes  ◀── entry …, complete
//   session durable, claim known ── committed ──▶   deletes the session, relays late messages
//   CONNACK                       ◀── released ──
//
// Either node can send `refused`: the exporting one also for another user, for a busy session, and when the client connects again.
//
// Merge (`SessionMerger`): two nodes have different sessions of a client, after a network split or two connections at once. The node with the
// lower claim sends `offer` and `offeredState` instead of `snapshot`, and continues as in sending. The other node adds the subscriptions
// and each `entry` to its own session, and answers `complete` with `committed`. Its `progress` says for how much its disk has space.
// Late messages are relayed with `offer` alone.

/** How long a client waits for a missing table of another node. */
const tableWaitMs = 1000

/**
 * Gives each client id one session in the cluster.
 *
 *   CONNECT ─▶ which node claims the id?
 *                  ├─ none ───────────────────────────────────────────────────▶ CONNACK
 *                  ├─ a reachable one ─▶ the session moves here ──────────────▶ CONNACK
 *                  └─ an unreachable one ─▶ wait for its return or takeover, refuse, or start an empty session that is merged later
 */
export class Handover implements ClusterModule {
  readonly family = 0x50
  readonly #parts: HandoverParts
  readonly #context: HandoverContext
  readonly #importer: SessionImporter
  readonly #exporter: SessionExporter
  readonly #merger: SessionMerger
  /** Relays late messages. */
  readonly relay: LateMessageRelay
  readonly absentOwners: AbsentOwners
  /** The client whose empty session is being opened while its old one is unreachable, with the epoch that it inherits; 0: none. */
  readonly #replacing = new Map<string, number>()
  readonly #waiting = new WaitingClients()

  constructor(parts: HandoverParts) {
    this.#parts = parts
    this.absentOwners = new AbsentOwners(parts.absentOwnerPolicy)
    this.#context = new HandoverContext(parts)
    this.#importer = new SessionImporter(this.#context, {
      retryLater: (waiting) => this.#retryLater(waiting),
      admit: (waiting) => this.#decide(waiting),
      adopted: (session, received) => this.relay.sessionReturned(session, received),
      durable: (session) => this.#merger.claim(session),
      hasSpace: () => this.#dequeue(),
    })
    this.#exporter = new SessionExporter(this.#context, {
      isBusy: (session) => this.#isBusy(session),
      handedOver: (session, result) => this.relay.begin(session, result),
    })
    this.#merger = new SessionMerger(this.#context, this.#exporter, {
      isRelaying: (clientId) => this.relay.has(clientId),
      isBusy: (session) => this.#isBusy(session),
    })
    this.relay = new LateMessageRelay(this.#context, this.#exporter)
  }

  /** Finished handovers, the number of current exports, and when one of them last made progress. */
  get counts(): HandoverContext['counts'] & { readonly leaving: number; readonly leftMs: number } {
    const { size: leaving, progressMs: leftMs } = this.#exporter
    return { ...this.#context.counts, leaving, leftMs }
  }

  get heldIds(): HeldPacketIds {
    return this.#context.heldIds
  }

  get duplicates(): DuplicateFilter {
    return this.#context.duplicates
  }

  /** See `SessionExporter.exportedAt`. */
  get exportedAt(): Lsn {
    return this.#exporter.exportedAt
  }

  /** Calls `then` when everything that the live nodes have sent to this one is stored here. */
  barrierToAll(then: (hasPassed: boolean) => void): void {
    this.#context.barrierToAll('withdrawn', then)
  }

  restore(sessions: readonly RecoveredSession[]): void {
    this.#importer.restore(sessions)
    this.relay.restore(sessions)
  }

  // ── clients ────────────────────────────────────────────────────────────────────────────────────────────────────

  /** See `Cluster.locateSession`. */
  locateSession(request: SessionRequest, decide: (decision: SessionDecision) => void): void {
    const { clientId, connectNumber } = request
    const decided = (decision: SessionDecision): void => {
      if (request.clean && 'epoch' in decision) this.#endOthers(request)
      decide(decision)
    }
    const waiting: WaitingClient = { request, decide: decided, deadlineMs: this.#context.now + progressTimeoutMs }
    const earlier = this.#importer.waitingClient(clientId) ?? this.#waiting.get(clientId)
    if (earlier && earlier.request.connectNumber > connectNumber) return decide(refusedTakenOver)
    if (earlier?.request.claimant && earlier.request.claimant.user !== request.claimant?.user)
      return decide(refusedOtherUser)
    if (earlier) this.#waiting.delete(clientId)
    this.#waitOrDecide(waiting)
    earlier?.decide(refusedTakenOver)
  }

  /** A clean start ends the sessions that other nodes still claim. */
  #endOthers({ clientId, claimant }: SessionRequest): void {
    const { claims, endedSessions } = this.#parts
    for (const { epoch, persistent } of this.#context.claimsOf(clientId))
      if (persistent) endedSessions.add(claims.keyOf(clientId), epoch, claimant, this.#parts.clock.wall())
  }

  /** A session that has not moved on ends together with its older copies. */
  #endOlderCopies({ clientId, epoch }: Session): void {
    const { claims, endedSessions } = this.#parts
    const others = this.#context.claimsOf(clientId)
    if (others.some((other) => isLater(epoch, other.epoch)) && others.every((other) => other.epoch < epoch))
      endedSessions.add(claims.keyOf(clientId), epoch)
  }

  began(session: Session): void {
    this.#context.heldIds.sessionRestored(session)
    this.#exporter.sessionRestored(session)
    this.#merger.resumptions.sessionRestored(session)
    this.#context.duplicates.sessionRestored(session)
    const inherited = this.#replacing.get(session.clientId)
    if (this.#replacing.delete(session.clientId)) {
      // The notes of the filter need the number of the session.
      this.#context.sessions.record(session)
      this.#context.duplicates.beginForMerge(session)
      if (inherited) this.#context.duplicates.inherit(session, inherited)
    }
    if (!this.#importer.isUndurable(session)) this.#parts.claims.claim(session)
  }

  ended(session: Session): void {
    this.#endOlderCopies(session)
    this.#merger.ended(session)
    this.#importer.ended(session)
    this.#exporter.ended(session)
    this.#context.ended(session)
    this.#parts.claims.withdraw(session)
  }

  awaitsMerge({ clientId, epoch }: Session): boolean {
    const other = this.#context.bestClaim(clientId)
    return other?.persistent === true && !isLater(epoch, other.epoch)
  }

  isSettled(session: Session): boolean {
    const isCopied = this.#exporter.bySession(session) !== undefined || this.#exporter.wasExported(session)
    return !isCopied && !this.#isBusy(session) && this.#context.claimsOf(session.clientId).length === 0
  }

  creationIdOf({ epoch }: Session): number {
    return creationIdOf(epoch)
  }

  sessionsElsewhere(clientId: string): SessionsElsewhere {
    const { claims, missedMoves, nodes } = this.#parts
    const creationIds = this.#context.claimsOf(clientId).map(({ epoch }) => creationIdOf(epoch))
    const areCurrent = (all: Iterable<NodeId>): boolean => [...all].every((node) => nodes.isCurrent(node))
    if (this.#importer.has(clientId)) return { creationIds, known: 'some' }
    if (areCurrent(nodes.all())) return { creationIds, known: 'all' }
    const hasMoved = this.#context.relayedEpoch(clientId) > 0 || missedMoves.targetOf(claims.keyOf(clientId)).epoch > 0
    return { creationIds, known: !hasMoved && nodes.hasAllTables() && areCurrent(nodes.reachable()) ? 'moves' : 'some' }
  }

  /** Are the subscriptions of the session left out of this node's table? */
  isHidden(session: LocalSubscriber): boolean {
    return this.#context.isHidden(session)
  }

  /** Offers a session without its client to another node. False if that is not possible now. If the node refuses, the session stays. */
  invite(session: Session, to: NodeId): boolean {
    return this.#exporter.invite(session, to)
  }

  /** The client waits for a current import of its session, or gets a decision. */
  #waitOrDecide(waiting: WaitingClient): void {
    // A client that has given up may wait at another node by now, where this request would end its connection.
    if (waiting.request.client.state === 'closed') return waiting.decide(refusedTimeout)
    if (!this.#importer.wait(waiting.request.clientId, waiting)) this.#decide(waiting)
  }

  #decide(waiting: WaitingClient): void {
    const { peers, epochs } = this.#parts
    const { request, decide } = waiting
    const session = this.#context.sessions.get(request.clientId)
    const exported = session && this.#exporter.bySession(session)
    if (exported) {
      if (exported.isPaused) return decide(refusedUnmerged(exported.to))
      if (exported.isComplete || exported.isOffer) return this.#retryLater(waiting)
      this.#exporter.preempt(exported)
    }
    const best = this.#context.bestClaim(request.clientId)
    if (session) {
      const isBeaten = best && !beats(session.epoch, peers.self, best.epoch, best.node)
      if (isBeaten || this.#context.isEnded(session.clientId, session.epoch)) return this.#retryLater(waiting)
      if (!request.clean && this.#mayBeOutdated(session)) return this.#retryLater(waiting)
      this.#exporter.resume(session)
      if (!request.clean && !isForeign(session, request.claimant)) this.#merger.resumptions.add(session)
      this.#context.unused.delete(session)
      return decide({ epoch: epochs.clean(session.epoch) })
    }
    if (best === undefined) return this.#decideWithoutClaim(waiting)
    if (!this.#context.isLive(best.node)) return this.#decideWithoutOwner(waiting, best)
    if (this.#importer.full) this.#waiting.enqueue(waiting)
    else if (!this.#importer.request(request.clientId, best, waiting)) this.#retryLater(waiting)
  }

  /** Whether a client cannot connect for as long as the node with its persistent session is unreachable. */
  get awaitsOwners(): boolean {
    return this.absentOwners.policy.absentOwner === 'wait'
  }

  #decideWithoutClaim(waiting: WaitingClient): void {
    const { claims, endedSessions, epochs, missedMoves } = this.#parts
    const { request, decide } = waiting
    const missed = missedMoves.targetOf(claims.keyOf(request.clientId))
    const { epoch } = missed
    const mayBeElsewhere = epoch > 0 || this.#context.awaitsTables
    // The claims and relays that are left are of sessions that have ended. The new epoch says so, which keeps their late messages out.
    const relayed = request.clean || !mayBeElsewhere ? this.#context.relayedEpoch(request.clientId) : 0
    const ended = Math.max(relayed, ...this.#context.claimsOf(request.clientId).map((claim) => claim.epoch))
    const begin = (after: number) => decide({ epoch: after > 0 ? epochs.clean(after) : epochs.first() })
    if (request.clean && epoch > 0)
      for (const successor of [missed, oddReadingOf(missed)].map(successorOf))
        endedSessions.add(claims.keyOf(request.clientId), successor, request.claimant, this.#parts.clock.wall())
    if (request.clean) return begin(Math.max(ended, epoch > 0 ? movedEpoch(epoch) : 0))
    if (!this.absentOwners.isEverAwaited || !mayBeElsewhere) return begin(ended)
    const waitedMs = this.#context.now - (waiting.deadlineMs - progressTimeoutMs)
    if (waitedMs < tableWaitMs) this.#retryLater(waiting)
    else if (this.awaitsOwners || this.#awaitedNodes().length > 0) decide(refusedUnknownOwner)
    else begin(ended)
  }

  /** The unreachable nodes whose clients do not get new sessions yet. */
  #awaitedNodes(): NodeId[] {
    return this.#context.unreachable().filter((node) => this.absentOwners.isAwaited(node, this.#context.now))
  }

  /** May a node whose claim is not known have a later version of the session? */
  #mayBeOutdated(session: Session): boolean {
    const { claims, missedMoves } = this.#parts
    return (
      this.#exporter.awaitsReceiver(session) ||
      precedesTarget(session.epoch, missedMoves.targetOf(claims.keyOf(session.clientId)))
    )
  }

  #decideWithoutOwner(waiting: WaitingClient, { node, epoch, persistent }: SessionClaim): void {
    const { epochs } = this.#parts
    const { request, decide } = waiting
    if (request.clean && !persistent) return decide({ epoch: epochs.clean(epoch) })
    // A session that is not persistent has ended with its connection.
    if (!request.clean && persistent && this.absentOwners.isAwaited(node, this.#context.now))
      return this.#awaitOwner(waiting, node)
    // A clean start is also followed by a merge if the old session has moved or is resumed.
    this.#replacing.set(request.clientId, request.clean ? 0 : epoch)
    decide({ epoch: request.clean ? epochs.clean(epoch) : epochs.fresh(epoch) })
    this.#replacing.delete(request.clientId)
  }

  /**
   * The node may only be restarting, and with a replica a takeover follows within seconds. Thousands of rejected clients would delay
   * either by reconnecting in a loop. Without a replica, a client that expects a reason code gets it at once.
   */
  #awaitOwner(waiting: WaitingClient, owner: NodeId): void {
    const isHeld = this.#parts.store.replica !== undefined || waiting.request.client.waitsOutRestarts === true
    if (isHeld) this.#waiting.awaitOwner(waiting, owner, this.#context.now)
    else waiting.decide(refusedOwnerUnreachable(owner))
  }

  /** Decides about the first client of the queue. False if there is none, or no space for its import. */
  #dequeue(): boolean {
    const first = this.#importer.full ? undefined : this.#waiting.dequeue(this.#context.now)
    if (first) this.#waitOrDecide(first)
    return first !== undefined
  }

  #retryLater(waiting: WaitingClient): void {
    this.#waiting.retryLater(waiting, this.#context.now)
  }

  // ── other nodes ────────────────────────────────────────────────────────────────────────────────────────────────

  /** The claim of another node has changed. */
  claimed(node: NodeId, key: string, value: number): void {
    this.#merger.onClaim(node, key, value)
  }

  /** Another node has announced the end of a session, or withdrawn that. */
  endChanged(node: NodeId, key: string, value: number): void {
    if (value > 0) this.#merger.onEnded(node, endedClaimKey(key))
  }

  /** Another node has begun to relay late messages for a session, or ended it. */
  relayChanged(key: string, value: number): void {
    const target = targetOfRelayValue(value)
    const session = this.#parts.claims.relayedSession(key)
    if (target && session) this.#context.filterRelayed(session, target)
  }

  /** See `LateMessageRelay.deliverCopy`. */
  deliverToMoved(message: Message, durability: Durability): Lsn {
    const { deliveries } = this.#parts.broker().tree.match(message.topic)
    // The owner of an arriving session gets a copy too, but may have sent the end of the queue already.
    for (const subscriber of deliveries.map((delivery) => delivery.subscriber))
      if (subscriber instanceof ImportBuffer) this.#importer.interrupt(subscriber.clientId)
    return this.relay.deliverCopy(message, durability)
  }

  frame(from: NodeId, type: number, reader: RecordReader): void {
    switch (type) {
      case FrameType.invite: {
        const { id, clientId } = handoverFrames.invite.read(reader)
        return this.#onInvite(from, id, clientId)
      }
      case FrameType.sessionRequest: {
        const { id, clientId, clean, owner } = handoverFrames.sessionRequest.read(reader)
        return this.#exporter.onRequest(from, id, clientId, clean, owner)
      }
      case FrameType.offer: {
        const { id, clientId, isRelayed, owner } = handoverFrames.offer.read(reader)
        return this.#merger.onOffer(from, id, clientId, isRelayed, owner)
      }
      case FrameType.snapshot: {
        const { id, snapshot } = handoverFrames.snapshot.read(reader)
        const pending = this.#importer.find(from, id)
        return pending && this.#importer.onSnapshot(pending, snapshot)
      }
      case FrameType.heldIds: {
        const { id, heldIds } = handoverFrames.heldIds.read(reader)
        const pending = this.#importer.find(from, id)
        return pending && void (pending.heldIds = heldIds)
      }
      case FrameType.offeredState: {
        const { id, state } = handoverFrames.offeredState.read(reader)
        const offer = this.#merger.find(from, id)
        return offer && this.#merger.onState(offer, state)
      }
      case FrameType.entry:
        return this.#onEntry(from, reader.varint(), reader)
      case FrameType.progress: {
        const progress = handoverFrames.progress.read(reader)
        const exported = this.#exporter.find(from, progress.id)
        return exported && this.#exporter.onProgress(exported, progress)
      }
      case FrameType.complete: {
        const { id, unreachable = [] } = handoverFrames.complete.read(reader)
        return this.#onComplete(from, id, unreachable)
      }
      case FrameType.committed: {
        const { id, isKnown } = handoverFrames.committed.read(reader)
        return this.#onCommitted(from, id, isKnown)
      }
      case FrameType.released: {
        const pending = this.#importer.find(from, handoverFrames.released.read(reader).id)
        return pending && this.#importer.onReleased(pending)
      }
      case FrameType.refused: {
        const { id, reason } = handoverFrames.refused.read(reader)
        return this.#onRefused(from, id, reason)
      }
    }
  }

  #onInvite(from: NodeId, id: number, clientId: string): void {
    const best = this.#context.bestClaim(clientId)
    const isRequested =
      this.#parts.accepts() &&
      best?.node === from &&
      this.#context.sessions.get(clientId) === undefined &&
      !this.#importer.has(clientId) &&
      this.#importer.request(clientId, best, undefined)
    if (!isRequested) this.#context.refuse(from, id, HandoverRefusal.notNow)
  }

  #onEntry(from: NodeId, id: number, reader: RecordReader): void {
    const pending = this.#importer.find(from, id)
    if (pending) return this.#importer.onEntry(pending, reader)
    const offer = this.#merger.find(from, id)
    if (offer) this.#merger.onEntry(offer, reader)
  }

  #onComplete(from: NodeId, id: number, unreachable: readonly NodeId[]): void {
    const offer = this.#merger.find(from, id)
    if (offer) return this.#merger.onComplete(offer)
    const pending = this.#importer.find(from, id)
    if (pending) this.#importer.onComplete(pending, unreachable)
  }

  /** @param isKnown all nodes know the claim of the new owner */
  #onCommitted(from: NodeId, id: number, isKnown: boolean): void {
    const exported = this.#exporter.find(from, id)
    const isMoved = exported?.isComplete === true && !exported.isOffer
    if (!isMoved || !hasHashedGroups(exported.session, this.#context)) return this.#endExport(from, id, isKnown)
    // See `group-order.ts`. A link can fail while a message is being routed, when the session must not be deleted.
    this.#context.barrierToAll('sent', () => this.#parts.clock.endOfTurn(() => this.#endExport(from, id, isKnown)))
  }

  #endExport(from: NodeId, id: number, isKnown: boolean): void {
    const exported = this.#exporter.find(from, id)
    // The claim of the new owner has arrived before this frame.
    if (exported === undefined) return isKnown ? this.#exporter.onClaimKnown(from, id) : undefined
    exported.state.receive('committed')
    const { session, completedTo } = exported
    if (isKnown || exported.isOffer) this.#exporter.onCommitted(exported)
    else this.#exporter.onClaimed(session, from)
    this.relay.onCommitted(session, completedTo)
  }

  #onRefused(from: NodeId, id: number, reason: number): void {
    const exported = this.#exporter.find(from, id)
    if (exported) {
      this.#exporter.keepSession(exported)
      // The newer session belongs to another user, who must not get these messages.
      if (exported.isOffer && reason === HandoverRefusal.foreign && !this.relay.drop(exported.session))
        this.#exporter.end(exported.session, exported.to)
      return
    }
    const pending = this.#importer.find(from, id)
    if (pending) return this.#importer.onRefused(pending, reason)
    const offer = this.#merger.find(from, id)
    if (offer) return this.#merger.remove(offer)
    this.#exporter.onInvitationRefused(from, id)
  }

  unlinked(node: NodeId): void {
    this.#parts.nodes.unlinked(node)
    this.#importer.unlinked(node)
    this.#merger.unlinked(node)
    this.#exporter.unlinked(node)
  }

  tick(): void {
    this.#importer.tick()
    this.#exporter.tick()
    const { now } = this.#context
    this.absentOwners.tick(this.#context.unreachable(), now)
    for (const client of this.#waiting.takeRetries(this.#awaitedNodes(), now)) this.#waitOrDecide(client)
    this.#waiting.expire(now)
    while (this.#dequeue());
    this.#context.rows.deleteUnused()
    this.#context.heldIds.tick()
    this.#parts.endedSessions.tick()
    this.#merger.tick()
    this.relay.tick()
  }

  #isBusy(session: Session): boolean {
    return (
      this.#importer.has(session.clientId) ||
      this.#merger.isSuperseded(session) ||
      this.#importer.isUndurable(session) ||
      this.#exporter.awaitsWill(session) ||
      this.#mayBeOutdated(session)
    )
  }
}
