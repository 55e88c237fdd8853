import type { Bytes } from '../../../host.ts'
import { viewOf } from '../../../message/bytes.ts'
import { lingerMs } from '../base-stream.ts'
import { countReceived } from '../chunks.ts'
import { type EpollEngine, Ready, type Watched } from './engine.ts'
import { EAGAIN, EINTR, piecesPerWrite, socketError } from './system-calls.ts'
import { noEvents, type SocketWire, type WireEvents } from './wire.ts'

/** Full reads of one socket before the next socket is served. */
const readsPerTurn = 4
/** Enough for a window of acknowledgements. With more, a client that also publishes would take the time of others. */
const earlyReadBytes = 4096
const shutDownWriting = 1

/** Writes that the kernel has not taken completely, and a callback for each. */
interface Unsent {
  readonly pieces: Bytes[]
  readonly callbacks: (() => void)[]
}

/** A TCP connection of the engine. It has buffers only while its socket is full. */
export class EpollSocket implements SocketWire, Watched {
  events: WireEvents = noEvents
  readonly #engine: EpollEngine
  /** -1: closed. */
  #fd: number
  #unsent: Unsent | undefined = undefined
  #isPaused = false
  #hasPeerEnded = false
  /** Set by `end`. */
  #linger: NodeJS.Timeout | undefined = undefined

  constructor(engine: EpollEngine, fd: number) {
    this.#engine = engine
    this.#fd = fd
  }

  get fd(): number {
    return this.#fd
  }

  /** Ends without an event, and leaves the descriptor open for another thread. */
  release(): number {
    const fd = this.#fd
    this.#fd = -1
    this.#engine.release(fd)
    return fd
  }

  tryWrite(bytes: Bytes, length: number): number {
    return this.#unsent === undefined && this.#linger === undefined ? this.#send(bytes, length) : 0
  }

  tryWriteAll(pieces: readonly Bytes[]): number {
    if (this.#unsent !== undefined || this.#linger !== undefined || this.#fd < 0) return 0
    const sent = this.#engine.calls.writev(this.#fd, pieces)
    if (sent < 0) this.#failed('write')
    return Math.max(0, sent)
  }

  write(bytes: Bytes, written: () => void): void {
    const sent = this.tryWrite(bytes, bytes.length)
    if (this.#unsent !== undefined) {
      this.#unsent.pieces.push(bytes)
      this.#unsent.callbacks.push(written)
    } else if (sent === bytes.length || this.#fd < 0 || this.#linger !== undefined) this.#engine.confirm(written)
    else {
      this.#unsent = { pieces: [bytes.subarray(sent)], callbacks: [written] }
      this.#watch()
    }
  }

  writeAll(pieces: readonly Bytes[], written: () => void): boolean {
    if (this.#unsent !== undefined || this.#linger !== undefined || this.#fd < 0) return false
    this.#unsent = { pieces: pieces.slice(), callbacks: pieces.map(() => written) }
    if (!this.#sendUnsent()) this.#watch()
    return true
  }

  pause(paused: boolean): void {
    if (this.#linger !== undefined || paused === this.#isPaused) return
    this.#isPaused = paused
    this.#watch()
  }

  end(): void {
    if (this.#fd < 0 || this.#linger !== undefined) return
    if (this.#hasPeerEnded && this.#unsent === undefined) return this.destroy()
    // Keeps reading: unread bytes would cause a TCP reset, which could drop our last packet.
    if (this.#isPaused) this.pause(false)
    this.#linger = setTimeout(() => this.destroy(), lingerMs)
    if (this.#unsent === undefined) this.#allSent()
  }

  destroy(error?: Error): void {
    if (this.#fd < 0) return
    this.#engine.close(this.#fd)
    this.#fd = -1
    clearTimeout(this.#linger)
    for (const written of this.#unsent?.callbacks ?? []) this.#engine.confirm(written)
    this.#unsent = undefined
    this.#engine.whenEnding(() => this.events.closed(error))
  }

  ready(events: number): void {
    if (events & Ready.write && this.#sendUnsent()) {
      this.#watch()
      this.#allSent()
    }
    // A failure is reported until the socket is closed, so it is read to its end even while it is paused.
    if (events & Ready.failed) return this.#hasPeerEnded ? this.destroy() : this.#read()
    if (events & Ready.read && !this.#isPaused) this.#read()
  }

  /** Reads what has arrived, and the end behind it, without waiting for the engine. */
  readNow(): void {
    for (let count = 0; count < 2 && !this.#isPaused && !this.#hasPeerEnded; count++) this.#read()
  }

  readSoon(): void {
    this.#engine.readSoon(this)
  }

  readEarly(): void {
    if (!this.#isPaused && !this.#hasPeerEnded) this.#read(earlyReadBytes)
  }

  /** @param mostBytes limits each read; one that does not fill its buffer is the last */
  #read(mostBytes?: number): void {
    const engine = this.#engine
    const { calls } = engine
    for (let reads = 0; reads < readsPerTurn && this.#fd >= 0; reads++) {
      const freeSpace = this.events.freeSpace?.()
      const into = freeSpace ?? engine.input
      const length = calls.recv(this.#fd, into, Math.min(into.length, mostBytes ?? into.length), 0)
      if (length === 0) return this.#peerEnded(reads > 0)
      if (length < 0) return this.#failed('read')
      this.events.data(freeSpace === undefined ? engine.take(length) : viewOf(freeSpace, 0, length))
      countReceived(length)
      if (length < into.length || this.#isPaused) return
    }
  }

  #peerEnded(afterData: boolean): void {
    this.#hasPeerEnded = true
    if (this.#linger !== undefined && this.#unsent === undefined) return this.destroy()
    this.#watch()
    this.events.ended(afterData)
  }

  /** @returns how many bytes the kernel has taken */
  #send(bytes: Bytes, length: number): number {
    if (this.#fd < 0) return 0
    const sent = this.#engine.calls.send(this.#fd, bytes, length, 0)
    if (sent >= 0) return sent
    this.#failed('write')
    return 0
  }

  /** @returns whether the kernel has taken everything */
  #sendUnsent(): boolean {
    if (this.#unsent === undefined) return true
    const { pieces, callbacks } = this.#unsent
    while (pieces.length > 0) {
      let sent = this.#engine.calls.writev(this.#fd, pieces)
      if (sent < 0) {
        this.#failed('write')
        return false
      }
      for (let offered = Math.min(pieces.length, piecesPerWrite); offered > 0; offered--) {
        const piece = pieces[0]!
        if (sent < piece.length) {
          pieces[0] = piece.subarray(sent)
          return false
        }
        sent -= piece.length
        pieces.shift()
        this.#engine.confirm(callbacks.shift()!)
      }
    }
    this.#unsent = undefined
    return true
  }

  #allSent(): void {
    if (this.#linger === undefined) return
    if (this.#hasPeerEnded) this.destroy()
    else this.#engine.calls.shutdown(this.#fd, shutDownWriting)
  }

  /** After EAGAIN and EINTR the engine reports the socket again. */
  #failed(syscall: string): void {
    const errno = this.#engine.calls.errno()
    if (errno !== EAGAIN && errno !== EINTR) this.destroy(socketError(syscall, errno))
  }

  #watch(): void {
    const reads = this.#isPaused || this.#hasPeerEnded ? 0 : Ready.read
    if (this.#fd >= 0) this.#engine.watch(this.#fd, reads | (this.#unsent === undefined ? 0 : Ready.write))
  }
}
