/** `Buffer.alloc` creates a buffer of up to this size in V8's heap, which is many times faster than memory outside it. */
export const maxHeapBytes = 64

/**
 * Copies `bytes[start, end)` into memory of its own. `Buffer.slice` would keep the whole chunk in memory, and a pooled
 * buffer 8 KiB.
 */
export function copyBytes(bytes: Uint8Array, start: number, end: number): Uint8Array {
  const own = end - start <= maxHeapBytes ? Buffer.alloc(end - start) : Buffer.allocUnsafeSlow(end - start)
  copyInto(own, 0, bytes, start, end)
  return own
}

/** As `subarray`, which is slower for a Buffer. */
export function viewOf(bytes: Uint8Array, start: number, end: number): Uint8Array {
  return new Uint8Array(bytes.buffer, bytes.byteOffset + start, end - start)
}

/** Whether `own` equals `bytes[start, end)`. */
export function sameBytes(own: Uint8Array, bytes: Uint8Array, start: number, end: number): boolean {
  if (own.length !== end - start) return false
  let i = 0
  // Four bytes for each round, as in `copyInto`.
  for (let at = start; end - at >= 4; at += 4, i += 4) {
    const low = (own[i]! ^ bytes[at]!) | (own[(i + 1) | 0]! ^ bytes[(at + 1) | 0]!)
    const high = (own[(i + 2) | 0]! ^ bytes[(at + 2) | 0]!) | (own[(i + 3) | 0]! ^ bytes[(at + 3) | 0]!)
    if ((low | high) !== 0) return false
  }
  for (; i < own.length; i++) if (own[i] !== bytes[start + i]) return false
  return true
}

/** Unlike `set`, this needs no view, and is ten times as fast with shared memory, which V8 copies byte by byte unless it is aligned. */
// oxlint-disable-next-line typescript/unbound-method
const { copy } = Buffer.prototype as Buffer

function copyLong(to: Uint8Array, at: number, from: Uint8Array, start: number, end: number): void {
  if (copy.call(from, to, at, start, end) !== end - start) throw new RangeError('a copy exceeds its source or target')
}

/** Copies `from[start, end)` to `to` at `at`. */
export function copyInto(to: Uint8Array, at: number, from: Uint8Array, start: number, end: number): void {
  // A shorter range may be in an array that Node.js would first move out of V8's heap.
  if (end - start > maxHeapBytes) return copyLong(to, at, from, start, end)
  // V8 checks both arrays again in each round, so eight bytes for each round take half the time.
  for (; end - start >= 8; start += 8, at += 8) {
    to[at] = from[start]!
    to[(at + 1) | 0] = from[(start + 1) | 0]!
    to[(at + 2) | 0] = from[(start + 2) | 0]!
    to[(at + 3) | 0] = from[(start + 3) | 0]!
    to[(at + 4) | 0] = from[(start + 4) | 0]!
    to[(at + 5) | 0] = from[(start + 5) | 0]!
    to[(at + 6) | 0] = from[(start + 6) | 0]!
    to[(at + 7) | 0] = from[(start + 7) | 0]!
  }
  while (start < end) to[at++] = from[start++]!
}

/** The length of `value` as a variable byte integer. */
export function varintLength(value: number): number {
  return value < 0x80 ? 1 : value < 0x4000 ? 2 : value < 0x20_0000 ? 3 : 4
}

/** Writes a variable byte integer. Returns the position behind it. */
export function writeVarint(to: Uint8Array, at: number, value: number): number {
  while (value > 0x7f) {
    to[at++] = (value & 0x7f) | 0x80
    value >>>= 7
  }
  to[at++] = value
  return at
}

/** Copies between the same two arrays before views of them are worth their creation. */
const copiesBeforeViews = 4
export const dataViewOf = ({ buffer, byteOffset, length }: Uint8Array): DataView =>
  new DataView(buffer, byteOffset, length)

/**
 * `copyInto` for a caller that often copies between the same two arrays, such as the messages of one chunk to one page.
 * Those copies move four bytes at a time, and take half as long. It keeps the last two arrays in memory.
 */
export class RepeatedCopy {
  #to: Uint8Array = Buffer.alloc(0)
  #from = this.#to
  #toView = dataViewOf(this.#to)
  #fromView = this.#toView
  #copies = 0

  into(to: Uint8Array, at: number, from: Uint8Array, start: number, end: number): void {
    const length = end - start
    if (length < 32 || length > 192 || !this.#hasViews(to, from)) return copyInto(to, at, from, start, end)
    const target = this.#toView
    const source = this.#fromView
    for (let copied = 0; copied < length; copied += 16) {
      // The last 16 bytes may overlap those before them.
      const offset = Math.min(copied, length - 16)
      const write = (at + offset) | 0
      const read = (start + offset) | 0
      target.setInt32(write, source.getInt32(read, true), true)
      target.setInt32((write + 4) | 0, source.getInt32((read + 4) | 0, true), true)
      target.setInt32((write + 8) | 0, source.getInt32((read + 8) | 0, true), true)
      target.setInt32((write + 12) | 0, source.getInt32((read + 12) | 0, true), true)
    }
  }

  #hasViews(to: Uint8Array, from: Uint8Array): boolean {
    if (to !== this.#to || from !== this.#from) {
      this.#to = to
      this.#from = from
      this.#copies = 0
    }
    if (this.#copies === copiesBeforeViews) return true
    if (++this.#copies < copiesBeforeViews) return false
    this.#toView = dataViewOf(to)
    this.#fromView = dataViewOf(from)
    return true
  }
}

/** The same memory as a `Buffer`: a view, not a copy. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
}
