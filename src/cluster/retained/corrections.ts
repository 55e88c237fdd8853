import type { Clock } from '../../base/host.ts'
import type { Message } from '../../base/message/message.ts'
import { isNewer, type Stamp } from '../../base/message/stamp.ts'
import type { Topic } from '../../base/message/topic.ts'
import { BucketMap } from '../../base/util/bucket-map.ts'
import { clearingMessage } from '../../retain/tombstones.ts'
import type { Delivery } from '../../routing/delivery.ts'
import { CatchUpBudget } from '../../sessions/held-traffic.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import { Session } from '../../sessions/session.ts'
import type { Store } from '../../store/port.ts'
import { publisherOf } from '../../store/records/records.ts'
import type { NodeId } from '../transport/peers.ts'
import { RetainedInterests } from './interests.ts'
import type { ClusterNode } from '../cluster.ts'

interface CorrectionParts {
  readonly cluster: Pick<ClusterNode, 'broker' | 'forwarding' | 'links' | 'membership' | 'isMember' | 'retained'>
  readonly clock: Clock
  readonly store: Store
}

/** What a session is owed. */
interface OwedCopy {
  /** The session may have received the message before. */
  readonly isRepeat: boolean
  /** It takes the place of the retained message that a SUBSCRIBE has asked for. */
  readonly isInitial: boolean
}

/** The sessions whose last message on a topic is not the retained one. */
interface Correction {
  readonly topic: Topic
  /** The stamp of the retained message or the tombstone. */
  readonly stamp: Stamp
  readonly sinceMs: number
  readonly sessions: Map<Session, OwedCopy>
  /** `pastBarrier`: the node of the change has sent all that it had queued for this one. */
  state: 'beforeBarrier' | 'atBarrier' | 'pastBarrier'
  /** The sessions have been sent a message that is not retained, and that may have been published after the change. */
  mayBeOvertaken: boolean
}

interface WaitingMove {
  readonly session: Session
  readonly then: () => void
  readonly deadlineMs: number
}

/**
 * The longest wait for a forwarded copy from a node without a link. A node that has just started needs its links. A failed attempt to
 * dial the node ends the wait earlier, because corrections are only in memory.
 */
const patienceMs = 5000
/** The longest delay of a move, during which the client waits for CONNACK. */
const moveWaitMs = 1000
/** A subscriber that does not read can hold up a correction for each retained topic. */
const correctionsPerTick = 2000
const repeat: OwedCopy = { isRepeat: true, isInitial: false }

/**
 * Sends the retained message of a topic to the subscribers whose last message on it is another one. That has two causes:
 *
 *   the change was only replicated, because its node did not know the subscription, or could not reach this node
 *   an older change was forwarded after it, because two nodes have written the topic
 *
 * Replication may overtake the forwarded copy of the same change, so a correction waits for a barrier:
 *
 *   correction ─▶ barrier to the node of the change ─┬─ the change or a later one is forwarded ─▶ nothing is sent
 *                                                    └─ the barrier is answered ────────────────▶ the sessions get the message
 *
 * Retain handling 2 only declines a missed change from the time before the subscription. A session that was sent an older change needs
 * the newer one in any case, because it may be merged with a session that has asked for retained messages.
 *
 * A copy that may be a second one is never sent with QoS 2 or to a bridge. Queues, streams, outputs and shared subscriptions get no
 * corrections.
 */
export class RetainedCorrections {
  readonly interests: RetainedInterests
  readonly #parts: CorrectionParts
  /** By topic name. */
  readonly #corrections = new BucketMap<Correction>()
  readonly #catchUpBudget = new CatchUpBudget()
  /** Those that have changed in this turn. */
  readonly #changed = new Set<Correction>()
  /** Where the next tick continues. */
  #round = this.#corrections.entries()
  /** Sessions that have ever had a correction. The move of any other one needs no search. */
  readonly #corrected = new WeakSet<Session>()
  readonly #moves = new Set<WaitingMove>()

  constructor(parts: CorrectionParts) {
    this.#parts = parts
    this.interests = new RetainedInterests(parts.clock)
  }

  /** The number of topics for which a session is still owed the retained message. */
  get pending(): number {
    return this.#corrections.size
  }

  /** All subscribers get the last change of this topic as it is published. */
  cancel(name: string): void {
    if (this.#corrections.size > 0) this.#corrections.delete(name)
  }

  /**
   * A change of another node has become the retained message. A session that had it before an older message needs it again, and its
   * duplicate filter drops a forwarded copy.
   */
  replaced(topic: Topic, stamp: Stamp | undefined): void {
    if (this.#corrections.size === 0) return
    const sessions = this.#corrections.get(topic.name)?.sessions
    this.cancel(topic.name)
    if (sessions === undefined || stamp === undefined) return
    for (const session of sessions.keys())
      if (!isNewer(stamp, this.interests.ahead(session, topic.name))) this.#owe(session, topic, stamp, repeat)
  }

  /**
   * The retained message has changed, and no subscriber here was sent the change.
   * @param isVisible false: it has cleared a topic that had no message
   */
  missed(topic: Topic, stamp: Stamp, isVisible: boolean): void {
    const { name } = topic
    if (!isVisible && !this.#corrections.has(name)) return
    this.replaced(topic, stamp)
    for (const { subscriber } of this.#parts.cluster.broker.tree.match(topic).deliveries) {
      if (!this.#isClient(subscriber)) continue
      const ahead = this.interests.takeAhead(subscriber, name)
      if (ahead !== undefined && !isNewer(stamp, ahead)) {
        if (isNewer(ahead, stamp)) this.interests.receivedAhead(subscriber, name, ahead)
        continue
      }
      const need = this.interests.needOf(subscriber, name, stamp)
      if (need === 'none') continue
      const owed = { isRepeat: need === 'unsure', isInitial: subscriber.awaitsRetained(name) }
      this.#owe(subscriber, topic, stamp, owed)
    }
  }

  /** All subscribers get a message of another node that has not become the retained one. */
  forwarded({ topic, stamp }: Message): void {
    const current = this.#parts.cluster.broker.retained.stampOf(topic.name)
    if (stamp === undefined || current === undefined || isNewer(stamp, current)) return this.cancel(topic.name)
    if (!isNewer(current, stamp)) return this.#caughtUp(topic.name)
    for (const { subscriber } of this.#parts.cluster.broker.tree.match(topic).deliveries)
      if (this.#isClient(subscriber)) this.#owe(subscriber, topic, current, repeat)
  }

  /** All subscribers get a message of another node without the retain flag. It has no stamp, so its order is not known. */
  forwardedUnretained({ topic, firstNode }: Message): void {
    if (this.#corrections.size === 0) return
    const correction = this.#corrections.get(topic.name)
    if (correction !== undefined && correction.stamp.node === firstNode) correction.mayBeOvertaken = true
  }

  /** The retained message itself is forwarded. The filter of a session drops it if the session has had it before. */
  #caughtUp(name: string): void {
    const sessions = this.#corrections.get(name)?.sessions
    if (sessions === undefined) return
    for (const [session, { isRepeat }] of sessions)
      if (!isRepeat || session.deliveryFilter === undefined) sessions.delete(session)
    if (sessions.size === 0) this.cancel(name)
  }

  /** The last change of this topic only gives a new stamp to an earlier message. */
  restamped(name: string): void {
    const sessions = this.#corrections.get(name)?.sessions
    if (sessions === undefined) return
    for (const [session, { isInitial }] of sessions) if (!isInitial) sessions.set(session, repeat)
  }

  /** One session gets a message that was queued for it on another node, or while it moved. */
  merged(session: Session, { topic, stamp }: Message): void {
    if (stamp === undefined || !this.#isClient(session)) return
    const current = this.#parts.cluster.broker.retained.stampOf(topic.name)
    if (current !== undefined && isNewer(current, stamp)) return this.#owe(session, topic, current, repeat)
    this.#corrections.get(topic.name)?.sessions.delete(session)
    if (isNewer(stamp, current)) this.interests.receivedAhead(session, topic.name, stamp)
  }

  /**
   * The other node cannot tell what a session has missed here. So a move waits briefly for what this node is about to learn.
   * @param then completes the move; called at once if nothing is awaited
   */
  beforeMove(session: Session, then: () => void): void {
    const move = { session, then, deadlineMs: this.#parts.clock.now() + moveWaitMs }
    if (!this.#tryMove(move)) this.#moves.add(move)
  }

  #tryMove({ session, then, deadlineMs }: WaitingMove): boolean {
    const { clock, cluster } = this.#parts
    const all = this.#corrected.has(session) && this.pending > 0 ? [...this.#corrections.entries()] : []
    const owed = all.map(([, correction]) => correction).filter(({ sessions }) => sessions.has(session))
    const isAwaited = (correction: Correction): boolean =>
      correction.state === 'atBarrier' || this.#changed.has(correction)
    const waits =
      owed.some(isAwaited) ||
      (session.subscriptions.size > 0 && this.#isClient(session) && cluster.retained.isCopying())
    if (waits && clock.now() < deadlineMs) return false
    for (const correction of owed) this.#send(correction, session)
    then()
    return true
  }

  /** Repeats barriers that have failed, and continues with sessions that were busy. */
  tick(): void {
    const next: Correction[] = []
    while (next.length < correctionsPerTick && this.pending > 0) {
      const { done, value } = this.#round.next()
      if (done === true) break
      next.push(value[1])
    }
    if (next.length < correctionsPerTick) this.#round = this.#corrections.entries()
    this.#advance(next)
    for (const move of this.#moves) if (this.#tryMove(move)) this.#moves.delete(move)
  }

  #isClient(subscriber: LocalSubscriber): subscriber is Session {
    return subscriber instanceof Session && this.#parts.cluster.broker.sessions.get(subscriber.clientId) === subscriber
  }

  /** Nothing is sent before the end of the turn, because the record of a message may be open. */
  #owe(session: Session, topic: Topic, stamp: Stamp, owed: OwedCopy): void {
    const { clock } = this.#parts
    let correction = this.#corrections.get(topic.name)
    if (correction === undefined) {
      correction = {
        topic,
        stamp,
        sinceMs: clock.now(),
        sessions: new Map(),
        state: 'beforeBarrier',
        mayBeOvertaken: false,
      }
      this.#corrections.set(topic.name, correction)
    }
    if (!correction.sessions.has(session)) correction.sessions.set(session, owed)
    this.#corrected.add(session)
    if (this.#changed.size === 0) clock.endOfTurn(() => this.#advanceChanged())
    this.#changed.add(correction)
  }

  #advanceChanged(): void {
    const changed = [...this.#changed]
    this.#changed.clear()
    this.#advance(changed)
  }

  #advance(corrections: readonly Correction[]): void {
    const byNode = new Map<NodeId, Correction[]>()
    for (const correction of corrections) {
      if (this.#corrections.get(correction.topic.name) !== correction) continue
      if (correction.state !== 'atBarrier') this.#send(correction)
      if (correction.state !== 'beforeBarrier') continue
      byNode.getOrInsert(correction.stamp.node, []).push(correction)
    }
    for (const [node, ofNode] of byNode) this.#startBarrier(node, ofNode)
  }

  #startBarrier(node: NodeId, corrections: readonly Correction[]): void {
    const ended = (hasPassed: boolean): void => {
      for (const correction of corrections) correction.state = hasPassed ? 'pastBarrier' : 'beforeBarrier'
      if (hasPassed) this.#advance(corrections)
    }
    const { cluster } = this.#parts
    // No more messages are forwarded after an eviction of either node, and none by this node.
    if (cluster.membership.evicted || !cluster.isMember(node)) return ended(true)
    for (const correction of corrections) correction.state = 'atBarrier'
    cluster.forwarding.barrier(node, 'sent', ended)
  }

  /** Serves the sessions that need not wait. @param leaving only this session, which cannot wait */
  #send(correction: Correction, leaving?: Session): void {
    const { clock, cluster } = this.#parts
    const { topic, stamp, sessions, sinceMs } = correction
    // An evicted node receives no forwarded copies, and is about to restart.
    const isOverdue =
      cluster.membership.evicted ||
      clock.now() - sinceMs >= patienceMs ||
      cluster.links.hasFailedSince(stamp.node, sinceMs)
    const isDue = (session: Session): boolean => !isBusy(session) && (isOverdue || needsNoWait(correction, session))
    const due = new Set<LocalSubscriber>(leaving ? [leaving] : [...sessions.keys()].filter(isDue))
    const message = due.size > 0 ? this.#current(topic) : undefined
    this.#catchUpBudget.refill()
    if (message !== undefined)
      for (const delivery of this.#parts.cluster.broker.tree.match(topic).deliveries)
        if (due.has(delivery.subscriber) && !this.#serve(correction, message, delivery)) due.delete(delivery.subscriber)
    for (const session of due) sessions.delete(session as Session)
    if (sessions.size === 0) this.#corrections.delete(topic.name)
  }

  /** False: the session must wait, for its queue or until it is certain that no other copy comes. */
  #serve(correction: Correction, message: Message, all: Delivery<LocalSubscriber>): boolean {
    const { store } = this.#parts
    const session = all.subscriber as Session
    const { isRepeat, isInitial } = correction.sessions.get(session) ?? repeat
    // No Local compares client ids [MQTT-3.8.3-3].
    const delivery = publisherOf(message) === session.clientId ? all.own : all
    if (delivery === undefined) return true
    const isQueued = message.qos > 0 && delivery.qos > 0
    // A copy with QoS 0 would overtake the older message in the queue.
    if (!isQueued && session.online && (session.outbox?.waiting ?? 0) > 0) return false
    const mayBeSecond = isRepeat || !isSettled(correction, session)
    if (mayBeSecond && !allowsSecondCopy(session, message, delivery)) return isRepeat
    // The flag tells a second copy with QoS 1, or one that is out of order, from a new message. Otherwise it is set as for a forwarded
    // message [MQTT-3.3.1-12], because Home Assistant ignores all but the first message of a topic that has it.
    const isMarked = (mayBeSecond && isQueued) || correction.mayBeOvertaken
    const retain = delivery.retainAsPublished || isMarked || (isInitial && message.payloadLength > 0)
    // An older message of this topic may be held behind the retained messages of a new subscription.
    session.retainedFeeds?.prepareFor(message, delivery, this.#catchUpBudget)
    message.persistent = store.hasDisk && !store.full
    this.#parts.cluster.broker.sessions.ledger.topics.of(correction.topic).copies++
    if (session.deliverUnfiltered(message, delivery, retain)) store.endMessage(message)
    return true
  }

  /** The message of a topic, or an empty one if it was cleared. Undefined: it has expired. */
  #current(topic: Topic): Message | undefined {
    const { retained } = this.#parts.cluster.broker
    const tombstone = retained.tombstone(topic.name)
    // A tombstone does not keep the QoS of the empty message. With QoS 0, it would not be queued.
    if (tombstone?.expired === false) return clearingMessage(topic, tombstone.stamp, 1)
    const message = retained.get(topic.name)
    return message !== undefined && message.expiresAtMs > this.#parts.clock.now() ? message : undefined
  }
}

/** Whether no other copy can come. A session with a filter may still get one through the node where it was before. */
function isSettled({ state }: Correction, session: Session): boolean {
  return state === 'pastBarrier' && session.deliveryFilter === undefined
}

/** A repeat is marked as a second copy in any case. A longer wait would only risk its loss in a crash. */
function needsNoWait(correction: Correction, session: Session): boolean {
  const isRepeat = correction.sessions.get(session)?.isRepeat === true
  return isRepeat ? correction.state === 'pastBarrier' : isSettled(correction, session)
}

/** Corrections wait for a slow client, because they have no publisher to slow down. */
function isBusy({ connection, outbox }: Session): boolean {
  if (connection === undefined) return false
  return connection.state !== 'connected' || connection.sender.congested || outbox?.halfEmpty === false
}

/** A deletion may have had QoS 2. */
function allowsSecondCopy({ connection }: Session, message: Message, { qos }: Delivery<LocalSubscriber>): boolean {
  if (connection?.bridge === true || connection?.producer !== undefined) return false
  return qos < 2 || (message.qos < 2 && message.payloadLength > 0)
}
