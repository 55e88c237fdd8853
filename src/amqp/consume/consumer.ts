import { Outcome, type Ticket } from '../../destinations/consumer.ts'
import type { FeedLink } from '../../destinations/consumers/feed.ts'
import type { ConsumerResult } from '../../destinations/consumers/peer-feeds.ts'
import { unlimited } from '../../destinations/definition.ts'
import type { Message } from '../../message/message.ts'
import type { FoundQueue } from '../model/queues.ts'
import { DeliverFrames } from './deliver-frames.ts'
import type { Receiver } from './deliveries.ts'
import { Subscription, type SubscriptionContext } from './subscription.ts'

/** What limits all consumers of a channel together. */
export class ChannelWindow {
  prefetch: number = unlimited
  unsettled = 0
  /** By `channel.flow`. */
  isPaused = false
}

export interface ConsumerOptions {
  readonly tag: string
  readonly noAck: boolean
  readonly prefetch: number
  readonly window: ChannelWindow
  /** Called when the consumer's queue no longer exists. */
  readonly ended: () => void
}

/** One `basic.consume`. */
export class AmqpConsumer extends Subscription implements Receiver {
  readonly options: ConsumerOptions
  /** The limit of this consumer alone. Change it with `setPrefetch`. */
  ownPrefetch: number
  readonly #window: ChannelWindow
  readonly #frames: DeliverFrames
  #isStarted = false
  #unsettled = 0

  constructor(context: SubscriptionContext, queue: FoundQueue, options: ConsumerOptions) {
    super(context, queue)
    const { peer, number } = context.channel
    this.options = options
    this.ownPrefetch = options.prefetch
    this.#window = options.window
    this.#frames = new DeliverFrames(peer.output, number, peer.frameMax, options.tag)
  }

  get prefetch(): number {
    return this.options.noAck ? unlimited : Math.min(this.ownPrefetch, this.#window.prefetch)
  }

  get ready(): boolean {
    const window = this.#window
    if (!this.#isStarted || window.isPaused) return false
    // The queue applies the prefetch too, but does not know what the client has from before a move or failover.
    if (!this.options.noAck && (this.#unsettled >= this.ownPrefetch || window.unsettled >= window.prefetch))
      return false
    return this.canSend
  }

  /** Call it after `basic.consume-ok`. */
  start(): void {
    this.#isStarted = true
    this.feed?.wake()
  }

  /** Also call it after a change of the channel's prefetch. */
  setPrefetch(prefetch: number): void {
    this.ownPrefetch = prefetch
    this.feed?.prefetchChanged()
    this.feed?.wake()
  }

  ended(): void {
    if (!this.isClosed) this.options.ended()
  }

  admitsLarge(bytes: number): boolean {
    return this.hasSpaceFor(bytes)
  }

  settle(link: FeedLink, ticket: Ticket, outcome: Outcome, confirmed?: () => void): void {
    this.#unsettled--
    this.#window.unsettled--
    // In a stream, any answer only makes space for the next message.
    link.settle(ticket, this.queue.kind === 'stream' ? Outcome.acknowledged : outcome, confirmed)
    this.wakeFeeds()
  }

  protected deliver(message: Message, properties: Uint8Array, ticket: Ticket, link: FeedLink): ConsumerResult {
    const { deliveries } = this.context
    const { noAck } = this.options
    const tag = noAck ? deliveries.nextTag() : deliveries.add(ticket, link, this)
    this.#frames.write(tag, ticket.isRedelivered === true, properties, message)
    this.written(message)
    if (noAck) return 'settled'
    this.#unsettled++
    this.#window.unsettled++
    return 'unsettled'
  }
}
