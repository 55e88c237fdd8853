import type { Message } from '../base/message/message.ts'
import { assert, reasonName } from '../base/message/reason.ts'
import { type LossCounts, lossCounts, type MessageLoss, totalOf } from './losses.ts'
import { TopicAccounts } from './topic-accounts.ts'

export { losses, type MessageLoss } from './losses.ts'

/**
 * What a `LossListener` is called for: losses, refused publishes, and messages that were not retained.
 * `withdrawn`: a delayed message was acknowledged, and is refused when it is due.
 */
export type MessageProblem =
  | MessageLoss
  | 'not-authorized'
  | 'retained-full'
  | 'quota-exceeded'
  | 'over-rate'
  | 'invalid-topic'
  | 'transaction-failed'
  | 'withdrawn'

/**
 * Called for each problem, for logs, metrics and events. `message` is undefined when it is no longer in memory.
 * @param isKept it has become a dead letter
 */
export type LossListener = (
  problem: MessageProblem,
  clientId: string,
  message: Message | undefined,
  isKept?: boolean,
) => void

/** The recipient of a lost message: a session, a shared subscription without a member, or a node. */
export interface LosingSubscriber {
  readonly clientId: string
  readonly persistent?: boolean
  losses?: LossCounts | undefined
  /** Its copies that have become dead letters, if it counts them. */
  deadLetters?: number
}

/** A client without a persistent session has asked that its messages end with its connection. */
export function endsCleanSession(loss: string, { persistent }: LosingSubscriber): boolean {
  return loss === 'session-ended' && persistent === false
}

/**
 * Counts every message from its acceptance to its end. These sums always hold:
 *
 *   published = unmatched + matched + refused
 *   copies    = delivered + pending (queued or in flight) + Σ dead letters + Σ lost
 *
 * A dead letter that expires, or that a newer one replaces, is one more copy, which is lost.
 */
export class Ledger {
  /** Published messages without a subscriber. */
  unmatched = 0
  /** The part of `unmatched` that the broker has published to its `$SYS` topics. */
  unmatchedSys = 0
  /** Published messages with at least one subscriber. */
  matched = 0
  /** Published messages that were refused. */
  refused = 0
  /** Refused delayed messages that have become dead letters. */
  withdrawnLetters = 0
  /** Denied messages of MQTT 3 clients that have become dead letters. */
  deniedLetters = 0
  /** Refused messages that exceeded their publisher's rate. */
  overRate = 0
  /** How often a publisher was paused because it exceeded its rate. */
  slowed = 0
  /** Published messages that were not retained because a limit of retained messages was reached. */
  notRetained = 0
  /** Abandoned sessions that were removed to make room. Their messages count as `session-ended`. */
  abandonedSessions = 0
  /** Copies for subscribers, including retained messages. */
  copies = 0
  /** Copies for other nodes, and for destinations that no node has. They are not in `copies`. */
  copiesElsewhere = 0
  /** Copies that were sent (QoS 0) or acknowledged (QoS 1 and 2). */
  delivered = 0
  readonly lost: LossCounts = lossCounts()
  /** Copies that have become dead letters. They are not lost. */
  readonly deadLetters: LossCounts = lossCounts()
  /** The same sums by topic. A topic caches its account, so the ledgers of one node must share them. */
  topics = new TopicAccounts()
  /** Refused requests and connections closed with an error, by the name of the reason code. */
  readonly refusals = new Map<string, number>()
  listener: LossListener | undefined = undefined
  /** Makes a dead letter of a copy for a session, if the configuration asks for that. */
  keepLetter: ((loss: MessageLoss, key: string, message: Message | undefined) => boolean) | undefined = undefined
  /** Whether this node's ACL rules may be out of date, so that a denial may be a mistake. */
  doubtsRules = (): boolean => false
  /** For alarms: called for each lost copy. */
  onLoss:
    | ((loss: MessageLoss, subscriber: LosingSubscriber, message: Message | undefined, share?: string) => void)
    | undefined = undefined

  /**
   * Counts a copy that does not reach its subscriber.
   * @param share names the share that is used up, if a destination is full although it is below its own limits
   */
  lose(loss: MessageLoss, subscriber: LosingSubscriber, message: Message | undefined, share?: string): void {
    if (!endsCleanSession(loss, subscriber) && this.keepLetter?.(loss, subscriber.clientId, message) === true)
      return this.countLetter(loss, subscriber, message!)
    this.onLoss?.(loss, subscriber, message, share)
    this.#countLoss(loss, subscriber, message)
  }

  /** Counts a new copy that the ACL rules deny. That is their purpose, so it is no dead letter and no alarm, unless they are in doubt. */
  withhold(subscriber: LosingSubscriber, message: Message): void {
    if (this.doubtsRules()) this.lose('not-allowed', subscriber, message)
    else this.#countLoss('not-allowed', subscriber, message)
  }

  #countLoss(loss: MessageLoss, subscriber: LosingSubscriber, message: Message | undefined): void {
    this.lost[loss]++
    ;(subscriber.losses ??= lossCounts())[loss]++
    if (message !== undefined) this.topics.of(message.topic).lost[loss]++
    this.listener?.(loss, subscriber.clientId, message)
  }

  /** Like `lose`, for a copy that is not in `copies` yet. */
  loseUncounted(loss: MessageLoss, subscriber: LosingSubscriber, message?: Message): void {
    this.copies++
    if (message !== undefined) this.topics.of(message.topic).copies++
    this.lose(loss, subscriber, message)
  }

  /** Counts a copy that has become a dead letter. */
  countLetter(loss: MessageLoss, subscriber: LosingSubscriber, message: Message): void {
    this.deadLetters[loss]++
    if (subscriber.deadLetters !== undefined) subscriber.deadLetters++
    this.topics.of(message.topic).deadLetters++
    this.listener?.(loss, subscriber.clientId, message, true)
  }

  /** Counts a publish that is refused before any copy is made. @param isKept a withdrawn message has become a dead letter */
  refuse(reason: number, clientId: string, message: Message, problem: MessageProblem, isKept = false): void {
    this.refused++
    const account = this.topics.of(message.topic)
    account.published++
    account.refused++
    this.refusal(reason)
    if (isKept) this.withdrawnLetters++
    this.listener?.(problem, clientId, message, isKept)
  }

  /** Counts a refused connection, subscription or publish, or a connection closed with an error. */
  refusal(reason: number): void {
    const name = reasonName(reason)
    this.refusals.set(name, (this.refusals.get(name) ?? 0) + 1)
  }

  /**
   * Throws unless the sums hold, here and in the accounts of the topics. For tests and simulations.
   * @param pending copies that are queued or in flight
   */
  checkInvariants(pending: number): void {
    assert(this.pending === pending, 'the ledger does not account for each copy')
    let { published, unmatched, refused } = this
    for (const account of this.topics) {
      published -= account.published
      unmatched -= account.unmatched
      refused -= account.refused
    }
    assert(published === 0 && unmatched === 0 && refused === 0, 'the ledger differs from the accounts of its topics')
  }

  /** Messages from clients, wills and the broker itself. */
  get published(): number {
    return this.unmatched + this.matched + this.refused
  }

  /** Copies that are queued or in flight. */
  get pending(): number {
    return this.copies - this.delivered - this.undelivered
  }

  /** Copies that are lost, or have become dead letters. */
  get undelivered(): number {
    return totalOf(this.deadLetters) + this.lostTotal
  }

  get lostTotal(): number {
    return totalOf(this.lost)
  }
}
