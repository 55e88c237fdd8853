import { inOrder } from '../../base/util/in-order.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { clientInfo } from '../../clients/connections/client.ts'
import { HookFault, isDefinite, isPassing } from '../../clients/connections/hook-results.ts'
import { Denied } from '../../clients/connections/hooks.ts'
import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import { notAllowed } from '../../clients/access/authorization/authorization.ts'
import { Act } from '../../clients/access/rules/rules.ts'
import { type MqttError, Reason } from '../../base/message/reason.ts'
import { type ParsedFilter, parseFilter, type QoS, type Topic, topicMatches } from '../../base/message/topic.ts'
import { clientFilter } from '../../mqtt/tenant-topic-prefix.ts'
import { unpackGrant } from '../../routing/delivery.ts'
import type { Rights } from '../../sessions/rights.ts'
import type { Session } from '../../sessions/session.ts'
import { parseDestinationFilter } from '../address.ts'
import {
  countRefusedFilter,
  type HookQuestion,
  neededFilters,
  neededQuestions,
  reservedFilter,
  type SubscribeCheckParts,
} from './subscribe-checks.ts'

export type SubscriptionReviewParts = SubscribeCheckParts & Pick<BrokerServices, 'wheel' | 'now' | 'clock'>

export interface ReviewEffects {
  /** The client is connected, and the messages of these subscriptions may be sent now. */
  release(client: MqttClient, filters: readonly string[]): void
  unsubscribe(client: MqttClient, filter: string): void
}

const firstRetryMs = 1000
const longestRetryMs = 30_000

/** The suspended subscriptions of one connection. */
class Review {
  readonly undecided = new Set<string>()
  /** They end when their backlog is removed. */
  readonly denied = new Set<string>()
  /** No ACL rule allows or denies them. They work again as soon as a rule allows them. */
  readonly withoutRule = new Set<string>()
  /** The filters of these sets, without those of queues and streams, whose messages are not in the session. */
  readonly topicFilters = new Map<string, string>()
  /** A round of questions is running, or waits for its time. */
  isAsking = false
  /** Where the removal of the backlog continues. Undefined: it is not running. */
  nextSeq: number | undefined = undefined
  retryMs = firstRetryMs

  constructor(
    readonly client: MqttClient,
    readonly session: Session,
  ) {}

  has(filter: string): boolean {
    return this.undecided.has(filter) || this.denied.has(filter)
  }

  /** The subscriptions whose messages must not be sent now. */
  readonly stopped = { has: (filter: string): boolean => this.has(filter) || this.#lacksRule(filter) }

  #lacksRule(filter: string): boolean {
    if (!this.withoutRule.has(filter) || !this.session.subscriptions.has(filter)) return false
    const parsed = parseFilter(filter)
    return this.session.rights?.mayFilter(parsed.filter, parsed.group !== undefined) === false
  }

  delete(filter: string): void {
    this.undecided.delete(filter)
    this.denied.delete(filter)
    if (!this.withoutRule.has(filter)) this.topicFilters.delete(filter)
  }

  /** Whether one of `filters` matches the topic, and no other subscription does. */
  matchesOnly({ name }: Topic, filters: Pick<Set<string>, 'has'>): boolean {
    let isMatched = false
    for (const [filter, topicFilter] of this.topicFilters)
      isMatched ||= topicMatches(topicFilter, name) && filters.has(filter)
    if (!isMatched) return false
    for (const filter of this.session.subscriptions.keys()) {
      const topicFilter = filters.has(filter) ? undefined : topicFilterOf(filter)
      if (topicFilter !== undefined && topicMatches(topicFilter, name)) return false
    }
    return true
  }
}

/**
 * Authorizes the subscriptions that a session has already. A device that resumes its session does not subscribe again, so only a
 * definite denial may end one.
 *
 *   resumed, merged ─▶ suspended ─▶ hook ─┬─ allows ─────────────▶ its messages are sent
 *                          ▲              ├─ denies ─────────────▶ its backlog becomes dead letters, and it ends
 *                          └── later ─────┴─ fails or times out
 *
 * Of the ACL rules, only a deny rule is definite. An allow rule can be missing because of a typo, so that subscription stays, and its
 * messages become dead letters until the rule is back.
 */
export class SubscriptionReview {
  readonly #parts: SubscriptionReviewParts
  readonly #effects: ReviewEffects
  readonly #reviews = new Map<MqttClient, Review>()

  constructor(parts: SubscriptionReviewParts, effects: ReviewEffects) {
    this.#parts = parts
    this.#effects = effects
  }

  /** @param asked called when the hook has been asked about each filter once, perhaps at once */
  check(client: MqttClient, filters: Iterable<string>, asked: () => void = () => {}): void {
    const { hooks, ledger } = this.#parts
    const rights = ledger.doubtsRules() ? undefined : client.session!.rights
    if (client.listener.isProgram || (rights === undefined && !hooks.authorizeSubscribe)) return asked()
    for (const filter of [...filters]) {
      const parsed = parseFilter(filter)
      const isShared = parsed.group !== undefined
      // Otherwise the rules for receiving stop the denied messages, and the subscription works again when a mistyped rule is corrected.
      const escapesRules = rights?.mayFilter(parsed.filter, isShared) === false && rights.receivesAll(parsed.filter)
      if (escapesRules && parseDestinationFilter(parsed) === undefined) {
        if (hasDenyRule(rights, filter)) {
          this.#deny(this.#suspend(client, filter), filter, notAllowed.subscribe)
          continue
        }
        this.#report(client, filter, 'is suspended', notAllowed.subscribe)
        this.#awaitRule(client, filter)
      }
      if (hooks.authorizeSubscribe) this.#suspend(client, filter)
    }
    const review = this.#reviews.get(client)
    if (review === undefined || review.isAsking) return asked()
    this.#askAll(review, asked)
  }

  isSuspended(client: MqttClient, filter: string): boolean {
    return this.#reviews.get(client)?.has(filter) === true
  }

  /** SUBSCRIBE has passed all checks. The caller starts the delivery. */
  granted(client: MqttClient, filter: string): void {
    const review = this.#reviews.get(client)
    review?.withoutRule.delete(filter)
    review?.delete(filter)
    if (review) this.#endIfDone(review)
  }

  /** SUBSCRIBE is denied for a filter that the session has. */
  repeatDenied(client: MqttClient, filter: string, qos: QoS, denied: MqttError): void {
    if (!(denied instanceof Denied)) {
      if (denied.reason !== Reason.notAuthorized || this.#parts.ledger.doubtsRules()) return
      if (denied === reservedFilter || hasDenyRule(client.session!.rights, filter))
        this.#end(this.#suspend(client, filter), filter)
      // A queue or stream keeps its messages, and checks its consumers itself.
      else if (topicFilterOf(filter) !== undefined) this.#awaitRule(client, filter)
    } else if (isPassing(denied)) return
    // The hook may have denied only the new QoS.
    else if (denied instanceof HookFault || qos !== qosOf(client.session!, filter)) this.check(client, [filter])
    else this.#end(this.#suspend(client, filter), filter)
  }

  /** UNSUBSCRIBE must not release messages that the client may not be allowed to read. */
  unsubscribed(client: MqttClient, filter: string): void {
    const review = this.#reviews.get(client)
    if (review?.undecided.has(filter) || review?.withoutRule.has(filter)) this.#end(review, filter)
  }

  closed(client: MqttClient): void {
    const review = this.#reviews.get(client)
    this.#reviews.delete(client)
    if (review?.session.connection === client) review.session.suspend(undefined)
  }

  #suspend(client: MqttClient, filter: string): Review {
    const review = this.#reviewWith(client, filter)
    if (!review.denied.has(filter)) review.undecided.add(filter)
    return review
  }

  #awaitRule(client: MqttClient, filter: string): void {
    const review = this.#reviewWith(client, filter)
    if (!review.denied.has(filter)) review.withoutRule.add(filter)
    review.session.retainedFeeds?.cancel(new Set([filter]))
  }

  #reviewWith(client: MqttClient, filter: string): Review {
    const review = this.#reviews.getOrInsertComputed(client, () => new Review(client, client.session!))
    const topicFilter = topicFilterOf(filter)
    if (topicFilter !== undefined) review.topicFilters.set(filter, topicFilter)
    review.session.suspend((topic) => review.matchesOnly(topic, review.stopped))
    return review
  }

  #isCurrent(review: Review): boolean {
    return this.#reviews.get(review.client) === review
  }

  /** Hooks that answer at once run in a loop: a session can have thousands of subscriptions, too many for recursion. */
  #askAll(review: Review, then: () => void): void {
    const ask = (filter: string, next: () => void): void => this.#ask(review, filter, next)
    review.isAsking = true
    inOrder([...review.undecided], ask, () => {
      this.#retryLater(review)
      then()
    })
  }

  /** Asks the hook about one subscription, and applies its decision. */
  #ask(review: Review, filter: string, then: () => void): void {
    const { hookRunner } = this.#parts
    const { client, session, undecided } = review
    const isOpen = (): boolean => this.#isCurrent(review) && undecided.has(filter)
    let denied: MqttError | undefined
    const ask = (question: HookQuestion, next: () => void): void => {
      if (denied || !isOpen()) return next()
      const request = { ...question, qos: qosOf(session, filter) }
      hookRunner.authorizeSubscribe({ info: clientInfo(client) }, request, (result) => {
        if ('denied' in result) denied = result.denied
        next()
      })
    }
    inOrder(neededQuestions(asSent(filter), client), ask, () => {
      if (!isOpen()) return then()
      if (denied === undefined) this.#release(review, [filter])
      else if (isDefinite(denied)) this.#deny(review, filter, denied)
      else hookRunner.reportUndecided('authorizeSubscribe', denied)
      then()
    })
  }

  #retryLater(review: Review): void {
    const { wheel, now } = this.#parts
    review.isAsking = this.#isCurrent(review) && review.undecided.size > 0
    if (!review.isAsking) return
    wheel.at(now() + review.retryMs, () => this.#askAll(review, () => {}))
    review.retryMs = Math.min(2 * review.retryMs, longestRetryMs)
  }

  #deny(review: Review, filter: string, why: MqttError): void {
    this.#report(review.client, filter, 'has ended', why)
    this.#end(review, filter)
  }

  #report(client: MqttClient, filter: string, state: string, why: MqttError): void {
    const { filter: shown, group } = asSent(filter)
    const detail = `the session's existing subscription ${state}: ${why.message}`
    const sent = group === undefined ? shown : `$share/${group}/${shown}`
    countRefusedFilter(this.#parts, client, sent, why.with({ detail }))
  }

  #end(review: Review, filter: string): void {
    review.undecided.delete(filter)
    review.withoutRule.delete(filter)
    review.denied.add(filter)
    const isRunning = review.nextSeq !== undefined
    review.nextSeq = 0
    if (!isRunning) this.#removeBacklog(review)
  }

  /** The subscriptions end last: after a crash, they are denied again, and the rest of their backlog is not sent. */
  #removeBacklog(review: Review): void {
    if (!this.#isCurrent(review)) return
    const { client, session, denied } = review
    const sender = client.state === 'connected' ? client.sender : undefined
    review.nextSeq = session.outbox?.dropDenied(review.nextSeq!, (topic) => review.matchesOnly(topic, denied), sender)
    if (review.nextSeq !== undefined) return this.#parts.clock.endOfTurn(() => this.#removeBacklog(review))
    session.retainedFeeds?.cancel(denied)
    for (const filter of [...denied]) {
      review.delete(filter)
      if (session.subscriptions.has(filter)) this.#effects.unsubscribe(client, filter)
    }
    this.#release(review, [])
  }

  #release(review: Review, filters: readonly string[]): void {
    for (const filter of filters) review.delete(filter)
    this.#endIfDone(review)
    if (review.client.state === 'connected') this.#effects.release(review.client, filters)
  }

  #endIfDone(review: Review): void {
    const { undecided, denied, withoutRule } = review
    if (undecided.size + denied.size + withoutRule.size === 0 && this.#isCurrent(review)) this.closed(review.client)
  }
}

/** Whether a rule denies the subscription, or all of its messages. */
function hasDenyRule(rights: Rights | undefined, subscription: string): boolean {
  return neededFilters(asSent(subscription)).some(({ filter, group }) =>
    rights?.denies(Act.subscribe | Act.receive | (group === undefined ? 0 : Act.shared), filter),
  )
}

function qosOf({ subscriptions }: Session, filter: string): QoS {
  return unpackGrant(subscriptions.get(filter)!).qos
}

/** Undefined: the subscription reads a queue or stream. */
function topicFilterOf(filter: string): string | undefined {
  if (!filter.startsWith('$')) return filter
  const parsed = parseFilter(filter)
  return parseDestinationFilter(parsed) === undefined ? parsed.filter : undefined
}

/** Without the prefix of the tenant. */
function asSent(filter: string): ParsedFilter {
  const parsed = parseFilter(filter)
  return { ...parsed, filter: clientFilter(parsed.filter) }
}
