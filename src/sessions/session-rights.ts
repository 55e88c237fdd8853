import { parseFilter, type PermissionKey, type Topic, topicMatches } from '../base/message/topic.ts'
import type { Rights } from './rights.ts'
import type { SessionContext, SessionSubscriptions } from './session-context.ts'

/** With more subscriptions, each message is checked instead: checking all filters would take longer. */
const maxCheckedSubscriptions = 16

type DeliveryRights = Pick<Rights, 'receives' | 'receivesAll'>

/** Equals the permission key of no topic. */
const noTopic: PermissionKey = { owner: {} }

/** Stands for the rights of a session in `Topic.lastReceiverToken` and `lastPublisherToken`, and caches their results. */
class PermissionToken {
  /**
   * The topics that were last allowed for receiving and publishing, for when another session's token is on the topic.
   * Keys, not names, as a name may have 64 KiB.
   */
  lastReceivedTopic: PermissionKey = noTopic
  lastPublishedTopic: PermissionKey = noTopic
  /** Whether the delivery rights already take the current subscriptions into account. */
  subscriptionsChecked = false
  /** The subscriptions that the rights would not grant. */
  revokedFilters: readonly string[] | undefined = undefined

  /** @param isSuspended whether a topic matches only subscriptions that wait to be authorized again */
  constructor(readonly isSuspended?: (topic: Topic) => boolean) {}
}

/** The token of sessions without restrictions. It is never set on a topic, and caches nothing. */
const unrestricted = new PermissionToken()

/**
 * The part of a `Session` that checks its permissions, and caches the results for the PUBLISH path. It is a base class, and
 * has no methods with `#`, because a separate object or such a method would take more memory for each session.
 */
export abstract class SessionRights {
  protected readonly context: SessionContext
  /** The version of the rules that `#rights` was computed from; 0: not computed yet. */
  #rulesVersion = 0
  #rights: Rights | undefined = undefined
  /** Rights to check for each delivery; undefined when everything that the subscriptions match is allowed. */
  #deliveryRights: DeliveryRights | undefined = undefined
  /** New rights have a new token. */
  #token = unrestricted
  abstract readonly subscriptions: SessionSubscriptions

  constructor(context: SessionContext) {
    this.context = context
  }

  /** What the client may do under the current rules; undefined: everything. */
  get rights(): Rights | undefined {
    this.refreshRights()
    return this.#rights
  }

  set rights(rights: Rights | undefined) {
    this.useRights(rights, this.#token.isSuspended)
  }

  private useRights(rights: Rights | undefined, isSuspended: PermissionToken['isSuspended']): void {
    this.#rights = rights
    this.#rulesVersion = this.context.rulesVersion
    this.#token = rights === undefined && isSuspended === undefined ? unrestricted : new PermissionToken(isSuspended)
    this.resetDeliveryRights()
  }

  /** Keeps messages in the queue while `isSuspended` holds for their topic. Call it again when it holds for more topics. */
  suspend(isSuspended: ((topic: Topic) => boolean) | undefined): void {
    this.useRights(this.rights, isSuspended)
  }

  isSuspended(topic: Topic): boolean {
    return this.isUnderReview(topic) && this.rights?.receives(topic) !== false && !this.hasLostRule(topic)
  }

  /** The topic must not be sent. Its messages wait if it `isSuspended`, and are denied otherwise. */
  isUnderReview(topic: Topic): boolean {
    return this.#token.isSuspended?.(topic) === true
  }

  /** Whether the session may be given messages on the topic, to send or to queue them. */
  mayReceive(topic: Topic): boolean {
    return this.mayReceiveNow(topic) || this.isSuspended(topic)
  }

  /**
   * Whether the client may be sent messages on the topic. Called for each delivery, so the last results are tried
   * first.
   */
  protected mayReceiveNow(topic: Topic): boolean {
    this.refreshRights()
    const rights = this.#deliveryRights
    if (
      rights === undefined ||
      topic.lastReceiverToken === this.#token ||
      topic.permissionKey === this.#token.lastReceivedTopic
    )
      return true
    return this.mayReceiveByRules(topic, rights)
  }

  /** Whether the client may publish to the topic without the retain flag. Called for each message. */
  mayPublish(topic: Topic): boolean {
    this.refreshRights()
    const rights = this.#rights
    if (
      rights === undefined ||
      topic.lastPublisherToken === this.#token ||
      topic.permissionKey === this.#token.lastPublishedTopic
    )
      return true
    return this.mayPublishByRules(topic, rights)
  }

  /**
   * Whether a topic is withheld only because the rule that granted its subscription is gone, which may be a mistake. A rule that
   * denies the topic, or that allows a subscription but only some of its topics, is deliberate.
   */
  hasLostRule(topic: Topic): boolean {
    const { rights, subscriptions } = this
    if (rights === undefined) return false
    const revoked = (this.#token.revokedFilters ??= [...subscriptions.keys()].filter(
      (text) => !isGranted(rights, text),
    ))
    for (const text of revoked)
      if (subscriptions.has(text) && topicMatches(parseFilter(text).filter, topic.name))
        return !rights.deniesReceiving(topic)
    return false
  }

  /** The rights under the current rules. @param before those under the previous ones */
  protected abstract computeRights(before: Rights | undefined): Rights | undefined

  /** Computes the rights again on first use after a reload of the rules. */
  private refreshRights(): void {
    if (this.#rulesVersion !== this.context.rulesVersion) this.rights = this.computeRights(this.#rights)
  }

  /** Call it when the subscriptions change. */
  protected resetDeliveryRights(): void {
    const { isSuspended } = this.#token
    this.#deliveryRights = isSuspended ? except(this.#rights, isSuspended) : this.#rights
    this.#token.subscriptionsChecked = false
  }

  private mayReceiveByRules(topic: Topic, rights: DeliveryRights): boolean {
    if (!this.#token.subscriptionsChecked) this.checkSubscriptions(rights)
    if (this.#deliveryRights === undefined) return true
    if (!rights.receives(topic)) return false
    topic.lastReceiverToken = this.#token
    this.#token.lastReceivedTopic = topic.permissionKey ?? noTopic
    return true
  }

  private mayPublishByRules(topic: Topic, rights: Rights): boolean {
    if (!rights.publishes(topic)) return false
    topic.lastPublisherToken = this.#token
    this.#token.lastPublishedTopic = topic.permissionKey ?? noTopic
    return true
  }

  private checkSubscriptions(rights: DeliveryRights): void {
    this.#token.subscriptionsChecked = true
    if (this.subscriptions.size > maxCheckedSubscriptions) return
    for (const filter of this.subscriptions.keys()) if (!rights.receivesAll(parseFilter(filter).filter)) return
    this.#deliveryRights = undefined
  }
}

function isGranted(rights: Rights, subscription: string): boolean {
  const { filter, group } = parseFilter(subscription)
  return rights.mayFilter(filter, group !== undefined)
}

function except(rights: Rights | undefined, isSuspended: (topic: Topic) => boolean): DeliveryRights {
  return { receives: (topic) => !isSuspended(topic) && rights?.receives(topic) !== false, receivesAll: () => false }
}
