import { holdUntilAnswered } from '../../clients/connections/client.ts'
import { AmqpReader } from '../../base/message/amqp/bytes.ts'
import type { Message } from '../../base/message/message.ts'
import { Outcome } from '../../destinations/consumer.ts'
import type { AmqpConnection } from './connection.ts'
import { ChannelConsumers } from './consume/channel-consumers.ts'
import { IncomingMessage } from './incoming-message.ts'
import { ChannelPublisher } from './publish/channel-publisher.ts'
import type { AmqpServer } from './server.ts'
import { AmqpError, type Answer } from './wire/errors.ts'
import { contentFrames, FrameType, methodFrame, u32At } from './wire/frames.ts'
import type { Method } from './wire/method.ts'
import { methodAt, methods } from './wire/methods.ts'

const publishId = methods.basicPublish.id
const ackId = methods.basicAck.id
/** The id, the delivery tag and the bit `multiple`. */
const ackBytes = 13

/**
 * One channel of a connection. A number that is opened again gets a new object, so that a late answer reaches nobody.
 *
 *   open ─┬─ channel.close ───────────────────────────────────────┬─▶ removed
 *         └─ fail ─▶ closing: frames are ignored ─ close(-ok) ────┘
 */
export class AmqpChannel {
  readonly client: AmqpConnection
  readonly number: number
  readonly publisher: ChannelPublisher
  readonly consumers: ChannelConsumers
  isOpen = true
  /** The queue that the channel has declared last. An empty queue name stands for it. */
  lastQueue: string | undefined = undefined
  readonly #server: AmqpServer
  readonly #incoming: IncomingMessage
  /** The method that is being served, which a close frame names. */
  #method: Method | undefined = undefined

  constructor(client: AmqpConnection, number: number, server: AmqpServer) {
    const { limits, turn } = server.broker.parts
    this.client = client
    this.number = number
    this.#server = server
    this.#incoming = new IncomingMessage(this, limits, turn.input)
    this.publisher = new ChannelPublisher(this, server.model)
    this.consumers = new ChannelConsumers(this, server.model)
  }

  /** Whether the last frame was part of a publish or an acknowledgement. */
  get isInMessageFlow(): boolean {
    return this.#method === methods.basicPublish || this.#method === methods.basicAck
  }

  /** Sends nothing on a closed channel. */
  send<Fields>(method: Method<Fields>, fields: NoInfer<Partial<Fields>>): void {
    if (this.isOpen) this.client.send(this.number, method, fields)
  }

  /** @param properties encoded. Their frame must fit into `client.frameMax` */
  sendContent<Fields>(
    method: Method<Fields>,
    fields: NoInfer<Partial<Fields>>,
    properties: Uint8Array,
    message: Message,
  ): void {
    if (!this.isOpen) return
    const { client, number } = this
    client.answer(methodFrame(number, method, fields))
    for (const piece of contentFrames(number, properties, message.payload(), client.frameMax)) client.answer(piece)
  }

  /** Holds the connection until the answer has come. An error as the answer, or one that `then` throws, fails the channel. */
  ask<Result>(ask: (answer: Answer<Result>) => void, then: (result: Result) => void): void {
    const method = this.#method
    holdUntilAnswered<Result | AmqpError>(this.client, ask, (result) => {
      if (!this.isOpen) return
      if (result instanceof AmqpError) return this.fail(result, method)
      try {
        then(result)
      } catch (error) {
        this.#failOrThrow(error, method)
      }
    })
  }

  /** Closes the channel, or the connection if the reply code demands that. */
  fail(error: AmqpError, method: Method | undefined = this.#method): void {
    if (!this.isOpen) return
    if (error.closesConnection) return this.client.refuse(error, method)
    const { replyCode, replyText } = error
    this.end()
    const cause = { classId: method?.classId ?? 0, methodId: method?.methodId ?? 0 }
    this.client.send(this.number, methods.channelClose, { replyCode, replyText, ...cause })
    this.#server.channelFailed(this, error, method)
  }

  /** Frees what the channel uses, and returns its unacknowledged messages. */
  end(): void {
    if (!this.isOpen) return
    this.isOpen = false
    this.#incoming.clear()
    this.publisher.closed()
    this.consumers.closed()
  }

  /** Handles a frame whose payload is `source[start, end)`. */
  receive(type: number, source: Buffer, start: number, end: number): void {
    if (!this.isOpen) return this.#receiveWhileClosing(type === FrameType.method ? u32At(source, start) : 0)
    try {
      if (type === FrameType.method) this.#receiveMethod(source, start, end)
      else if (type === FrameType.header) this.#incoming.header(source, start, end)
      else this.#incoming.body(source, start, end)
    } catch (error) {
      this.#failOrThrow(error, this.#method)
    }
  }

  #receiveMethod(source: Buffer, start: number, end: number): void {
    if (this.#incoming.expects !== 'method') throw this.#incoming.unexpected('method')
    const id = u32At(source, start)
    if (id === publishId) {
      this.#method = methods.basicPublish
      this.#incoming.begin(source, start + 4, end)
    } else if (id === ackId && end - start === ackBytes) {
      this.#method = methods.basicAck
      this.client.session!.acks!++
      const tag = u32At(source, start + 4) * 2 ** 32 + u32At(source, start + 8)
      this.consumers.deliveries.answer(tag, (source[end - 1]! & 1) === 1, Outcome.acknowledged)
    } else this.#serve(source, start, end)
  }

  #serve(source: Buffer, start: number, end: number): void {
    const reader = new AmqpReader(source, start, end)
    // An unknown method must not be reported under the name of the previous one.
    this.#method = undefined
    const method = (this.#method = methodAt(reader))
    const fields = method.read(reader)
    if (method === methods.channelClose) this.#closedByClient()
    else if (method === methods.channelOpen) throw new AmqpError('channelError', "second 'channel.open' seen")
    else if (method === methods.accessRequest) this.send(methods.accessRequestOk, { ticket: 1 })
    else this.#server.handlerOf(method).handle(fields as never, this)
  }

  /** The client has sent these frames before it got the close frame. Its own close frame may be among them. */
  #receiveWhileClosing(id: number): void {
    if (id === methods.channelClose.id) this.#closedByClient()
    else if (id === methods.channelCloseOk.id) this.client.removeChannel(this)
  }

  #closedByClient(): void {
    this.client.removeChannel(this)
    this.client.send(this.number, methods.channelCloseOk, {})
  }

  #failOrThrow(error: unknown, method: Method | undefined): void {
    if (!(error instanceof AmqpError)) throw error
    this.fail(error, method)
  }
}
