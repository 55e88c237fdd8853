import type { Message } from '../../base/message/message.ts'
import type { Reason } from '../../base/message/reason.ts'
import type { Client } from '../connections/client.ts'
import type { CertificateRefusal } from './certificate-refusal.ts'
import type { RefusalReport } from './events.ts'

/** The client events that the broker reports to the fleet, which records them. A broker also works without an observer. */
export interface ClientObserver {
  /** A client of any protocol is accepted. */
  connected(client: Client): void
  refused(client: Client, report: RefusalReport, reason: Reason): void
  certificateRefused(refusal: CertificateRefusal): void
  /** The connection of an accepted client, or of any MQTT client, has ended. */
  closed(client: Client, error: Error | undefined): void

  /** An MQTT client has sent SUBSCRIBE or UNSUBSCRIBE. */
  requested(from: Client, packetId: number): void
  /** A client's message with the retain flag is about to be routed. */
  retaining(from: Client, message: Message, packetId: number): void

  /** Whether to call `published`. Each PUBLISH reads it. */
  readonly readsMessages: boolean
  /** A message is about to be routed. @param from undefined: it does not come from a connection */
  published(from: Client | undefined, message: Message): void

  /** Whether the broker has been running for more than `durationMs` of the last `pastMs`. The device registry stores its uptime. */
  hasRunFor(durationMs: number, pastMs: number): boolean
}
