import { type RecordableHistogram } from 'node:perf_hooks'
import { type FrameBatch, publisherAt, sequenceAt, stampAt } from './frames.ts'
import type { BenchCounters } from './counters.ts'

export interface BenchSocket {
  write(bytes: Uint8Array): void
  /** Bytes that the kernel has not taken yet. */
  readonly pendingBytes: number
  /** Sends the last bytes, and waits for the peer to close too. */
  end(bytes: Uint8Array): void
  close(): void
}

/** State of a packet id; a sender has a table with one byte for each. */
const free = 0
const puback = 4
const pubrec = 5
const pubcomp = 7
const lastId = 65_535

/** Above this number of unsent bytes, no further batch is written. */
const fullBytes = 65_536

export interface SenderOptions {
  /** Number of the publisher. */
  readonly index: number
  readonly batch: FrameBatch
  readonly socket: BenchSocket
  readonly counters: BenchCounters
  /** QoS 1 and 2: how many messages may wait for their acknowledgement. */
  readonly window: number
  /** Writes the publisher and a sequence number into each payload. */
  readonly numbered: boolean
  /** Records the time from the due time of a message to its acknowledgement. Each `send` then needs that due time. */
  readonly ackLatency: RecordableHistogram | undefined
}

/** Sends the messages of one publisher: assigns packet ids, limits messages in flight, and matches acknowledgements. */
export class BenchSender {
  readonly index: number
  readonly batch: FrameBatch
  readonly socket: BenchSocket
  readonly window: number
  sent = 0
  inFlight = 0
  readonly #counters: BenchCounters
  readonly #ackLatency: RecordableHistogram | undefined
  readonly #states: Uint8Array
  /** The due time of each message by packet id; empty unless latency is measured. */
  readonly #dueUs: Float64Array
  readonly #numbered: boolean
  #packetId = 0

  constructor({ index, batch, socket, counters, window, numbered, ackLatency }: SenderOptions) {
    this.index = index
    this.batch = batch
    this.socket = socket
    this.window = window
    this.#counters = counters
    this.#ackLatency = ackLatency
    this.#states = new Uint8Array(batch.qos > 0 ? lastId + 1 : 0)
    this.#dueUs = new Float64Array(ackLatency && batch.qos > 0 ? lastId + 1 : 0)
    this.#numbered = numbered
  }

  /**
   * Writes `count` messages, or as many as the window and the socket have space for.
   * @param stampUs written into each payload when given
   * @returns how many were written
   */
  send(count: number, stampUs?: number): number {
    const { batch } = this
    let left = count
    while (left > 0 && this.socket.pendingBytes < fullBytes) {
      const frames = this.#space(Math.min(left, batch.frames))
      if (frames === 0) break
      const plain = batch.bytes.subarray(0, frames * batch.frameBytes)
      const same = batch.qos === 0 && !this.#numbered && stampUs === undefined
      this.socket.write(same ? plain : this.#fill(Buffer.from(plain), frames, stampUs))
      this.sent += frames
      left -= frames
    }
    this.#counters.sent += count - left
    return count - left
  }

  /** @param type packet type: 4 PUBACK, 5 PUBREC, 7 PUBCOMP. @returns whether a PUBREL is due. */
  acknowledged(type: number, id: number, reason: number): boolean {
    if (this.#states[id] !== type) {
      this.#counters.strayAcks++
      return false
    }
    if (reason >= 0x80) this.#counters.rejected++
    else if (type === pubrec) {
      this.#states[id] = pubcomp
      return true
    } else {
      this.#counters.acked++
      this.#ackLatency?.record(this.#counters.usSince(this.#dueUs[id]!))
    }
    this.#states[id] = free
    this.inFlight--
    return false
  }

  /** How many of the next `wanted` packet ids are free. Ids are used in rotation. */
  #space(wanted: number): number {
    if (this.batch.qos === 0) return wanted
    const space = Math.min(wanted, this.window - this.inFlight)
    for (let i = 0; i < space; i++) if (this.#states[((this.#packetId + i) % lastId) + 1] !== free) return i
    return space
  }

  #fill(bytes: Buffer, frames: number, stampUs: number | undefined): Buffer {
    const { qos, frameBytes, idAt, payloadAt } = this.batch
    for (let i = 0, at = 0; i < frames; i++, at += frameBytes) {
      if (qos > 0) {
        const id = (this.#packetId = (this.#packetId % lastId) + 1)
        bytes[at + idAt] = id >> 8
        bytes[at + idAt + 1] = id
        this.#states[id] = qos === 1 ? puback : pubrec
        if (this.#ackLatency) this.#dueUs[id] = stampUs!
      }
      if (stampUs !== undefined) bytes.writeDoubleLE(stampUs, at + payloadAt + stampAt)
      if (this.#numbered) {
        bytes.writeUInt32LE(this.index, at + payloadAt + publisherAt)
        bytes.writeUInt32LE(this.sent + i + 1, at + payloadAt + sequenceAt)
      }
    }
    if (qos > 0) this.inFlight += frames
    return bytes
  }
}
