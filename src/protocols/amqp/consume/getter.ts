import type { Outcome, Ticket } from '../../../destinations/consumer.ts'
import type { FeedLink } from '../../../destinations/consumers/feed.ts'
import type { ConsumerResult } from '../../../destinations/consumers/protocol-feeds.ts'
import { routeOf } from '../../../base/message/amqp/names.ts'
import type { Message } from '../../../base/message/message.ts'
import type { FoundQueue } from '../model/queues.ts'
import { nodeWaitMs, queueUnavailable } from '../model/unavailable.ts'
import type { AmqpError, Answer } from '../wire/errors.ts'
import { methods } from '../wire/methods.ts'
import type { Receiver } from './deliveries.ts'
import { Subscription, type SubscriptionContext } from './subscription.ts'

const retryMs = 50

interface GetRequest {
  readonly noAck: boolean
  /** Gets whether there was a message. */
  readonly answer: Answer<boolean>
}

/** Serves the `basic.get` of a channel for one queue. It stays attached between requests, and is no consumer of the queue. */
export class Getter extends Subscription implements Receiver {
  readonly ready = true
  /** It receives a message only on request. */
  readonly prefetch = 0
  readonly #name: string
  #isOpened = false
  #request: GetRequest | undefined = undefined

  /** @param name as the client has sent it */
  constructor(context: SubscriptionContext, queue: FoundQueue, name: string) {
    super(context, queue)
    this.#name = name
  }

  /** Sends `basic.get-ok` if there is a message. Only one request can be open. */
  get(noAck: boolean, answer: Answer<boolean>): void {
    const { wheel, now, store } = this.broker.parts
    const timer = wheel.at(now() + nodeWaitMs(store), () => this.#finish(this.#unreachable()))
    const request: GetRequest = {
      noAck,
      answer(result) {
        timer.discard()
        answer(result)
      },
    }
    this.#request = request
    if (this.#isOpened) return this.#pull(request)
    this.#isOpened = true
    // `open` may answer before it has returned the feed.
    this.open(this.#name, { pulls: true }, (refusal) => {
      if (refusal) this.#finish(refusal)
      else this.broker.parts.clock.endOfTurn(() => this.#pull(request))
    })
  }

  ended(): void {
    this.close()
  }

  override close(): void {
    super.close()
    this.#finish(this.notFound(this.#name))
  }

  settle(link: FeedLink, ticket: Ticket, outcome: Outcome, confirmed?: () => void): void {
    link.settle(ticket, outcome, confirmed)
  }

  protected deliver(message: Message, properties: Uint8Array, ticket: Ticket, link: FeedLink): ConsumerResult {
    const { channel, deliveries } = this.context
    // A message for a socket that has ended returns with the channel.
    const isSettled = this.#request?.noAck === true && !channel.client.ended
    const fields = {
      ...routeOf(message),
      deliveryTag: isSettled ? deliveries.nextTag() : deliveries.add(ticket, link, this),
      redelivered: ticket.isRedelivered === true,
      messageCount: ticket.remaining ?? 0,
    }
    channel.client.output.traffic.messagesOut++
    channel.sendContent(methods.basicGetOk, fields, properties, message.keep())
    this.#finish(true)
    return isSettled ? 'settled' : 'unsettled'
  }

  #pull(request: GetRequest): void {
    if (this.#request !== request) return
    const { wheel, clock, now } = this.broker.parts
    this.feed?.pull((result) => {
      if (this.#request !== request) return
      if (result === 'empty') this.#finish(false)
      else if (result === 'unreachable') wheel.at(now() + retryMs, () => this.#pull(request))
      // The client cannot get the message that was offered.
      else clock.endOfTurn(() => this.#pull(request))
    })
  }

  #finish(result: boolean | AmqpError): void {
    const request = this.#request
    this.#request = undefined
    request?.answer(result)
  }

  #unreachable(): AmqpError {
    const queue = `queue '${this.#name}' in vhost '${this.context.channel.client.virtualHost}'`
    return queueUnavailable(this.broker.parts.store, `the node of ${queue} is down or inaccessible`)
  }
}
