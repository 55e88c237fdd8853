import { lookup } from 'node:dns/promises'
import type { Bytes } from '../../../host.ts'
import { forgetSessions, nativeContexts } from '../../tls/native-contexts.ts'
import type { OpenSsl } from '../../tls/openssl.ts'
import { handshakeBytes } from '../handshake-memory.ts'
import { isHttp, type ListenOptions, type ListenSettings, type OpenListener } from '../listen-options.ts'
import { plainBytes } from '../pending-connections.ts'
import { Probes } from '../probes.ts'
import { proxyHeaderReader } from '../trusted-proxies.ts'
import { type Arrival, ClientStream, type StreamOwner } from './client-stream.ts'
import { EpollEngine, Ready, type Watched } from './engine.ts'
import { EpollSocket } from './epoll-socket.ts'
import { Layers, type LayerSettings, loadWebSocketLayer } from './layers.ts'
import { ListeningSocket } from './listening-socket.ts'
import { EAGAIN, ECONNABORTED, EINTR, EMFILE, ENFILE, Flag, type SystemCalls, systemError } from './system-calls.ts'
import type { WebSocketLayer } from './websocket-layer.ts'

/** Each brings a CONNECT in the next turn, which takes much longer than a PUBLISH. */
const acceptsPerTurn = 24
/** After an error that refusing them does not end, new connections wait in the kernel for this time. */
const retryMs = 100
/** `F_DUPFD_CLOEXEC` */
const duplicateFrom = 1030
const expectedDescriptors = 16_384

/** A listener without a Node.js socket for each connection. It accepts and admits clients, and gives them to a thread or serves them. */
export class EpollListener implements OpenListener, Watched, StreamOwner {
  readonly engine = 'epoll'
  readonly port: number
  readonly options: ListenOptions
  readonly probes: Probes
  readonly #socket: ListeningSocket
  readonly #epoll: EpollEngine
  readonly #openSsl: OpenSsl | undefined
  readonly #layers: Layers
  /** A descriptor that is given up to refuse connections when there is no other one; -1: none. */
  #spare: number
  #current: Omit<Arrival, 'pending'>
  #retry: NodeJS.Timeout | undefined = undefined
  #isClosed = false
  /** Connections whose end has not been reported. */
  #open = 0
  #whenEmpty: (() => void) | undefined = undefined

  /** @param openSsl for tls and wss @throws the system's error, with `code`, when it cannot listen */
  static async open(
    calls: SystemCalls,
    options: ListenOptions,
    backlog: number,
    openSsl?: OpenSsl,
  ): Promise<EpollListener> {
    const webSockets = isHttp(options) ? await loadWebSocketLayer() : undefined
    const { address } = await lookup(options.host)
    const probes = new Probes(calls, options.probeSeconds)
    const socket = new ListeningSocket(calls, address, options.port, backlog, probes)
    try {
      return new EpollListener(calls, socket, probes, options, openSsl, webSockets)
    } catch (error) {
      calls.close(socket.fd)
      throw error
    }
  }

  private constructor(
    calls: SystemCalls,
    socket: ListeningSocket,
    probes: Probes,
    options: ListenOptions,
    openSsl: OpenSsl | undefined,
    webSockets: WebSocketLayer | undefined,
  ) {
    this.options = options
    this.probes = probes
    this.#openSsl = openSsl
    this.#current = this.#prepare(options.settings)
    this.#socket = socket
    this.port = socket.port
    this.#epoll = new EpollEngine(calls, options.pending.clock)
    this.#layers = new Layers(this.#epoll, openSsl, webSockets)
    if (!this.#epoll.add(socket.fd, this)) throw systemError('epoll_ctl', calls.errno())
    this.#spare = calls.epollCreate(Flag.closeOnExec)
    // The kernel blocks for some milliseconds each time the table of descriptors doubles. Now no client waits for that.
    const high = calls.fcntl(socket.fd, duplicateFrom, expectedDescriptors - 1)
    if (high >= 0) calls.close(high)
  }

  change(settings: ListenSettings): void {
    const replaced = this.#current.layers.tls
    this.#current = this.#prepare(settings)
    if (replaced) forgetSessions(this.#openSsl!, replaced)
  }

  #prepare(settings: ListenSettings): { settings: ListenSettings; layers: LayerSettings } {
    const tls = this.#openSsl && nativeContexts(this.#openSsl, settings.tls!.settings)
    const webSocketPath = isHttp(this.options) ? this.options.path : undefined
    return { settings, layers: { tls, webSocketPath, separatesPackets: settings.separatesPackets } }
  }

  close(): Promise<void> {
    this.#isClosed = true
    clearTimeout(this.#retry)
    if (this.#spare >= 0) this.#epoll.calls.close(this.#spare)
    this.#epoll.close(this.#socket.fd)
    return new Promise((resolve) => (this.#open === 0 ? resolve() : (this.#whenEmpty = resolve)))
  }

  ready(): void {
    const { calls } = this.#epoll
    for (let count = 0; count < acceptsPerTurn; count++) {
      const starting = this.options.threads.prepare(calls)
      if (starting) {
        this.#epoll.watch(this.#socket.fd, 0)
        return void starting.then(this.#resume)
      }
      const fd = this.#socket.accept()
      if (fd >= 0) this.#accept(fd)
      else if (calls.errno() !== ECONNABORTED) return this.#notAccepted(calls.errno())
    }
  }

  readonly #resume = (): void => {
    if (!this.#isClosed) this.#epoll.watch(this.#socket.fd, Ready.read)
  }

  #notAccepted(errno: number): void {
    if (errno === EAGAIN || errno === EINTR) return
    const { fd } = this.#socket
    this.options.pending.notAccepted(systemError('accept', errno), this.options.transport)
    if ((errno === EMFILE || errno === ENFILE) && this.#refuseOne()) return
    this.#epoll.watch(fd, 0)
    this.#retry = setTimeout(this.#resume, retryMs)
  }

  /** Closes a waiting connection, so that its client can try another broker. False: that is not possible either. */
  #refuseOne(): boolean {
    const { calls } = this.#epoll
    if (this.#spare >= 0) calls.close(this.#spare)
    const fd = this.#socket.accept()
    if (fd >= 0) calls.close(fd)
    this.#spare = calls.epollCreate(Flag.closeOnExec)
    return fd >= 0
  }

  #accept(fd: number): void {
    const { pending, threads } = this.options
    const { settings, layers } = this.#current
    this.#open++
    threads.connections++
    const stream = new ClientStream(this)
    const connection = pending.track(stream, this.#socket.peer(), plainBytes)
    stream.arrival = { pending: connection, settings, layers }
    const isProxy = settings.proxies.has(connection.source.address)
    if (connection.refused || (!isProxy && !pending.admit(connection))) return this.#drop(stream, fd)
    // The core reads the PROXY header and the first bytes of TLS, because it decides whether the connection may go on.
    const readsFirst = isProxy || layers.tls !== undefined
    const thread = readsFirst ? undefined : threads.next()
    if (readsFirst || thread || layers.webSocketPath !== undefined) pending.startTimer(connection)
    if (thread) return stream.use(thread.open(fd, this.#socket.fd, layers, stream, undefined))
    const socket = new EpollSocket(this.#epoll, fd)
    stream.use(socket)
    if (!this.#epoll.add(fd, socket)) {
      pending.notAccepted(systemError('epoll_ctl', this.#epoll.calls.errno()), this.options.transport)
      this.#drop(stream, fd)
    } else if (isProxy) this.#readProxyHeader(stream, socket, stream.arrival)
    else if (layers.tls) this.#awaitHandshake(stream, socket, stream.arrival)
    else this.#layers.start(socket, layers, stream)
  }

  #drop(stream: ClientStream, fd: number): void {
    this.#epoll.calls.close(fd)
    stream.closed()
  }

  #readProxyHeader(stream: ClientStream, socket: EpollSocket, arrival: Arrival): void {
    const data = proxyHeaderReader(arrival.settings.proxies, isHttp(this.options), (result, rest: Bytes) => {
      if (!this.options.pending.admitProxied(arrival.pending, result)) return
      if (!arrival.layers.tls) return this.#startLayers(stream, socket, arrival.layers, rest)
      this.#awaitHandshake(stream, socket, arrival)
      socket.events.data(rest)
    })
    socket.events = { data, ended: () => socket.destroy(), closed: () => stream.closed() }
  }

  #awaitHandshake(stream: ClientStream, socket: EpollSocket, { pending, settings, layers }: Arrival): void {
    const data = this.options.pending.awaitHandshake(
      pending,
      (first) => handshakeBytes('epoll', first, settings.tls!.requestCert),
      (received) => this.#startLayers(stream, socket, layers, received),
    )
    const closed = (error?: Error): void => {
      stream.failed('bad-tls', error?.message ?? 'socket hang up')
      stream.closed()
    }
    socket.events = { data, ended: () => socket.destroy(), closed }
  }

  /** @param first bytes that the core has read */
  #startLayers(stream: ClientStream, socket: EpollSocket, layers: LayerSettings, first: Bytes): void {
    // The end of a socket is reported later than it happens.
    if (socket.fd < 0) return
    const thread = this.#isClosed ? undefined : this.options.threads.next()
    if (thread) stream.use(thread.open(socket.release(), this.#socket.fd, layers, stream, first))
    else this.#layers.start(socket, layers, stream, first)
  }

  whenEnding(run: () => void, afterOutput: boolean): void {
    // The ends of this turn may be scheduled before its output.
    if (afterOutput) this.#epoll.clock.endOfTurn(() => this.#epoll.whenEnding(run))
    else this.#epoll.whenEnding(run)
  }

  closed(): void {
    this.options.threads.connections--
    if (--this.#open === 0) this.#whenEmpty?.()
  }
}
