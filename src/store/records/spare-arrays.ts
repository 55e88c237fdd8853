const maxBytes = 256 * 1024
/** The list of a length stays when it is empty. */
const maxLengths = 512

/**
 * The arrays of replaced retained messages, for the next messages of the same length. Such an array is usually in V8's old
 * generation, so only a collection of the whole heap would free it.
 */
export class SpareArrays {
  readonly #byLength = new Map<number, Uint8Array[]>()
  /** Sum of the arrays that were given and not taken. */
  #bytes = 0

  /** An array of exactly this length, with memory of its own. Its content is undefined. */
  take(length: number): Uint8Array {
    const spare = this.#byLength.get(length)?.pop()
    if (spare === undefined) return Buffer.allocUnsafeSlow(length)
    this.#bytes -= length
    return spare
  }

  /** Nothing else may use the array afterwards. */
  give(array: Uint8Array): void {
    const { length } = array
    if (length > maxBytes) return
    // Lengths that are no longer in use must not keep the space.
    if (this.#bytes + length > maxBytes || this.#byLength.size >= maxLengths) {
      this.#byLength.clear()
      this.#bytes = 0
    }
    this.#bytes += length
    const spares = this.#byLength.get(length)
    if (spares === undefined) this.#byLength.set(length, [array])
    else spares.push(array)
  }
}
