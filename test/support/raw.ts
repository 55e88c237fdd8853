import { createConnection } from 'node:net'
import mqttPacket, { type IConnectPacket, type Packet } from 'mqtt-packet'
import { WebSocket } from 'ws'
import type { TestBroker } from './broker.ts'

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
  readonly #waiting: (() => void)[] = []
  #pipe!: Pipe
  /** The bytes of an incomplete packet, and how many more it needs. */
  #rest: Buffer[] = []
  #missingBytes = 0

  private constructor(version: 3 | 4 | 5) {
    this.#version = version
  }

  /** Opens a connection without sending CONNECT. */
  static async open(broker: TestBroker, version: 3 | 4 | 5 = 5, transport: Transport = 'tcp'): Promise<RawClient> {
    const client = new RawClient(version)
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

  /** Expects that the next packet answers a PINGREQ: the broker has nothing else to send. */
  async expectQuiet(): Promise<void> {
    this.bytes('c0 00')
    await this.expect('pingresp')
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

  async #until(done: () => boolean, what: string): Promise<void> {
    const deadline = Date.now() + 10_000
    while (!done()) {
      const left = deadline - Date.now()
      if (left <= 0)
        throw new Error(`waited 10 s for ${what}; have ${this.packets.map(describe).join(', ') || 'nothing'}`)
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, left)
        this.#waiting.push(() => {
          clearTimeout(timer)
          resolve()
        })
      })
    }
  }

  #wake(): void {
    for (const wake of this.#waiting.splice(0)) wake()
  }

  #close(): void {
    this.closed = true
    this.#wake()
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
    this.#wake()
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
