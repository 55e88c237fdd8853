import { Outcome, type Ticket } from '../../destinations/consumer.ts'
import type { FeedLink } from '../../destinations/consumers/feed.ts'
import type { ConsumerResult, PeerFeeds } from '../../destinations/consumers/peer-feeds.ts'
import { unlimited } from '../../destinations/definition.ts'
import type { Message } from '../../message/message.ts'
import { largeMessageBytes, MemoryAccount } from '../../sessions/message-memory.ts'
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
  /** Its queue no longer exists. */
  readonly ended: () => void
}

/** One `basic.consume`. */
export class AmqpConsumer extends Subscription implements Receiver {
  readonly options: ConsumerOptions
  /** The limit of this consumer alone. Change it with `setPrefetch`. */
  ownPrefetch: number
  readonly #window: ChannelWindow
  readonly #feeds: PeerFeeds
  readonly #frames: DeliverFrames
  #isStarted = false
  #unsettled = 0
  /** The size of a large message that has found no space, if none was sent since; else 0. */
  #neededBytes = 0

  constructor(context: SubscriptionContext, queue: FoundQueue, options: ConsumerOptions) {
    super(context, queue)
    const { peer, number } = context.channel
    this.options = options
    this.ownPrefetch = options.prefetch
    this.#window = options.window
    this.#feeds = context.broker.consuming.port.feedsOf(peer)
    this.#frames = new DeliverFrames(peer.output, number, peer.frameMax, options.tag)
  }

  get prefetch(): number {
    return this.options.noAck ? unlimited : Math.min(this.ownPrefetch, this.#window.prefetch)
  }

  get ready(): boolean {
    const { peer } = this.context.channel
    const window = this.#window
    if (!this.#isStarted || this.isClosed || window.isPaused || peer.ended || peer.output.congested) return false
    // The queue applies the prefetch too, but does not know what the client has from before a move or failover.
    if (!this.options.noAck && (this.#unsettled >= this.ownPrefetch || window.unsettled >= window.prefetch))
      return false
    return this.#neededBytes === 0 || this.admitsLarge(this.#neededBytes)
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
    const feeds = this.#feeds
    feeds.account ??= new MemoryAccount(this.broker.parts.sessions.messageMemory, feeds.peer.session!.owner, () =>
      feeds.wake(),
    )
    const hasSpace = feeds.account.admits(bytes)
    if (!hasSpace) this.#neededBytes = bytes
    return hasSpace
  }

  settle(link: FeedLink, ticket: Ticket, outcome: Outcome, confirmed?: () => void): void {
    this.#unsettled--
    this.#window.unsettled--
    // In a stream, any answer only makes space for the next message.
    link.settle(ticket, this.queue.kind === 'stream' ? Outcome.acknowledged : outcome, confirmed)
    if (this.#feeds.isAwaited && !this.context.channel.peer.output.congested) this.#feeds.wake()
  }

  protected deliver(message: Message, properties: Uint8Array, ticket: Ticket, link: FeedLink): ConsumerResult {
    const { deliveries, channel } = this.context
    const { noAck } = this.options
    const tag = noAck ? deliveries.nextTag() : deliveries.add(ticket, link, this)
    this.#neededBytes = 0
    this.#frames.write(tag, ticket.isRedelivered === true, properties, message)
    if (message.bytes >= largeMessageBytes) this.#feeds.account?.hold(message, channel.peer.output.lastWrite)
    if (noAck) return 'settled'
    this.#unsettled++
    this.#window.unsettled++
    return 'unsettled'
  }
}
