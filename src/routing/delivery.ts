import type { CachedRoute, QoS, Topic } from '../base/message/topic.ts'
import type { SharedGroup } from './shared.ts'

/** What the router needs to know about a session. */
export interface Subscriber {
  readonly online: boolean
  /** How many more messages it can take. */
  readonly freeSlots: number
  /** It has many messages in flight, and none waits. */
  readonly isBusy?: boolean
  /**
   * Saves an entry in a map, for a kind of subscriber of which there can be millions. It begins as 0, and only a
   * `SubscriberTable` changes it.
   */
  subscriberNumber?: number
  /** The session key. The hash strategies of shared subscriptions identify a member by it. */
  readonly clientId?: string
  /** Whether its queue has no room for another message. @param isPersistent as `Message.persistent` */
  isQueueFull?(qos: number, isPersistent: boolean): boolean
  /** Whether it may be sent messages on the topic. */
  mayReceive(topic: Topic): boolean
}

/** The granted options of one subscription. */
export interface Grant {
  readonly qos: QoS
  readonly noLocal: boolean
  readonly retainAsPublished: boolean
  /** 0: none. */
  readonly subscriptionId: number
}

/** What one subscriber gets, merged from all its overlapping subscriptions [MQTT-3.3.4-2]. One copy, unless it has `byId`. */
export interface Delivery<S> {
  readonly subscriber: S
  /** The highest QoS of the subscriptions. */
  readonly qos: QoS
  /** Whether any of the subscriptions has this option. */
  readonly retainAsPublished: boolean
  /** The different ids of the subscriptions [MQTT-3.3.4-3]; undefined when none has one. */
  readonly subscriptionIds: readonly number[] | undefined
  /**
   * With several ids: a copy for each [MQTT-3.3.4-5], as Mosquitto sends, because Node-RED discards a message with more than one.
   * Subscriptions without an id are merged into the first copy.
   */
  readonly byId?: ReadonlyMap<number, Delivery<S>> | undefined
  /**
   * The delivery for messages that the subscriber published itself: without its No Local subscriptions [MQTT-3.8.3-3].
   * Undefined when it has no others; the delivery itself when it has no No Local subscriptions.
   */
  readonly own: Delivery<S> | undefined
  /** Set when the subscriber was picked from this shared group. Another member can take the message instead. */
  readonly group: SharedGroup<S & Subscriber> | undefined
}

/** The recipients of a topic. */
export interface Match<S extends Subscriber, D = Delivery<S>> extends CachedRoute {
  readonly deliveries: readonly D[]
  readonly groups: readonly SharedGroup<S>[]
}

// A packed grant:   subscription id (28 bits, the standard's maximum) · retain as published · no local · QoS (2 bits)
const noLocalBit = 4
const retainBit = 8
const idShift = 4

/** Number of different packed grants without a subscription id. */
export const plainGrantCount = 1 << idShift

export function packGrant(grant: Grant): number {
  const flags = (grant.noLocal ? noLocalBit : 0) | (grant.retainAsPublished ? retainBit : 0)
  return (grant.subscriptionId << idShift) | flags | grant.qos
}

export function unpackGrant(packed: number): Grant {
  return {
    qos: (packed & 3) as QoS,
    noLocal: (packed & noLocalBit) !== 0,
    retainAsPublished: (packed & retainBit) !== 0,
    subscriptionId: packed >>> idShift,
  }
}

export function isPlain(packed: number): boolean {
  return packed >>> idShift === 0
}

/** Merges the subscriptions of one subscriber that match a topic. */
export interface Merger {
  /** @param options of one subscription: a packed grant, or what was given to `SubscriptionTree.subscribePacked` */
  add(options: number): this
}

/** A delivery that is being merged. It does not change once it is in a match. */
export class MergedDelivery<S> implements Delivery<S>, Merger {
  qos: QoS = 0
  retainAsPublished = false
  subscriptionIds: number[] | undefined = undefined
  byId: Map<number, MergedDelivery<S>> | undefined = undefined
  own: MergedDelivery<S> | undefined = this
  #started = false

  constructor(
    readonly subscriber: S,
    readonly group: SharedGroup<S & Subscriber> | undefined = undefined,
  ) {}

  add(packed: number): this {
    if ((packed & noLocalBit) !== 0) {
      // From the first No Local subscription on, the subscriber's own messages need a separate delivery.
      if (this.own === this) this.own = this.#started ? this.#clone() : undefined
    } else if (this.own !== this) this.own = (this.own ?? new MergedDelivery(this.subscriber)).add(packed)
    this.#started = true
    if (this.subscriptionIds !== undefined) this.#addToCopy(packed & ~noLocalBit, this.subscriptionIds)
    else if (!isPlain(packed)) this.subscriptionIds = [packed >>> idShift]
    this.qos = Math.max(this.qos, packed & 3) as QoS
    if ((packed & retainBit) !== 0) this.retainAsPublished = true
    return this
  }

  /** Call it before the options are merged into this delivery. */
  #addToCopy(packed: number, ids: number[]): void {
    const first = ids[0]!
    const id = packed >>> idShift || first
    if (id === first) return void this.byId?.get(first)!.add(packed)
    this.byId ??= new Map([[first, this.#clone()]])
    if (!this.byId.has(id)) ids.push(id)
    this.byId.getOrInsertComputed(id, () => new MergedDelivery(this.subscriber)).add(packed)
  }

  #clone(): MergedDelivery<S> {
    const clone = new MergedDelivery(this.subscriber)
    clone.qos = this.qos
    clone.retainAsPublished = this.retainAsPublished
    clone.subscriptionIds = this.subscriptionIds?.slice()
    clone.byId = this.byId && new Map(this.byId.entries().map(([id, copy]) => [id, copy.#clone()]))
    clone.#started = true
    return clone
  }
}
