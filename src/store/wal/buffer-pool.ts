/** The smallest buffer has 4 KiB. */
const smallestShift = 12

/**
 * Reuses the buffers of the log. They live long enough to reach V8's old generation, so new ones for each part of the
 * log would cause ten major collections a second, and more while a backlog is read.
 */
export class BufferPool {
  readonly #maxBytes: number
  /** Unused buffers by the binary logarithm of their size. */
  readonly #free: Buffer[][] = Array.from({ length: 33 }, () => [])

  /** @param maxBytes limit for the unused buffers of each size */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
  }

  /** A buffer of at least `bytes`. Its content is undefined. */
  take(bytes: number): Buffer {
    const shift = Math.max(smallestShift, 32 - Math.clz32(bytes - 1))
    return this.#free[shift]!.pop() ?? Buffer.allocUnsafeSlow(2 ** shift)
  }

  /** Returns a buffer that came from `take`. */
  give(buffer: Buffer): void {
    const freeList = this.#free[31 - Math.clz32(buffer.length)]!
    if ((freeList.length + 1) * buffer.length <= this.#maxBytes) freeList.push(buffer)
  }
}
