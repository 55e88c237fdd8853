import { propertiesOf } from '../amqp/model/messages.ts'
import { QueueFeed } from '../amqp/model/queue-feed.ts'
import type { FoundQueue } from '../amqp/model/queues.ts'
import { streamOffsetName } from '../amqp/model/stream-offset.ts'
import { UnsettledDeliveries } from '../amqp/model/unsettled.ts'
import { AmqpError } from '../amqp/wire/errors.ts'
import type { Broker } from '../../broker/broker.ts'
import { Outcome, type Ticket } from '../../destinations/consumer.ts'
import type { FeedLink } from '../../destinations/consumers/feed.ts'
import type { ConsumerResult } from '../../destinations/consumers/protocol-feeds.ts'
import type { Message } from '../../base/message/message.ts'
import type { StompConnection } from './connection.ts'
import { MessageFrames } from './message-frames.ts'

export const ackModes = ['auto', 'client', 'client-individual'] as const

export interface ConsumerOptions {
  /** Undefined: the client has given none. */
  readonly id: string | undefined
  /** As the client has written it. */
  readonly destination: string
  /** The subscription's destination is a topic or an exchange, to which its queue is bound. */
  readonly isBound: boolean
  readonly ack: (typeof ackModes)[number]
  readonly prefetch: number
  /** See `AttachRequest.isSingleActive`. */
  readonly isSingleActive?: boolean | undefined
}

/** One subscription, with the messages that its client has not settled. */
export class StompConsumer extends QueueFeed {
  readonly options: ConsumerOptions
  /** The id of a message is this text and the number of the delivery. */
  readonly idPrefix: string
  readonly prefetch: number
  readonly #frames: MessageFrames
  readonly #unsettled = new UnsettledDeliveries<undefined>()
  #tag = 0

  constructor(broker: Broker, client: StompConnection, queue: FoundQueue, idPrefix: string, options: ConsumerOptions) {
    super(broker, client, queue)
    this.options = options
    this.idPrefix = idPrefix
    this.prefetch = options.prefetch
    this.#frames = new MessageFrames(client.output, {
      version: client.stompVersion,
      subscription: options.id,
      queueDestination: options.isBound ? undefined : options.destination,
      needsAck: options.ack !== 'auto',
    })
  }

  get unsettled(): number {
    return this.#unsettled.size
  }

  get ready(): boolean {
    return this.#unsettled.size < this.prefetch && this.canSend
  }

  /** The consumer is closed, and its client has settled all messages. */
  get isFinished(): boolean {
    return this.isClosed && this.#unsettled.size === 0
  }

  ended(): void {
    const why = `the subscription to '${this.options.destination}' has ended: its queue was deleted or is no longer available`
    if (!this.isClosed) this.client.fail(new AmqpError('notFound', why))
  }

  admitsLarge(bytes: number): boolean {
    return this.hasSpaceFor(bytes)
  }

  isBehind(link: FeedLink): boolean {
    return (this.#unsettled.oldestLink ?? link) !== link
  }

  send(message: Message, ticket: Ticket, link: FeedLink): ConsumerResult {
    const tag = ++this.#tag
    const needsAck = this.options.ack !== 'auto'
    let more = ticket.isRedelivered === true ? 'redelivered:true\n' : ''
    if (this.queue.kind === 'stream') more += `${streamOffsetName}:${ticket.offset}\n`
    if (needsAck) this.#unsettled.add(tag, ticket, link, undefined)
    this.#frames.write(this.idPrefix + tag, more, propertiesOf(message, this.broker.parts.now()), message)
    this.written(message)
    return needsAck ? 'unsettled' : 'settled'
  }

  /** A message that is already settled is no error. @param confirmed called when the outcome is durable, or the queue is out of reach */
  settle(tag: number, outcome: Outcome, confirmed?: () => void): void {
    let missing = 1
    const one = confirmed && ((): void => void (--missing === 0 && confirmed()))
    this.#unsettled.remove(tag, this.options.ack === 'client', (_tag, ticket, link) => {
      missing++
      // In a stream, any answer only makes space for the next message.
      link.settle(ticket, this.queue.kind === 'stream' ? Outcome.acknowledged : outcome, one)
    })
    this.wakeFeeds()
    one?.()
  }

  /** Gives back the unsettled messages, after `close`. @param hasCrashed one of them may have ended the connection */
  returnAll(hasCrashed: boolean): void {
    this.#unsettled.removeAll((_tag, ticket, link) => {
      if (hasCrashed) link.close(true)
      else link.settle(ticket, this.queue.kind === 'stream' ? Outcome.acknowledged : Outcome.returned)
    })
  }
}
