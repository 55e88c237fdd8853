import type { Clock } from '../../../host.ts'
import { chunkOf } from '../chunks.ts'
import { socketsPerTurn, TurnQueue } from '../turn-queue.ts'
import { Flag, type SystemCalls, systemError } from './system-calls.ts'

export const Ready = { read: 1, write: 4, failed: 8 | 16 } as const
const Operation = { add: 1, remove: 2, change: 3 } as const

/** Sockets that are served before the output is sent. With more, the first of them wait longer. */
const eventsPerTurn = 256
/** Sockets that a turn reads out of order. Such a read may find nothing, so they are few. */
const earlyReadsPerTurn = 32
/** 64 KiB of payloads and their headers. With exactly 64 KiB, a few bytes would cost another read and the copy of a packet. */
export const readBytes = 68 * 1024
/** A larger chunk is not worth a copy, and keeps the buffer that it was read into. */
const maxCopiedBytes = 32 * 1024

/** Something with a descriptor that the engine watches. */
export interface Watched {
  /** @param events bits of `Ready` */
  ready(events: number): void
}

interface EarlyReader {
  readEarly(): void
}

/**
 * Watches sockets with one epoll descriptor, which is the only one that Node.js knows of. It is level-triggered: a socket
 * that was not served completely is reported again in the next turn.
 */
export class EpollEngine {
  readonly calls: SystemCalls
  /** All sockets read into it. */
  input = Buffer.allocUnsafeSlow(readBytes)
  readonly clock: Pick<Clock, 'endOfTurn'>
  readonly #fd: number
  readonly #poll: { close(): void } | undefined
  readonly #event: Int32Array
  readonly #events: Int32Array
  /** By descriptor. They are small numbers, and a Map would cost a cache miss more for each event. */
  readonly #watched: (Watched | undefined)[] = []
  #count = 0
  /** Callbacks of writes that the kernel has taken at once. */
  #written: (() => void)[] = []
  readonly #endings: TurnQueue
  #isServing = false
  /** More sockets may be ready than the last turn has served. */
  #isBehind = false
  readonly #earlyReaders: EarlyReader[] = []
  /** Closed after the reported events are served, so that none of them reaches a new socket with the same number. */
  readonly #toClose: number[] = []

  /**
   * It ends when its last descriptor is closed.
   * @param borrowed the epoll descriptor of an I/O thread. Then all descriptors stay open for their owner, and the thread calls `serve`.
   * @throws the system's error
   */
  constructor(calls: SystemCalls, clock: Pick<Clock, 'endOfTurn'>, borrowed?: number) {
    this.calls = calls
    this.clock = clock
    this.#endings = new TurnQueue(clock, socketsPerTurn)
    this.#event = new Int32Array(calls.eventLayout.words)
    this.#events = new Int32Array(calls.eventLayout.words * eventsPerTurn)
    this.#fd = borrowed ?? calls.epollCreate(Flag.closeOnExec)
    if (this.#fd < 0) throw systemError('epoll_create1', calls.errno())
    this.#poll = borrowed === undefined ? calls.poll(this.#fd, () => this.serve(0)) : undefined
  }

  get isOpen(): boolean {
    return this.#count > 0 || this.#toClose.length > 0
  }

  /** Watches a descriptor for reading. False: the system has refused, and `errno` says why. */
  add(fd: number, watched: Watched): boolean {
    if (this.#control(Operation.add, fd, Ready.read) < 0) return false
    while (this.#watched.length < fd) this.#watched.push(undefined)
    this.#watched[fd] = watched
    this.#count++
    return true
  }

  /** @param events bits of `Ready`; a failure is always reported */
  watch(fd: number, events: number): void {
    this.#control(Operation.change, fd, events)
  }

  /** Stops watching a descriptor, and leaves it open. */
  release(fd: number): void {
    this.#control(Operation.remove, fd, 0)
    this.#watched[fd] = undefined
    this.#count--
  }

  close(fd: number): void {
    if (this.#poll === undefined) return this.release(fd)
    this.#watched[fd] = undefined
    this.#count--
    this.#toClose.push(fd)
    if (!this.#isServing) this.#closeAll()
  }

  /** The first bytes of `input`, in a buffer that does not change any more. */
  take(length: number): Buffer {
    const { input } = this
    if (length <= maxCopiedBytes) return chunkOf(input, 0, length)
    this.input = Buffer.allocUnsafeSlow(readBytes)
    return input.subarray(0, length)
  }

  /** Calls `written` when the current work is done. */
  confirm(written: () => void): void {
    if (this.#written.push(written) === 1) process.nextTick(this.#confirmAll)
  }

  /** Calls `run` at the end of a turn. Thousands of connections can end together, so each turn handles some of them. */
  whenEnding(run: () => void): void {
    this.#endings.add(run)
  }

  /** A socket waits behind all others that are ready, which can be thousands. In that case, this one is read after the next events. */
  readSoon(socket: EarlyReader): void {
    const readers = this.#earlyReaders
    if (this.#isBehind && readers.length < earlyReadsPerTurn && !readers.includes(socket)) readers.push(socket)
  }

  readonly #confirmAll = (): void => {
    const all = this.#written
    this.#written = []
    for (const written of all) written()
  }

  /** Serves the sockets that are ready. @param waitMs how long it blocks if there are none */
  serve(waitMs: number): void {
    const events = this.#events
    const { words, dataWord } = this.calls.eventLayout
    // After EINTR the count is -1, and the descriptor is still readable.
    const count = this.calls.epollWait(this.#fd, events, eventsPerTurn, waitMs)
    this.#isBehind = count === eventsPerTurn
    this.#isServing = true
    try {
      for (let at = 0; at < count * words; at += words) this.#watched[events[at + dataWord]!]?.ready(events[at]!)
      if (this.#earlyReaders.length > 0) for (const socket of this.#earlyReaders.splice(0)) socket.readEarly()
    } finally {
      this.#isServing = false
      if (this.#toClose.length > 0) this.#closeAll()
    }
  }

  #closeAll(): void {
    for (const fd of this.#toClose.splice(0)) this.calls.close(fd)
    if (this.#count > 0) return
    this.#poll?.close()
    this.calls.close(this.#fd)
  }

  #control(operation: number, fd: number, events: number): number {
    const event = this.#event
    event[0] = events
    event[this.calls.eventLayout.dataWord] = fd
    return this.calls.epollControl(this.#fd, operation, fd, event)
  }
}
