import {
  connect as connectInstalled,
  type IClientOptions,
  type IConnackPacket,
  type IPublishPacket,
  type MqttClient,
  type Packet,
} from 'mqtt'
import { onTestFinished } from 'vitest'
import { Condition } from '../../support/condition.ts'
import type { TestBroker } from '../../support/broker.ts'

// Tests with mqtt.js, an independent client implementation.

// test/library/client/older-mqtt.test.ts sets the variable.
const connect =
  process.env['TEST_MQTT'] === 'older'
    ? ((await import('mqtt-older')).connect as unknown as typeof connectInstalled)
    : connectInstalled

export const versions = [3, 4, 5] as const
export type Version = (typeof versions)[number]
export const transports = ['tcp', 'tls', 'ws', 'wss'] as const
export type Transport = (typeof transports)[number]

export interface JoinOptions extends IClientOptions {
  readonly transport?: Transport
  /** Called before the client sends or receives anything. */
  readonly prepare?: (mqtt: MqttClient) => void
}

/** An mqtt.js client that records its packets. */
export class Client {
  readonly mqtt: MqttClient
  /** Received messages that `take` has not returned yet. */
  readonly inbox: IPublishPacket[] = []
  /** All received packets, in order. */
  readonly received: Packet[] = []
  readonly sent: Packet[] = []
  connack!: IConnackPacket
  readonly #bell = new Condition()

  private constructor(broker: TestBroker, version: Version, { transport = 'tcp', prepare, ...options }: JoinOptions) {
    const url = {
      tcp: `mqtt://127.0.0.1:${broker.port}`,
      tls: broker.tls.replace('tls', 'mqtts'),
      ws: broker.ws,
      wss: broker.wss,
    }
    this.mqtt = connect(url[transport], {
      protocolVersion: version,
      protocolId: version === 3 ? 'MQIsdp' : 'MQTT',
      // No automatic reconnection, unless the test sets another value.
      reconnectPeriod: 0,
      connectTimeout: 20_000,
      ...options,
    })
    onTestFinished(() => this.mqtt.endAsync(true))
    prepare?.(this.mqtt)
    this.mqtt.on('message', (topic, _payload, packet) => {
      this.inbox.push({ ...packet, topic })
      this.#bell.notifyAll()
    })
    this.mqtt.on('packetreceive', (packet) => {
      // A copy, because mqtt.js then replaces a topic alias with its topic.
      this.received.push({ ...packet })
      this.#bell.notifyAll()
    })
    this.mqtt.on('packetsend', (packet) => this.sent.push(packet))
    this.mqtt.on('connect', (connack) => {
      this.connack = connack
      this.#bell.notifyAll()
    })
    for (const event of ['close', 'disconnect'] as const) this.mqtt.on(event, () => this.#bell.notifyAll())
  }

  /** Connects, and waits for CONNACK. @throws the error of mqtt.js when the connection is refused */
  static async join(broker: TestBroker, version: Version = 5, options: JoinOptions = {}): Promise<Client> {
    const client = new Client(broker, version, options)
    await new Promise<void>((resolve, reject) => {
      client.mqtt.once('connect', () => resolve())
      // This handler also ignores errors after the connection was established.
      client.mqtt.on('error', reject)
      client.mqtt.once('close', () => reject(new Error('closed before CONNACK')))
    })
    return client
  }

  /** Waits for the next `count` messages, and removes them from `inbox`. */
  async take(count: number): Promise<IPublishPacket[]> {
    await this.#bell.until(
      () => this.inbox.length >= count,
      () => `${this.inbox.length} of ${count} messages`,
    )
    return this.inbox.splice(0, count)
  }

  /** Waits for the next message. */
  async next(): Promise<IPublishPacket> {
    return (await this.take(1))[0]!
  }

  /** Waits until `done()` is true. Checks it after each packet and each event of the connection. */
  until(done: () => boolean, what: string): Promise<void> {
    return this.#bell.until(done, () => `${what}; have ${this.received.map(({ cmd }) => cmd).join(' ') || 'nothing'}`)
  }

  /** Publishes a message to itself, which arrives after all earlier ones. @returns the messages that arrived before it */
  async settled(): Promise<IPublishPacket[]> {
    const topic = `settled/${this.mqtt.options.clientId}`
    await this.mqtt.subscribeAsync(topic)
    await this.mqtt.publishAsync(topic, '', { qos: 1 })
    await this.until(() => this.inbox.some((message) => message.topic === topic), 'its own last message')
    return this.inbox.splice(0).filter((message) => message.topic !== topic)
  }

  /** Closes the connection without DISCONNECT. */
  async cut(): Promise<void> {
    this.mqtt.stream.destroy()
    await this.gone()
  }

  /** Waits until the connection is closed. */
  gone(): Promise<void> {
    return this.until(() => !this.mqtt.connected, 'the end of the connection')
  }

  /** Disconnects with DISCONNECT. */
  async leave(): Promise<void> {
    await this.mqtt.endAsync()
  }
}

/** A message in one line: `a/b=text q1 retain`. */
export function told({ topic, payload, qos, retain }: IPublishPacket): string {
  return `${topic}=${payload.toString()} q${qos}${retain ? ' retain' : ''}`
}

/** A payload whose pattern repeats after 251 bytes, so that lost or duplicate parts are detected. */
export function bytes(length: number): Buffer {
  return Buffer.from(Array.from({ length }, (_, at) => at % 251))
}
