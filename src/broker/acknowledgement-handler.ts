import type { ConsumerRegistry } from '../destinations/consumers/consumer-registry.ts'
import { Reason } from '../message/reason.ts'
import type { Client } from '../clients/client.ts'
import type { Tracing } from '../monitoring/trace.ts'
import type { BrokerParts } from './parts.ts'

/** Passes a client's acknowledgements of deliveries to the queue or stream that has sent the message, or else to its session. */
export class AcknowledgementHandler {
  readonly #gate: BrokerParts['gate']
  readonly #packetTrace: Tracing
  readonly #consuming: ConsumerRegistry

  constructor({ gate, packetTrace }: BrokerParts, consuming: ConsumerRegistry) {
    this.#gate = gate
    this.#packetTrace = packetTrace
    this.#consuming = consuming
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
      this.#gate.sendWhenDurable(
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
