import { createServer as createHttpServer, type Server as HttpServer } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import type { Duplex } from 'node:stream'
import type { TlsOptions } from 'node:tls'
import { type ServerOptions, type WebSocket, WebSocketServer } from 'ws'
import { beginsWithProxyHeader, unexpectedProxyHeader } from '../../message/proxy-signature.ts'
import { isStomp, selectSubprotocol } from './subprotocols.ts'
import type { UpgradeAnswer, UpgradeRequest } from './upgrade-check.ts'

export interface UpgradeOptions {
  /** Path of the WebSocket URL that messages show. */
  readonly path: string
  /** Checks of the listener, in addition to those of HTTP and WebSocket. They may run in another thread. */
  readonly check: (socket: Duplex, request: UpgradeRequest, answer: (answer: UpgradeAnswer) => void) => void
  readonly take: (webSocket: WebSocket, socket: Duplex) => void
  readonly failed: (socket: Duplex, why: string) => void
}

const maxHeaders = 100

/** HTTP server that only accepts WebSocket upgrades. It does not listen; emit `connection` for each socket. */
export function upgradeServer(options: UpgradeOptions, secure?: TlsOptions): HttpServer {
  const { path, failed } = options
  const server = secure ? createHttpsServer(secure) : createHttpServer()
  // Unlimited here and checked at the upgrade: Node drops headers over its limit, and the Origin could be among them.
  server.maxHeadersCount = 0
  // A listener for `clientError` would have to replace Node's responses to all malformed requests.
  function explain(this: Duplex, { rawPacket }: Error & { rawPacket?: Buffer }): void {
    if (rawPacket && beginsWithProxyHeader(rawPacket)) failed(this, unexpectedProxyHeader)
  }
  if (!secure) server.on('connection', (socket: Duplex) => socket.on('error', explain))
  server.on('request', (_request, response) => {
    response.writeHead(426, { 'content-type': 'text/plain', upgrade: 'websocket', connection: 'close' })
    response.end(`This is an MQTT broker. Connect a WebSocket to ${path} with the subprotocol "mqtt".\n`)
  })
  server.on('upgrade', (request, socket, head) => {
    socket.off('error', explain).on('error', () => socket.destroy())
    const upgrade = (answer: UpgradeAnswer): void => {
      if (answer) {
        failed(socket, answer.why)
        return refuse(socket, answer.status, answer.why)
      }
      const sockets = new WebSocketServer(webSocketOptions)
      sockets.on('wsClientError', ({ message }) => upgrade({ status: 400, why: message }))
      sockets.handleUpgrade(request, socket, head, (webSocket) => options.take(webSocket, socket))
    }
    if (request.rawHeaders.length > 2 * maxHeaders)
      return upgrade({ status: 431, why: `more than ${maxHeaders} headers` })
    // An MQTT client must offer "mqtt" [MQTT-6.0.0-3], and it is what we select [MQTT-6.0.0-4].
    const offered = String(request.headers['sec-websocket-protocol'] ?? '').split(',')
    const subprotocol = selectSubprotocol(new Set(offered.map((name) => name.trim())))
    if (subprotocol === undefined) return upgrade({ status: 400, why: 'the WebSocket subprotocol must be "mqtt"' })
    const { origin, host, 'x-forwarded-for': forwardedFor } = request.headers
    const asked = { path: request.url!.split('?', 1)[0]!, origin, host, forwardedFor: forwardedFor?.toString() }
    options.check(socket, { ...asked, isStomp: isStomp(subprotocol) }, upgrade)
  })
  return server
}

const webSocketOptions: ServerOptions = {
  noServer: true,
  clientTracking: false,
  perMessageDeflate: false,
  handleProtocols: (offered) => selectSubprotocol(offered) ?? false,
}

function refuse(socket: Duplex, status: number, why: string): void {
  // Do not wait for the peer to close its side.
  socket.once('finish', () => socket.destroy())
  socket.end(`HTTP/1.1 ${status} Refused\r\nconnection: close\r\ncontent-type: text/plain\r\n\r\n${why}\n`)
}
