import type { Duplex } from 'node:stream'
import mqttPacket, { type IConnackPacket, type IPublishPacket, type ISubscription, type Packet } from 'mqtt-packet'
import { causeOf, reasonWords } from '../../support/client/fault.ts'

/** The broker has stated that it lacks a feature that the check needs. */
export class UnsupportedFeature extends Error {}

type PacketOf<Type extends Packet['cmd']> = Extract<Packet, { cmd: Type }>

/** Far more than any check receives. */
const maxReceivedBytes = 1024 * 1024

/** A client that sends only what a check tells it to. Its methods throw when the expected answer does not arrive. */
export class CheckClient {
  /** Set once the broker has accepted the connection. */
  connack: IConnackPacket | undefined
  readonly #stream: Duplex
  readonly #version: 4 | 5
  readonly #timeoutMs: number
  readonly #received: Packet[] = []
  #isClosed = false
  #fault: Error | undefined
  #lastId = 0
  #wake: () => void = () => {}

  constructor(stream: Duplex, version: 4 | 5, timeoutMs: number) {
    this.#stream = stream
    this.#version = version
    this.#timeoutMs = timeoutMs
    const parser = mqttPacket.parser({ protocolVersion: version })
    parser.on('packet', (packet) => this.#received.push(packet))
    parser.on('error', (error: Error) => stream.destroy(error))
    let bytes = 0
    stream.on('data', (chunk: Buffer) => {
      try {
        if ((bytes += chunk.length) > maxReceivedBytes) throw new Error('the broker sent too much data')
        parser.parse(chunk)
      } catch (error) {
        stream.destroy(error as Error)
      }
      this.#wake()
    })
    stream.on('error', (error) => (this.#fault ??= error))
    stream.on('close', () => {
      this.#isClosed = true
      this.#wake()
    })
  }

  send(packet: Packet | Buffer): void {
    this.#stream.write(
      Buffer.isBuffer(packet) ? packet : mqttPacket.generate(packet, { protocolVersion: this.#version }),
    )
  }

  /** Takes the oldest packet of this type. */
  async next<Type extends Packet['cmd']>(type: Type): Promise<PacketOf<Type>> {
    const find = (): number => this.#received.findIndex(({ cmd }) => cmd === type)
    await this.#until(() => find() >= 0, this.#timeoutMs)
    if (find() >= 0) return this.#received.splice(find(), 1)[0] as PacketOf<Type>
    throw new Error(`no ${type.toUpperCase()}${this.#isClosed ? `: ${causeOf(this.#fault)}` : ' in time'}`)
  }

  /** The payloads of the next messages. */
  async payloads(count: number): Promise<string[]> {
    const payloads: string[] = []
    while (payloads.length < count) {
      const { payload, qos, messageId = 0 } = await this.next('publish')
      if (qos === 1) this.send({ cmd: 'puback', messageId })
      payloads.push(String(payload))
    }
    return payloads
  }

  async subscribe(topic: string, options: Partial<ISubscription> = {}, subscriptionIdentifier?: number): Promise<void> {
    const subscription = { topic, qos: 0, ...options } as const
    const properties = subscriptionIdentifier === undefined ? {} : { subscriptionIdentifier }
    this.send({ cmd: 'subscribe', messageId: ++this.#lastId, subscriptions: [subscription], properties })
    const granted = Number((await this.next('suback')).granted[0])
    this.#accepted('SUBSCRIBE', granted)
    if (granted < subscription.qos) throw new UnsupportedFeature(`the broker grants only QoS ${granted}`)
  }

  /** Publishes with QoS 1 by default, and waits for PUBACK or PUBREC. @returns the packet id in that answer */
  async publish(topic: string, payload: string, options: Partial<IPublishPacket> = {}): Promise<number | undefined> {
    const { qos = 1 } = options
    if (qos > (this.connack?.properties?.maximumQoS ?? 2))
      throw new UnsupportedFeature(`the broker does not support QoS ${qos}`)
    this.send({ cmd: 'publish', topic, payload, qos, dup: false, retain: false, messageId: ++this.#lastId, ...options })
    if (qos === 0) return undefined
    const { reasonCode = 0, messageId } = await this.next(qos === 1 ? 'puback' : 'pubrec')
    this.#accepted('PUBLISH', reasonCode)
    return messageId
  }

  /** Waits until the broker closes the connection. */
  async closed(extraMs = 0): Promise<void> {
    await this.#until(() => false, this.#timeoutMs + extraMs)
    if (!this.#isClosed) throw new Error('the connection stays open')
  }

  /** Sends DISCONNECT, and closes the connection. Never throws. */
  async disconnect(): Promise<void> {
    if (this.connack && this.#stream.writable) {
      this.send({ cmd: 'disconnect' })
      this.#stream.end()
      await this.#until(() => false, this.#timeoutMs)
    }
    this.drop()
  }

  /** Closes the connection without DISCONNECT. */
  drop(): void {
    this.#stream.destroy()
  }

  #accepted(request: string, code: number): void {
    if (code >= 0x80) throw new Error(`${request} was rejected: ${reasonWords(code, this.#version)}`)
  }

  /** Also ends when the connection is closed or the time is over. */
  async #until(isDone: () => boolean, limitMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    using _timer = setTimeout(resolve, limitMs)
    this.#wake = () => {
      if (this.#isClosed || isDone()) resolve()
    }
    this.#wake()
    await promise
  }
}
