import type { Broker } from '../../../broker/broker.ts'
import type { Client } from '../../../clients/connections/client.ts'
import type { Ticket } from '../../../destinations/consumer.ts'
import type { ConsumeRequest } from '../../../destinations/consumers/consume-port.ts'
import type { Feed, FeedLink } from '../../../destinations/consumers/feed.ts'
import type { ConsumerResult, ProtocolFeeds, ProtocolConsumer } from '../../../destinations/consumers/protocol-feeds.ts'
import { unlimited } from '../../../destinations/definition.ts'
import type { Message } from '../../../base/message/message.ts'
import { type MqttError, Reason } from '../../../base/message/reason.ts'
import type { SendBuffer } from '../../../mqtt/send-buffer.ts'
import { largeMessageBytes, MemoryAccount } from '../../../sessions/message-memory.ts'
import { AmqpError, type Answer, invalid } from '../wire/errors.ts'
import type { FoundQueue } from './queues.ts'

export type FeedOptions = Pick<ConsumeRequest, 'start' | 'includesLast' | 'pulls' | 'isExclusive' | 'isSingleActive'>
type FeedClient = Client & { readonly virtualHost: string; readonly output: SendBuffer }

/** The last `ConsumeRequest.id` of each connection. */
const lastIds = new WeakMap<object, number>()

/** The feed of a client from one queue or stream, without the frames of its protocol. */
export abstract class QueueFeed implements ProtocolConsumer {
  abstract readonly ready: boolean
  abstract readonly prefetch: number
  isClosed = false
  protected readonly broker: Broker
  protected readonly client: FeedClient
  protected readonly queue: FoundQueue
  protected readonly feeds: ProtocolFeeds
  #isStarted = false
  #filter: string | undefined = undefined
  /** The size of a large message that has found no space, if none was sent since; else 0. */
  #neededBytes = 0

  constructor(broker: Broker, client: FeedClient, queue: FoundQueue) {
    this.broker = broker
    this.client = client
    this.queue = queue
    this.feeds = broker.consuming.port.feedsOf(client)
  }

  abstract ended(): void

  abstract send(message: Message, ticket: Ticket, link: FeedLink): ConsumerResult

  /** @param name of the queue, as the client has sent it */
  open(name: string, options: FeedOptions, answer: Answer<undefined>): void {
    const { client } = this
    const id = (lastIds.get(client) ?? 0) + 1
    lastIds.set(client, id)
    const request = { ...options, kind: this.queue.kind, name: this.queue.name, id, prefetch: unlimited, isAmqp: true }
    this.#filter = this.broker.consuming.port.subscribe(client, request, this, (refusal) => {
      // The feed can be closed while a hook decides.
      if (this.isClosed) this.close()
      answer(refusal && this.#errorOf(name, refusal))
    })
  }

  /** Call it when the client has the answer to its subscription. */
  start(): void {
    this.#isStarted = true
    this.feed?.wake()
  }

  /** No further message comes. The client may still settle those that it has. */
  close(): void {
    this.isClosed = true
    if (this.#filter !== undefined) this.broker.consuming.port.unsubscribe(this.client, this.#filter)
  }

  protected get feed(): Feed | undefined {
    return this.isClosed || this.#filter === undefined ? undefined : this.feeds.feeds.get(this.#filter)
  }

  /** Whether the connection can take the next message. */
  protected get canSend(): boolean {
    const { client } = this
    if (!this.#isStarted || this.isClosed || client.ended || client.output.congested) return false
    return this.#neededBytes === 0 || this.hasSpaceFor(this.#neededBytes)
  }

  /** For `admitsLarge`. */
  protected hasSpaceFor(bytes: number): boolean {
    const { feeds } = this
    feeds.account ??= new MemoryAccount(this.broker.parts.sessions.messageMemory, feeds.client.session!.owner, () =>
      feeds.wake(),
    )
    const hasSpace = feeds.account.admits(bytes)
    if (!hasSpace) this.#neededBytes = bytes
    return hasSpace
  }

  /** Counts a large message until the socket has taken it. */
  protected written(message: Message): void {
    this.#neededBytes = 0
    if (message.bytes >= largeMessageBytes) this.feeds.account?.hold(message, this.client.output.lastWrite)
  }

  /** Call it when the client has settled a message, or raised its prefetch. */
  protected wakeFeeds(): void {
    if (this.feeds.turns.isAwaited && !this.client.output.congested) this.feeds.wake()
  }

  protected notFound(name: string): AmqpError {
    return new AmqpError('notFound', `no queue '${name}' in vhost '${this.client.virtualHost}'`)
  }

  #errorOf(name: string, { reason, message }: MqttError): AmqpError {
    const why = `cannot consume from queue '${name}' in vhost '${this.client.virtualHost}': ${message}`
    if (reason === Reason.notAuthorized) return new AmqpError('accessRefused', why)
    const isMissing = reason === Reason.topicFilterInvalid && message.includes('does not exist')
    return isMissing ? this.notFound(name) : invalid(why)
  }
}
