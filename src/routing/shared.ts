import type { Topic, TopicFilter } from '../message/topic.ts'
import { MergedDelivery, type Delivery, type Grant, type Subscriber, packGrant } from './delivery.ts'

/** Number of members that `pick` compares. */
const candidateCount = 8

/**
 * The members of one shared subscription `$share/group/filter`. Each message goes to one of them [MQTT-4.8.2-4].
 *
 *   members  m0 m1 m2 m3 m4 m5 m6 m7 m8 m9
 *                  └── compared: 8 ──┘          if m4 is picked, the next search begins at m5
 */
export class SharedGroup<S extends Subscriber> {
  readonly #members: Delivery<S>[] = []
  readonly #indexes = new Map<S, number>()
  /** As a client writes it: `$share/group/filter`. */
  readonly name: string
  #nextIndex = 0

  constructor(
    readonly group: string,
    readonly filter: TopicFilter,
  ) {
    this.name = `$share/${group}/${filter}`
  }

  get members(): number {
    return this.#members.length
  }

  /** One for each member. */
  get deliveries(): readonly Delivery<S>[] {
    return this.#members
  }

  has(subscriber: S): boolean {
    return this.#indexes.has(subscriber)
  }

  /** Adds `subscriber`, or changes its options. True when it was a member already. */
  join(subscriber: S, grant: Grant): boolean {
    // No Local on a shared subscription was refused before [MQTT-3.8.3-4].
    const member = new MergedDelivery<S>(subscriber, this).add(packGrant({ ...grant, noLocal: false }))
    const index = this.#indexes.get(subscriber)
    this.#members[index ?? this.#members.length] = member
    if (index === undefined) this.#indexes.set(subscriber, this.#members.length - 1)
    return index !== undefined
  }

  /** True when it was a member. The last member takes its index. */
  leave(subscriber: S): boolean {
    const index = this.#indexes.get(subscriber)
    if (index === undefined) return false
    const last = this.#members.pop()!
    if (last.subscriber !== subscriber) {
      this.#members[index] = last
      this.#indexes.set(last.subscriber, index)
    }
    this.#indexes.delete(subscriber)
    return true
  }

  /** The member that `pick` would return. */
  peek(topic: Topic): Delivery<S> | undefined {
    const start = this.#nextIndex
    const member = this.pick(topic)
    this.#nextIndex = start
    return member
  }

  /**
   * Picks the member for the next message. Among the next eight members, this is the online one with the most free slots.
   * Otherwise it is the next online member, or the offline member whose queue has the most free slots. Members with equal
   * free slots take turns. `except` and members without permission are skipped. Undefined when no member is left.
   */
  pick(topic: Topic, except?: S): Delivery<S> | undefined {
    const members = this.#members
    const count = members.length
    let best = -1
    let bestFreeSlots = 0
    let bestOnline = false
    for (let seen = 0, at = this.#nextIndex; seen < count; seen++, at++) {
      if (at >= count) at = 0
      if (bestOnline && seen >= candidateCount) break
      const { subscriber } = members[at]!
      const { online, freeSlots } = subscriber
      if (subscriber === except || (bestOnline && !online)) continue
      if (best >= 0 && online === bestOnline && freeSlots <= bestFreeSlots) continue
      if (!subscriber.mayReceive(topic)) continue
      best = at
      bestFreeSlots = freeSlots
      bestOnline = online
    }
    if (best < 0) return undefined
    this.#nextIndex = best + 1
    return members[best]
  }
}
