import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import type { Bytes, Stream, StreamEvents } from '../../host.ts'
import { BaseStream } from './base-stream.ts'
import type { PendingConnection } from './pending-connections.ts'

/** A TCP or TLS socket as a stream. */
export class SocketStream extends BaseStream<Socket> implements Stream {
  readonly remote: string
  readonly protocol: string

  /** @param pending undefined for links between nodes */
  constructor(socket: Socket, pending?: PendingConnection) {
    super(socket, pending)
    this.remote = pending?.remote ?? `${socket.remoteAddress ?? 'unknown'}:${socket.remotePort ?? 0}`
    this.protocol = socket instanceof TLSSocket ? 'tls' : 'tcp'
  }

  /** Forwards socket events to `events`. */
  feed(events: StreamEvents): void {
    const socket = this.socket
    let fault: Error | undefined
    socket.on('data', (chunk: Buffer) => events.data(chunk))
    socket.on('error', (error) => (fault = error))
    socket.on('close', () => events.closed(fault))
  }

  write(bytes: Bytes, written: () => void): void {
    this.socket.write(bytes, written)
  }

  destroy(): void {
    this.socket.destroy()
  }

  protected get transport(): Socket {
    return this.socket
  }

  protected startClose(): void {
    this.socket.end()
  }
}
