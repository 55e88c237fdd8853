import { Message } from '../../base/message/message.ts'
import { MqttError } from '../../base/message/reason.ts'
import {
  ownerOfPublisher,
  publisherFactsOf,
  type StoredPublisher,
} from '../../clients/access/authorization/stored-publisher.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Client } from '../../clients/connections/client.ts'
import type { Address } from './admission/address.ts'
import { addressed } from './admission/admission.ts'
import { WithdrawnMessages, type WithdrawnParts } from './delayed/withdrawn-messages.ts'
import type { PublishSteps } from './publish-port.ts'
import { hidesDenial } from './receipts.ts'

type DeniedParts = WithdrawnParts &
  Pick<BrokerServices, 'cluster' | 'collections' | 'hooks' | 'ledger' | 'permissions' | 'publisherOrigins' | 'retained'>

/** The retained message that the replay of a denied one may replace. */
interface OlderRetained {
  /** The newest letter for the topic. */
  readonly letter: number
  /** See `Retained.serialOf`. */
  readonly serial: number | undefined
}

/** Keeps the denied messages that MQTT 3 has to acknowledge as dead letters, and publishes them once they are allowed. */
export class DeniedMessages {
  readonly #parts: DeniedParts
  readonly #steps: PublishSteps
  readonly #stored: WithdrawnMessages
  /** By topic. After a restart, the age of a retained message is not known, so a replay replaces none. */
  readonly #olderRetained = new Map<string, OlderRetained>()

  constructor(parts: DeniedParts, steps: PublishSteps) {
    this.#parts = parts
    this.#steps = steps
    this.#stored = new WithdrawnMessages(parts)
  }

  /** Answers a message that has not passed `Admission`. */
  deny(from: Client, sent: Message, id: number, address: Address, denied: MqttError): void {
    if (hidesDenial(from, sent, denied) && this.#parts.deadLetters.wants(sent)) this.#keep(from, sent, address, denied)
    this.#steps.receipts.deny(from, addressed(sent, address), id, denied)
  }

  #keep(from: Client, sent: Message, { topic }: Address, denied: MqttError): void {
    const { deadLetters, ledger, store } = this.#parts
    const publisher = this.#steps.admission.publishers.remember(from, topic)
    const letter = deadLetters.addDenied(publisher.client, sent, denied.message, {
      owner: ownerOfPublisher(publisher),
      publisher: publisherFactsOf(publisher),
      delayed: { retain: sent.retain, isOfExchange: false, storedPublisher: JSON.stringify(publisher) },
    })
    if (letter === undefined) return
    ledger.deniedLetters++
    if (sent.retain) this.#noteRetained(topic.name, letter)
    this.#steps.receipts.pace(from, store.next)
  }

  #noteRetained(topic: string, letter: number): void {
    const { deadLetters, retained } = this.#parts
    this.#olderRetained.set(topic, { letter, serial: retained.serialOf(topic) })
    if (this.#olderRetained.size <= 2 * deadLetters.size) return
    for (const [name, older] of this.#olderRetained)
      if (!deadLetters.has(older.letter)) this.#olderRetained.delete(name)
  }

  /**
   * Publishes the message of a letter if its publisher may send it now, and removes the letter in the same frame.
   * @param then gets why the letter stays
   */
  replay(letter: number, then: (problem: string | undefined) => void): void {
    const { cluster, collections, hooks, permissions } = this.#parts
    const { admission } = this.#steps
    if (!cluster.ready || !collections.isCurrent || permissions.areOfOtherNode)
      return then('this node does not know the current users and ACL rules yet')
    const { message, publisher } = this.#stored.restored(letter) ?? {}
    if (message === undefined || publisher === undefined) return then('it is damaged')
    const address = admission.address('admin', message.topic)
    if (address instanceof MqttError) return then(address.message)
    const current = admission.publishers.denied(publisher, hooks.authorizePublish !== undefined)
    if (current === undefined)
      return then('a hook or the rules of its log-in decide, so its publisher must be connected to this node')
    admission.authorize('publish', current, address, message, (answer) => {
      const denied = admission.rules.withdrawal(publisher) ?? answer
      if (denied !== undefined) return then(`it is still denied: ${denied.message}`)
      then(this.#publish(letter, message, publisher, address))
    })
  }

  #publish(letter: number, sent: Message, publisher: StoredPublisher, { kind, topic }: Address): string | undefined {
    const { deadLetters, publisherOrigins, retained, store } = this.#parts
    // A hook may have taken its time.
    if (!deadLetters.has(letter)) return 'it was removed'
    const older = this.#olderRetained.get(topic.name)
    // The client may have published a newer state since its rule was corrected.
    const message = sent.retain && retained.serialOf(topic.name) !== older?.serial ? withoutRetain(sent) : sent
    return store.atomically(() => {
      if (kind === 'plain') publisherOrigins.setStoredOrigin(message, publisher)
      const result = this.#steps.submit(kind === 'plain' ? 'delayed' : 'admin', message, { publisher })
      if (result instanceof MqttError) return result.message
      if (message.retain)
        this.#olderRetained.set(topic.name, { letter, ...older, serial: retained.serialOf(topic.name) })
      deadLetters.remove(letter)
      store.sync()
      return undefined
    })
  }
}

function withoutRetain(message: Message): Message {
  const { topic, qos, source, payloadStart, payloadEnd, properties, expiresAtMs, publisher } = message
  return new Message(topic, qos, false, source, payloadStart, payloadEnd, properties, expiresAtMs, publisher)
}
