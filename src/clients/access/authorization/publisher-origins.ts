import { type LeftBy, publisherFactsOf } from './stored-publisher.ts'
import type { Message } from '../../../base/message/message.ts'
import {
  amqpOriginOf,
  isSearchablePublisher,
  noOrigin,
  type Origin,
  type PublisherFacts,
  publisherFactsIn,
} from '../../../base/message/origin.ts'
import { clientIdOf } from '../../../sessions/client-key.ts'
import type { Client } from '../../connections/client.ts'

interface Births {
  addBirth(message: Message): void
}

/** The type of this value has no `PublisherFacts`, so an origin that is made from it must name each of them. */
const withoutPublisher: Omit<Origin, keyof PublisherFacts> = noOrigin

/** Gives the facts about their publisher to the messages for queues and streams, and to all while the cluster has an output. */
export class PublisherOrigins {
  /** `setOriginAndBirth` has work. A field, because each PUBLISH reads it. */
  isActive = false
  /** The cluster has a queue or a stream. */
  hasDestinations = false
  #areNeeded = false
  #births: Births | undefined = undefined
  // Messages come in runs from one client, and share its origin.
  #key = ''
  #origin = noOrigin
  #lastJoin = { sent: noOrigin, publisher: noOrigin, result: noOrigin }

  get areNeeded(): boolean {
    return this.#areNeeded
  }

  set areNeeded(areNeeded: boolean) {
    this.#areNeeded = areNeeded
    this.isActive = areNeeded || this.#births !== undefined
  }

  set births(births: Births | undefined) {
    this.#births = births
    this.isActive = this.#areNeeded || births !== undefined
  }

  /** As `setOrigin`, and with what a Sparkplug birth says. Call it once for a message. */
  setOriginAndBirth(message: Message): void {
    this.setOrigin(message)
    this.#births?.addBirth(message)
  }

  /**
   * For a message that a client publishes now. Call it before the record of the message begins. An origin that the message has
   * already stays, but that of an AMQP message gets its publisher.
   */
  setOrigin(message: Message, session = message.publisher): void {
    if (!this.#areNeeded || session?.clientId === undefined) return
    const { origin } = message
    if (origin === noOrigin) message.origin = this.#originOf(session.clientId, session.username)
    else if (origin.amqp?.properties !== undefined && origin.client === '')
      message.origin = this.#joined(origin, this.#originOf(session.clientId, session.username))
  }

  /** As `setOrigin`, for a message that a queue or stream gets. Other messages are spared the cost. */
  setOriginForDestination(message: Message): void {
    if (this.#areNeeded) return this.setOrigin(message)
    const { origin, publisher } = message
    if (publisher?.clientId === undefined || origin.client !== '') return
    const facts = this.#originOf(publisher.clientId, publisher.username)
    if (isSearchablePublisher(facts.client, facts.user))
      message.origin = origin === noOrigin ? facts : this.#joined(origin, facts)
  }

  /** The facts to store with a message that is published later. An output may exist by then, so they are always needed. */
  factsToStore(key: string, client: Client): PublisherFacts {
    return publisherFactsIn(this.#originOf(key, client.username))
  }

  /**
   * For a will, a delayed message or a message of a transaction. The facts come from what was stored with the message, because
   * its session may have another connection by now, or none.
   */
  setStoredOrigin(message: Message, by: LeftBy): void {
    if (this.#areNeeded || this.hasDestinations)
      message.origin = { ...amqpOriginOf(message.origin), ...publisherFactsOf(by) }
  }

  #joined(sent: Origin, publisher: Origin): Origin {
    if (sent !== this.#lastJoin.sent || publisher !== this.#lastJoin.publisher)
      this.#lastJoin = { sent, publisher, result: { ...sent, ...publisherFactsIn(publisher) } }
    return this.#lastJoin.result
  }

  /** The only place that builds the facts about a client. Its parameters have no defaults, so both callers must give each one. */
  #originOf(key: string, username: string | undefined): Origin {
    const user = username ?? ''
    // Each parameter must be compared, because a client can connect again with other values.
    if (key !== this.#key || user !== this.#origin.user) {
      this.#key = key
      this.#origin = { ...withoutPublisher, client: clientIdOf(key), user }
    }
    return this.#origin
  }
}
