import { WireError } from './wire.ts'

export interface LinkFrameSink {
  /** Takes a frame without its length: `bytes[start, end)`. Returns false to stop decoding. */
  frame(bytes: Uint8Array, start: number, end: number): boolean
}

const lengthBytes = 4
const minPartialBytes = 256
const emptyBuffer = Buffer.alloc(0)

/**
 * Splits the received bytes of a link into frames. A frame that is complete in one chunk is not copied. Others are assembled in a
 * buffer that grows with the received bytes, not with the announced length.
 *
 *   chunk:  …end of a frame ┃ length · frame ┃ length · frame ┃ length · beginni…
 *           └▶ partial                                         └▶ partial
 */
export class LinkFrameDecoder {
  /** Longer frames are refused. */
  maxBytes: number
  #partial: Buffer | undefined = undefined
  #partialBytes = 0

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes
  }

  /** A frame has begun to arrive. */
  get hasPartial(): boolean {
    return this.#partial !== undefined
  }

  /** The sink may keep views of `chunk` and of assembled frames: neither is written to again. @throws WireError */
  decode(chunk: Uint8Array, sink: LinkFrameSink): void {
    let at = this.#partial === undefined ? 0 : this.#completePartial(chunk, sink)
    while (chunk.length - at >= lengthBytes) {
      const start = at + lengthBytes
      const end = start + this.#lengthAt(chunk, at)
      if (end > chunk.length) break
      at = end
      if (!sink.frame(chunk, start, end)) return
    }
    if (at >= chunk.length) return
    this.#partialBytes = 0
    this.#partial = emptyBuffer
    this.#append(chunk, at, chunk.length - at, lengthBytes)
  }

  /** Returns where the next frame begins in the chunk; Infinity when the sink has stopped. */
  #completePartial(chunk: Uint8Array, sink: LinkFrameSink): number {
    let at = 0
    if (this.#partialBytes < lengthBytes) {
      at = Math.min(lengthBytes - this.#partialBytes, chunk.length)
      this.#append(chunk, 0, at, lengthBytes)
      if (this.#partialBytes < lengthBytes) return chunk.length
    }
    const total = lengthBytes + this.#lengthAt(this.#partial!, 0)
    const count = Math.min(total - this.#partialBytes, chunk.length - at)
    this.#append(chunk, at, count, total)
    if (this.#partialBytes < total) return chunk.length
    const frame = this.#partial!
    this.#partial = undefined
    return sink.frame(frame, lengthBytes, total) ? at + count : Infinity
  }

  /** @param total size of the whole frame, as far as known */
  #append(chunk: Uint8Array, at: number, count: number, total: number): void {
    const needed = this.#partialBytes + count
    let partial = this.#partial!
    if (needed > partial.length) {
      // Doubling limits the number of copies of a large frame that arrives in small chunks.
      const larger = Buffer.allocUnsafeSlow(Math.max(needed, Math.min(total, Math.max(needed, minPartialBytes) * 2)))
      larger.set(partial.subarray(0, this.#partialBytes))
      this.#partial = partial = larger
    }
    partial.set(chunk.subarray(at, at + count), this.#partialBytes)
    this.#partialBytes = needed
  }

  #lengthAt(bytes: Uint8Array, at: number): number {
    const length = (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0
    if (length === 0) throw new WireError('a frame without a type')
    if (length > this.maxBytes) throw new WireError(`a frame of ${length} bytes exceeds the limit of ${this.maxBytes}`)
    return length
  }
}
