import type { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'
import type { WebSocket } from 'ws'
import type { Bytes, ByteStream, StreamEvents } from '../../host.ts'
import { MqttError, Reason } from '../../message/reason.ts'
import { tlsFailureOf } from '../tls/guard.ts'
import { BaseStream, lingerMs, type StreamOrigin } from './base-stream.ts'
import { Boundaries, packetLength } from './boundaries.ts'
import { isStomp } from './subprotocols.ts'
import { WebSocketFramer } from './websocket-framer.ts'
import { WebSocketFrames } from './websocket-frames.ts'

const refusals = {
  text: [1003, 'received a text frame; MQTT uses binary frames'],
  malformed: [1002, 'received a WebSocket frame without a mask, or with a wrong opcode or length'],
} as const

/** Far more parts of control frames than an honest client sends during one packet. */
const maxHeldControls = 256

/** A WebSocket as a byte stream: received packets may start anywhere in its binary frames [MQTT-6.0.0-2]. */
abstract class BaseWebSocket extends BaseStream<WebSocket> implements ByteStream {
  readonly remote: string
  readonly protocol: string
  readonly #unwritten: (() => void)[] = []

  /** @param below the TCP or TLS socket of the WebSocket */
  constructor(socket: WebSocket, below: Duplex, pending: StreamOrigin) {
    super(socket, below, pending)
    this.remote = pending.remote
    this.protocol = below instanceof TLSSocket ? 'wss' : 'ws'
  }

  write(bytes: Bytes, written: () => void): void {
    if (this.socket.readyState === this.socket.OPEN) return this.send(bytes, written)
    // While the socket closes, it would call back before earlier writes have released their pages, so wait for the close.
    this.#unwritten.push(written)
  }

  destroy(): void {
    this.socket.terminate()
  }

  protected abstract send(bytes: Bytes, written: () => void): void

  protected startClose(): void {
    this.socket.close(1000)
  }

  protected reportClose(events: StreamEvents, fault: Error | undefined): void {
    for (const written of this.#unwritten.splice(0)) written()
    events.closed(fault)
  }
}

/** The server's side. It reads and writes the data frames, and leaves the control frames to `ws`. */
export class WebSocketStream extends BaseWebSocket {
  protected readonly framer: WebSocketFramer
  /** Each passes a part of a received control frame to `ws`, whose answer must wait for the end of our data frame. */
  #heldControls: (() => void)[] | undefined = undefined

  constructor(socket: WebSocket, below: Duplex, pending: StreamOrigin, separatesPackets: boolean) {
    super(socket, below, pending)
    this.framer = new WebSocketFramer(isStomp(socket.protocol) ? 'text' : separatesPackets ? 'packet' : 'write')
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
        control: (bytes) => this.#betweenFrames(() => toSocket.call(transport, bytes)),
        invalid: (kind) => {
          const [status, why] = refusals[kind]
          fault = new MqttError(Reason.protocolError, 'MQTT-6.0.0-1', why)
          if (this.framer.isInFrame) return socket.terminate()
          socket.close(status)
          transport.end()
          setTimeout(() => socket.terminate(), lingerMs).unref()
        },
      },
      isStomp(socket.protocol),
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
    socket.on('close', () => this.reportClose(events, fault))
    return frames
  }

  protected send(bytes: Bytes, written: () => void): void {
    this.writeFrames(this.framer.framed(bytes), written)
    this.releaseControls()
  }

  protected writeFrames(frames: Bytes, written: () => void): void {
    this.transport.write(frames, written)
  }

  /** Call it after each write of the framer. */
  protected releaseControls(): void {
    const held = this.#heldControls
    if (held === undefined || this.framer.isInFrame) return
    this.#heldControls = undefined
    for (const pass of held) pass()
  }

  #betweenFrames(pass: () => void): void {
    if (!this.framer.isInFrame) pass()
    else if ((this.#heldControls ??= []).push(pass) > maxHeldControls) this.destroy()
  }
}

/** The side of an MQTT client. `ws` reads the frames of the server, and masks ours. */
export class DialledWebSocket extends BaseWebSocket {
  readonly #packets = new Boundaries(packetLength)

  /** Forwards socket events to `events`. */
  feed(events: StreamEvents): void {
    const { socket } = this
    let fault: Error | undefined
    socket.on('message', (data: Buffer, isBinary: boolean) => {
      if (!isBinary) fault ??= new MqttError(Reason.protocolError, 'MQTT-6.0.0-1', refusals.text[1])
      if (fault) socket.terminate()
      else events.data(data)
    })
    socket.on('error', (error) => (fault = error))
    socket.on('close', () => this.reportClose(events, fault))
  }

  protected send(bytes: Bytes, written: () => void): void {
    this.transport.cork()
    let start = 0
    do {
      const end = this.#packets.next(bytes, start, bytes.length)
      this.socket.send(bytes.subarray(start, end), end === bytes.length ? written : undefined)
      start = end
    } while (start < bytes.length)
    this.transport.uncork()
  }
}
