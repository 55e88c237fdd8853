import { Outcome, type Ticket } from '../../../destinations/consumer.ts'
import type { FeedLink } from '../../../destinations/consumers/feed.ts'
import type { ConsumerResult } from '../../../destinations/consumers/protocol-feeds.ts'
import { unlimited } from '../../../destinations/definition.ts'
import type { Clock } from '../../../base/host.ts'
import type { Message } from '../../../base/message/message.ts'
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
  /** Each consumer's part of the places that the client has last freed at once. */
  share = 1
  readonly #clock: Clock
  readonly #consumers: ReadonlyMap<string, AmqpConsumer>
  #isChanged = false
  /** In this turn of the event loop. */
  #answers = 0

  constructor(clock: Clock, consumers: ReadonlyMap<string, AmqpConsumer>) {
    this.#clock = clock
    this.#consumers = consumers
  }

  /** Counts a delivery or an answer, which changes what is left for the other consumers. */
  add(count: 1 | -1): void {
    this.unsettled += count
    if (this.prefetch === unlimited) return
    if (count < 0) this.#answers++
    if (this.#isChanged) return
    this.#isChanged = true
    this.#clock.endOfTurn(this.#tellQueues)
  }

  readonly #tellQueues = (): void => {
    this.#isChanged = false
    if (this.#answers > 0) this.share = Math.ceil(this.#answers / Math.max(1, this.#consumers.size))
    this.#answers = 0
    for (const consumer of this.#consumers.values()) consumer.reportPrefetch()
  }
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
  #unsettled = 0
  /** The last `prefetch` that the queue was told after it had attached. */
  #reported: number | undefined = undefined

  constructor(context: SubscriptionContext, queue: FoundQueue, options: ConsumerOptions) {
    super(context, queue)
    const { client, number } = context.channel
    this.options = options
    this.ownPrefetch = options.prefetch
    this.#window = options.window
    this.#frames = new DeliverFrames(client.output, number, client.frameMax, options.tag)
  }

  /**
   * A queue on another node sends this many at once, and they wait here, out of reach for other workers. So it is what the other
   * consumers leave of the channel's prefetch, and one more that competes for the next free place. If the client
   * frees many places at once, it is its share of them, or the queues of this node would take them all.
   */
  get prefetch(): number {
    if (this.options.noAck) return unlimited
    const { prefetch, unsettled, share } = this.#window
    const left = prefetch === unlimited ? unlimited : this.#unsettled + Math.max(share, prefetch - unsettled + 1)
    return Math.min(this.ownPrefetch, prefetch, left)
  }

  get ready(): boolean {
    const window = this.#window
    if (window.isPaused) return false
    // The queue applies the prefetch too, but does not know what the client has from before a move or failover.
    if (!this.options.noAck && (this.#unsettled >= this.ownPrefetch || window.unsettled >= window.prefetch))
      return false
    return this.canSend
  }

  /** Also call it after a change of the channel's prefetch. */
  setPrefetch(prefetch: number): void {
    this.ownPrefetch = prefetch
    this.reportPrefetch()
    this.wakeFeeds()
    this.feed?.wake()
  }

  reportPrefetch(): void {
    const { prefetch, feed } = this
    if (prefetch === this.#reported) return
    this.#reported = feed && prefetch
    feed?.prefetchChanged()
  }

  ended(): void {
    if (!this.isClosed) this.options.ended()
  }

  admitsLarge(bytes: number): boolean {
    return this.hasSpaceFor(bytes)
  }

  settle(link: FeedLink, ticket: Ticket, outcome: Outcome, confirmed?: () => void): void {
    this.#unsettled--
    this.#window.add(-1)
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
    this.#window.add(1)
    return 'unsettled'
  }
}
