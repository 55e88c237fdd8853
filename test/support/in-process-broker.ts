import mqttPacket, { type IConnectPacket, type Packet } from 'mqtt-packet'
import { FleetBroker, type FleetBrokerOptions } from '../../src/fleet/fleet-broker.ts'
import { defaultLimits, type Limits } from '../../src/clients/limits/limits.ts'
import { alone } from '../../src/cluster/alone.ts'
import type { ByteStream } from '../../src/base/host.ts'
import type { Connection } from '../../src/mqtt/connection.ts'
import type { Session } from '../../src/sessions/session.ts'
import { MemoryStore } from '../../src/store/memory-store.ts'
import { connectPacket } from './raw.ts'

/** A broker without sockets: the test controls the clock, the end of each event-loop turn and the clients. */
export class InProcessBroker {
  readonly broker: FleetBroker
  readonly log: { readonly fields: Record<string, unknown>; readonly message: string }[] = []
  nowMs = 0
  #tick = () => {}
  #turns: (() => void)[] = []

  constructor({ limits, ...options }: Partial<Omit<FleetBrokerOptions, 'limits'>> & { limits?: Partial<Limits> } = {}) {
    const line = (fields: object, message: string) => void this.log.push({ fields: { ...fields }, message })
    this.broker = new FleetBroker({
      host: {
        clock: {
          now: () => this.nowMs,
          wall: () => this.nowMs,
          every: (_, tick) => {
            this.#tick = tick
            return () => (this.#tick = () => {})
          },
          endOfTurn: (run) => this.atEndOfTurn(run),
        },
        random: { bytes: (count) => new Uint8Array(count), below: () => 1 },
        log: { debug() {}, info: line, warn: line, error: line },
      },
      store: new MemoryStore(),
      cluster: alone,
      hooks: {},
      observer: {},
      version: 'test',
      heapBytes: () => 0,
      growsWindow: limits?.inflightMessages === undefined,
      // Tests read the reason codes of MQTT 5.
      temporaryRefusals: 'auto',
      ...options,
      limits: { ...defaultLimits, sysSeconds: 0, ...limits },
    })
  }

  /** Advances the clock and runs each tick. */
  advance(ms: number): void {
    for (const end = this.nowMs + ms; this.nowMs < end;) {
      this.nowMs = Math.min(end, this.nowMs + 100)
      this.#tick()
      this.runTurns()
    }
  }

  /** Advances the clock as if the process had been stopped: a single tick runs afterwards. */
  suspend(ms: number): void {
    this.nowMs += ms
    this.#tick()
    this.runTurns()
  }

  /** Runs a function at the end of the turn. */
  atEndOfTurn(run: () => void): void {
    this.#turns.push(run)
  }

  /** Ends the turn, and all turns that this schedules. */
  runTurns(): void {
    while (this.#turns.length > 0) for (const run of this.#turns.splice(0)) run()
  }

  /** Opens a connection without sending CONNECT. */
  open(version: 3 | 4 | 5 = 5, remote?: string): InProcessClient {
    return new InProcessClient(this, version, remote)
  }

  /** Connects a client and checks its CONNACK. */
  client(clientId: string, connect: Partial<IConnectPacket> = {}, version: 3 | 4 | 5 = 5): InProcessClient {
    const client = this.open(version)
    client.send(connectPacket(version, { clientId, ...connect }))
    const [connack] = client.takePackets() as { cmd: string; returnCode?: number; reasonCode?: number }[]
    if (connack?.cmd !== 'connack' || (connack.reasonCode ?? connack.returnCode) !== 0)
      throw new Error(`CONNECT was refused: ${JSON.stringify(connack)}`)
    return client
  }
}

export class InProcessClient {
  readonly connection: Connection<Session>
  /** Writes to the client are confirmed at the end of the turn; false: only by `confirmWrites`. */
  confirmsWrites = true
  /** The broker has stopped reading from the client. */
  paused = false
  closed = false
  /** Bytes that the broker has sent to the client. */
  sentBytes = 0
  readonly #server: InProcessBroker
  readonly #version: 3 | 4 | 5
  readonly #unread: (() => void)[] = []
  #bytes: Uint8Array[] = []

  constructor(server: InProcessBroker, version: 3 | 4 | 5, remote = '192.0.2.1:1') {
    this.#server = server
    this.#version = version
    const close = () => {
      if (this.closed) return
      this.closed = true
      this.connection.closed()
    }
    const stream: ByteStream = {
      remote,
      write: (bytes, written) => {
        this.sentBytes += bytes.length
        this.#bytes.push(Uint8Array.from(bytes))
        if (this.confirmsWrites) server.atEndOfTurn(written)
        else this.#unread.push(written)
      },
      pause: (paused) => (this.paused = paused),
      end: close,
      destroy: close,
    }
    this.connection = server.broker.accept(stream)
  }

  send(...packets: Packet[]): this {
    return this.bytes(
      Buffer.concat(packets.map((packet) => mqttPacket.generate(packet, { protocolVersion: this.#version }))),
    )
  }

  /** The broker receives these bytes as one chunk. */
  bytes(bytes: Uint8Array): this {
    this.connection.data(bytes)
    this.#server.runTurns()
    return this
  }

  publish(topic: string, payload: string | Buffer = '', options: Record<string, unknown> = {}): this {
    return this.send({ cmd: 'publish', topic, payload, qos: 0, dup: false, retain: false, ...options })
  }

  subscribe(topic: string, qos: 0 | 1 | 2 = 0): this {
    return this.send({ cmd: 'subscribe', messageId: 9, subscriptions: [{ topic, qos }] })
  }

  /** Returns and removes the packets that the client has received. */
  takePackets(): Packet[] {
    const packets: Packet[] = []
    // Tests poll this method, and a parser takes long to create.
    if (this.#bytes.length === 0) return packets
    const parser = mqttPacket.parser({ protocolVersion: this.#version })
    parser.on('packet', (packet: Packet) => packets.push(packet))
    for (const bytes of this.#bytes.splice(0)) parser.parse(Buffer.from(bytes))
    return packets
  }

  /** Removes the received packets without decoding them. */
  discardPackets(): void {
    this.#bytes = []
  }

  /** Confirms the writes that are still pending, or the first of them. */
  confirmWrites(count = Infinity): void {
    for (const written of this.#unread.splice(0, count)) written()
    this.#server.runTurns()
  }

  /** Closes the network connection. */
  close(): void {
    this.closed = true
    this.connection.closed()
    this.#server.runTurns()
  }
}
