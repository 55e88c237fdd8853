import type { Bytes } from '../../../host.ts'
import { viewOf } from '../../../message/bytes.ts'
import type { Boundaries } from '../boundaries.ts'
import { chunkOf } from '../chunks.ts'
import { forHost } from '../../tls/contexts.ts'
import type { NativeContexts } from '../../tls/native-contexts.ts'
import {
  certificateOf,
  clearEphemeralKeys,
  handshakeOf,
  type OpenSsl,
  type Pointer,
  takeError,
  verifyError,
} from '../../tls/openssl.ts'
import type { TurnQueue } from '../turn-queue.ts'
import { TlsFailure } from '../../../message/tls-failure.ts'
import { type EpollEngine, readBytes } from './engine.ts'
import type { EpollSocket } from './epoll-socket.ts'
import type { LayerEvents, Wire, WireEvents } from './wire.ts'

const recordBytes = 16 * 1024
/** `SSL_ERROR_WANT_READ` */
const wantsInput = 2

/** What the TLS connections of an engine share. */
export interface TlsService {
  readonly ssl: OpenSsl
  readonly engine: EpollEngine
  readonly handshakes: TurnQueue
}

const received = Buffer.allocUnsafeSlow(readBytes)
/** A chunk can complete a record that began before it. */
const plain = Buffer.allocUnsafeSlow(readBytes + 2 * recordBytes)
/** With a record for each packet, a page of small messages can double its size. */
const encrypted = Buffer.allocUnsafeSlow(2 * readBytes)

/**
 * The server's side of TLS. All connections of a thread use the same two memory buffers of OpenSSL, `input` and `output`, so each
 * method leaves both empty before it calls another layer. An idle connection has no buffers.
 */
export class TlsWire implements Wire, WireEvents {
  readonly #service: TlsService
  readonly #socket: EpollSocket
  /** Where records begin; undefined: only with each write. */
  readonly #records: Boundaries | undefined
  /** Undefined: freed. */
  #connection: Pointer | undefined
  /** The layer above, or the core until the handshake is complete. */
  #events: WireEvents
  #handshake: Handshake | undefined
  /** Encrypted when the socket has space, so that clients share the memory of a large message. */
  #waiting: { readonly bytes: Bytes; readonly written: () => void }[] | undefined = undefined
  /** Writes that the socket has not completed. */
  #unsent = 0

  /** @param above starts the layer above after the handshake, and returns its events */
  constructor(
    service: TlsService,
    socket: EpollSocket,
    contexts: NativeContexts,
    records: Boundaries | undefined,
    events: LayerEvents,
    above: Handshake['above'],
  ) {
    this.#service = service
    this.#socket = socket
    this.#records = records
    this.#events = events
    this.#handshake = { contexts, events, above, chunks: [], isPaused: false }
    this.#connection = service.ssl.accept(contexts.main, contexts.hosts.size > 0)
    if (contexts.requestCert) service.ssl.requestCertificate(this.#connection, contexts.requestCert === 'optional')
  }

  // ── From the socket ──

  /** After the handshake OpenSSL copies each chunk at once, so all connections can read into the same memory. */
  freeSpace(): Bytes | undefined {
    return this.#handshake ? undefined : received
  }

  data(chunk: Bytes): void {
    const handshake = this.#handshake
    if (!handshake) return this.#receive(chunk)
    if (handshake.chunks.push(chunk) === 1) this.#service.handshakes.add(() => this.#step(handshake))
    else this.#socket.pause((handshake.isPaused = true))
  }

  ended(): void {
    // The client may have sent its last handshake message, its packets and the end together.
    if (this.#handshake) this.#step(this.#handshake)
    if (this.#handshake) this.destroy()
    else this.#events.ended(true)
  }

  closed(error?: Error): void {
    if (this.#connection) this.#handshake?.events.failed('bad-tls', error?.message ?? 'socket hang up')
    this.#free()
    this.#events.closed(error)
  }

  #step(handshake: Handshake): void {
    if (handshake.isPaused) this.#socket.pause((handshake.isPaused = false))
    for (const chunk of handshake.chunks.splice(0)) this.#receive(chunk)
  }

  #receive(chunk: Bytes): void {
    const connection = this.#connection
    if (!connection) return
    const { ssl } = this.#service
    const handshake = this.#handshake
    if (handshake) ssl.chooseContext = (host) => forHost(handshake.contexts.hosts, host)
    if (handshake) ssl.chainFailed = (chain) => void (handshake.failedChain ??= chain())
    ssl.clearErrors()
    ssl.bioWrite(ssl.input, chunk, chunk.length)
    let length = 0
    let read: number
    do {
      read = ssl.read(connection, length === 0 ? plain : plain.subarray(length), recordBytes)
      if (read > 0) length += read
    } while (read > 0 && ssl.bioPending(ssl.input) > 0)
    const isOver = read <= 0 && ssl.errorOf(connection, read) !== wantsInput
    const why = isOver ? takeError(ssl) : undefined
    if (read <= 0) ssl.discardInput()
    // Each request for a renegotiation is answered, so a peer that does not read could fill the memory.
    const isFlood = this.#unsent > 0 && !handshake && ssl.bioPending(ssl.output) > 0
    this.#flush()
    if (handshake && ssl.isEstablished(connection)) {
      this.#handshake = undefined
      clearEphemeralKeys(ssl, connection)
      const fault = verifyError(ssl, connection)
      if (fault !== undefined) handshake.events.certificateFailed(fault, handshake.failedChain ?? [])
      const certificate = fault === undefined ? certificateOf(ssl, connection) : undefined
      const agreed = handshakeOf(ssl, connection, certificate !== undefined)
      if (agreed) handshake.events.secured(agreed)
      this.#events = handshake.above(this, certificate)
    }
    if (length > 0 && this.#connection) this.#events.data(chunkOf(plain, 0, length))
    if (isFlood) this.destroy()
    else if (isOver && this.#connection) this.#over(why)
  }

  /** @param why undefined: the peer has closed TLS in order */
  #over(why: string | undefined): void {
    if (!this.#handshake && why === undefined) return this.#events.ended(true)
    const needsCertificate = this.#handshake?.contexts.requestCert === true
    const fault = needsCertificate ? verifyError(this.#service.ssl, this.#connection!) : undefined
    const reason = fault ?? why ?? 'socket hang up'
    if (fault !== undefined) this.#handshake!.events.certificateFailed(fault, this.#handshake!.failedChain ?? [])
    this.#handshake?.events.failed('bad-tls', reason)
    this.#free()
    // A peer whose handshake has failed should get the alert, which a reset could drop.
    if (this.#handshake) this.#socket.end()
    else this.#socket.destroy(new TlsFailure(reason))
  }

  // ── To the socket ──

  tryWrite(bytes: Bytes, length: number): number {
    if (this.#unsent > 0 || !this.#connection) return 0
    this.#encrypt(bytes, length)
    return length
  }

  write(bytes: Bytes, written: () => void): void {
    if (this.#unsent > 0 && this.#connection) return void (this.#waiting ??= []).push({ bytes, written })
    this.#encrypt(bytes, bytes.length)
    this.#service.engine.confirm(written)
  }

  pause(paused: boolean): void {
    this.#socket.pause(paused)
  }

  end(): void {
    if (!this.#connection) return
    for (const { bytes } of this.#waiting ?? []) this.#encrypt(bytes, bytes.length)
    if (this.#connection && this.#service.ssl.shutdown(this.#connection) < 0) takeError(this.#service.ssl)
    this.#flush()
    this.#free()
    this.#socket.end()
  }

  destroy(): void {
    // A handshake keeps its state, so that `closed` reports it as failed.
    if (!this.#handshake) this.#free()
    this.#socket.destroy()
  }

  #encrypt(bytes: Bytes, length: number): void {
    if (!this.#connection || length === 0) return
    const { ssl } = this.#service
    let hasFailed = false
    for (let start = 0, end = 0; start < length && !hasFailed; start = end) {
      end = this.#records?.next(bytes, start, length) ?? length
      hasFailed = ssl.write(this.#connection, start === 0 ? bytes : viewOf(bytes, start, end), end - start) <= 0
    }
    this.#flush()
    if (hasFailed) this.#over(takeError(ssl) ?? 'cannot encrypt')
  }

  #flush(): void {
    const { ssl } = this.#service
    for (let length = encrypted.length; length === encrypted.length;) {
      length = ssl.bioRead(ssl.output, encrypted, encrypted.length)
      if (length <= 0) return
      const sent = this.#socket.tryWrite(encrypted, length)
      if (sent < length) this.#writeLater(chunkOf(encrypted, sent, length))
    }
  }

  #writeLater(bytes: Bytes): void {
    this.#unsent++
    this.#socket.write(bytes, () => {
      this.#unsent--
      while (this.#unsent === 0 && this.#waiting) {
        const next = this.#waiting.shift()
        if (next) this.write(next.bytes, next.written)
        else this.#waiting = undefined
      }
    })
  }

  #free(): void {
    if (this.#connection) this.#service.ssl.free(this.#connection)
    this.#connection = undefined
    for (const { written } of this.#waiting ?? []) this.#service.engine.confirm(written)
    this.#waiting = undefined
  }
}

interface Handshake {
  readonly contexts: NativeContexts
  readonly events: LayerEvents
  readonly above: (wire: Wire, certificate: Bytes | undefined) => WireEvents
  /** Received, and waiting for their turn. */
  readonly chunks: Bytes[]
  isPaused: boolean
  failedChain?: readonly Bytes[]
}
