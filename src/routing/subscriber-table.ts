import { isPlain, type Merger, type Subscriber, plainGrantCount } from './delivery.ts'

/** A subscriber with at least one subscription. */
export class SubscriberSlot<S extends Subscriber, D extends Merger> {
  subscriptions = 0
  /** See `SubscriptionTree.retire`. */
  isRetired = false
  // Used while a match is computed: the last match that included the subscriber, the index of its delivery there,
  // its first grant, and whether further grants were merged into the delivery.
  lastMatch = 0
  deliveryIndex = 0
  firstGrant = 0
  merged = false
  /**
   * Deliveries by packed grant, for grants without a subscription id. All matches share them: most sessions need one or
   * two.
   */
  #plain: (D | undefined)[] | undefined = undefined

  constructor(
    readonly subscriber: S,
    readonly number: number,
  ) {}

  delivery(grant: number, newDelivery: (subscriber: S) => D): D {
    if (!isPlain(grant)) return newDelivery(this.subscriber).add(grant)
    const plain = (this.#plain ??= [])
    while (plain.length <= grant && plain.length < plainGrantCount) plain.push(undefined)
    return (plain[grant] ??= newDelivery(this.subscriber).add(grant))
  }
}

/** Numbers subscribers, so that a subscription refers to one with four bytes. */
export class SubscriberTable<S extends Subscriber, D extends Merger = Merger> {
  readonly #slots: (SubscriberSlot<S, D> | undefined)[] = []
  readonly #numbers = new Map<S, SubscriberSlot<S, D>>()
  readonly #free: number[] = []

  get(number: number): SubscriberSlot<S, D> {
    return this.#slots[number]!
  }

  find(subscriber: S): SubscriberSlot<S, D> | undefined {
    return this.#numbers.get(subscriber)
  }

  /** The subscriber's entry, after counting one subscription more. */
  addSubscription(subscriber: S): SubscriberSlot<S, D> {
    const slot = this.#numbers.get(subscriber) ?? this.#add(subscriber)
    slot.subscriptions++
    return slot
  }

  /** Counts one subscription less. An entry without subscriptions is removed. */
  removeSubscription(slot: SubscriberSlot<S, D>): void {
    if (--slot.subscriptions > 0) return
    this.#numbers.delete(slot.subscriber)
    this.#slots[slot.number] = undefined
    this.#free.push(slot.number)
  }

  #add(subscriber: S): SubscriberSlot<S, D> {
    const slot = new SubscriberSlot<S, D>(subscriber, this.#free.pop() ?? this.#slots.length)
    this.#slots[slot.number] = slot
    this.#numbers.set(subscriber, slot)
    return slot
  }
}
