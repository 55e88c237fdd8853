import type { Bytes } from '../../host.ts'

export interface WebSocketFrameEvents {
  /** The next bytes of data messages. */
  payload(bytes: Bytes): void
  /** The next bytes of a ping, pong or close frame, as they were received. */
  control(bytes: Bytes): void
  /** Nothing follows. */
  invalid(kind: 'text' | 'malformed'): void
}

const Opcode = { continuation: 0, text: 1, binary: 2, close: 8, pong: 10 } as const
/** FIN in the first byte, MASK in the second. */
const highBit = 0x80

/**
 * Reads the frames of a client (RFC 6455, 5.2), and passes payloads on as they arrive. `ws` would keep each message until it is
 * complete, where the limits for incomplete packets cannot count it.
 */
export class WebSocketFrames {
  readonly #events: WebSocketFrameEvents
  readonly #acceptsText: boolean
  readonly #header = Buffer.alloc(14)
  #headerBytes = 0
  /** The unread payload bytes of the current frame. */
  #payloadLeft = 0
  /** Rotated, so that its lowest byte belongs to the next byte of the payload. */
  #mask = 0
  #opcode = 0
  #isInMessage = false
  #isStopped = false

  /** @param acceptsText the payloads of text messages are passed on like binary ones */
  constructor(events: WebSocketFrameEvents, acceptsText = false) {
    this.#acceptsText = acceptsText
    this.#events = events
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Joins the payloads in `chunk` itself. */
  read(chunk: Bytes): void {
    const words = new DataView(chunk.buffer, chunk.byteOffset, chunk.length)
    let start = 0
    let end = 0
    for (let at = 0; at < chunk.length && !this.#isStopped;) {
      const length = Math.min(this.#payloadLeft, chunk.length - at)
      this.#payloadLeft -= length
      if (length === 0) {
        if (!this.#completesHeader(chunk[at++]!) || this.#beginsData()) continue
        if (end > start) this.#events.payload(chunk.subarray(start, end))
        start = end
        this.#beginOther()
      } else if (this.#opcode < Opcode.close) end = this.#unmask(words, at, at + length, end)
      else this.#events.control(Buffer.from(chunk.subarray(at, at + length)))
      at += length
      if (this.#opcode === Opcode.close && this.#payloadLeft === 0) this.stop()
    }
    if (end > start) this.#events.payload(chunk.subarray(start, end))
  }

  #completesHeader(byte: number): boolean {
    const header = this.#header
    header[this.#headerBytes++] = byte
    const length = headerLength(header[1]!)
    if (this.#headerBytes < length) return false
    this.#headerBytes = 0
    // With the reserved bits, which make it an unknown one.
    this.#opcode = length === 2 ? -1 : header[0]! & ~highBit
    if (length === 14) this.#payloadLeft = Number(header.readBigUInt64BE(2))
    else this.#payloadLeft = length === 8 ? header.readUInt16BE(2) : header[1]! & ~highBit
    if (length > 2) this.#mask = header.readInt32LE(length - 4)
    return true
  }

  #beginsData(): boolean {
    if (this.#acceptsText && this.#opcode === Opcode.text) this.#opcode = Opcode.binary
    const expected = this.#isInMessage ? Opcode.continuation : Opcode.binary
    if (this.#opcode !== expected || !Number.isSafeInteger(this.#payloadLeft)) return false
    this.#isInMessage = this.#header[0]! < highBit
    return true
  }

  #beginOther(): void {
    const isWhole = this.#header[0]! >= highBit && headerLength(this.#header[1]!) === 6
    if (isWhole && this.#opcode >= Opcode.close && this.#opcode <= Opcode.pong)
      return this.#events.control(Buffer.from(this.#header.subarray(0, 6)))
    this.stop()
    this.#events.invalid(this.#opcode === Opcode.text ? 'text' : 'malformed')
  }

  /** Moves `[at, end)` down to `to`, and returns its new end. */
  #unmask(words: DataView, at: number, end: number, to: number): number {
    let mask = this.#mask
    for (; at + 4 <= end; at += 4, to += 4) words.setInt32(to, words.getInt32(at, true) ^ mask, true)
    for (; at < end; mask = (mask >>> 8) | (mask << 24)) words.setUint8(to++, words.getUint8(at++) ^ mask)
    this.#mask = mask
    return to
  }
}

/** A frame without a mask is refused after two bytes. */
function headerLength(secondByte: number): number {
  return secondByte < highBit ? 2 : secondByte === 0xff ? 14 : secondByte === 0xfe ? 8 : 6
}
