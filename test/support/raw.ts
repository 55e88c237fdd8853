import { createConnection } from 'node:net'
import mqttPacket, { type IConnectPacket, type Packet } from 'mqtt-packet'
import { WebSocket } from 'ws'
import type { Store } from '../../src/store/port.ts'
import type { TestBroker } from './broker.ts'
import { Condition } from './condition.ts'

export type Transport = 'tcp' | 'ws'

/** A received packet, as mqtt-packet decodes it, with its bytes. */
export type Received = Packet & { readonly raw: Buffer } & Record<string, unknown>

interface Pipe {
  write(bytes: Uint8Array): void
  end(): void
  destroy(): void
}

/**
 * A client that sends only what the test tells it to, and stores the received packets. Each `expect…` method waits for
 * the next packet and fails if it is a different one.
 */
export class RawClient {
  readonly packets: Received[] = []
  closed = false
  readonly #version: 3 | 4 | 5
  readonly #changed = new Condition()
  /** Only with TEST_STORE=disk, and if the broker runs in this process. */
  readonly #store: Store | undefined
  #pipe!: Pipe
  /** The bytes of an incomplete packet, and how many more it needs. */
  #rest: Buffer[] = []
  #missingBytes = 0

  private constructor({ node }: Partial<TestBroker>, version: 3 | 4 | 5) {
    this.#store = process.env.TEST_STORE === 'disk' ? node?.broker.parts.store : undefined
    this.#version = version
  }

  /** Opens a connection without sending CONNECT. */
  static async open(broker: TestBroker, version: 3 | 4 | 5 = 5, transport: Transport = 'tcp'): Promise<RawClient> {
    const client = new RawClient(broker, version)
    if (transport === 'tcp') {
      const socket = createConnection({ port: broker.port, host: '127.0.0.1', noDelay: true })
      socket.on('data', (chunk: Buffer) => client.#data(chunk))
      socket.on('error', () => {})
      socket.on('close', () => client.#close())
      await new Promise<void>((resolve) => socket.once('connect', resolve))
      client.#pipe = { write: (b) => socket.write(b), end: () => socket.end(), destroy: () => socket.destroy() }
    } else {
      const socket = new WebSocket(broker.ws, 'mqtt')
      socket.on('message', (data: Buffer) => client.#data(data))
      socket.on('error', () => {})
      socket.on('close', () => client.#close())
      await new Promise<void>((resolve) => socket.once('open', resolve))
      client.#pipe = { write: (b) => socket.send(b), end: () => socket.close(), destroy: () => socket.terminate() }
    }
    return client
  }

  /** Connects and checks that CONNACK reports success. */
  static async connect(
    broker: TestBroker,
    version: 3 | 4 | 5 = 5,
    connect: Partial<IConnectPacket> = {},
    transport: Transport = 'tcp',
  ): Promise<RawClient> {
    const client = await RawClient.open(broker, version, transport)
    client.send(connectPacket(version, connect))
    const connack = await client.expect('connack')
    const code = version === 5 ? connack.reasonCode : connack.returnCode
    if (code !== 0) throw new Error(`CONNECT was refused with ${String(code)}`)
    return client
  }

  /** Sends a packet that mqtt-packet encodes. */
  send(packet: Packet): this {
    return this.bytes(mqttPacket.generate(packet, { protocolVersion: this.#version }))
  }

  /** Sends raw bytes; a string is hexadecimal and may contain spaces. */
  bytes(bytes: Uint8Array | string): this {
    this.#pipe.write(typeof bytes === 'string' ? Buffer.from(bytes.replaceAll(' ', ''), 'hex') : bytes)
    return this
  }

  /** Returns and removes the next packet. */
  async next(what = 'packet'): Promise<Received> {
    await this.#until(() => this.packets.length > 0 || this.closed, `a ${what}`)
    const packet = this.packets.shift()
    if (!packet) throw new Error(`the connection closed; a ${what} was expected`)
    return packet
  }

  /** Returns and removes the next packet, which must have this type. */
  async expect(cmd: Packet['cmd']): Promise<Received> {
    const packet = await this.next(cmd)
    if (packet.cmd !== cmd) throw new Error(`expected ${cmd}, got ${describe(packet)}`)
    return packet
  }

  /** The answer to CONNECT, which a temporary refusal may leave out. */
  async connack(): Promise<Received | 'closed'> {
    await this.#until(() => this.packets.length > 0 || this.closed, 'a connack')
    return this.packets.length > 0 ? this.expect('connack') : 'closed'
  }

  /** Expects the connection to close without another packet. */
  async expectClosed(): Promise<void> {
    await this.#until(() => this.closed || this.packets.length > 0, 'the end of the connection')
    const [packet] = this.packets
    if (packet) throw new Error(`expected the connection to close, got ${describe(packet)}`)
  }

  /** Expects the connection to close; with MQTT 5 after a DISCONNECT with this reason code. */
  async expectDisconnect(reason: number): Promise<void> {
    if (this.#version === 5) {
      const packet = await this.expect('disconnect')
      if (packet.reasonCode !== reason)
        throw new Error(`expected DISCONNECT 0x${reason.toString(16)}, got ${describe(packet)}`)
    }
    await this.expectClosed()
  }

  /** Returns and removes all packets that the broker has to send, which are those before the answer to a PINGREQ. */
  async remaining(): Promise<Received[]> {
    const packets = await this.#ping()
    const store = this.#store
    if (!store) return packets
    // PINGRESP overtakes the packets that wait for the disk. The end of one sync can cause a record that needs another.
    for (let syncs = 0; syncs < 2; syncs++) {
      await new Promise<void>((resolve) => store.whenDurable(store.sync(), resolve))
      packets.push(...(await this.#ping()))
    }
    return packets
  }

  /** Expects that the broker answers, and has nothing else to send. */
  async expectQuiet(): Promise<void> {
    const [packet] = await this.remaining()
    if (packet) throw new Error(`expected pingresp, got ${describe(packet)}`)
  }

  /** Subscribes to one filter and returns the granted QoS or reason code. */
  async subscribe(
    filter: string,
    qos: 0 | 1 | 2 = 0,
    options: { nl?: boolean; rap?: boolean; rh?: 0 | 1 | 2; id?: number } = {},
  ): Promise<number> {
    const { id, ...flags } = options
    this.send({
      cmd: 'subscribe',
      messageId: 9,
      subscriptions: [{ topic: filter, qos, ...(this.#version === 5 && { nl: false, rap: false, rh: 0, ...flags }) }],
      ...(id !== undefined && { properties: { subscriptionIdentifier: id } }),
    })
    const suback = await this.expect('suback')
    return (suback.granted as number[])[0]!
  }

  /** Sends a PUBLISH; give `messageId` for QoS 1 and 2. */
  publish(topic: string, payload: string | Buffer = '', options: Record<string, unknown> = {}): this {
    return this.send({ cmd: 'publish', topic, payload, qos: 0, dup: false, retain: false, ...options })
  }

  /** Closes the network connection without DISCONNECT. */
  async drop(): Promise<void> {
    this.#pipe.destroy()
    await this.#until(() => this.closed, 'the end of the connection')
  }

  /** Sends DISCONNECT and waits for the connection to close. */
  async disconnect(reasonCode = 0, properties: Record<string, unknown> = {}): Promise<void> {
    this.send({ cmd: 'disconnect', reasonCode, properties })
    await this.#until(() => this.closed, 'the end of the connection')
  }

  /** @returns the packets before PINGRESP */
  async #ping(): Promise<Received[]> {
    this.bytes('c0 00')
    const end = (): number => this.packets.findIndex(({ cmd }) => cmd === 'pingresp')
    await this.#until(() => end() >= 0 || this.closed, 'a pingresp')
    if (end() < 0) throw new Error(`the connection closed; a pingresp was expected; have ${this.#unread()}`)
    return this.packets.splice(0, end() + 1).slice(0, -1)
  }

  #unread(): string {
    return this.packets.map(describe).join(', ') || 'nothing'
  }

  #until(done: () => boolean, what: string): Promise<void> {
    return this.#changed.until(done, () => `${what}; have ${this.#unread()}`)
  }

  #close(): void {
    this.closed = true
    this.#changed.notifyAll()
  }

  #data(chunk: Buffer): void {
    this.#rest.push(chunk)
    this.#missingBytes -= chunk.length
    if (this.#missingBytes > 0) return
    let bytes = Buffer.concat(this.#rest)
    for (;;) {
      const length = frameLength(bytes) ?? bytes.length + 1
      this.#missingBytes = length - bytes.length
      if (this.#missingBytes > 0) break
      this.packets.push(decode(bytes.subarray(0, length), this.#version))
      bytes = bytes.subarray(length)
    }
    this.#rest = [bytes]
    this.#changed.notifyAll()
  }
}

export function connectPacket(version: 3 | 4 | 5, connect: Partial<IConnectPacket> = {}): Packet {
  return {
    cmd: 'connect',
    protocolId: version === 3 ? 'MQIsdp' : 'MQTT',
    protocolVersion: version,
    clean: true,
    clientId: 'raw',
    keepalive: 0,
    ...connect,
  }
}

function decode(frame: Buffer, version: 3 | 4 | 5): Received {
  let decoded: Packet | undefined
  const parser = mqttPacket.parser({ protocolVersion: version })
  parser.on('packet', (packet) => (decoded = packet))
  parser.on('error', (fault: Error) => {
    throw new Error(`the broker sent ${frame.toString('hex')}: ${fault.message}`)
  })
  parser.parse(frame)
  return Object.assign(decoded!, { raw: Buffer.from(frame) }) as Received
}

function frameLength(bytes: Buffer): number | undefined {
  let length = 0
  for (let i = 1, scale = 1; i < bytes.length; i++, scale *= 128) {
    length += (bytes[i]! & 127) * scale
    if (bytes[i]! < 128) return 1 + i + length
  }
  return undefined
}

function describe(packet: Received): string {
  return `${packet.cmd} ${packet.raw.toString('hex')}`
}
