import { copyInto, varintLength } from '../base/message/bytes.ts'
import { malformed } from '../base/message/reader.ts'

/** A shorter rest of a packet is not worth a read of its own. */
const minSpaceBytes = 32 * 1024
const maxSpareBytes = 64 * 1024 * 1024

/** Receives the packets. */
export interface FrameSink {
  /** Called with the first byte and the remaining length before a packet is buffered. Throws to refuse it. */
  checkHeader(first: number, length: number, chunk: Uint8Array, body: number): void
  /** A complete packet, `chunk[start, end)`, with its content from `body`. `chunk` does not change afterwards. */
  frame(chunk: Uint8Array, start: number, body: number, end: number): void
}

/** Where the content begins, if the chunk is exactly one packet of less than 16 KiB; else 0. */
export function bodyOfSinglePacket(chunk: Uint8Array): number {
  const { length } = chunk
  if (length < 2) return 0
  const low = chunk[1]!
  if (low < 0x80) return length === 2 + low ? 2 : 0
  return length >= 3 + 0x80 && chunk[2]! < 0x80 && length === 3 + (low & 0x7f) + (chunk[2]! << 7) ? 3 : 0
}

/**
 * Splits chunks into packets without copying. Only a packet that is divided between chunks is copied, into a buffer
 * that grows with the received data, not with the announced length.
 *
 *   chunk 1: [ packet A │ packet B │ first part of C ]     A, B: passed on as ranges of the chunk
 *   chunk 2: [ rest of C │ packet D ]                      C: copied into `#partial`
 */
export class FrameDecoder {
  readonly #sink: FrameSink
  readonly #partialPackets: { bytes: number }
  /** While all incomplete packets need less, buffers grow in larger steps. */
  readonly #spareBytes: number
  #partial: Uint8Array | undefined = undefined
  #received = 0
  /** Length of the packet in `#partial`; 0 while its fixed header is incomplete. */
  #frameBytes = 0
  #bodyStart = 0
  #held = false
  #closed = false
  #backlog: Uint8Array[] | undefined = undefined

  /**
   * @param partialPackets counts the bytes of incomplete packets, for all decoders that share it
   * @param maxPartialBytes their limit, which the caller enforces
   */
  constructor(sink: FrameSink, partialPackets = { bytes: 0 }, maxPartialBytes = Infinity) {
    this.#spareBytes = Math.min(maxPartialBytes / 4, maxSpareBytes) | 0
    this.#sink = sink
    this.#partialPackets = partialPackets
  }

  get isEmpty(): boolean {
    return this.#partial === undefined && this.#backlog === undefined
  }

  get partialBytes(): number {
    return this.#partial?.length ?? 0
  }

  /** Bytes of an incomplete packet and of chunks that wait. */
  get keptBytes(): number {
    let bytes = this.partialBytes
    if (this.#backlog) for (const chunk of this.#backlog) bytes += chunk.length
    return bytes
  }

  /** @returns whether a packet was passed on */
  receive(chunk: Uint8Array): boolean {
    if (!this.#held && !this.#backlog) return this.#decode(chunk)
    ;(this.#backlog ??= []).push(chunk)
    return false
  }

  /** The free part of the buffer of a large incomplete packet. Data that is read into its start is not copied by `receive`. */
  freeSpace(): Uint8Array | undefined {
    const partial = this.#partial
    if (partial === undefined || this.#held || this.#backlog) return undefined
    return partial.length - this.#received < minSpaceBytes ? undefined : partial.subarray(this.#received)
  }

  /** Keeps all data until `release`. Can be called while a packet is handled. */
  hold(): void {
    this.#held = true
  }

  release(): void {
    this.#held = false
    const backlog = this.#backlog
    if (!backlog) return
    this.#backlog = undefined
    for (let i = 0; i < backlog.length; i++) {
      this.#decode(backlog[i]!)
      if (this.#held) {
        // The rest of this chunk is already in the new backlog; the later chunks follow it.
        const rest = backlog.slice(i + 1)
        if (rest.length > 0) this.#backlog = [...((this.#backlog as Uint8Array[] | undefined) ?? []), ...rest]
        return
      }
    }
  }

  close(): void {
    this.#closed = true
    this.#setPartial(undefined)
    this.#backlog = undefined
  }

  /** @returns whether a packet was passed on */
  #decode(chunk: Uint8Array): boolean {
    let at = this.#partial ? this.#continuePartial(chunk) : 0
    if (this.#partial) return false
    const end = chunk.length
    while (at < end) {
      if (this.#closed) return at > 0
      if (this.#held) {
        this.#backlog = [chunk.subarray(at)]
        return at > 0
      }
      const first = chunk[at]!
      let length = at + 1 < end ? chunk[at + 1]! : 0x80
      let body = at + 2
      if (length >= 0x80) {
        length = this.#longLength(chunk, at, end)
        if (length < 0) {
          this.#sink.checkHeader(first, 0, chunk, end)
          break
        }
        body = at + 1 + varintLength(length)
      }
      this.#sink.checkHeader(first, length, chunk, body)
      const next = body + length
      if (next > end) break
      this.#sink.frame(chunk, at, body, next)
      at = next
    }
    if (at < end && !this.#closed) this.#startPartial(chunk, at)
    return at > 0
  }

  /** Decodes the remaining length at `at + 1`. Returns -1 when it is incomplete. */
  #longLength(chunk: Uint8Array, at: number, end: number): number {
    let value = 0
    for (let i = 1, shift = 0; i <= 4; i++, shift += 7) {
      if (at + i >= end) return -1
      const byte = chunk[at + i]!
      value |= (byte & 0x7f) << shift
      if (byte < 0x80) {
        if (byte === 0 && i > 1) throw malformed('MQTT-1.5.5-1', 'the remaining length is longer than needed')
        return value
      }
    }
    throw malformed('MQTT-1.5.5-1', 'the remaining length has more than four bytes')
  }

  /** Keeps the start of a packet that continues in the next chunk. */
  #startPartial(chunk: Uint8Array, at: number): void {
    this.#received = this.#frameBytes = 0
    this.#readHeader(chunk, at, chunk.length)
    this.#append(chunk, at, chunk.length)
  }

  /** Adds data to the incomplete packet. Returns how much of the chunk belongs to it. */
  #continuePartial(chunk: Uint8Array): number {
    let at = 0
    while (this.#frameBytes === 0 && at < chunk.length) {
      this.#append(chunk, at, ++at)
      this.#readHeader(this.#partial!, 0, this.#received)
    }
    if (this.#frameBytes === 0) return at
    const end = Math.min(chunk.length, at + this.#frameBytes - this.#received)
    this.#append(chunk, at, end)
    if (this.#received === this.#frameBytes) {
      const partial = this.#partial!
      this.#setPartial(undefined)
      this.#sink.frame(partial, 0, this.#bodyStart, this.#frameBytes)
    }
    return end
  }

  #readHeader(bytes: Uint8Array, start: number, end: number): void {
    const length = this.#longLength(bytes, start, end)
    if (length < 0) return
    this.#bodyStart = 1 + varintLength(length)
    this.#frameBytes = this.#bodyStart + length
    // The buffer of an incomplete packet has no part of its body yet.
    this.#sink.checkHeader(bytes[start]!, length, bytes, bytes.length)
  }

  #setPartial(partial: Uint8Array | undefined): void {
    this.#partialPackets.bytes += (partial?.length ?? 0) - this.partialBytes
    this.#partial = partial
  }

  /** A buffer with space for the rest saves copies. A client must send much before it gets a large one. */
  #capacityFor(received: number): number {
    const ahead = Math.min(received * (received < minSpaceBytes ? 2 : 8), this.#frameBytes)
    const doubled = Math.min(2 * this.partialBytes, this.#frameBytes)
    return Math.max(16, received, this.#partialPackets.bytes + ahead <= this.#spareBytes ? ahead : doubled)
  }

  #append(chunk: Uint8Array, start: number, end: number): void {
    if (end === start) return
    const received = this.#received + end - start
    let partial = this.#partial
    if (partial === undefined || received > partial.length) {
      partial = Buffer.allocUnsafeSlow(this.#capacityFor(received))
      if (this.#partial) copyInto(partial, 0, this.#partial, 0, this.#received)
      this.#setPartial(partial)
    }
    // A chunk from `freeSpace` is already in its place.
    if (chunk.buffer !== partial.buffer) copyInto(partial, this.#received, chunk, start, end)
    this.#received = received
  }
}
