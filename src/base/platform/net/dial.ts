import { connect, isIP, type Socket } from 'node:net'
import { connect as connectTls, type ConnectionOptions, TLSSocket } from 'node:tls'
import { WebSocket } from 'ws'
import type { ByteStream, StreamEvents } from '../../host.ts'
import { definedOnly } from '../../util/defined-only.ts'
import { tlsErrorText } from '../tls/error-text.ts'
import { guardTls } from '../tls/guard.ts'
import { trustingContext } from '../tls/trust.ts'
import { recordUnit } from './boundaries.ts'
import { defaultPorts } from './default-ports.ts'
import { separateRecords } from './separate-records.ts'
import { SocketStream } from './socket-stream.ts'
import { DialledWebSocket } from './websocket-stream.ts'

export interface DialTls {
  /** PEM texts. Without `ca`, the authorities of the system are trusted. */
  readonly ca?: string[] | undefined
  /** The authorities of the system are trusted beside `ca`. */
  readonly systemCa?: true
  readonly cert?: string | undefined
  readonly key?: string | undefined
  readonly serverName?: string | undefined
  readonly alpn?: string | undefined
  /** False: the certificate may be for another host. Its chain is still checked. */
  readonly verifyHost: boolean
}

/**
 * Connects to a broker at a URL with mqtt, mqtts, ws, wss, kafka or kafkas. Calls one of `opened` and `failed`, in a later turn.
 * @returns cancels the attempt, or destroys its stream
 */
export function dialBroker(
  text: string,
  tls: DialTls,
  opened: (stream: ByteStream, localPort?: number) => StreamEvents,
  failed: (error: Error) => void,
): () => void {
  const url = new URL(text)
  const host = url.hostname.replace(/^\[|\]$/g, '')
  const port = Number(url.port || defaultPorts[url.protocol])
  const isTls = ['mqtts:', 'wss:', 'kafkas:'].includes(url.protocol)
  const socket: Socket = isTls
    ? guardTls(connectTls({ host, port, ...tlsOptionsOf(tls, host) }))
    : connect({ host, port })
  let isOver = false
  const fail = (error: Error): void => {
    if (isOver) return
    isOver = true
    socket.destroy()
    // The error for a name with several addresses has no message.
    const cause = error instanceof AggregateError ? (error.errors[0] as Error) : error
    failed(new Error(tlsErrorText(cause), { cause }))
  }
  const open = (stream: SocketStream | DialledWebSocket): void => {
    if (isOver) return
    isOver = true
    stream.feed(opened(stream, socket.localPort))
  }
  socket.setNoDelay(true).on('error', fail)
  socket.once(isTls ? 'secureConnect' : 'connect', () => {
    const isWebSocket = url.protocol.startsWith('ws')
    if (socket instanceof TLSSocket && url.protocol !== 'kafkas:') separateRecords(socket, recordUnit(isWebSocket))
    if (!isWebSocket) return open(new SocketStream(socket))
    const webSocket = new WebSocket(url, 'mqtt', { createConnection: () => socket, perMessageDeflate: false })
    const origin = { remote: `${host}:${port}`, openedMs: 0, identified() {} }
    webSocket.on('error', fail).once('open', () => open(new DialledWebSocket(webSocket, socket, origin)))
  })
  return () => {
    isOver = true
    socket.destroy()
  }
}

function tlsOptionsOf(tls: DialTls, host: string): ConnectionOptions {
  const { ca, systemCa, cert, key, serverName, alpn, verifyHost } = tls
  const files = definedOnly({ ca, cert, key })
  // SNI cannot have an IP address (RFC 6066).
  const servername = serverName ?? (isIP(host) === 0 ? host : undefined)
  return {
    ...(ca && !systemCa ? files : { secureContext: trustingContext(files) }),
    ...definedOnly({ servername }),
    ...(alpn !== undefined && { ALPNProtocols: [alpn] }),
    ...(!verifyHost && { checkServerIdentity: () => undefined }),
  }
}
