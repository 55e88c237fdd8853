import type { OutputState } from '../states.ts'

export const blockOffsets = 1024

/** A set of offsets in the `OutputState`: `PREFIX` + `BLOCK` has one bit for each offset of the block, as a hexadecimal number. */
export class OffsetBits {
  readonly #state: OutputState
  readonly #prefix: string

  constructor(state: OutputState, prefix: string) {
    this.#state = state
    this.#prefix = prefix
  }

  has(offset: number): boolean {
    return (this.#bits(blockOf(offset)) & bitOf(offset)) !== 0n
  }

  hasBlockOf(offset: number): boolean {
    return this.#bits(blockOf(offset)) !== 0n
  }

  /** The members in the block of an offset, in order. */
  inBlockOf(offset: number): number[] {
    const block = blockOf(offset)
    const digits = [...this.#bits(block).toString(2)].reverse()
    return digits.flatMap((digit, at) => (digit === '1' ? block * blockOffsets + at : []))
  }

  /** In order. */
  all(): number[] {
    return this.#blocks().flatMap((block) => this.inBlockOf(block * blockOffsets))
  }

  first(): number | undefined {
    const [block] = this.#blocks()
    return block === undefined ? undefined : this.inBlockOf(block * blockOffsets)[0]
  }

  set(offsets: readonly number[], isMember: boolean): void {
    const blocks = new Map<number, bigint>()
    for (const offset of offsets) {
      const bits = blocks.get(blockOf(offset)) ?? this.#bits(blockOf(offset))
      blocks.set(blockOf(offset), isMember ? bits | bitOf(offset) : bits & ~bitOf(offset))
    }
    for (const [block, bits] of blocks)
      this.#state.set(this.#prefix + block, bits === 0n ? undefined : bits.toString(16))
  }

  #blocks(): number[] {
    return this.#state
      .under(this.#prefix)
      .map(([block]) => Number(block))
      .sort((a, b) => a - b)
  }

  #bits(block: number): bigint {
    return BigInt(`0x${this.#state.get<string>(this.#prefix + block) ?? 0}`)
  }
}

export function blockOf(offset: number): number {
  return Math.floor(offset / blockOffsets)
}

function bitOf(offset: number): bigint {
  return 1n << BigInt(offset % blockOffsets)
}
