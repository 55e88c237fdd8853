import type { IncomingMessage } from 'node:http'
import { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'
import type { ByteStream, RequestHeaders } from '../../host.ts'
import { guardTls } from '../tls/guard.ts'
import { packetLength } from './boundaries.ts'
import { DuplexStream } from './duplex-stream.ts'
import type { ListenOptions } from './listen-options.ts'
import { ClientEvents } from './listener.ts'
import { type PendingConnection, plainBytes } from './pending-connections.ts'
import { separateRecords } from './separate-records.ts'
import { SocketStream } from './socket-stream.ts'
import type { TrustedProxies } from './trusted-proxies.ts'

// Serves the streams that the host program has accepted on its own servers.

export type GivenStream = Duplex
/** The HTTP request that has opened a WebSocket. Servers for other transports pass an object without headers. */
export type GivenRequest = Partial<Pick<IncomingMessage, 'headers' | 'socket'>>

export interface StreamSource {
  /** Of the client. Undefined: the stream has none, or it is that of a proxy. */
  readonly address: string | undefined
  readonly headers: RequestHeaders | undefined
}

export interface GivenStreamOptions extends Pick<ListenOptions, 'pending' | 'endedSockets' | 'accept' | 'closed'> {
  readonly proxies: TrustedProxies
  readonly denialOf: (source: StreamSource) => ByteStream['denial']
}

const proxyHeaders = ['x-forwarded-for', 'forwarded', 'x-real-ip']

/** @throws TypeError for other values */
export function checkGivenStream(stream: GivenStream, request: GivenRequest | undefined): void {
  // Packages such as readable-stream have classes of their own.
  if (typeof stream?.pipe !== 'function' || typeof stream.write !== 'function')
    throw new TypeError('stream: must be a duplex stream; for a WebSocket of ws, pass createWebSocketStream(socket)')
  // Headers without a socket are those of another API, such as `fetch`, whose `Origin` would go unchecked.
  if (
    request !== undefined &&
    (typeof request !== 'object' || request === null || (request.headers && !request.socket))
  )
    throw new TypeError('request: must be the IncomingMessage of node:http, or be omitted')
}

export function serveGivenStream(
  duplex: GivenStream,
  request: GivenRequest | undefined,
  options: GivenStreamOptions,
): void {
  const { pending, proxies } = options
  duplex.on('error', () => {})
  if (duplex.destroyed) return
  const transport = request?.socket ?? duplex
  const headers = request?.headers
  const { remoteAddress, remotePort = 0 } = transport as Partial<Socket>
  const isFromProxy = remoteAddress !== undefined && proxies.has(remoteAddress)
  const proxied = isFromProxy ? proxies.forwardedFor(headers?.['x-forwarded-for']?.toString()) : undefined
  const isRelayed = isFromProxy || proxyHeaders.some((name) => headers?.[name] !== undefined)

  const connection = pending.track(duplex, { address: remoteAddress ?? 'unknown', port: remotePort }, plainBytes)
  if (proxied) connection.setProxiedSource(proxied)
  if (connection.refused || !pending.admit(connection)) return pending.closed(connection)
  duplex.once('close', () => pending.closed(connection))
  const stream = streamOf(duplex, transport, connection, options)
  stream.headers = headers
  stream.denial = options.denialOf({ address: isRelayed ? proxied?.address : remoteAddress, headers })
  stream.feed(new ClientEvents(stream, options.accept(stream, false), options.closed))
  connection.countBytesFrom(duplex)
  duplex.resume()
}

function streamOf(
  duplex: Duplex,
  transport: Duplex,
  connection: PendingConnection,
  { endedSockets }: GivenStreamOptions,
): (SocketStream | DuplexStream) & { -readonly [Name in 'headers' | 'denial']?: ByteStream[Name] } {
  if (!(duplex instanceof Socket)) {
    const protocol = transport === duplex ? 'tcp' : transport instanceof TLSSocket ? 'wss' : 'ws'
    return new DuplexStream(duplex, transport, connection, protocol)
  }
  duplex.setNoDelay(true)
  if (duplex instanceof TLSSocket) separateRecords(guardTls(duplex), packetLength)
  endedSockets.watch(duplex)
  return new SocketStream(duplex, connection)
}
