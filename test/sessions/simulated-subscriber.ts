import { finish } from '../../src/base/util/steps.ts'
import { packetIdOf } from '../../src/sessions/ring.ts'
import type { Session } from '../../src/sessions/session.ts'
import { InProcessBroker, type InProcessClient } from '../support/in-process-broker.ts'

/** `close`: the socket closes without DISCONNECT. `takeover`: the broker learns of it only from the next CONNECT. */
type Ending = 'disconnect' | 'close' | 'takeover'

/** How a client handles messages. By default, it acknowledges each one at once. */
export interface Client {
  /** It reads its socket only at this interval. */
  readonly pollMs?: number
  /** It fails if one read has more messages. */
  readonly mostAcks?: number
  /** The work for each message, which precedes the acknowledgement. */
  readonly workMs?: number
  /** It fails if the response to a request could take longer, because it waits behind the messages in flight. */
  readonly timeoutMs?: number
  /** How its connection ends when it fails. */
  readonly ending?: Ending
}

const stepMs = 5

/** An MQTT 3.1.1 subscriber with a persistent session and QoS 1, and its broker, in simulated time. It reconnects when it fails. */
export class SimulatedSubscriber {
  readonly session: Session
  failures = 0
  acknowledged = 0
  mostInFlight = 0
  readonly #server = new InProcessBroker()
  readonly #client: Client
  readonly #roundTripMs: number
  #connection: InProcessClient
  /** The messages in flight, with the time at which the broker receives their PUBACK. */
  #acks: { readonly packetId: number; readonly atMs: number }[] = []
  #busyUntilMs = 0
  #read = { atMs: 0, messages: 0 }

  constructor(client: Client, roundTripMs: number) {
    this.#client = client
    this.#roundTripMs = roundTripMs
    finish(this.#server.broker.parts.stored.restore([]))
    this.#connection = this.#connect().subscribe('a', 1)
    this.session = this.#server.broker.parts.sessions.get('subscriber')!
  }

  publish(count: number, retain = false): void {
    const payload = Buffer.from('x')
    for (let at = 0; at < count; at++)
      this.#server.broker.inject({ topic: retain ? `r/${at}` : 'a', payload, qos: 1, retain })
    this.#server.runTurns()
  }

  subscribeToRetained(count: number): void {
    this.publish(count, true)
    this.#connection.subscribe('r/#', 1)
  }

  /** @param backlog the messages that are published in between */
  reconnect(ending: Ending, backlog = 0): void {
    if (ending === 'disconnect') this.#connection.send({ cmd: 'disconnect' })
    else if (ending === 'close') this.#connection.close()
    this.publish(backlog)
    this.#acks = []
    this.#busyUntilMs = 0
    this.#read = { atMs: 0, messages: 0 }
    this.#connection = this.#connect()
  }

  /** Lets time pass, while messages are published at an even rate. */
  run(ms: number, perSecond = 0): void {
    const dueAt = (passedMs: number): number => Math.floor((passedMs * perSecond) / 1000)
    for (let passedMs = 0; passedMs < ms; passedMs += stepMs) {
      this.#step()
      this.publish(dueAt(passedMs + stepMs) - dueAt(passedMs))
    }
  }

  drain(): void {
    while (this.session.waiting + this.session.unacked > 0) this.#step()
  }

  #connect(): InProcessClient {
    return this.#server
      .open(4)
      .send({ cmd: 'connect', protocolVersion: 4, clientId: 'subscriber', clean: false, keepalive: 0 })
  }

  #step(): void {
    const server = this.#server
    // Decoding the packets of each step would take most of the test's time. The outbox shows which messages are new.
    this.#connection.discardPackets()
    const { head = 0, unacked = 0 } = this.session.outbox ?? {}
    while (this.#acks.length < unacked) {
      if (this.#receive(packetIdOf(head + this.#acks.length))) continue
      this.failures++
      return this.reconnect(this.#client.ending ?? 'close')
    }
    this.mostInFlight = Math.max(this.mostInFlight, this.#acks.length)
    // The broker needs a tick only every 100 ms.
    if ((server.nowMs + stepMs) % 100 === 0) server.advance(stepMs)
    else server.nowMs += stepMs
    const later = this.#acks.findIndex(({ atMs }) => atMs > server.nowMs)
    const due = this.#acks.splice(0, later < 0 ? Infinity : later)
    this.acknowledged += due.length
    if (due.length > 0)
      this.#connection.bytes(Buffer.from(due.flatMap(({ packetId: id }) => [0x40, 2, id >> 8, id & 255])))
  }

  /** Handles a message that the broker sends now. False: the client fails. */
  #receive(packetId: number): boolean {
    const { pollMs, mostAcks = Infinity, workMs = 0, timeoutMs = Infinity } = this.#client
    const { nowMs } = this.#server
    const oneWayMs = this.#roundTripMs / 2
    const arrivalMs = nowMs + oneWayMs
    const readMs = pollMs === undefined ? arrivalMs : (Math.floor(arrivalMs / pollMs) + 1) * pollMs
    if (readMs !== this.#read.atMs) this.#read = { atMs: readMs, messages: 0 }
    this.#busyUntilMs = Math.max(this.#busyUntilMs, readMs) + workMs
    const atMs = this.#busyUntilMs + oneWayMs
    this.#acks.push({ packetId, atMs })
    return ++this.#read.messages <= mostAcks && atMs - nowMs <= timeoutMs
  }
}
