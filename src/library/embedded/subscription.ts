import type { IPublishPacket, Packet } from 'mqtt-packet'
import type { Clock } from '../../base/host.ts'
import { MqttError, Reason, reasonName } from '../../base/message/reason.ts'
import type { QoS } from '../../base/message/topic.ts'
import type { Broker } from '../../broker/broker.ts'
import { failureText } from '../client/error-text.ts'
import { ProgramConnection } from './connection.ts'
import type { MessageProperties } from '../client/publish-options.ts'
import type { SubscriptionSource } from './source.ts'

export interface ReceivedMessage {
  readonly topic: string
  readonly payload: Buffer
  readonly qos: QoS
  /** True for a retained message that was published before the subscription. */
  readonly retain: boolean
  readonly properties: MessageProperties
}

/** If it returns a promise, the message counts as handled when that has settled. */
export type MessageListener = (message: ReceivedMessage) => unknown

export interface SubscriptionEvents {
  /** Called after each attempt to subscribe. */
  opened(refusal: MqttError | undefined): void
  /** The broker has ended the connection. */
  interrupted(): void
  failed(error: unknown, topic: string): void
  ended(): void
}

/** Clients are served after a listener has run for so long. */
const sliceMs = 4
const retryMs = 1000
/** A job that takes longer misses the deadline of its queue. */
const maxJobMs = 3_600_000
const ackBytes = { puback: 0x40, pubrec: 0x50, pubcomp: 0x70 } as const

/**
 * One subscription of the host program. It has a connection and a clean session of its own, so a slow listener delays no other one.
 *
 *   opening ─ SUBACK ─▶ open ─ stop ─▶ stopping ─ UNSUBACK ─▶ unsubscribed ─ nothing left to do ─▶ ended
 *      ▲                  │
 *      └──── waiting ◀────┘ the broker has ended the connection
 */
export class Subscription {
  readonly #broker: Broker
  readonly #clock: Clock
  readonly #source: SubscriptionSource
  readonly #listener: MessageListener
  readonly #events: SubscriptionEvents
  #state: 'opening' | 'open' | 'waiting' | 'stopping' | 'unsubscribed' | 'ended' = 'opening'
  #connection: ProgramConnection | undefined = undefined
  /** The messages that have come before SUBACK. */
  #early: IPublishPacket[] = []
  #callsListener = true
  /** Calls of the listener whose promises have not settled. */
  #running = 0
  #calledMs = 0
  #retryAtMs = 0
  #sliceEndMs = 0
  #isScheduled = false

  constructor(broker: Broker, source: SubscriptionSource, listener: MessageListener, events: SubscriptionEvents) {
    this.#broker = broker
    this.#clock = broker.parts.clock
    this.#source = source
    this.#listener = listener
    this.#events = events
    // The caller may be a hook or an event listener, which runs in the middle of the broker's work.
    this.#schedule()
  }

  get isOnline(): boolean {
    return this.#connection?.isOnline === true
  }

  /** Running calls can finish. @param takesRest the listener also gets the messages that wait for it */
  stop(takesRest: boolean): void {
    if (!takesRest) this.#callsListener = false
    if (this.#state === 'opening' || this.#state === 'waiting') return this.abort()
    if (this.#state === 'open') this.#state = 'stopping'
    this.#clock.endOfTurn(() =>
      this.#connection?.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: [this.#source.filter] }),
    )
  }

  /** Ends at once. The jobs that are running return to their queue. */
  abort(): void {
    if (this.#state === 'ended') return
    this.#state = 'ended'
    this.#disconnect()
    this.#events.ended()
  }

  /** Call it more than twice a second, because the deadline of a queue can be one second. */
  tick(nowMs: number): void {
    if (this.#state === 'waiting' && nowMs >= this.#retryAtMs) this.#state = 'opening'
    if (this.#state !== 'open') this.#schedule()
    if (this.#source.hasJobs && this.#running > 0 && nowMs < this.#calledMs + maxJobMs)
      this.#connection?.send({
        cmd: 'publish',
        topic: '$queue/$extend/30',
        payload: '',
        qos: 0,
        dup: false,
        retain: false,
      })
  }

  readonly #schedule = (): void => {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#clock.endOfTurn(() => {
      this.#isScheduled = false
      this.#sliceEndMs = this.#clock.now() + sliceMs
      if (this.#state === 'opening') this.#open()
      else this.#handleInput()
      this.#connection?.flush()
      this.#reviewEnd()
    })
  }

  #open(): void {
    const { filter, qos, tenant, userProperties } = this.#source
    if (this.#connection === undefined) {
      const clientId = `program-${Buffer.from(this.#broker.parts.host.random.bytes(12)).toString('hex')}`
      this.#connection = new ProgramConnection(this.#broker, tenant, this.#schedule)
      this.#connection.send({ cmd: 'connect', protocolVersion: 5, clientId, clean: true, keepalive: 0 })
      this.#connection.send({
        cmd: 'subscribe',
        messageId: 1,
        subscriptions: [{ topic: filter, qos }],
        properties: { ...(userProperties && { userProperties }) },
      })
    }
    for (let packet = this.#connection.take(); packet !== undefined; packet = this.#connection.take()) {
      if (packet.cmd === 'publish') this.#early.push(packet)
      const refusal = refusalIn(packet)
      if (refusal) return this.#refused(refusal)
      if (packet.cmd !== 'suback') continue
      this.#state = 'open'
      this.#events.opened(undefined)
      // The caller of `subscribe` continues before the first message.
      return this.#schedule()
    }
    if (this.#connection.isEnded)
      this.#refused(
        new MqttError(Reason.serverUnavailable, 'godwit', 'the broker is not accepting subscriptions at the moment'),
      )
  }

  #refused(refusal: MqttError): void {
    this.#retryLater()
    this.#events.opened(refusal)
  }

  #retryLater(): void {
    this.#disconnect()
    this.#state = 'waiting'
    this.#retryAtMs = this.#clock.now() + retryMs
  }

  #disconnect(): void {
    const connection = this.#connection
    this.#connection = undefined
    this.#early = []
    connection?.send({ cmd: 'disconnect' })
    connection?.close()
  }

  #handleInput(): void {
    const connection = this.#connection
    while (connection !== undefined && !connection.isEnded && this.#running < this.#source.concurrency) {
      if (this.#clock.now() >= this.#sliceEndMs) return this.#schedule()
      const packet = this.#early.shift() ?? connection.take()
      if (packet === undefined) return
      if (packet.cmd === 'publish' && this.#callsListener) this.#call(connection, packet)
      else if (packet.cmd === 'pubrel') connection.acknowledge(ackBytes.pubcomp, packet.messageId!)
      else if (packet.cmd === 'unsuback') this.#state = 'unsubscribed'
    }
  }

  #call(connection: ProgramConnection, packet: IPublishPacket): void {
    const { topic, payload, qos, retain, properties = {} } = packet
    let result: unknown
    try {
      result = this.#listener({
        topic: this.#source.prefix + topic,
        payload: payload as Buffer,
        qos,
        retain,
        properties,
      })
    } catch (error) {
      return this.#reject(connection, packet, error)
    }
    if (typeof (result as Partial<Promise<unknown>> | null | undefined)?.then !== 'function')
      return acknowledge(connection, packet)
    this.#running++
    this.#calledMs = this.#clock.now()
    const settled = (): void => {
      this.#running--
      this.#schedule()
      if (this.#state !== 'opening') this.#handleInput()
    }
    Promise.resolve(result).then(
      () => {
        acknowledge(connection, packet)
        settled()
      },
      (error: unknown) => {
        this.#reject(connection, packet, error)
        settled()
      },
    )
  }

  #reject(connection: ProgramConnection, { topic, qos, messageId }: IPublishPacket, error: unknown): void {
    this.#events.failed(error, this.#source.prefix + topic)
    if (qos === 0) return
    const reasonString = failureText(error, Infinity)
    const cmd = qos === 1 ? 'puback' : 'pubrec'
    connection.send({ cmd, messageId: messageId!, reasonCode: Reason.unspecifiedError, properties: { reasonString } })
  }

  #reviewEnd(): void {
    const connection = this.#connection
    if (connection === undefined || this.#state === 'opening') return
    if (this.#state === 'open') {
      if (!connection.isEnded) return
      this.#retryLater()
      return this.#events.interrupted()
    }
    const hasRest = this.#callsListener && !connection.isEnded && (this.#state === 'stopping' || !connection.isIdle)
    if (this.#running === 0 && !hasRest) this.abort()
  }
}

function acknowledge(connection: ProgramConnection, { qos, messageId }: IPublishPacket): void {
  if (qos > 0) connection.acknowledge(qos === 1 ? ackBytes.puback : ackBytes.pubrec, messageId!)
}

function refusalIn(packet: Packet): MqttError | undefined {
  if (packet.cmd !== 'connack' && packet.cmd !== 'suback' && packet.cmd !== 'disconnect') return undefined
  const reason = (packet.cmd === 'suback' ? packet.granted[0] : packet.reasonCode) as Reason
  if (reason < Reason.unspecifiedError) return undefined
  return new MqttError(reason, 'godwit', packet.properties?.reasonString ?? reasonName(reason))
}
