import { verifiedCertificate } from '../../identity/parsed-certificate.ts'
import type {
  Bytes,
  PeerCertificate,
  PeerHandshake,
  ProxiedCertificate,
  RejectedCertificate,
  ByteStream,
  StreamEvents,
} from '../../../host.ts'
import { sharedHandshake } from '../../tls/handshakes.ts'
import type { ListenOptions, ListenSettings } from '../listen-options.ts'
import type { PendingConnection } from '../pending-connections.ts'
import type { Probes } from '../probes.ts'
import { checkUpgrade, type UpgradeAnswer, type UpgradeRequest } from '../upgrade-check.ts'
import type { LayerSettings } from './layers.ts'
import { type LayerEvents, noSocket, type SocketWire, type Wire } from './wire.ts'

/** What the streams of a listener share. */
export interface StreamOwner {
  readonly options: ListenOptions
  readonly probes: Probes
  /** Calls `run` with the other ends of connections. @param afterOutput not before the output of this turn is sent */
  whenEnding(run: () => void, afterOutput: boolean): void
  /** Called last. */
  closed(): void
}

/** Needed only until CONNECT. */
export interface Arrival {
  readonly pending: PendingConnection
  readonly settings: ListenSettings
  /** Keeps the TLS contexts in memory. */
  readonly layers: LayerSettings
}

let accepted = 0

/** A connection of the epoll engine as the broker gets it. It is in the core's thread, wherever its wire is. */
export class ClientStream implements ByteStream, LayerEvents {
  /** The highest layer that has started. */
  wire: Wire = noSocket
  arrival: Arrival | undefined = undefined
  /** Set when the stream is open. */
  remote = ''
  certificateFault: string | undefined = undefined
  /** Declared only, so that other connections need no memory for it. */
  declare rejectedCertificate?: RejectedCertificate | undefined
  handshake: PeerHandshake | undefined = undefined
  proxy: string | undefined = undefined
  readonly #owner: StreamOwner
  readonly #number = ++accepted
  #socket: SocketWire = noSocket
  #hasEnded = false
  /** Undefined until the handshakes are complete. */
  #broker: StreamEvents | undefined = undefined
  #certificate: Bytes | ProxiedCertificate | undefined = undefined
  /** What remains of `arrival`: whether the address has a connection limit, and which. */
  #admitted: 'direct' | 'proxied' | undefined = undefined

  constructor(owner: StreamOwner) {
    this.#owner = owner
  }

  get protocol(): string {
    return this.#owner.options.transport
  }

  get openedMs(): number | undefined {
    return this.arrival?.pending.openedMs
  }

  get certificate(): PeerCertificate | undefined {
    const kept = this.#certificate
    return !kept || 'isProxied' in kept ? kept : verifiedCertificate(kept)
  }

  /** Sets the lowest layer, before any other has started. */
  use(socket: SocketWire): void {
    this.wire = this.#socket = socket
  }

  keepAliveAgreed(seconds: number): void {
    this.#owner.probes.outlast(this.#socket.fd, seconds)
  }

  identified(): void {
    const pending = this.arrival?.pending
    if (!pending) return
    pending.identified()
    if (pending.admitted) this.#admitted = pending.isProxied ? 'proxied' : 'direct'
    this.arrival = undefined
    this.wire.identified?.()
  }

  write(bytes: Bytes, written: () => void, isShared?: boolean): void {
    this.wire.write(bytes, written, isShared)
  }

  writeAll(pieces: readonly Bytes[], written: () => void): boolean {
    return this.wire.writeAll?.(pieces, written) ?? false
  }

  tryWrite(bytes: Bytes, length: number): number {
    return this.wire.tryWrite?.(bytes, length) ?? 0
  }

  tryWriteAll(pieces: readonly Bytes[]): number {
    return this.wire.tryWriteAll?.(pieces) ?? 0
  }

  catchUp(then: () => void): boolean {
    return this.wire.catchUp?.(then) ?? false
  }

  readSoon(): void {
    this.#socket.readSoon?.()
  }

  wasReplacedBy(other: object): boolean {
    return this.#hasEnded && #number in other && other.#number > this.#number
  }

  pause(paused: boolean): void {
    this.wire.pause(paused)
  }

  end(): void {
    this.wire.end()
  }

  destroy(): void {
    this.wire.destroy()
  }

  // ── From the layers ──

  opened(wire: Wire, certificate: Bytes | undefined): void {
    const { pending } = this.arrival!
    this.wire = wire
    this.#certificate = certificate ?? pending.proxiedTls?.certificate
    this.certificateFault ??= pending.proxiedTls?.certificateFault
    this.remote = pending.remote
    this.proxy = pending.proxy
    pending.stopTimer()
    if (!pending.refused) this.#broker = this.#owner.options.accept(this, pending.isStomp)
  }

  secured(handshake: PeerHandshake): void {
    this.handshake = sharedHandshake(handshake)
  }

  certificateFailed(why: string, chain: readonly Bytes[]): void {
    this.certificateFault = why
    const tls = this.arrival?.settings.tls
    const rejected = tls?.rejected(why, () => chain)
    if (!rejected) return
    if (tls!.settings.requestCert === 'optional') this.rejectedCertificate = rejected
    else this.#owner.options.certificateRejected?.(this.arrival!.pending.remote, rejected)
  }

  failed(failure: 'bad-tls' | 'bad-web-socket', why: string): void {
    if (this.arrival) this.#owner.options.pending.failed(this.arrival.pending, failure, why)
  }

  checkUpgrade(request: UpgradeRequest, answer: (answer: UpgradeAnswer) => void): void {
    const { arrival } = this
    if (arrival && !arrival.pending.refused)
      answer(checkUpgrade(request, arrival.pending, arrival.settings, this.#owner.options))
  }

  received(bytes: number): void {
    this.arrival?.pending.count(bytes)
  }

  freeSpace(): Bytes | undefined {
    return this.#broker?.freeSpace?.()
  }

  data(chunk: Bytes): void {
    this.#broker?.data(chunk)
    // After the event, so that the bytes of an accepted CONNECT do not count. A WebSocket counts for itself.
    if (this.arrival !== undefined && this.arrival.layers.webSocketPath === undefined) this.received(chunk.length)
  }

  ended(afterData: boolean): void {
    this.#hasEnded = true
    this.#owner.whenEnding(() => this.wire.end(), afterData)
  }

  closed(error?: Error): void {
    this.#hasEnded = true
    const { arrival, remote } = this
    const { options } = this.#owner
    if (arrival) options.pending.closed(arrival.pending)
    else options.pending.left(this.#admitted && remote.slice(0, remote.lastIndexOf(':')), this.#admitted === 'proxied')
    this.arrival = undefined
    if (this.#broker) {
      this.#broker.closed(error)
      options.closed(this)
    }
    this.#owner.closed()
  }
}
