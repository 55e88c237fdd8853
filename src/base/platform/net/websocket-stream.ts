import { isUtf8 } from 'node:buffer'
import type { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'
import type { WebSocket } from 'ws'
import type { Bytes, ByteStream, StreamEvents } from '../../host.ts'
import { MqttError, Reason } from '../../message/reason.ts'
import { tlsFailureOf } from '../tls/guard.ts'
import { BaseStream, lingerMs, type StreamOrigin } from './base-stream.ts'
import { isStomp } from './subprotocols.ts'
import { WebSocketFrames } from './websocket-frames.ts'

const refusals = {
  text: [1003, 'received a text frame; MQTT uses binary frames'],
  malformed: [1002, 'received a WebSocket frame without a mask, or with a wrong opcode or length'],
} as const

/** A WebSocket as a byte stream: packets may start anywhere in its binary frames [MQTT-6.0.0-2]. */
export class WebSocketStream extends BaseStream<WebSocket> implements ByteStream {
  readonly remote: string
  readonly protocol: string
  readonly #usesText: boolean
  readonly #unwritten: (() => void)[] = []

  /** @param below the TCP or TLS socket of the WebSocket */
  constructor(socket: WebSocket, below: Duplex, pending: StreamOrigin) {
    super(socket, below, pending)
    this.#usesText = isStomp(socket.protocol)
    this.remote = pending.remote
    this.protocol = below instanceof TLSSocket ? 'wss' : 'ws'
  }

  /** Forwards socket events to `events`. Call it in the callback of the upgrade. @returns what reads the transport */
  feed(events: StreamEvents): WebSocketFrames {
    const { socket, transport } = this
    // `ws` has just added it. From now on it gets only the control frames.
    const toSocket = transport.listeners('data').at(-1) as (bytes: Bytes) => void
    let fault: Error | undefined
    const frames = new WebSocketFrames(
      {
        payload: (bytes) => events.data(bytes),
        control: (bytes) => toSocket.call(transport, bytes),
        invalid: (kind) => {
          const [status, why] = refusals[kind]
          fault = new MqttError(Reason.protocolError, 'MQTT-6.0.0-1', why)
          socket.close(status)
          transport.end()
          setTimeout(() => socket.terminate(), lingerMs).unref()
        },
      },
      this.#usesText,
    )
    const read = (chunk: Bytes): void => frames.read(chunk)
    transport.on('data', read).off('data', toSocket)
    // `ws` would read the rest of a paused transport by itself.
    transport.prependListener('close', () => {
      transport.off('data', read)
      if (transport.readableLength > 0) read(transport.read(transport.readableLength) as Bytes)
      frames.stop()
    })
    // `ws` does not pass on the errors of its transport.
    transport.on('error', (error) => (fault ??= tlsFailureOf(error)))
    socket.on('error', (error) => {
      fault = error
      frames.stop()
    })
    socket.on('close', () => {
      for (const written of this.#unwritten.splice(0)) written()
      events.closed(fault)
    })
    return frames
  }

  /** `feed` for a client. The frames of a server have no mask, and `ws` reads them. */
  feedFromServer(events: StreamEvents): void {
    const { socket } = this
    let fault: Error | undefined
    socket.on('message', (data: Buffer, isBinary: boolean) => {
      if (!isBinary) fault ??= new MqttError(Reason.protocolError, 'MQTT-6.0.0-1', refusals.text[1])
      if (fault) socket.terminate()
      else events.data(data)
    })
    socket.on('error', (error) => (fault = error))
    socket.on('close', () => {
      for (const written of this.#unwritten.splice(0)) written()
      events.closed(fault)
    })
  }

  write(bytes: Bytes, written: () => void): void {
    if (this.socket.readyState === this.socket.OPEN)
      return this.socket.send(bytes, { binary: !this.isText(bytes) }, written)
    // While the socket closes, `send` calls back before earlier writes have released their pages, so wait for the close.
    this.#unwritten.push(written)
  }

  destroy(): void {
    this.socket.terminate()
  }

  /** Older STOMP libraries for browsers read only text frames, and those must be UTF-8 (RFC 6455, 5.6). */
  protected isText(bytes: Bytes, length = bytes.length): boolean {
    return this.#usesText && isUtf8(bytes.subarray(0, length))
  }

  protected startClose(): void {
    this.socket.close(1000)
  }
}
