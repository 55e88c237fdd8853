import type { Server } from 'node:http'
import { Duplex } from 'node:stream'
import type { WebSocket } from 'ws'
import type { Bytes } from '../../../host.ts'
import { WebSocketStream } from '../websocket-stream.ts'
import { upgradeServer } from '../websocket-upgrade.ts'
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

/** A wire as a stream of Node.js. */
class WireSocket extends Duplex {
  readonly events: LayerEvents
  readonly #below: Wire
  readonly #certificate: Bytes | undefined
  #webSocket: WebSocket | undefined = undefined
  #isPaused = false
  #isIdentified = false
  #isWireClosed = false
  #destroyed: (() => void) | undefined = undefined

  constructor(below: Wire, certificate: Bytes | undefined, events: LayerEvents) {
    super()
    this.#below = below
    this.#certificate = certificate
    this.events = events
    // After the upgrade the WebSocket reports the end, when it has delivered its last messages.
    this.once('close', () => this.#webSocket ?? events.closed())
  }

  readonly wireEvents: WireEvents = {
    data: (chunk) => {
      if (!this.push(chunk) && !this.#isPaused) this.#below.pause((this.#isPaused = true))
      // After the event, so that the bytes of an accepted CONNECT do not count.
      if (this.#webSocket && !this.#isIdentified) this.events.received(chunk.length)
    },
    ended: () => void this.push(null),
    closed: () => {
      this.#isWireClosed = true
      if (this.#destroyed) this.#destroyed()
      else this.destroy()
    },
  }

  upgraded(webSocket: WebSocket): void {
    this.#webSocket = webSocket
    const identified = (): void => void (this.#isIdentified = true)
    const stream = new WebSocketStream(webSocket, this, { remote: '', openedMs: 0, identified })
    stream.feed(this.events)
    this.events.opened(stream, this.#certificate)
  }

  override _read(): void {
    if (this.#isPaused) this.#below.pause((this.#isPaused = false))
  }

  /** `ws` writes the header and the payload of a frame together. */
  override _writev(chunks: { chunk: Buffer }[], written: () => void): void {
    const bytes = chunks.length === 1 ? chunks[0]!.chunk : Buffer.concat(chunks.map(({ chunk }) => chunk))
    this.#below.write(bytes, written)
  }

  override _final(done: () => void): void {
    this.#below.end()
    done()
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    if (this.#isWireClosed) return done(error)
    this.#destroyed = () => done(error)
    this.#below.destroy()
  }
}
