import type { Connection } from '../mqtt/connection.ts'
import type { Message } from '../base/message/message.ts'
import type { WillPacket } from '../mqtt/packets.ts'
import type { TopicFilter } from '../base/message/topic.ts'
import type { Delivery } from '../routing/delivery.ts'
import type { PackedSubscriptions } from '../store/records/subscriptions.ts'
import type { Backpressure } from './backpressure.ts'
import { type DeliveryOptions, type OutboxContext, type OutboxLimits } from './outbox-context.ts'
import type { FeedTotals } from './held-traffic.ts'
import type { QueueQuotas, QueueTotals } from './queue-limits.ts'
import type { Rights } from './rights.ts'
import type { LocalSubscriber } from './local-subscriber.ts'
import type { QueueScheduler } from './queue-scheduler.ts'
import type { SessionCharges } from './session-charges.ts'
import type { SessionListeners } from './session-listeners.ts'
import type { Session } from './session.ts'
import type { StoredConditions } from './stored-conditions.ts'
import type { StoredFeeds } from './stored-feeds.ts'
import type { Tenant } from './tenant.ts'
import type { TimingWheel } from './wheel.ts'
import type { MessageMemory } from './message-memory.ts'

export interface SessionLimits extends OutboxLimits, QueueTotals {
  readonly inflightMessages: number
  /** The window of a fast client may grow beyond `inflightMessages`. */
  readonly growsWindow?: boolean
  readonly unsentBytes: number
  readonly sessionBytes: number
  readonly abandonedSeconds: number
  readonly deadLetterBytes: number
  readonly sharePercent: number
}

/** What the sessions need from the broker. */
export interface SessionEffects {
  /** Whether the broker has been running for more than `durationMs` of the last `pastMs`. */
  hasRunFor(durationMs: number, pastMs: number): boolean
  /** A client with the same client id has connected to another node. */
  takenOver(connection: Connection<Session>, node: string): void
  publishWill(session: Session, will: WillPacket): void
  /** True: a stand-in cannot judge the will, which stays until its node or its client returns. Default: false. */
  keepsWill?(session: Session): boolean
  /** True: the client of a closed connection may be online on another node, so its will waits for `canRouteWills`. Default: false. */
  defersWill?(session: Session): boolean
  /** False while it is not known yet which nodes have subscribers for the will, or whether its client is connected to one. */
  canRouteWills(session: Session): boolean
  /** Removes the subscriptions of a session that has ended. */
  sessionEnded(session: Session): void
  /** Gives a message of an ended session to another member of its shared group. False when there is none. */
  redeliver(message: Message, options: DeliveryOptions | undefined, filter: string | undefined, from: Session): boolean
  /** `deliverUnfiltered` for a retained message of a new subscription. */
  deliverRetained(session: Session, message: Message, delivery: Delivery<LocalSubscriber>): boolean
  /** The session has become persistent, or is no longer persistent. */
  persistenceChanged(session: Session): void
  /** The session's rights under the current rules. `before`: its rights under the previous ones. */
  computeRights(session: Session, before: Rights | undefined): Rights | undefined
  /** Counts a new session for its tenant. Undefined when it belongs to none. */
  joinTenant(key: string): Tenant | undefined
  /** Counts one session less. */
  leaveTenant(tenant: Tenant): void
}

/** Services that all sessions of a broker share. */
export interface SessionContext extends OutboxContext {
  readonly limits: SessionLimits
  readonly wheel: TimingWheel
  readonly backpressure: Backpressure
  readonly messageMemory: MessageMemory
  readonly effects: SessionEffects
  readonly conditions: StoredConditions
  readonly feeds: StoredFeeds
  readonly feedTotals: FeedTotals
  readonly charges: SessionCharges
  readonly queueQuotas: QueueQuotas
  readonly scheduler: QueueScheduler
  readonly listeners: SessionListeners
  now(): number
  /** The time in seconds, as of the last tick. */
  readonly seconds: number
  /** Changes with each reload of the rules; above 0. */
  readonly rulesVersion: number
  /** The session has other subscriptions, or a new outbox. */
  changed(session: Session): void
  /** Calls `sleep` of the session in one of the next ticks. */
  sleepSoon(session: Session): void
  /** The session's will or its end may be due. */
  timerDue(session: Session, nowMs: number): void
}

/** Read-only view: `Session.subscribe` and `unsubscribe` change the subscriptions. */
export type SessionSubscriptions = Pick<
  PackedSubscriptions,
  'size' | 'get' | 'has' | 'keys' | 'forEach' | typeof Symbol.iterator
>

/** The retained messages of the broker; see `RetainedStore.matching`. */
export interface RetainedSource {
  readonly lastSerial: number
  serialOf(topicName: string): number | undefined
  get(topicName: string): Message | undefined
  matching(
    filter: TopicFilter,
    nowMs: number,
    stride: number,
    after?: string,
    lastSerial?: number,
  ): Iterator<Message | undefined, void>
}
