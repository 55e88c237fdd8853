import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Bytes, Clock, Log, RejectedCertificate } from '../../host.ts'
import { type Link, LinkedQueue } from '../../util/linked-queue.ts'
import { LogThrottle } from '../../util/log-throttle.ts'
import { handshakeRemedy } from '../tls/handshake-remedy.ts'
import { type Handshake, HandshakeQueue, minWaitMs } from './handshake-queue.ts'
import type { ProxiedTls } from './proxy-fields.ts'
import type { PeerAddress } from './proxy-header.ts'
import type { ProxyResult } from './trusted-proxies.ts'
import { beginsWithProxyHeader, proxySignature, unexpectedProxyHeader } from '../../message/proxy-signature.ts'
import { remedies, raiseLimit } from '../../message/remedies.ts'
import { Reason, type Refusal } from '../../message/reason.ts'

/** Connection limits for each client address (without port). */
export interface ConnectionAdmission {
  /** @returns the reason for a refusal; undefined: accepted. Then call `identified` once, and `close` at the end. */
  open(address: string, nowMs: number, isProxied: boolean): string | undefined
  /** The client has sent CONNECT, or the connection is closed. */
  identified(address: string, isProxied: boolean): void
  close(address: string, isProxied: boolean): void
  /** Configuration key for each reason. */
  readonly settings: Readonly<Partial<Record<string, string>>>
}

export interface PendingConnectionLimits {
  readonly connectSeconds: number
  readonly packetBytesBeforeConnect: number
  readonly bytesBeforeConnectTotal: number
}

export interface PendingConnectionOptions {
  readonly clock: Clock
  readonly log: Log
  /** Reports a refused connection, or a failed handshake. */
  readonly report: (remote: string, refusal: Refusal) => void
  readonly admission: ConnectionAdmission
  readonly limits: PendingConnectionLimits
  /** Most open sockets of clients: the limit of open files, less a reserve. */
  readonly maxSockets: number
}

/** Why a connection was refused before CONNECT. */
export type ConnectionRefusalReason =
  'too-many-connections' | 'no-room' | 'too-late' | 'too-much' | 'bad-proxy' | 'rate'
/** What failed before CONNECT: the TLS or WebSocket handshake, or `accept` itself. */
export type ConnectionFailure = 'bad-tls' | 'bad-web-socket' | 'not-accepted'

interface Cause {
  /** The nearest reason code. The client cannot be sent one yet. */
  readonly reason: Reason
  readonly remedy: string
}

const causes: Record<ConnectionRefusalReason | Exclude<ConnectionFailure, 'not-accepted'>, Cause> = {
  'too-many-connections': { reason: Reason.quotaExceeded, remedy: remedies.openFiles },
  'no-room': { reason: Reason.serverBusy, remedy: raiseLimit('limits.bytesBeforeConnectTotal') },
  'too-late': { reason: Reason.protocolError, remedy: remedies.connectSeconds },
  'too-much': { reason: Reason.packetTooLarge, remedy: remedies.connectBytes },
  'bad-proxy': { reason: Reason.protocolError, remedy: remedies.proxy },
  rate: { reason: Reason.connectionRateExceeded, remedy: raiseLimit('rates.connections') },
  'bad-tls': { reason: Reason.protocolError, remedy: remedies.tls },
  'bad-web-socket': { reason: Reason.protocolError, remedy: remedies.webSocket },
}

/** Memory of one connection without TLS and the received bytes: the measured value, rounded up. */
export const plainBytes = 4096
/** The part of the memory for running TLS handshakes. The rest is for connections that wait, or have no TLS. */
const handshakeShare = 0.75
/** A handshake that has received more gives way like any other connection, so that handshakes cannot fill the rest. */
const protectedBytes = 8192
/** Most bytes that may arrive before a handshake starts: a ClientHello is much shorter. They fit into a frame of an I/O thread. */
const maxHelloBytes = 128 * 1024
/** Memory of a kept chunk besides its bytes. */
const chunkBytes = 256
/** The first byte of a ClientHello. */
const handshakeRecord = 0x16
/** For WebSocket framing around the CONNECT packet. */
const framingBytes = 1024

/**
 * Connections of all listeners that have not sent CONNECT. Each has a deadline that starts at accept, and all share one
 * memory limit.
 *
 *   accept ─ add ─▶ (PROXY) ─ admit ─▶ (awaitHandshake ─▶ TLS) ─▶ (WebSocket) ─ stopTimer ─▶ the broker's deadline ─ CONNECT ─▶ identified
 *
 * At the memory limit, the oldest connection is closed if it is older than a second, otherwise the one that needs more
 * memory. So idle connections cannot block new clients, and under load the accepted ones can still complete.
 * A running TLS handshake is exempt: `HandshakeQueue` decides about it.
 * At the limit of open files, sockets that are closing give way first, and then the oldest pending connection.
 */
export class PendingConnections {
  readonly refused: Record<ConnectionRefusalReason | ConnectionFailure, number> = {
    'too-many-connections': 0,
    'no-room': 0,
    'too-late': 0,
    'too-much': 0,
    'bad-proxy': 0,
    rate: 0,
    'bad-tls': 0,
    'bad-web-socket': 0,
    'not-accepted': 0,
  }
  limits: PendingConnectionLimits
  /** Closes a socket that the broker has ended, or whose log-in has stalled. False: there is none. */
  freeSocket = (): boolean => false
  /** Open files that take the place of sockets. */
  otherFiles = (): number => 0
  /** Sockets of the REST API that take the place of those of clients. */
  adminSockets = (): number => 0
  readonly #options: PendingConnectionOptions
  readonly #throttle: LogThrottle
  /** Each connection is in one of these two: without and with a running handshake. */
  readonly #waiting = new LinkedQueue<PendingConnection>()
  readonly #inHandshake = new LinkedQueue<PendingConnection>()
  readonly #handshakes: HandshakeQueue
  readonly #bySocket = new WeakMap<Socket, PendingConnection<Socket>>()
  #bytes = 0
  #sockets = 0

  constructor(options: PendingConnectionOptions) {
    this.#options = options
    this.limits = options.limits
    this.#throttle = new LogThrottle(options.clock)
    this.#handshakes = new HandshakeQueue(options.clock, () => this.limits.bytesBeforeConnectTotal * handshakeShare)
  }

  get clock(): Clock {
    return this.#options.clock
  }

  /** Memory that all pending connections use. */
  get bytes(): number {
    return this.#bytes
  }

  get waiting(): number {
    return this.#waiting.size + this.#inHandshake.size
  }

  /**
   * Adds an accepted socket of Node.js, with its deadline.
   * @param source for a socket without an address
   * @returns undefined when it is refused
   */
  add(socket: Socket, bytes: number, source?: PeerAddress): PendingConnection<Socket> | undefined {
    socket.on('error', () => {})
    const { remoteAddress = source?.address, remotePort = source?.port } = socket
    // Already closed by the peer.
    if (remoteAddress === undefined) return void socket.destroy()
    const connection = this.track(socket, { address: remoteAddress, port: remotePort ?? 0 }, bytes)
    if (connection.refused) return void this.closed(connection)
    socket.once('close', () => this.closed(connection))
    this.#bySocket.set(socket, connection)
    this.startTimer(connection)
    return connection
  }

  /** How many more sockets the limit of open files allows, if the REST API takes none. */
  get freeSockets(): number {
    return this.#options.maxSockets - this.otherFiles() - this.#sockets
  }

  /** Counts an accepted socket, which may be refused at once. Call `closed` at its end. */
  track<S extends Closable>(socket: S, source: PeerAddress, bytes: number): PendingConnection<S> {
    const maxSockets = this.#options.maxSockets - this.otherFiles() - this.adminSockets()
    const connection = new PendingConnection(socket, source, bytes, this)
    if (++this.#sockets > maxSockets && !this.freeSocket()) {
      const why = `${maxSockets} connections are open, the maximum that the open file limit allows`
      // A handshake needs round trips, but CONNECT follows it at once.
      const givesWay = [this.#waiting.oldest, this.#inHandshake.oldest].find(
        (oldest) => oldest && (oldest.timer === undefined || connection.openedMs - oldest.openedMs >= minWaitMs),
      )
      this.refuse(givesWay ?? connection, 'too-many-connections', why)
      if (!givesWay) return connection
    }
    this.#move(connection, this.#waiting)
    this.#bytes += bytes
    this.#makeSpace(connection)
    return connection
  }

  closed(connection: PendingConnection): void {
    this.#remove(connection)
    this.left(connection.admitted ? connection.source.address : undefined, connection.isProxied)
  }

  /** Like `closed`, for a connection that has sent CONNECT. @param address undefined: `admit` was not called */
  left(address: string | undefined, isProxied: boolean): void {
    this.#sockets--
    if (address !== undefined) this.#options.admission.close(address, isProxied)
  }

  /** Counts and logs an error of `accept`, for example EMFILE. */
  notAccepted(err: Error & { readonly code?: string | undefined }, transport: string): void {
    this.refused['not-accepted']++
    this.#throttle.log(err.code ?? '', (more) =>
      this.#options.log.error({ err, transport, ...more }, 'a listener could not accept a connection'),
    )
  }

  /** Applies the limits of the client's address, once it is known. @returns false when it is refused */
  admit(connection: PendingConnection): boolean {
    const { admission, clock } = this.#options
    const why = admission.open(connection.source.address, clock.now(), connection.isProxied)
    connection.admitted = why === undefined
    if (why !== undefined)
      this.refuse(connection, 'rate', why, raiseLimit(admission.settings[why] ?? 'rates.connections'))
    return connection.admitted
  }

  /** Like `admit`, with what a trusted proxy has sent first. */
  admitProxied(connection: PendingConnection, result: ProxyResult): boolean {
    connection.proxy = connection.source.address
    if (result.kind === 'fault') this.refuse(connection, 'bad-proxy', result.why)
    else if (result.kind === 'none') connection.needsForwardedFor = true
    else {
      connection.proxiedTls = result.tls
      // Health checks of a proxy (PROXY command LOCAL) have no client address and no connection limit.
      if (!result.source) return !connection.refused
      connection.setProxiedSource(result.source)
      this.admit(connection)
    }
    return !connection.refused
  }

  find(socket: Socket): PendingConnection<Socket> | undefined {
    return this.#bySocket.get(socket)
  }

  /** Counts received bytes, which are buffered until the CONNECT is complete. */
  countBytes(connection: PendingConnection, bytes: number): void {
    if (connection.link === undefined) return
    connection.sent += bytes
    const maxBytes = this.limits.packetBytesBeforeConnect + framingBytes
    if (connection.sent > maxBytes) this.refuse(connection, 'too-much', `${connection.sent} bytes without a CONNECT`)
    else this.#charge(connection, bytes)
  }

  /**
   * Keeps the first bytes of a TLS client until its handshake may start. A socket that sends nothing takes no memory for TLS.
   * @param bytesOf the memory of a handshake that begins with these bytes
   * @param start gets all bytes so far. It is not called if the connection ends first
   * @returns a function that takes each chunk until then
   */
  awaitHandshake(
    connection: PendingConnection,
    bytesOf: (first: Bytes) => number,
    start: (received: Bytes) => void,
  ): (chunk: Bytes) => void {
    const chunks: Bytes[] = []
    let length = 0
    const begin = (bytes: number): void => {
      this.#move(connection, this.#inHandshake)
      this.#charge(connection, bytes - length - chunks.length * chunkBytes)
      if (!connection.refused) start(Buffer.concat(chunks.splice(0)))
    }
    return (chunk) => {
      if (connection.link === undefined || chunk.length === 0) return
      length += chunk.length
      if (length > maxHelloBytes) return this.refuse(connection, 'too-much', `${length} bytes before a TLS handshake`)
      // A copy, because a small chunk keeps a whole pool of Node.js in memory.
      chunks.push(new Uint8Array(chunk))
      this.#charge(connection, chunk.length + chunkBytes)
      if (connection.refused || connection.handshake) return
      if (chunk[0] !== handshakeRecord) connection.notTls = new Uint8Array(chunk.subarray(0, proxySignature.length))
      const bytes = bytesOf(chunk)
      connection.handshake = { bytes, start: () => begin(bytes), displace: () => this.#refuseForMemory(connection) }
      this.#handshakes.add(connection.handshake)
    }
  }

  /** Closes the connection at once. */
  refuse(
    connection: PendingConnection,
    refusal: ConnectionRefusalReason,
    why: string,
    remedy = causes[refusal].remedy,
  ): void {
    if (connection.refused) return
    connection.refused = true
    this.refused[refusal]++
    this.#report(connection.remote, refusal, `a connection was rejected: ${why}`, remedy)
    this.#remove(connection)
    connection.socket.destroy()
  }

  /** Counts and logs a connection above `setting`, a configured number of connections. The caller closes it. */
  aboveMaximum(remote: string, setting: string, why: string): void {
    this.refused['too-many-connections']++
    this.#report(remote, 'too-many-connections', `a connection was rejected: ${why}`, raiseLimit(setting))
  }

  /** Counts and logs a failed handshake. The connection is closed by its server. */
  failed(connection: PendingConnection, failure: 'bad-tls' | 'bad-web-socket', why: string): void {
    if (connection.refused || connection.failed) return
    connection.failed = true
    this.refused[failure]++
    const { remote, notTls } = connection
    if (why === unexpectedProxyHeader || (notTls && beginsWithProxyHeader(notTls)))
      this.#report(remote, failure, unexpectedProxyHeader, remedies.unlistedProxy)
    else if (failure === 'bad-tls')
      this.#report(remote, failure, `a TLS handshake failed: ${why}`, handshakeRemedy(why))
    else this.#report(remote, failure, `a WebSocket handshake failed: ${why}`)
  }

  #report(remote: string, cause: keyof typeof causes, message: string, remedy = causes[cause].remedy): void {
    this.#options.report(remote, { reason: causes[cause].reason, message, facts: { remedy } })
  }

  /** The client has sent CONNECT, or the connection is closed. */
  identified(connection: PendingConnection): void {
    if (connection.handshake) this.#handshakes.remove(connection.handshake, true)
    this.#remove(connection)
  }

  /** Closes the connections that the broker does not have yet. */
  close(): void {
    const connections = [...this.#waiting.items(), ...this.#inHandshake.items()]
    for (const { socket, timer, handshake } of connections) {
      if (handshake) this.#handshakes.remove(handshake, false)
      if (timer) socket.destroy()
    }
  }

  /** Starts the deadline of a connection that the broker does not get at once. */
  startTimer(connection: PendingConnection, ms = this.limits.connectSeconds * 1000): void {
    const { connectSeconds } = this.limits
    const dueMs = this.#options.clock.now() + ms
    connection.timer = setTimeout(() => {
      const lateMs = this.#options.clock.now() - dueMs
      if (lateMs < minWaitMs) return this.refuse(connection, 'too-late', `no CONNECT within ${connectSeconds} s`)
      // The process was suspended, and received data may still be unread.
      connection.openedMs += lateMs + minWaitMs
      this.startTimer(connection, minWaitMs)
    }, ms)
  }

  #remove(connection: PendingConnection): void {
    connection.stopTimer()
    if (connection.link === undefined) return
    this.#move(connection, undefined)
    if (connection.handshake) this.#handshakes.remove(connection.handshake, false)
    connection.handshake = undefined
    this.#bytes -= connection.bytes
    if (connection.admitted) this.#options.admission.identified(connection.source.address, connection.isProxied)
  }

  #move(connection: PendingConnection, queue: LinkedQueue<PendingConnection> | undefined): void {
    if (connection.link) connection.queue!.remove(connection.link)
    connection.queue = queue
    connection.link = queue?.add(connection)
  }

  #charge(connection: PendingConnection, bytes: number): void {
    connection.bytes += bytes
    this.#bytes += bytes
    if (connection.sent > protectedBytes && connection.queue === this.#inHandshake)
      this.#move(connection, this.#waiting)
    this.#makeSpace(connection)
  }

  #refuseForMemory(connection: PendingConnection): void {
    const maxBytes = this.limits.bytesBeforeConnectTotal
    this.refuse(connection, 'no-room', `connections without a CONNECT have reached their limit of ${maxBytes} bytes`)
  }

  /** Closes connections until the memory limit holds, or this one is closed. */
  #makeSpace(connection: PendingConnection): void {
    while (this.#bytes > this.limits.bytesBeforeConnectTotal) {
      const nowMs = this.#options.clock.now()
      const { oldest } = this.#waiting
      const closed = oldest && nowMs - oldest.openedMs >= minWaitMs ? oldest : connection
      this.#refuseForMemory(closed)
      if (closed === connection) return
    }
  }
}

interface Closable {
  destroy(): void
}

/** A connection that has not sent CONNECT. */
export class PendingConnection<S extends Closable = Closable> {
  /** The connection is a WebSocket with a subprotocol of STOMP. */
  isStomp = false
  readonly socket: S
  /** Time of accept, by the host's clock, moved forward by the time for which the process was suspended. */
  openedMs: number
  /** Address of the client: of the socket, or as a trusted proxy has sent it. */
  source: PeerAddress
  isProxied = false
  /** See `ByteStream.proxy`. */
  proxy: string | undefined = undefined
  proxiedTls: ProxiedTls | undefined = undefined
  rejectedCertificate: RejectedCertificate | undefined = undefined
  /** A trusted proxy sent no PROXY header, so the request must have X-Forwarded-For. */
  needsForwardedFor = false
  admitted = false
  refused = false
  failed = false
  bytes: number
  sent = 0
  timer: NodeJS.Timeout | undefined = undefined
  /** Its place in `PendingConnections`; undefined: it does not wait. */
  link: Link<PendingConnection> | undefined = undefined
  queue: LinkedQueue<PendingConnection> | undefined = undefined
  /** Set by the first bytes of a TLS client. */
  handshake: Handshake | undefined = undefined
  /** The first bytes on a TLS listener, if they cannot begin a handshake. They explain its failure. */
  notTls: Bytes | undefined = undefined
  readonly #pending: PendingConnections

  constructor(socket: S, source: PeerAddress, bytes: number, pending: PendingConnections) {
    this.socket = socket
    this.source = source
    this.openedMs = pending.clock.now()
    this.bytes = bytes
    this.#pending = pending
  }

  /** Address and port, for logs and permission. */
  get remote(): string {
    // A template would keep its parts in memory as long as the connection.
    return [this.source.address, this.source.port].join(':')
  }

  /** Sets the client address that a trusted proxy has sent. */
  setProxiedSource(source: PeerAddress): void {
    this.source = source
    this.isProxied = true
  }

  /** Ends the deadline for CONNECT here; the broker has its own from now on. */
  stopTimer(): void {
    if (this.timer !== undefined) clearTimeout(this.timer)
    this.timer = undefined
  }

  /** Counts the bytes of `carrier` (the socket, or TLS on it) until CONNECT. */
  countBytesFrom(carrier: Duplex): void {
    const count = (chunk: Buffer): void => this.count(chunk.length)
    carrier.on('data', count)
    this.#stopCounting = () => void carrier.off('data', count)
  }
  #stopCounting: (() => void) | undefined = undefined

  /** Counts bytes that were received before CONNECT. */
  count(bytes: number): void {
    this.#pending.countBytes(this, bytes)
  }

  /** CONNECT was received. */
  identified(): void {
    this.#stopCounting?.()
    this.#stopCounting = undefined
    this.#pending.identified(this)
  }
}
