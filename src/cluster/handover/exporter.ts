import { assert } from '../../base/message/reason.ts'
import type { Session } from '../../sessions/session.ts'
import type { Lsn } from '../../store/port.ts'
import { type ExportProgress, handoverFrames } from './frames.ts'
import { resumedEpoch } from './epochs.ts'
import { SessionRowTable, SessionRows } from './session-rows.ts'
import { snapshotOf } from './snapshot-frame.ts'
import { confirmTimeoutMs, type HandoverContext, HandoverRefusal, progressTimeoutMs, transferKey } from './context.ts'
import { ExportedSession } from './exported-session.ts'
import { isForeign, type RequiredOwner } from './owner-field.ts'
import type { ExportRow } from '../tables.ts'
import type { NodeId } from '../transport/peers.ts'

interface PendingInvitation {
  readonly to: NodeId
  readonly id: number
  readonly deadlineMs: number
}

/** The claim of a session that was handed over. The claim stays until all nodes know the claim of the new owner. */
interface HeldClaim {
  readonly owner: NodeId
  /** Undefined if the owner got the session from another node. */
  readonly transferKey: string | undefined
  readonly deadlineMs: number
}

interface ExporterEffects {
  /** The session, or what is in its queue, cannot be handed over now. */
  isBusy(session: Session): boolean
  /** The session is durable on another node, and is about to be deleted here. */
  handedOver(session: Session, result: ExportResult): void
}

/** The part of a session that its new owner has. */
export interface ExportResult {
  /** All queue entries before this one. */
  readonly completedTo: number
  /** Later messages of these nodes may arrive here only. */
  readonly missingNodes: readonly NodeId[]
  /** The epoch of the session that it was merged into. Undefined: it has moved. */
  readonly mergedInto?: number | undefined
}

/** Four nodes can import at their full rate. `ExportWindow` limits the memory. */
const maxExports = 4096
const invitationMs = 2000
const heldClaimMs = 2 * confirmTimeoutMs

/** Exports sessions and queues to other nodes. Everything stays here until it is durable there. */
export class SessionExporter {
  /** When an export last made progress. */
  progressMs = -Infinity
  /** The lsn of the last row of an export. The receiver's barrier waits for it, and so for all that the client has published here. */
  exportedAt: Lsn = 0
  readonly #context: HandoverContext
  readonly #effects: ExporterEffects
  readonly #exports = new Map<string, ExportedSession>()
  readonly #bySession = new Map<Session, ExportedSession>()
  readonly #invitations = new Map<Session, PendingInvitation>()
  /** The sessions of `#invitations`, by the id of the invitation. */
  readonly #invited = new Map<number, Session>()
  /** Nodes that were sent all of a session and have not confirmed that they own it. */
  readonly #results = new Map<Session, Map<NodeId, ExportResult>>()
  /** Sessions of which another node may have a later version, with `ExportedSession.receivedUpTo`. See `resume`. */
  readonly #mayHaveMoved = new Map<Session, ReadonlyMap<NodeId, number>>()
  /** `#results` and `#mayHaveMoved` in the store. */
  readonly #rows = new Map<Session, SessionRows<ExportRow>>()
  readonly #rowTable: SessionRowTable<ExportRow>
  /** See `#finishesThrottled`. A request ends with its link. */
  readonly #waitingRequests = new Set<{ readonly from: NodeId }>()
  readonly #heldClaims = new Map<string, HeldClaim>()
  /** The keys of `#heldClaims`, by `transferKey`. */
  readonly #heldKeys = new Map<string, string>()

  constructor(context: HandoverContext, effects: ExporterEffects) {
    this.#context = context
    this.#effects = effects
    this.#rowTable = new SessionRowTable(context.parts.storedTables.exports)
  }

  sessionRestored(session: Session): void {
    const rows = this.#rowTable.takeRecovered(session.number)
    if (rows === undefined) return
    this.#rows.set(session, rows)
    for (const [, row] of rows) {
      this.#setResult(session, row.to, row)
      this.#mayHaveMoved.set(session, new Map(row.receivedUpTo))
    }
  }

  #setResult(session: Session, to: NodeId, result: ExportResult): void {
    this.#results.getOrInsertComputed(session, () => new Map()).set(to, result)
  }

  /** `complete` was sent: stores that the receiver may own the session from now on. */
  readonly #storeResult = (exported: ExportedSession): void => {
    const { session, to, isOffer, receivedUpTo } = exported
    if (isOffer || !session.persistent || session.number === 0) return
    const rows = this.#rows.getOrInsertComputed(session, () => new SessionRows(this.#rowTable, session.number))
    rows.add({ to, ...resultOf(exported), receivedUpTo: [...receivedUpTo] })
    this.exportedAt = rows.lsn
  }

  /**
   * Was the whole session sent to a node whose claims are not known? The client may have continued there, so the session
   * waits for that node: `resume` would repeat messages, and discard what the session has got there.
   */
  awaitsReceiver(session: Session): boolean {
    const { nodes } = this.#context.parts
    if (!this.#mayHaveMoved.has(session)) return false
    return nodes.all().some((node) => this.#results.get(session)?.has(node) && !nodes.isCurrent(node))
  }

  /** Can another node have a later version of the session? */
  wasExported(session: Session): boolean {
    return this.#mayHaveMoved.has(session) || this.#bySession.get(session)?.isOffer === false
  }

  /** Must this node publish the session's will first? Not during an export, which stops the timers. */
  awaitsWill(session: Session): boolean {
    return this.#context.sessions.hasDueWill(session) && !this.#bySession.has(session)
  }

  /** Exports and invitations. */
  get size(): number {
    return this.#exports.size + this.#invitations.size
  }

  get #isFull(): boolean {
    return this.#exports.size >= maxExports
  }

  find(to: NodeId, id: number): ExportedSession | undefined {
    return this.#exports.get(transferKey(to, id))
  }

  bySession(session: Session): ExportedSession | undefined {
    return this.#bySession.get(session)
  }

  /** Asks a node to take a session without its client. False if that is not possible now. */
  invite(session: Session, to: NodeId): boolean {
    // Further exports would only wait for the window, and could time out there.
    if (this.#context.exportWindow.isFull) return false
    if (this.#bySession.has(session) || this.#invitations.has(session) || this.#effects.isBusy(session)) return false
    const id = this.#context.nextId(to)
    if (!this.#context.send(to, handoverFrames.invite, { id, clientId: session.clientId })) return false
    this.#invitations.set(session, { to, id, deadlineMs: this.#context.now + invitationMs })
    this.#invited.set(id, session)
    return true
  }

  #endInvitation(session: Session): void {
    const invitation = this.#invitations.get(session)
    if (invitation === undefined) return
    this.#invited.delete(invitation.id)
    this.#invitations.delete(session)
  }

  /**
   * Offers the queue of a session for a merge with the client's session on another node. Pass the result to `add`.
   * @param isRelayed the queue contains late messages for that session
   * @returns undefined if that is not possible now
   */
  sendOffer(session: Session, to: NodeId, clientId: string, isRelayed: boolean): ExportedSession | undefined {
    if (this.#isFull || !this.#context.isLive(to)) return undefined
    // This node may have been replaced. Its queues then have messages that no copy has, which their publishers will send again.
    if (this.#context.parts.store.replica?.mayFailOver === true) return undefined
    const id = this.#context.nextId(to)
    const hasOwner = this.#context.parts.broker().requiresLogIn && session.username !== undefined
    const owner = hasOwner ? { user: session.username, account: session.account } : undefined
    const isSent = this.#context.send(to, handoverFrames.offer, { id, clientId, isRelayed, owner })
    return isSent
      ? new ExportedSession({ to, id, session, isOffer: true }, this.#context, this.#storeResult)
      : undefined
  }

  /** @param hasWaited for the last packets of the client's connection here */
  onRequest(from: NodeId, id: number, clientId: string, clean: boolean, owner: RequiredOwner, hasWaited = false): void {
    const notNow = (): void => this.#context.refuse(from, id, HandoverRefusal.notNow)
    const known = this.#context.sessions.get(clientId)
    // The session has moved or ended since the other node read the claim.
    if (known === undefined) return notNow()
    // Before a clean start: another user must not end the session either.
    if (isForeign(known, owner)) return this.#context.refuse(from, id, HandoverRefusal.foreign)
    const { accounts } = this.#context.parts.broker().parts
    // One of the two users was deleted. Its node is about to learn that, and ends its session or connection.
    if (accounts.excludeEachOther(known.username, known.account, owner?.account)) return notNow()
    if (this.#cannotRecord(known)) return notNow()
    // The other node may have given up on this request, and admitted the client. A takeover would then publish an outdated will.
    if (known.will !== undefined && this.#context.parts.catchUp.isThawing) return notNow()
    const current = this.#bySession.get(known)
    if (this.#isFull || this.#effects.isBusy(known) || current?.isComplete || current?.isOffer) return notNow()
    if (current?.invited === from && current.to !== from) return notNow()
    const repeat = (): void => this.onRequest(from, id, clientId, clean, owner, true)
    if (!hasWaited && this.#finishesThrottled(known, from, repeat)) return
    // The client has connected to yet another node.
    if (current) this.preempt(current)
    const session = this.#context.sessions.startHandover(clientId, clean, from)
    if (session) return this.#export(session, from, id)
    // After a crash, a session whose end is not durable would be merged into the new one.
    const { store } = this.#context.parts
    const lsn = known.persistent ? store.sync() : 0
    store.whenDurable(lsn, () => this.#context.send(from, handoverFrames.complete, { id, unreachable: undefined }))
  }

  /** A throttled client may have left already, with its last messages and its DISCONNECT still unread. */
  #finishesThrottled({ connection }: Session, from: NodeId, then: () => void): boolean {
    if (!connection?.allowance?.canFinish) return false
    const request = { from }
    this.#waitingRequests.add(request)
    connection.allowance.finish(() => void (this.#waitingRequests.delete(request) && then()))
    return true
  }

  /** A session whose departure is not written would be here again after a restart. */
  #cannotRecord({ persistent }: Session): boolean {
    return persistent && this.#context.parts.store.stalled
  }

  #export(session: Session, to: NodeId, id: number): void {
    this.resume(session)
    const invited = this.#invitations.get(session)?.to
    this.#endInvitation(session)
    const { duplicates, now } = this.#context
    const receivedUpTo = this.#receivedUpTo(session)
    const directSince = this.#context.directSinceOf(session)
    const snapshot = snapshotOf(session, receivedUpTo, directSince, duplicates.summaryOf(session), now)
    this.#context.send(to, handoverFrames.snapshot, { id, snapshot })
    const heldIds = this.#context.heldIds.of(session)
    if (heldIds.length > 0) this.#context.send(to, handoverFrames.heldIds, { id, heldIds })
    const exported = new ExportedSession({ to, id, session, isOffer: false }, this.#context, this.#storeResult)
    exported.receivedUpTo = receivedUpTo
    exported.invited = invited
    this.add(exported)
  }

  /** The last message of each node up to which the session has received everything, here or on earlier nodes. */
  #receivedUpTo(session: Session): ReadonlyMap<NodeId, number> {
    const all = new Map(this.#context.parts.forwarding.lastReceived())
    for (const [node, serial] of this.#context.duplicates.floorsOf(session))
      all.set(node, Math.max(serial, all.get(node) ?? 0))
    return all
  }

  /** The client has connected here or to a third node: ends the export, and disconnects the client that waits at the receiver. */
  preempt(exported: ExportedSession): void {
    this.#context.refuse(exported.to, exported.id, HandoverRefusal.takenOver)
    this.keepSession(exported)
  }

  add(exported: ExportedSession): void {
    assert(!this.#bySession.has(exported.session), 'a session has two exports')
    this.#exports.set(transferKey(exported.to, exported.id), exported)
    this.#bySession.set(exported.session, exported)
    exported.pump()
  }

  onProgress(exported: ExportedSession, progress: ExportProgress): void {
    const { confirmed, uninformed } = progress
    exported.progress(progress)
    if (!exported.isPaused) this.progressMs = this.#context.now
    this.#context.exportWindow.resume()
    if (confirmed && exported.state.is('sending')) this.startBarrier(exported, uninformed)
  }

  /**
   * Other nodes send new messages to the receiver: waits for those that they have sent to this node before.
   * @param uninformed nodes that may not do so yet
   */
  startBarrier(exported: ExportedSession, uninformed: readonly NodeId[]): void {
    const { nodes } = this.#context.parts
    const unreachable = this.#context.unreachable()
    // A node that only the receiver reaches would send new messages there, ahead of those that it has queued for this node.
    const isAwaited = (node: NodeId): boolean => !uninformed.includes(node) && nodes.mayConnectSoon(node)
    if (!exported.isOffer && (nodes.isAnyRedialled || unreachable.some(isAwaited))) return this.cancel(exported)
    exported.state.advance('startBarrier')
    const ended = (hasPassed: boolean): void => {
      if (this.find(exported.to, exported.id) !== exported) return
      if (!hasPassed || this.#cannotRecord(exported.session)) return this.cancel(exported)
      exported.barrierPassed(unreachable, [...new Set([...uninformed, ...this.#context.stalledNodes()])])
    }
    this.#context.barrierToAll(exported.isOffer ? 'sent' : 'move', (hasPassed) =>
      hasPassed ? this.#context.parts.corrections.beforeMove(exported.session, () => ended(true)) : ended(false),
    )
  }

  /** The part of a session that a node has which claims it. Later messages for shared subscriptions are not in that part. */
  #resultFor(session: Session, node: NodeId): ExportResult {
    const exported = this.#bySession.get(session)
    if (exported?.to === node && exported.isComplete) return resultOf(exported)
    const all = this.#results.get(session)
    // The node may have the session from any of these.
    const [least] = [...(all?.values() ?? [])].sort((a, b) => a.completedTo - b.completedTo)
    if (least) return all!.get(node) ?? least
    // The session had moved before this node restarted: all messages since then are new.
    return { completedTo: session.outbox?.recoveredTo ?? Infinity, missingNodes: this.#context.parts.nodes.all() }
  }

  /** The receiver owns the session and all nodes know its claim, or it has merged the session. */
  onCommitted(exported: ExportedSession): void {
    const { session, to, isOffer } = exported
    const winner = isOffer ? this.#context.claimsOf(session.clientId).find(({ node }) => node === to) : undefined
    this.#handOver(session, { ...resultOf(exported), mergedInto: winner?.epoch }, to)
  }

  /** Deletes the session, and sends `released` when that is durable. */
  #handOver(session: Session, result: ExportResult, to: NodeId): void {
    const { sessions, counts, now, parts } = this.#context
    const exported = this.#bySession.get(session)
    if (exported) this.remove(exported)
    sessions.closeFor(to, session)
    let lsn: Lsn = 0
    if (sessions.get(session.clientId) === session) {
      this.progressMs = now
      counts.left++
      this.#effects.handedOver(session, result)
      lsn = sessions.handOver(session, result.completedTo)
    }
    if (exported === undefined || exported.isOffer) return
    parts.store.whenDurable(lsn, () => this.#context.send(exported.to, handoverFrames.released, { id: exported.id }))
  }

  /**
   * The session is used here, but another node may have a later version: raises the epoch above that of the other version, which is then
   * dropped. Messages that went to the other version are sent to this node as well.
   */
  resume(session: Session): void {
    const receivedUpTo = this.#mayHaveMoved.get(session)
    if (receivedUpTo === undefined) return
    this.#forgetExports(session)
    const { directSince } = this.#context
    // A node that an imported session has no serial for may still send its messages to the session's former node.
    if (!directSince.has(session)) directSince.set(session, receivedUpTo)
    session.epoch = resumedEpoch(session.epoch)
    this.#context.parts.claims.claim(session)
    this.#context.sessions.record(session)
  }

  /**
   * Another node claims a later version of the session. The claim of this node stays until all nodes know the new one: a node that only
   * saw it disappear would start an empty session.
   */
  onClaimed(session: Session, owner: NodeId): void {
    const result = this.#resultFor(session, owner)
    const exported = this.#bySession.get(session)
    const transfer = exported?.to === owner && !exported.isOffer ? transferKey(owner, exported.id) : undefined
    const key = this.#context.parts.claims.hold(session)
    const deadlineMs = this.#context.now + heldClaimMs
    if (key !== undefined) {
      this.#forgetHeldClaim(key)
      this.#heldClaims.set(key, { owner, transferKey: transfer, deadlineMs })
      if (transfer !== undefined) this.#heldKeys.set(transfer, key)
    }
    this.#handOver(session, result, owner)
  }

  /** All nodes know the claim of the new owner. */
  onClaimKnown(owner: NodeId, id: number): void {
    const key = this.#heldKeys.get(transferKey(owner, id))
    if (key !== undefined) this.#releaseClaim(key)
  }

  /** The new owner has ended the session, or handed it over after all nodes knew its claim. */
  onClaimWithdrawn(owner: NodeId, key: string): void {
    if (this.#heldClaims.get(key)?.owner === owner) this.#releaseClaim(key)
  }

  #forgetHeldClaim(key: string): void {
    const transfer = this.#heldClaims.get(key)?.transferKey
    if (transfer !== undefined) this.#heldKeys.delete(transfer)
    this.#heldClaims.delete(key)
  }

  #releaseClaim(key: string): void {
    this.#forgetHeldClaim(key)
    this.#context.parts.claims.release(key)
  }

  /** The session has ended on another node, or by a clean start there. */
  end(session: Session, node: NodeId): void {
    const { sessions } = this.#context
    sessions.closeFor(node, session)
    if (sessions.get(session.clientId) === session) sessions.end(session)
  }

  /** The export has failed: the session stays here. */
  keepSession(exported: ExportedSession): void {
    const { session, to } = exported
    this.remove(exported)
    if (this.#context.sessions.get(session.clientId) !== session) return
    if (exported.isComplete) {
      this.#setResult(session, to, resultOf(exported))
      if (!exported.isOffer) this.#mayHaveMoved.set(session, exported.receivedUpTo)
    }
    if (!session.online) this.#context.sessions.resumeTimers(session)
  }

  cancel(exported: ExportedSession): void {
    this.#context.refuse(exported.to, exported.id, HandoverRefusal.notNow)
    this.keepSession(exported)
  }

  remove(exported: ExportedSession): void {
    exported.stop()
    this.#exports.delete(transferKey(exported.to, exported.id))
    this.#bySession.delete(exported.session)
  }

  #forgetExports(session: Session): void {
    this.#results.delete(session)
    this.#mayHaveMoved.delete(session)
    this.#rows.get(session)?.end()
    this.#rows.delete(session)
  }

  ended(session: Session): void {
    this.#endInvitation(session)
    this.#forgetExports(session)
    const exported = this.#bySession.get(session)
    if (exported === undefined) return
    this.#context.refuse(exported.to, exported.id, HandoverRefusal.notNow)
    this.remove(exported)
  }

  onInvitationRefused(by: NodeId, id: number): void {
    const session = this.#invited.get(id)
    if (session && this.#invitations.get(session)?.to === by) this.#endInvitation(session)
  }

  unlinked(node: NodeId): void {
    // The node may own a session that was sent completely. Then it claims it.
    for (const exported of [...this.#exports.values()]) if (exported.to === node) this.keepSession(exported)
    for (const [session, { to }] of this.#invitations) if (to === node) this.#endInvitation(session)
    for (const request of this.#waitingRequests) if (request.from === node) this.#waitingRequests.delete(request)
  }

  tick(): void {
    const { now } = this.#context
    for (const exported of [...this.#exports.values()])
      if (this.#context.parts.nodes.isDelayed(exported.to)) exported.progressMs = now
      else if (exported.progressMs < now - progressTimeoutMs) this.cancel(exported)
    for (const [session, { deadlineMs }] of this.#invitations) if (deadlineMs < now) this.#endInvitation(session)
    for (const [key, { deadlineMs }] of this.#heldClaims) if (deadlineMs < now) this.#releaseClaim(key)
    this.#rowTable.deleteUnused()
    this.#context.exportWindow.resume()
  }
}

function resultOf({ completedTo, unreachable, uninformed }: ExportedSession): ExportResult {
  return { completedTo, missingNodes: [...unreachable, ...uninformed] }
}
