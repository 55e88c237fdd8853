import type { IConnectPacket, IPublishPacket, ISubackPacket } from 'mqtt-packet'
import {
  type Definition,
  type QueueDefinition,
  queueDefaults,
  type StreamDefinition,
  streamDefaults,
} from '../../src/destinations/definition.ts'
import { InProcessBroker, type InProcessClient } from '../support/in-process-broker.ts'

type Options = ConstructorParameters<typeof InProcessBroker>[0]
type UserProperties = Record<string, string | string[]>

/** A broker with `$queue/q` or `$stream/s` for the topics `t/#`, and a publisher. */
export class DestinationBroker extends InProcessBroker {
  readonly publisher = this.client('publisher')

  static queue(definition: Partial<QueueDefinition> = {}, options: Options = {}) {
    return new DestinationBroker('$queue/q', { ...queueDefaults, filter: 't/#', ...definition }, options)
  }

  static stream(definition: Partial<StreamDefinition> = {}, options: Options = {}) {
    return new DestinationBroker('$stream/s', { ...streamDefaults, filter: 't/#', ...definition }, options)
  }

  constructor(
    readonly address: string,
    definition: Definition,
    options: Options,
  ) {
    super(options)
    this.broker.destinations.declare(address, definition, 'api')
    // The next tick creates the other partitions.
    if (definition.partitions !== undefined) this.suspend(100)
  }

  get destination() {
    return this.broker.destinations.hosted.get(this.address)!.destination
  }

  /** @returns the reason code of PUBACK */
  publish(payload: string, topic = 't/a', properties: IPublishPacket['properties'] = {}) {
    const [puback] = this.publisher.publish(topic, payload, { qos: 1, messageId: 1, properties }).takePackets()
    return (puback as { reasonCode: number }).reasonCode
  }

  /** Publishes the numbers from 0 to `count` - 1. */
  fill(count: number, topicOf = (_: number) => 't/a') {
    for (let n = 0; n < count; n++)
      this.broker.inject({ topic: topicOf(n), payload: Buffer.from(`${n}`), qos: 1, retain: false })
    this.runTurns()
  }

  consumer(
    name: string,
    options: { prefetch?: number; qos?: 0 | 1 | 2; filter?: string; with?: UserProperties; keeps?: boolean } = {},
  ) {
    const consumer = this.connect(name, options)
    consumer.subscribe(options.filter ?? this.address, options.qos ?? 1, options.with)
    return consumer
  }

  connect(clientId: string, { prefetch = 100, keeps = false } = {}) {
    const properties: IConnectPacket['properties'] = {
      receiveMaximum: prefetch,
      sessionExpiryInterval: keeps ? 600 : 0,
    }
    return new TestConsumer(
      this.open().send({ cmd: 'connect', protocolVersion: 5, clientId, clean: !keeps, properties }),
    )
  }
}

class TestConsumer {
  readonly packets: ReturnType<InProcessClient['takePackets']> = []
  /** Received, and not acknowledged. */
  readonly open: IPublishPacket[] = []
  #new: string[] = []

  constructor(readonly client: InProcessClient) {}

  get suback() {
    this.#receive()
    return this.packets.findLast(({ cmd }) => cmd === 'suback') as ISubackPacket
  }

  subscribe(topic: string, qos: 0 | 1 | 2 = 1, userProperties?: UserProperties) {
    this.client.send({
      cmd: 'subscribe',
      messageId: 1,
      subscriptions: [{ topic, qos }],
      ...(userProperties && { properties: { userProperties } }),
    })
  }

  /** The payloads since the last call. */
  take() {
    this.#receive()
    return this.#new.splice(0)
  }

  /** Answers all open messages. */
  ack(reasonCode = 0) {
    this.#receive()
    const open = this.open.splice(0).filter(({ qos }) => qos > 0)
    if (open.length > 0)
      this.client.send(
        ...open.map(({ qos, messageId }) => ({
          cmd: qos === 1 ? ('puback' as const) : ('pubrec' as const),
          messageId: messageId!,
          reasonCode,
        })),
      )
    return open.length
  }

  drain() {
    while (this.ack() > 0);
    return this.take()
  }

  #receive() {
    for (const packet of this.client.takePackets())
      if (packet.cmd !== 'publish') this.packets.push(packet)
      else {
        this.open.push(packet)
        this.#new.push(packet.payload.toString())
      }
  }
}

export const numbers = (from: number, to: number) => Array.from({ length: to - from }, (_, n) => `${from + n}`)
