import type { Server } from 'node:http'
import { Duplex } from 'node:stream'
import type { WebSocket } from 'ws'
import type { Bytes } from '../../../host.ts'
import { chunkOf } from '../chunks.ts'
import type { UpgradeAnswer, UpgradeRequest } from '../upgrade-check.ts'
import type { WebSocketFrames } from '../websocket-frames.ts'
import { WebSocketStream } from '../websocket-stream.ts'
import { upgradeServer } from '../websocket-upgrade.ts'
import { TlsFailure } from '../../../message/tls-failure.ts'
import { type LayerEvents, nothing, type Wire, type WireEvents } from './wire.ts'

/** Runs the HTTP server of Node.js and the package `ws` on wires. */
export class WebSocketLayer {
  readonly #servers = new Map<string, Server>()

  /** @returns the events of `below` */
  start(
    below: Wire,
    path: string,
    separatesPackets: boolean,
    certificate: Bytes | undefined,
    events: LayerEvents,
  ): WireEvents {
    const socket = new WireSocket(below, separatesPackets, certificate, events)
    this.#serverOf(path).emit('connection', socket)
    return socket.wireEvents
  }

  #serverOf(path: string): Server {
    return this.#servers.getOrInsertComputed(path, () =>
      upgradeServer({
        path,
        check: (socket, request, answer) => (socket as WireSocket).checkUpgrade(request, answer),
        take: (webSocket, socket) => (socket as WireSocket).upgraded(webSocket),
        failed: (socket, why) => (socket as WireSocket).events.failed('bad-web-socket', why),
      }),
    )
  }
}

/**
 * Writes data frames directly to the wire. The streams of Node.js would cost more than the rest of a message, and would join the
 * writes, so that a slow client shows no progress.
 */
class WireWebSocket extends WebSocketStream {
  tryWrite(bytes: Bytes, length: number): number {
    const { socket } = this
    if (socket.readyState !== socket.OPEN || !this.framer.tryWrite(bytes, length, this.transport as WireSocket))
      return 0
    this.releaseControls()
    return length
  }

  protected override writeFrames(frames: Bytes, written: () => void): void {
    ;(this.transport as WireSocket).below.write(frames, written)
  }
}

/** A wire as a stream of Node.js. */
class WireSocket extends Duplex {
  readonly events: LayerEvents
  readonly below: Wire
  readonly #separatesPackets: boolean
  readonly #certificate: Bytes | undefined
  #frames: WebSocketFrames | undefined = undefined
  /** Until the request for the upgrade, the HTTP server must notice a client that does not read its answers. */
  #isHttp = true
  #isPaused = false
  #isIdentified = false
  #isWireClosed = false
  #destroyed: (() => void) | undefined = undefined

  constructor(below: Wire, separatesPackets: boolean, certificate: Bytes | undefined, events: LayerEvents) {
    super()
    this.below = below
    this.#separatesPackets = separatesPackets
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

  checkUpgrade(request: UpgradeRequest, answer: (answer: UpgradeAnswer) => void): void {
    this.#isHttp = false
    this.events.checkUpgrade(request, answer)
  }

  upgraded(webSocket: WebSocket): void {
    const identified = (): void => void (this.#isIdentified = true)
    const stream = new WireWebSocket(webSocket, this, { remote: '', openedMs: 0, identified }, this.#separatesPackets)
    this.#frames = stream.feed(this.events)
    this.events.opened(stream, this.#certificate)
  }

  /** False: the wire has taken nothing. If it takes only a part, the rest is queued. */
  writeNow(bytes: Bytes, length: number): boolean {
    const sent = this.below.tryWrite?.(bytes, length) ?? 0
    if (sent > 0 && sent < length) this.below.write(chunkOf(bytes, sent, length), nothing)
    return sent > 0
  }

  override _read(): void {
    if (this.#isPaused) this.below.pause((this.#isPaused = false))
  }

  /** `ws` writes the header and the payload of a frame together. */
  override _writev(chunks: { chunk: Buffer }[], written: () => void): void {
    const bytes = chunks.length === 1 ? chunks[0]!.chunk : Buffer.concat(chunks.map(({ chunk }) => chunk))
    if (this.#isHttp) return this.below.write(bytes, written)
    // Data frames go directly to the wire, so a control frame that waited in this stream could interrupt one.
    this.below.write(bytes, nothing)
    written()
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
