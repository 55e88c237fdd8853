import { HookTimeoutError } from '../../access/hooks.ts'
import type { Steps } from '../../access/steps.ts'
import { addressOfTopic } from '../../destinations/address.ts'
import type { FullQueues } from '../../destinations/full-queues.ts'
import { isAboutEvents } from '../../message/event-topic.ts'
import { Message } from '../../message/message.ts'
import { producerOffsetProperty } from '../../message/producer-offset.ts'
import { MqttError, Reason } from '../../message/reason.ts'
import type { Topic } from '../../message/topic.ts'
import { withoutUserProperties } from '../../message/user-properties.ts'
import { deadLetterProperties } from '../../destinations/dead-letters.ts'
import { withTopic, type DelayedMessages } from '../delayed/delayed.ts'
import type { RepeatedBy } from '../../cluster-port/cluster-port.ts'
import type { LeftBy, StoredPublisher, PublishVerdict } from '../../authorization/stored-publisher.ts'
import { type Durability, whyFull } from '../../store/port.ts'
import type { PublishRefusals } from '../publish-refusals.ts'
import { type Address, invalidTopic, isForDestination, reservedTopic, storedAddress } from './address.ts'
import { addressFor, type Origin, origins, republishedBy } from './origins.ts'
import { publishActions, publishDenial } from './permission-checks.ts'
import { type MessagePublisher, Publishers, type PublisherParts } from './publishers.ts'
import type { BrokerServices } from '../../broker-services.ts'

export interface AdmissionParts
  extends PublisherParts, Pick<BrokerServices, 'store' | 'cluster' | 'hooks' | 'tree' | 'topics' | 'collections'> {
  readonly delayed: DelayedMessages
  readonly fullQueues: FullQueues
}

/** The last two steps, which `MessageRouter` implements. */
export interface Router {
  durabilityOf(topic: Topic): Durability
  /** Why a message cannot be stored for all its recipients. */
  refusal(message: Message, publisher: undefined, durability: Durability): string | undefined
  inject(message: Message, durability: Durability, repeatedBy?: RepeatedBy): void
}

/** The origins that are published for a client that was allowed to send them earlier. */
type StoredOrigin = Extract<Origin, 'delayed' | 'commit' | 'tx-check'>

/** User properties with which the broker marks its own messages. Those of queues and streams are in `AddedProperties`. */
const brokerProperties = [...deadLetterProperties, 'tx-check', republishedBy, producerOffsetProperty].map((name) =>
  Buffer.from(name),
)

/**
 * The steps by which every message enters the broker, whatever its origin.
 *
 *   `address` ─▶ `authorize` ─▶ room for it? ─▶ route, or keep it for later
 *                               └──────────── `submit` ─────────────┘
 *
 * A PUBLISH packet must be acknowledged, so `PublishHandler` takes the last two steps for it. A message that is kept for later
 * takes all steps again when its time has come.
 */
export class Admission {
  readonly publishers: Publishers
  /** Whether the cluster has a queue or stream with this address, or will have it. */
  hasDestination: (address: string) => boolean = () => false
  /** Why nothing is published for a client any more: its user was deleted, or it is banned. */
  withdrawal: (by: LeftBy) => MqttError | undefined = () => undefined
  /** Each removes the stored messages of one kind for which there is a `withdrawal`. */
  readonly sweeps: (() => Steps<void>)[] = []
  /** Presence is on, so only the broker publishes to `$events/…`. */
  reservesEvents = false
  readonly #parts: AdmissionParts
  readonly #router: Router
  readonly #refusals: PublishRefusals

  constructor(parts: AdmissionParts, router: Router, refusals: PublishRefusals) {
    this.#parts = parts
    this.#router = router
    this.#refusals = refusals
    this.publishers = new Publishers(parts)
  }

  /** @returns 0x90 if the topic is not valid for this origin */
  address(origin: Origin, sent: Topic): Address | MqttError {
    return addressFor(origin, sent, this.#parts.topics)
  }

  /** A message for a queue or stream that does not exist would be acknowledged and dropped. */
  missingDestination({ topic }: Address): MqttError | undefined {
    if (!isForDestination(topic)) return undefined
    const { tree, cluster } = this.#parts
    const { deliveries, groups } = tree.match(topic)
    if (
      deliveries.length > 0 ||
      groups.length > 0 ||
      !cluster.ready ||
      this.hasDestination(addressOfTopic(topic.name) ?? '')
    )
      return undefined
    return invalidTopic('there is no queue or stream with this address')
  }

  eventDenial({ topic }: Address): MqttError | undefined {
    return this.reservesEvents && isAboutEvents(topic.shown) ? reservedTopic : undefined
  }

  /** Checks the permissions, and asks the host program. `then` gets the reason of a refusal. */
  authorize(
    origin: Origin,
    publisher: MessagePublisher,
    address: Address,
    message: Message,
    then: (denied: MqttError | undefined) => void,
  ): void {
    const { hooks } = this.#parts
    const { qos, retain } = message
    const will = origin === 'will'
    const denial = (): MqttError | undefined =>
      this.eventDenial(address) ?? publishDenial(publisher, address, publishActions(retain, will))
    const denied = denial()
    // After the permissions, so that a client learns nothing about queues that it may not use.
    const missing = denied ?? this.missingDestination(address)
    const isDecision = address.kind === 'commit' || address.kind === 'abort'
    if (missing !== undefined || isDecision || !hooks.authorizePublish) return then(missing)
    const stored = origin === 'publish' || will ? undefined : ({ stored: true } as const)
    const request = { topic: address.topic.name, payload: message.payload(), qos, retain, will, ...stored }
    publisher.ask(
      () => hooks.authorizePublish!(publisher.info(), request),
      // A reload may have changed the permissions meanwhile.
      (result) => then('denied' in result ? result.denied : denial()),
    )
  }

  /** `authorize` for a message whose client may be gone. A refusal is counted and logged. */
  authorizeStored(
    origin: StoredOrigin,
    stored: StoredPublisher,
    message: Message,
    then: (verdict: PublishVerdict) => void,
  ): void {
    if (!this.#parts.collections.isCurrent) return then('unknown')
    const address = storedAddress(origin === 'delayed' ? '$delayed' : '$tx', message.topic)
    // The payload is in a buffer of the store, and a hook may answer later.
    if (this.#parts.hooks.authorizePublish) message.keep()
    this.authorize(origin, this.publishers.stored(stored), address, message, (answer) => {
      const denied = this.withdrawal(stored) ?? answer
      if (denied instanceof HookTimeoutError) return then('unknown')
      if (denied) this.#refusals.refuseLater(origin, stored, message, denied)
      then(denied ? 'refused' : 'allowed')
    })
  }

  /**
   * Publishes a message that no connection waits for. That of a client must be authorized.
   * @param publisher for a message that is delayed; undefined: it is not checked again
   * @returns why it is refused
   */
  submit(origin: Origin, sent: Message, publisher?: StoredPublisher): MqttError | undefined {
    const address = this.address(origin, sent.topic)
    if (address instanceof MqttError) return address
    const missing = this.missingDestination(address)
    if (missing !== undefined) return missing
    const message =
      origin === 'dead-letter' || origin === 'tx-check' || origin === 'output' ? sent : withoutBrokerProperties(sent)
    const durability = this.#router.durabilityOf(address.topic)
    if (address.kind === 'delayed') return this.#delay(message, publisher, durability)
    if (origins[origin].whenFull === 'skip') return void this.#routePastFull(message, durability)
    // All overdue messages arrive at the start, and they can wait.
    if (origin === 'delayed' && this.#parts.fullQueues.isUncounted(message.topic.name))
      return noRoom('the shares of the buffer of an output are not counted yet')
    const why = this.#router.refusal(message, undefined, durability)
    if (why !== undefined) return noRoom(why)
    const isOnce = origin === 'delayed' || origin === 'output' || (origin === 'bridge' && message.qos === 2)
    this.#router.inject(message, durability, isOnce ? 'record' : 'nobody')
    return undefined
  }

  /** `submit` for a message of an output: buffers take it beyond the share of its user. */
  submitPastShares(message: Message): MqttError | undefined {
    const { fullQueues } = this.#parts
    fullQueues.ignoresShares = true
    try {
      return this.submit('output', message)
    } finally {
      fullQueues.ignoresShares = false
    }
  }

  /** The form in which a delayed message is kept, or why it is refused. */
  delayable(message: Message, publisher: StoredPublisher | undefined, durability: Durability): Message | MqttError {
    const { delayed, store } = this.#parts
    let stored: Message
    try {
      stored = delayed.stored(message)
    } catch (error) {
      if (error instanceof MqttError) return error
      throw error
    }
    stored.persistent = store.hasDisk && durability !== 'memory'
    const why = stored.persistent && store.full ? whyFull(store) : delayed.refusal(stored, publisher)
    return why === undefined ? stored : noRoom(why)
  }

  #delay(message: Message, publisher: StoredPublisher | undefined, durability: Durability): MqttError | undefined {
    const { delayed, store } = this.#parts
    const stored = this.delayable(message, publisher, durability)
    if (stored instanceof MqttError) return stored
    if (delayed.add(stored, publisher)) store.endMessage(stored, durability)
    return undefined
  }

  #routePastFull(message: Message, durability: Durability): void {
    const { fullQueues } = this.#parts
    fullQueues.dropsAll = true
    try {
      this.#router.inject(message, durability)
    } finally {
      fullQueues.dropsAll = false
    }
  }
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
  copy.sender = message.sender
  return copy
}

function noRoom(why: string): MqttError {
  return new MqttError(Reason.quotaExceeded, 'MQTT-4.3.2', why)
}
