import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'
import type { WebSocket } from 'ws'
import type { PeerCertificate } from '../../host.ts'
import type { PendingConnection } from './pending-connections.ts'

/** What a stream needs of its pending connection. */
export type StreamOrigin = Pick<PendingConnection, 'remote' | 'openedMs' | 'identified'>

/** Time for an orderly close; after it the socket is destroyed. */
export const lingerMs = 2000

/** The part of a `ByteStream` that is the same for TCP, TLS and WebSocket. */
export abstract class BaseStream<S extends Socket | WebSocket> {
  readonly openedMs: number | undefined
  protected readonly socket: S
  readonly #pending: StreamOrigin | undefined
  #ending = false

  constructor(socket: S, pending: StreamOrigin | undefined) {
    this.socket = socket
    this.#pending = pending
    this.openedMs = pending?.openedMs
  }

  /** The peer's certificate; undefined when it has sent none. */
  get certificate(): PeerCertificate | undefined {
    const { transport } = this
    if (!(transport instanceof TLSSocket)) return undefined
    const presented = transport.getPeerCertificate()
    // Node returns an empty object when there is none.
    return presented.valid_to === undefined ? undefined : { ...presented, authorized: transport.authorized }
  }

  identified(): void {
    this.#pending?.identified()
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

  /** The TCP or TLS socket. */
  protected abstract readonly transport: Duplex

  /** Tells the peer that no more data follows. */
  protected abstract startClose(): void
}
