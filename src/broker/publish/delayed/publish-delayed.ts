import { exchangePrefix } from '../../../base/message/amqp/names.ts'
import type { Message } from '../../../base/message/message.ts'
import { MqttError, orRefusal, errorOf } from '../../../base/message/reason.ts'
import type { DueMessage, DueTarget } from './delayed-schedule.ts'
import { type Lsn, type Durability, fullStore } from '../../../store/port.ts'
import { type Address, invalidTopic } from '../admission/address.ts'
import { addressed } from '../admission/admission.ts'
import type { DelayedRoutes } from '../../../destinations/bindings/delayed-routes.ts'
import type { Client } from '../../../clients/connections/client.ts'
import type { PublishOnce } from '../deduplication/publish-once.ts'
import type { PublishSteps } from '../publish-port.ts'
import { WithdrawnMessages, type WithdrawnParts } from './withdrawn-messages.ts'
import type { StoredPublisher, PublishVerdict } from '../../../clients/access/authorization/stored-publisher.ts'
import type { BrokerServices } from '../../../clients/broker-services.ts'
import type { Steps } from '../../../base/util/steps.ts'
import { noCapacity } from '../../../base/message/remedies.ts'

export interface PublishDelayedParts
  extends WithdrawnParts, Pick<BrokerServices, 'collections' | 'publisherOrigins' | 'cluster'> {
  readonly delayedRoutes: DelayedRoutes
}

const unroutable = invalidTopic('no queue would receive it', 'declare or bind its queue, and run godwit dlq replay')

/** Handles PUBLISH packets for `$delayed/SECONDS/TOPIC` and the messages of delayed exchanges, and publishes them when they are due. */
export class PublishDelayed implements DueTarget {
  readonly #parts: PublishDelayedParts
  readonly #steps: PublishSteps
  readonly #once: PublishOnce
  readonly #withdrawn: WithdrawnMessages

  constructor(parts: PublishDelayedParts, steps: PublishSteps, once: PublishOnce) {
    this.#parts = parts
    this.#steps = steps
    this.#once = once
    this.#withdrawn = new WithdrawnMessages(parts)
  }

  add(from: Client, message: Message, id: number, address: Address): void {
    const { admission } = this.#steps
    admission.authorize('publish', admission.publishers.connected(from), address, message, (denied) => {
      if (denied) this.#steps.denied.deny(from, message, id, address, denied)
      else this.#accept(from, message, addressed(message, address), id)
    })
  }

  #accept(from: Client, message: Message, target: Message, id: number): void {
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

  /** Withdraws the messages of deleted users and banned clients. */
  withdraw(): Steps<void> {
    return this.#parts.delayed.sweep((publisher) => this.#steps.admission.rules.withdrawal(publisher))
  }

  isReady(): boolean {
    return this.#parts.collections.isCurrent
  }

  authorize(
    publisher: StoredPublisher,
    { message, isOfExchange }: DueMessage,
    then: (verdict: PublishVerdict, refusal?: MqttError) => void,
  ): void {
    const { admission } = this.#steps
    const { cluster, delayedRoutes } = this.#parts
    if (!isOfExchange) return admission.authorizeStored('delayed', publisher, message, then)
    if (!cluster.ready) return then('unknown')
    admission.authorizeStored('delayed', publisher, message, (verdict, refusal) => {
      const routed = verdict === 'allowed' ? delayedRoutes.routed(message) : message
      if (routed === message) then(verdict, refusal)
      else admission.authorizeStored('delayed', publisher, routed, then)
    })
  }

  /** False: it was acknowledged, so it waits until its recipients can take it. */
  publish(due: DueMessage): boolean {
    // A node that is starting does not know the bindings of the others.
    if ((due.isOfExchange || isForExchange(due.message)) && !this.#parts.cluster.ready) return false
    const message = this.#routed(due)
    // Its publisher cannot get it back with `mandatory`.
    const result = this.#isUnroutable(message) ? unroutable : this.#submit(message, due)
    if (!(result instanceof MqttError)) return true
    return !result.isTemporary && this.refuse(due, result)
  }

  refuse(due: DueMessage, why: MqttError): boolean {
    const { message, publisher = { client: '', username: undefined } } = due
    if (!this.#withdrawn.keep(due, why)) return false
    this.#steps.receipts.refuseLater('delayed', publisher, message, why)
    return true
  }

  /**
   * Publishes the message in the dead letter of a delayed message, and removes the letter in the same frame. An operator has asked
   * for it, so the permissions of its publisher do not count.
   * @returns why the letter stays
   */
  replay(id: number): string | undefined {
    const { cluster, deadLetters, store } = this.#parts
    if (!cluster.ready) return "this node does not know the other nodes' queues yet"
    const due = this.#withdrawn.restored(id)
    if (due === undefined) return 'it is damaged'
    const message = this.#routed(due)
    if (this.#isUnroutable(message)) return 'no queue would receive it: declare or bind its queue again'
    return store.atomically(() => {
      const result = this.#submit(message, due)
      if (result instanceof MqttError) return result.message
      deadLetters.remove(id)
      store.sync()
      return undefined
    })
  }

  /** A topic of MQTT is different: it is normal that nobody has subscribed to it. */
  #isUnroutable(message: Message): boolean {
    return isForExchange(message) && !this.#parts.deadLetters.exchanges.isRoutable(message)
  }

  #routed({ message, isOfExchange }: DueMessage): Message {
    return isOfExchange ? this.#parts.delayedRoutes.routed(message) : message
  }

  #submit(message: Message, { publisher, isOfExchange }: DueMessage): Lsn | MqttError {
    const { delayedRoutes, publisherOrigins } = this.#parts
    if (publisher) publisherOrigins.setStoredOrigin(message, publisher)
    if (isOfExchange) delayedRoutes.passFullQueues(message)
    return this.#steps.submit('delayed', message)
  }
}

function isForExchange({ topic }: Message): boolean {
  return topic.shown.startsWith(exchangePrefix)
}
