import { parseFilter } from '../../base/message/topic.ts'
import type { Message } from '../../base/message/message.ts'
import { type Delivery, unpackGrant } from '../../routing/delivery.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import { convertPropertyEntry } from '../../sessions/older-formats/subscriptions.ts'
import { internalQueues } from '../../sessions/stored/stored-sessions.ts'
import { Session } from '../../sessions/session.ts'
import type { SessionContext } from '../../sessions/session-context.ts'
import { type Durability, Entry, type Lsn, type RecoveredSession } from '../../store/port.ts'
import type { ExportResult, SessionExporter } from './exporter.ts'
import { confirmTimeoutMs, type HandoverContext } from './context.ts'
import { hasInherited, isUndecided, needsLateMessage } from './late-recipients.ts'
import { hasEnded } from './epochs.ts'
import type { Drainable } from '../../coordination/port/cluster-port.ts'
import { isForeign } from './owner-field.ts'
import type { NodeId } from '../transport/peers.ts'
import type { ReceivedSummary } from './snapshot-frame.ts'
import { copyOf, mergeEntry } from './merged-entries.ts'
import { decodeTarget, encodeTarget } from './relay-codec.ts'
import { continuesTarget, isNewerTarget, type RelayTarget, successorOf } from './relay-target.ts'

const { prefix } = internalQueues.moved

interface RelayState {
  readonly pendingNodes: readonly NodeId[]
  readonly floors: ReadonlyMap<NodeId, number>
  readonly recovered?: RecoveredSession
}

/** Takes the place of a session that has moved to another node, and receives the messages that nodes still send here. */
class RelayedSession extends Session {
  /** Nodes that may still send messages. */
  readonly pendingNodes: Set<NodeId>
  /** Of these, nodes that were asked for a barrier. */
  readonly queriedNodes = new Set<NodeId>()
  /**
   * Only after a restart, when it is not known which nodes may send messages: nodes that have answered the barrier. All others are
   * accepted as senders.
   */
  readonly passedNodes: Set<NodeId> | undefined
  readonly sinceMs: number
  isSubscribed = true
  /** When `tick` has last checked it. */
  checkedMs: number
  /** The session had received everything of these nodes up to these messages. */
  readonly #floors: ReadonlyMap<NodeId, number>

  constructor(clientId: string, context: SessionContext, { pendingNodes, floors, recovered }: RelayState) {
    super(prefix + clientId, Infinity, context, recovered?.subscriptions)
    this.pendingNodes = new Set(pendingNodes)
    this.passedNodes = recovered && new Set()
    this.sinceMs = this.checkedMs = context.now()
    this.#floors = floors
  }

  get relayedClientId(): string {
    return this.clientId.slice(prefix.length)
  }

  /** The store has it in place of the epoch. */
  get target(): RelayTarget {
    return decodeTarget(this.epoch)
  }

  set target(target: RelayTarget) {
    this.epoch = encodeTarget(target)
  }

  override deliver(message: Message, delivery: Delivery<LocalSubscriber>, retain: boolean): boolean {
    return this.#isLate(message) && super.deliver(message, delivery, retain)
  }

  #isLate({ firstNode, serial }: Message): boolean {
    if (firstNode === undefined) return false
    const isPending = this.passedNodes ? !this.passedNodes.has(firstNode) : this.pendingNodes.has(firstNode)
    return isPending && serial > (this.#floors.get(firstNode) ?? 0)
  }
}

/** Another session of the client, begun during a network split, lacks the subscriptions of the relay until the two are merged. */
function isSeparate({ epoch }: Session, relayed: RelayedSession): boolean {
  return !continuesTarget(epoch, relayed.target) && !hasEnded(epoch, relayed.target.epoch)
}

/** After this time following a restart, all nodes and their claims are known. */
const discoveryMs = 10_000
/** Relays that wait only for evicted nodes are checked this often, and at most so many in a tick: there may be one for each session. */
const idleCheckMs = 10_000
const idleChecksPerTick = 1000

/**
 * Relays messages that arrive after a session has moved away. Nodes that were not reachable then have stored messages for it, and send
 * them here when they return.
 *
 *   node a ─ (queue for this node) ─▶ RelayedSession, stored here ─▶ offer ─▶ the session on node c
 *
 * The relay ends when all these nodes have sent everything. It also waits for `EvictedSenders`, which hold up no drain.
 */
export class LateMessageRelay implements Drainable {
  readonly #context: HandoverContext
  readonly #exporter: SessionExporter
  readonly #sessions = new Map<string, RelayedSession>()

  constructor(context: HandoverContext, exporter: SessionExporter) {
    this.#context = context
    this.#exporter = exporter
  }

  has(clientId: string): boolean {
    return this.#sessions.has(clientId)
  }

  /** Other nodes discard their queues for a node that has left, so a drain waits for the relays. */
  left(): number {
    return this.#active().length
  }

  #active(): RelayedSession[] {
    const members = this.#members()
    return [...this.#sessions.values()].filter((relayed) => !this.#isIdle(relayed, members))
  }

  #members(): ReadonlySet<NodeId> {
    return new Set(this.#context.parts.nodes.all())
  }

  /** Does it wait only for evicted nodes? */
  #isIdle({ pending, pendingNodes, passedNodes }: RelayedSession, members: ReadonlySet<NodeId>): boolean {
    if (pending > 0 || pendingNodes.size === 0) return false
    for (const node of pendingNodes)
      if (members.has(node) || !this.#context.parts.evictedSenders.has(node)) return false
    if (passedNodes) for (const node of members) if (!passedNodes.has(node)) return false
    return true
  }

  /** Relays end by themselves. */
  handOver(): void {}

  describe(): string[] {
    const { evictedSenders } = this.#context.parts
    const active = this.#active()
    const nodes = new Set(
      active.flatMap(({ pendingNodes }) => [...pendingNodes].filter((node) => !evictedSenders.has(node))),
    )
    const sessions = active.length === 1 ? '1 moved session' : `${active.length} moved sessions`
    return [
      nodes.size > 0
        ? `messages for ${sessions} may be waiting on ${[...nodes].sort().join(', ')}, which must be reachable or evicted`
        : `messages for ${sessions} are waiting for the node that holds the session`,
    ]
  }

  restore(sessions: readonly RecoveredSession[]): void {
    for (const recovered of sessions) {
      if (!recovered.clientId.startsWith(prefix)) continue
      const clientId = recovered.clientId.slice(prefix.length)
      const relayed = new RelayedSession(clientId, this.#context.sessions, {
        pendingNodes: [],
        floors: new Map(),
        recovered,
      })
      relayed.number = recovered.number
      relayed.epoch = recovered.epoch
      relayed.username = recovered.username
      relayed.restore(recovered, 0)
      for (const filter of [...relayed.subscriptions.keys()])
        convertPropertyEntry(relayed, filter, this.#context.sessions)
      this.#context.sessions.ledger.copies += relayed.pending
      this.#add(relayed)
      this.#subscribe(relayed)
    }
  }

  /** A session has moved to another node, which has the part `result` of it. Relays the rest of its queue, and later messages. */
  begin(moved: Session, { completedTo, missingNodes, mergedInto }: ExportResult): void {
    const { clientId } = moved
    const target: RelayTarget = { epoch: mergedInto ?? moved.epoch, isMerged: mergedInto !== undefined }
    const known = this.#sessions.get(clientId)
    const absent = [...this.#context.unreachable(), ...this.#context.parts.evictedSenders.all()]
    const pendingNodes = [...new Set([...absent, ...missingNodes, ...(known?.pendingNodes ?? [])])]
    const kept = known?.isSubscribed && this.#outlasts(known, moved) ? known : undefined
    if (known && !kept) this.#end(known)
    if (pendingNodes.length === 0) return
    const floors = this.#context.duplicates.floorsOf(moved)
    const relayed = kept ?? this.#create(moved, target, { pendingNodes, floors })
    // The relay serves two sessions now, and must not count as ended by the clean start of this one.
    if (kept && hasEnded(target.epoch, kept.target.epoch))
      this.#setTarget(kept, { epoch: successorOf(target), isMerged: true })
    for (const node of pendingNodes) {
      relayed.pendingNodes.add(node)
      relayed.passedNodes?.delete(node)
    }
    this.#copySubscriptions(relayed, moved)
    this.#subscribe(relayed)
    const isFor = ({ firstNode, serial }: Message) =>
      firstNode !== undefined && pendingNodes.includes(firstNode) && serial > (floors.get(firstNode) ?? 0)
    const { outbox } = moved
    for (let seq = Math.max(completedTo, outbox?.head ?? 0); outbox && seq < outbox.next; seq++)
      if ((outbox.entryOf(seq) & Entry.shared) === 0) this.#copyEntry(relayed, moved, seq, isFor)
  }

  /** Copies entry `seq` of the queue of `from` to `session`, if `isFor` accepts the message. */
  #copyEntry(session: Session, from: Session, seq: number, isFor: (message: Message) => boolean): void {
    const copy = copyOf(from, seq, this.#context)
    if (copy && isFor(copy.message)) mergeEntry(session, copy, 0, this.#context)
  }

  /** May the relay have messages that the moved session has not taken along, and that a session still needs? */
  #outlasts(relayed: RelayedSession, moved: Session): boolean {
    if (this.#isOfOtherUser(relayed, moved)) return false
    return (
      isSeparate(moved, relayed) ||
      this.#isUndecided(relayed, moved.epoch) ||
      hasInherited(this.#context, moved, relayed.target)
    )
  }

  #isUndecided({ relayedClientId, target }: RelayedSession, other = 0): boolean {
    return isUndecided(this.#context, relayedClientId, other, target)
  }

  #isOfOtherUser(relayed: RelayedSession, { username, account }: Session): boolean {
    const { parts, requiresLogIn } = this.#context.parts.broker()
    if (!requiresLogIn) return false
    return isForeign(relayed, { user: username }) || parts.accounts.excludeEachOther(username, relayed.account, account)
  }

  #setTarget(relayed: RelayedSession, target: RelayTarget): void {
    const { claims, store } = this.#context.parts
    relayed.target = target
    if (relayed.number !== 0) store.session(relayed)
    claims.announceRelay(relayed.relayedClientId, target)
  }

  #create({ clientId, username, account }: Session, target: RelayTarget, state: RelayState): RelayedSession {
    const { store } = this.#context.parts
    const relayed = new RelayedSession(clientId, this.#context.sessions, state)
    relayed.target = target
    relayed.username = username
    relayed.account = account
    relayed.number = store.newSessionNumber()
    if (relayed.number !== 0) store.session(relayed)
    this.#add(relayed)
    return relayed
  }

  #copySubscriptions(relayed: RelayedSession, { subscriptions, propertyFilters }: Session): void {
    const { store } = this.#context.parts
    for (const [filter, grant] of subscriptions) {
      // Messages for shared subscriptions are returned to their sender, which selects another member.
      if (parseFilter(filter).group !== undefined) continue
      const earlier = relayed.subscriptions.get(filter)
      if (earlier !== undefined && unpackGrant(earlier).qos > unpackGrant(grant).qos) continue
      relayed.subscribe(filter, grant, propertyFilters?.conditions.get(filter))
      this.#context.sessions.conditions.save(relayed, filter)
      if (relayed.number !== 0) store.subscribed(relayed.number, filter, grant)
    }
  }

  #add(relayed: RelayedSession): void {
    const { broker, claims } = this.#context.parts
    const clientId = relayed.relayedClientId
    this.#sessions.set(clientId, relayed)
    broker().stored.add(relayed)
    claims.announceRelay(clientId, relayed.target)
    this.#context.keepHidden(relayed)
  }

  #subscribe(relayed: RelayedSession): void {
    const { tree } = this.#context.parts.broker()
    for (const [filter, grant] of relayed.subscriptions)
      tree.subscribe(relayed, parseFilter(filter), unpackGrant(grant))
  }

  /** A session of the client is on this node again, and gets the late messages. False if none were relayed. */
  sessionReturned(session: Session, received?: ReceivedSummary): boolean {
    const relayed = this.#sessions.get(session.clientId)
    if (!relayed?.isSubscribed) return relayed !== undefined
    const waits = this.#isUndecided(relayed, session.epoch)
    if (this.#isOfOtherUser(relayed, session)) {
      if (!waits) this.#end(relayed)
      return false
    }
    const exported = this.#exporter.bySession(relayed)
    if (exported) this.#exporter.preempt(exported)
    this.#context.duplicates.begin(session, undefined, received)
    if (!continuesTarget(session.epoch, relayed.target)) this.#context.duplicates.beginForMerge(session)
    if (waits) return true
    if (!isSeparate(session, relayed)) this.#unsubscribe(relayed)
    else if (relayed.pending === 0 || this.#exporter.bySession(session)) return true
    const { outbox } = relayed
    const isNeeded = (message: Message) => needsLateMessage(this.#context, session, message, relayed.target)
    for (let seq = outbox?.head ?? 0; outbox && seq < outbox.next; seq++)
      this.#copyEntry(session, relayed, seq, isNeeded)
    if (outbox) this.onCommitted(relayed, outbox.next)
    this.#context.duplicates.queryAgain(session)
    return true
  }

  /**
   * Takes a message that has waited for a node whose relays are lost (`LostRelays`). Only sessions that have moved and lack it get it.
   * @returns the lsn of its record; 0: there is none
   */
  deliverCopy(message: Message, durability: Durability): Lsn {
    // Only a bridge needs it, and that subscribes again when it connects.
    if (message.origin.isRetainOnly) return 0
    const { broker, store, corrections } = this.#context.parts
    message.persistent = store.hasDisk && durability !== 'memory'
    // The notes of the duplicate filters must not be stored without the message.
    return store.atomically(() => {
      let isRecorded = false
      for (const delivery of broker().tree.match(message.topic).deliveries) {
        const { subscriber, qos, retainAsPublished } = delivery
        // A second copy with QoS 0 could not be recognised.
        if (qos === 0 || !(subscriber instanceof Session) || !this.#mayLack(subscriber, message)) continue
        const copiesBefore = subscriber.copies
        if (subscriber.deliver(message, delivery, retainAsPublished && message.retain)) isRecorded = true
        // The duplicate filter may have dropped it.
        if (subscriber.copies > copiesBefore) corrections.merged(subscriber, message)
      }
      return isRecorded ? store.endMessage(message, durability) : 0
    })
  }

  /** If so, the duplicate filter decides: that of the session, or for a relay that on the session's node. */
  #mayLack(session: Session, message: Message): boolean {
    if (session instanceof RelayedSession) return true
    const { duplicates } = this.#context
    if (duplicates.isComplete(session)) return !this.#context.comesDirectly(session, message)
    const target = duplicates.relayTargetOf(session)
    if (target === undefined) return false
    // Finishes reading the queue.
    duplicates.begin(session)
    return needsLateMessage(this.#context, session, message, target)
  }

  /** The session belongs to another user now: drops its late messages. False if `session` is not a relayed one. */
  drop(session: Session): boolean {
    if (!(session instanceof RelayedSession)) return false
    if (this.#sessions.get(session.relayedClientId) !== session) return false
    this.#end(session)
    return true
  }

  /** The new owner has stored the late messages before `next`. */
  onCommitted(session: Session, next: number): void {
    const { outbox } = session
    if (outbox === undefined || !(session instanceof RelayedSession)) return
    const { ledger } = this.#context.sessions
    const before = outbox.pending
    outbox.acknowledgeUpTo(next - 1)
    // They are counted by the other node.
    const relayed = before - outbox.pending
    ledger.copies -= relayed
    ledger.delivered -= relayed
  }

  tick(): void {
    const { now } = this.#context
    const members = this.#members()
    let idleChecks = idleChecksPerTick
    for (const relayed of [...this.#sessions.values()]) {
      if (this.#isIdle(relayed, members) && (now - relayed.checkedMs < idleCheckMs || idleChecks-- <= 0)) continue
      relayed.checkedMs = now
      this.#update(relayed, members)
    }
  }

  #update(relayed: RelayedSession, members: ReadonlySet<NodeId>): void {
    const { pendingNodes, passedNodes, sinceMs } = relayed
    const clientId = relayed.relayedClientId
    const session = this.#context.sessions.get(clientId)
    if (session) this.sessionReturned(session)
    const best = this.#context.bestClaim(clientId)
    const knowsAll = passedNodes === undefined || this.#context.now - sinceMs > discoveryMs
    const mayLeave = !session && !this.#isUndecided(relayed, best?.epoch)
    // The session has ended.
    if (best === undefined && mayLeave && knowsAll && !this.#mayHaveMovedOn(relayed)) return this.#end(relayed)
    this.#queryNodes(relayed, members)
    if (this.#exporter.bySession(relayed)) return
    if (relayed.pending > 0 && mayLeave && best) this.#offer(relayed, best.node)
    else if (pendingNodes.size === 0 && relayed.pending === 0 && knowsAll) this.#end(relayed)
  }

  #mayHaveMovedOn({ relayedClientId, target }: RelayedSession): boolean {
    const { missedMoves, claims } = this.#context.parts
    return isNewerTarget(missedMoves.targetOf(claims.keyOf(relayedClientId)), target) || this.#context.awaitsTables
  }

  #queryNodes(relayed: RelayedSession, members: ReadonlySet<NodeId>): void {
    const { pendingNodes, passedNodes } = relayed
    const { evictedSenders } = this.#context.parts
    if (passedNodes)
      for (const node of [...members, ...evictedSenders.all()]) if (!passedNodes.has(node)) pendingNodes.add(node)
    for (const node of pendingNodes) {
      if (members.has(node)) this.#query(relayed, node)
      else if (!evictedSenders.has(node)) pendingNodes.delete(node)
    }
  }

  /** When a node knows that this one has no subscriptions for the session, a barrier shows that it has sent everything. */
  #query({ pendingNodes, queriedNodes, passedNodes }: RelayedSession, node: NodeId): void {
    const { gossip, forwarding } = this.#context.parts
    if (queriedNodes.has(node) || !this.#context.isLive(node)) return
    queriedNodes.add(node)
    gossip.whenConfirmed([node], confirmTimeoutMs, (confirmed) => {
      if (!confirmed) return void queriedNodes.delete(node)
      forwarding.barrier(node, 'withdrawn', (hasPassed) => {
        queriedNodes.delete(node)
        if (!hasPassed) return
        pendingNodes.delete(node)
        passedNodes?.add(node)
      })
    })
  }

  #offer(relayed: RelayedSession, node: NodeId): void {
    const exported = this.#exporter.sendOffer(relayed, node, relayed.relayedClientId, true)
    if (exported === undefined) return
    exported.state.advance('skipBarrier')
    this.#exporter.add(exported)
  }

  #unsubscribe(relayed: RelayedSession): void {
    if (!relayed.isSubscribed) return
    relayed.isSubscribed = false
    const { tree } = this.#context.parts.broker()
    for (const filter of relayed.subscriptions.keys()) tree.unsubscribe(relayed, parseFilter(filter))
  }

  #end(relayed: RelayedSession): void {
    const { broker, claims, store } = this.#context.parts
    this.#sessions.delete(relayed.relayedClientId)
    const exported = this.#exporter.bySession(relayed)
    if (exported) this.#exporter.remove(exported)
    this.#unsubscribe(relayed)
    this.#context.ended(relayed)
    relayed.end(() => false)
    this.#context.sessions.conditions.deleteAll(relayed)
    broker().stored.remove(relayed)
    if (relayed.number !== 0) store.ended(relayed.number)
    claims.withdrawRelay(relayed.relayedClientId)
  }
}
