import type { Message } from '../mqtt/message.ts'
import { allowedReason, MqttError, publishReasons, Reason } from '../mqtt/reason.ts'
import type { Client } from './client.ts'
import type { BrokerParts } from './parts.ts'

export const diskFull = 'the disk is full'

/** Counts and answers PUBLISH packets that are refused. */
export class PublishRefusals {
  readonly #parts: BrokerParts

  constructor(parts: BrokerParts) {
    this.#parts = parts
  }

  /** A v5 publisher gets the reason code; 3.x has no such code, so the connection is closed. */
  reject(from: Client, message: Message, packetId: number, why: string, reason: Reason = Reason.quotaExceeded): void {
    this.#count(from, message, reason)
    if (message.qos === 0) return
    if (from.version !== 5) return from.fail(new MqttError(reason, 'MQTT-4.3.2', why))
    this.#answer(from, message.qos, packetId, publishReasons.includes(reason) ? reason : Reason.quotaExceeded, why)
  }

  /** The client may not publish the message. */
  deny(from: Client, message: Message, packetId: number, denied: MqttError): void {
    this.#count(from, message, denied.reason)
    this.#parts.audit.refused(from, 'publish', message.topic.shown, denied.message)
    // 3.x has no code for a refusal, so the message is acknowledged [MQTT-3.3.5-2 of 3.1.1].
    const reason = allowedReason(publishReasons, denied.reason)
    if (message.qos > 0) this.#answer(from, message.qos, packetId, reason, denied.message)
  }

  #count({ session, clientId }: Client, message: Message, reason: Reason): void {
    this.#parts.ledger.refuse(reason, clientId, message)
    if (session === undefined) return
    session.published++
    session.refused++
    if (session.tenant) session.tenant.refused++
  }

  #answer(from: Client, qos: number, packetId: number, reason: number, why: string): void {
    // After the acknowledgements of earlier messages [MQTT-4.6.0-2, -3].
    this.#parts.gate.sendWhenDurable(from, 0, (client) => {
      if (qos === 1) client.puback(packetId, reason, why)
      else client.pubrec(packetId, reason, why)
    })
  }
}
