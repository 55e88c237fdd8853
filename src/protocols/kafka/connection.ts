import { StreamClient } from '../../broker/stream-client.ts'
import type { ProtocolListener } from '../../clients/connections/protocol-server.ts'
import type { ByteStream } from '../../base/host.ts'
import { Reason, type RefusalFacts } from '../../base/message/reason.ts'
import { AnswerMemory } from './answer-memory.ts'
import type { KafkaServer } from './server.ts'
import { RequestFrames } from './wire/request-frames.ts'

/** The place of a request in the order of the answers. */
export interface OpenRequest {
  readonly bytes: number
  isPipelined: boolean
  answer?: readonly Uint8Array[]
  call?: { onClosed?: () => void; onStopping?: () => void }
}

/** Above these limits, the next request waits for an answer. */
const maxOpen = { requests: 256, bytes: 8 * 1024 * 1024 }
/** A request can hold a message of `limits.packetBytes`, or the default batch of a client, with its headers. */
const requestBytes = { least: 1024 * 1024, headers: 64 * 1024 }
/** Produce has a batch for each partition, so it may be this many times as large, up to a part of the memory for input. */
const produceBytes = { factor: 8, inputShare: 1 / 4 }

/** A request of this size can have enough items to use up a client's slice of a turn. */
const longRequestBytes = 1024

/** The time between the steps in which a node of a cluster closes its connections. */
const stopStepMs = 100

/** The server's side of one Kafka connection. It begins requests while it has space, and sends the answers in their order. */
export class KafkaConnection extends StreamClient {
  /** An idle connection is closed after 10 minutes, which Kafka's clients expect. */
  readonly keepAliveSeconds = 400
  readonly listenerName: string
  /** The `client.id` as the client has sent it. `clientId` is its form for logs, rules and operators. */
  sentClientId = ''
  /** It has had a request with `Api.isForCoordinator`. */
  isToCoordinator = false
  protected readonly input: RequestFrames
  readonly #server: KafkaServer
  readonly #open: OpenRequest[] = []
  #answerMemory: AnswerMemory | undefined
  #openBytes = 0
  /** See `close`. */
  #stopStep = 0
  #cancelStopTimer: (() => void) | undefined

  constructor(stream: ByteStream, listener: ProtocolListener, server: KafkaServer) {
    super(stream, listener, server.broker)
    this.listenerName = listener.name
    this.input = new RequestFrames(server.broker.parts.turn.input)
    this.#server = server
  }

  /** A client that waits for an answer counts as active. */
  override get lastSeenMs(): number {
    return this.#open.length > 0 ? this.broker.parts.now() : super.lastSeenMs
  }

  override get heldBytes(): number {
    return super.heldBytes + this.#openBytes
  }

  /** The memory for the answers to Fetch. Only a consumer has it, from its first Fetch on. */
  get answerMemory(): AnswerMemory {
    return (this.#answerMemory ??= new AnswerMemory(this, this.session!.owner, this.broker.parts))
  }

  answer(open: OpenRequest, pieces: readonly Uint8Array[]): void {
    open.answer = pieces
    this.activeMs = this.broker.parts.now()
    for (let first = this.#open[0]; first?.answer; first = this.#open[0]) {
      this.#open.shift()
      this.#openBytes -= first.bytes
      if (!this.ended) this.#send(first.answer)
    }
    this.continueLater()
    if (this.#stopStep > 0) this.broker.parts.clock.endOfTurn(() => this.#stopIfAnswered())
  }

  /**
   * librdkafka connects to a node again and again while that is a leader, or has not answered a Metadata request. Its pause grows to
   * 10 s, so it misses the return of the node. Therefore a node that stops first lets the others learn of that. Then:
   *
   *   1. It answers what it has received, and closes the connections that have all answers.
   *   2. It closes those that still wait.
   *   3. It closes those to the coordinator. Their end makes a client ask for metadata on another connection.
   */
  override close(reason: Reason, why?: string, facts?: RefusalFacts): void {
    const { clock, cluster } = this.broker.parts
    if (reason !== Reason.serverShuttingDown || cluster.alone || this.state !== 'connected')
      return super.close(reason, why, facts)
    this.#cancelStopTimer ??= clock.every(stopStepMs, () => {
      if (++this.#stopStep >= (this.isToCoordinator ? 3 : 2)) return super.close(reason, why, facts)
      for (const { answer, call } of this.#open) if (!answer) call?.onStopping?.()
      this.#stopIfAnswered()
    })
  }

  /** Kafka needs no receipts, because Produce does not use `PublishPort.publish`. */
  receipt(): void {}

  override authenticate(_reason: number, data: Uint8Array | undefined): void {
    this.#server.logIns.challenge(this, data)
  }

  override drained(): void {
    this.#answerMemory?.drained()
    super.drained()
  }

  protected override get mustWait(): boolean {
    return this.#open.at(-1)?.isPipelined === false || super.mustWait
  }

  protected override get isFull(): boolean {
    return this.#open.length >= maxOpen.requests || this.#openBytes >= maxOpen.bytes
  }

  protected nextFrame(): Buffer | undefined {
    const { packetBytesBeforeConnect } = this.broker.parts.limits
    const maxBytes = this.#maxRequestBytes()
    // Without SASL, the first request can be a full batch. The client is logged in before the rest of it is kept.
    const head = this.state === 'opened' && this.input.largeProduce(packetBytesBeforeConnect, maxBytes)
    if (head) {
      if (head.length < packetBytesBeforeConnect) return undefined
      this.#server.beginsLarge(this, head)
      if (this.mustWait) return undefined
    }
    if (this.input.nextBytes >= longRequestBytes && this.waitsForTurn()) return undefined
    return this.input.next(this.state === 'connected' ? maxBytes : packetBytesBeforeConnect)
  }

  protected handle(frame: Buffer): void {
    const open = { bytes: frame.length, isPipelined: false }
    this.#open.push(open)
    this.#openBytes += open.bytes
    this.#server.request(this, frame, open)
  }

  protected failing(error: Error): void {
    this.#server.logIns.failing(this, error)
  }

  protected override streamEnded(): void {
    this.#answerMemory?.close()
  }

  protected override finished(): void {
    this.#cancelStopTimer?.()
    for (const { answer, call } of this.#open.splice(0)) if (!answer) call?.onClosed?.()
    this.#server.closed(this)
  }

  #stopIfAnswered(): void {
    if (!this.isToCoordinator && this.#open.length === 0 && this.unreadBytes === 0)
      super.close(Reason.serverShuttingDown)
  }

  /** The size limit for the next request of a client that is logged in. */
  #maxRequestBytes(): number {
    const { limits, turn } = this.broker.parts
    const packetBytes = Math.max(limits.packetBytes, requestBytes.least)
    const usualBytes = packetBytes + requestBytes.headers
    if (!this.input.largeProduce(usualBytes, Infinity)) return usualBytes
    const shareBytes = Math.floor(produceBytes.inputShare * turn.input.maxBytes)
    return Math.max(usualBytes, Math.min(produceBytes.factor * packetBytes, shareBytes))
  }

  #send(pieces: readonly Uint8Array[]): void {
    for (const piece of pieces) this.output.frame(piece)
    this.#answerMemory?.sent(pieces.reduce((sum, { length }) => sum + length, 0))
  }
}
