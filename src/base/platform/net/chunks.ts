import { copyInto } from '../../message/bytes.ts'

/** A copy of `from[start, end)`. Small ones come from the pool of Node.js, so they need no allocation outside the heap. */
export function chunkOf(from: Uint8Array, start: number, end: number): Buffer {
  const chunk = Buffer.allocUnsafe(end - start)
  copyInto(chunk, 0, from, start, end)
  return chunk
}

const collectionBytes = 8 * 1024 * 1024
let receivedBytes = 0
let hasRaisedTrimThreshold = false
let collectYoung: (() => void) | undefined

/**
 * Makes this thread collect its young generation after every few MiB that it receives. Large messages create few objects, so V8 would
 * free their chunks only in collections of the whole heap. Messages of 256 KiB would take twice the CPU time, and 69% more memory.
 */
export function freeChunksEarly(collect: () => void): void {
  collectYoung = collect
}

export function countReceived(bytes: number): void {
  receivedBytes += bytes
  if (receivedBytes < collectionBytes) return
  receivedBytes = 0
  if (collectYoung === undefined) return
  if (!hasRaisedTrimThreshold) raiseTrimThreshold()
  collectYoung()
}

/**
 * glibc would return the memory of the freed chunks to the system, and each page would cause a fault again. It keeps twice the size of
 * the largest mapped block that was freed, so one unused buffer is enough. `mallopt` would turn off that adjustment for larger packets.
 */
function raiseTrimThreshold(): void {
  hasRaisedTrimThreshold = true
  Buffer.allocUnsafeSlow(collectionBytes)
}
