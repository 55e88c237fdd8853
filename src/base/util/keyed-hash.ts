/**
 * Hashes texts to 64 bits, as two halves, with a key that all nodes of the cluster have. The key prevents clients from choosing topic
 * filters whose hashes collide. It keeps no secrets.
 *
 * Why 64 bits are enough:
 *   - The hash of a table is the exclusive or of the hashes of its entries. Two different tables have the same one in 1 of 2^64
 *     comparisons, and tables are compared only after a snapshot or when digests differ.
 *   - Keys are compared as texts, so a collision of two keys does not matter.
 *   - Nodes are identified by 53 bits of the hash of their name. Of 10,000 nodes two have the same one in 1 of 180 million clusters.
 */
export class KeyedHash {
  /** The hash of the last text: two integers of 32 bits. */
  low = 0
  high = 0
  readonly #lowSeed: number
  readonly #highSeed: number

  constructor(key: string) {
    this.#lowSeed = 0x2c1b3c6d
    this.#highSeed = 0x297a2d39
    this.update(key)
    this.#lowSeed = this.low
    this.#highSeed = this.high
  }

  update(text: string): void {
    let low = this.#lowSeed ^ text.length
    let high = this.#highSeed
    for (let at = 0; at < text.length; at++) {
      const code = text.charCodeAt(at)
      low = nextLow(low, code)
      high = nextHigh(high, code)
    }
    this.#finish(low, high)
  }

  /** As `update`, for the ASCII text in the first `length` bytes. */
  updateAscii(bytes: Uint8Array, length: number): void {
    let low = this.#lowSeed ^ length
    let high = this.#highSeed
    for (let at = 0; at < length; at++) {
      low = nextLow(low, bytes[at]!)
      high = nextHigh(high, bytes[at]!)
    }
    this.#finish(low, high)
  }

  /** 53 bits of the hash of `text`, as an integer. */
  hash53(text: string): number {
    this.update(text)
    return (this.high & 0x1f_ffff) * 0x1_0000_0000 + (this.low >>> 0)
  }

  #finish(low: number, high: number): void {
    this.low = mix(low ^ (high >>> 3))
    this.high = mix(high + low)
  }
}

function nextLow(low: number, code: number): number {
  const product = Math.imul(low ^ code, 0x9e3779b1)
  return product ^ (product >>> 15)
}

function nextHigh(high: number, code: number): number {
  return Math.imul((high << 13) ^ (high >>> 19) ^ code, 0x85ebca6b)
}

/** A bijection of 32 bits in which each input bit affects each output bit. */
export function mix(bits: number): number {
  bits = Math.imul(bits ^ (bits >>> 16), 0x7feb352d)
  bits = Math.imul(bits ^ (bits >>> 15), 0x846ca68b)
  return bits ^ (bits >>> 16)
}

/** The bits of an integer below 2^53 that `number | 0` drops. */
export function upperBits(number: number): number {
  return Math.floor(number / 0x1_0000_0000)
}
