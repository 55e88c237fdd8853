import { Message } from '../../base/message/message.ts'
import { Outcome } from '../consumer.ts'
import type { Session } from '../../sessions/session.ts'
import type { Feed, FeedTarget } from './feed.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'

export type SessionReplayParts = Pick<BrokerServices, 'now' | 'store' | 'sessions' | 'tree' | 'ledger'>

export interface ReplayResult {
  /** Messages that were sent or queued. */
  readonly messages: number
  /** Why the replay has ended early. */
  readonly problem: string | undefined
}

/** A replay ends when it makes no progress for this time. */
const stallMs = 30_000

/** Delivers messages of a stream to the ordinary subscriptions of a session, as fast as its queue takes them. */
export class SessionReplay implements FeedTarget {
  readonly #session: Session
  readonly #parts: SessionReplayParts
  readonly #feed: Feed
  readonly #done: (result: ReplayResult) => void
  #messages = 0
  #refusal: string | undefined = undefined
  #progressMs: number

  constructor(
    session: Session,
    parts: SessionReplayParts,
    feedTo: (target: FeedTarget) => Feed,
    done: (result: ReplayResult) => void,
  ) {
    this.#session = session
    this.#parts = parts
    this.#done = done
    this.#progressMs = parts.now()
    this.#feed = feedTo(this)
    this.#feed.open((refusal) => (this.#refusal = refusal?.message))
  }

  /** Half of the queue stays free for new messages. */
  get ready(): boolean {
    const { outbox, connection } = this.#session
    return outbox?.halfEmpty !== false && connection?.sender.congested !== true && !this.#parts.store.full
  }

  take({ topic, qos, source, payloadStart, payloadEnd, properties, expiresAtMs }: Message): Outcome {
    const { tree, store, ledger, now } = this.#parts
    this.#progressMs = now()
    const delivery = tree.match(topic).deliveries.find(({ subscriber }) => subscriber === this.#session)
    if (delivery === undefined) return Outcome.acknowledged
    const own = properties && Uint8Array.from(properties)
    const copy = new Message(topic, qos, false, source, payloadStart, payloadEnd, own, expiresAtMs).keep()
    copy.persistent = store.hasDisk
    const before = ledger.copies
    if (this.#session.deliverUnfiltered(copy, delivery, false)) store.endMessage(copy)
    ledger.topics.of(topic).copies += ledger.copies - before
    if (this.#session.mayReceive(topic)) this.#messages += ledger.copies - before
    return Outcome.acknowledged
  }

  /** True: it has ended. */
  tick(): boolean {
    const isComplete = this.#refusal === undefined && this.#feed.links.every((link) => link.isComplete)
    const problem = isComplete ? undefined : this.#problem()
    this.#feed.wake()
    if (!isComplete && problem === undefined) return false
    this.#feed.close()
    this.#done({ messages: this.#messages, problem })
    return true
  }

  #problem(): string | undefined {
    const { sessions, now } = this.#parts
    if (this.#refusal !== undefined) return this.#refusal
    if (sessions.get(this.#session.clientId) !== this.#session) return 'the session has ended or moved to another node'
    if (this.#feed.links.some((link) => !link.isComplete && link.attachment === undefined))
      return "the stream's node is unreachable"
    if (!this.ready && !this.#session.online)
      return 'the client is offline, and its queue is half full (limits.queueMessages)'
    return now() - this.#progressMs > stallMs ? 'the client is not accepting messages' : undefined
  }
}
