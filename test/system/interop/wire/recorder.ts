import { createConnection, type Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import mqttPacket, { type Packet, type Parser } from 'mqtt-packet'
import { Condition } from '../../../support/condition.ts'

export const transports = ['TCP', 'TLS', 'WebSocket'] as const
export type Transport = (typeof transports)[number]

const upgradeRequest = [
  'GET /mqtt HTTP/1.1',
  'Host: 127.0.0.1',
  'Connection: Upgrade',
  'Upgrade: websocket',
  'Sec-WebSocket-Version: 13',
  'Sec-WebSocket-Protocol: mqtt',
  `Sec-WebSocket-Key: ${Buffer.alloc(16).toString('base64')}`,
  '\r\n',
].join('\r\n')

/** The first byte of a WebSocket frame that is a whole message. */
const Frame = { binary: 0x82, close: 0x88 } as const

/** A client that records what libraries hide: the boundaries of records and frames, and each step of the connection's end. */
export class Recorder {
  readonly packets: Packet[] = []
  /** The ways in which records or frames have departed from holding exactly one packet. */
  readonly boundaries = new Set<string>()
  readonly ending: string[] = []
  readonly #changed = new Condition()
  readonly #transport: Transport
  readonly #version: 4 | 5
  readonly #socket: Socket
  readonly #stream: Duplex
  #parser: Parser
  #unread = Buffer.alloc(0)
  #isOpen = false
  #isEnded = false

  /** @param ca the certificate of the broker */
  constructor(port: number, transport: Transport, version: 4 | 5, ca: Buffer) {
    this.#transport = transport
    this.#version = version
    this.#parser = this.#newParser()
    this.#socket = createConnection({ port, host: '127.0.0.1', noDelay: true, allowHalfOpen: true })
    const closed = (error?: NodeJS.ErrnoException | null): void => {
      // TLS reports its last records within the turn. EPIPE means that FIN came before the reset.
      const how = !error || error.code === 'EPIPE' ? 'FIN' : error.code === 'ECONNRESET' ? 'reset' : error.message
      setImmediate(() => this.#end(how))
    }
    // Node.js also emits `end` for a reset that directly follows data. An empty write gets the error, and sends nothing.
    this.#socket.on('end', () => this.#socket.write('', closed)).on('error', closed)
    this.#stream = transport === 'TLS' ? this.#startTls(ca) : this.#socket
    this.#stream.on('data', (bytes: Buffer) => {
      if (transport === 'WebSocket') this.#readFrames(bytes)
      else this.#readPackets(bytes)
      this.#changed.notifyAll()
    })
    if (transport === 'WebSocket') this.#socket.write(upgradeRequest)
    else
      this.#stream.once(transport === 'TLS' ? 'secureConnect' : 'connect', () => {
        this.#isOpen = true
        this.#changed.notifyAll()
      })
  }

  /** Sends the packets with one write. */
  send(...packets: (Packet | Buffer)[]): this {
    const options = { protocolVersion: this.#version }
    const bytes = Buffer.concat(packets.map((one) => (Buffer.isBuffer(one) ? one : mqttPacket.generate(one, options))))
    if (!this.#isEnded) this.#stream.write(this.#transport === 'WebSocket' ? frameOf(Frame.binary, bytes) : bytes)
    return this
  }

  opened(): Promise<this> {
    return this.#until(() => this.#isOpen, 'the handshake')
  }

  /** Waits until `count` packets of this type have arrived in total, or the connection has ended. */
  received(type: Packet['cmd'], count = 1): Promise<this> {
    return this.#until(() => this.all(type).length >= count, `${count} ${type}`)
  }

  ended(): Promise<this> {
    return this.#until(() => false, 'the end')
  }

  all<T extends Packet['cmd']>(type: T): Extract<Packet, { cmd: T }>[] {
    return this.packets.filter((packet): packet is Extract<Packet, { cmd: T }> => packet.cmd === type)
  }

  /** Sends DISCONNECT, and waits until the broker has closed the connection. */
  leave(): Promise<this> {
    return this.send({ cmd: 'disconnect' }).ended()
  }

  async #until(isDone: () => boolean, what: string): Promise<this> {
    await this.#changed.until(
      () => this.#isEnded || isDone(),
      () => `${what} over ${this.#transport}, after ${this.packets.map(({ cmd }) => cmd).join(', ')}`,
    )
    return this
  }

  /** Node.js emits `data` for each record. It is not told of FIN here, so that `end` means close_notify. */
  #startTls(ca: Buffer): Duplex {
    const below = new Duplex({
      read: () => {},
      write: (bytes: Buffer, _, done) => {
        if (this.ending.length === 0) this.#socket.write(bytes)
        done()
      },
    })
    this.#socket.on('data', (bytes) => below.push(bytes))
    return connectTls({ socket: below, host: '127.0.0.1', ca })
      .on('end', () => this.ending.push('close_notify'))
      .on('error', (error: NodeJS.ErrnoException) => this.#end(String(error.code)))
  }

  #readFrames(bytes: Buffer): void {
    this.#unread = Buffer.concat([this.#unread, bytes])
    if (!this.#isOpen) {
      const end = this.#unread.indexOf('\r\n\r\n')
      if (end < 0) return
      const status = this.#take(end + 4)
        .toString()
        .split(' ')[1]
      if (status !== '101') return this.#end(`HTTP ${status}`)
      this.#isOpen = true
    }
    // No situation has a frame of 64 KiB, whose header would be longer.
    while (this.#unread.length >= 2) {
      const headerBytes = this.#unread[1]! < 126 ? 2 : 4
      if (this.#unread.length < headerBytes) return
      const length = headerBytes === 2 ? this.#unread[1]! : this.#unread.readUInt16BE(2)
      if (this.#unread.length < headerBytes + length) return
      this.#readFrame(this.#take(headerBytes)[0]!, this.#take(length))
    }
  }

  #take(count: number): Buffer {
    const bytes = this.#unread.subarray(0, count)
    this.#unread = this.#unread.subarray(count)
    return bytes
  }

  #readFrame(kind: number, payload: Buffer): void {
    if (kind === Frame.binary) return this.#readPackets(payload)
    if (kind !== Frame.close) return this.#end(`frame 0x${kind.toString(16)}`)
    this.ending.push(payload.length === 0 ? 'close frame' : `close frame ${payload.readUInt16BE()}`)
    this.#socket.write(frameOf(Frame.close, payload))
  }

  #readPackets(bytes: Buffer): void {
    const before = this.packets.length
    const restBytes = this.#parse(bytes)
    // The boundaries of TCP depend on timing.
    if (this.#transport === 'TCP') return
    const count = this.packets.length - before
    if (count === 0) this.boundaries.add('divided packet')
    else if (count > 1 || restBytes > 0) this.boundaries.add('joined packets')
  }

  /** @returns the number of bytes that wait for the rest of their packet */
  #parse(bytes: Buffer): number {
    try {
      return this.#parser.parse(bytes)
    } catch (error) {
      // Mosquitto sends a reason code at which mqtt-packet gives up, after it has decoded the packet.
      if ((error as Error).message !== 'Invalid puback reason code') throw error
      this.packets.push((this.#parser as unknown as { packet: Packet }).packet)
      this.#parser = this.#newParser()
      return 0
    }
  }

  #newParser(): Parser {
    return mqttPacket.parser({ protocolVersion: this.#version }).on('packet', (packet) => this.packets.push(packet))
  }

  #end(how: string): void {
    if (this.#isEnded) return
    this.#isEnded = true
    this.ending.push(how)
    this.#socket.destroy()
    this.#changed.notifyAll()
  }
}

/** A client's frame, whose mask of zeros leaves the payload as it is. */
function frameOf(kind: number, payload: Buffer): Buffer {
  const { length } = payload
  const size = length < 126 ? [0x80 | length] : [0xfe, length >> 8, length & 0xff]
  return Buffer.concat([Buffer.from([kind, ...size, 0, 0, 0, 0]), payload])
}
