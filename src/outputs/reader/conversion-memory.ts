import { maxValueBytes } from '../../payloads/formats/heap-cost.ts'

/** Heap for a byte of a payload that consists of empty maps. */
const bytesPerPayloadByte = 256

/** Limits the parsed payloads that the outputs and partitions of a node hold on the main thread while they convert elements. */
export class ConversionMemory {
  readonly #limitBytes: number
  /** The claimed bytes, in the order of arrival. */
  readonly #claims = new Map<object, number>()

  constructor(limitBytes = maxValueBytes / 4) {
    this.#limitBytes = limitBytes
  }

  /** Whether a reader may work on its message now. It keeps its place until it leaves. */
  admits(reader: object, payloadBytes: number): boolean {
    let left = this.#limitBytes
    for (const [other, claimed] of this.#claims.set(reader, Math.min(left, payloadBytes * bytesPerPayloadByte))) {
      left -= claimed
      if (other === reader || left < 0) break
    }
    return left >= 0
  }

  leave(reader: object): void {
    this.#claims.delete(reader)
  }
}
