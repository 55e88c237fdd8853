import { whyClosed } from '../amqp/model/close-reply.ts'
import { Heartbeats } from '../amqp/model/heartbeats.ts'
import { QueueConnection } from '../amqp/model/queue-connection.ts'
import { AmqpError, type Answer } from '../amqp/wire/errors.ts'
import { shownClientId } from '../../broker/connect/shown-client-id.ts'
import { checkClient, holdUntilAnswered } from '../../clients/connections/client.ts'
import type { ProtocolListener } from '../../clients/connections/protocol-server.ts'
import type { ByteStream } from '../../base/host.ts'
import { cutText } from '../../base/message/own-text.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { enterOpenTenant } from '../amqp/model/open-tenant.ts'
import { credentialsOf, heartbeatsOf, hostRefusal, tenantOfHost, versionOf, versions } from './connect.ts'
import type { Warn } from './extensions.ts'
import {
  encodeFrame,
  type FrameLimits,
  protocolError,
  type StompFrame,
  StompFrames,
  type StompVersion,
} from './frames.ts'
import { type Receipt, Receipts } from './receipts.ts'
import { Sender } from './sender.ts'
import type { StompServer } from './server.ts'
import { Subscriptions } from './subscriptions.ts'
import { Transactions } from './transactions.ts'

const heartbeat = Buffer.from('\n')
const maxErrorChars = 1000

/** The server's side of one STOMP connection. A frame that fails is the last one that is handled. */
export class StompConnection extends QueueConnection {
  keepAliveSeconds = 0
  /** The header `client-id` of CONNECT. */
  sentClientId: string | undefined = undefined
  readonly subscriptions: Subscriptions
  readonly transactions: Transactions
  readonly warn: Warn = (what, effect) => this.#server.warn(this, what, effect)
  protected readonly input: StompFrames
  readonly #server: StompServer
  readonly #sender: Sender
  readonly #receipts = new Receipts((receipt) => this.#answer(receipt))
  #limits: FrameLimits
  #heartbeats: Heartbeats | undefined = undefined
  #frame: StompFrame | undefined = undefined
  /** Of the latest frame. */
  #receipt: Receipt | undefined = undefined
  #failedReceiptId: string | undefined = undefined

  constructor(stream: ByteStream, listener: ProtocolListener, server: StompServer) {
    super(stream, listener, server.model.broker)
    const { turn, limits } = this.broker.parts
    this.#server = server
    this.input = new StompFrames(turn.input)
    this.#limits = {
      frameBytes: limits.packetBytesBeforeConnect,
      frameKey: 'limits.packetBytesBeforeConnect',
      bodyBytes: Infinity,
    }
    this.subscriptions = new Subscriptions(this, server.model)
    this.transactions = new Transactions(this, server.model)
    this.#sender = new Sender(this, server.model)
  }

  get unsettled(): number {
    return this.subscriptions.unsettled
  }

  get stompVersion(): StompVersion {
    return this.input.version
  }

  send(command: string, headers: Iterable<readonly [string, string]>, body?: Uint8Array): void {
    if (this.state !== 'closed' && !this.ended)
      this.output.frame(encodeFrame(this.stompVersion, command, headers, body))
  }

  /** Holds the connection until the answer has come. An error as the answer, or one that `then` throws, fails the frame. */
  ask<Result>(ask: (answer: Answer<Result>) => void, then: (result: Result) => void): void {
    const receipt = this.#receipt!
    holdUntilAnswered<Result | AmqpError>(this, ask, (result) => {
      if (this.state === 'closed') return
      if (result instanceof AmqpError) return this.settle(receipt, result)
      try {
        then(result)
      } catch (error) {
        this.#refuseOrThrow(receipt, error)
      }
    })
  }

  /** Answers a frame after all earlier ones. After an error, no further frame is handled. */
  settle(receipt: Receipt, error?: Error): void {
    if (error !== undefined) {
      receipt.error ??= error
      this.#endWith(receipt)
    }
    this.#receipts.done(receipt)
  }

  /** @param receipt of the frame at fault. Undefined: it has none that still waits */
  refuse(error: Error, receipt: Receipt = this.#receipts.add(undefined)): void {
    this.settle(receipt, error)
  }

  protected override get isFull(): boolean {
    return this.#receipts.isFull
  }

  protected nextFrame(): Buffer | undefined {
    try {
      this.#frame = this.input.next(this.#limits)
    } catch (error) {
      this.#refuseOrThrow(this.#receipts.add(this.input.head?.headers.get('receipt')), error)
    }
    return this.#frame?.source
  }

  protected handle(): void {
    const frame = this.#frame!
    this.#frame = undefined
    if (this.state !== 'connected') return this.#connect(frame)
    const receipt = (this.#receipt = this.#receipts.add(frame.headers.get('receipt')))
    this.isInMessageFlow = frame.command === 'SEND' || frame.command === 'ACK'
    try {
      this.#serve(frame, receipt)
    } catch (error) {
      this.#refuseOrThrow(receipt, error)
    }
  }

  protected failing(error: Error): void {
    const why = cutText(whyClosed(error), maxErrorChars)
    const body = Buffer.from(why)
    const headers = new Map([['message', why]])
    if (this.#failedReceiptId !== undefined) headers.set('receipt-id', this.#failedReceiptId)
    if (error instanceof MqttError && error.reason === Reason.unsupportedProtocolVersion)
      headers.set('version', versions.join(','))
    this.send('ERROR', headers.set('content-type', 'text/plain').set('content-length', String(body.length)), body)
  }

  protected override finished(): void {
    const { connections, model } = this.#server
    this.#heartbeats?.stop()
    if (!connections.delete(this)) return
    this.transactions.closed()
    this.subscriptions.closed()
    model.closed(this)
  }

  #connect({ command, headers }: StompFrame): void {
    if (command !== 'CONNECT' && command !== 'STOMP') throw protocolError('the first frame must be CONNECT or STOMP')
    const { parts, version: release } = this.broker
    const { limits, watchdogs, wheel, now, turn } = parts
    const version = (this.input.version = versionOf(headers))
    const { clientMs, serverMs } = heartbeatsOf(headers)
    this.sentClientId = headers.get('client-id')
    this.clientId = shownClientId(this.sentClientId ?? '', limits.clientIdBytes)
    // The watchdog waits 1.5 times this long, because the timers of clients are not exact.
    this.keepAliveSeconds = Math.ceil((2 * clientMs) / 1000)
    enterOpenTenant(parts, this, tenantOfHost(headers, parts))
    this.logIn(credentialsOf(this, headers, parts), () => {
      const refusal = hostRefusal(this, headers, parts)
      if (refusal !== undefined) return this.fail(refusal)
      if (!this.#server.connections.admits(this)) return
      const frameBytes = Math.min(limits.packetBytes, Math.floor(turn.input.maxBytes))
      const frameKey = frameBytes < limits.packetBytes ? 'memory.limitBytes' : 'limits.packetBytes'
      this.#limits = { frameBytes, frameKey, bodyBytes: limits.payloadBytes }
      this.virtualHost = parts.tenants.virtualHosts.of(this.topicPrefix?.tenant)
      watchdogs.get(this)?.connectAccepted(now())
      if (serverMs > 0) this.#heartbeats = new Heartbeats(this.output, heartbeat, serverMs / 1000, wheel, now())
      const session = this.#server.model.queues.randomText()
      const fields = { version, session, server: `godwit/${release}`, 'heart-beat': `${serverMs},${clientMs}` }
      this.send('CONNECTED', Object.entries(fields))
    })
  }

  #serve(frame: StompFrame, receipt: Receipt): void {
    switch (frame.command) {
      case 'SEND':
        return this.#sender.send(frame, receipt)
      case 'ACK':
      case 'NACK':
        return this.#acknowledge(frame, receipt)
      case 'SUBSCRIBE':
        return this.subscriptions.subscribe(frame, () => this.settle(receipt))
      case 'UNSUBSCRIBE':
        return this.subscriptions.unsubscribe(frame, () => this.settle(receipt))
      case 'BEGIN':
        this.transactions.begin(frame)
        return this.settle(receipt)
      case 'COMMIT':
        return this.transactions.commit(frame, () => this.settle(receipt))
      case 'ABORT':
        this.transactions.abort(frame)
        return this.settle(receipt)
      case 'DISCONNECT':
        this.#endWith(receipt)
        return this.settle(receipt)
      default:
        throw protocolError(`'${cutText(frame.command, 40)}' is not a command for an open connection`)
    }
  }

  #acknowledge(frame: StompFrame, receipt: Receipt): void {
    const step = this.subscriptions.answer(frame)
    this.session!.acks!++
    if (frame.headers.has('transaction')) this.transactions.addAck(frame, step)
    else if (receipt.id !== undefined) return step(() => this.settle(receipt))
    else step()
    this.settle(receipt)
  }

  #refuseOrThrow(receipt: Receipt, error: unknown): void {
    if (!(error instanceof MqttError)) throw error
    this.settle(receipt, error)
  }

  #endWith(receipt: Receipt): void {
    if (!receipt.isLast) this.hold()
    receipt.isLast = true
  }

  #answer(receipt: Receipt): void {
    // The caller may be in the middle of a change that the end of the subscriptions would disturb.
    if (receipt.isLast) return this.broker.parts.clock.endOfTurn(() => checkClient(this, () => this.#end(receipt)))
    this.#sendReceipt(receipt)
    if (receipt !== this.#receipt) this.continueLater()
  }

  #sendReceipt({ id }: Receipt): void {
    if (id === undefined) return
    this.answerBytes += id.length + 'RECEIPT\nreceipt-id:\n\n\0'.length
    this.send('RECEIPT', [['receipt-id', id]])
  }

  #end(receipt: Receipt): void {
    this.#failedReceiptId = receipt.id
    if (receipt.error !== undefined) return this.fail(receipt.error)
    this.#sendReceipt(receipt)
    this.finish(undefined)
  }
}
