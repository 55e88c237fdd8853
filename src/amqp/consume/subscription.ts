import type { Broker } from '../../broker/broker.ts'
import type { Ticket } from '../../destinations/consumer.ts'
import type { ConsumeRequest } from '../../destinations/consumers/consume-port.ts'
import type { Feed, FeedLink } from '../../destinations/consumers/feed.ts'
import type { ConsumerResult, ProtocolConsumer } from '../../destinations/consumers/peer-feeds.ts'
import { unlimited } from '../../destinations/definition.ts'
import { decodeContentProperties, encodeContentProperties } from '../../message/amqp/content-properties.ts'
import { emptyTable, encodeTable, type FieldValue, splitTable } from '../../message/amqp/field-table.ts'
import type { Message } from '../../message/message.ts'
import { type MqttError, Reason } from '../../message/reason.ts'
import type { AmqpContext } from '../api.ts'
import type { AmqpChannel } from '../channel.ts'
import { propertiesOf } from '../model/messages.ts'
import type { FoundQueue } from '../model/queues.ts'
import { streamOffsetName } from '../model/stream-offset.ts'
import { AmqpError, type Answer } from '../wire/errors.ts'
import { contentHeadBytes, frameOverheadBytes } from '../wire/frames.ts'
import type { ChannelDeliveries } from './deliveries.ts'

/** What the subscriptions of one channel share. */
export interface SubscriptionContext extends Pick<AmqpContext, 'broker' | 'queues'> {
  readonly channel: AmqpChannel
  readonly deliveries: ChannelDeliveries
}

export type SubscriptionOptions = Pick<ConsumeRequest, 'start' | 'includesLast' | 'pulls' | 'isExclusive'>

/** The last `ConsumeRequest.id` of each connection. */
const lastIds = new WeakMap<object, number>()

/** A feed of a channel from one queue or stream: the common part of a consumer and of `basic.get`. */
export abstract class Subscription implements ProtocolConsumer {
  abstract readonly ready: boolean
  abstract readonly prefetch: number
  protected readonly context: SubscriptionContext
  protected readonly broker: Broker
  protected readonly queue: FoundQueue
  protected isClosed = false
  #filter: string | undefined = undefined

  constructor(context: SubscriptionContext, queue: FoundQueue) {
    this.context = context
    this.broker = context.broker
    this.queue = queue
  }

  abstract ended(): void

  /** @param properties encoded */
  protected abstract deliver(message: Message, properties: Uint8Array, ticket: Ticket, link: FeedLink): ConsumerResult

  /** @param name of the queue, as the client has sent it */
  open(name: string, options: SubscriptionOptions, answer: Answer<undefined>): void {
    const { peer } = this.context.channel
    const id = (lastIds.get(peer) ?? 0) + 1
    lastIds.set(peer, id)
    const request = { ...options, kind: this.queue.kind, name: this.queue.name, id, prefetch: unlimited, isAmqp: true }
    this.#filter = this.broker.consuming.port.subscribe(peer, request, this, (refusal) => {
      // The channel can fail while a hook decides.
      if (this.isClosed) this.close()
      answer(refusal && this.#errorOf(name, refusal))
    })
  }

  /** No further message comes. The client may still settle those that it has. */
  close(): void {
    this.isClosed = true
    if (this.#filter !== undefined) this.broker.consuming.port.unsubscribe(this.context.channel.peer, this.#filter)
  }

  send(message: Message, ticket: Ticket, link: FeedLink): ConsumerResult {
    let properties = message.origin.amqpProperties ?? propertiesOf(message, this.broker.parts.now())
    if (this.queue.kind === 'stream') properties = withHeader(properties, streamOffsetName, ticket.offset)
    else if (ticket.failures) properties = withHeader(properties, 'x-delivery-count', ticket.failures)
    // A content header cannot be divided.
    if (frameOverheadBytes + contentHeadBytes + properties.length > this.context.channel.peer.frameMax)
      return 'too-large'
    return this.deliver(message, properties, ticket, link)
  }

  isBehind(link: FeedLink): boolean {
    return (this.context.deliveries.oldestLink ?? link) !== link
  }

  protected get feed(): Feed | undefined {
    if (this.isClosed || this.#filter === undefined) return undefined
    return this.broker.consuming.port.feedsOf(this.context.channel.peer).feeds.get(this.#filter)
  }

  #errorOf(name: string, { reason, message }: MqttError): AmqpError {
    const { peer } = this.context.channel
    const why = `cannot consume from queue '${name}' in vhost '${peer.virtualHost}': ${message}`
    if (reason === Reason.notAuthorized) return new AmqpError('accessRefused', why)
    const isMissing = reason === Reason.topicFilterInvalid && message.includes('does not exist')
    return isMissing ? this.notFound(name) : new AmqpError('preconditionFailed', why)
  }

  protected notFound(name: string): AmqpError {
    return new AmqpError('notFound', `no queue '${name}' in vhost '${this.context.channel.peer.virtualHost}'`)
  }
}

function withHeader(encoded: Uint8Array, name: string, value: number): Uint8Array {
  const properties = decodeContentProperties(encoded)
  const headers = new Map<string, FieldValue>(properties.headers ? splitTable(properties.headers) : emptyTable)
  return encodeContentProperties({ ...properties, headers: encodeTable(headers.set(name, value)) })
}
