import { Worker } from 'node:worker_threads'
import type { Bytes } from '../../../host.ts'
import { chunkOf, countReceived } from '../chunks.ts'
import { MqttError, type Reason } from '../../../message/reason.ts'
import type { EpollEngine } from '../epoll/engine.ts'
import type { LayerSettings } from '../epoll/layers.ts'
import { socketError } from '../epoll/system-calls.ts'
import type { LayerEvents, SocketWire } from '../epoll/wire.ts'
import type { UpgradeRequest } from '../upgrade-check.ts'
import { TlsFailure } from '../../../message/tls-failure.ts'
import { RingChannel, type Direction, frameBytes, fromJson, ToCore, toJson, ToThread } from './channel.ts'
import { ThreadWire } from './thread-wire.ts'

/** What a thread gets at its start. */
export interface ThreadData {
  readonly toThread: Direction
  readonly toCore: Direction
  readonly epoll: number
  readonly hasTls: boolean
  readonly hasWebSockets: boolean
}

/** An error of a connection, as JSON. Only an `MqttError` has a reason and a clause. */
export interface ThreadError {
  readonly message: string
  readonly code?: string
  readonly syscall?: string
  /** Negative, as in Node.js. */
  readonly errno?: number
  readonly reason?: Reason
  readonly tlsFailure?: string
  readonly clause?: string
}

interface WaitingFrame {
  readonly kind: number
  readonly fd: number
  readonly value: number
  readonly bytes: Bytes | undefined
}

/** Frames of a thread that the core handles before it sends the output. */
const framesPerTurn = 512

/**
 * The core's end of an I/O thread. The descriptors belong to the core, which closes one when the thread has reported its end. So a
 * descriptor identifies a connection in both threads, and a thread that fails leaves none open.
 */
export class IoThread extends RingChannel {
  readonly worker: Worker
  connections = 0
  /** By descriptor. */
  readonly #wires: (ThreadWire | undefined)[] = []
  /** What the thread knows of each listener. */
  readonly #layers = new Map<number, LayerSettings>()
  /** Frames for which the ring has no space. Their bytes are not copied, and the broker counts them as unsent. */
  readonly #waiting: WaitingFrame[] = []
  /** The payloads that were sent in this turn, by buffer and position. */
  readonly #kept = new Map<ArrayBufferLike, Map<number, { readonly length: number; readonly number: number }>>()
  #keptCount = 0
  #hasExited = false

  /** @throws the system's error */
  constructor(engine: EpollEngine, script: URL, data: ThreadData) {
    super(engine, data.toCore, data.toThread, framesPerTurn)
    this.worker = new Worker(script, { workerData: data, execArgv: [] })
  }

  /** Gives an accepted socket to the thread. @param first bytes that the core has read */
  open(fd: number, listener: number, layers: LayerSettings, events: LayerEvents, first: Bytes | undefined): SocketWire {
    if (this.#layers.get(listener) !== layers) {
      this.#layers.set(listener, layers)
      this.worker.postMessage(layers)
      this.send(ToThread.layers, 0, listener)
    }
    const wire = new ThreadWire(this, fd, events, layers.webSocketPath !== undefined)
    while (this.#wires.length < fd) this.#wires.push(undefined)
    this.#wires[fd] = wire
    this.connections++
    this.send(ToThread.open, fd, listener, first)
    return wire
  }

  /** Ends all connections after the thread has ended. */
  exited(error: Error): void {
    this.#hasExited = true
    this.#waiting.length = 0
    for (let fd = 0; fd < this.#wires.length; fd++) if (this.#wires[fd]) this.#close(fd, error)
  }

  // ── To the thread ──

  /** False: the ring has no space. */
  trySend(kind: number, fd: number, bytes: Bytes, length: number): boolean {
    this.publishLater()
    return this.#waiting.length === 0 && this.writer.put(kind, fd, 0, bytes, 0, length)
  }

  /** `bytes` must not change until the thread has answered. */
  send(kind: number, fd: number, value: number, bytes?: Bytes): void {
    this.publishLater()
    if (this.#waiting.length > 0 || !this.writer.put(kind, fd, value, bytes, 0, bytes?.length ?? 0))
      this.#waiting.push({ kind, fd, value, bytes })
  }

  /** @param isShared other clients may get the same bytes, which then cross to the thread only once */
  write(fd: number, bytes: Bytes, isShared: boolean): void {
    if (isShared && bytes.length <= frameBytes) return this.send(ToThread.writeKept, fd, this.#keep(bytes))
    for (; bytes.length > frameBytes; bytes = bytes.subarray(frameBytes))
      this.send(ToThread.write, fd, 0, bytes.subarray(0, frameBytes))
    this.send(ToThread.write, fd, 1, bytes)
  }

  confirm(written: () => void): void {
    this.engine.confirm(written)
  }

  #keep(bytes: Bytes): number {
    const { buffer, byteOffset, length } = bytes
    const parts = this.#kept.get(buffer) ?? new Map<number, { length: number; number: number }>()
    const known = parts.get(byteOffset)
    if (known?.length === length) return known.number
    this.#kept.set(buffer, parts.set(byteOffset, { length, number: this.#keptCount }))
    this.send(ToThread.keep, 0, 0, bytes)
    return this.#keptCount++
  }

  protected override publish(): void {
    if (this.#hasExited) return
    if (this.#keptCount > 0) this.#waiting.push({ kind: ToThread.forget, fd: 0, value: 0, bytes: undefined })
    if (this.#keptCount > 0) this.#kept.clear()
    this.#keptCount = 0
    let count = 0
    for (const { kind, fd, value, bytes } of this.#waiting) {
      if (!this.writer.put(kind, fd, value, bytes, 0, bytes?.length ?? 0)) break
      count++
    }
    if (count > 0) this.#waiting.splice(0, count)
    super.publish()
  }

  // ── From the thread ──

  override ready(): void {
    super.ready()
    // The signal may have reported space.
    if (this.#waiting.length > 0) this.publishLater()
  }

  frame(kind: number, fd: number, value: number, bytes: Bytes, start: number, end: number): void {
    const wire = this.#wires[fd]!
    if (kind !== ToCore.data) this.#control(wire, kind, fd, value, chunkOf(bytes, start, end))
    else if (wire.isOpen) wire.events.data(chunkOf(bytes, start, end))
    countReceived(end - start)
  }

  #control(wire: ThreadWire, kind: number, fd: number, value: number, bytes: Bytes): void {
    if (kind === ToCore.written) return wire.written()
    if (kind === ToCore.caughtUp) return wire.caughtUp()
    if (kind === ToCore.closed) return this.#close(fd, bytes.length > 0 ? errorOf(bytes) : undefined)
    if (!wire.isOpen) return
    const { events } = wire
    switch (kind) {
      case ToCore.opened:
        // A buffer of its own, because the certificate is kept.
        return events.opened(wire, bytes.length > 0 ? new Uint8Array(bytes) : undefined)
      case ToCore.secured:
        return events.secured(fromJson(bytes) as Parameters<LayerEvents['secured']>[0])
      case ToCore.certificateFailed: {
        const [why, ...chain] = fromJson(bytes) as [string, ...string[]]
        return events.certificateFailed(
          why,
          chain.map((der) => Buffer.from(der, 'base64')),
        )
      }
      case ToCore.failed:
        return events.failed(...(fromJson(bytes) as Parameters<LayerEvents['failed']>))
      case ToCore.checkUpgrade:
        return events.checkUpgrade(fromJson(bytes) as UpgradeRequest, (answer) =>
          wire.send(ToThread.upgrade, 0, toJson(answer)),
        )
      case ToCore.received:
        return events.received(value)
      case ToCore.ended:
        return events.ended(true)
    }
  }

  #close(fd: number, error: Error | undefined): void {
    const wire = this.#wires[fd]!
    this.#wires[fd] = undefined
    this.connections--
    wire.closed()
    this.engine.whenEnding(() => {
      this.engine.calls.close(fd)
      wire.events.closed(error)
      wire.caughtUp(Infinity)
    })
  }
}

function errorOf(json: Bytes): Error {
  const { message, code, syscall, errno, reason, clause, tlsFailure } = fromJson(json) as ThreadError
  if (tlsFailure !== undefined) return new TlsFailure(tlsFailure)
  if (syscall !== undefined && errno !== undefined) return socketError(syscall, -errno)
  if (reason !== undefined && clause !== undefined) return new MqttError(reason, clause, message)
  return Object.assign(new Error(message), code !== undefined && { code })
}
