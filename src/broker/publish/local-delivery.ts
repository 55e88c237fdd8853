import type { BrokerServices } from '../../clients/broker-services.ts'
import type { ForwardedMessage } from '../../coordination/port/cluster-port.ts'
import { awaitsQos0 } from '../../destinations/address.ts'
import type { MessageStream } from '../../destinations/stream/stream.ts'
import type { Message } from '../../base/message/message.ts'
import type { Delivery, Match } from '../../routing/delivery.ts'
import { InternalSubscriber, type LocalSubscriber } from '../../sessions/local-subscriber.ts'
import { type Durability, type Lsn, recordDurability } from '../../store/port.ts'
import type { BridgeMesh } from './deduplication/bridge-mesh.ts'

export interface DeliveryParts extends Pick<BrokerServices, 'store' | 'ledger' | 'activity'> {
  readonly mesh: Pick<BridgeMesh, 'isForBridge'>
}

/** What has happened to a message: a sum of the following bits. It is a number, so that a message allocates nothing. */
export type Outcome = number
export const Outcome = {
  /** The message has a recipient. */
  matched: 1,
  /** The store's record of the message has begun, and must be completed. */
  recorded: 2,
  /** A queue or stream has recorded a forwarded message. */
  entered: 4,
  /** A shared subscription has no member here that may receive the message. */
  unserved: 8,
  /** It is one of the `FurtherCopies` of a message, which counts as published only once. */
  further: 16,
} as const
// V8 compiles local constants into the code, but reads exported ones each time.
const { matched, recorded, entered, unserved } = Outcome

/** Fewer recipients are not worth a prefetch. */
const prefetchMinimum = 64
const prefetchCount = 16

/** Gives local, forwarded and Kafka messages to their recipients on this node, and counts them in the ledger. */
export class LocalDelivery {
  readonly #parts: DeliveryParts
  /** Keeps V8 from removing the prefetch reads as dead code. */
  #prefetched = 0

  constructor(parts: DeliveryParts) {
    this.#parts = parts
  }

  /** Delivers to subscriptions that are not shared. @param forwarded undefined: the message was published on this node */
  toSubscriptions(
    message: Message,
    deliveries: readonly Delivery<LocalSubscriber>[],
    forwarded: ForwardedMessage | undefined,
    skipsFullQueues: boolean,
  ): Outcome {
    // QoS 0 messages are not queued, so the queues are not read.
    const prefetches = deliveries.length >= prefetchMinimum && message.qos > 0
    const awaited = forwarded?.awaited
    let outcome = 0
    for (let i = 0; i < deliveries.length; i++) {
      if (prefetches && i % prefetchCount === 0) this.#prefetch(deliveries, i + prefetchCount)
      let delivery = deliveries[i]!
      if (delivery.subscriber === message.publisher) {
        // The publisher gets its own message only through subscriptions without No Local [MQTT-3.8.3-3].
        if (delivery.own === undefined) continue
        delivery = delivery.own
      }
      if (awaited === undefined || awaited === awaitsQos0(delivery.subscriber))
        outcome |= this.toRecipient(message, delivery, forwarded, skipsFullQueues)
    }
    return outcome
  }

  /** Delivers to one member of each shared subscription. */
  toGroups(message: Message, groups: Match<LocalSubscriber>['groups'], skipsFullQueues: boolean): Outcome {
    let outcome = 0
    for (let i = 0; i < groups.length; i++) {
      const member = groups[i]!.pickFor(message, message.persistent)
      outcome |=
        member === undefined ? matched | unserved : this.toRecipient(message, member, undefined, skipsFullQueues)
    }
    return outcome
  }

  /** Delivers one copy. The recipient counts it in `Ledger.copies`, unless it filters it out. */
  toRecipient(
    message: Message,
    delivery: Delivery<LocalSubscriber>,
    forwarded: ForwardedMessage | undefined,
    skipsFullQueues: boolean,
  ): Outcome {
    const { subscriber } = delivery
    const { retain } = message
    if (retain && message.origin.isRetainOnly && !this.#parts.mesh.isForBridge(delivery)) return matched
    if (!subscriber.deliver(message, delivery, retain && delivery.retainAsPublished, skipsFullQueues)) return matched
    if (forwarded !== undefined && subscriber instanceof InternalSubscriber) return matched | recorded | entered
    return matched | recorded
  }

  /** Delivers and counts one copy that has a record of its own. @returns the lsn of the record; 0: it needs none */
  inOwnRecord(
    message: Message,
    delivery: Delivery<LocalSubscriber>,
    durability: Durability,
    forwarded?: ForwardedMessage,
    skipsFullQueues = false,
  ): Lsn {
    const { ledger, store } = this.#parts
    const copiesBefore = ledger.copies
    const outcome = this.toRecipient(message, delivery, forwarded, skipsFullQueues)
    this.countCopies(message, copiesBefore)
    if (outcome & entered) forwarded?.enters()
    return outcome & recorded ? store.endMessage(message, recordDurability(message, durability)) : 0
  }

  /** Appends and counts messages that were published to this stream alone. They get consecutive offsets. */
  toStream(messages: readonly Message[], stream: MessageStream): void {
    const { ledger, activity } = this.#parts
    stream.log.appendBatch(messages, stream.arrivals.next())
    for (const message of messages) {
      const copiesBefore = ledger.copies
      ledger.copies++
      ledger.delivered++
      if (activity.active) activity.record(message)
      this.countPublished(message, matched, copiesBefore)
    }
  }

  /** Counts a message that was published on this node, and its copies as `countCopies` does. */
  countPublished(message: Message, outcome: Outcome, copiesBefore: number): void {
    const { ledger } = this.#parts
    const account = ledger.topics.of(message.topic)
    account.published++
    account.copies += ledger.copies - copiesBefore
    if (outcome & matched) ledger.matched++
    else {
      ledger.unmatched++
      account.unmatched++
    }
  }

  /** Adds the copies since `Ledger.copies` was `copiesBefore` to the account of the message's topic. */
  countCopies(message: Message, copiesBefore: number): void {
    const { ledger } = this.#parts
    ledger.topics.of(message.topic).copies += ledger.copies - copiesBefore
  }

  /**
   * Reads the queues of the next recipients, so that the CPU loads them in parallel. For thousands of offline sessions this saves a
   * third of the time.
   */
  #prefetch(deliveries: readonly Delivery<LocalSubscriber>[], from: number): void {
    const end = Math.min(from + prefetchCount, deliveries.length)
    for (let i = from; i < end; i++) this.#prefetched = (this.#prefetched + deliveries[i]!.subscriber.prefetch()) | 0
  }
}
