import type { Bytes, PeerHandshake, ByteStream, StreamEvents } from '../../../host.ts'
import type { ConnectionFailure } from '../pending-connections.ts'
import type { UpgradeAnswer, UpgradeRequest } from '../upgrade-check.ts'

// The layers of a connection of the epoll engine. Each is a `Wire` for the layer above it.
//
//   EpollSocket ─ TlsWire ─ WebSocketStream ────────────────────────────── ClientStream ─ broker
//   └──────── in the core's thread, or in an I/O thread: ─ ThreadConnection ═ rings ═ ThreadWire ┘

/** A byte stream without the client's identity. */
export type Wire = Pick<
  ByteStream,
  'write' | 'writeAll' | 'tryWrite' | 'tryWriteAll' | 'pause' | 'end' | 'destroy' | 'identified' | 'catchUp'
>

/** The lowest layer that the core's thread has. */
export interface SocketWire extends Wire, Pick<ByteStream, 'readSoon'> {
  /** -1: closed. */
  readonly fd: number
}

export interface WireEvents extends StreamEvents {
  /**
   * The peer sends nothing more. The wire stays open for the answers until `end` is called.
   * @param afterData `data` may have been called in this turn
   */
  ended(afterData: boolean): void
}

/** What the layers of a connection report to the core. */
export interface LayerEvents extends WireEvents {
  /** All handshakes are complete. @param certificate of the client, as DER; TLS has verified it */
  opened(wire: Wire, certificate: Bytes | undefined): void
  /** Before `opened`, if the connection has a `ByteStream.handshake`. */
  secured(handshake: PeerHandshake): void
  /** The client's certificate has failed its check. `failed` follows, or for an optional one `opened` without it. */
  certificateFailed(why: string, chain: readonly Bytes[]): void
  /** A handshake has failed. `closed` follows. */
  failed(failure: Exclude<ConnectionFailure, 'not-accepted'>, why: string): void
  checkUpgrade(request: UpgradeRequest, answer: (answer: UpgradeAnswer) => void): void
  /** A WebSocket has received bytes before CONNECT. It may keep them without a `data` event. */
  received(bytes: number): void
}

export const noWire: Wire = { write: nothing, pause: nothing, end: nothing, destroy: nothing }
export const noSocket: SocketWire = { ...noWire, fd: -1 }
export const noEvents: WireEvents = { data: nothing, ended: nothing, closed: nothing }

export function nothing(): void {}
