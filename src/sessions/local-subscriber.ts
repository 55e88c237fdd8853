import type { Message } from '../base/message/message.ts'
import type { Delivery, Subscriber } from '../routing/delivery.ts'
import type { LosingSubscriber } from './ledger.ts'
import type { Outbox } from './outbox.ts'
import type { Tenant } from './tenant.ts'

/** What messages are routed to on this node: the session of a client, or an `InternalSubscriber`. */
export interface LocalSubscriber extends Subscriber, LosingSubscriber {
  readonly clientId: string
  /** Other nodes store its messages while this node is down. */
  readonly persistent: boolean
  readonly subscriptions: { readonly size: number; keys(): Iterable<string> }
  readonly tenant?: Tenant | undefined
  readonly outbox?: Outbox | undefined
  /**
   * @param skipsFullQueues nobody could be told of a refusal, so a full queue drops the message
   * @returns true when the copy was added to the store's record, which the caller must then complete
   */
  deliver(message: Message, delivery: Delivery<LocalSubscriber>, retain: boolean, skipsFullQueues?: boolean): boolean
  /** Whether its queue is full and the overflow policy is to refuse the publish. @param isPersistent as `Message.persistent` */
  rejectsOverflow(qos: number, isPersistent: boolean): boolean
  /** Reads the memory that `deliver` will need. The result keeps V8 from removing the reads as dead code. */
  prefetch(): number
}

/** A part of the broker that subscribes to topics. It needs no permissions, and is in no shared group. */
export abstract class InternalSubscriber implements LocalSubscriber {
  readonly online = false
  readonly freeSlots = 0
  readonly subscriptions = new Set<string>()

  constructor(
    readonly clientId: string,
    readonly persistent: boolean,
  ) {}

  abstract deliver(
    message: Message,
    delivery: Delivery<LocalSubscriber>,
    retain: boolean,
    skipsFullQueues?: boolean,
  ): boolean

  mayReceive(): boolean {
    return true
  }

  rejectsOverflow(): boolean {
    return false
  }

  prefetch(): number {
    return 0
  }
}
