import type { MqttClient } from '../clients/connections/mqtt-client.ts'
import type { Message } from '../base/message/message.ts'
import { PacketSender } from '../mqtt/sender.ts'
import type { QoS } from '../base/message/topic.ts'
import type { Observer } from '../clients/monitoring/observer.ts'
import { errorOf, type OpenSpan, type Tracer } from '../clients/monitoring/tracing/tracer.ts'
import { MqttHandler, type MqttParts } from './mqtt-handler.ts'

// Without tracing, the broker gets packets and sends them without these classes, so that tracing costs nothing then.
//
//   packet ─▶ TracedHandler ─▶ broker ─▶ TracedSender ─▶ packet

/** What a broker needs for tracing. */
export class SpanTracing {
  readonly #tracer: Tracer

  constructor(tracer: Tracer) {
    this.#tracer = tracer
  }

  readonly createMqttHandler = (parts: MqttParts): MqttHandler => new TracedHandler(parts, this.#tracer)

  observe(observer: Observer): Observer {
    return {
      ...observer,
      published: (message, clientId) => {
        this.#tracer.routing(message)
        observer.published?.(message, clientId)
      },
    }
  }
}

class TracedHandler extends MqttHandler {
  readonly #tracer: Tracer

  constructor(parts: MqttParts, tracer: Tracer) {
    super(parts, (client, ...options) => new TracedSender(client, tracer, options))
    this.#tracer = tracer
  }

  override publish(from: MqttClient, message: Message, packetId: number, isRepeated: boolean): void {
    const isTraced = this.#tracer.published(message, from.clientId)
    if (isTraced && packetId > 0) senderOf(from).published.set(packetId, message)
    super.publish(from, message, packetId, isRepeated)
    if (!isTraced) return
    this.#tracer.routed(message)
    if (packetId === 0) this.#tracer.answered(message, undefined)
  }

  override puback(from: MqttClient, packetId: number, reason: number, reasonString?: string): void {
    super.puback(from, packetId, reason, reasonString)
    senderOf(from).delivered(packetId, reason)
  }

  override pubrec(from: MqttClient, packetId: number, reason: number, reasonString?: string): void {
    super.pubrec(from, packetId, reason, reasonString)
    if (reason >= 0x80) senderOf(from).delivered(packetId, reason)
  }

  override pubcomp(from: MqttClient, packetId: number): void {
    super.pubcomp(from, packetId)
    senderOf(from).delivered(packetId, 0)
  }

  override closed(from: MqttClient, error: Error | undefined): void {
    super.closed(from, error)
    senderOf(from).closed()
  }
}

function senderOf({ sender }: MqttClient): TracedSender {
  return sender as TracedSender
}

/** Has the traced messages that wait for an acknowledgement, by packet id. */
class TracedSender extends PacketSender {
  /** Messages of the client. */
  readonly published = new Map<number, Message>()
  /** Messages to the client. */
  readonly #sent = new Map<number, OpenSpan>()
  readonly #client: MqttClient
  readonly #tracer: Tracer

  constructor(client: MqttClient, tracer: Tracer, options: ConstructorParameters<typeof PacketSender>) {
    super(...options)
    this.#client = client
    this.#tracer = tracer
  }

  override send(
    message: Message,
    qos: QoS,
    retain: boolean,
    dup: boolean,
    packetId: number,
    subscriptionIds: readonly number[] | undefined,
  ): boolean {
    if (!super.send(message, qos, retain, dup, packetId, subscriptionIds)) return false
    const span = this.#tracer.sent(message, this.#client.clientId, retain)
    if (span === undefined) return true
    if (qos === 0) this.#tracer.end(span)
    else this.#sent.set(packetId, span)
    return true
  }

  override ack(first: 0x40 | 0x50 | 0x62 | 0x70, packetId: number, reason: number, why?: string, durability?: string) {
    super.ack(first, packetId, reason, why, durability)
    if (first !== 0x40 && first !== 0x50) return
    const message = this.published.get(packetId)
    if (message === undefined) return
    this.published.delete(packetId)
    this.#tracer.answered(message, errorOf(reason))
  }

  /** The client has acknowledged a message. */
  delivered(packetId: number, reason: number): void {
    const span = this.#sent.get(packetId)
    if (span === undefined) return
    this.#sent.delete(packetId)
    this.#tracer.end(span, errorOf(reason))
  }

  closed(): void {
    const error = 'the connection was closed before the acknowledgement'
    for (const message of this.published.values()) this.#tracer.answered(message, error)
    for (const span of this.#sent.values()) this.#tracer.end(span, error)
    this.published.clear()
    this.#sent.clear()
  }
}
