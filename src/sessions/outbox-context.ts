import type { Message, Slab } from '../base/message/message.ts'
import type { QoS, Topic } from '../base/message/topic.ts'
import type { QueueEntryPages } from '../store/queue-entry-pages.ts'
import type { Store } from '../store/port.ts'
import type { Ledger, LosingSubscriber } from './ledger.ts'
import type { Rights } from './rights.ts'

// What an `Outbox` needs from its connection, its session and the broker.

/** The sender of a connection. */
export interface OutboxSender {
  /** False when the message is larger than the client's maximum packet size. */
  send(
    message: Message,
    qos: QoS,
    retain: boolean,
    dup: boolean,
    packetId: number,
    subscriptionIds: readonly number[] | undefined,
    shared?: string,
  ): boolean
  pubrel(packetId: number): void
  readonly congested: boolean
}

/** Options of one copy of a message; `Delivery` of the router has them. */
export interface DeliveryOptions {
  readonly subscriptionIds: readonly number[] | undefined
  /** The names of several shared subscriptions. The store keeps them in place of the name of the delivery's group. */
  readonly shared?: string | undefined
}

/**
 * Gives a message of an ended session to another member of its shared subscription. False: there is none.
 * @param filter the name of the shared subscription, if the store has it
 */
export type MoveMessage = (
  message: Message,
  options: DeliveryOptions | undefined,
  filter: string | undefined,
) => boolean

/** What happens to a message for a full queue. `reject`: the publish is refused, and no subscriber gets the message. */
export type Overflow = 'drop-oldest' | 'drop-newest' | 'reject'

export interface OutboxLimits {
  readonly queueMessages: number
  readonly queueBytes: number
  readonly overflow: Overflow
  /** A persistent session also queues deliveries with QoS 0. */
  readonly queueQos0Messages?: boolean
}

/** Services that all outboxes share. */
export interface OutboxContext {
  readonly limits: OutboxLimits
  readonly ledger: Ledger
  readonly slab: Slab
  readonly store: Store
  readonly entryPages: QueueEntryPages
  /** Lost messages that are only on disk are read, because they become dead letters. */
  readsLost: boolean
  /** The bytes of all queues, with those of internal sessions. */
  readonly queued: { bytes: number }
}

/** The session that an outbox belongs to. */
export interface OutboxOwner extends LosingSubscriber {
  /** The session's number in the store; 0 when it is not stored. */
  readonly number: number
  readonly rights?: Rights | undefined
  readonly online?: boolean
  /** Undefined: the owner is not a client's session. */
  readonly persistent?: boolean
  /** Whether a large message may be read from the store. If not, the owner pumps again later. */
  admitsLarge?(): boolean
  sentLarge?(message: Message): void
  /** Whether the next message must wait for an older command. If so, the owner pumps again later. */
  waitsForCommand?(message: Message): boolean
  /** Whether the subscriptions that match a topic all have QoS 0. */
  subscribesWithQos0?(topic: Topic): boolean
  /** Whether the subscription of the next message waits to be authorized again. If so, the owner pumps again later. */
  isSuspended?(topic: Topic): boolean
  isUnderReview?(topic: Topic): boolean
}
