import { disallowedText } from '../../base/message/disallowed-text.ts'
import type { Message } from '../../base/message/message.ts'
import { hasFurtherKeys } from '../../base/message/origin.ts'
import { MqttError, Reason, assert, errorOf } from '../../base/message/reason.ts'
import type { Topic } from '../../base/message/topic.ts'
import type { Client, ClientSession } from '../../clients/connections/client.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { FeedTotals } from '../../sessions/held-traffic.ts'
import { type Lsn, whyFull } from '../../store/port.ts'
import { type Address, beginsWithDollar, namedRecipient } from './admission/address.ts'
import { Admission, withoutBrokerProperties, type AdmissionRules } from './admission/admission.ts'
import { publishActions } from './admission/permission-checks.ts'
import { TextCheck } from './admission/text-check.ts'
import { Capacity } from './capacity.ts'
import { PublishOnce } from './deduplication/publish-once.ts'
import { PublishDelayed, type PublishDelayedParts } from './delayed/publish-delayed.ts'
import { DeniedMessages } from './denied-messages.ts'
import { isExtension, parseExtension } from './extend-topic.ts'
import { LaggingLogs } from './lagging-logs.ts'
import { LocalDelivery } from './local-delivery.ts'
import { MessageRouter, type RouterParts } from './message-router.ts'
import { PublishBatch } from './publish-batch.ts'
import { Receipts } from './receipts.ts'
import { RetainedWaits } from './retained-waits.ts'
import { whenMatched } from './slow-match.ts'
import { PublishTransactional } from './transactions/publish-transactional.ts'
import { isTransactional } from './transactions/topic.ts'
import { MovableKind } from '../../coordination/port/transfer/movable.ts'
import { MovableDeadLetters, MovableDelayed } from './movable-messages.ts'
import { StateTransfer } from '../../coordination/port/transfer/state-transfer.ts'
import type { StoredPublisher } from '../../clients/access/authorization/stored-publisher.ts'
import { handlings, type Ingress, ingresses, type IngressRules } from './admission/ingresses.ts'
import { SharedBacklogs } from './shared-backlogs/shared-backlogs.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { noCapacity, remedies } from '../../base/message/remedies.ts'

type PublishParts = BrokerServices & RouterParts & PublishDelayedParts

export interface PublishRules extends AdmissionRules {
  /** Gives a consumer more time. False: it has no messages. */
  readonly extendDeadlines: (client: Client, seconds: number) => boolean
  /** False: no log lags behind its publishers. */
  readonly isPacking: () => boolean
}

/** What delayed, deduplicated and transactional messages and wills use. */
export type PublishSteps = Pick<
  PublishPort,
  'admission' | 'capacity' | 'router' | 'receipts' | 'denied' | 'publish' | 'submit'
>

interface SubmitOptions {
  /** For a message that is delayed; undefined: it is not checked again. */
  readonly publisher?: StoredPublisher | undefined
  /** Buffers of outputs take it beyond the share of its user. */
  readonly ignoresShares?: boolean
}

/**
 * Where the messages of all producers enter the broker.
 *
 *   publish: a client of any protocol ─▶ rate ─▶ address ─▶ allowed? ─┬─▶ fits? ─▶ route, or keep it for later ─▶ receipt
 *   submit: bridges, outputs, admin API, library ─▶ address ────────┘
 */
export class PublishPort {
  readonly router: MessageRouter
  readonly sharedBacklogs: SharedBacklogs
  readonly admission: Admission
  readonly capacity: Capacity
  readonly laggingLogs: LaggingLogs
  readonly receipts: Receipts
  readonly batches: PublishBatch
  readonly denied: DeniedMessages
  readonly delayed: PublishDelayed
  readonly transactional: PublishTransactional
  readonly #parts: PublishParts
  readonly #rules: PublishRules
  readonly #delivery: LocalDelivery
  readonly #textCheck: TextCheck
  readonly #retainedWaits: RetainedWaits
  // These are fields because every PUBLISH reads them.
  #full: boolean
  readonly #clustered: boolean
  readonly #feedTotals: FeedTotals
  readonly #once: PublishOnce

  constructor(parts: PublishParts, rules: PublishRules) {
    this.#parts = parts
    this.#rules = rules
    const delivery = (this.#delivery = new LocalDelivery(parts))
    this.router = new MessageRouter(parts, delivery)
    this.sharedBacklogs = new SharedBacklogs(parts, this.router)
    this.#textCheck = new TextCheck(parts.host)
    this.#retainedWaits = new RetainedWaits(parts)
    this.#feedTotals = parts.sessions.feedTotals
    this.capacity = new Capacity(parts)
    this.laggingLogs = new LaggingLogs(parts, rules.isPacking)
    this.#full = parts.store.full
    this.#clustered = !parts.cluster.alone
    this.receipts = new Receipts(parts)
    parts.store.onProgress(() => {
      if (parts.store.full && !this.#full) parts.events.limitReached(whyFull(parts.store))
      this.#full = parts.store.full
      this.receipts.releaseSlowed()
    })
    this.admission = new Admission(parts, rules, this.receipts)
    this.batches = new PublishBatch(parts, this.admission, this.receipts, delivery)
    this.#once = new PublishOnce(parts, this)
    this.denied = new DeniedMessages(parts, this)
    this.delayed = new PublishDelayed(parts, this, this.#once)
    const transfer = new StateTransfer(parts)
    this.transactional = new PublishTransactional(parts, this, this.#once, transfer)
    transfer.register(MovableKind.delayed, new MovableDelayed(parts))
    transfer.register(MovableKind.deadLetters, new MovableDeadLetters(parts))
    transfer.register(MovableKind.messageIds, this.#once.deduplication.movable)
  }

  /**
   * Publishes a message of a client. Unless it has QoS 0, `Client.receipt` is called when it is refused, or is durable here and on the
   * other nodes. Receipts have the order of the messages, and may come before this returns. A closed client gets none.
   * @param sent its topic has the `topicPrefix` of the client, and its `publisher` is the session of the client
   * @param id for the receipt: 0 to 65,535
   */
  publish(from: Client, sent: Message, id: number): void {
    const { limits } = this.#parts
    if (from.state !== 'connected' || sent.publisher !== from.session || from.topicPrefix !== undefined)
      checkOrigin(from, sent)
    if (from.producer !== undefined && !this.#once.readOffset(from, sent, id)) return
    if (from.allowance !== undefined && !from.allowance.admits(sent)) return this.#overLimit(from, sent, id, tooFast)
    if (sent.payloadLength > limits.payloadBytes) return this.#overLimit(from, sent, id, payloadTooLarge)
    if ((sent.properties !== undefined || sent.topic.hasDisallowedText) && !this.#textCheck.admits(from, sent))
      return from.fail(disallowedText.with({ topic: sent.topic.shown }))
    const message = sent.properties === undefined ? sent : withoutBrokerProperties(sent)
    if (this.#takesFastPath(from, message)) this.#accept(from, message, id)
    else this.#admit(from, message, id)
  }

  /** As `publish`, for a message that its protocol has found to be allowed and for nobody. It is counted, and gets its receipt. */
  discard(from: Client, message: Message, id: number): void {
    if (from.allowance !== undefined && !from.allowance.admits(message))
      return this.#overLimit(from, message, id, tooFast)
    from.session!.published++
    this.#delivery.countPublished(message, 0, this.#parts.ledger.copies)
    this.receipts.accept(from, message, id, 'memory', 0, Reason.noMatchingSubscribers)
  }

  /**
   * Publishes a message of a producer inside the broker. It has no rate, and learns of a refusal at once, so that it can store its
   * own progress atomically with the message. A message that a client has left must be authorized.
   * @returns why it is refused, or as its receipt the lsn of its record, which includes the copies for other nodes; 0: it needs none
   */
  submit(ingress: Exclude<Ingress, 'publish'>, sent: Message, options?: SubmitOptions): Lsn | MqttError {
    const { admission, router } = this
    const address = admission.address(ingress, sent.topic)
    if (address instanceof MqttError) return address
    const missing = hasFurtherKeys(sent.origin) ? undefined : admission.missingDestination(address)
    if (missing !== undefined) return missing
    const rules: IngressRules = ingresses[ingress]
    const { sparkplug, fullQueues, cluster } = this.#parts
    if (rules.refusedInDrain ? cluster.draining : rules.whenFull === 'refuse' && cluster.drained)
      return errorOf(noCapacity('this node is being drained; publish on another one'), 'MQTT-4.3.2')
    const message = rules.keepsBrokerProperties ? sent : withoutBrokerProperties(sent)
    this.#textCheck.submitted(ingress, message)
    const durability = router.durabilityOf(address.topic)
    if (rules.isLate) sparkplug?.setLate(message)
    if (address.kind === 'delayed') {
      if (!rules.isLate) sparkplug?.withheld(undefined, address.topic)
      return this.delayed.submit(message, options?.publisher, durability, rules.whenFull === 'skip')
    }
    assert(address.kind === 'plain', 'only clients have transactions')
    if (rules.whenFull === 'skip') return router.inject(message, durability, handlings.skipping)
    if (rules.awaitsShares && fullQueues.isUncounted(message.topic.name))
      return errorOf(noCapacity('the fair-share quotas of an output buffer have not been computed yet'), 'MQTT-4.3.2')
    const why =
      this.capacity.refusal(message, undefined, durability, true, options?.ignoresShares) ??
      (rules.refusedIfLog && this.laggingLogs.refusal(message, rules.refusedIfLog))
    if (why !== undefined) {
      if (!rules.isLate) sparkplug?.withheld(undefined, message.topic)
      return errorOf(why, 'MQTT-4.3.2')
    }
    const isOnce = rules.onceFromQos !== undefined && message.qos >= rules.onceFromQos
    return router.inject(message, durability, isOnce ? handlings.once : handlings.unrepeated)
  }

  /** Whether the message has an id by which a repetition is recognized. */
  isDeduplicated(from: Client, message: Message): boolean {
    return message.properties !== undefined && this.#once.keyOf(from, message) !== undefined
  }

  /** The usual case, in which all that `Admission` would check is one cached permission. A denial is left to `#admit`. */
  #takesFastPath(from: Client, message: Message): boolean {
    return (
      this.#hasPlainAddress(from, message.topic) &&
      this.#needsOnePermission(message) &&
      !this.#parts.tree.mayBeSlow(message.topic) &&
      !this.#mayOvertakeRetained(message) &&
      mayPublish(from.session!, message)
    )
  }

  /** Whether the message may have to be stored for a subscriber that still waits for retained messages. */
  #mayOvertakeRetained({ qos }: Message): boolean {
    return qos > 0 && this.#feedTotals.sessions > 0
  }

  /** Whether the topic needs no parsing, and cannot be reserved. */
  #hasPlainAddress(from: Client, topic: Topic): boolean {
    return !beginsWithDollar(topic, from.topicPrefix !== undefined) || this.#isForKnownRecipient(from, topic)
  }

  /** Whether the permission for the topic decides alone: there is no hook to ask, and no further routing key. */
  #needsOnePermission({ origin }: Message): boolean {
    return this.#parts.hooks.authorizePublish === undefined && !hasFurtherKeys(origin)
  }

  /** Whether the topic is that of an exchange, or of a queue with a subscriber on this node, so that only the permission matters. */
  #isForKnownRecipient(from: Client, topic: Topic): boolean {
    const { tree } = this.#parts
    const recipient = namedRecipient(topic, from.topicPrefix !== undefined)
    if (recipient !== 'queue') return recipient === 'exchange'
    return !tree.mayBeSlow(topic) && tree.match(topic).deliveries.length > 0
  }

  #admit(from: Client, message: Message, id: number): void {
    if (isExtension(message.topic)) return this.#extend(from, message, id)
    if (this.#parts.commandOrdering?.takeAnswer(from, message)) {
      if (message.qos !== 0) this.receipts.confirm(from, message.qos, id, Reason.success, 'memory', 0)
      return
    }
    const address = this.admission.address('publish', message.topic)
    if (!(address instanceof MqttError) && address.kind !== 'plain')
      this.#parts.sparkplug?.withheld(from, address.topic)
    if (isTransactional(message.topic)) this.transactional.publish(from, message, id, address)
    else if (address instanceof MqttError) this.receipts.deny(from, message, id, address)
    else if (address.kind === 'delayed') this.delayed.add(from, message, id, address)
    // A denied message is not worth the match.
    else if (this.#parts.tree.mayBeSlow(message.topic) && mayPublish(from.session!, message))
      whenMatched(this.#parts, from, message.topic, () => this.#followRetained(from, message, id, address))
    else this.#followRetained(from, message, id, address)
  }

  #followRetained(from: Client, message: Message, id: number, address: Address): void {
    if (this.#mayOvertakeRetained(message) && mayPublish(from.session!, message))
      this.#retainedWaits.whenQueued(from, message, () => this.#authorize(from, message, id, address))
    else this.#authorize(from, message, id, address)
  }

  /** Extending deadlines needs no permission, because it concerns only messages that the client has. */
  #extend(from: Client, message: Message, id: number): void {
    const seconds = parseExtension(message.topic)
    if (seconds instanceof MqttError) return this.receipts.deny(from, message, id, seconds)
    const reason = this.#rules.extendDeadlines(from, seconds) ? Reason.success : Reason.noMatchingSubscribers
    if (message.qos !== 0) this.receipts.confirm(from, message.qos, id, reason, 'memory', 0)
  }

  #overLimit(from: Client, message: Message, id: number, error: MqttError): void {
    if (isTransactional(message.topic)) this.transactional.publish(from, message, id, error)
    else this.receipts.reject(from, message, id, error)
  }

  #authorize(from: Client, message: Message, id: number, address: Address): void {
    const { admission } = this
    admission.authorize('publish', admission.publishers.connected(from), address, message, (denied) => {
      if (denied !== undefined) this.denied.deny(from, message, id, address, denied)
      else this.#accept(from, message, id)
    })
  }

  #accept(from: Client, message: Message, id: number): void {
    if (from.producer?.isNumbered === true) return this.#once.publishNumbered(from, message, id)
    const key = message.properties && this.#once.keyOf(from, message)
    if (key !== undefined) return this.#once.publish(from, message, id, key)
    const { observer, limits, fullQueues, ledger } = this.#parts
    const session = from.session!
    // A QoS 0 message that is not retained is usually not stored, so its topic need not be looked up.
    const isStored = message.qos > 0 || message.retain || (limits.queueQos0Messages === true && !this.#full)
    const durability = isStored ? this.router.durabilityOf(message.topic, from.durability) : 'memory'
    const { smallBytes } = fullQueues
    const mayBeFull = this.#full || fullQueues.any || (smallBytes !== Infinity && message.bytes > smallBytes)
    if (mayBeFull || limits.overflow === 'reject' || this.#clustered || message.retain) {
      const why = this.capacity.refusal(message, session, durability)
      if (why !== undefined) return this.receipts.reject(from, message, id, why)
    }
    if (message.retain) this.#parts.clientObserver?.retaining(from, message, id)
    observer.published?.(message, clientIdOf(session.clientId))
    session.published++
    const { router, receipts } = this
    const copiesBefore = ledger.copies + ledger.copiesElsewhere
    const awaited = router.route(message, session, id, durability, acknowledged)
    // Only a receipt tells whether there were recipients.
    const isSuccess = message.qos === 0 || ledger.copies + ledger.copiesElsewhere > copiesBefore
    const reason = isSuccess ? Reason.success : Reason.noMatchingSubscribers
    receipts.accept(from, message, id, durability, awaited, reason)
  }
}

function checkOrigin(from: Client, { publisher, topic }: Message): void {
  assert(from.state === 'connected' && publisher === from.session, 'a connected client publishes as its session')
  assert(from.topicPrefix?.covers(topic) !== false, 'a client publishes in its tenant')
}

// V8 compiles local constants into the code, but reads exported ones each time.
const { acknowledged } = handlings
const retaining = publishActions(true, false)

function mayPublish(session: ClientSession, { topic, retain }: Message): boolean {
  return retain ? session.rights?.may(retaining, topic) !== false : session.mayPublish(topic)
}

const tooFast = new MqttError(
  Reason.messageRateTooHigh,
  'MQTT-4.3.2',
  'the message or byte rate limit of this client, its user or its tenant is exceeded',
)

const payloadTooLarge = new MqttError(
  Reason.packetTooLarge,
  'godwit',
  'the payload is larger than limits.payloadBytes',
  { remedy: remedies.payloadBytes },
)
