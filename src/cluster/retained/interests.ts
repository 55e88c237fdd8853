import type { Clock } from '../../base/host.ts'
import type { Stamp } from '../../base/message/stamp.ts'
import { topicMatches } from '../../base/message/topic.ts'
import type { Session } from '../../sessions/session.ts'
import type { NodeId } from '../transport/peers.ts'

/** A session has come from a node that may have retained messages which this one lacks. The session has received those there. */
interface Arrival {
  readonly from: NodeId
  /** The nodes that the previous node could not reach. The session may have missed their changes. */
  readonly unreachable: readonly NodeId[]
  readonly atMs: number
  readonly wallMs: number
  /** Filters that the client has subscribed to again, and for which it has got the older messages of this node. */
  readonly renewed: Set<string>
}

/** What a session needs of a change that this node has missed. `unsure`: it may have received the change on another node. */
export type Need = 'none' | 'unsure' | 'sure'

/**
 * Knows which sessions need the retained messages that this node gets late.
 *
 * Retain handling is not stored with a subscription, so after a restart or a move each one counts as having asked. The changes that
 * it then gets were missed after that, so they are hardly ever older than the subscription.
 */
export class RetainedInterests {
  readonly #clock: Clock
  /** The filters that have not asked for retained messages, each with the wall time of its subscription. */
  readonly #declined = new WeakMap<Session, Map<string, number>>()
  readonly #arrivals = new Map<Session, Arrival>()
  /** Changes that sessions have received through another node, and that this node does not have yet. */
  readonly #ahead = new WeakMap<Session, Map<string, Stamp>>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** The subscription gets the retained messages of this node. */
  asked(session: Session, filter: string): void {
    this.#declined.get(session)?.delete(filter)
    this.#arrivals.get(session)?.renewed.add(filter)
  }

  /** The subscription has retain handling 2, so it only needs the changes from now on. */
  declined(session: Session, filter: string): void {
    this.#declined.getOrInsertComputed(session, () => new Map()).getOrInsert(filter, this.#clock.wall())
  }

  unsubscribed(session: Session, filter: string): void {
    this.#declined.get(session)?.delete(filter)
    this.#arrivals.get(session)?.renewed.delete(filter)
  }

  arrived(session: Session, from: NodeId, unreachable: readonly NodeId[]): void {
    const clock = this.#clock
    this.#arrivals.set(session, { from, unreachable, atMs: clock.now(), wallMs: clock.wall(), renewed: new Set() })
  }

  /**
   * Forgets the arrivals from nodes whose retained messages are all here.
   * @returns the nodes of the other arrivals
   */
  endArrivals(hasAllOf: (node: NodeId, atMs: number) => boolean): Set<NodeId> {
    const awaited = new Set<NodeId>()
    for (const [session, { from, atMs }] of this.#arrivals) {
      if (hasAllOf(from, atMs)) this.#arrivals.delete(session)
      else awaited.add(from)
    }
    return awaited
  }

  receivedAhead(session: Session, topic: string, stamp: Stamp): void {
    this.#ahead.set(session, (this.#ahead.get(session) ?? new Map<string, Stamp>()).set(topic, stamp))
  }

  ahead(session: Session, topic: string): Stamp | undefined {
    return this.#ahead.get(session)?.get(topic)
  }

  /** Removes and returns what `receivedAhead` has noted. */
  takeAhead(session: Session, topic: string): Stamp | undefined {
    const stamps = this.#ahead.get(session)
    const stamp = stamps?.get(topic)
    stamps?.delete(topic)
    return stamp
  }

  /** Whether a subscription has asked for retained messages, or is older than the change. The session must have one that matches. */
  #wants(session: Session, topic: string, stamp: Stamp): boolean {
    const declined = this.#declined.get(session)
    if (declined === undefined || declined.size === 0) return true
    for (const filter of session.subscriptions.keys())
      if (stamp.ms > (declined.get(filter) ?? -Infinity) && topicMatches(filter, topic)) return true
    return false
  }

  needOf(session: Session, topic: string, stamp: Stamp): Need {
    if (!this.#wants(session, topic, stamp)) return 'none'
    const arrival = this.#arrivals.get(session)
    if (arrival === undefined) return 'sure'
    for (const filter of arrival.renewed) if (topicMatches(filter, topic)) return 'sure'
    return stamp.ms > arrival.wallMs || arrival.unreachable.includes(stamp.node) ? 'unsure' : 'none'
  }
}
