import { packetIdOf } from '../../sessions/ring.ts'
import type { Session } from '../../sessions/session.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { beats, claimedEpoch } from './claims.ts'
import type { SessionExporter } from './exporter.ts'
import { Resumptions } from './resumptions.ts'
import { readEntry, type TransferredEntry } from './entry-frame.ts'
import { epochAbove, hasEnded, isLater, mayBeResumed } from './epochs.ts'
import { confirmTimeoutMs, type HandoverContext, HandoverRefusal, progressTimeoutMs, transferKey } from './context.ts'
import { delayMs } from '../forwarding/delayed-unsubscribes.ts'
import { isUndecided, needsLateMessage } from './late-recipients.ts'
import { longQueueBytes, mergeSpaceBytes } from './disk-space.ts'
import { mergeEntry } from './merged-entries.ts'
import { mergeOfferedState, offeredStateOf } from './offered-state.ts'
import { isForeign, type RequiredOwner } from './owner-field.ts'
import { TransferProgress } from './transfer-progress.ts'
import type { NodeId } from '../transport/peers.ts'
import { handoverFrames, type OfferedState } from './frames.ts'
import { continuesTarget, type RelayTarget } from './relay-target.ts'

/** More than the window of an export. */
const maxSpaceBytes = 2 ** 30

/** The queue of an older session on another node, which is merged into the client's session here. */
interface OfferedSession {
  readonly from: NodeId
  readonly id: number
  /** The session here. */
  readonly session: Session
  /** Set if these are late messages: the session was on the other node before, and they arrived there after it had left. */
  readonly relayTarget: RelayTarget | undefined
  readonly progress: TransferProgress
  /** Set when the live nodes know the merged subscriptions: the other nodes. */
  uninformed?: readonly NodeId[]
  /** The last `progress` has reported that there is no space. */
  isPaused: boolean
  wasPaused: boolean
}

interface MergerEffects {
  /** Does this node relay late messages for the client's session? */
  isRelaying(clientId: string): boolean
  /** The session is arriving, or may be replaced by another version. */
  isBusy(session: Session): boolean
}

/** Resolves two claims of one client id: the session of the lower one is merged into that of the higher one. */
export class SessionMerger {
  readonly resumptions: Resumptions
  readonly #context: HandoverContext
  readonly #exporter: SessionExporter
  readonly #effects: MergerEffects
  readonly #offers = new Map<string, OfferedSession>()
  /** Sessions here for which another node has a higher claim or has announced the end, with the time since when. */
  readonly #superseded = new Map<Session, number>()
  /** Connections of superseded sessions whose last packets are being read, or have been. */
  readonly #finishing = new WeakMap<object, 'reading' | 'read'>()
  readonly #reclaimed = new WeakSet<Session>()
  #firstTickMs = Infinity

  constructor(context: HandoverContext, exporter: SessionExporter, effects: MergerEffects) {
    this.#context = context
    this.#exporter = exporter
    this.#effects = effects
    this.resumptions = new Resumptions(context)
    context.parts.store.onProgress(() => {
      for (const { progress } of this.#offers.values()) progress.reportIfDue()
    })
  }

  isSuperseded(session: Session): boolean {
    return this.#superseded.has(session)
  }

  ended(session: Session): void {
    this.#superseded.delete(session)
    this.resumptions.delete(session)
  }

  /** Claims an imported session, and compares the claim with those of other nodes. */
  claim(session: Session): void {
    const { claims, nodes } = this.#context.parts
    claims.claim(session)
    const key = claims.keyOf(session.clientId)
    for (const target of this.#context.relaysOf(key).values())
      if (!continuesTarget(session.epoch, target)) this.#context.duplicates.beginForMerge(session)
    for (const [node, value] of nodes.valuesOf(key)) if (value > 0) this.onClaim(node, key, value)
    // The end may have been announced during the import.
    this.onEnded(this.#context.parts.peers.self, key)
  }

  /** The claim of another node has changed. @param value 0: it was withdrawn */
  onClaim(node: NodeId, key: string, value: number): void {
    const { claims, peers } = this.#context.parts
    const session = claims.sessionOf(key)
    if (value === 0) return this.#exporter.onClaimWithdrawn(node, key)
    if (session === undefined) return
    const epoch = claimedEpoch(value)
    if (this.#context.isEnded(session.clientId, epoch)) return
    if (beats(epoch, node, session.epoch, peers.self)) this.#supersede(session, node, epoch)
    // The other session may have received the same messages, and its queue will be merged.
    else if (!isLater(session.epoch, epoch)) this.#context.duplicates.beginForMerge(session)
  }

  /** A node has announced the end of a session with this claim key. */
  onEnded(node: NodeId, key: string): void {
    const session = this.#context.parts.claims.sessionOf(key)
    if (session && this.#context.isEnded(session.clientId, session.epoch)) this.#supersede(session, node, 0)
  }

  /** Deletes an older copy, ends the session, or offers it to the other session of the client. */
  #supersede(session: Session, node: NodeId, epoch: number): void {
    const { now, parts, sessions } = this.#context
    const isOlderCopy = this.#isOlderCopy(session, epoch)
    if (isOlderCopy && !this.#awaitsCommit(session, node)) return this.#exporter.onClaimed(session, node)
    const sinceMs = this.#superseded.getOrInsert(session, now)
    if (isOlderCopy) return
    if (this.#exporter.awaitsWill(session) || this.#finishesThrottled(session)) return
    if (this.#context.isEnded(session.clientId, session.epoch))
      return sessions.holdsWill(session) ? undefined : this.#applyEnd(session, node)
    sessions.closeFor(node, session)
    if (!this.#superseded.has(session) || this.#exporter.awaitsWill(session)) return
    // The announcement of the end may be in a table that has not arrived yet.
    if (hasEnded(epoch, session.epoch) && (now - sinceMs < delayMs || !parts.nodes.isCurrent(node))) return
    this.#offer(session, node)
  }

  /** A throttled client can reach the next node before the claim of this one does, with its last messages and DISCONNECT unread. */
  #finishesThrottled({ connection }: Session): boolean {
    if (connection === undefined) return false
    if (!this.#finishing.has(connection) && connection.allowance?.canFinish === true) {
      this.#finishing.set(connection, 'reading')
      connection.allowance.finish(() => this.#finishing.set(connection, 'read'))
    }
    return this.#finishing.get(connection) === 'reading'
  }

  /** Closing the connection can make the will due. The session then stays superseded until the will is decided. */
  #end(session: Session, node: NodeId): void {
    this.#context.sessions.closeFor(node, session)
    if (!this.#context.sessions.holdsWill(session)) this.#exporter.end(session, node)
  }

  /**
   * A clean start ends nothing if it was of another user, or the client has resumed the session since. The session then gets an epoch above
   * the end, and above the other session.
   */
  #applyEnd(session: Session, node: NodeId): void {
    const { sessions, parts } = this.#context
    const { clientId, epoch, username } = session
    const resumption = this.resumptions.of(session)
    if (resumption === undefined && (username === undefined || this.#exporter.wasExported(session)))
      return this.#end(session, node)
    const key = parts.claims.keyOf(clientId)
    if (!parts.endedSessions.isComplete(key, epoch)) return
    const isByOthers = username !== undefined && parts.endedSessions.isByOthers(key, epoch, username)
    const isResumed = resumption !== undefined && parts.endedSessions.isBefore(key, epoch, resumption)
    if (!isByOthers && !isResumed) return this.#end(session, node)
    // A later clean start may be among the changes that have not arrived yet.
    if (!isByOthers && this.#context.now - this.#superseded.get(session)! < delayMs) return
    // The user may have been deleted while this node was down.
    if (!parts.broker().parts.collections.isCurrent) return
    // If the export has succeeded, this is an older copy.
    if (this.#exporter.bySession(session) || this.#exporter.awaitsReceiver(session)) return
    this.#exporter.resume(session)
    session.epoch = epochAbove(session.epoch, this.#context.bestClaim(clientId)?.epoch ?? 0)
    this.#superseded.delete(session)
    this.#reclaimed.add(session)
    sessions.record(session)
    parts.claims.claim(session)
  }

  /** Until `committed`, other nodes may not know the shared subscriptions on the new node, and would see a group without a member. */
  #awaitsCommit(session: Session, node: NodeId): boolean {
    if (this.#exporter.bySession(session)?.to !== node) return false
    return [...session.subscriptions.keys()].some((filter) => filter.startsWith('$share/'))
  }

  /** The same creation id is not enough: nodes that do not know each other can give it to different sessions. */
  #isOlderCopy(session: Session, epoch: number): boolean {
    if (!isLater(epoch, session.epoch)) return false
    if (this.#exporter.wasExported(session)) return true
    return mayBeResumed(epoch, session.epoch) && this.#context.unused.has(session)
  }

  /** The session keeps its subscriptions until the other one has them, and all its messages. */
  #offer(session: Session, node: NodeId): void {
    if (this.#exporter.bySession(session)) return
    const exported = this.#exporter.sendOffer(session, node, session.clientId, false)
    if (exported === undefined) return
    this.#context.send(node, handoverFrames.offeredState, {
      id: exported.id,
      state: offeredStateOf(session, this.#context),
    })
    this.#context.sessions.pauseTimers(session)
    exported.awaitSpace()
    this.#exporter.add(exported)
  }

  // ── node with the newer session ────────────────────────────────────────────────────────────────────────────────

  find(from: NodeId, id: number): OfferedSession | undefined {
    return this.#offers.get(transferKey(from, id))
  }

  onOffer(from: NodeId, id: number, clientId: string, isRelayed: boolean, owner: RequiredOwner): void {
    const notNow = (): void => this.#context.refuse(from, id, HandoverRefusal.notNow)
    const session = this.#context.sessions.get(clientId)
    if (session === undefined || !this.#isOpen({ session })) return notNow()
    const key = this.#context.parts.claims.keyOf(clientId)
    const relayTarget = isRelayed ? this.#context.relaysOf(key).get(from) : undefined
    // Without a target, the change of that node's table has not arrived yet.
    if (isRelayed && (relayTarget === undefined || isUndecided(this.#context, clientId, session.epoch, relayTarget)))
      return notNow()
    if (isForeign(session, owner) && !isRelayed && this.#mayBeFromBackup(session, from)) {
      this.#exporter.end(session, from)
      return notNow()
    }
    if (isForeign(session, owner)) return this.#context.refuse(from, id, HandoverRefusal.foreign)
    const { accounts } = this.#context.parts.broker().parts
    // One of the two users was deleted. Its node is about to learn that, and ends its session, but not a relay.
    if (accounts.excludeEachOther(session.username, session.account, owner?.account)) {
      const isOver = isRelayed && accounts.hasEnded(session.username, owner?.account)
      return this.#context.refuse(from, id, isOver ? HandoverRefusal.foreign : HandoverRefusal.notNow)
    }
    if (relayTarget) this.#context.filterRelayed(session, relayTarget)
    else this.#context.duplicates.beginForMerge(session)
    if (this.#context.duplicates.isReading(session)) return notNow()
    const progress = new TransferProgress(this.#context.parts, () => this.#sendProgress(offer))
    const offer: OfferedSession = {
      from,
      id,
      session,
      relayTarget,
      progress,
      isPaused: false,
      wasPaused: false,
    }
    this.#offers.set(transferKey(from, id), offer)
  }

  /** A node that returns with old data can have the higher epoch, because a client id that was free begins with the lowest. */
  #mayBeFromBackup(session: Session, other: NodeId): boolean {
    const { gossip, incarnation } = this.#context.parts
    const isRestored = session.sinceSeconds * 1000 <= this.#firstTickMs && !this.#context.unused.has(session)
    const isUnused = isRestored && !session.online && !this.#reclaimed.has(session)
    return isUnused && (gossip.replica(other)?.incarnation ?? 0) < incarnation
  }

  onState(offer: OfferedSession, state: OfferedState): void {
    const { session, from } = offer
    const { claims, nodes, store } = this.#context.parts
    if (!this.#isOpen(offer)) return this.#refuse(offer)
    if (!session.persistent) {
      // The session would end with all messages that it has received. Its client connects again, and then finds the other session.
      this.#refuse(offer)
      return this.#context.sessions.closeFor(from, session)
    }
    const lsn = mergeOfferedState(session, state, this.#context)
    this.#context.unused.delete(session)
    store.whenDurable(lsn, () => {
      if (this.#context.sessions.get(session.clientId) === session) claims.claim(session)
      const live = nodes.reachable()
      this.#context.whenInformed(live, from, (confirmed) => {
        if (this.find(from, offer.id) !== offer) return
        if (!confirmed) return this.#refuse(offer)
        offer.uninformed = nodes.all().filter((node) => !live.includes(node))
        offer.progress.report()
      })
    })
  }

  /** Does the session stay here? Otherwise it may have left without what is added. */
  #isOpen({ session }: Pick<OfferedSession, 'session'>): boolean {
    const isHere = this.#context.sessions.get(session.clientId) === session
    return isHere && !this.#exporter.bySession(session) && !this.#effects.isBusy(session)
  }

  onEntry(offer: OfferedSession, reader: RecordReader): void {
    const { peers, topics } = this.#context.parts
    const { session, relayTarget } = offer
    const entry = readEntry(reader, peers.self, topics, this.#context.now)
    if (!this.#isOpen(offer)) return this.#refuse(offer)
    if (relayTarget === undefined) this.#mergeOffered(offer, entry)
    else if (needsLateMessage(this.#context, session, entry.message, relayTarget))
      mergeEntry(session, entry, 0, this.#context)
    offer.progress.received(entry.message)
  }

  #mergeOffered({ session, from }: OfferedSession, entry: TransferredEntry): void {
    const { duplicates, parts } = this.#context
    const merge = () => mergeEntry(session, entry, packetIdOf(entry.seq), this.#context)
    if (entry.message.serial !== 0) return merge()
    const epoch = this.#context.claimsOf(session.clientId).find(({ node }) => node === from)?.epoch ?? 0
    parts.store.atomically(() => duplicates.acceptEntry(session, from, epoch, entry.seq) && merge())
  }

  /** Late messages do not wait: the limits of the queue apply to them. */
  #spaceBytes({ session, relayTarget }: OfferedSession): number {
    const bytes = relayTarget ? Infinity : mergeSpaceBytes(session, this.#context) / Math.max(1, this.#offers.size)
    return Math.ceil(Math.min(bytes, maxSpaceBytes))
  }

  #sendProgress(offer: OfferedSession): void {
    const { from, id, session, progress, uninformed } = offer
    const { entries, bytes } = progress
    const spaceBytes = this.#spaceBytes(offer)
    offer.isPaused = spaceBytes === 0
    if (offer.isPaused && !offer.wasPaused && bytes >= longQueueBytes) {
      offer.wasPaused = true
      this.#context.parts.log.warn(
        { clientId: session.clientId, node: from },
        'a session merge is waiting for disk space; the rest of its queue stays on the other node',
      )
    }
    const confirmed = uninformed !== undefined
    this.#context.send(from, handoverFrames.progress, {
      id,
      entries,
      bytes,
      confirmed,
      uninformed: uninformed ?? [],
      spaceBytes,
    })
  }

  onComplete(offer: OfferedSession): void {
    const { from, id, session } = offer
    const { sessions, counts, parts } = this.#context
    if (!this.#isOpen(offer)) return this.#refuse(offer)
    this.remove(offer)
    counts.merged++
    parts.store.whenDurable(sessions.record(session), () => {
      if (sessions.get(session.clientId) === session) parts.claims.claim(session)
      this.#context.send(from, handoverFrames.committed, { id, isKnown: true })
    })
  }

  #refuse(offer: OfferedSession): void {
    this.remove(offer)
    this.#context.refuse(offer.from, offer.id, HandoverRefusal.notNow)
  }

  remove(offer: OfferedSession): void {
    this.#offers.delete(transferKey(offer.from, offer.id))
    // Direct copies of the added messages may still wait on their nodes.
    this.#context.duplicates.queryAgain(offer.session)
  }

  unlinked(node: NodeId): void {
    for (const offer of [...this.#offers.values()]) if (offer.from === node) this.remove(offer)
  }

  tick(): void {
    this.#firstTickMs = Math.min(this.#firstTickMs, this.#context.now)
    for (const offer of [...this.#offers.values()]) {
      if (this.#context.parts.nodes.isDelayed(offer.from)) offer.progress.changedMs = this.#context.now
      if (offer.isPaused && this.#isOpen(offer)) {
        // The reports keep the offer open on both nodes.
        offer.progress.changedMs = this.#context.now
        offer.progress.report()
      } else if (offer.progress.changedMs < this.#context.now - progressTimeoutMs) this.#refuse(offer)
    }
    for (const session of [...this.#superseded.keys()]) this.#retry(session)
    this.#endFilters()
    this.resumptions.tick()
  }

  /** Ends the duplicate filters of sessions that can get no second copies any more. */
  #endFilters(): void {
    const { duplicates, parts } = this.#context
    duplicates.queryNodes(parts.nodes.reachable(), (node, then) =>
      parts.gossip.whenConfirmed([node], confirmTimeoutMs, (confirmed) => {
        if (!confirmed) return then(undefined)
        parts.forwarding.barrier(node, 'sent', (hasPassed, serial) => then(hasPassed ? serial : undefined))
      }),
    )
    if (!parts.nodes.hasAllTables() || this.#context.awaitsBacklog) return
    for (const session of [...duplicates.sessions()]) {
      if (duplicates.isPending(session) || this.#effects.isRelaying(session.clientId)) continue
      if (!this.#isElsewhere(parts.claims.keyOf(session.clientId))) duplicates.end(session)
    }
  }

  /** Does another node claim a session of the client, or relay messages for it? */
  #isElsewhere(key: string): boolean {
    return (
      this.#context.parts.nodes.valuesOf(key).some(([, value]) => value > 0) || this.#context.relaysOf(key).size > 0
    )
  }

  /** Offers a superseded session again, unless the higher claim was withdrawn. */
  #retry(session: Session): void {
    if (this.#exporter.bySession(session)) return
    const { peers } = this.#context.parts
    const best = this.#context.bestClaim(session.clientId)
    if (best && beats(best.epoch, best.node, session.epoch, peers.self)) this.#supersede(session, best.node, best.epoch)
    else if (this.#context.isEnded(session.clientId, session.epoch)) this.#supersede(session, peers.self, 0)
    else this.#superseded.delete(session)
  }
}
