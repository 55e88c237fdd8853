import type { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'
import type { WebSocket } from 'ws'
import type { Bytes, ByteStream, StreamEvents } from '../../host.ts'
import { MqttError, Reason } from '../../message/reason.ts'
import { BaseStream, lingerMs, type StreamOrigin } from './base-stream.ts'

/** A WebSocket as a byte stream: packets may start anywhere in its binary frames [MQTT-6.0.0-2]. */
export class WebSocketStream extends BaseStream<WebSocket> implements ByteStream {
  readonly remote: string
  readonly protocol: string
  readonly #unwritten: (() => void)[] = []

  /** @param below the TCP or TLS socket of the WebSocket */
  constructor(socket: WebSocket, below: Duplex, pending: StreamOrigin) {
    super(socket, below, pending)
    this.remote = pending.remote
    this.protocol = below instanceof TLSSocket ? 'wss' : 'ws'
  }

  /** Forwards socket events to `events`. */
  feed(events: StreamEvents): void {
    const socket = this.socket
    let fault: Error | undefined
    socket.on('message', (data: Buffer, isBinary: boolean) => {
      // Ignores data after a fault.
      if (fault) return
      if (isBinary) return events.data(data)
      fault = new MqttError(Reason.protocolError, 'MQTT-6.0.0-1', 'received a text frame; MQTT uses binary frames')
      socket.close(1003)
      setTimeout(() => socket.terminate(), lingerMs).unref()
    })
    socket.on('error', (error) => (fault = error))
    socket.on('close', () => {
      for (const written of this.#unwritten.splice(0)) written()
      events.closed(fault)
    })
  }

  write(bytes: Bytes, written: () => void): void {
    if (this.socket.readyState === this.socket.OPEN) return this.socket.send(bytes, { binary: true }, written)
    // While the socket closes, `send` calls back before earlier writes have released their pages, so wait for the close.
    this.#unwritten.push(written)
  }

  destroy(): void {
    this.socket.terminate()
  }

  protected startClose(): void {
    this.socket.close(1000)
  }
}
