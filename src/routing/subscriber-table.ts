import { isPlain, type Merger, type Subscriber } from './delivery.ts'
import { RecordPages } from './record-pages.ts'

/** What a subscriber needs for matches that have several subscriptions. */
export class SubscriberSlot<S extends Subscriber, D extends Merger> {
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

  constructor(readonly subscriber: S) {}

  delivery(grant: number, newDelivery: (subscriber: S) => D): D {
    if (!isPlain(grant)) return newDelivery(this.subscriber).add(grant)
    // An array that grows by assignment gets space for 16 more.
    const plain = (this.#plain ??= new Array<D | undefined>(grant + 1))
    return (plain[grant] ??= newDelivery(this.subscriber).add(grant))
  }
}

// A subscriber:   number of subscriptions · 1 if it is retired · its `OwnFilters`, as bits
const subscriptionsField = 0
const retiredField = 1
const patternsField = 2

/** Numbers the subscribers that have a subscription, from 1, so that a subscription refers to one with four bytes. */
export class SubscriberTable<S extends Subscriber, D extends Merger = Merger> {
  readonly #records = new RecordPages(3)
  /** By number. A subscriber is replaced by its slot when it needs one. */
  readonly #subscribers: (S | SubscriberSlot<S, D> | undefined)[] = [undefined]
  /** The subscribers that have no `subscriberNumber`, or have that of another table. */
  readonly #numbers = new Map<S, number>()

  /** No subscriber has a higher number. */
  get highestNumber(): number {
    return this.#subscribers.length - 1
  }

  get(number: number): S | undefined {
    const known = this.#subscribers[number]
    return known instanceof SubscriberSlot ? known.subscriber : known
  }

  slot(number: number): SubscriberSlot<S, D> {
    const known = this.#subscribers[number]!
    return known instanceof SubscriberSlot ? known : (this.#subscribers[number] = new SubscriberSlot<S, D>(known))
  }

  /** The subscriber's number; 0 when it has no subscription. */
  find(subscriber: S): number {
    const number = subscriber.subscriberNumber ?? 0
    if (this.get(number) === subscriber) return number
    return this.#numbers.size === 0 ? 0 : (this.#numbers.get(subscriber) ?? 0)
  }

  /** The subscriber's number, after counting one subscription more. */
  addSubscription(subscriber: S): number {
    const number = this.find(subscriber) || this.#add(subscriber)
    this.#records.add(number, subscriptionsField, 1)
    return number
  }

  /** Counts one subscription less. A subscriber without subscriptions is removed. */
  removeSubscription(number: number): void {
    if (this.#records.add(number, subscriptionsField, -1) > 0) return
    const subscriber = this.get(number)!
    if (!this.#numbers.delete(subscriber)) subscriber.subscriberNumber = 0
    this.#subscribers[number] = undefined
    this.#records.free(number)
  }

  patternsOf(number: number): number {
    return this.#records.get(number, patternsField)
  }

  setPatterns(number: number, bits: number): void {
    this.#records.set(number, patternsField, bits)
  }

  /** False: all its subscriptions are `OwnFilters`. */
  isInTrie(number: number): boolean {
    let others = this.#records.get(number, subscriptionsField)
    for (let bits = this.patternsOf(number); bits !== 0; bits &= bits - 1) others--
    return others > 0
  }

  /** See `SubscriptionTree.retire`. */
  retire(number: number): void {
    this.#records.set(number, retiredField, 1)
  }

  isRetired(number: number): boolean {
    return this.#records.get(number, retiredField) !== 0
  }

  #add(subscriber: S): number {
    const number = this.#records.allocate()
    this.#subscribers[number] = subscriber
    if (subscriber.subscriberNumber === 0) subscriber.subscriberNumber = number
    else this.#numbers.set(subscriber, number)
    return number
  }
}
