import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { createServer as createTlsServer, type Server as TlsServer, type TlsOptions, type TLSSocket } from 'node:tls'
import { isMainThread } from 'node:worker_threads'
import type { Bytes, ByteStream, StreamEvents } from '../../host.ts'
import { turns } from '../host.ts'
import { recordUnit } from './boundaries.ts'
import { EpollListener } from './epoll/epoll-listener.ts'
import { loadSystemCalls } from './epoll/system-calls.ts'
import { handshakeBytes } from './handshake-memory.ts'
import { isHttp, isSecure, type ListenOptions, type ListenSettings, type OpenListener } from './listen-options.ts'
import { type PendingConnection, plainBytes } from './pending-connections.ts'
import { type SocketProbes, socketProbes } from './probes.ts'
import { separateRecords } from './separate-records.ts'
import { listening } from './sockets.ts'
import { readProxyHeader } from './trusted-proxies.ts'
import { SocketStream } from './socket-stream.ts'
import { underlyingSocket, type TlsContexts } from '../tls/contexts.ts'
import { tlsErrorText } from '../tls/error-text.ts'
import { guardTls } from '../tls/guard.ts'
import { loadOpenSsl } from '../tls/openssl.ts'
import { pskOptions, usedPsk } from '../tls/psk.ts'
import { chainOf } from '../tls/rejected.ts'
import { SessionCache, sessionCacheSize } from '../tls/session-cache.ts'
import { listenOnPath, unixPeer } from './unix-socket.ts'
import { checkUpgrade } from './upgrade-check.ts'
import type { upgradeServer } from './websocket-upgrade.ts'
import { WebSocketStream } from './websocket-stream.ts'
import { lazyModule } from '../process/descriptors.ts'

const loadUpgrade = lazyModule(() => import('./websocket-upgrade.ts'))

const backlog = 4096

/** @throws the system's error, with `code`, when it cannot listen */
export async function openListener(options: ListenOptions): Promise<OpenListener> {
  if (options.transport === 'unix' || options.settings.tls?.settings.psk) return openNodeListener(options)
  // The engine does not parse the zone of an IPv6 address, and koffi can abort the process when a program terminates its worker.
  const calls = prefersNode() || options.host.includes('%') || !isMainThread ? undefined : await loadSystemCalls()
  const openSsl = calls && isSecure(options) ? await loadOpenSsl() : undefined
  if (!calls || (isSecure(options) && !openSsl)) return openNodeListener(options)
  return EpollListener.open(calls, options, backlog, openSsl)
}

function prefersNode(): boolean {
  const engine = process.env['GODWIT_SOCKET_ENGINE'] || 'auto'
  if (engine !== 'auto' && engine !== 'node') throw new Error('GODWIT_SOCKET_ENGINE must be auto or node')
  return engine === 'node'
}

async function openNodeListener(options: ListenOptions): Promise<OpenListener> {
  const { host, port, transport, pending } = options
  const probes = await socketProbes(options.probeSeconds, isMainThread)
  const acceptor = new ConnectionAcceptor(
    options,
    probes,
    isHttp(options) ? (await loadUpgrade()).upgradeServer : undefined,
  )
  const server = createServer({ noDelay: true }, (socket) => {
    turns.accepted()
    probes.start(socket)
    acceptor.accept(socket)
  })
  if (transport === 'unix') await listenOnPath(server, options.path, options.socketMode, backlog)
  else await listening(server, { host, port, backlog })
  // For example EMFILE: one connection is refused, and the listener continues.
  server.on('error', (error) => pending.notAccepted(error, transport))
  return {
    engine: 'node',
    port: transport === 'unix' ? 0 : (server.address() as AddressInfo).port,
    change: (settings) => acceptor.change(settings),
    close: () => new Promise((resolve) => void server.close(() => resolve())),
  }
}

/**
 * Accepts connections and passes them through these layers to the broker:
 *
 *   accept ─▶ PendingConnections ─▶ PROXY header (trusted proxies only) ─▶ TLS ─▶ HTTP, WebSocket ─▶ stream
 */
class ConnectionAcceptor {
  readonly #options: ListenOptions
  readonly #probes: SocketProbes
  readonly #isSecure: boolean
  readonly #isHttp: boolean
  /** Server for TLS, HTTP or both, which never listens itself; undefined for plain TCP. */
  readonly #protocolServer: Server | undefined
  readonly #sessions: SessionCache | undefined
  #settings: ListenSettings

  /** @param upgraded creates the HTTP server of WebSocket listeners */
  constructor(options: ListenOptions, probes: SocketProbes, upgraded: typeof upgradeServer | undefined) {
    const { settings } = options
    this.#options = options
    this.#probes = probes
    this.#settings = settings
    this.#isSecure = isSecure(options)
    this.#isHttp = upgraded !== undefined
    this.#protocolServer = upgraded ? this.#http(upgraded) : this.#isSecure ? this.#tls() : undefined
    this.#protocolServer?.prependListener('secureConnection', (socket: TLSSocket) => this.#checkCertificate(socket))
    this.#protocolServer?.prependListener('secureConnection', guardTls)
    this.#protocolServer?.prependListener('secureConnection', (socket: TLSSocket) => {
      if (this.#settings.separatesPackets) separateRecords(socket, recordUnit(this.#isHttp))
    })
    if (this.#isSecure)
      this.#sessions = new SessionCache(this.#protocolServer as TlsServer, sessionCacheSize(settings.tls!.settings))
    this.#protocolServer?.on('tlsClientError', (err: Error, socket: TLSSocket) =>
      this.#tlsFailed(tlsErrorText(err), socket),
    )
  }

  accept(socket: Socket): void {
    const { pending, transport } = this.#options
    const source = transport === 'unix' ? unixPeer : undefined
    const connection = pending.add(socket, plainBytes, source)
    if (!connection) return
    const { proxies } = this.#settings
    if (!proxies.has(connection.source.address)) return pending.admit(connection) ? this.#serve(connection) : undefined
    readProxyHeader(socket, proxies, this.#isHttp, (result) => {
      if (!pending.admitProxied(connection, result)) return
      this.#serve(connection)
      socket.resume()
    })
  }

  change(settings: ListenSettings): void {
    this.#settings = settings
    if (!this.#isSecure || !settings.tls) return
    ;(this.#protocolServer as TlsServer).setSecureContext(settings.tls.options)
    this.#sessions!.reset(sessionCacheSize(settings.tls.settings))
    // Node keeps these two options in the server, not in the secure context.
    Object.assign(this.#protocolServer!, certificateRequest(settings.tls))
  }

  #serve(connection: PendingConnection<Socket>): void {
    if (this.#isSecure) this.#awaitHandshake(connection)
    else if (this.#protocolServer) this.#protocolServer.emit('connection', connection.socket)
    else this.#openStream(connection, connection.socket)
  }

  #awaitHandshake(connection: PendingConnection<Socket>): void {
    const { pending } = this.#options
    const { socket } = connection
    const hungUp = (): void => pending.failed(connection, 'bad-tls', 'socket hang up')
    const take = pending.awaitHandshake(
      connection,
      (first) => handshakeBytes('node', first, this.#settings.tls!.requestCert),
      (received) => {
        if (socket.destroyed) return
        // TLS takes what the stream has buffered, and then reads from the file descriptor.
        socket.off('data', take).off('close', hungUp).off('end', close).pause().unshift(received)
        this.#protocolServer!.emit('connection', socket)
      },
    )
    const close = (): void => void socket.destroy()
    socket.on('data', take).on('end', close).on('close', hungUp)
  }

  #openStream(connection: PendingConnection, carrier: Socket): void {
    const stream = new SocketStream(carrier, connection)
    stream.feed(this.#accepted(stream))
    this.#options.endedSockets.watch(carrier)
    this.#handOver(connection, carrier)
  }

  #accepted(stream: SocketStream | WebSocketStream, isStomp = false): StreamEvents {
    stream.probes = this.#probes
    return new ClientEvents(stream, this.#options.accept(stream, isStomp), this.#options.closed)
  }

  #handOver(connection: PendingConnection, carrier: Socket): void {
    connection.stopTimer()
    // Added after the listener of the stream, so that the bytes of an accepted CONNECT do not count.
    connection.countBytesFrom(carrier)
  }

  #tls(): Server {
    return createTlsServer(this.#tlsOptions(), (socket) => {
      const connection = this.#pendingOf(socket)
      if (connection && !socket.destroyed) this.#openStream(connection, socket)
    })
  }

  #http(upgraded: typeof upgradeServer): Server {
    return upgraded(
      {
        path: this.#options.path,
        check: (socket, request, answer) =>
          answer(checkUpgrade(request, this.#pendingOf(socket), this.#settings, this.#options)),
        take: (webSocket, socket) => {
          const connection = this.#pendingOf(socket)
          if (!connection) return webSocket.terminate()
          const stream = new WebSocketStream(webSocket, socket, connection, this.#settings.separatesPackets)
          stream.feed(this.#accepted(stream, connection.isStomp))
          this.#handOver(connection, socket as Socket)
        },
        failed: (socket, why) => {
          const connection = this.#pendingOf(socket)
          if (connection) this.#options.pending.failed(connection, 'bad-web-socket', why)
        },
      },
      this.#isSecure ? this.#tlsOptions() : undefined,
    )
  }

  #tlsOptions(): TlsOptions {
    const tls = this.#settings.tls!
    return {
      ...tls.options,
      ...certificateRequest(tls),
      ...pskOptions(() => this.#settings.tls?.settings.psk),
      SNICallback: (host, done) => done(null, this.#settings.tls?.contextFor(host)),
    }
  }

  #checkCertificate(socket: TLSSocket): void {
    // This clears the errors that a wrong signature leaves in OpenSSL, for which Node.js would end the connection.
    const hasNone = !socket.authorized && !(socket.authorizationError && socket.getPeerCertificate()?.raw)
    const tls = this.#settings.tls!
    // A client with a pre-shared key is not asked for a certificate.
    if (usedPsk(socket)) return
    const isRequired = tls.settings.requestCert === true
    if (hasNone) return isRequired ? this.#tlsFailed('peer did not return a certificate', socket) : undefined
    const fault = socket.authorized ? tls.revocationFault(socket, Date.now()) : String(socket.authorizationError)
    if (fault === undefined) return
    Object.assign(socket, { authorized: false, authorizationError: fault })
    const connection = this.#pendingOf(socket)
    const rejected = tls.rejected(fault, () => chainOf(socket))
    if (connection) connection.rejectedCertificate = rejected
    if (!isRequired) return
    this.#tlsFailed(fault, socket)
    if (connection && rejected) this.#options.certificateRejected?.(connection.remote, rejected)
  }

  #tlsFailed(why: string, socket: TLSSocket): void {
    const connection = this.#pendingOf(socket)
    if (connection) this.#options.pending.failed(connection, 'bad-tls', why)
    socket.destroy()
  }

  #pendingOf(socket: Duplex): PendingConnection | undefined {
    const { pending } = this.#options
    return pending.find(socket as Socket) ?? pending.find(underlyingSocket(socket))
  }
}

function certificateRequest({ requestCert }: TlsContexts): TlsOptions {
  // `#checkCertificate` rejects clients. Node.js would discard the certificate first, and newer versions also reject a pre-shared key.
  return { requestCert, rejectUnauthorized: false }
}

/** A class, because two closures for each connection would take three times the memory. */
export class ClientEvents implements StreamEvents {
  constructor(
    readonly stream: ByteStream,
    readonly client: StreamEvents,
    readonly ended: (stream: ByteStream) => void,
  ) {}

  data(chunk: Bytes): void {
    this.client.data(chunk)
  }

  closed(error?: Error): void {
    this.client.closed(error)
    this.ended(this.stream)
  }
}
