import type { BrokerSide } from '../../cluster-port/cluster-port.ts'
import type { Clock } from '../../host.ts'
import { Message } from '../../message/message.ts'
import { isNewer, type Stamp } from '../../message/stamp.ts'
import type { Topic } from '../../message/topic.ts'
import type { Delivery } from '../../routing/delivery.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import { Session } from '../../sessions/session.ts'
import type { Store } from '../../store/port.ts'
import { publisherOf } from '../../store/records/records.ts'
import type { Forwarding } from '../forwarding/forwarding.ts'
import type { NodeId } from '../transport/peers.ts'
import { RetainedInterests } from './interests.ts'

export interface CorrectionParts {
  readonly clock: Clock
  readonly store: Store
  readonly broker: () => BrokerSide
  readonly forwarding: Pick<Forwarding, 'fence'>
  /** False for this node. */
  readonly isMember: (node: NodeId) => boolean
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
  /** Of the retained message or the tombstone. */
  readonly stamp: Stamp
  readonly sinceMs: number
  readonly sessions: Map<Session, OwedCopy>
  /** `fenced`: the node of the change has sent all that it had queued for this one. */
  state: 'unfenced' | 'fencing' | 'fenced'
}

/** How long a correction waits for a forwarded copy that may wait on an unreachable node. A node that has just started needs its links. */
const patienceMs = 5000
const repeat: OwedCopy = { isRepeat: true, isInitial: false }
const noBytes = new Uint8Array(0)

/**
 * Sends the retained message of a topic to the subscribers whose last message on it is another one. That has two causes:
 *
 *   the change was only replicated, because its node did not know the subscription, or could not reach this node
 *   an older change was forwarded after it, because two nodes have written the topic
 *
 * Replication may overtake the forwarded copy of the same change, so a correction waits for a fence:
 *
 *   correction ─▶ fence to the node of the change ─┬─ the change or a later one is forwarded ─▶ nothing is sent
 *                                                  └─ the fence is answered ──────────────────▶ the sessions get the message
 *
 * A copy that may be a second one is never sent with QoS 2 or to a bridge. Queues, streams, outputs and shared subscriptions get no
 * corrections.
 */
export class RetainedCorrections {
  readonly interests: RetainedInterests
  readonly #parts: CorrectionParts
  /** By topic name. */
  readonly #corrections = new Map<string, Correction>()
  /** Those that have changed in this turn. */
  readonly #changed = new Set<Correction>()

  constructor(parts: CorrectionParts) {
    this.#parts = parts
    this.interests = new RetainedInterests(parts.clock)
  }

  /** All subscribers get the last change of this topic as it is published. */
  cancel(name: string): void {
    if (this.#corrections.size > 0) this.#corrections.delete(name)
  }

  /**
   * The retained message has changed, and no subscriber here was sent the change.
   * @param isVisible false: it has cleared a topic that had no message
   */
  missed(topic: Topic, stamp: Stamp, isVisible: boolean): void {
    const { name } = topic
    if (!isVisible && !this.#corrections.has(name)) return
    this.cancel(name)
    for (const { subscriber } of this.#parts.broker().tree.match(topic).deliveries) {
      if (!this.#isClient(subscriber)) continue
      const ahead = this.interests.takeAhead(subscriber, name)
      if (ahead !== undefined && !isNewer(stamp, ahead)) {
        if (isNewer(ahead, stamp)) this.interests.receivedAhead(subscriber, name, ahead)
        continue
      }
      const need = this.interests.needOf(subscriber, name, stamp)
      if (need === 'none') continue
      const owed = { isRepeat: need === 'unsure', isInitial: subscriber.awaitsRetained(name) }
      this.#correctionOf(topic, stamp).sessions.set(subscriber, owed)
    }
  }

  /** All subscribers get a message of another node that has not become the retained one. */
  forwarded({ topic, stamp }: Message): void {
    const current = this.#parts.broker().retained.stampOf(topic.name)
    if (stamp === undefined || current === undefined || !isNewer(current, stamp)) return this.cancel(topic.name)
    for (const { subscriber } of this.#parts.broker().tree.match(topic).deliveries)
      if (this.#isClient(subscriber)) this.#repeatFor(subscriber, topic, current)
  }

  /** The last change of this topic only gives a new stamp to an earlier message. */
  restamped(name: string): void {
    const sessions = this.#corrections.get(name)?.sessions
    if (sessions === undefined) return
    for (const [session, { isInitial }] of sessions) if (!isInitial) sessions.set(session, repeat)
  }

  /** One session gets a message from its queue on another node. */
  merged(session: Session, { topic, stamp }: Message): void {
    if (stamp === undefined || !this.#isClient(session)) return
    const current = this.#parts.broker().retained.stampOf(topic.name)
    if (current !== undefined && isNewer(current, stamp)) return this.#repeatFor(session, topic, current)
    this.#corrections.get(topic.name)?.sessions.delete(session)
    if (isNewer(stamp, current)) this.interests.receivedAhead(session, topic.name, stamp)
  }

  /** The session moves to another node, so its corrections cannot wait any longer. */
  leaves(session: Session): void {
    // While the fence is under way, the forwarded copy is on its way to the other node.
    for (const correction of this.#corrections.values())
      if (correction.state !== 'fencing' && correction.sessions.has(session)) this.#send(correction, session)
  }

  /** Repeats fences that have failed, and continues with sessions that were busy. */
  tick(): void {
    if (this.#corrections.size > 0) this.#advance([...this.#corrections.values()])
  }

  #isClient(subscriber: LocalSubscriber): subscriber is Session {
    return subscriber instanceof Session && this.#parts.broker().sessions.get(subscriber.clientId) === subscriber
  }

  #repeatFor(session: Session, topic: Topic, current: Stamp): void {
    if (!this.interests.wants(session, topic.name)) return
    const { sessions } = this.#correctionOf(topic, current)
    if (!sessions.has(session)) sessions.set(session, repeat)
  }

  /** Nothing is sent before the end of the turn, because the record of a message may be open. */
  #correctionOf(topic: Topic, stamp: Stamp): Correction {
    const { clock } = this.#parts
    let correction = this.#corrections.get(topic.name)
    if (correction === undefined) {
      correction = { topic, stamp, sinceMs: clock.now(), sessions: new Map(), state: 'unfenced' }
      this.#corrections.set(topic.name, correction)
    }
    if (this.#changed.size === 0) clock.endOfTurn(() => this.#advanceChanged())
    this.#changed.add(correction)
    return correction
  }

  #advanceChanged(): void {
    const changed = [...this.#changed]
    this.#changed.clear()
    this.#advance(changed)
  }

  #advance(corrections: readonly Correction[]): void {
    const unfenced = new Map<NodeId, Correction[]>()
    for (const correction of corrections) {
      if (this.#corrections.get(correction.topic.name) !== correction) continue
      if (correction.state !== 'fencing') this.#send(correction)
      if (correction.state !== 'unfenced') continue
      const { node } = correction.stamp
      const ofNode = unfenced.get(node) ?? []
      ofNode.push(correction)
      unfenced.set(node, ofNode)
    }
    for (const [node, ofNode] of unfenced) this.#fence(node, ofNode)
  }

  #fence(node: NodeId, corrections: readonly Correction[]): void {
    const ended = (isFenced: boolean): void => {
      for (const correction of corrections) correction.state = isFenced ? 'fenced' : 'unfenced'
      if (isFenced) this.#advance(corrections)
    }
    if (!this.#parts.isMember(node)) return ended(true)
    for (const correction of corrections) correction.state = 'fencing'
    this.#parts.forwarding.fence(node, 'sent', ended)
  }

  /** Serves the sessions that need not wait. @param leaving only this session, which cannot wait */
  #send(correction: Correction, leaving?: Session): void {
    const { topic, sessions, sinceMs } = correction
    const isOverdue = this.#parts.clock.now() - sinceMs >= patienceMs
    const isDue = (session: Session): boolean => !isBusy(session) && (isOverdue || isSettled(correction, session))
    const due = new Set<LocalSubscriber>(leaving ? [leaving] : [...sessions.keys()].filter(isDue))
    const message = due.size > 0 ? this.#current(topic) : undefined
    if (message !== undefined)
      for (const delivery of this.#parts.broker().tree.match(topic).deliveries)
        if (due.has(delivery.subscriber) && !this.#serve(correction, message, delivery)) due.delete(delivery.subscriber)
    for (const session of due) sessions.delete(session as Session)
    if (sessions.size === 0) this.#corrections.delete(topic.name)
  }

  /** False: the session must wait until it is certain that no other copy comes. */
  #serve(correction: Correction, message: Message, all: Delivery<LocalSubscriber>): boolean {
    const { store } = this.#parts
    const session = all.subscriber as Session
    const { isRepeat, isInitial } = correction.sessions.get(session) ?? repeat
    // No Local compares client ids [MQTT-3.8.3-3].
    const delivery = publisherOf(message) === session.clientId ? all.own : all
    if (delivery === undefined) return true
    const mayBeSecond = isRepeat || !isSettled(correction, session)
    if (mayBeSecond && !allowsSecondCopy(session, message, delivery)) return isRepeat
    // The flag tells a second copy with QoS 1 from a new message. Otherwise it is set as for a forwarded message [MQTT-3.3.1-12],
    // because Home Assistant ignores all but the first message of a topic that has it.
    const isMarked = mayBeSecond && message.qos > 0 && delivery.qos > 0
    const retain = delivery.retainAsPublished || isMarked || (isInitial && message.payloadLength > 0)
    message.persistent = store.hasDisk && !store.full
    this.#parts.broker().sessions.ledger.topics.of(correction.topic).copies++
    if (session.deliverUnfiltered(message, delivery, retain)) store.endMessage(message)
    return true
  }

  /** The message of a topic, or an empty one if it was cleared. Undefined: it has expired. */
  #current(topic: Topic): Message | undefined {
    const { retained } = this.#parts.broker()
    // A tombstone does not keep the QoS of the empty message. With QoS 0, it would not be queued.
    if (retained.tombstone(topic.name)?.expired === false) return new Message(topic, 1, true, noBytes)
    const message = retained.get(topic.name)
    return message !== undefined && message.expiresAtMs > this.#parts.clock.now() ? message : undefined
  }
}

/** Whether no other copy can come. A session with a filter may still get one through the node where it was before. */
function isSettled({ state }: Correction, session: Session): boolean {
  return state === 'fenced' && session.deliveryFilter === undefined
}

/** A copy with QoS 0 would overtake the queue or be dropped, and many with QoS 1 would fill the queue. */
function isBusy({ connection, outbox }: Session): boolean {
  if (connection === undefined) return false
  return connection.state !== 'connected' || connection.sender.congested || (outbox?.waiting ?? 0) > 0
}

/** A deletion may have had QoS 2. */
function allowsSecondCopy({ connection }: Session, message: Message, { qos }: Delivery<LocalSubscriber>): boolean {
  if (connection?.bridge === true || connection?.producer !== undefined) return false
  return qos < 2 || (message.qos < 2 && message.payloadLength > 0)
}
