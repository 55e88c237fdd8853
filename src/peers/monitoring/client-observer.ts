import type { Message } from '../../base/message/message.ts'
import type { Reason } from '../../base/message/reason.ts'
import type { Topic } from '../../base/message/topic.ts'
import type { Client } from '../connections/mqtt-client.ts'
import type { Peer } from '../connections/peer.ts'
import type { CertificateRefusal } from './certificate-refusal.ts'
import type { RefusalReport } from './events.ts'

/** All that the broker tells and asks the layer above it, which is the fleet. A broker also works without an observer. */
export interface ClientObserver {
  /** Whether to call `published`, `commandMsOf` and `acknowledged`. Each PUBLISH and PUBACK reads it. */
  readonly readsMessages: boolean
  /** Clients may not publish the certificates of Sparkplug. */
  readonly reservesCertificates: boolean

  /** A peer of any protocol is accepted. */
  connected(peer: Peer): void
  /** A client has got CONNACK or SUBACK, and its session has begun to send. */
  ready(client: Client): void
  /** The window or the socket of a client may have space again. */
  wake(client: Client): void
  refused(peer: Peer, report: RefusalReport, reason: Reason): void
  certificateRefused(refusal: CertificateRefusal): void
  /** The connection of an accepted peer, or of any MQTT client, has ended. */
  closed(peer: Peer, error: Error | undefined): void

  /** Offers a message whose topic may be special. True: it is for the observer, needs no permission, and is not routed. */
  takes(from: Peer, message: Message): boolean
  /** The message is about to be published, but was sent earlier. */
  late(message: Message): void
  /** The message is about to be published, and has the DUP flag. */
  repeated(message: Message): void
  /** A message is refused or kept for later. @param from undefined: a producer inside the broker */
  withheld(from: Peer | undefined, topic: Topic): void
  published(from: Peer | undefined, message: Message): void
  /** The `Origin.commandMs` of a message that is routed now. */
  commandMsOf(message: Message): number

  /** Whether the observer has sent the packet with this id. */
  holds(client: Client, packetId: number): boolean
  /** The session has handled a PUBACK. */
  acknowledged(client: Client, packetId: number, reason: number): void

  /** Whether the broker has been running for more than `durationMs` of the last `pastMs`. */
  hasRunFor(durationMs: number, pastMs: number): boolean
}
