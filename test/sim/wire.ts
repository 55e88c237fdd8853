import mqttPacket, { type Packet, type Parser } from 'mqtt-packet'
import type { SendState } from './ordered-channel.ts'
import type { Link, Peer } from './link.ts'

/** A packet as mqtt-packet decodes it. */
export interface Received {
  readonly cmd: Packet['cmd']
  readonly length: number
  readonly messageId: number
  readonly reasonCode?: number
  readonly returnCode?: number
  readonly sessionPresent?: boolean
  readonly granted?: readonly number[]
  readonly topic: string
  readonly payload: Buffer
  readonly qos: 0 | 1 | 2
  readonly retain: boolean
  readonly dup: boolean
  readonly properties?: Record<string, unknown>
}

export type AckKind = 'puback' | 'pubrec' | 'pubcomp' | 'suback' | 'unsuback'

/** Handles the packets of a connection. */
export interface WireEvents {
  packet(wire: Wire, packet: Received): void
  closed(wire: Wire): void
  fail(rule: string, what: string): never
}

/**
 * The client's end of a connection. It uses mqtt-packet, to test the broker's codec against another one, and checks the
 * order of acknowledgements [MQTT-4.6.0-2 to -4].
 */
export class Wire implements Peer {
  /** CONNACK has arrived. */
  accepted = false
  /** The client ignores everything that still arrives. */
  isIgnored = false
  isClosed = false
  link!: Link
  /** The broker's topic alias maximum, and the aliases in use. */
  aliasMaximum = 0
  readonly aliases = new Map<string, number>()
  readonly #version: 3 | 4 | 5
  readonly #events: WireEvents
  readonly #parser: Parser
  readonly #owed: string[] = []
  #offset = 0
  #packetOffset = 0

  constructor(version: 3 | 4 | 5, events: WireEvents) {
    this.#version = version
    this.#events = events
    this.#parser = mqttPacket.parser({ protocolVersion: version })
    this.#parser.on('packet', (packet) => this.#packet(packet as unknown as Received))
    this.#parser.on('error', (fault: Error) =>
      this.#events.fail('codec', `mqtt-packet cannot read it: ${fault.message}`),
    )
  }

  send(packet: Packet): void {
    if (this.isIgnored) return
    this.link.send(mqttPacket.generate(packet, { protocolVersion: this.#version }))
  }

  /** The broker must send this acknowledgement, after those expected before. */
  expectAck(kind: AckKind, packetId: number): void {
    this.#owed.push(`${kind} ${packetId}`)
  }

  /** The state of the broker when it sent the current packet. */
  get stamp(): SendState {
    return this.link.stampOf(this.#packetOffset)
  }

  data(chunk: Buffer): void {
    if (!this.isIgnored) this.#parser.parse(chunk)
  }

  closed(): void {
    this.isClosed = true
    this.#events.closed(this)
  }

  #packet(packet: Received): void {
    if (this.isIgnored) return
    this.#packetOffset = this.#offset
    this.#offset += 1 + lengthOfLength(packet.length) + packet.length
    const { cmd, messageId } = packet
    if (!this.accepted && cmd !== 'connack') this.#events.fail('MQTT-3.2.0-1', `${cmd} came before CONNACK`)
    if (cmd === 'puback' || cmd === 'pubrec' || cmd === 'pubcomp' || cmd === 'suback' || cmd === 'unsuback') {
      // UNSUBACK waits for retained messages, so later acknowledgements of other types may pass it. It passes none itself.
      const at = cmd === 'unsuback' ? 0 : this.#owed.findIndex((ack) => !ack.startsWith('unsuback'))
      const [owed] = this.#owed.splice(at, 1)
      if (owed !== `${cmd} ${messageId}`)
        this.#events.fail('acks in order', `${cmd} ${messageId} came; ${owed ?? 'nothing'} was owed`)
    }
    this.#events.packet(this, packet)
  }
}

function lengthOfLength(length: number): number {
  return length < 0x80 ? 1 : length < 0x4000 ? 2 : length < 0x20_0000 ? 3 : 4
}
