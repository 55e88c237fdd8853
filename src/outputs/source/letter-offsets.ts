// Which stored messages have become dead letters. A refill leaves them out: it would make a second letter, or insert a message whose
// replay follows.

import type { OutputState } from '../states.ts'

/** In the `OutputState`: `letters/STREAM/REWIND/BLOCK`, with one bit for each offset of the block, as a hexadecimal number. */
export const lettersKey = 'letters/'
const blockOffsets = 1024

export class LetterOffsets {
  readonly #state: OutputState
  readonly #prefix: string

  /** @param rewind the generation of the last rewind, after which these messages are tried again */
  constructor(state: OutputState, stream: string, rewind: number) {
    this.#state = state
    this.#prefix = `${stream}/${rewind}/`
  }

  has(offset: number): boolean {
    return (this.#bits(blockOf(offset)) & bitOf(offset)) !== 0n
  }

  /**
   * @param first the oldest offset that is still stored
   * @param previousStreams their letters stay, for a refill from them
   */
  add(offsets: readonly number[], first: number, previousStreams: readonly string[]): void {
    const blocks = new Map<number, bigint>()
    for (const offset of offsets) {
      const block = blockOf(offset)
      blocks.set(block, (blocks.get(block) ?? this.#bits(block)) | bitOf(offset))
    }
    if ([...blocks.keys()].some((block) => this.#bits(block) === 0n))
      this.#removeBefore(blockOf(first), previousStreams)
    for (const [block, bits] of blocks) this.#state.set(lettersKey + this.#prefix + block, bits.toString(16))
  }

  #bits(block: number): bigint {
    return BigInt(`0x${this.#state.get<string>(lettersKey + this.#prefix + block) ?? 0}`)
  }

  #removeBefore(block: number, previousStreams: readonly string[]): void {
    for (const [key] of this.#state.under(lettersKey)) {
      const isNeeded = key.startsWith(this.#prefix)
        ? Number(key.slice(this.#prefix.length)) >= block
        : previousStreams.some((stream) => key.startsWith(`${stream}/`))
      if (!isNeeded) this.#state.set(lettersKey + key, undefined)
    }
  }
}

function blockOf(offset: number): number {
  return Math.floor(offset / blockOffsets)
}

function bitOf(offset: number): bigint {
  return 1n << BigInt(offset % blockOffsets)
}
