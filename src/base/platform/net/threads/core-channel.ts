import { type MessagePort, receiveMessageOnPort } from 'node:worker_threads'
import type { Bytes, PeerHandshake } from '../../../host.ts'
import { copyInto } from '../../../message/bytes.ts'
import { chunkOf } from '../chunks.ts'
import { MqttError } from '../../../message/reason.ts'
import type { EpollEngine } from '../epoll/engine.ts'
import { EpollSocket } from '../epoll/epoll-socket.ts'
import type { Layers, LayerSettings } from '../epoll/layers.ts'
import { systemError } from '../epoll/system-calls.ts'
import { type LayerEvents, nothing, type Wire } from '../epoll/wire.ts'
import type { UpgradeAnswer, UpgradeRequest } from '../upgrade-check.ts'
import { TlsFailure } from '../../../message/tls-failure.ts'
import { RingChannel, frameBytes, fromJson, ToCore, toJson, ToThread } from './channel.ts'
import type { ThreadData, ThreadError } from './io-thread.ts'

/** Frames of the core that the thread handles before it reads sockets again. */
const framesPerTurn = 1024

/** An I/O thread's end of the channel. It does what the frames of the core say. */
export class CoreChannel extends RingChannel {
  readonly #layers: Layers
  readonly #port: MessagePort
  readonly #settings = new Map<number, LayerSettings>()
  /** By descriptor. */
  readonly #connections: (ThreadConnection | undefined)[] = []
  #kept: Bytes[] = []
  readonly #output = Buffer.allocUnsafeSlow(frameBytes)

  constructor(engine: EpollEngine, layers: Layers, port: MessagePort, data: ThreadData) {
    super(engine, data.toThread, data.toCore, framesPerTurn)
    this.#layers = layers
    this.#port = port
  }

  /** Blocks while the ring is full, so that a busy core slows its clients down. The core never waits for a thread. */
  send(kind: number, fd: number, value: number, bytes?: Bytes, start = 0, end = bytes?.length ?? 0): void {
    while (!this.writer.put(kind, fd, value, bytes, start, end)) {
      this.publish()
      this.writer.waitForSpace()
    }
    this.publishLater()
  }

  closed(fd: number, error: Error | undefined): void {
    this.#connections[fd] = undefined
    this.send(ToCore.closed, fd, 0, error && toJson(faultOf(error)))
  }

  whenEnding(run: () => void): void {
    this.engine.whenEnding(run)
  }

  /** Frees what the connections have outside the heap. */
  destroyAll(): void {
    for (const connection of this.#connections) connection?.wire.destroy()
  }

  frame(kind: number, fd: number, value: number, bytes: Bytes, start: number, end: number): void {
    if (kind === ToThread.write) return this.#write(this.#connections[fd], value === 1, bytes, start, end)
    if (kind === ToThread.layers) this.#settings.set(value, receiveMessageOnPort(this.#port)!.message as LayerSettings)
    else if (kind === ToThread.open) this.#open(fd, this.#settings.get(value)!, chunkOf(bytes, start, end))
    else if (kind === ToThread.keep) this.#kept.push(chunkOf(bytes, start, end))
    else if (kind === ToThread.stop) process.exit()
    else if (kind === ToThread.forget) this.#kept = []
    else if (kind === ToThread.writeKept) this.#connections[fd]?.write(this.#kept[value]!)
    else this.#connections[fd]?.control(kind, value, bytes.subarray(start, end))
  }

  #write(connection: ThreadConnection | undefined, confirms: boolean, bytes: Bytes, start: number, end: number): void {
    if (connection === undefined) return
    const { wire } = connection
    copyInto(this.#output, 0, bytes, start, end)
    const sent = wire.tryWrite?.(this.#output, end - start) ?? 0
    if (confirms) connection.write(chunkOf(this.#output, sent, end - start))
    else if (sent < end - start) wire.write(chunkOf(this.#output, sent, end - start), nothing)
  }

  #open(fd: number, settings: LayerSettings, first: Bytes): void {
    const socket = new EpollSocket(this.engine, fd)
    if (!this.engine.add(fd, socket)) return this.closed(fd, systemError('epoll_ctl', this.engine.calls.errno()))
    const connection = new ThreadConnection(this, fd, socket)
    while (this.#connections.length < fd) this.#connections.push(undefined)
    this.#connections[fd] = connection
    this.#layers.start(socket, settings, connection, first)
  }
}

/** Passes the events of a connection to the core. */
class ThreadConnection implements LayerEvents {
  wire: Wire
  readonly #channel: CoreChannel
  readonly #socket: EpollSocket
  /** -1: closed, so the number may belong to another connection. */
  #fd: number
  #answer: ((answer: UpgradeAnswer) => void) | undefined = undefined

  constructor(channel: CoreChannel, fd: number, socket: EpollSocket) {
    this.#channel = channel
    this.#fd = fd
    this.wire = this.#socket = socket
  }

  write(bytes: Bytes): void {
    this.wire.write(bytes, () => this.#send(ToCore.written))
  }

  control(kind: number, value: number, bytes: Bytes): void {
    if (kind === ToThread.pause) this.wire.pause(value === 1)
    else if (kind === ToThread.identified) this.wire.identified?.()
    else if (kind === ToThread.end) this.wire.end()
    else if (kind === ToThread.destroy) this.wire.destroy()
    else if (kind === ToThread.upgrade) this.#answer?.(fromJson(bytes) as UpgradeAnswer)
    else if (kind === ToThread.catchUp) this.#catchUp()
  }

  #catchUp(): void {
    this.#socket.readNow()
    // A socket that has failed reports that first.
    this.#channel.whenEnding(() => this.#send(ToCore.caughtUp))
  }

  data(chunk: Bytes): void {
    for (let at = 0; at < chunk.length && this.#fd >= 0; at += frameBytes)
      this.#channel.send(ToCore.data, this.#fd, 0, chunk, at, Math.min(chunk.length, at + frameBytes))
  }

  opened(wire: Wire, certificate: Bytes | undefined): void {
    this.wire = wire
    this.#answer = undefined
    this.#send(ToCore.opened, 0, certificate)
  }

  secured(handshake: PeerHandshake): void {
    this.#send(ToCore.secured, 0, toJson(handshake))
  }

  certificateFailed(why: string, chain: readonly Bytes[]): void {
    this.#send(ToCore.certificateFailed, 0, toJson([why, ...chain.map((der) => Buffer.from(der).toString('base64'))]))
  }

  failed(failure: string, why: string): void {
    this.#send(ToCore.failed, 0, toJson([failure, why]))
  }

  checkUpgrade(request: UpgradeRequest, answer: (answer: UpgradeAnswer) => void): void {
    this.#answer = answer
    this.#send(ToCore.checkUpgrade, 0, toJson(request))
  }

  received(bytes: number): void {
    this.#send(ToCore.received, bytes)
  }

  ended(): void {
    this.#send(ToCore.ended)
  }

  closed(error?: Error): void {
    this.#channel.closed(this.#fd, error)
    this.#fd = -1
  }

  #send(kind: number, value = 0, bytes?: Bytes): void {
    if (this.#fd >= 0) this.#channel.send(kind, this.#fd, value, bytes)
  }
}

function faultOf(error: Error): ThreadError {
  const { message, code, syscall, errno } = error as NodeJS.ErrnoException
  if (error instanceof TlsFailure) return { message, tlsFailure: error.why }
  if (error instanceof MqttError) return { message, reason: error.reason, clause: error.clause }
  if (syscall !== undefined && errno !== undefined) return { message, syscall, errno }
  return code === undefined ? { message } : { message, code }
}
