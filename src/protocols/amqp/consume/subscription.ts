import type { Ticket } from '../../../destinations/consumer.ts'
import type { FeedLink } from '../../../destinations/consumers/feed.ts'
import type { ConsumerResult } from '../../../destinations/consumers/protocol-feeds.ts'
import { decodeContentProperties, encodeContentProperties } from '../../../base/message/amqp/content-properties.ts'
import { emptyTable, encodeTable, type FieldValue, splitTable } from '../../../base/message/amqp/field-table.ts'
import type { Message } from '../../../base/message/message.ts'
import type { AmqpChannel } from '../channel.ts'
import { propertiesOf } from '../model/messages.ts'
import type { QueueModel } from '../model/model.ts'
import { QueueFeed } from '../model/queue-feed.ts'
import type { FoundQueue } from '../model/queues.ts'
import { streamOffsetName } from '../model/stream-offset.ts'
import { contentHeadBytes, frameOverheadBytes } from '../wire/frames.ts'
import type { ChannelDeliveries } from './deliveries.ts'

/** What the subscriptions of one channel share. */
export interface SubscriptionContext extends Pick<QueueModel, 'broker' | 'queues'> {
  readonly channel: AmqpChannel
  readonly deliveries: ChannelDeliveries
}

/** A feed of a channel from one queue or stream: the common part of a consumer and of `basic.get`. */
export abstract class Subscription extends QueueFeed {
  protected readonly context: SubscriptionContext

  constructor(context: SubscriptionContext, queue: FoundQueue) {
    super(context.broker, context.channel.client, queue)
    this.context = context
  }

  /** @param properties encoded */
  protected abstract deliver(message: Message, properties: Uint8Array, ticket: Ticket, link: FeedLink): ConsumerResult

  send(message: Message, ticket: Ticket, link: FeedLink): ConsumerResult {
    let properties = message.origin.amqp?.properties ?? propertiesOf(message, this.broker.parts.now())
    if (this.queue.kind === 'stream') properties = withHeader(properties, streamOffsetName, ticket.offset)
    else if (ticket.failures) properties = withHeader(properties, 'x-delivery-count', ticket.failures)
    // A content header cannot be divided.
    if (frameOverheadBytes + contentHeadBytes + properties.length > this.context.channel.client.frameMax)
      return 'too-large'
    return this.deliver(message, properties, ticket, link)
  }

  isBehind(link: FeedLink): boolean {
    return (this.context.deliveries.oldestLink ?? link) !== link
  }
}

function withHeader(encoded: Uint8Array, name: string, value: number): Uint8Array {
  const properties = decodeContentProperties(encoded)
  const headers = new Map<string, FieldValue>(properties.headers ? splitTable(properties.headers) : emptyTable)
  return encodeContentProperties({ ...properties, headers: encodeTable(headers.set(name, value)) })
}
