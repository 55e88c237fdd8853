import { copyInto } from '../base/message/bytes.ts'

/** Smaller packets are copied quickly. For larger ones, the buffers would raise the peak of memory and save no time. */
const minPacketBytes = 16 * 1024
const maxPacketBytes = 64 * 1024 + 1024
/** So many packets in a row must fit before the next one is expected to fit too. */
const similarPackets = 4
/** After so many small chunks in a row, no large packet is expected any more. */
const maxSmallChunks = 1024

/**
 * While the large packets of all clients have about the same size, it offers a buffer of that size for each read that begins a packet.
 * Such a packet then stays where the kernel has put it. Other data is copied out, and the buffer is offered again.
 */
export class LargeReads {
  #bufferBytes = 0
  #similar = 0
  #smallChunks = 0
  #buffer: Uint8Array | undefined = undefined
  #lastKept: Uint8Array | undefined = undefined

  /** As `StreamEvents.freeSpace`. */
  freeSpace(): Uint8Array | undefined {
    if (this.#similar < similarPackets) return undefined
    return (this.#buffer ??= Buffer.allocUnsafeSlow(this.#bufferBytes))
  }

  /** Call it for each chunk that begins with a packet. @returns its bytes, in memory that does not change any more */
  take(chunk: Uint8Array): Uint8Array {
    return this.#buffer === undefined && chunk.length < minPacketBytes ? chunk : this.#take(chunk)
  }

  /** Whether the rest of the chunk's packet fits behind it, in memory that nothing else uses. */
  hasSpaceBehind(chunk: Uint8Array): boolean {
    return chunk === this.#lastKept
  }

  #take(chunk: Uint8Array): Uint8Array {
    const isInBuffer = chunk.buffer === this.#buffer?.buffer
    let fits = false
    if (chunk.length >= minPacketBytes) fits = this.#countLarge(chunk)
    else if (++this.#smallChunks > maxSmallChunks) this.#expect(0)
    if (!isInBuffer) return chunk
    if (fits) {
      this.#buffer = undefined
      return (this.#lastKept = chunk)
    }
    const copy = Buffer.allocUnsafe(chunk.length)
    copyInto(copy, 0, chunk, 0, chunk.length)
    return copy
  }

  /** @returns whether the chunk has only one packet, which fills most of a buffer */
  #countLarge(chunk: Uint8Array): boolean {
    const bytes = firstPacketBytes(chunk)
    const isAlone = bytes >= chunk.length && bytes <= maxPacketBytes
    const fits = isAlone && bytes <= this.#bufferBytes && 8 * bytes >= 7 * this.#bufferBytes
    this.#smallChunks = 0
    if (fits) this.#similar = Math.min(this.#similar + 1, similarPackets)
    else this.#expect(isAlone ? bytes : 0)
    return fits
  }

  #expect(packetBytes: number): void {
    this.#bufferBytes = packetBytes + (packetBytes >> 4)
    this.#similar = 0
    this.#buffer = this.#lastKept = undefined
  }
}

/** Infinity: its remaining length has more than three bytes. */
function firstPacketBytes(chunk: Uint8Array): number {
  let remaining = 0
  for (let at = 1; at <= 3; at++) {
    remaining |= (chunk[at]! & 0x7f) << (7 * (at - 1))
    if (chunk[at]! < 0x80) return at + 1 + remaining
  }
  return Infinity
}
