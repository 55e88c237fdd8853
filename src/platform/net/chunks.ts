import { copyInto } from '../../mqtt/bytes.ts'

/** A copy of `from[start, end)`. Small ones come from the pool of Node.js, so they need no allocation outside the heap. */
export function chunkOf(from: Uint8Array, start: number, end: number): Buffer {
  const chunk = Buffer.allocUnsafe(end - start)
  copyInto(chunk, 0, from, start, end)
  return chunk
}
