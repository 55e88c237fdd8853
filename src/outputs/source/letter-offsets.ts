// Which stored messages have become dead letters. A refill leaves them out: it would make a second letter, or insert a message whose
// replay follows.

import { gapAt } from '../../destinations/log/gaps.ts'
import type { OffsetRange } from '../../destinations/tables.ts'
import type { OutputState } from '../states.ts'
import { blockOf, blockOffsets, OffsetBits } from './offset-bits.ts'

/** In the `OutputState`: the `OffsetBits` with the prefix `letters/STREAM/REWIND/`. */
export const lettersKey = 'letters/'

export class LetterOffsets {
  readonly #state: OutputState
  readonly #prefix: string
  readonly #bits: OffsetBits

  /** @param rewind the generation of the last rewind, after which these messages are tried again */
  constructor(state: OutputState, stream: string, rewind: number) {
    this.#state = state
    this.#prefix = `${stream}/${rewind}/`
    this.#bits = new OffsetBits(state, lettersKey + this.#prefix)
  }

  has(offset: number): boolean {
    return this.#bits.has(offset)
  }

  /** Those in [from, to), in order. @param gaps ranges without messages, which can be too large to search */
  between(from: number, to: number, gaps: readonly OffsetRange[]): number[] {
    const found: number[] = []
    for (let offset = from; offset < to;) {
      for (const one of this.#bits.inBlockOf(offset)) if (one >= offset && one < to) found.push(one)
      const next = (blockOf(offset) + 1) * blockOffsets
      offset = gapAt(gaps, next)?.[1] ?? next
    }
    return found
  }

  /**
   * @param first the oldest offset that is still needed
   * @param previousStreams their letters stay, for a refill from them
   */
  add(offsets: readonly number[], first: number, previousStreams: readonly string[]): void {
    if (offsets.some((offset) => !this.#bits.hasBlockOf(offset))) this.#removeBefore(blockOf(first), previousStreams)
    this.#bits.set(offsets, true)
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
