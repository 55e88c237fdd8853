import { connect, type Socket } from 'node:net'
import mqttPacket, { type IConnectPacket, type ISubscribePacket, type Packet } from 'mqtt-packet'
import {
  type History,
  payloadOf,
  type Publication,
  publicationOf,
  type Qos,
  type Subscriber,
  type Subscription,
} from './history.ts'
import { Publisher } from './publisher.ts'
import { Receiver } from './receiver.ts'

/** Any packet that mqtt-packet has decoded. */
export interface Received {
  readonly cmd: Packet['cmd']
  readonly messageId: number
  readonly reasonCode?: number
  readonly returnCode?: number
  readonly sessionPresent?: boolean
  readonly granted?: readonly number[]
  readonly topic: string
  readonly payload: Buffer
  readonly qos: 0 | 1 | 2
  readonly retain: boolean
}

export interface ClientOptions {
  readonly id: string
  readonly version: 4 | 5
  /** Whether its session ends with its connection. */
  readonly passing?: boolean
  /** Of MQTT 5. */
  readonly receiveMaximum?: number
}

export interface Will {
  readonly publication: Publication
  /** Of MQTT 5. */
  readonly delaySeconds: number
}

const sessionSeconds = 86_400

/**
 * An MQTT client that follows the standard and keeps its session state when a connection ends, by itself or by the broker. It uses
 * mqtt-packet, and records in the history what the broker must deliver.
 */
export class Client {
  readonly options: ClientOptions
  readonly publisher: Publisher
  readonly receiver: Receiver
  readonly record: Subscriber
  /** Number of received packets. */
  heard = 0
  /** Called with the retained messages of a new subscription. */
  onRetained: ((topic: string, number: number) => void) | undefined
  /** Called when the connection ends unexpectedly. */
  onCut: (() => void) | undefined
  /** Called at CONNACK. */
  onAccepted: (() => void) | undefined
  /** Called at each packet, and when the connection ends unexpectedly. */
  onNews: (() => void) | undefined
  readonly #history: History
  #socket: Socket | undefined
  #accepted = false
  /** Whether the broker has accepted this client before, so that a session exists. */
  #known = false
  #will: Will | undefined
  readonly #requests = new Map<number, { subscription: Subscription; leaves: boolean }>()
  #lastRequest = 0
  #pings = 0

  constructor(options: ClientOptions, history: History) {
    this.options = options
    this.#history = history
    this.record = { id: options.id, subscriptions: [], received: [] }
    const send = (packet: Packet): void => this.#send(packet)
    this.publisher = new Publisher(history, options.id, send)
    this.receiver = new Receiver(history, send)
  }

  /** Whether it is neither connected nor connecting. */
  get isOffline(): boolean {
    return this.#socket === undefined
  }

  get isOnline(): boolean {
    return this.#accepted
  }

  /** Whether all its requests have been answered. */
  get isIdle(): boolean {
    return this.#accepted && this.publisher.size === 0 && this.#requests.size === 0 && this.#pings === 0
  }

  connect(port: number, will?: Will): void {
    const socket = connect({ port, host: '127.0.0.1', noDelay: true })
    this.#socket = socket
    this.#will = will
    const parser = mqttPacket.parser({ protocolVersion: this.options.version })
    parser.on('packet', (packet) => {
      if (this.#socket !== socket) return
      this.#packet(packet as unknown as Received)
      this.onNews?.()
    })
    parser.on('error', (fault: Error) => this.#blame(`sent what is no MQTT: ${fault.message}`))
    socket.on('data', (chunk: Buffer) => this.#socket === socket && parser.parse(chunk))
    socket.on('error', () => {})
    socket.on('close', () => this.#socket === socket && this.#cut())
    this.#send(this.#connectPacket(will))
  }

  /** Closes the connection without DISCONNECT, like a client that crashed. */
  crash(): void {
    this.#socket?.destroy()
    this.#down()
  }

  /** Sends DISCONNECT, so that the will is not published. */
  leave(): void {
    this.#send({ cmd: 'disconnect', reasonCode: 0 })
    this.#socket?.end()
    this.#will = undefined
    this.#down()
  }

  subscribe(filter: string, qos: Qos): void {
    const subscription: Subscription = {
      filter,
      qos,
      askedAt: this.#history.now(),
      grantedAt: Infinity,
      leavingAt: Infinity,
      leftAt: Infinity,
    }
    this.record.subscriptions.push(subscription)
    this.#ask(subscription, false)
  }

  unsubscribe(subscription: Subscription): void {
    subscription.leavingAt = this.#history.now()
    this.#ask(subscription, true)
  }

  /** The active subscription to `filter`. */
  subscriptionTo(filter: string): Subscription | undefined {
    return this.record.subscriptions.findLast(
      (known) => known.filter === filter && known.grantedAt < Infinity && known.leavingAt === Infinity,
    )
  }

  /** Whether a SUBSCRIBE or UNSUBSCRIBE has not been answered. */
  get isAsking(): boolean {
    return this.#requests.size > 0
  }

  /** Sends PINGREQ. When `isIdle` is true again, everything that the broker had sent before has arrived. */
  ping(): void {
    this.#pings++
    this.#send({ cmd: 'pingreq' })
  }

  #connectPacket(will: Will | undefined): IConnectPacket {
    const { id, version, passing = false, receiveMaximum } = this.options
    const packet: IConnectPacket = {
      cmd: 'connect',
      protocolId: 'MQTT',
      protocolVersion: version,
      clientId: id,
      clean: passing,
      keepalive: 0,
    }
    if (version === 5)
      packet.properties = {
        sessionExpiryInterval: passing ? 0 : sessionSeconds,
        // PUBCOMP then tells of a forgotten packet id.
        requestProblemInformation: true,
        ...(receiveMaximum !== undefined && { receiveMaximum }),
      }
    if (will) {
      const { topic, qos, retain } = will.publication
      packet.will = { topic, qos, retain, payload: payloadOf(will.publication) }
      if (version === 5) packet.will.properties = { willDelayInterval: will.delaySeconds }
      will.publication.sentAt = this.#history.now()
    }
    return packet
  }

  #packet(packet: Received): void {
    this.heard++
    const { publisher, receiver } = this
    const { cmd, messageId, reasonCode = 0 } = packet
    switch (cmd) {
      case 'connack':
        return this.#connack(packet)
      case 'publish':
        if (receiver.publish(packet)) this.#deliver(packet)
        return
      case 'pubrel':
        return receiver.pubrel(packet)
      case 'puback':
        return publisher.puback(messageId, reasonCode)
      case 'pubrec':
        return publisher.pubrec(messageId, reasonCode)
      case 'pubcomp':
        return publisher.pubcomp(messageId, reasonCode)
      case 'suback':
      case 'unsuback':
        return this.#answered(packet)
      case 'pingresp':
        this.#pings--
        return
      default:
        return this.#blame(`sent ${cmd.toUpperCase()}${reasonCode > 0 ? ` 0x${reasonCode.toString(16)}` : ''}`)
    }
  }

  #connack({ reasonCode, returnCode, sessionPresent }: Received): void {
    const code = reasonCode ?? returnCode
    if (code !== 0) return this.#blame(`refused CONNECT with ${code}`)
    this.#accepted = true
    const isThere = sessionPresent === true
    if (isThere) {
      this.receiver.resume()
      this.publisher.resume()
    } else {
      if (this.#known) this.#history.incident('session vanished', `of ${this.options.id}`)
      this.receiver.restart()
      this.publisher.restart()
    }
    this.#askAgain(this.#known && !isThere)
    this.#known = !this.options.passing
    this.onAccepted?.()
  }

  #deliver({ topic, payload, retain }: Received): void {
    // An empty payload, which deletes a retained message. It does not identify its publication.
    if (payload.length === 0) return
    const { publications } = this.#history
    const publication = publicationOf(publications, topic, payload)
    if (!publication) {
      const start = JSON.stringify(payload.toString('latin1', 0, 20))
      this.#history.incident('damaged', `${payload.length} bytes (${start}) came on ${topic} that nobody sent`)
    } else if (retain) this.onRetained?.(topic, publication.number)
    else this.record.received.push(publication.number)
  }

  #ask(subscription: Subscription, leaves: boolean): void {
    const messageId = (this.#lastRequest = (this.#lastRequest % 65_535) + 1)
    this.#requests.set(messageId, { subscription, leaves })
    const { filter, qos } = subscription
    const subscribe: ISubscribePacket = { cmd: 'subscribe', messageId, subscriptions: [{ topic: filter, qos }] }
    this.#send(leaves ? { cmd: 'unsubscribe', messageId, unsubscriptions: [filter] } : subscribe)
  }

  /** Repeats unanswered SUBSCRIBE and UNSUBSCRIBE packets; in a new session, all subscriptions. */
  #askAgain(isNew: boolean): void {
    const open = [...this.#requests.values()]
    this.#requests.clear()
    for (const { subscription, leaves } of open) this.#ask(subscription, leaves)
    if (!isNew) return
    const active = this.record.subscriptions.filter(
      ({ grantedAt, leavingAt }) => grantedAt < Infinity && leavingAt === Infinity,
    )
    for (const subscription of active) this.#ask(subscription, false)
  }

  #answered({ cmd, messageId, granted }: Received): void {
    const request = this.#requests.get(messageId)
    if (!request || (cmd === 'unsuback') !== request.leaves)
      return this.#blame(`sent ${cmd.toUpperCase()} ${messageId}, which nobody waits for`)
    this.#requests.delete(messageId)
    const { subscription, leaves } = request
    if (leaves) subscription.leftAt = Math.min(subscription.leftAt, this.#history.now())
    else if (granted?.[0] !== subscription.qos)
      this.#blame(`granted ${granted?.join()} for ${subscription.filter}, not ${subscription.qos}`)
    else subscription.grantedAt = Math.min(subscription.grantedAt, this.#history.now())
  }

  #cut(): void {
    const wasAccepted = this.#accepted
    this.#down()
    if (wasAccepted) this.onCut?.()
    this.onNews?.()
  }

  #down(): void {
    if (this.#accepted && this.#will) this.#will.publication.ackedAt = this.#history.now()
    this.#will = undefined
    this.#socket = undefined
    this.#accepted = false
    this.#pings = 0
  }

  #send(packet: Packet): void {
    if (!this.#socket || (!this.#accepted && packet.cmd !== 'connect')) return
    this.#socket.write(mqttPacket.generate(packet, { protocolVersion: this.options.version }))
  }

  #blame(what: string): void {
    this.#history.incident('misbehaved', `the broker ${what} (${this.options.id})`)
  }
}
