import type { Bytes } from '../../../host.ts'
import type { NativeContexts } from '../../tls/native-contexts.ts'
import type { OpenSsl } from '../../tls/openssl.ts'
import { Boundaries, recordUnit } from '../boundaries.ts'
import type { EpollEngine } from './engine.ts'
import type { EpollSocket } from './epoll-socket.ts'
import { type TlsService, TlsWire } from './tls-wire.ts'
import type { WebSocketLayer } from './websocket-layer.ts'
import type { LayerEvents, Wire, WireEvents } from './wire.ts'
import { lazyModule } from '../../process/descriptors.ts'
import { TurnQueue } from '../turn-queue.ts'

/** A step takes up to 2 ms with RSA-2048. */
const handshakeStepsPerTurn = 4

const loadLayer = lazyModule(() => import('./websocket-layer.ts'))

/** What a listener puts on its TCP connections. It can be sent to a thread. */
export interface LayerSettings {
  readonly tls: NativeContexts | undefined
  /** Path of the WebSocket URL that messages show; undefined: no WebSocket. */
  readonly webSocketPath: string | undefined
  /** As in `ListenSettings`. */
  readonly separatesPackets: boolean
}

/** Starts the layers of the connections of one engine. */
export class Layers {
  readonly #tls: TlsService | undefined
  readonly #webSockets: WebSocketLayer | undefined

  /** Without an argument, that layer cannot be used. */
  constructor(engine: EpollEngine, openSsl: OpenSsl | undefined, webSockets: WebSocketLayer | undefined) {
    this.#tls = openSsl && { ssl: openSsl, engine, handshakes: new TurnQueue(engine.clock, handshakeStepsPerTurn) }
    this.#webSockets = webSockets
  }

  /** @param first bytes that the listener has read */
  start(socket: EpollSocket, settings: LayerSettings, events: LayerEvents, first?: Bytes): void {
    const { tls, webSocketPath, separatesPackets } = settings
    const above = (wire: Wire, certificate?: Bytes): WireEvents => {
      if (webSocketPath !== undefined)
        return this.#webSockets!.start(wire, webSocketPath, separatesPackets, certificate, events)
      events.opened(wire, certificate)
      return events
    }
    const records = tls && separatesPackets ? new Boundaries(recordUnit(webSocketPath !== undefined)) : undefined
    socket.events = tls ? new TlsWire(this.#tls!, socket, tls, records, events, above) : above(socket)
    if (first?.length) socket.events.data(first)
  }
}

/** Loaded on request, because `ws` and `node:http` take memory. */
export async function loadWebSocketLayer(): Promise<WebSocketLayer> {
  return new (await loadLayer()).WebSocketLayer()
}
