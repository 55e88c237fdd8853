import type { ByteStream, RejectedCertificate, StreamEvents } from '../../host.ts'
import type { TlsContexts } from '../tls/contexts.ts'
import type { EndedSockets } from './ended-sockets.ts'
import type { PendingConnections } from './pending-connections.ts'
import type { IoThreads } from './threads/io-threads.ts'
import type { TrustedProxies } from './trusted-proxies.ts'

/** Settings that a reload can change. They apply to new connections. */
export interface ListenSettings {
  /** For tls and wss. */
  readonly tls: TlsContexts | undefined
  /** Peers that must send the client's address. */
  readonly proxies: TrustedProxies
  /** The clients use MQTT, and get each packet in a TLS record and a WebSocket frame of its own. */
  readonly separatesPackets: boolean
  /** The only path that accepts WebSockets; undefined: all paths do. */
  readonly onlyPath?: string | undefined
  /** `host` is the Host header of the request. */
  readonly isOriginAllowed: (origin: string, host: string | undefined) => boolean
}

export interface ListenOptions {
  readonly transport: 'tcp' | 'tls' | 'ws' | 'wss' | 'unix'
  readonly host: string
  /** 0: any free port. */
  readonly port: number
  /** Path of the WebSocket URL that messages show, or of the Unix socket. */
  readonly path: string
  /** Permissions of a Unix socket. */
  readonly socketMode?: number | undefined
  /** A WebSocket listener also accepts the subprotocols of STOMP. */
  readonly stomp?: boolean | undefined
  /** Idle time before TCP probes a connection. */
  readonly probeSeconds: number
  readonly settings: ListenSettings
  readonly pending: PendingConnections
  readonly endedSockets: EndedSockets
  readonly threads: IoThreads
  /** Called for each new connection. @param isStomp it is a WebSocket with a subprotocol of STOMP */
  readonly accept: (stream: ByteStream, isStomp?: boolean) => StreamEvents
  /** Called when a required certificate ends a handshake. */
  readonly certificateRejected?: (remote: string, rejected: RejectedCertificate) => void
  /** Called after the last event of an accepted connection. */
  readonly closed: (stream: ByteStream) => void
}

export function isHttp({ transport }: Pick<ListenOptions, 'transport'>): boolean {
  return transport === 'ws' || transport === 'wss'
}

export function isSecure({ transport }: Pick<ListenOptions, 'transport'>): boolean {
  return transport === 'tls' || transport === 'wss'
}

export interface OpenListener {
  /** What serves its sockets. */
  readonly engine: 'epoll' | 'node'
  /** The actual port. */
  readonly port: number
  /** Open connections are kept. */
  change(settings: ListenSettings): void
  /** Stops listening. Open connections are kept. */
  close(): Promise<void>
}
