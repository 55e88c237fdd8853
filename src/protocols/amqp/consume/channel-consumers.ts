import { unlimited } from '../../../destinations/definition.ts'
import { directReplyName } from '../../../base/message/amqp/server-names.ts'
import type { AmqpChannel } from '../channel.ts'
import type { QueueModel } from '../model/model.ts'
import type { FeedOptions } from '../model/queue-feed.ts'
import type { FoundQueue, QueueStatus } from '../model/queues.ts'
import { streamOffsetName, streamStartOf } from '../model/stream-offset.ts'
import { queueNameOf } from '../queue-methods.ts'
import { AmqpError, invalid } from '../wire/errors.ts'
import type { FieldsOf } from '../wire/method.ts'
import { methods } from '../wire/methods.ts'
import { AmqpConsumer, ChannelWindow } from './consumer.ts'
import { ChannelDeliveries } from './deliveries.ts'
import { Getter } from './getter.ts'
import type { SubscriptionContext } from './subscription.ts'

type Consume = FieldsOf<typeof methods.basicConsume>

/** A channel stays attached to so many of the queues that it has last asked with `basic.get`. */
const maxGetters = 16

/** The consumers of one channel, and the messages that its client has not settled. */
export class ChannelConsumers {
  /** The name that replaces `amq.rabbitmq.reply-to` in the messages of this channel. */
  replyQueue: string | undefined = undefined
  readonly deliveries = new ChannelDeliveries()
  readonly #context: SubscriptionContext
  readonly #channel: AmqpChannel
  readonly #ignored: QueueModel['ignored']
  readonly #window: ChannelWindow
  /** By their tags. */
  readonly #consumers = new Map<string, AmqpConsumer>()
  /** By the names of their queues. The last one was used last. */
  readonly #getters = new Map<string, Getter>()
  /** For new consumers. */
  #prefetch: number = unlimited
  /** Of the last `basic.qos` with `global`. */
  #globalPrefetch: number = unlimited
  /** What the consumers had before the last `basic.qos`, unless a `basic.consume` has followed it. */
  #earlierPrefetches: (readonly [AmqpConsumer, number])[] = []
  #replyTag: string | undefined = undefined

  constructor(channel: AmqpChannel, { broker, queues, ignored }: QueueModel) {
    this.#ignored = ignored
    this.#channel = channel
    this.#window = new ChannelWindow(broker.parts.clock, this.#consumers)
    this.#context = { broker, queues, channel, deliveries: this.deliveries }
  }

  /**
   * RabbitMQ applies a prefetch that is not global only to later consumers. Celery expects any other server to apply it to the
   * whole channel, as AMQP 0-9-1 says. So the earlier consumers share it, until a `basic.consume` shows that it was meant for a new one.
   * @param count 0: no limit
   */
  qos(count: number, isGlobal: boolean): void {
    const consumers = [...this.#consumers.values()]
    if (isGlobal) this.#window.prefetch = this.#globalPrefetch = count || unlimited
    else {
      this.#prefetch = count || unlimited
      this.#window.prefetch = Math.min(this.#globalPrefetch, consumers.length > 1 ? this.#prefetch : unlimited)
      this.#earlierPrefetches = consumers.map((consumer) => [consumer, consumer.ownPrefetch])
    }
    for (const consumer of consumers) consumer.setPrefetch(isGlobal ? consumer.ownPrefetch : this.#prefetch)
  }

  flow(isActive: boolean): void {
    this.#window.isPaused = !isActive
    this.#context.broker.consuming.port.feedsOf(this.#channel.client).wake()
  }

  consume(fields: Consume): void {
    const tag = fields.consumerTag || `amq.ctag-${this.#context.queues.randomText()}`
    if (this.#consumers.has(tag)) throw new AmqpError('notAllowed', `attempt to reuse consumer tag '${tag}'`)
    this.#window.prefetch = this.#globalPrefetch
    for (const [consumer, prefetch] of this.#earlierPrefetches.splice(0)) consumer.setPrefetch(prefetch)
    if (fields.queue === directReplyName) return this.#consumeReplies(tag, fields)
    const name = queueNameOf(this.#channel, fields.queue)
    this.#find(name, (queue) => this.#addConsumer(tag, name, queue, fields))
  }

  /** An unknown tag is no error. The client may still settle what the consumer has got. */
  cancel(tag: string): void {
    this.#consumers.get(tag)?.close()
    this.#consumers.delete(tag)
    if (tag !== this.#replyTag) return
    this.#context.queues.discard(this.#channel.client, this.replyQueue!)
    this.replyQueue = this.#replyTag = undefined
  }

  get(queue: string, noAck: boolean): void {
    const channel = this.#channel
    const name = queueNameOf(channel, queue)
    const ask = (getter: Getter): void => {
      this.#getters.delete(name)
      this.#getters.set(name, getter)
      channel.ask<boolean>(
        (answer) => getter.get(noAck, answer),
        (hasMessage) => hasMessage || channel.send(methods.basicGetEmpty, {}),
      )
    }
    const known = this.#getters.get(name)
    if (known?.isClosed === false) return ask(known)
    this.#find(name, (found) => {
      if (found.kind === 'stream')
        throw new AmqpError('notImplemented', `basic.get not supported by stream queues: '${name}' needs a consumer`)
      for (const [oldName, old] of this.#getters) {
        if (this.#getters.size < maxGetters) break
        old.close()
        this.#getters.delete(oldName)
      }
      ask(new Getter(this.#context, found, name))
    })
  }

  closed(): void {
    for (const tag of this.#consumers.keys()) this.cancel(tag)
    for (const getter of this.#getters.values()) getter.close()
    this.deliveries.rollback()
    this.deliveries.returnAll(this.#channel.client.ended)
  }

  /** A subscription checks the permissions by itself. Only a client that has them may learn that there is no such queue. */
  #find(name: string, then: (queue: FoundQueue) => void): void {
    const { queues, channel } = this.#context
    const found = queues.find(channel.client, name)
    if (found instanceof AmqpError)
      channel.ask((answer) => queues.findPermitted(channel.client, name, 'subscribe', answer), then)
    else then(found)
  }

  #addConsumer(tag: string, name: string, queue: FoundQueue, fields: Consume): void {
    const channel = this.#channel
    const options = queue.kind === 'stream' ? this.#streamOptions(name, fields) : { isExclusive: fields.exclusive }
    const ended = (): void => {
      this.cancel(tag)
      if (channel.client.capabilities.has('consumer_cancel_notify'))
        channel.send(methods.basicCancel, { consumerTag: tag, noWait: true })
    }
    const { noAck } = fields
    const consumer = new AmqpConsumer(this.#context, queue, {
      tag,
      noAck,
      prefetch: this.#prefetch,
      window: this.#window,
      ended,
    })
    this.#consumers.set(tag, consumer)
    channel.ask<undefined>(
      (answer) => consumer.open(name, options, answer),
      () => {
        if (!fields.noWait) channel.send(methods.basicConsumeOk, { consumerTag: tag })
        this.#ignored.warn(channel.client, queue.kind, name, fields.arguments)
        consumer.start()
      },
    )
  }

  #streamOptions(name: string, fields: Consume): FeedOptions {
    if (fields.noAck)
      throw new AmqpError('notImplemented', `automatic acknowledgement not supported by stream queues: '${name}'`)
    if (Math.min(this.#prefetch, this.#window.prefetch) === unlimited)
      throw invalid(`consumer prefetch count is not set for stream queue '${name}'`)
    return streamStartOf(fields.arguments.get(streamOffsetName), this.#context.broker.parts.clock.wall())
  }

  #consumeReplies(tag: string, fields: Consume): void {
    const { queues, channel } = this.#context
    if (!fields.noAck) throw invalid('reply consumer cannot acknowledge')
    if (this.replyQueue !== undefined) throw invalid('reply consumer already set')
    channel.ask<QueueStatus>(
      (answer) =>
        queues.declareForReplies(channel.client, (result) => {
          if (!channel.isOpen && !(result instanceof AmqpError)) queues.discard(channel.client, result.name)
          answer(result)
        }),
      ({ name }) =>
        this.#find(name, (queue) => {
          this.replyQueue = name
          this.#replyTag = tag
          this.#addConsumer(tag, name, queue, fields)
        }),
    )
  }
}
