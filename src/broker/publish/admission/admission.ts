import { HookFault, isDefinite, isPassing } from '../../../clients/connections/hook-results.ts'
import { addressOfTopic, hasInvalidName, invalidNameText } from '../../../destinations/address.ts'
import type { FurtherCopies } from '../../../destinations/bindings/further-copies.ts'
import { routeOf, topicOfRoute } from '../../../base/message/amqp/names.ts'
import { Message } from '../../../base/message/message.ts'
import { amqpFactsOf, hasFurtherKeys } from '../../../base/message/origin.ts'
import { producerOffsetProperty } from '../../../base/message/producer-offset.ts'
import { MqttError } from '../../../base/message/reason.ts'
import type { Topic } from '../../../base/message/topic.ts'
import { withoutUserProperties } from '../../../base/message/user-properties.ts'
import { deadLetterProperties } from '../../../destinations/letter-message.ts'
import { withTopic } from '../delayed/delayed.ts'
import type { LeftBy, StoredPublisher, PublishVerdict } from '../../../clients/access/authorization/stored-publisher.ts'
import type { Receipts } from '../receipts.ts'
import { type Address, invalidTopic, isBelow, isForDestination, reservedTopic, storedAddress } from './address.ts'
import { addressFor, type Ingress, republishedBy } from './ingresses.ts'
import { isReservedBy, publishActions, publishDenial, type Reservations } from './permission-checks.ts'
import { type MessagePublisher, Publishers, type PublisherParts } from './publishers.ts'
import type { BrokerServices } from '../../../clients/broker-services.ts'
import { remedies } from '../../../base/message/remedies.ts'

type AdmissionParts = PublisherParts &
  Pick<BrokerServices, 'cluster' | 'hooks' | 'hookRunner' | 'tree' | 'topics' | 'collections' | 'accounts'> & {
    readonly furtherCopies: FurtherCopies
  }

/** What the layers above decide. */
export interface AdmissionRules extends Reservations {
  /** Whether the cluster has a queue or stream with this address, or will have it. */
  readonly hasDestination: (address: string) => boolean
  /** Why nothing is published for a client any more: its user was deleted, or it is banned. */
  readonly withdrawal: (by: LeftBy) => MqttError | undefined
}

/** The ingresses that are published for a client that was allowed to send them earlier. */
type StoredIngress = Extract<Ingress, 'delayed' | 'commit' | 'tx-check'>

/** User properties that the broker adds to its own messages. The properties of queues and streams are in `AddedProperties`. */
export const brokerProperties = [...deadLetterProperties, 'tx-check', republishedBy, producerOffsetProperty].map(
  (name) => Buffer.from(name),
)

/** Checks the address and the permissions of a message. One that is kept for later is checked again when its time has come. */
export class Admission {
  readonly publishers: Publishers
  readonly rules: AdmissionRules
  readonly #parts: AdmissionParts
  readonly #receipts: Receipts

  constructor(parts: AdmissionParts, rules: AdmissionRules, receipts: Receipts) {
    this.#parts = parts
    this.rules = rules
    this.#receipts = receipts
    this.publishers = new Publishers(parts)
  }

  /** @returns 0x90 if the topic is not valid for this ingress */
  address(ingress: Ingress, sent: Topic): Address | MqttError {
    return addressFor(ingress, sent, this.#parts.topics)
  }

  /** A message for a queue or stream that does not exist would be acknowledged and dropped. */
  missingDestination({ topic }: Address): MqttError | undefined {
    if (!isForDestination(topic)) return undefined
    if (hasInvalidName(topic.shown)) return invalidTopic(invalidNameText)
    const { tree, cluster } = this.#parts
    const { deliveries, groups } = tree.match(topic)
    if (
      deliveries.length > 0 ||
      groups.length > 0 ||
      !cluster.ready ||
      this.rules.hasDestination(addressOfTopic(topic.name) ?? '')
    )
      return undefined
    return invalidTopic('there is no queue or stream with this address', remedies.noDestination)
  }

  eventDenial(address: Address): MqttError | undefined {
    return isReservedBy(this.rules, address) ? reservedTopic : undefined
  }

  /** Checks the permissions, and asks the host program, for each routing key. `then` gets the reason of a refusal. */
  authorize(
    ingress: Ingress,
    publisher: MessagePublisher,
    target: Address,
    message: Message,
    then: (denied: MqttError | undefined) => void,
  ): void {
    const address = this.#asNamed(target, message)
    const { routingKeys } = amqpFactsOf(message.origin)
    if (routingKeys.length <= 1) return this.#authorizeTopic(ingress, publisher, address, message, then)
    const topics = this.#parts.furtherCopies.topicsOf(address.topic, routingKeys)
    const next = (denied: MqttError | undefined): void => {
      const topic = topics.shift()
      if (denied !== undefined || topic === undefined) return then(denied)
      this.#authorizeTopic(ingress, publisher, { ...address, topic }, message, (error) =>
        next(error && ofFurtherKey(error, topic)),
      )
    }
    this.#authorizeTopic(ingress, publisher, address, message, next)
  }

  /**
   * The copy that an alternate exchange gets needs the permission for the exchange that its publisher has named. The creator of that
   * exchange was allowed all topics of the alternate one, except for the streams of the default exchange.
   */
  #asNamed(address: Address, { origin }: Message): Address {
    const { kind, topic } = address
    if (origin.amqp?.firstExchange === undefined || kind !== 'plain') return address
    const { topics, furtherCopies } = this.#parts
    const reached = [topic, ...furtherCopies.topicsOf(topic, origin.amqp.routingKeys)]
    if (reached.some(({ shown }) => isBelow(shown, '$stream'))) return address
    const { exchange, routingKey } = routeOf({ topic, origin })
    return { ...address, topic: topics.named(topic.tenantPrefix + topicOfRoute(exchange, routingKey)) }
  }

  #authorizeTopic(
    ingress: Ingress,
    publisher: MessagePublisher,
    address: Address,
    message: Message,
    then: (denied: MqttError | undefined) => void,
  ): void {
    const { hooks, hookRunner } = this.#parts
    const { qos, retain } = message
    const will = ingress === 'will'
    const denial = (): MqttError | undefined =>
      this.eventDenial(address) ?? publishDenial(publisher.permitted(), address, publishActions(retain, will))
    const denied = denial()
    // After the permissions, so that a client learns nothing about queues that it may not use. One of several keys may name no queue.
    const missing = denied ?? (hasFurtherKeys(message.origin) ? undefined : this.missingDestination(address))
    const isDecision = address.kind === 'commit' || address.kind === 'abort'
    if (missing !== undefined || isDecision || !hooks.authorizePublish) return then(missing)
    const stored = ingress === 'publish' || will ? undefined : ({ stored: true } as const)
    const request = { topic: address.topic.name, payload: message.payload(), qos, retain, will, ...stored }
    const subject = publisher.hookSubject()
    hookRunner.authorizePublish(subject, request, (result) => {
      const denied = 'denied' in result ? result.denied : undefined
      const counts = denied && !(publisher.wasAllowed && keepsFirstVerdict(denied, will, subject.isRebuilt === true))
      // A reload may have changed the permissions meanwhile.
      then(counts ? denied : denial())
    })
  }

  /** `authorize` for a message whose client may be gone. A refusal is counted and logged, but that of a delayed message by the caller. */
  authorizeStored(
    ingress: StoredIngress,
    stored: StoredPublisher,
    message: Message,
    then: (verdict: PublishVerdict, refusal?: MqttError) => void,
  ): void {
    if (!this.#parts.collections.isCurrent) return then('unknown')
    const address = storedAddress(ingress === 'delayed' ? '$delayed' : '$tx', message.topic)
    // The payload is in a buffer of the store, and a hook may answer later.
    if (this.#parts.hooks.authorizePublish) message.keep()
    this.authorize(ingress, this.publishers.stored(stored), address, message, (answer) => {
      const denied = this.rules.withdrawal(stored) ?? answer
      if (denied && !isDefinite(denied)) {
        this.#parts.hookRunner.reportUndecided('authorizePublish', denied)
        // A commit has a client that can be told. After a restart, the hook's database may still be starting.
        const mayBeOutage = ingress === 'delayed' && denied instanceof HookFault && !denied.mayLackState
        if (isPassing(denied) || mayBeOutage) return then('unknown')
      }
      if (denied && this.#parts.permissions.areOfOtherNode) return then('unknown')
      if (denied && ingress === 'delayed' && this.#lacksUser(stored)) return then('unknown')
      if (denied && ingress !== 'delayed') this.#receipts.refuseLater(ingress, stored, message, denied)
      then(denied ? 'refused' : 'allowed', denied)
    })
  }

  /** The files of this node may be outdated, so it does not know what the user may do. */
  #lacksUser({ username, account }: StoredPublisher): boolean {
    const { accounts } = this.#parts
    return accounts.isAbsent(username, account) && !accounts.hasEnded(username, account)
  }
}

/**
 * Whether a will or a stored message is published although the hook has not allowed it a second time. A will cannot wait for a better
 * answer, because its client may return meanwhile.
 * @param isRebuilt the hook's `client` lacks what `authenticate` has stored on it
 */
function keepsFirstVerdict(denied: MqttError, isWill: boolean, isRebuilt: boolean): boolean {
  if (isWill) return isRebuilt ? !isDefinite(denied) : isPassing(denied)
  return isRebuilt && denied instanceof HookFault && denied.mayLackState
}

function ofFurtherKey(error: MqttError, { shown }: Topic): MqttError {
  if (!isDefinite(error)) return error
  return new MqttError(error.reason, error.clause, `CC or BCC adds the topic ${shown}: ${error.message}`, error.facts)
}

/** The message as subscribers will get it. */
export function addressed(message: Message, { topic }: Address): Message {
  return topic === message.topic ? message : withTopic(message, topic, message.expiresAtMs)
}

/** Left out instead of refused, because programs publish a dead letter again with its properties. */
export function withoutBrokerProperties(message: Message): Message {
  const own = message.properties && withoutUserProperties(message.properties, brokerProperties)
  if (own === message.properties) return message
  const { topic, qos, retain, source, payloadStart, payloadEnd, expiresAtMs, publisher } = message
  const copy = new Message(topic, qos, retain, source, payloadStart, payloadEnd, own, expiresAtMs, publisher)
  copy.origin = message.origin
  return copy
}
