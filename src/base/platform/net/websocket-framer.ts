import { isUtf8 } from 'node:buffer'
import type { Bytes } from '../../host.ts'
import { copyInto } from '../../message/bytes.ts'
import { packetLength } from './boundaries.ts'
import { chunkOf } from './chunks.ts'

/**
 * What a frame contains: one MQTT `packet`, or one `write`. `text` is like `write`, but with text frames where possible, because
 * older STOMP libraries for browsers read only those.
 */
export type Framing = 'packet' | 'write' | 'text'

/** The size of a page of a client's output. */
const maxSharedBytes = 64 * 1024
/** The smallest packet is as long as the header of its frame. The last packet may be a long one that has only begun. */
const spaceFor = (bytes: number): number => 2 * bytes + 10
const shared = Buffer.allocUnsafeSlow(spaceFor(maxSharedBytes))

/** Puts what a server sends into data frames (RFC 6455, 5.2). The frame of a packet continues over all writes of that packet. */
export class WebSocketFramer {
  readonly #framing: Framing
  /** The payload bytes of the current frame that are still to come. */
  #left = 0
  /** The first bytes of a packet, which wait until its length is known. */
  #held: Bytes | undefined = undefined

  constructor(framing: Framing) {
    this.#framing = framing
  }

  /** While this is true, no control frame can be sent. */
  get isInFrame(): boolean {
    return this.#left > 0
  }

  /** The bytes to send for a write. The middle of a large packet is not copied, so its recipients share it. */
  framed(bytes: Bytes): Bytes {
    if (bytes.length <= this.#left) {
      this.#left -= bytes.length
      return bytes
    }
    const all = this.#held ? Buffer.concat([this.#held, bytes]) : bytes
    this.#held = undefined
    const into = all.length <= maxSharedBytes ? shared : Buffer.allocUnsafeSlow(spaceFor(all.length))
    return chunkOf(into, 0, this.#encode(all, all.length, into))
  }

  /** Offers the frames of `bytes[0, length)` to `target` without an allocation. False: nothing is sent, and nothing has changed. */
  tryWrite(bytes: Bytes, length: number, target: { writeNow(frames: Bytes, length: number): boolean }): boolean {
    if (length > maxSharedBytes || this.#held !== undefined) return false
    const left = this.#left
    if (target.writeNow(shared, this.#encode(bytes, length, shared))) return true
    this.#left = left
    this.#held = undefined
    return false
  }

  /** @returns the end of the frames in `into` */
  #encode(bytes: Bytes, length: number, into: Buffer): number {
    // A text frame must be UTF-8 (RFC 6455, 5.6).
    const isText = this.#framing === 'text' && isUtf8(bytes.subarray(0, length))
    let at = 0
    let start = 0
    while (start < length) {
      if (this.#left === 0) {
        this.#left = this.#framing === 'packet' ? packetLength(bytes, start, length) : length
        if (this.#left === 0) break
        at = writeHeader(into, at, this.#left, isText)
      }
      const copied = Math.min(this.#left, length - start)
      copyInto(into, at, bytes, start, start + copied)
      this.#left -= copied
      at += copied
      start += copied
    }
    if (start < length) this.#held = chunkOf(bytes, start, length)
    return at
  }
}

/** Writes the header of a final data frame without a mask. @returns the position behind it */
function writeHeader(into: Buffer, at: number, length: number, isText: boolean): number {
  into[at] = isText ? 0x81 : 0x82
  into[at + 1] = length > 0xffff ? 127 : Math.min(length, 126)
  if (length > 0xffff) return into.writeBigUInt64BE(BigInt(length), at + 2)
  return length < 126 ? at + 2 : into.writeUInt16BE(length, at + 2)
}
