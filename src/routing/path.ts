const slash = 0x2f
const plus = 0x2b
const hash = 0x23

/** Two secret 32-bit numbers. A client that knew them could choose levels whose hashes collide. */
export type HashKey = readonly [number, number]

/**
 * A topic or filter, split into levels. The arrays are reused for the next one. Levels are
 * compared as bytes, without normalization [MQTT-4.7.3-4]. A level may be empty.
 */
export class TopicPath {
  bytes: Uint8Array = new Uint8Array(0)
  /** Number of levels; at least 1 once something was read. */
  length = 0
  readonly starts: number[] = []
  readonly ends: number[] = []
  /** The levels' numbers in a `LevelTable`. */
  readonly levels: number[] = []
  /**
   * Nodes of a `FilterTrie` for the first `knownNodes` levels. They stay valid for the next filter as far as it begins
   * with the same levels, as most do.
   */
  readonly nodes: number[] = []
  knownNodes = 0
  readonly #key: HashKey
  /** Undefined: not computed yet. */
  readonly #hashes: (number | undefined)[] = []
  #size = 0
  /** Two buffers in turns, so that a text can be compared with the previous one. */
  #scratch = new Uint8Array(512)
  #lastScratch = new Uint8Array(512)

  constructor(key: HashKey) {
    this.#key = key
  }

  /** `bytes` must not change before the next call. */
  read(bytes: Uint8Array, size = bytes.length): this {
    this.length = this.#commonLevels(bytes, size)
    this.knownNodes = Math.min(this.knownNodes, this.length)
    this.bytes = bytes
    this.#size = size
    const from = this.length === 0 ? 0 : this.ends[this.length - 1]! + 1
    for (let start = from, at = from; at <= size; at++) {
      if (at !== size && bytes[at] !== slash) continue
      this.starts[this.length] = start
      this.ends[this.length] = at
      this.#hashes[this.length++] = undefined
      start = at + 1
    }
    return this
  }

  readText(text: string): this {
    const scratch = this.#nextScratch(text)
    return this.read(scratch, encode(text, scratch))
  }

  /** Reads a text as one level, even if it has slashes. */
  readLevel(text: string): this {
    this.bytes = this.#nextScratch(text)
    this.length = 1
    this.knownNodes = this.starts[0] = 0
    this.#size = this.ends[0] = encode(text, this.bytes)
    this.#hashes[0] = undefined
    return this
  }

  /** It is computed on first use, because filters such as `plant/+/#` need few levels of a topic. */
  hashOf(level: number): number {
    return (this.#hashes[level] ??= keyedHash(this.#key, this.bytes, this.starts[level]!, this.ends[level]!))
  }

  isPlus(level: number): boolean {
    const start = this.starts[level]!
    return this.ends[level] === start + 1 && this.bytes[start] === plus
  }

  /** Whether the last level is `#`. */
  get endsInHash(): boolean {
    const start = this.starts[this.length - 1]!
    return this.ends[this.length - 1] === start + 1 && this.bytes[start] === hash
  }

  #nextScratch(text: string): Uint8Array {
    const scratch = this.#lastScratch.length < text.length * 3 ? new Uint8Array(text.length * 3) : this.#lastScratch
    this.#lastScratch = this.#scratch
    return (this.#scratch = scratch)
  }

  /** How many levels at the start are complete and equal to those of the previous path. */
  #commonLevels(bytes: Uint8Array, size: number): number {
    const last = this.bytes
    const most = Math.min(size, this.#size)
    let at = 0
    while (at < most && bytes[at] === last[at]) at++
    let levels = 0
    while (levels < this.length && this.ends[levels]! < at) levels++
    return levels
  }
}

const encoder = new TextEncoder()
/** Up to this length, the loop is faster than `TextEncoder`. */
const maxManualEncoding = 64

/** Writes `text` as UTF-8 into a buffer that is large enough. Returns the length in bytes. */
function encode(text: string, into: Uint8Array): number {
  const { length } = text
  if (length > maxManualEncoding) return encoder.encodeInto(text, into).written
  for (let at = 0; at < length; at++) {
    const code = text.charCodeAt(at)
    if (code >= 0x80) return encoder.encodeInto(text, into).written
    into[at] = code
  }
  return length
}

/** Up to four bytes of `bytes[at, end)` as a little-endian number. */
export function wordAt(bytes: Uint8Array, at: number, end: number): number {
  if (at + 4 <= end) return bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)
  let word = 0
  for (let shift = 0; at < end; shift += 8) word |= bytes[at++]! << shift
  return word
}

/**
 * HalfSipHash-1-3 (Aumasson and Bernstein, github.com/veorq/SipHash). Clients choose the levels, so with an unkeyed
 * hash they could choose thousands that collide.
 */
function keyedHash(key: HashKey, bytes: Uint8Array, start: number, end: number): number {
  let v0 = key[0]
  let v1 = key[1]
  let v2 = 0x6c796765 ^ v0
  let v3 = 0x74656462 ^ v1
  const words = (end - start) >> 2
  // One round for each word, one for the remaining bytes and the length, three to finish.
  for (let round = 0; round < words + 4; round++) {
    let word = 0
    if (round <= words) word = wordAt(bytes, start + round * 4, end)
    if (round === words) word |= (end - start) << 24
    else if (round === words + 1) v2 ^= 0xff
    v3 ^= word
    v0 = (v0 + v1) | 0
    v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0
    v0 = (v0 << 16) | (v0 >>> 16)
    v2 = (v2 + v3) | 0
    v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2
    v0 = (v0 + v3) | 0
    v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0
    v2 = (v2 + v1) | 0
    v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2
    v2 = (v2 << 16) | (v2 >>> 16)
    v0 ^= word
  }
  return v1 ^ v3
}
