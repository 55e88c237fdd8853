import type { ConsumerRegistry } from '../destinations/consumers/consumer-registry.ts'
import { Reason } from '../message/reason.ts'
import type { Client } from '../clients/client.ts'
import type { Tracing } from '../monitoring/trace.ts'
import type { BrokerParts } from './parts.ts'
import type { Message } from '../message/message.ts'

/**
 * The acknowledgements of MQTT. Those of deliveries go to the queue or stream that has sent the message, or else to the session.
 */
export class AcknowledgementHandler {
  readonly #parts: BrokerParts
  readonly #packetTrace: Tracing
  readonly #consuming: ConsumerRegistry

  constructor(parts: BrokerParts, consuming: ConsumerRegistry) {
    this.#parts = parts
    this.#packetTrace = parts.packetTrace
    this.#consuming = consuming
  }

  /** A duplicate QoS 2 message is acknowledged but not delivered again [MQTT-4.3.3-10]. False: it is new. */
  answerDuplicate(from: Client, message: Message, packetId: number): boolean {
    this.#parts.cluster.receivedQos2(from.session!, packetId, message, from.isRepeated)
    const lsn = from.session!.incomingLsn(packetId)
    if (lsn === undefined) return false
    from.allowance?.admits(message)
    this.#parts.gate.sendWhenDurable(from, lsn, pubrecAgain, packetId)
    return true
  }

  pubrel(from: Client, packetId: number): void {
    const { store, gate } = this.#parts
    const session = from.session!
    const reason = session.releaseIncoming(packetId) ? Reason.success : Reason.packetIdNotFound
    // Recorded even if the id is free already: that may not be on disk yet, and after a crash a new message with this id would be
    // taken for a duplicate.
    const lsn = session.persistent ? store.pubrel(session.number, packetId) : 0
    this.#parts.cluster.releasedQos2(session, packetId)
    if (gate.open(from, lsn)) from.pubcomp(packetId, reason)
    else gate.hold(from, lsn, pubcomp, packetId, reason)
  }

  puback(from: Client, packetId: number, reason: number): void {
    if (this.#packetTrace.active) this.#packetTrace.acknowledged(from, 'PUBACK', packetId, reason)
    if (this.#consuming.feedsOf(from)?.puback(packetId, reason) === true) return
    from.session!.puback(packetId, reason)
  }

  pubrec(from: Client, packetId: number, reason: number): void {
    if (this.#packetTrace.active) this.#packetTrace.acknowledged(from, 'PUBREC', packetId, reason)
    if (this.#consuming.feedsOf(from)?.pubrec(packetId, reason) === true) return
    // PUBREL also answers an unknown packet id, so that the client can finish its exchange.
    const lsn = from.session!.pubrec(packetId, reason)
    if (reason >= 0x80) return
    // PUBREL waits until PUBREC is on disk: else a crash would send the message again after the client has forgotten its packet id.
    if (lsn === 0 && from.heldAcks === 0) from.sender.pubrel(packetId)
    else
      this.#parts.gate.sendWhenDurable(
        from,
        Math.max(0, lsn),
        pubrel,
        packetId,
        lsn < 0 ? Reason.packetIdNotFound : Reason.success,
      )
  }

  pubcomp(from: Client, packetId: number): void {
    if (this.#packetTrace.active) this.#packetTrace.acknowledged(from, 'PUBCOMP', packetId, 0)
    from.session!.pubcomp(packetId)
    this.#consuming.feedsOf(from)?.wake()
  }
}

function pubrel(client: Client, packetId: number, reason: number): void {
  client.sender.pubrel(packetId, reason)
}

function pubrecAgain(client: Client, packetId: number): void {
  client.pubrecAgain(packetId)
}

function pubcomp(client: Client, packetId: number, reason: number): void {
  client.pubcomp(packetId, reason)
}
