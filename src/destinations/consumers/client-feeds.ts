import { ClosedByBroker } from '../../mqtt/closed-by-broker.ts'
import type { Message } from '../../base/message/message.ts'
import { Reason } from '../../base/message/reason.ts'
import type { QoS } from '../../base/message/topic.ts'
import { Outcome, type PacketRun, type Ticket } from '../consumer.ts'
import type { Borrower } from '../../sessions/lent-ids.ts'
import type { DeliveryOptions } from '../../sessions/outbox-context.ts'
import { packetIdOf } from '../../sessions/ring.ts'
import type { Session } from '../../sessions/session.ts'
import type { Outbox } from '../../sessions/outbox.ts'
import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import { RemoteAckCounter } from '../../coordination/port/cluster-port.ts'
import { refusalText } from '../dispatch/failure.ts'
import { Deliveries } from './deliveries.ts'
import type { FeedLink } from './feed.ts'
import type { ConsumePort } from './consume-port.ts'
import type { ConsumerResult, ProtocolFeeds, ProtocolConsumer } from './protocol-feeds.ts'
import { Qos0Pace } from './qos0-pace.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { largeMessageBytes } from '../../sessions/message-memory.ts'

export type ClientFeedParts = Pick<BrokerServices, 'clock' | 'gate'>

/** How the messages of one subscription are sent. */
export class ClientTarget implements ProtocolConsumer, DeliveryOptions {
  /** SUBACK was sent. */
  isStarted = false
  /** The size of a large message that has found no space, if none was sent since; else 0. */
  #neededBytes = 0
  selects: ((message: Message) => boolean) | undefined = undefined
  /** Gives the message as the client gets it, or undefined if it must not get it. */
  adapt: ((message: Message) => Message | undefined) | undefined = undefined

  /** @param competes other consumers can get a message that this one does not */
  constructor(
    readonly feeds: ClientFeeds,
    readonly qos: QoS,
    readonly subscriptionIds: readonly number[] | undefined,
    readonly competes: boolean,
  ) {}

  get ready(): boolean {
    return (
      this.isStarted && this.feeds.canSend(this) && (this.#neededBytes === 0 || this.admitsLarge(this.#neededBytes))
    )
  }

  admitsLarge(bytes: number): boolean {
    const hasSpace = this.feeds.admitsLarge(bytes)
    if (!hasSpace) this.#neededBytes = bytes
    return hasSpace
  }

  get takesRuns(): boolean {
    return this.qos === 0 && !this.subscriptionIds && !this.adapt
  }

  takeRun(run: PacketRun): boolean {
    return this.feeds.sendRun(run)
  }

  send(message: Message, ticket: Ticket, link: FeedLink): ConsumerResult {
    this.#neededBytes = 0
    return this.feeds.send(message, this, ticket, link)
  }

  isBehind(link: FeedLink): boolean {
    return (this.feeds.oldestLink ?? link) !== link
  }
}

/**
 * The subscriptions of one connection to queues and streams. Their messages use the packet ids and the window of the
 * session, but stay in their destination: when the connection ends, they are not kept for this client.
 */
export class ClientFeeds implements Borrower {
  readonly #feeds: ProtocolFeeds
  readonly #client: MqttClient
  readonly #session: Session
  readonly #outbox: Outbox
  readonly #parts: ClientFeedParts
  readonly #unsettled = new Deliveries()
  readonly #pace: Qos0Pace
  #isClosing = false
  /** The client has sent DISCONNECT without an error. */
  #isLeaving = false

  constructor(client: MqttClient, feeds: ProtocolFeeds, parts: ClientFeedParts) {
    this.#client = client
    this.#session = client.session!
    this.#outbox = this.#session.openOutbox()
    this.#outbox.lendTo(this)
    this.#feeds = feeds
    this.#parts = parts
    this.#pace = new Qos0Pace(parts.clock)
  }

  /** Where the oldest unacknowledged message of the client is from. Undefined: not from a destination. */
  get oldestLink(): FeedLink | undefined {
    const { lent, head } = this.#outbox
    return this.#unsettled.linkOf(lent?.aside.keys().next().value ?? packetIdOf(head))
  }

  holds(packetId: number): boolean {
    return this.#unsettled.linkOf(packetId) !== undefined
  }

  canSend({ qos, competes }: ClientTarget): boolean {
    const hasSpace = qos === 0 ? !competes || this.#pace.allowsMore : this.#session.canLend(this.#outbox)
    if (!hasSpace) this.#session.allowWindowGrowth()
    return hasSpace && !this.#client.sender.congested && !this.#isClosing
  }

  admitsLarge(bytes: number): boolean {
    return this.#session.admitsLarge(bytes, () => {
      this.#session.pump()
      this.wake()
    })
  }

  send(stored: Message, target: ClientTarget, ticket: Ticket, link: FeedLink): ConsumerResult {
    const { sender } = this.#client
    const { qos, subscriptionIds } = target
    const session = this.#session
    const message = target.adapt === undefined ? stored : target.adapt(stored)
    if (message === undefined) return 'not-allowed'
    if (sender.maximumPacketBytes !== Infinity && !sender.fits(message, qos, subscriptionIds)) return 'too-large'
    if (qos === 0) {
      sender.send(message, 0, false, false, 0, subscriptionIds)
      if (message.bytes >= largeMessageBytes) session.sentLarge(message)
      if (target.competes) this.#pace.count()
      return 'settled'
    }
    this.#unsettled.add(session.sendLent(this.#outbox, message, qos, target), ticket, link)
    if (message.bytes >= largeMessageBytes) session.sentLarge(message)
    return 'in-outbox'
  }

  /** False: the client cannot get all packets as they are. */
  sendRun({ packets, count }: PacketRun): boolean {
    const { version, sender, output, topicPrefix } = this.#client
    if (version !== 5 || topicPrefix !== undefined || packets.length > sender.maximumPacketBytes) return false
    if (sender.textGuard?.allowsUnchecked(this.#client) === false) return false
    output.publishPackets(packets, count)
    return true
  }

  wake(): void {
    this.#feeds.wake()
  }

  /** Handles PUBACK. False: the message belongs to the session. */
  puback(packetId: number, reason: number, reasonString: string | undefined): boolean {
    this.wake()
    const link = this.#unsettled.linkOf(packetId)
    if (link === undefined) return false
    // A refusal is no loss: the destination keeps the message.
    this.#session.puback(packetId, Reason.success)
    const ticket = this.#unsettled.take(packetId)
    if (reason < 0x80) link.settle(ticket, Outcome.acknowledged)
    else link.settle(ticket, Outcome.failed, undefined, refusalText(reason, reasonString))
    return true
  }

  /** Handles PUBREC. PUBREL waits until the removal is durable, so only one consumer gets it for a message. */
  pubrec(packetId: number, reason: number, reasonString: string | undefined): boolean {
    this.wake()
    const link = this.#unsettled.linkOf(packetId)
    if (link === undefined) return false
    this.#session.pubrec(packetId, Reason.success)
    const ticket = this.#unsettled.take(packetId)
    if (reason < 0x80) link.settle(ticket, Outcome.acknowledged, this.#holdPubrel(packetId))
    else {
      this.#session.pubcomp(packetId)
      link.settle(ticket, Outcome.failed, undefined, refusalText(reason, reasonString))
    }
    return true
  }

  /** Extends the deadlines of all messages that the client has. False: it has none. */
  extend(seconds: number): boolean {
    const links = new Set(this.#unsettled.all().map(([, , link]) => link))
    for (const { attachment } of links) attachment?.extend(seconds)
    return links.size > 0
  }

  /** The client has sent DISCONNECT. */
  disconnected(reason: number): void {
    this.#isLeaving = reason < 0x80
  }

  /** The connection has ended. No message is the cause if the client or the broker has ended it on purpose. */
  close(port: ConsumePort, error: Error | undefined): void {
    port.closed(this.#client, !this.#isLeaving && !(error instanceof ClosedByBroker))
    for (const [packetId] of this.#unsettled.all()) {
      if (!this.#outbox.puback(packetId, 0) && this.#outbox.pubrec(packetId, 0) >= 0) this.#outbox.pubcomp(packetId)
    }
    this.#outbox.endLending(this)
  }

  #holdPubrel(packetId: number): (isAccepted: boolean) => void {
    const wait = new RemoteAckCounter()
    let mayRelease = false
    const answer = (client: MqttClient): void => {
      if (mayRelease) return client.sender.pubrel(packetId)
      const why = 'a message was acknowledged after it had returned to its queue'
      this.#isClosing = true
      this.#parts.clock.endOfTurn(() => client.close(Reason.unspecifiedError, why))
    }
    wait.hold()
    this.#parts.gate.sendWhenConfirmed(this.#client, 0, wait, answer)
    return (isAccepted) => {
      mayRelease = isAccepted
      wait.release()
    }
  }
}
