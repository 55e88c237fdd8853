import { writeSync } from 'node:fs'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import type { Bytes, ByteStream, StreamEvents } from '../../host.ts'
import { tlsFailureOf } from '../tls/guard.ts'
import { BaseStream, readRest } from './base-stream.ts'
import type { PendingConnection } from './pending-connections.ts'
import { descriptorOf } from './sockets.ts'

/** A TCP or TLS socket as a stream. */
export class SocketStream extends BaseStream<Socket> implements ByteStream {
  readonly remote: string
  readonly protocol: string

  /** @param pending undefined for links between nodes */
  constructor(socket: Socket, pending?: PendingConnection) {
    super(socket, socket, pending)
    this.remote = pending?.remote ?? `${socket.remoteAddress ?? 'unknown'}:${socket.remotePort ?? 0}`
    this.protocol = socket instanceof TLSSocket ? 'tls' : 'tcp'
  }

  /** Forwards socket events to `events`. */
  feed(events: StreamEvents): void {
    const socket = this.socket
    let fault: Error | undefined
    const read = (chunk: Bytes): void => events.data(chunk)
    socket.on('data', read)
    // Whoever has dialed needs the codes of Node.js.
    const isAccepted = this.openedMs !== undefined
    socket.on('error', (error) => (fault = isAccepted ? (tlsFailureOf(error) ?? error) : error))
    socket.on('close', () => {
      if (isAccepted) readRest(socket, read)
      events.closed(fault)
    })
  }

  write(bytes: Bytes, written: () => void): void {
    this.socket.write(bytes, written)
  }

  writeAll(pieces: readonly Bytes[], written: () => void): boolean {
    this.socket.cork()
    for (const bytes of pieces) this.socket.write(bytes, written)
    this.socket.uncork()
    return true
  }

  /** `socket.write` creates a request and a tick for each call, which costs more than handling a small message. */
  tryWrite(bytes: Bytes, length: number): number {
    const { socket } = this
    const fd = descriptorOf(socket)
    if (fd < 0 || this.protocol !== 'tcp' || !socket.writable || socket.writableLength > 0) return 0
    try {
      return writeSync(fd, bytes, 0, length)
    } catch {
      // `write` waits for space, or reports the error.
      return 0
    }
  }

  destroy(): void {
    this.socket.destroy()
  }

  protected startClose(): void {
    this.socket.end()
  }
}
