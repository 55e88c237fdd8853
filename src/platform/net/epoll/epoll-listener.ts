import { lookup } from 'node:dns/promises'
import type { Bytes } from '../../../host.ts'
import type { ListenOptions, ListenSettings, OpenListener } from '../listen-options.ts'
import { plainBytes } from '../pending-connections.ts'
import { ProxyHeader } from '../proxy-header.ts'
import { EpollEngine, Ready, type Watched } from './engine.ts'
import { EpollStream } from './epoll-stream.ts'
import { ListeningSocket } from './listening-socket.ts'
import { EAGAIN, ECONNABORTED, EINTR, EMFILE, ENFILE, Flag, type SystemCalls, systemError } from './system-calls.ts'

/** Each brings a CONNECT in the next turn, which takes much longer than a PUBLISH. */
const acceptsPerTurn = 64
/** After an error that refusing them does not end, new connections wait in the kernel for this time. */
const retryMs = 100

/** A listener for plain TCP without a Node.js object for each connection. */
export class EpollListener implements OpenListener, Watched {
  readonly engine = 'epoll'
  readonly port: number
  readonly #options: ListenOptions
  readonly #socket: ListeningSocket
  readonly #epoll: EpollEngine
  /** A descriptor that is given up to refuse connections when there is no other one; -1: none. */
  #spare: number
  #settings: ListenSettings
  #retry: NodeJS.Timeout | undefined = undefined
  /** Connections whose end has not been reported. */
  #open = 0
  #whenEmpty: (() => void) | undefined = undefined

  /** @throws the system's error, with `code`, when it cannot listen */
  static async open(calls: SystemCalls, options: ListenOptions, backlog: number): Promise<EpollListener> {
    const { address } = await lookup(options.host)
    const socket = new ListeningSocket(calls, address, options.port, backlog)
    try {
      return new EpollListener(calls, socket, options)
    } catch (error) {
      calls.close(socket.fd)
      throw error
    }
  }

  private constructor(calls: SystemCalls, socket: ListeningSocket, options: ListenOptions) {
    this.#options = options
    this.#settings = options.settings
    this.#socket = socket
    this.port = socket.port
    this.#epoll = new EpollEngine(calls, options.pending.clock)
    if (!this.#epoll.add(socket.fd, this)) throw systemError('epoll_ctl', calls.errno())
    this.#spare = calls.epollCreate(Flag.closeOnExec)
  }

  change(settings: ListenSettings): void {
    this.#settings = settings
  }

  close(): Promise<void> {
    clearTimeout(this.#retry)
    if (this.#spare >= 0) this.#epoll.calls.close(this.#spare)
    this.#epoll.close(this.#socket.fd)
    return new Promise((resolve) => (this.#open === 0 ? resolve() : (this.#whenEmpty = resolve)))
  }

  ready(): void {
    const { calls } = this.#epoll
    for (let count = 0; count < acceptsPerTurn; count++) {
      const fd = this.#socket.accept()
      if (fd >= 0) this.#accept(fd)
      else if (calls.errno() !== ECONNABORTED) return this.#notAccepted(calls.errno())
    }
  }

  #notAccepted(errno: number): void {
    if (errno === EAGAIN || errno === EINTR) return
    const { fd } = this.#socket
    this.#options.pending.notAccepted(systemError('accept', errno), 'tcp')
    if ((errno === EMFILE || errno === ENFILE) && this.#refuseOne()) return
    this.#epoll.watch(fd, 0)
    this.#retry = setTimeout(() => this.#epoll.watch(fd, Ready.read), retryMs)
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
    const { pending } = this.#options
    const epoll = this.#epoll
    const stream = new EpollStream(epoll, fd, this.#ended)
    if (!epoll.add(fd, stream)) {
      pending.notAccepted(systemError('epoll_ctl', epoll.calls.errno()), 'tcp')
      return void epoll.calls.close(fd)
    }
    this.#open++
    const connection = (stream.pending = pending.track(stream, this.#socket.peer(), plainBytes))
    if (connection.refused) return
    if (this.#settings.proxies.has(connection.source.address)) this.#readProxyHeader(stream)
    else if (pending.admit(connection)) stream.events = this.#options.accept(stream)
  }

  #readProxyHeader(stream: EpollStream): void {
    const { pending, accept } = this.#options
    const connection = stream.pending
    const header = new ProxyHeader()
    const data = (chunk: Bytes): void => {
      const reading = header.receive(chunk)
      if (reading.kind === 'fault') return pending.refuse(connection, 'bad-proxy', reading.why)
      if (reading.kind !== 'read') return
      connection.stopTimer()
      if (reading.source) connection.setProxiedSource(reading.source)
      // Health checks of a proxy (PROXY command LOCAL) have no client address and no connection limit.
      if (reading.source && !pending.admit(connection)) return
      stream.events = accept(stream)
      if (reading.rest.length > 0) stream.events.data(reading.rest)
    }
    pending.startTimer(connection)
    stream.events = { data, closed: () => {} }
  }

  readonly #ended = (stream: EpollStream): void => {
    this.#options.pending.closed(stream.pending)
    if (--this.#open === 0) this.#whenEmpty?.()
  }
}
