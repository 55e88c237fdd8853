import type { Server } from 'node:http'
import { Duplex } from 'node:stream'
import type { WebSocket } from 'ws'
import type { Bytes } from '../../../host.ts'
import { copyInto } from '../../../message/bytes.ts'
import { chunkOf } from '../chunks.ts'
import type { WebSocketFrames } from '../websocket-frames.ts'
import { WebSocketStream } from '../websocket-stream.ts'
import { upgradeServer } from '../websocket-upgrade.ts'
import { TlsFailure } from '../../../message/tls-failure.ts'
import type { LayerEvents, Wire, WireEvents } from './wire.ts'

/** Runs the HTTP server of Node.js and the package `ws` on wires. */
export class WebSocketLayer {
  readonly #servers = new Map<string, Server>()

  /** @returns the events of `below` */
  start(below: Wire, path: string, certificate: Bytes | undefined, events: LayerEvents): WireEvents {
    const socket = new WireSocket(below, certificate, events)
    this.#serverOf(path).emit('connection', socket)
    return socket.wireEvents
  }

  #serverOf(path: string): Server {
    const server =
      this.#servers.get(path) ??
      upgradeServer({
        path,
        check: (socket, request, answer) => (socket as WireSocket).events.checkUpgrade(request, answer),
        take: (webSocket, socket) => (socket as WireSocket).upgraded(webSocket),
        failed: (socket, why) => (socket as WireSocket).events.failed('bad-web-socket', why),
      })
    this.#servers.set(path, server)
    return server
  }
}

/** Longer payloads have another header. */
const maxFrameBytes = 65_535
const frame = Buffer.allocUnsafeSlow(4 + maxFrameBytes)

/** Writes the header of a final data frame without a mask (RFC 6455, 5.2) to `frame`. @returns its length */
function writeHeader(length: number, isText: boolean): number {
  frame[0] = isText ? 0x81 : 0x82
  frame[1] = length > maxFrameBytes ? 127 : Math.min(length, 126)
  if (length > maxFrameBytes) return frame.writeBigUInt64BE(BigInt(length), 2)
  return length < 126 ? 2 : frame.writeUInt16BE(length, 2)
}

/** An I/O thread waits for the rest of a frame with an empty write, which needs no frame. */
function framed(bytes: Bytes, isText: boolean): Bytes {
  return bytes.length === 0 ? bytes : Buffer.concat([frame.subarray(0, writeHeader(bytes.length, isText)), bytes])
}

/**
 * Writes data frames directly to the wire. The streams of Node.js would cost more than the rest of a message, and would join the
 * writes, so that a slow client shows no progress.
 */
class WireWebSocket extends WebSocketStream {
  tryWrite(bytes: Bytes, length: number): number {
    const { socket } = this
    if (socket.readyState !== socket.OPEN || socket.bufferedAmount > 0 || length > maxFrameBytes) return 0
    const start = writeHeader(length, this.isText(bytes, length))
    copyInto(frame, start, bytes, 0, length)
    return (this.transport as WireSocket).writeNow(frame, start + length) ? length : 0
  }

  override write(bytes: Bytes, written: () => void): void {
    if (this.socket.readyState === this.socket.OPEN)
      (this.transport as WireSocket).below.write(framed(bytes, this.isText(bytes)), written)
    else super.write(bytes, written)
  }
}

/** A wire as a stream of Node.js. */
class WireSocket extends Duplex {
  readonly events: LayerEvents
  readonly below: Wire
  readonly #certificate: Bytes | undefined
  #frames: WebSocketFrames | undefined = undefined
  #isPaused = false
  #isIdentified = false
  #isWireClosed = false
  #destroyed: (() => void) | undefined = undefined

  constructor(below: Wire, certificate: Bytes | undefined, events: LayerEvents) {
    super()
    this.below = below
    this.#certificate = certificate
    this.events = events
    // After the upgrade the WebSocket reports the end, when it has delivered its last messages.
    this.once('close', () => this.#frames ?? events.closed())
  }

  readonly wireEvents: WireEvents = {
    data: (chunk) => {
      if (this.#frames && this.readableFlowing === true && this.readableLength === 0) this.#frames.read(chunk)
      else if (!this.push(chunk) && !this.#isPaused) this.below.pause((this.#isPaused = true))
      // After the event, so that the bytes of an accepted CONNECT do not count.
      if (this.#frames && !this.#isIdentified) this.events.received(chunk.length)
    },
    ended: () => void this.push(null),
    closed: (error) => {
      this.#isWireClosed = true
      if (this.#destroyed) this.#destroyed()
      else this.destroy(this.#frames && error instanceof TlsFailure ? error : undefined)
    },
  }

  upgraded(webSocket: WebSocket): void {
    const identified = (): void => void (this.#isIdentified = true)
    const stream = new WireWebSocket(webSocket, this, { remote: '', openedMs: 0, identified })
    this.#frames = stream.feed(this.events)
    this.events.opened(stream, this.#certificate)
  }

  /** False: the wire has taken nothing. If it takes only a part, the rest is queued. */
  writeNow(bytes: Bytes, length: number): boolean {
    const sent = this.below.tryWrite?.(bytes, length) ?? 0
    if (sent > 0 && sent < length) this.write(chunkOf(bytes, sent, length))
    return sent > 0
  }

  override _read(): void {
    if (this.#isPaused) this.below.pause((this.#isPaused = false))
  }

  /** `ws` writes the header and the payload of a frame together. */
  override _writev(chunks: { chunk: Buffer }[], written: () => void): void {
    const bytes = chunks.length === 1 ? chunks[0]!.chunk : Buffer.concat(chunks.map(({ chunk }) => chunk))
    this.below.write(bytes, written)
  }

  override _final(done: () => void): void {
    this.below.end()
    done()
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    if (this.#isWireClosed) return done(error)
    this.#destroyed = () => done(error)
    this.below.destroy()
  }
}
