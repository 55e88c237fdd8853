import { expect } from 'vitest'
import type { Broker } from '../../src/broker/broker.ts'
import type { Client } from '../../src/clients/connections/client.ts'
import { Message } from '../../src/base/message/message.ts'
import { MqttError, type Reason } from '../../src/base/message/reason.ts'
import { ClosedByBroker } from '../../src/mqtt/closed-by-broker.ts'
import { defaultListenerRules } from '../../src/mqtt/listener-rules.ts'

/** A protocol without packets: its client sends batches of topics. */
export class BatchClient implements Client {
  state: Client['state'] = 'connecting'
  readonly remote = '192.0.2.7:1'
  readonly transport = { remote: this.remote }
  readonly listener = defaultListenerRules
  readonly durability = 'fsync'
  readonly version = 5
  readonly authenticationMethod = undefined
  readonly ended = false
  readonly unreadBytes = 0
  readonly output = { unsentBytes: 0, writes: 0 }
  readonly keepAliveSeconds = 0
  readonly lastSeenMs: number
  clientId = ''
  username: Client['username']
  topicPrefix: Client['topicPrefix']
  session: Client['session']
  allowance: Client['allowance']
  endedWhileHeld: Client['endedWhileHeld']
  heldBytes = 0
  heldAcks = 0
  heldSyncs = 0
  /** The reason code of each receipt. */
  readonly receipts: number[] = []
  closedWith: Reason | Error | undefined
  readonly #unsent: string[] = []
  #holds = 0
  #sent = 0

  constructor(
    readonly broker: Broker,
    username?: string,
    password?: Uint8Array,
    clientId = 'batch',
  ) {
    this.lastSeenMs = broker.parts.now()
    broker.clients.open(this)
    broker.clients.logIn(this, { clientId, username, password, bytes: 100 }, () => (this.state = 'connected'))
  }

  send(...topics: string[]): this {
    this.#unsent.push(...topics)
    while (this.state === 'connected' && !this.isHeld && this.#unsent.length > 0)
      this.broker.publishing.publish(
        this,
        this.message((this.topicPrefix?.text ?? '') + this.#unsent.shift()),
        this.#sent++,
      )
    return this
  }

  message(name: string): Message {
    const topic = this.broker.parts.topics.named(name)
    return new Message(topic, 1, false, Buffer.alloc(0), 0, 0, undefined, Infinity, this.session)
  }

  receipt(id: number, _qos: number, reason: number): void {
    expect(id).toBe(this.receipts.length)
    this.receipts.push(reason)
  }

  get isHeld(): boolean {
    return this.#holds > 0
  }

  hold(): void {
    this.#holds++
  }

  release(): void {
    this.#holds--
    this.send()
  }

  authenticate(): void {
    expect.unreachable('it has no authentication method')
  }

  close(reason: Reason, why?: string): void {
    this.fail(new ClosedByBroker(reason, why))
  }

  destroy(): void {
    this.fail(new Error('destroyed'))
  }

  fail(error: Error): void {
    if (this.state === 'closed') return
    this.state = 'closed'
    this.closedWith = error instanceof MqttError || error instanceof ClosedByBroker ? error.reason : error
    this.broker.clients.closed(this, error)
  }
}
