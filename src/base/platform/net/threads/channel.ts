import type { Bytes } from '../../../host.ts'
import { type EpollEngine, readBytes, type Watched } from '../epoll/engine.ts'
import { systemError } from '../epoll/system-calls.ts'
import { type FrameReceiver, RingReader, RingWriter } from './ring.ts'

/** Frames from the core to an I/O thread. Those without a comment call the method of the connection's wire. */
export const ToThread = {
  /** The next message of the port has the `LayerSettings` of listener `value`. */
  layers: 1,
  /** Serve the descriptor for listener `value`. The core has read the bytes from it. */
  open: 2,
  /** With `value` 1, `written` is the answer. */
  write: 3,
  /** Add the bytes to the thread's list of payloads. */
  keep: 4,
  /** Write payload number `value` of that list. `written` is the answer. */
  writeKept: 5,
  /** Empty the list. */
  forget: 6,
  pause: 7,
  identified: 8,
  end: 9,
  destroy: 10,
  /** JSON of an `UpgradeAnswer`. */
  upgrade: 11,
  /** End the thread. */
  stop: 12,
  /** Read the socket now. `caughtUp` is the answer. */
  catchUp: 13,
} as const

/** Frames from an I/O thread to the core. They are the `LayerEvents`, with objects as JSON. */
export const ToCore = {
  data: 1,
  written: 2,
  opened: 3,
  failed: 4,
  checkUpgrade: 5,
  received: 6,
  ended: 7,
  closed: 8,
  caughtUp: 9,
  certificateFailed: 10,
  secured: 11,
} as const

/** Most bytes of a frame. A client certificate chain, the largest item that is not split, has at most 100 KiB. */
export const frameBytes = 2 * readBytes
export const ringBytes = 512 * 1024

/** One direction: the ring, and the eventfd that wakes its reader. */
export interface Direction {
  readonly ring: SharedArrayBuffer
  readonly signal: number
}

const one = Uint8Array.of(1, 0, 0, 0, 0, 0, 0, 0)
const counter = new Uint8Array(8)

/** One thread's end of the two rings between the core and an I/O thread. Frames are published together at the end of the turn. */
export abstract class RingChannel implements Watched, FrameReceiver {
  protected readonly engine: EpollEngine
  protected readonly writer: RingWriter
  readonly #reader: RingReader
  readonly #incoming: number
  readonly #outgoing: number
  readonly #framesPerTurn: number
  #isScheduled = false

  /** @throws the system's error */
  constructor(engine: EpollEngine, incoming: Direction, outgoing: Direction, framesPerTurn: number) {
    this.engine = engine
    this.writer = new RingWriter(outgoing.ring)
    this.#reader = new RingReader(incoming.ring)
    this.#incoming = incoming.signal
    this.#outgoing = outgoing.signal
    this.#framesPerTurn = framesPerTurn
    if (!engine.add(incoming.signal, this)) throw systemError('epoll_ctl', engine.calls.errno())
  }

  abstract frame(kind: number, fd: number, value: number, bytes: Bytes, start: number, end: number): void

  /** The other thread has published frames, or has space for more. */
  ready(): void {
    this.engine.calls.read(this.#incoming, counter, counter.length)
    if (this.#reader.take(this, this.#framesPerTurn)) this.#signal(this.#incoming)
    if (this.#reader.offerSpace()) this.#signal(this.#outgoing)
  }

  protected publishLater(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.engine.clock.endOfTurn(this.#endTurn)
  }

  protected publish(): void {
    if (this.writer.publish()) this.#signal(this.#outgoing)
  }

  readonly #endTurn = (): void => {
    this.#isScheduled = false
    this.publish()
  }

  #signal(fd: number): void {
    this.engine.calls.write(fd, one, one.length)
  }
}

export function toJson(value: unknown): Bytes {
  return Buffer.from(JSON.stringify(value))
}

export function fromJson(bytes: Bytes): unknown {
  return JSON.parse(Buffer.from(bytes).toString())
}
