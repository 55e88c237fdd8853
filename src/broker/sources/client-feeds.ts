import type { Message } from '../../mqtt/message.ts'
import { Reason } from '../../mqtt/reason.ts'
import type { QoS } from '../../mqtt/topic.ts'
import { Outcome, type Ticket } from '../../queues/consumer.ts'
import type { DeliveryOptions } from '../../sessions/outlet.ts'
import { packetIdCount, packetIdOf } from '../../sessions/ring.ts'
import type { Session } from '../../sessions/session.ts'
import type { Outbox } from '../../sessions/outbox.ts'
import type { Client } from '../client.ts'
import { RemoteAckCounter } from '../cluster-port.ts'
import type { BrokerParts } from '../parts.ts'
import type { Feed, FeedLink, FeedTarget } from './feed.ts'

/** How the messages of one subscription are sent. */
export class ClientTarget implements FeedTarget, DeliveryOptions {
  /** SUBACK was sent. */
  isStarted = false
  /** Undefined: all messages are wanted. */
  selects: ((message: Message) => boolean) | undefined = undefined

  /** @param competes other consumers can get a message that this one does not */
  constructor(
    readonly feeds: ClientFeeds,
    readonly qos: QoS,
    readonly subscriptionIds: readonly number[] | undefined,
    readonly competes: boolean,
  ) {}

  get ready(): boolean {
    return this.isStarted && this.feeds.canSend(this.qos)
  }

  take(message: Message, ticket: Ticket, link: FeedLink): Outcome | undefined {
    if (this.selects?.(message) === false) return Outcome.acknowledged
    return this.feeds.send(message, this, ticket, link)
  }
}

/**
 * The subscriptions of one connection to queues and streams. Their messages use the packet ids and the window of the
 * session, but stay in their source: when the connection ends, they are not kept for this client.
 */
export class ClientFeeds {
  /** By the filter of the SUBSCRIBE packet. */
  readonly feeds = new Map<string, Feed>()
  /** Of the permissions with which the subscriptions were checked. Nothing is sent while there are newer ones. */
  rulesVersion: number
  readonly #client: Client
  readonly #session: Session
  readonly #outbox: Outbox
  readonly #parts: BrokerParts
  readonly #unsettled = new Map<number, { readonly ticket: Ticket; readonly link: FeedLink }>()
  /** A feed has found that nothing can be sent. */
  #isAwaited = false
  #isClosing = false

  constructor(client: Client, parts: BrokerParts) {
    this.#client = client
    this.#session = client.session!
    this.#outbox = this.#session.openOutbox()
    this.rulesVersion = parts.sessions.rulesVersion
    this.#parts = parts
  }

  canSend(qos: QoS): boolean {
    const { state, sender } = this.#client
    const { hasUnsent, unacked, window, head, next } = this.#outbox
    const hasRoom = qos === 0 || (unacked < window && !hasUnsent && next - head < packetIdCount - 1)
    const isPermitted = this.rulesVersion === this.#parts.sessions.rulesVersion
    if (hasRoom && isPermitted && state === 'connected' && !sender.congested && !this.#isClosing) return true
    this.#isAwaited = true
    return false
  }

  send(message: Message, target: ClientTarget, ticket: Ticket, link: FeedLink): Outcome | undefined {
    const { ledger, sessions } = this.#parts
    const { sender } = this.#client
    const { qos, subscriptionIds } = target
    const session = this.#session
    if (session.rights?.receives(message.topic) === false) return this.#refuse('not-allowed', message, target)
    if (sender.maximumPacketBytes !== Infinity && !sender.fits(message, qos, subscriptionIds))
      return this.#refuse('too-large', message, target)
    ledger.copies++
    session.copies++
    ledger.topics.of(message.topic).copies++
    if (qos === 0) {
      sender.send(message, 0, false, false, 0, subscriptionIds)
      ledger.delivered++
      return Outcome.acknowledged
    }
    const outbox = this.#outbox
    if (outbox.unacked === 0) session.lastAckSeconds = sessions.seconds
    this.#unsettled.set(packetIdOf(outbox.next), { ticket, link })
    outbox.keepUntilAcked = false
    outbox.sendNow(message, qos, false, target, false, sender)
    outbox.keepUntilAcked = session.persistent
    return undefined
  }

  /** There may be room for more messages. The feeds take turns to be first. */
  wake(): void {
    if (!this.#isAwaited) return
    this.#isAwaited = false
    for (const feed of this.feeds.values()) feed.wake()
    if (this.feeds.size < 2) return
    const [filter, first] = this.feeds.entries().next().value!
    this.feeds.delete(filter)
    this.feeds.set(filter, first)
  }

  /** Handles PUBACK. False: the message belongs to the session. */
  puback(packetId: number, reason: number): boolean {
    this.wake()
    const delivery = this.#unsettled.get(packetId)
    if (delivery === undefined) return false
    // A refusal is no loss: the source keeps the message.
    this.#session.puback(packetId, Reason.success)
    this.#unsettled.delete(packetId)
    delivery.link.settle(delivery.ticket, reason < 0x80 ? Outcome.acknowledged : Outcome.failed)
    return true
  }

  /** Handles PUBREC. PUBREL waits until the removal is durable, so only one consumer gets it for a message. */
  pubrec(packetId: number, reason: number): boolean {
    this.wake()
    const delivery = this.#unsettled.get(packetId)
    if (delivery === undefined) return false
    this.#session.pubrec(packetId, Reason.success)
    this.#unsettled.delete(packetId)
    if (reason < 0x80) delivery.link.settle(delivery.ticket, Outcome.acknowledged, this.#holdPubrel(packetId))
    else {
      this.#session.pubcomp(packetId)
      delivery.link.settle(delivery.ticket, Outcome.failed)
    }
    return true
  }

  /** The connection has ended. */
  close(): void {
    for (const feed of this.feeds.values()) feed.close()
    for (const [packetId, { link }] of this.#unsettled) {
      link.close()
      if (!this.#outbox.puback(packetId, 0) && this.#outbox.pubrec(packetId, 0) >= 0) this.#outbox.pubcomp(packetId)
    }
  }

  #holdPubrel(packetId: number): (isAccepted: boolean) => void {
    const wait = new RemoteAckCounter()
    let mayRelease = false
    const answer = (client: Client): void => {
      if (mayRelease) client.sender.pubrel(packetId)
      else this.#disconnect(Reason.unspecifiedError, 'a message was acknowledged after it had returned to its queue')
    }
    wait.hold()
    this.#parts.gate.sendWhenDurable(this.#client, 0, answer, 0, 0, undefined, wait)
    return (isAccepted) => {
      mayRelease = isAccepted
      wait.release()
    }
  }

  #refuse(loss: 'not-allowed' | 'too-large', message: Message, { competes }: ClientTarget): Outcome {
    const { ledger } = this.#parts
    if (!competes) {
      ledger.copies++
      this.#session.copies++
      ledger.lose(loss, this.#session, undefined)
    }
    // Otherwise a consumer without the permission would turn the whole queue into dead letters.
    else if (loss === 'not-allowed') {
      this.#disconnect(Reason.notAuthorized, `may not receive ${message.topic.shown.slice(0, 200)}`)
      return Outcome.returned
    }
    return Outcome.failed
  }

  /** After the current delivery. */
  #disconnect(reason: Reason, why: string): void {
    this.#isClosing = true
    this.#parts.clock.endOfTurn(() => this.#client.close(reason, why))
  }
}
