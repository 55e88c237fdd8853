import { copyInto } from '../../message/bytes.ts'

/** A copy of `from[start, end)`. Small ones come from the pool of Node.js, so they need no allocation outside the heap. */
export function chunkOf(from: Uint8Array, start: number, end: number): Buffer {
  const chunk = Buffer.allocUnsafe(end - start)
  copyInto(chunk, 0, from, start, end)
  return chunk
}

const collectionBytes = 8 * 1024 * 1024
let receivedBytes = 0
let collectYoung: (() => void) | undefined

/**
 * Makes this thread collect its young generation after every few MiB that it receives. Large messages create few objects, so V8 would
 * free their chunks only in collections of the whole heap, which then take a third of the time.
 */
export function freeChunksEarly(collect: () => void): void {
  collectYoung = collect
}

export function countReceived(bytes: number): void {
  receivedBytes += bytes
  if (receivedBytes < collectionBytes) return
  receivedBytes = 0
  collectYoung?.()
}
