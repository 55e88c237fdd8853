import type { ClientParts } from './client.ts'
import type { Delivery, SessionHistory } from './history.ts'
import { idOf, type Publication } from './publication.ts'
import type { Received, Wire } from './wire.ts'

/** The limits and the behaviour of a receiving client. */
export interface ClientLimits {
  readonly version: 3 | 4 | 5
  readonly receiveMaximum: number
  readonly maximumPacketBytes: number
  readonly topicAliasMaximum: number
  /** The longest delay of its acknowledgements. */
  readonly maxAckDelayMs: number
  /** The probability with which it answers a message with an error reason code (MQTT 5). */
  readonly rejectProbability: number
}

/** Messages from the broker to a client: it acknowledges them and ignores repeated QoS 2 messages. */
export class InboundMessages {
  readonly #parts: ClientParts
  readonly #capacity: ClientLimits
  /** QoS 2 packet ids that were received but not released: part of the session state. */
  readonly #unreleased = new Map<number, Publication | undefined>()
  /** Packet ids of this connection whose exchange is incomplete, with the next packet expected. */
  readonly #open = new Map<number, 'puback' | 'pubrec' | 'pubrel' | 'pubcomp' | 'pubcomp of an earlier connection'>()
  readonly #aliases = new Map<number, string>()
  #answers = 0
  #lastAnswerMs = 0

  constructor(parts: ClientParts, capacity: ClientLimits) {
    this.#parts = parts
    this.#capacity = capacity
  }

  /** Whether acknowledgements are still to be sent. */
  get busy(): boolean {
    return this.#answers > 0
  }

  /** Starts a new connection. */
  restart(): void {
    this.#open.clear()
    this.#aliases.clear()
    this.#answers = 0
  }

  /** Discards the session state. */
  drop(): void {
    this.#unreleased.clear()
  }

  publish(wire: Wire, packet: Received, session: SessionHistory): void {
    const { history, time, random, fail } = this.#parts
    const topic = this.#topic(packet)
    const id = idOf(packet.payload)
    const publication = id === '' ? undefined : history.find(id)
    if (id !== '' && (publication === undefined || !publication.payload.equals(packet.payload)))
      fail('payload', `${packet.payload.length} bytes came on ${topic} that nobody sent: ${id.slice(0, 20)}`)
    const bytes = packet.length + 2
    if (bytes > this.#capacity.maximumPacketBytes) fail('MQTT-3.1.2-24', `${bytes} bytes came, more than accepted`)
    const properties = packet.properties ?? {}
    const ids = properties.subscriptionIdentifier as number | number[] | undefined
    const delivery: Delivery = {
      publication,
      topic,
      qos: packet.qos,
      retain: packet.retain,
      dup: packet.dup,
      repeated: packet.qos === 2 && this.#unreleased.has(packet.messageId),
      subscriptionIds: ids === undefined ? [] : Array.isArray(ids) ? ids : [ids],
      contentType: (properties.contentType as string | undefined) ?? '',
      // A client that refused the repeat of an accepted message would forget its packet id.
      rejected:
        packet.qos > 0 &&
        random.chance(this.#capacity.rejectProbability) &&
        !(packet.qos === 2 && this.#unreleased.has(packet.messageId)),
      expirySeconds: (properties.messageExpiryInterval as number | undefined) ?? -1,
      seq: time.seq,
      leftMs: wire.stamp.ms,
    }
    session.deliveries.push(delivery)
    if (packet.qos > 0) this.#answer(wire, packet, delivery)
  }

  pubrel(wire: Wire, packet: Received): void {
    const { messageId } = packet
    const open = this.#open.get(messageId)
    if (open !== undefined && open !== 'pubrel')
      this.#parts.fail('MQTT-4.3.3', `PUBREL ${messageId} came, whose id waits for ${open}`)
    this.#unreleased.delete(messageId)
    this.#open.set(messageId, open ? 'pubcomp' : 'pubcomp of an earlier connection')
    this.#later(wire, () => {
      this.#open.delete(messageId)
      wire.send({ cmd: 'pubcomp', messageId })
    })
  }

  #answer(wire: Wire, packet: Received, delivery: Delivery): void {
    const { fail } = this.#parts
    const { messageId, qos, dup } = packet
    const what = `${delivery.publication?.id} on ${delivery.topic}`
    const open = this.#open.get(messageId)
    if (open) fail('packet id in use', `PUBLISH ${messageId} (${what}) came, whose id still waits for ${open}`)
    if (delivery.repeated) {
      // After a crash, the broker sets DUP on in-flight messages, but it does not know how far the in-flight window had
      // moved.
      if (!dup && this.#parts.history.crashes.length === 0)
        fail('MQTT-3.3.1-1', `PUBLISH ${messageId} (${what}) was sent again without DUP`)
      if (this.#unreleased.get(messageId) !== delivery.publication)
        fail('packet id in use', `PUBLISH ${messageId} (${what}) came, whose id was not released`)
    }
    const { rejected } = delivery
    if (qos === 2 && rejected) this.#unreleased.delete(messageId)
    else if (qos === 2) this.#unreleased.set(messageId, delivery.publication)
    const answer = qos === 1 ? 'puback' : 'pubrec'
    this.#open.set(messageId, answer)
    let unanswered = 0
    for (const missing of this.#open.values()) if (missing !== 'pubcomp of an earlier connection') unanswered++
    if (unanswered > this.#capacity.receiveMaximum)
      fail('MQTT-3.3.4-9', `${unanswered} messages came unacknowledged, more than receive maximum`)
    this.#later(wire, () => {
      if (qos === 1 || rejected) this.#open.delete(messageId)
      else this.#open.set(messageId, 'pubrel')
      wire.send({ cmd: answer, messageId, ...(rejected && { reasonCode: 0x83 }) })
    })
  }

  /** Acknowledgements leave in the order of the packets that they acknowledge [MQTT-4.6.0-2 to -4]. */
  #later(wire: Wire, send: () => void): void {
    const { time, random } = this.#parts
    if (this.#capacity.maxAckDelayMs === 0) return send()
    this.#answers++
    this.#lastAnswerMs = Math.max(
      this.#lastAnswerMs + 1e-6,
      time.now() + random.between(0, this.#capacity.maxAckDelayMs),
    )
    time.at(this.#lastAnswerMs, () => {
      if (wire.isIgnored || wire.isClosed) return
      this.#answers--
      send()
    })
  }

  #topic(packet: Received): string {
    const alias = packet.properties?.topicAlias as number | undefined
    if (alias === undefined) return packet.topic
    if (alias === 0 || alias > this.#capacity.topicAliasMaximum)
      this.#parts.fail('MQTT-3.1.2-26', `topic alias ${alias} came`)
    if (packet.topic !== '') this.#aliases.set(alias, packet.topic)
    return this.#aliases.get(alias) ?? this.#parts.fail('MQTT-3.3.2-7', `topic alias ${alias} was never set`)
  }
}
