import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { type DetailedPeerCertificate, TLSSocket } from 'node:tls'
import type { WebSocket } from 'ws'
import { verifiedCertificate } from '../identity/parsed-certificate.ts'
import type { Bytes, PeerCertificate, PeerHandshake, PeerPsk, RejectedCertificate } from '../../host.ts'
import { handshakeOf } from '../tls/handshakes.ts'
import { usedPsk } from '../tls/psk.ts'
import type { PendingConnection } from './pending-connections.ts'
import type { SocketProbes } from './probes.ts'

/** What a stream needs of its pending connection. */
export type StreamOrigin = Pick<PendingConnection, 'remote' | 'openedMs' | 'identified'> &
  Partial<Pick<PendingConnection, 'proxiedTls' | 'proxy' | 'rejectedCertificate'>>

/** Internal to Node.js. The handle of TLS has the handle of TCP as its parent. */
interface SocketHandle {
  readonly writeQueueSize?: number
  readonly _parent?: SocketHandle
}

/** Time for an orderly close; after it the socket is destroyed. */
export const lingerMs = 2000

/**
 * Call it when a stream has closed. A paused stream that fails never emits the chunks in its buffer, although they arrived before the
 * failure and may hold a client's last messages and its DISCONNECT.
 * @param read the stream's listener for `data`
 */
export function readRest(stream: Duplex, read: (chunk: Bytes) => void): void {
  stream.off('data', read)
  while (stream.readableLength > 0) {
    const chunk = stream.read() as Bytes | null
    if (chunk === null) return
    read(chunk)
  }
}

/** The part of a `ByteStream` that is the same for TCP, TLS and WebSocket. */
export abstract class BaseStream<S extends Duplex | WebSocket> {
  readonly openedMs: number | undefined
  readonly psk: PeerPsk | undefined
  readonly handshake: PeerHandshake | undefined
  /** Set by a listener of Node.js. */
  probes: SocketProbes | undefined = undefined
  protected readonly socket: S
  protected readonly transport: Duplex
  readonly #pending: StreamOrigin | undefined
  /** A copy, because the broker handles a client for some time after Node.js has freed its TLS state. */
  readonly #certificate: Bytes | undefined
  #ending = false

  /** @param transport the TCP or TLS socket */
  constructor(socket: S, transport: Duplex, pending: StreamOrigin | undefined) {
    this.socket = socket
    this.transport = transport
    // Null for a closed socket, and an empty object without a certificate.
    const peer = transport instanceof TLSSocket ? transport.getPeerCertificate(pending !== undefined) : undefined
    this.#certificate = peer?.raw
    this.handshake = peer && pending ? handshakeOf(transport as TLSSocket, peer as DetailedPeerCertificate) : undefined
    this.psk = usedPsk(transport)
    this.#pending = pending
    this.openedMs = pending?.openedMs
  }

  get certificate(): PeerCertificate | undefined {
    const raw = (this.transport as TLSSocket).authorized ? this.#certificate : undefined
    return raw ? verifiedCertificate(raw) : this.#pending?.proxiedTls?.certificate
  }

  get certificateFault(): string | undefined {
    const { authorized, authorizationError } = this.transport as TLSSocket
    return this.#certificate && !authorized ? String(authorizationError) : this.#pending?.proxiedTls?.certificateFault
  }

  get rejectedCertificate(): RejectedCertificate | undefined {
    return this.#pending?.rejectedCertificate
  }

  get proxy(): string | undefined {
    return this.#pending?.proxy
  }

  get joinedBytes(): number {
    const handle = (this.transport as { _handle?: SocketHandle | null })._handle
    return (handle?._parent ?? handle)?.writeQueueSize ?? 0
  }

  identified(): void {
    this.#pending?.identified()
  }

  keepAliveAgreed(seconds: number): void {
    this.probes?.outlast(this.transport as Socket, seconds)
  }

  pause(paused: boolean): void {
    if (paused) this.socket.pause()
    else this.socket.resume()
  }

  end(): void {
    if (this.#ending || this.transport.destroyed) return
    this.#ending = true
    // Keeps reading and discards the data: unread bytes would cause a TCP reset, which could drop our last packet.
    this.socket.resume()
    this.startClose()
    const timer = setTimeout(() => this.destroy(), lingerMs)
    this.socket.once('close', () => clearTimeout(timer))
  }

  abstract destroy(): void

  /** Tells the peer that no more data follows. */
  protected abstract startClose(): void
}
