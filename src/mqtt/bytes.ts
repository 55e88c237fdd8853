/**
 * Copies `bytes[start, end)` into memory of its own. `Buffer.slice` would keep the whole chunk in memory, and a pooled
 * buffer 8 KiB.
 */
export function copyBytes(bytes: Uint8Array, start: number, end: number): Uint8Array {
  const own = Buffer.allocUnsafeSlow(end - start)
  own.set(bytes.subarray(start, end))
  return own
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

/** Copies `from[start, end)` to `to` at `at`. For short ranges, a loop is faster than creating a view. */
export function copyInto(to: Uint8Array, at: number, from: Uint8Array, start: number, end: number): void {
  // `subarray` of a Buffer is slower than this constructor.
  if (end - start > 128) return to.set(new Uint8Array(from.buffer, from.byteOffset + start, end - start), at)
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
