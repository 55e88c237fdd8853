import type { Bytes, StreamEvents } from '../../host.ts'
import { copyBytes, viewMarginBytes } from '../../message/bytes.ts'

export interface WebSocketFrameEvents {
  /** The next bytes of a ping, pong or close frame, as they were received. */
  control(bytes: Bytes): void
  /** Nothing follows. */
  invalid(kind: 'text' | 'malformed'): void
}

const Opcode = { continuation: 0, text: 1, binary: 2, close: 8, pong: 10 } as const
/** FIN in the first byte, MASK in the second. */
const highBit = 0x80
/** Of the memory of the last chunk. Small chunks share a pool, and a new view would take as long as unmasking 1 KiB. */
let lastView: DataView = new DataView(new ArrayBuffer(0))

/**
 * Reads the frames of a client (RFC 6455, 5.2), and passes payloads on as they arrive. `ws` would keep each message until it is
 * complete, where the limits for incomplete packets cannot count it.
 */
export class WebSocketFrames {
  readonly #payloads: Pick<StreamEvents, 'data'>
  readonly #events: WebSocketFrameEvents
  readonly #acceptsText: boolean
  /** The incomplete header with which the previous chunk has ended. */
  #header: Bytes | undefined = undefined
  /** The unread payload bytes of the current frame. */
  #payloadLeft = 0
  /** Rotated, so that its lowest byte belongs to the next byte of the payload. */
  #mask = 0
  #opcode = 0
  #isInMessage = false
  #isStopped = false

  /**
   * @param payloads gets the next bytes of data messages
   * @param acceptsText the payloads of text messages are passed on like binary ones
   */
  constructor(payloads: Pick<StreamEvents, 'data'>, events: WebSocketFrameEvents, acceptsText = false) {
    this.#payloads = payloads
    this.#acceptsText = acceptsText
    this.#events = events
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Unmasks the payloads, and joins them at the start of `chunk` itself. */
  read(chunk: Bytes): void {
    if (this.#header !== undefined) chunk = Buffer.concat([this.#header, chunk])
    this.#header = undefined
    let start = 0
    let end = 0
    for (let at = 0; at < chunk.length && !this.#isStopped;) {
      let length = Math.min(this.#payloadLeft, chunk.length - at)
      this.#payloadLeft -= length
      if (length === 0) {
        length = at + 1 < chunk.length ? headerLength(chunk[at + 1]!) : 2
        if (at + length > chunk.length) this.#header = copyBytes(chunk, at, chunk.length)
        else if (!this.#beginsData(chunk, at, length)) {
          if (end > start) this.#payloads.data(chunk.subarray(start, end))
          start = end
          this.#beginOther(chunk.subarray(at, at + length))
        }
      } else if (this.#opcode < Opcode.close) {
        const inWords = Math.max(0, Math.min(length, chunk.length - at - viewMarginBytes)) & ~15
        if (inWords > 0) unmaskWords(chunk, at, at + inWords, end, this.#mask)
        end = this.#unmaskBytes(chunk, at + inWords, at + length, end + inWords)
      } else this.#events.control(Buffer.from(chunk.subarray(at, at + length)))
      at += length
      if (this.#opcode === Opcode.close && this.#payloadLeft === 0) this.stop()
    }
    if (end > start) this.#payloads.data(chunk.subarray(start, end))
  }

  /** Reads the header at `at`. */
  #beginsData(chunk: Bytes, at: number, length: number): boolean {
    const first = chunk[at]!
    // With the reserved bits, which make it an unknown one.
    this.#opcode = length === 2 ? -1 : first & ~highBit
    if (length === 2) return false
    const mask = at + length - 4
    this.#mask = chunk[mask]! | (chunk[mask + 1]! << 8) | (chunk[mask + 2]! << 16) | (chunk[mask + 3]! << 24)
    let payloadBytes = length === 6 ? chunk[at + 1]! & ~highBit : 0
    for (let next = at + 2; next < mask; next++) payloadBytes = payloadBytes * 256 + chunk[next]!
    this.#payloadLeft = payloadBytes
    if (this.#acceptsText && this.#opcode === Opcode.text) this.#opcode = Opcode.binary
    const expected = this.#isInMessage ? Opcode.continuation : Opcode.binary
    if (this.#opcode !== expected || !Number.isSafeInteger(payloadBytes)) return false
    this.#isInMessage = first < highBit
    return true
  }

  #beginOther(header: Bytes): void {
    const isWhole = header[0]! >= highBit && header.length === 6
    if (isWhole && this.#opcode >= Opcode.close && this.#opcode <= Opcode.pong)
      return this.#events.control(Buffer.from(header))
    this.stop()
    this.#events.invalid(this.#opcode === Opcode.text ? 'text' : 'malformed')
  }

  /** Moves `[at, end)` down to `to`, and returns its new end. */
  #unmaskBytes(chunk: Bytes, at: number, end: number, to: number): number {
    let mask = this.#mask
    for (; at < end; mask = (mask >>> 8) | (mask << 24)) chunk[to++] = chunk[at++]! ^ mask
    this.#mask = mask
    return to
  }
}

/** As `#unmaskBytes`, for a multiple of 16 bytes. */
function unmaskWords({ buffer, byteOffset }: Bytes, at: number, end: number, to: number, mask: number): void {
  if (lastView.buffer !== buffer) lastView = new DataView(buffer)
  const words = lastView
  at = (at + byteOffset) | 0
  end = (end + byteOffset) | 0
  to = (to + byteOffset) | 0
  for (; at < end; at = (at + 16) | 0, to = (to + 16) | 0) {
    words.setInt32(to, words.getInt32(at, true) ^ mask, true)
    words.setInt32((to + 4) | 0, words.getInt32((at + 4) | 0, true) ^ mask, true)
    words.setInt32((to + 8) | 0, words.getInt32((at + 8) | 0, true) ^ mask, true)
    words.setInt32((to + 12) | 0, words.getInt32((at + 12) | 0, true) ^ mask, true)
  }
}

/** A frame without a mask is refused after two bytes. */
function headerLength(secondByte: number): number {
  return secondByte < highBit ? 2 : secondByte === 0xff ? 14 : secondByte === 0xfe ? 8 : 6
}
