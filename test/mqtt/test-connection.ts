import mqttPacket, { type IConnectPacket, type Packet } from 'mqtt-packet'
import type { Clock, Log, ByteStream } from '../../src/base/host.ts'
import { Connection, type ConnectionContext } from '../../src/mqtt/connection.ts'
import type { ConnectionEvents } from '../../src/mqtt/connection-events.ts'
import type { Message } from '../../src/base/message/message.ts'
import { SendTurn } from '../../src/mqtt/send-turn.ts'
import { Pace } from '../../src/base/util/pace.ts'
import { PacketDecoder, type ProtocolVersion } from '../../src/mqtt/packets.ts'
import { TopicTable } from '../../src/base/message/topic.ts'
import * as read from './readings.ts'
import { MqttError } from '../../src/base/message/reason.ts'

/** A stream that records writes, and completes them when the test says so. */
export class FakeStream implements ByteStream {
  readonly remote = 'test:1'
  readonly writes: Buffer[] = []
  /** Other calls, in order. */
  readonly calls: string[] = []
  readonly #untaken: (() => void)[] = []

  write(bytes: Uint8Array, written: () => void): void {
    this.writes.push(Buffer.from(bytes))
    this.#untaken.push(written)
  }

  /** Completes the oldest `count` writes. */
  take(count = Infinity): void {
    for (; count > 0 && this.#untaken.length > 0; count--) this.#untaken.shift()!()
  }

  get untaken(): number {
    return this.#untaken.length
  }

  get bytes(): Buffer {
    return Buffer.concat(this.writes)
  }

  pause(paused: boolean): void {
    this.calls.push(paused ? 'pause' : 'resume')
  }

  end(): void {
    this.calls.push('end')
  }

  destroy(): void {
    this.calls.push('destroy')
  }
}

export interface TestContextOptions {
  readonly packetBytes?: number
  readonly packetBytesBeforeConnect?: number
  readonly topicAliases?: number
  readonly userProperties?: number
  readonly userPropertyBytes?: number
}

/** The context that connections share, with a fixed clock and recorded logs. */
export class TestContext {
  nowMs = 1_000_000
  /** Logged internal errors. */
  readonly errors: unknown[] = []
  /** Clauses of the protocol errors that have ended connections. */
  readonly clauses: string[] = []
  readonly turn = new SendTurn(() => {})
  readonly context: ConnectionContext<TestConnection>

  constructor(options: TestContextOptions = {}) {
    const log: Log = {
      debug() {},
      info() {},
      warn() {},
      error: (fields) => void this.errors.push((fields as { err: unknown }).err),
    }
    const clock: Clock = { now: () => this.nowMs, wall: () => 0, every: () => () => {}, endOfTurn: (run) => run() }
    this.context = {
      events: recorder,
      temporaryRefusals: 'auto',
      decoder: new PacketDecoder({
        userProperties: options.userProperties ?? 64,
        userPropertyBytes: options.userPropertyBytes ?? 8192,
        subscriptionsPerSession: 1000,
      }),
      topics: new TopicTable(1, 256),
      turn: this.turn,
      pace: new Pace(clock, () => this.turn.flush()),
      clock,
      log,
      limits: {
        packetBytes: options.packetBytes ?? 16_384,
        packetBytesBeforeConnect: options.packetBytesBeforeConnect ?? 65_536,
        topicAliases: options.topicAliases ?? 32,
        unsentBytes: 1_048_576,
      },
    }
  }

  /** Creates a connection. With a version, it has already accepted a CONNECT. */
  open(version?: ProtocolVersion, connect?: Partial<IConnectPacket>): TestConnection {
    const line = new TestConnection(this)
    if (version !== undefined) line.feed(connect ? connectBytes(version, connect) : plainConnect[version]).clear()
    return line
  }
}

/** A connection under test, with its events and its output. */
export class TestConnection {
  readonly stream = new FakeStream()
  readonly connection: Connection<TestConnection>
  /** Decoded packets, in the format of `readings.ts`. */
  readonly readings: string[] = []
  /** How often it reported its end, and the reason. */
  ends = 0
  fault: Error | undefined = undefined
  /** The received messages. */
  readonly messages: Message[] = []
  /** Called after each recorded event. */
  onEvent: (() => void) | undefined = undefined
  readonly setup: TestContext

  constructor(setup: TestContext) {
    this.setup = setup
    this.connection = new Connection(this.stream, setup.context)
    this.connection.session = this
  }

  /** Receives chunks in one turn of the event loop, and completes all writes. */
  feed(...chunks: Uint8Array[]): this {
    for (const chunk of chunks) this.connection.data(chunk)
    return this.settle()
  }

  /** Ends the turn of the event loop, and completes all writes. */
  settle(): this {
    do {
      this.setup.turn.flush()
      this.stream.take()
    } while (this.stream.untaken > 0)
    return this
  }

  clear(): this {
    this.readings.length = this.messages.length = this.stream.writes.length = 0
    return this
  }
}

const recorder: ConnectionEvents<TestConnection> = {
  connect(from, packet) {
    told(from, read.ourConnect(packet))
    from.accept(false, {})
  },
  auth: (from, packet) => told(from, read.ourAuth(packet)),
  publish(from, message, packetId) {
    from.session!.messages.push(message)
    told(from, read.ourPublish(message, packetId, from.session!.setup.nowMs))
  },
  puback: (from, packetId, reason) => told(from, read.ourAck('puback', packetId, reason)),
  pubrec: (from, packetId, reason) => told(from, read.ourAck('pubrec', packetId, reason)),
  // The reason has no effect, and is not reported.
  pubrel: (from, packetId) => told(from, read.ourAck('pubrel', packetId, 0)),
  pubcomp: (from, packetId) => told(from, read.ourAck('pubcomp', packetId, 0)),
  subscribe: (from, packet) => told(from, read.ourSubscribe(packet)),
  unsubscribe: (from, packet) => told(from, read.ourUnsubscribe(packet)),
  disconnect: (from, packet) => told(from, read.ourDisconnect(packet)),
  drained() {},
  closed(from, fault) {
    from.session!.ends++
    from.session!.fault = fault
    if (fault instanceof MqttError) from.session!.setup.clauses.push(fault.clause)
  },
}

function told(from: Connection<TestConnection>, reading: string): void {
  from.session!.readings.push(reading)
  from.session!.onEvent?.()
}

/** CONNECT, encoded by mqtt-packet. */
export function connectBytes(version: ProtocolVersion, connect: Partial<IConnectPacket> = {}): Buffer {
  return encode({ ...connectPacket(version), ...connect }, version)
}

/** A CONNECT with an authentication method, after which the client may send AUTH. */
export function connectPacket(version: ProtocolVersion): IConnectPacket {
  return {
    cmd: 'connect',
    protocolId: version === 3 ? 'MQIsdp' : 'MQTT',
    protocolVersion: version,
    clean: true,
    clientId: 'c',
    keepalive: 0,
    ...(version === 5 && { properties: { authenticationMethod: 'm' } }),
  }
}

/** Encodes with mqtt-packet. */
export function encode(packet: Packet, version: ProtocolVersion): Buffer {
  return mqttPacket.generate(packet, { protocolVersion: version })
}

/** Bytes from hex; spaces are ignored. */
export function hex(text: string): Buffer {
  return Buffer.from(text.replaceAll(' ', ''), 'hex')
}

const plainConnect = { 3: connectBytes(3), 4: connectBytes(4), 5: connectBytes(5) }
