import mqttPacket, { type IPublishPacket, type Packet, type Parser } from 'mqtt-packet'
import type { Broker } from '../../../src/broker/broker.ts'
import type { PeerCertificate, StreamEvents } from '../../../src/base/host.ts'

/** A received message. */
export interface ReceivedMessage {
  readonly topic: string
  readonly text: string
  readonly qos: number
  readonly retain: boolean
  readonly dup: boolean
  /** The subscription identifiers. */
  readonly ids?: readonly number[]
}

/** The environment of a simulated client. */
export interface ClientEnvironment {
  /** Runs a function in the next event. */
  later(run: () => void): void
}

export interface SessionOptions {
  /** Needs version 4. */
  readonly bridge?: boolean
  readonly clean?: boolean
  readonly expirySeconds?: number
  readonly version?: 4 | 5
  /** Whether the client acknowledges messages. Default: true. */
  readonly acks?: boolean
  readonly receiveMaximum?: number
  readonly username?: string
  readonly password?: string
  readonly userProperties?: UserProperties
  /** `ADDRESS:PORT`. Default: the client id. */
  readonly remote?: string
  readonly certificate?: PeerCertificate
  /** Of QoS 1. */
  readonly will?: {
    readonly topic: string
    readonly payload: string
    readonly delaySeconds?: number
    readonly retain?: boolean
  }
}

export type UserProperties = Record<string, string | string[]>

type Any = Packet & Record<string, unknown>

const ackHeaders = { puback: 0x40, pubrec: 0x50, pubrel: 0x62, pubcomp: 0x70 }

/** An MQTT client without a socket. */
export class TestClient {
  readonly received: ReceivedMessage[] = []
  /** Reason codes of the received PUBACK and PUBREC packets, by packet id. */
  readonly acked: { readonly id: number; readonly reason: number }[] = []
  readonly subacks: number[] = []
  state: 'new' | 'connected' | 'closed' = 'new'
  present = false
  /** Reason code of DISCONNECT or CONNACK. */
  reason = 0
  /** The server reference: where the client should connect instead. */
  reference: string | undefined = undefined
  acks: boolean
  /** Reason code of the last SUBACK. */
  granted: number | undefined = undefined
  /** Called for each packet before it is handled. */
  onPacket: ((packet: Packet) => void) | undefined = undefined
  readonly #version: 4 | 5
  readonly #parser: Parser
  readonly #stream: StreamEvents
  #nextId = 1

  constructor(
    readonly id: string,
    broker: Pick<Broker, 'accept'>,
    ways: ClientEnvironment,
    {
      clean = true,
      expirySeconds = 0,
      version = 5,
      acks = true,
      will,
      username,
      password,
      receiveMaximum,
      userProperties,
      remote = id,
      certificate,
      bridge = false,
    }: SessionOptions = {},
  ) {
    this.#version = version
    this.acks = acks
    this.#parser = mqttPacket.parser({ protocolVersion: version })
    this.#parser.on('packet', (packet: Packet) => this.#packet(packet as Any))
    this.#stream = broker.accept({
      remote,
      certificate,
      write: (bytes, written) => {
        const copy = Buffer.from(bytes)
        ways.later(() => {
          written()
          if (this.state !== 'closed') this.#parser.parse(copy)
        })
      },
      pause: () => {},
      end: () => ways.later(() => this.#over()),
      destroy: () => ways.later(() => this.#over()),
    })
    this.#send({
      cmd: 'connect',
      clientId: id,
      protocolId: 'MQTT',
      protocolVersion: version,
      clean,
      keepalive: 0,
      ...(bridge && { bridgeMode: true }),
      ...(username !== undefined && { username }),
      ...(password !== undefined && { password: Buffer.from(password) }),
      ...(version === 5 && {
        properties: {
          sessionExpiryInterval: expirySeconds,
          ...(receiveMaximum && { receiveMaximum }),
          ...(userProperties && { userProperties }),
        },
      }),
      ...(will && {
        will: {
          topic: will.topic,
          payload: Buffer.from(will.payload),
          qos: 1,
          retain: will.retain ?? false,
          ...(will.delaySeconds !== undefined && { properties: { willDelayInterval: will.delaySeconds } }),
        },
      }),
    })
  }

  /** @returns the packet id; `subacks` has it when SUBACK has arrived */
  subscribe(
    filter: string,
    qos: 0 | 1 | 2 = 1,
    userProperties?: UserProperties,
    subscriptionIdentifier?: number,
  ): number {
    const messageId = this.#nextId++
    this.#send({
      cmd: 'subscribe',
      messageId,
      subscriptions: [{ topic: filter, qos, nl: false, rap: true, rh: 0 }],
      properties: {
        ...(userProperties && { userProperties }),
        ...(subscriptionIdentifier && { subscriptionIdentifier }),
      },
    })
    return messageId
  }

  unsubscribe(filter: string): void {
    this.#send({ cmd: 'unsubscribe', messageId: this.#nextId++, unsubscriptions: [filter] })
  }

  /** @returns the packet id; 0 for QoS 0 */
  publish(
    topic: string,
    payload: string,
    qos: 0 | 1 | 2 = 1,
    more: {
      retain?: boolean
      dup?: boolean
      expiry?: number
      userProperties?: UserProperties
      correlationData?: Buffer
    } = {},
  ): number {
    const messageId = qos === 0 ? 0 : this.#nextId++
    const properties = {
      ...(more.expiry !== undefined && { messageExpiryInterval: more.expiry }),
      ...(more.correlationData && { correlationData: more.correlationData }),
      ...(more.userProperties && { userProperties: more.userProperties }),
    }
    const { retain = false, dup = false } = more
    this.#send({
      cmd: 'publish',
      messageId,
      topic,
      payload,
      qos,
      retain,
      dup,
      properties,
    })
    return messageId
  }

  /** Sends PUBACK or PUBREC, for a client with `acks: false`. */
  answer({ qos, messageId }: IPublishPacket, reasonCode = 0, reasonString?: string): void {
    const properties = reasonString !== undefined && { properties: { reasonString } }
    this.#send({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId: messageId!, reasonCode, ...properties })
  }

  disconnect(): void {
    this.#send({ cmd: 'disconnect' })
    this.#over()
  }

  /** Closes the connection without DISCONNECT. */
  drop(): void {
    this.#over()
  }

  get texts(): string[] {
    return this.received.map(({ text }) => text)
  }

  hasAck(id: number): boolean {
    return this.acked.some((acked) => acked.id === id)
  }

  #packet(packet: Any): void {
    const id = packet.messageId as number
    this.onPacket?.(packet)
    switch (packet.cmd) {
      case 'connack':
        this.reason = packet.reasonCode ?? packet.returnCode ?? 0
        this.reference = packet.properties?.serverReference
        this.present = packet.sessionPresent === true
        if (this.reason === 0) this.state = 'connected'
        return
      case 'publish':
        this.received.push({
          topic: packet.topic,
          text: String(packet.payload),
          qos: packet.qos,
          retain: packet.retain === true,
          dup: packet.dup === true,
          ...(packet.properties?.subscriptionIdentifier && { ids: [packet.properties.subscriptionIdentifier].flat() }),
        })
        if (!this.acks || packet.qos === 0) return
        return this.#sendAck(packet.qos === 1 ? 'puback' : 'pubrec', id)
      case 'pubrel':
        return this.#sendAck('pubcomp', id)
      case 'pubrec':
        this.acked.push({ id, reason: packet.reasonCode ?? 0 })
        return this.#sendAck('pubrel', id)
      case 'puback':
        return void this.acked.push({ id, reason: packet.reasonCode ?? 0 })
      case 'suback':
        this.granted = packet.granted[0] as number
        return void this.subacks.push(id)
      case 'disconnect':
        this.reason = packet.reasonCode as number
        this.reference = packet.properties?.serverReference
        return
      default:
    }
  }

  #send(packet: Packet): void {
    if (this.state !== 'closed') this.#stream.data(mqttPacket.generate(packet, { protocolVersion: this.#version }))
  }

  /** Faster than `#send`. */
  #sendAck(type: keyof typeof ackHeaders, id: number): void {
    if (this.state !== 'closed') this.#stream.data(Buffer.from([ackHeaders[type], 2, id >> 8, id & 255]))
  }

  #over(): void {
    if (this.state === 'closed') return
    this.state = 'closed'
    this.#stream.closed()
  }
}
