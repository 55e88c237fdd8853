import type { Message } from '../message/message.ts'
import type { Session } from '../sessions/session.ts'
import type { Durability, Lsn } from '../store/port.ts'
import type { Admission } from './admission/admission.ts'
import type { Client } from '../clients/client.ts'
import type { RemoteAckCounter } from '../cluster-port/cluster-port.ts'
import type { PublishRefusals } from './publish-refusals.ts'

/** The steps of `PublishHandler` that delayed, deduplicated and transactional messages use. */
export interface PublishSteps {
  readonly refusals: PublishRefusals
  readonly admission: Admission
  readonly highestDurability: Durability
  /** Why a synced message cannot be stored for all its recipients. */
  refusal(message: Message, publisher: Session | undefined): string | undefined
  /** Delivers a message. Its record is synced, and has the copies for other nodes. */
  route(message: Message, from: Client | undefined, packetId: number): Lsn
  /** Completes the record of a message that is not delivered now, with the packet id if it has QoS 2. */
  record(from: Client, message: Message, packetId: number, durability: Durability, hasRecipients: boolean): Lsn
  /** Reports success when `lsn` is durable and `wait` is over. Slows the client if disk or memory require it. */
  acknowledge(
    from: Client,
    message: Message,
    packetId: number,
    durability: Durability,
    lsn: Lsn,
    wait?: RemoteAckCounter,
  ): void
}
