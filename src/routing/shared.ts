import type { Message } from '../base/message/message.ts'
import type { Topic, TopicFilter } from '../base/message/topic.ts'
import { MergedDelivery, type Delivery, type Grant, type Subscriber, packGrant } from './delivery.ts'
import { availableRank, keyOf, memberIdOf, noRank, scoreOf, type SharedStrategy } from './shared-strategy.ts'

/** Number of members that `pick` compares. */
const candidateCount = 8
/** Most messages in a row for a busy member. */
const runLength = 16

/**
 * The members of one shared subscription `$share/group/filter`. Each message goes to one of them [MQTT-4.8.2-4].
 *
 *   members  m0 m1 m2 m3 m4 m5 m6 m7 m8 m9
 *                  └── compared: 8 ──┘          if m4 is picked, the next search begins at m5
 *
 * That is the strategy `balanced`. The hash strategies compare the scores of all members instead: see `scoreOf`.
 */
export class SharedGroup<S extends Subscriber> {
  readonly #members: Delivery<S>[] = []
  /** The `memberIdOf` of each member. */
  readonly #ids: number[] = []
  readonly #indexes = new Map<S, number>()
  /** As a client writes it: `$share/group/filter`. */
  readonly name: string
  strategy: SharedStrategy = 'balanced'
  #nextIndex = 0
  /** How many more messages the member before `#nextIndex` may get without a comparison. */
  #leftInRun = 0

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
    if (index !== undefined) return true
    this.#indexes.set(subscriber, this.#members.length - 1)
    this.#ids.push(memberIdOf(subscriber.clientId ?? ''))
    return false
  }

  /** True when it was a member. The last member takes its index. */
  leave(subscriber: S): boolean {
    const index = this.#indexes.get(subscriber)
    if (index === undefined) return false
    const last = this.#members.pop()!
    const lastId = this.#ids.pop()!
    if (last.subscriber !== subscriber) {
      this.#members[index] = last
      this.#ids[index] = lastId
      this.#indexes.set(last.subscriber, index)
    }
    this.#indexes.delete(subscriber)
    this.#leftInRun = 0
    return true
  }

  /** Picks the member for a message by the group's strategy. @param isPersistent as `Message.persistent` */
  pickFor(message: Message, isPersistent: boolean, except?: S): Delivery<S> | undefined {
    const member =
      this.strategy === 'balanced' ? this.pick(message.topic, except) : this.#ownerOf(message, isPersistent, except)
    if (member?.qos !== 0 || !message.origin.isBacklog) return member
    // A member with QoS 0 would take a whole backlog at once, and lose it when it fails. It is only better than no member.
    const acknowledging =
      this.strategy === 'balanced'
        ? this.#members[this.#bestIndex(message.topic, except, 1)]
        : this.#ownerOf(message, isPersistent, except, 1)
    return acknowledging ?? member
  }

  /** The member that `pickFor` would return. */
  peekFor(message: Message, isPersistent: boolean): Delivery<S> | undefined {
    return this.strategy === 'balanced' ? this.peek(message.topic) : this.#ownerOf(message, isPersistent, undefined)
  }

  /**
   * With a hash strategy, the node with the highest rank gets the message. The score is the highest of all members, even of one
   * without permission, because the other nodes do not know the permissions and must select the same node.
   */
  rankFor(message: Message, isPersistent: boolean, except?: S): number {
    const owner = this.#ownerOf(message, isPersistent, except)
    if (owner === undefined) return noRank
    const key = keyOf(this.strategy, message)
    let top = 0
    for (let i = 0; i < this.#ids.length; i++)
      if (this.#members[i]!.subscriber !== except) top = Math.max(top, scoreOf(key, this.#ids[i]!))
    return isAvailable(owner, message, isPersistent) ? top + availableRank : top
  }

  #ownerOf(message: Message, isPersistent: boolean, except: S | undefined, leastQos = 0): Delivery<S> | undefined {
    const key = keyOf(this.strategy, message)
    let owner: Delivery<S> | undefined
    let top = noRank
    for (let i = 0; i < this.#ids.length; i++) {
      const score = scoreOf(key, this.#ids[i]!)
      if (score + availableRank <= top) continue
      const member = this.#members[i]!
      const rank = isAvailable(member, message, isPersistent) ? score + availableRank : score
      if (rank <= top || member.subscriber === except || member.qos < leastQos) continue
      if (!member.subscriber.mayReceive(message.topic)) continue
      owner = member
      top = rank
    }
    return owner
  }

  /** The member that `pick` would return. */
  peek(topic: Topic): Delivery<S> | undefined {
    const index = this.#continuesRun(topic, undefined) ? this.#nextIndex - 1 : this.#bestIndex(topic, undefined)
    return index < 0 ? undefined : this.#members[index]
  }

  /**
   * Picks the member for the next message. `except` and members without permission are skipped. Undefined when no member is left.
   * If even the best member is busy, it gets a run of messages: a few more make no difference to it, and comparing the members
   * and changing the socket for each message is slow.
   */
  pick(topic: Topic, except?: S): Delivery<S> | undefined {
    if (this.#continuesRun(topic, except)) this.#leftInRun--
    else {
      const best = this.#bestIndex(topic, except)
      if (best < 0) return undefined
      this.#nextIndex = best + 1
      this.#leftInRun = this.#members[best]?.subscriber.isBusy === true ? runLength - 1 : 0
    }
    return this.#members[this.#nextIndex - 1]
  }

  #continuesRun(topic: Topic, except: S | undefined): boolean {
    if (this.#leftInRun === 0) return false
    const subscriber = this.#members[this.#nextIndex - 1]?.subscriber
    return subscriber !== except && subscriber?.isBusy === true && subscriber.mayReceive(topic)
  }

  /**
   * Among the next eight members, the online one with the most free slots. Otherwise the next online member, or the offline
   * member whose queue has the most free slots. Members with equal free slots take turns. -1: there is none.
   */
  #bestIndex(topic: Topic, except: S | undefined, leastQos = 0): number {
    const members = this.#members
    const count = members.length
    let best = -1
    let bestFreeSlots = 0
    let bestOnline = false
    for (let seen = 0, at = this.#nextIndex; seen < count; seen++, at++) {
      if (at >= count) at = 0
      if (bestOnline && seen >= candidateCount) break
      const { subscriber, qos } = members[at]!
      const { online, freeSlots } = subscriber
      if (subscriber === except || qos < leastQos || (bestOnline && !online)) continue
      if (best >= 0 && online === bestOnline && freeSlots <= bestFreeSlots) continue
      if (!subscriber.mayReceive(topic)) continue
      best = at
      bestFreeSlots = freeSlots
      bestOnline = online
    }
    return best
  }
}

/** False: the member is offline and would drop the message. A slow member is available, because it applies backpressure. */
export function isAvailable(
  { subscriber, qos }: Delivery<Subscriber>,
  message: Message,
  isPersistent: boolean,
): boolean {
  if (subscriber.online) return true
  const copyQos = Math.min(qos, message.qos)
  return copyQos > 0 && subscriber.isQueueFull?.(copyQos, isPersistent) !== true
}
