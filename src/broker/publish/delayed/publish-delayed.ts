import type { Message } from '../../../base/message/message.ts'
import { MqttError, orRefusal, errorOf } from '../../../base/message/reason.ts'
import type { DueMessage, DueTarget } from './delayed-schedule.ts'
import { type Lsn, type Durability, fullStore } from '../../../store/port.ts'
import type { Address } from '../admission/address.ts'
import { addressed } from '../admission/admission.ts'
import type { DelayedRoutes } from '../../../destinations/bindings/delayed-routes.ts'
import type { Peer } from '../../../peers/connections/peer.ts'
import type { PublishOnce } from '../deduplication/publish-once.ts'
import type { PublishSteps } from '../publish-port.ts'
import type { DelayedMessages } from './delayed.ts'
import type { StoredPublisher, PublishVerdict } from '../../../peers/access/authorization/stored-publisher.ts'
import type { BrokerServices } from '../../../peers/broker-services.ts'
import type { Steps } from '../../../base/util/steps.ts'
import { noCapacity } from '../../../base/message/remedies.ts'

export interface PublishDelayedParts extends Pick<
  BrokerServices,
  'store' | 'collections' | 'publisherOrigins' | 'cluster'
> {
  readonly delayedRoutes: DelayedRoutes
  readonly delayed: DelayedMessages
}

/** Handles PUBLISH packets for `$delayed/SECONDS/TOPIC` and the messages of delayed exchanges, and publishes them when they are due. */
export class PublishDelayed implements DueTarget {
  readonly #parts: PublishDelayedParts
  readonly #steps: PublishSteps
  readonly #once: PublishOnce

  constructor(parts: PublishDelayedParts, steps: PublishSteps, once: PublishOnce) {
    this.#parts = parts
    this.#steps = steps
    this.#once = once
  }

  add(from: Peer, message: Message, id: number, address: Address): void {
    const { admission, receipts } = this.#steps
    const target = addressed(message, address)
    admission.authorize('publish', admission.publishers.connected(from), address, message, (denied) => {
      if (denied) receipts.deny(from, target, id, denied)
      else this.#accept(from, message, target, id)
    })
  }

  #accept(from: Peer, message: Message, target: Message, id: number): void {
    const { delayed, store } = this.#parts
    const steps = this.#steps
    const key = this.#once.keyOf(from, target)
    if (key !== undefined && this.#once.answerDuplicate(from, target, id, key)) return
    const durability =
      key === undefined ? steps.router.durabilityOf(target.topic, from.durability) : store.highestDurability
    const publisher = steps.admission.publishers.remember(from, target.topic)
    const stored = this.#delayable(message, publisher, durability)
    if (stored instanceof MqttError) return steps.receipts.reject(from, target, id, stored)
    const keep = (): Lsn =>
      delayed.add(stored, publisher) ? steps.router.record(stored, true, false, from.session, id, durability) : 0
    if (key !== undefined) return this.#once.accept(from, target, id, key, keep)
    from.session!.published++
    steps.receipts.accept(from, target, id, durability, keep())
  }

  /** @param isWill nobody could send it again, so it is stored in the reserve of a full disk, as other wills are */
  submit(
    message: Message,
    publisher: StoredPublisher | undefined,
    durability: Durability,
    isWill: boolean,
  ): Lsn | MqttError {
    const { delayed, store } = this.#parts
    const stored = this.#delayable(message, publisher, durability, isWill)
    if (stored instanceof MqttError) return stored
    return delayed.add(stored, publisher) ? store.endMessage(stored, durability) : 0
  }

  /** The form in which a delayed message is kept, or why it is refused. */
  #delayable(
    message: Message,
    publisher: StoredPublisher | undefined,
    durability: Durability,
    usesReserve = false,
  ): Message | MqttError {
    const { delayed, store } = this.#parts
    const stored = orRefusal(() => delayed.stored(message))
    if (stored instanceof MqttError) return stored
    stored.persistent = store.hasDisk && durability !== 'memory'
    if (stored.persistent && store.full && !usesReserve) return errorOf(fullStore(store), 'MQTT-4.3.2')
    const why = delayed.refusal(stored, publisher)
    return why === undefined ? stored : errorOf(noCapacity(why), 'MQTT-4.3.2')
  }

  /** Removes the messages of deleted users and banned clients. */
  withdraw(): Steps<void> {
    return this.#parts.delayed.removeWhere((publisher, message) => {
      const why = this.#steps.admission.rules.withdrawal(publisher)
      if (why) this.#steps.receipts.refuseLater('delayed', publisher, message(), why)
      return why !== undefined
    })
  }

  isReady(): boolean {
    return this.#parts.collections.isCurrent
  }

  authorize(
    publisher: StoredPublisher,
    { message, isOfExchange }: DueMessage,
    then: (verdict: PublishVerdict) => void,
  ): void {
    const { admission } = this.#steps
    const { cluster, delayedRoutes } = this.#parts
    if (!isOfExchange) return admission.authorizeStored('delayed', publisher, message, then)
    if (!cluster.ready) return then('unknown')
    admission.authorizeStored('delayed', publisher, message, (verdict) => {
      const routed = verdict === 'allowed' ? delayedRoutes.routed(message) : message
      if (routed === message) then(verdict)
      else admission.authorizeStored('delayed', publisher, routed, then)
    })
  }

  /** False: it was acknowledged, so it waits until its recipients can take it. */
  publish({ message: due, publisher, isOfExchange }: DueMessage): boolean {
    const { cluster, delayedRoutes, publisherOrigins } = this.#parts
    // A node that is starting does not know the bindings of the others.
    if (isOfExchange && !cluster.ready) return false
    const message = isOfExchange ? delayedRoutes.routed(due) : due
    if (publisher) publisherOrigins.setStoredOrigin(message, publisher)
    if (isOfExchange) delayedRoutes.passFullQueues(message)
    const result = this.#steps.submit('delayed', message)
    if (!(result instanceof MqttError)) return true
    if (result.isTemporary) return false
    this.#steps.receipts.refuseLater('delayed', publisher ?? { client: '', username: undefined }, message, result)
    return true
  }
}
