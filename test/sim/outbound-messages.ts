import type { IPublishPacket } from 'mqtt-packet'
import type { ClientParts } from './client.ts'
import type { Publication } from './publication.ts'
import type { Received, Wire } from './wire.ts'

interface OutboundMessage {
  readonly packetId: number
  readonly publication: Publication
  /** PUBREC has arrived and PUBREL was sent. */
  released: boolean
  /** The position in the store records when PUBREL was first sent. */
  releasedSince: number
}

/** Unacknowledged QoS 1 and 2 messages of a client, in the order in which they were first sent. */
export class OutboundMessages {
  readonly #parts: ClientParts
  readonly #clientId: string
  readonly #version: 3 | 4 | 5
  readonly #outbound = new Map<number, OutboundMessage>()
  #lastId = 0

  constructor(parts: ClientParts, clientId: string, version: 3 | 4 | 5) {
    this.#parts = parts
    this.#clientId = clientId
    this.#version = version
  }

  get size(): number {
    return this.#outbound.size
  }

  publish(wire: Wire, publication: Publication): void {
    if (publication.qos === 0) return this.#send(wire, publication, 0, false)
    // A small range, so that packet ids are reused soon.
    do this.#lastId = (this.#lastId % 40) + 1
    while (this.#outbound.has(this.#lastId))
    const packetId = this.#lastId
    this.#outbound.set(packetId, { packetId, publication, released: false, releasedSince: 0 })
    this.#send(wire, publication, packetId, false)
  }

  /** Resends all unacknowledged messages in order after the session was resumed [MQTT-4.4.0-1, MQTT-4.6.0-1]. */
  resume(wire: Wire): void {
    for (const { packetId, publication, released } of this.#outbound.values()) {
      if (released) {
        wire.expectAck('pubcomp', packetId)
        wire.send({ cmd: 'pubrel', messageId: packetId })
      } else this.#send(wire, publication, packetId, true)
    }
  }

  /** Discards the messages of an ended session; whether the broker has received them is unknown. */
  drop(): void {
    this.#outbound.clear()
  }

  puback(wire: Wire, packet: Received): void {
    const { publication } = this.#flight(packet, 1, false)
    this.#outbound.delete(packet.messageId)
    this.#acknowledged(wire, publication, packet)
  }

  pubrec(wire: Wire, packet: Received): void {
    const flight = this.#flight(packet, 2, false)
    this.#acknowledged(wire, flight.publication, packet)
    if ((packet.reasonCode ?? 0) >= 0x80) {
      this.#outbound.delete(packet.messageId)
      return
    }
    flight.released = true
    flight.releasedSince = this.#parts.records.mark
    wire.expectAck('pubcomp', packet.messageId)
    wire.send({ cmd: 'pubrel', messageId: packet.messageId })
  }

  pubcomp(wire: Wire, packet: Received, persistent: boolean): void {
    const { releasedSince } = this.#flight(packet, 2, true)
    this.#outbound.delete(packet.messageId)
    if (!persistent) return
    const { records } = this.#parts
    const lsn = records.changeLsn(`released ${this.#clientId} ${packet.messageId}`, releasedSince)
    if (lsn === undefined || lsn >= wire.stamp.durable)
      this.#parts.fail('ack before durable', `PUBCOMP ${packet.messageId} left before lsn ${lsn}`)
  }

  #flight(packet: Received, qos: 1 | 2, released: boolean): OutboundMessage {
    const flight = this.#outbound.get(packet.messageId)
    if (!flight || flight.publication.qos !== qos || flight.released !== released)
      this.#parts.fail('unknown ack', `${packet.cmd} ${packet.messageId} came to ${this.#clientId}`)
    return flight
  }

  #acknowledged(wire: Wire, publication: Publication, packet: Received): void {
    const { time, records, fail } = this.#parts
    const reason = packet.reasonCode ?? 0
    if (reason === 0x97 && publication.retain && this.#parts.hasReachedRetainedLimit()) {
      // An earlier copy may have been accepted, so a resent message counts as unacknowledged.
      if (publication.sends > 1) return
      publication.refused = true
    }
    const lsn = publication.id === '' ? undefined : records.messageLsn(publication.id)
    if (lsn !== undefined && lsn >= wire.stamp.durable)
      fail('ack before durable', `${packet.cmd} of ${publication.id} left before lsn ${lsn}`)
    // MQTT 3.x acknowledgements cannot report a refusal [MQTT-3.3.5-2 of 3.1.1].
    if (this.#version === 5 ? publication.refused !== reason >= 0x80 : reason !== 0)
      fail('refusal', `${packet.cmd} of ${publication.id} to ${publication.topic} says ${reason}`)
    if (publication.ackedSeq !== Infinity) return
    publication.ackedSeq = time.seq
    publication.ackedMs = time.now()
    publication.ackedReason = reason
  }

  #send(wire: Wire, publication: Publication, packetId: number, dup: boolean): void {
    const { topic, payload, qos, retain, expirySeconds, contentType } = publication
    publication.sends++
    const packet: IPublishPacket = { cmd: 'publish', topic, payload, qos, retain, dup }
    if (packetId > 0) {
      packet.messageId = packetId
      wire.expectAck(qos === 1 ? 'puback' : 'pubrec', packetId)
    }
    if (this.#version === 5) {
      const alias = this.#alias(wire, topic)
      if (alias < 0) packet.topic = ''
      packet.properties = {
        ...(expirySeconds >= 0 && { messageExpiryInterval: expirySeconds }),
        ...(alias !== 0 && { topicAlias: Math.abs(alias) }),
        ...(contentType !== '' && { contentType }),
      }
    }
    wire.send(packet)
  }

  /** A topic alias: positive to set it, negative to use it, 0 for none. */
  #alias({ aliases, aliasMaximum }: Wire, topic: string): number {
    const { random } = this.#parts
    if (aliasMaximum === 0 || random.chance(0.5)) return 0
    const known = aliases.get(topic)
    if (known !== undefined) return -known
    const alias = 1 + random.below(aliasMaximum)
    // The alias no longer stands for its previous topic.
    for (const [name, used] of aliases) if (used === alias) aliases.delete(name)
    aliases.set(topic, alias)
    return alias
  }
}
