import type { ProtocolListener } from '../../clients/connections/protocol-server.ts'
import type { ByteStream } from '../../base/host.ts'
import { AmqpReader } from '../../base/message/amqp/bytes.ts'
import { AmqpChannel } from './channel.ts'
import { closeReplyOf } from './model/close-reply.ts'
import { Handshake, offeredTuning } from './handshake.ts'
import { Heartbeats } from './model/heartbeats.ts'
import { QueueConnection } from './model/queue-connection.ts'
import type { AmqpServer } from './server.ts'
import { AmqpError } from './wire/errors.ts'
import { AmqpFrames, FrameType, heartbeatFrame, methodFrame } from './wire/frames.ts'
import type { FieldsOf, Method } from './wire/method.ts'
import { methodAt, methods } from './wire/methods.ts'

/** What a channel counts in `limits.sessionBytes`. */
const channelBytes = 2048

/** The server's side of one AMQP connection. It passes frames to the handshake, and then to their channels. */
export class AmqpConnection extends QueueConnection {
  /** Until the client has chosen its heartbeat, this limits the rest of the handshake. */
  keepAliveSeconds: number = offeredTuning.heartbeat
  frameMax: number = offeredTuning.frameMax
  channelMax: number = offeredTuning.channelMax
  /** The extensions that the client understands. */
  capabilities: ReadonlySet<string> = new Set()
  /** The client's library. */
  product = ''
  /** Includes the channels that wait for `channel.close-ok`. */
  readonly channels = new Map<number, AmqpChannel>()
  protected readonly input: AmqpFrames
  readonly #server: AmqpServer
  /** Undefined: the connection is open. */
  #handshake: Handshake | undefined
  #heartbeats: Heartbeats | undefined
  /** The method that has caused the end of the connection. */
  #refusedMethod: Method | undefined
  #isBlocked = false

  constructor(stream: ByteStream, listener: ProtocolListener, server: AmqpServer) {
    super(stream, listener, server.broker)
    this.#server = server
    this.input = new AmqpFrames(server.broker.parts.turn.input)
    this.#handshake = new Handshake(this, server)
  }

  send<Fields>(channel: number, method: Method<Fields>, fields: NoInfer<Partial<Fields>>): void {
    this.answer(methodFrame(channel, method, fields))
  }

  /** Sends encoded bytes that the client has asked for. */
  answer(bytes: Uint8Array): void {
    if (this.state === 'closed' || this.ended) return
    this.answerBytes += bytes.length
    this.output.frame(bytes)
  }

  /** Tells the client why its messages wait. Undefined: they no longer do. */
  blocked(why: string | undefined): void {
    if (this.#isBlocked === (why !== undefined) || !this.capabilities.has('connection.blocked')) return
    this.#isBlocked = why !== undefined
    if (why === undefined) this.send(0, methods.connectionUnblocked, {})
    else this.send(0, methods.connectionBlocked, { reason: why })
  }

  /** Closes the connection, and names the method at fault. */
  refuse(error: AmqpError, method: Method | undefined): void {
    this.#refusedMethod = method
    this.fail(error)
  }

  /** @param seconds 0: none */
  beginHeartbeats(seconds: number): void {
    const { wheel, watchdogs, now } = this.broker.parts
    // The watchdog waits 1.5 times this long. RabbitMQ closes a silent connection after two to three intervals.
    this.keepAliveSeconds = 2 * seconds
    watchdogs.get(this)?.connectAccepted(now())
    if (seconds > 0) this.#heartbeats = new Heartbeats(this.output, heartbeatFrame, seconds, wheel, now())
  }

  get unsettled(): number {
    return [...this.channels.values()].reduce((sum, { consumers }) => sum + consumers.deliveries.size, 0)
  }

  removeChannel(channel: AmqpChannel): void {
    channel.end()
    if (this.channels.delete(channel.number))
      this.broker.parts.sessions.sessionMemory.release(this.session!.owner, true, channelBytes, this.session!.holder)
  }

  protected nextFrame(): Buffer | undefined {
    if (this.#handshake?.takesHeader(this.input) === false) return undefined
    if (this.state === 'connected') return this.input.next(this.frameMax)
    return this.input.next(Math.min(this.frameMax, this.broker.parts.limits.packetBytesBeforeConnect))
  }

  protected handle(source: Buffer): void {
    const { type, channel: number, payloadStart: start, payloadEnd: end } = this.input
    if (type === FrameType.heartbeat && number === 0) return
    if (type < FrameType.method || type > FrameType.body)
      throw new AmqpError('frameError', `a frame of type ${type} is not valid on channel ${number}`)
    if (type === FrameType.method && end - start < 4) throw new AmqpError('frameError', 'a method frame is too short')
    const channel = this.channels.get(number)
    if (channel) channel.receive(type, source, start, end)
    else if (type === FrameType.method) this.#serve(number, new AmqpReader(source, start, end))
    else throw new AmqpError(number === 0 ? 'unexpectedFrame' : 'channelError', `channel ${number} is not open`)
    this.isInMessageFlow = channel?.isInMessageFlow === true
  }

  /** The socket is closed at once, without waiting for `connection.close-ok`. */
  protected failing(error: Error): void {
    if (this.#handshake?.expectsClose === false) return
    const { replyCode, replyText } = closeReplyOf(error, this.state === 'connecting')
    const method = this.#refusedMethod
    const cause = { classId: method?.classId ?? 0, methodId: method?.methodId ?? 0 }
    this.send(0, methods.connectionClose, { replyCode, replyText, ...cause })
  }

  protected override finished(): void {
    this.#heartbeats?.stop()
    for (const channel of this.channels.values()) this.removeChannel(channel)
    if (this.#server.connections.delete(this)) this.#server.model.closed(this)
  }

  /** Serves a method that belongs to no open channel. */
  #serve(number: number, reader: AmqpReader): void {
    const method = methodAt(reader)
    const fields = method.read(reader)
    try {
      if (number === 0 && method === methods.connectionClose) this.#closedByClient()
      else if (this.#handshake) {
        if (this.#handshake.receive(number, method, fields)) this.#handshake = undefined
      } else if (number === 0) this.#serveOnChannelZero(method, fields)
      else if (method === methods.channelOpen) this.#openChannel(number)
      // When the close frames of both sides have crossed, the channel is removed before this answer arrives.
      else if (method !== methods.channelCloseOk) throw new AmqpError('channelError', "expected 'channel.open'")
    } catch (error) {
      if (!(error instanceof AmqpError)) throw error
      this.refuse(error, method)
    }
  }

  #serveOnChannelZero(method: Method, fields: unknown): void {
    if (method !== methods.connectionUpdateSecret)
      throw new AmqpError('commandInvalid', `${method.name} is not valid on channel 0 of an open connection`)
    const { newSecret } = fields as FieldsOf<typeof methods.connectionUpdateSecret>
    this.renewLogIn(newSecret, () => this.send(0, methods.connectionUpdateSecretOk, {}))
  }

  #openChannel(number: number): void {
    if (number > this.channelMax) {
      const why = `channel ${number} is above the negotiated channel_max (${this.channelMax}): close unused channels`
      throw new AmqpError('notAllowed', why)
    }
    const { sessionMemory } = this.broker.parts.sessions
    const { owner, holder } = this.session!
    const why = sessionMemory.refuse(owner, true, channelBytes, channelBytes * this.channels.size)
    if (why !== undefined) throw new AmqpError('resourceError', why)
    sessionMemory.take(owner, true, channelBytes, holder)
    this.channels.set(number, new AmqpChannel(this, number, this.#server))
    this.send(number, methods.channelOpenOk, {})
  }

  #closedByClient(): void {
    // No delivery may follow the answer.
    for (const channel of this.channels.values()) this.removeChannel(channel)
    this.send(0, methods.connectionCloseOk, {})
    this.finish(undefined)
  }
}
