import { assert } from '../../base/message/reason.ts'
import type { Session } from '../../sessions/session.ts'
import { Entry, type RecoveredSession } from '../../store/port.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { ImportedSession } from './imported-session.ts'
import type { SessionClaim } from './claims.ts'
import { spaceForQueues } from './disk-space.ts'
import { emptyMessage, readEntry } from './entry-frame.ts'
import type { SessionSnapshot, ReceivedSummary } from './snapshot-frame.ts'
import {
  confirmTimeoutMs,
  type HandoverContext,
  HandoverRefusal,
  progressTimeoutMs,
  refusedNoSpace,
  refusedOtherUser,
  refusedTakenOver,
  refusedTimeout,
  transferKey,
  type WaitingClient,
} from './context.ts'
import { hasHashedGroups, restoreGroupOrder } from './group-order.ts'
import type { HeldId } from './held-packet-ids.ts'
import { ImportStatus } from './states.ts'
import { TransferProgress } from './transfer-progress.ts'
import { internalQueues } from '../../sessions/stored/stored-sessions.ts'
import type { NodeId } from '../transport/peers.ts'
import { handoverFrames } from './frames.ts'
import { ImportWindow } from './import-window.ts'

interface PendingImport {
  readonly state: ImportStatus
  readonly from: NodeId
  readonly id: number
  readonly clientId: string
  /** The epoch in the owner's claim. */
  readonly epoch: number
  /** Undefined: the client has not connected here. */
  waiting: WaitingClient | undefined
  /** Set from the state `receiving` on. */
  imported: ImportedSession | undefined
  /** Set from the state `adopted` on. */
  session: Session | undefined
  heldIds: readonly HeldId[]
  /** As in the snapshot. */
  queueBytes: number
  /** The first entry of the queue that was added after the adoption. */
  firstOwnSeq: number
  /** The client waits for `released`. */
  awaitsRelease: boolean
  /** The nodes that were asked to confirm the new subscriptions. */
  informedNodes: readonly NodeId[]
  /** The last message that was published on each node before it knew the new subscriptions. Later ones come directly. */
  readonly directSince: Map<NodeId, number>
  readonly progress: TransferProgress
}

interface ImporterEffects {
  /** The import has failed: the client tries again. */
  retryLater(waiting: WaitingClient): void
  /** The session of the client is here. */
  admit(waiting: WaitingClient): void
  /** @returns true if this node has relayed messages for the session @param received what it had received elsewhere */
  adopted(session: Session, received: ReceivedSummary): boolean
  durable(session: Session): void
  /** There is space for another import. */
  hasSpace(): void
}

/** Imports sessions from other nodes. Their owners keep them until they are durable here. */
export class SessionImporter {
  readonly #context: HandoverContext
  readonly #effects: ImporterEffects
  /** By client id, and by `transferKey`. */
  readonly #imports = new Map<string, PendingImport>()
  readonly #transfers = new Map<string, PendingImport>()
  /** Adopted sessions that are not durable yet. A session is claimed once it is durable. */
  readonly #undurable = new Set<Session>()
  readonly #window = new ImportWindow()
  #lastDirectSince: ReadonlyMap<NodeId, number> = new Map()

  constructor(context: HandoverContext, effects: ImporterEffects) {
    this.#context = context
    this.#effects = effects
    context.parts.store.onProgress(() => {
      for (const { progress } of this.#imports.values()) progress.reportIfDue()
    })
  }

  /** Deletes partial sessions: their owners have all of them. */
  restore(sessions: readonly RecoveredSession[]): void {
    const { store } = this.#context.parts
    for (const { clientId, number, queue } of sessions) {
      if (!clientId.startsWith(internalQueues.arriving.prefix)) continue
      for (let seq = queue.head; seq < queue.next; seq++)
        if ((queue.entryOf(seq) & Entry.stateBits) !== Entry.gone)
          store.settled(number, queue.head, seq, queue.lsnOf(seq))
      queue.release()
      store.ended(number)
    }
  }

  get full(): boolean {
    return this.#imports.size >= this.#window.size
  }

  has(clientId: string): boolean {
    return this.#imports.has(clientId)
  }

  waitingClient(clientId: string): WaitingClient | undefined {
    return this.#imports.get(clientId)?.waiting
  }

  /** Lets a client wait for the import of its session, in place of an earlier connection. False if there is none. */
  wait(clientId: string, waiting: WaitingClient): boolean {
    const pending = this.#imports.get(clientId)
    if (pending) pending.waiting = waiting
    return pending !== undefined
  }

  /** Could the session be lost in a crash of this node? */
  isUndurable(session: Session): boolean {
    return this.#undurable.has(session)
  }

  ended(session: Session): void {
    this.#undurable.delete(session)
    const pending = this.#imports.get(session.clientId)
    if (pending?.session !== session) return
    pending.state.advance('sessionEnded')
    this.#remove(pending)
    if (pending.waiting) this.#effects.retryLater(pending.waiting)
  }

  /** Asks the owner for a session. False if that is not possible now. */
  request(clientId: string, { node, epoch }: SessionClaim, waiting: WaitingClient | undefined): boolean {
    assert(!this.#imports.has(clientId), 'a client id has two imports')
    if (this.full) return false
    const id = this.#context.nextId(node)
    const request = { id, clientId, clean: waiting?.request.clean === true, owner: waiting?.request.claimant }
    if (!this.#context.send(node, handoverFrames.sessionRequest, request)) return false
    const pending: PendingImport = {
      from: node,
      id,
      clientId,
      epoch,
      waiting,
      state: new ImportStatus(),
      imported: undefined,
      session: undefined,
      heldIds: [],
      queueBytes: 0,
      firstOwnSeq: 0,
      awaitsRelease: false,
      informedNodes: [],
      directSince: new Map<NodeId, number>(),
      progress: new TransferProgress(this.#context.parts, () => this.#sendProgress(pending)),
    }
    this.#imports.set(clientId, pending)
    this.#transfers.set(transferKey(node, id), pending)
    return true
  }

  find(from: NodeId, id: number): PendingImport | undefined {
    return this.#transfers.get(transferKey(from, id))
  }

  onSnapshot(pending: PendingImport, snapshot: SessionSnapshot): void {
    pending.state.receive('snapshot')
    pending.queueBytes = snapshot.queueBytes
    if (snapshot.queueBytes > 0 && !this.#hasDiskSpace()) return this.#refuseForSpace(pending)
    const { store, broker, topics } = this.#context.parts
    if (store.stalled && snapshot.expirySeconds > 0) return this.#refuseForSpace(pending)
    const number = snapshot.expirySeconds > 0 ? store.newSessionNumber() : 0
    const imported = new ImportedSession(pending.clientId, snapshot, number, this.#context.parts)
    pending.imported = imported
    if (number !== 0) {
      broker().stored.add(imported.partial)
      store.session(imported.partial)
      for (const [filter, grant] of snapshot.subscriptions) store.subscribed(number, filter, grant)
      for (const id of snapshot.incoming) store.message(emptyMessage(topics), false, number, id)
    }
    this.#informNodes(pending)
  }

  /** A move that fills the disk could not end, and would stop all other clients of this node. */
  #hasDiskSpace(): boolean {
    let neededBytes = 0
    for (const { queueBytes, progress } of this.#imports.values())
      neededBytes += Math.max(0, queueBytes - progress.bytes)
    return neededBytes <= (this.#context.parts.store.spareBytes ?? Infinity) * spaceForQueues
  }

  #refuseForSpace(pending: PendingImport): void {
    const { waiting } = pending
    pending.waiting = undefined
    this.fail(pending)
    waiting?.decide(refusedNoSpace)
  }

  /** Waits until the live nodes know the subscriptions, and asks each for its last message before that. */
  #informNodes(pending: PendingImport): void {
    const { peers, nodes, forwarding } = this.#context.parts
    if (nodes.isAnyRedialled) return this.fail(pending)
    const { directSince } = pending
    directSince.set(peers.self, forwarding.serial)
    const live = (pending.informedNodes = nodes.reachable())
    this.#context.whenInformed(live, pending.from, (confirmed) => {
      if (pending.state.is('ended')) return
      if (!confirmed) return this.fail(pending)
      pending.state.advance('informed')
      pending.progress.report()
      for (const node of live)
        forwarding.barrier(node, 'sent', (_, serial) => void (serial > 0 && directSince.set(node, serial)))
    })
  }

  onEntry(pending: PendingImport, reader: RecordReader): void {
    const { peers, topics } = this.#context.parts
    pending.state.receive('entry')
    const entry = readEntry(reader, peers.self, topics, this.#context.now)
    pending.imported!.add(entry)
    pending.progress.received(entry.message, pending.state.is('receiving'))
  }

  /** @param unreachable nodes that the owner could not reach: their messages may still arrive there */
  onComplete(pending: PendingImport, unreachable: readonly NodeId[]): void {
    pending.state.receive('complete')
    pending.awaitsRelease = true
    // The owner had no session to continue, or has ended it for a clean start.
    if (pending.state.is('ended')) {
      this.#remove(pending)
      return pending.waiting?.decide({ epoch: this.#context.parts.epochs.clean(pending.epoch) })
    }
    // Only its answer to the barrier shows that the owner has stored the messages whose packet ids the session brings.
    if (!this.#context.isLive(pending.from)) return this.fail(pending)
    // After the barrier, no message of the queue comes directly as well, except from nodes that cannot be reached now.
    const withoutBarrier = this.#context.unreachable()
    this.#context.barrierToAll('move', (hasPassed) => {
      if (pending.state.is('ended')) return
      if (!hasPassed || pending.imported!.overflowed) this.fail(pending)
      else this.#adopt(pending, pending.imported!, unreachable, withoutBarrier)
    })
  }

  #adopt(
    pending: PendingImport,
    imported: ImportedSession,
    unreachable: readonly NodeId[],
    withoutBarrier: readonly NodeId[],
  ): void {
    pending.state.advance('barrierPassed')
    const session = (pending.session = imported.merge())
    pending.firstOwnSeq = session.outbox?.next ?? 0
    pending.progress.changedMs = this.#context.now
    this.#context.parts.broker().stored.remove(imported.partial)
    this.#undurable.add(session)
    this.#context.unused.add(session)
    this.#context.heldIds.imported(session, pending.heldIds)
    const lsn = this.#context.sessions.importSession(session)
    this.#context.counts.arrived++
    const { corrections } = this.#context.parts
    corrections.interests.arrived(session, pending.from, unreachable)
    for (const message of imported.appendedRetained) corrections.merged(session, message)
    this.#filterDuplicates(pending, imported, session, unreachable, withoutBarrier)
    this.#context.parts.store.whenDurable(lsn, () => this.#onDurable(pending, session))
  }

  #filterDuplicates(
    pending: PendingImport,
    imported: ImportedSession,
    session: Session,
    unreachable: readonly NodeId[],
    withoutBarrier: readonly NodeId[],
  ): void {
    const { directSince, duplicates, parts } = this.#context
    const received = imported.receivedBefore()
    const isRelayed =
      (this.#context.awaitsBacklog && received.recordsDirect !== true) ||
      unreachable.length > 0 ||
      !parts.nodes.hasAllTables() ||
      this.#context.relaysOf(parts.claims.keyOf(pending.clientId)).size > 0
    const here = [...pending.directSince].filter(([node]) => !withoutBarrier.includes(node))
    directSince.set(session, this.#shared(imported.directSince(here, unreachable)))
    const wasRelayedHere = this.#effects.adopted(session, received)
    // Relayed messages may be older than the floors, so then these do not apply.
    const floors = wasRelayedHere || isRelayed ? undefined : imported.floorsOf(withoutBarrier)
    // A merge that the move has interrupted begins again with the first message.
    const awaitsMerge = this.#context.claimsOf(pending.clientId).some(({ node }) => node !== pending.from)
    if (
      floors === undefined ||
      floors.size > 0 ||
      received.recordsDirect === true ||
      (awaitsMerge && received.runs.length > 0) ||
      this.#uninformedNodes(pending).length > 0
    )
      duplicates.begin(session, floors, received)
  }

  /** Most sessions that arrive together have equal serials, and keep them as long as they stay. So they share one map. */
  #shared(directSince: ReadonlyMap<NodeId, number>): ReadonlyMap<NodeId, number> {
    const last = this.#lastDirectSince
    const isEqual =
      last.size === directSince.size && [...last].every(([node, serial]) => directSince.get(node) === serial)
    if (!isEqual) this.#lastDirectSince = directSince
    return this.#lastDirectSince
  }

  #onDurable(pending: PendingImport, session: Session): void {
    const { gossip, nodes } = this.#context.parts
    pending.state.advance('synced')
    this.#undurable.delete(session)
    // Otherwise it has ended meanwhile.
    if (this.#context.sessions.get(pending.clientId) === session) this.#effects.durable(session)
    // The other nodes must know the new claim before the old one is withdrawn, and the shared subscriptions before the old owner
    // returns messages for them.
    gossip.whenConfirmed(nodes.reachable(), confirmTimeoutMs, (confirmed) => {
      this.#context.sendCommitted(pending.from, pending.id, confirmed)
      this.#effects.hasSpace()
    })
    if (!pending.awaitsRelease) this.#finish(pending)
  }

  /**
   * The owner has deleted its copy. If the client were admitted before, and this node crashed, the client could find the old copy and
   * receive messages again.
   */
  onReleased(pending: PendingImport): void {
    const { session, from } = pending
    if (session === undefined || !hasHashedGroups(session, this.#context)) return this.#endWait(pending)
    // See `group-order.ts`.
    this.#context.parts.forwarding.barrier(from, 'sent', (hasPassed) => {
      if (hasPassed && pending.state.is('durable')) restoreGroupOrder(session, pending.firstOwnSeq, this.#context)
      this.#endWait(pending)
    })
  }

  #endWait(pending: PendingImport): void {
    pending.awaitsRelease = false
    if (pending.state.is('durable')) this.#finish(pending)
  }

  #finish(pending: PendingImport): void {
    if (pending.state.is('ended')) return
    pending.state.advance('admit')
    this.#remove(pending)
    if (pending.waiting) this.#effects.admit(pending.waiting)
    this.#effects.hasSpace()
  }

  #sendProgress(pending: PendingImport): void {
    this.#context.send(pending.from, handoverFrames.progress, {
      id: pending.id,
      entries: pending.progress.entries,
      bytes: pending.progress.bytes,
      confirmed: pending.state.is('confirmed'),
      uninformed: this.#uninformedNodes(pending),
      spaceBytes: Infinity,
    })
  }

  /** Nodes that may not know the new subscriptions, and so send messages to the old owner. */
  #uninformedNodes({ informedNodes }: PendingImport): NodeId[] {
    const { nodes } = this.#context.parts
    const stalled = this.#context.stalledNodes()
    return nodes.all().filter((node) => !informedNodes.includes(node) || stalled.includes(node))
  }

  onRefused(pending: PendingImport, reason: number): void {
    if (pending.session) return this.#endWait(pending)
    if (reason !== HandoverRefusal.takenOver && reason !== HandoverRefusal.foreign) return this.fail(pending, true)
    this.#abandon(pending)
    pending.waiting?.decide(reason === HandoverRefusal.foreign ? refusedOtherUser : refusedTakenOver)
  }

  /** The session stays with its owner, and the client tries again. @param isKnown the owner knows of the failure, so no `refused` is sent */
  fail(pending: PendingImport, isKnown = false): void {
    // Sending a frame for another import can end the link, and so this import.
    if (pending.state.is('ended')) return
    this.#abandon(pending)
    if (!isKnown) this.#context.refuse(pending.from, pending.id, HandoverRefusal.notNow)
    if (pending.waiting) this.#effects.retryLater(pending.waiting)
  }

  /** Lets an import begin again, unless its session is here already. */
  interrupt(clientId: string): void {
    const pending = this.#imports.get(clientId)
    if (pending && !pending.session) this.fail(pending)
  }

  #abandon(pending: PendingImport): void {
    const { broker, store } = this.#context.parts
    const { imported } = pending
    pending.state.advance('abandon')
    this.#remove(pending)
    if (imported === undefined) return
    imported.abandon()
    broker().stored.remove(imported.partial)
    store.ended(imported.partial.number)
  }

  unlinked(node: NodeId): void {
    for (const pending of [...this.#imports.values()]) {
      if (pending.from !== node) continue
      // If the owner returns, it learns from the claim that the session has moved.
      if (pending.session) this.#endWait(pending)
      else this.fail(pending, true)
    }
  }

  tick(): void {
    const { now } = this.#context
    this.#window.tick(now)
    for (const pending of [...this.#imports.values()]) {
      if (this.#context.parts.nodes.isDelayed(pending.from)) pending.progress.changedMs = now
      const isStalled = pending.progress.changedMs < now - progressTimeoutMs
      if (isStalled && pending.session) this.#endWait(pending)
      else if (isStalled) this.fail(pending)
      else if (pending.waiting && pending.waiting.deadlineMs < now) {
        // The import continues without the client.
        pending.waiting.decide(refusedTimeout)
        pending.waiting = undefined
      }
    }
  }

  #remove({ clientId, from, id }: PendingImport): void {
    this.#window.finished(this.#context.now)
    this.#imports.delete(clientId)
    this.#transfers.delete(transferKey(from, id))
  }
}
