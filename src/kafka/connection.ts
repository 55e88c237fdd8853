import type { BrokerParts } from '../broker/parts.ts'
import { checkClient, type Peer } from '../connections/peer.ts'
import type { ProtocolListener } from '../connections/protocol-server.ts'
import type { Bytes, ByteStream, StreamEvents } from '../host.ts'
import type { Reason } from '../message/reason.ts'
import { ClosedByBroker } from '../mqtt/closed-by-broker.ts'
import type { ListenerRules } from '../mqtt/listener-rules.ts'
import { Output } from '../mqtt/output.ts'
import type { Durability } from '../store/port.ts'
import { AnswerMemory } from './answer-memory.ts'
import { RequestFrames } from './wire/request-frames.ts'
import type { RefusalFacts } from '../message/reason.ts'

/** The place of a request in the order of the answers. */
export interface OpenRequest {
  readonly bytes: number
  isPipelined: boolean
  answer?: readonly Uint8Array[]
  call?: { onClosed?: () => void }
}

export interface KafkaConnectionEvents {
  request(peer: KafkaConnection, frame: Buffer, open: OpenRequest): void
  beginsLarge(peer: KafkaConnection, head: Buffer): void
  challenge(peer: KafkaConnection, data: Uint8Array | undefined): void
  /** The last chance to answer. */
  failing(peer: KafkaConnection, error: Error): void
  closed(peer: KafkaConnection, error: Error | undefined): void
}

/** Above these, the next request waits for an answer. */
const maxOpen = { requests: 256, bytes: 8 * 1024 * 1024 }
/** While requests wait, the socket is read up to this, so that its end is noticed. */
const readAheadBytes = 64 * 1024
/** A request can hold a message of `limits.packetBytes`, or the default batch of a client, with its headers. */
const requestBytes = { least: 1024 * 1024, headers: 64 * 1024 }
/** Produce has a batch for each partition, so it may be this many times as large, up to a part of the memory for input. */
const produceBytes = { factor: 8, inputShare: 1 / 4 }

/** A request of this size can have enough items to use up a client's slice of a turn. */
const longRequestBytes = 1024

/** The server's side of one Kafka connection. It begins requests while it has space, and sends the answers in their order. */
export class KafkaConnection implements Peer, StreamEvents {
  state: Peer['state'] = 'opened'
  readonly transport: ByteStream
  readonly listener: ListenerRules
  readonly listenerName: string
  readonly durability: Durability
  readonly output: Output
  clientId = ''
  /** The `client.id` as the client has sent it. `clientId` is its form for logs, rules and operators. */
  sentClientId = ''
  username: Peer['username']
  isIdentified = false
  authenticationMethod: Peer['authenticationMethod']
  topicPrefix: Peer['topicPrefix']
  session: Peer['session']
  allowance: Peer['allowance']
  endedWhileHeld: Peer['endedWhileHeld']
  ended = false
  heldAcks = 0
  heldSyncs = 0
  /** The handler that publishes sets it. */
  receipt: Peer['receipt'] = () => {}
  readonly #parts: BrokerParts
  readonly #events: KafkaConnectionEvents
  readonly #frames: RequestFrames
  readonly #open: OpenRequest[] = []
  /** Continues at once, so that `Pace` sees the time that it takes. */
  readonly #paced = {
    release: (): void => {
      this.#holds--
      this.#continue(true)
    },
  }
  #answerMemory: AnswerMemory | undefined
  #openBytes = 0
  #holds = 0
  #isPaused = false
  #isScheduled = false
  #lastSeenMs: number

  constructor(stream: ByteStream, listener: ProtocolListener, parts: BrokerParts, events: KafkaConnectionEvents) {
    this.transport = stream
    this.listener = listener.rules
    this.listenerName = listener.name
    this.durability = listener.durability ?? parts.durabilityPolicy.durability
    this.output = new Output(stream, parts.turn, parts.limits.unsentBytes)
    this.output.listener = {
      drained: () => {
        this.#answerMemory?.drained()
        this.#continueLater()
      },
    }
    this.#parts = parts
    this.#events = events
    this.#frames = new RequestFrames(parts.turn.input)
    this.#lastSeenMs = parts.now()
  }

  get remote(): string {
    return this.transport.remote
  }

  get version(): 5 {
    return 5
  }

  /** Closes an idle connection after 10 minutes, which Kafka's clients expect. */
  get keepAliveSeconds(): number {
    return 400
  }

  get scheme(): string {
    return this.transport.protocol === 'tls' ? 'kafkas' : 'kafka'
  }

  get isHeld(): boolean {
    return this.#holds > 0
  }

  /** A client that waits for the broker counts as active. */
  get lastSeenMs(): number {
    return this.isHeld || this.#open.length > 0 ? this.#parts.now() : this.#lastSeenMs
  }

  get unreadBytes(): number {
    return this.#frames.unreadBytes
  }

  get inputBytes(): number {
    return this.#frames.memoryBytes
  }

  get heldBytes(): number {
    return this.inputBytes + this.#openBytes + this.output.waitingBytes
  }

  /** Only a consumer has it, from its first Fetch on. */
  get answerMemory(): AnswerMemory {
    return (this.#answerMemory ??= new AnswerMemory(this, this.session!.owner, this.#parts))
  }

  data(chunk: Bytes): void {
    if (this.state === 'closed') return
    this.output.traffic.bytesIn += chunk.length
    this.#frames.add(chunk)
    this.#continue()
    const { input } = this.#parts.turn
    if (input.bytes > input.maxBytes && this.inputBytes >= readAheadBytes) input.makeSpace()
  }

  /** Requests that have arrived are still handled: a producer with `acks=0` does not wait for them. */
  closed(): void {
    this.ended = true
    this.output.close()
    this.#answerMemory?.close()
    this.endedWhileHeld?.()
    this.#continue()
  }

  hold(): void {
    this.#holds++
  }

  release(): void {
    if (--this.#holds === 0) this.#continueLater()
  }

  answer(open: OpenRequest, pieces: readonly Uint8Array[]): void {
    open.answer = pieces
    this.#lastSeenMs = this.#parts.now()
    for (let first = this.#open[0]; first?.answer; first = this.#open[0]) {
      this.#open.shift()
      this.#openBytes -= first.bytes
      if (!this.ended) this.#send(first.answer)
    }
    this.#continueLater()
  }

  authenticate(_reason: number, data: Uint8Array | undefined): void {
    this.#events.challenge(this, data)
  }

  close(reason: Reason, why?: string, facts?: RefusalFacts): void {
    this.fail(new ClosedByBroker(reason, why, facts))
  }

  fail(error: Error): void {
    if (this.state === 'closed') return
    this.#events.failing(this, error)
    this.#finish(error)
  }

  destroy(): void {
    this.transport.destroy()
  }

  #send(pieces: readonly Uint8Array[]): void {
    for (const piece of pieces) this.output.frame(piece)
    this.#answerMemory?.sent(pieces.reduce((sum, { length }) => sum + length, 0))
  }

  get #mustWait(): boolean {
    if (this.state === 'closed' || this.isHeld || this.#open.at(-1)?.isPipelined === false) return true
    return this.#isFull || (this.output.congested && !this.ended)
  }

  get #isFull(): boolean {
    return this.#open.length >= maxOpen.requests || this.#openBytes >= maxOpen.bytes
  }

  /** Not at once, because the caller may be in the middle of a change that the next request would see. */
  #continueLater(): void {
    if (this.#isScheduled || (this.unreadBytes === 0 && !this.ended)) return
    this.#isScheduled = true
    this.#parts.clock.endOfTurn(() => {
      this.#isScheduled = false
      this.#continue()
    })
  }

  #continue(hasTurn = false): void {
    checkClient(this, () => this.#beginRequests(hasTurn))
    if (this.ended && !this.isHeld && !this.#isFull) this.#finish(undefined)
    if (this.ended || this.state === 'closed') return
    const mustPause = this.#mustWait && this.unreadBytes >= readAheadBytes
    if (mustPause !== this.#isPaused) this.transport.pause((this.#isPaused = mustPause))
  }

  #beginRequests(hasTurn: boolean): void {
    const { limits, pace, now, turn } = this.#parts
    const sinceMs = now()
    const packetBytes = Math.max(limits.packetBytes, requestBytes.least)
    const usualBytes = packetBytes + requestBytes.headers
    const mostBytes = Math.min(
      produceBytes.factor * packetBytes,
      Math.floor(produceBytes.inputShare * turn.input.maxBytes),
    )
    while (!this.#mustWait) {
      const maxBytes = this.#frames.largeProduce(usualBytes, Infinity) ? Math.max(usualBytes, mostBytes) : usualBytes
      // Without SASL, the first request can be a full batch. The client is logged in before the rest of it is kept.
      const head = this.state === 'opened' && this.#frames.largeProduce(limits.packetBytesBeforeConnect, maxBytes)
      if (head) {
        if (head.length < limits.packetBytesBeforeConnect) return
        this.#events.beginsLarge(this, head)
        continue
      }
      if (!hasTurn && this.#frames.nextBytes >= longRequestBytes && pace.longMustWait(this, this.#paced))
        return this.hold()
      hasTurn = false
      const frame = this.#frames.next(this.state === 'connected' ? maxBytes : limits.packetBytesBeforeConnect)
      if (frame === undefined) return
      const open = { bytes: frame.length, isPipelined: false }
      this.#open.push(open)
      this.#openBytes += open.bytes
      this.output.traffic.othersIn++
      this.#events.request(this, frame, open)
      if (this.unreadBytes > 0 && !this.#mustWait && pace.mustWait(this, sinceMs, this.#paced)) this.hold()
    }
  }

  #finish(error: Error | undefined): void {
    if (this.state === 'closed') return
    this.state = 'closed'
    this.#frames.clear()
    this.output.end()
    for (const { answer, call } of this.#open.splice(0)) if (!answer) call?.onClosed?.()
    this.#events.closed(this, error)
  }
}
