import type { Bytes } from '../../host.ts'

// Mosquitto sends each MQTT packet in a TLS record and a WebSocket frame of its own, and many clients depend on that. They read one
// packet each time that their socket is readable, or use one buffer for both directions. The layers find the boundaries in the bytes
// that they send, so the broker and the I/O threads can pass on many packets together.

/** The length of the unit that begins at `start`, with its header; 0: the header is not complete at `end`. */
export type UnitLength = (bytes: Bytes, start: number, end: number) => number

/** The most bytes that a `UnitLength` needs. */
const maxHeaderBytes = 10

export function packetLength(bytes: Bytes, start: number, end: number): number {
  let remaining = 0
  for (let at = start + 1, shift = 0; at < end; at++, shift += 7) {
    const byte = bytes[at]!
    remaining |= (byte & 0x7f) << shift
    if (byte < 0x80) return at + 1 - start + remaining
  }
  return 0
}

/** For WebSocket frames (RFC 6455, 5.2). All of ours have the bit FIN, so a write without it is the text of the HTTP upgrade. */
export function frameLength(bytes: Bytes, start: number, end: number): number {
  if (bytes[start]! < 0x80) return end - start
  if (end - start < 2) return 0
  const maskBytes = bytes[start + 1]! < 0x80 ? 0 : 4
  const short = bytes[start + 1]! & 0x7f
  if (short < 126) return 2 + maskBytes + short
  const headerBytes = short === 126 ? 4 : 10
  if (end - start < headerBytes) return 0
  let long = 0
  for (let at = start + 2; at < start + headerBytes; at++) long = long * 256 + bytes[at]!
  return headerBytes + maskBytes + long
}

/** What one TLS record may contain. */
export function recordUnit(isWebSocket: boolean): UnitLength {
  return isWebSocket ? frameLength : packetLength
}

/** Follows the packets or frames that a connection sends. A write may begin and end anywhere in them. */
export class Boundaries {
  readonly #lengthOf: UnitLength
  /** The bytes of the current unit that are still to come. */
  #left = 0
  /** The incomplete header with which the previous write has ended. */
  #header: Bytes | undefined = undefined

  constructor(lengthOf: UnitLength) {
    this.#lengthOf = lengthOf
  }

  get isBetweenUnits(): boolean {
    return this.#left === 0 && this.#header === undefined
  }

  /** Moves on to the end of the current unit in `bytes[start, end)`, or else to `end`. @returns that position */
  next(bytes: Bytes, start: number, end: number): number {
    if (this.isBetweenUnits) this.#left = this.#lengthOf(bytes, start, end)
    if (this.#left === 0 && !this.#completesHeader(bytes.subarray(start, end))) return end
    const length = Math.min(this.#left, end - start)
    this.#left -= length
    return start + length
  }

  #completesHeader(bytes: Bytes): boolean {
    const earlier = this.#header ?? Buffer.alloc(0)
    const header = Buffer.concat([earlier, bytes.subarray(0, maxHeaderBytes)])
    const length = this.#lengthOf(header, 0, header.length)
    this.#header = length === 0 ? header : undefined
    if (length > 0) this.#left = length - earlier.length
    return length > 0
  }
}
