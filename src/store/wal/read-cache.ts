import { BufferPool } from './buffer-pool.ts'
import { frameMs, isFrame, recordHead } from './frame-format.ts'
import type { Lsn } from '../port.ts'

/** A part of the log in memory that consists of whole frames. */
export interface CachedExtent {
  /** Lsn of `buffer[0]`. */
  readonly base: Lsn
  /** From `BufferPool`. */
  readonly buffer: Buffer
  /** The buffer is valid in [first, end). Invariant: base <= first <= end <= base + buffer.length. */
  readonly first: Lsn
  /** Grows while records are appended. */
  end: Lsn
  /** Value of the cache's use counter at the last use. */
  lastUsed: number
}

/** The result of a read. The object is reused, and `bytes` may be overwritten by the next read. */
export class FoundRecord {
  type = 0
  bytes: Buffer = Buffer.alloc(0)
  /** The content is `bytes[start, end)`, without the record's head. */
  start = 0
  end = 0

  /** When the frame of the record was completed, in the store's time. */
  get frameMs(): number {
    const record = this.start - recordHead
    return frameMs(this.bytes, record - this.bytes.readUInt32LE(record + 4))
  }
}

/**
 * The parts of the log that are in memory: new records, and frames that were read from disk. Extents are in the order
 * of their lsns and do not overlap. Above `maxBytes` the least recently used ones are removed, except those that are
 * not written yet.
 *
 *   before add(lsn 350, frames 200 to 500)     [100 read 300)             [400 read 600)   [900 appended …
 *   after                                      [100 read 300)[300 read 400)[400 read 600)  [900 appended …
 */
export class WalReadCache {
  readonly found = new FoundRecord()
  /** Supplies the buffers of extents and takes them back. */
  readonly buffers: BufferPool
  readonly #maxBytes: number
  readonly #extents: CachedExtent[] = []
  /** Sum of the extents' buffers. */
  #bytes = 0
  /** Grows with each use of an extent. */
  #uses = 0
  /** Extents that end above it contain records that are not on disk yet, and stay. */
  #unwrittenFrom: Lsn = 0
  /** The last extent, which gets new records. */
  #appending: CachedExtent | undefined

  /** @param maxBytes limit for all buffers except those that are not written yet */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
    this.buffers = new BufferPool(maxBytes / 4)
  }

  /** Adds an empty extent at the end for new records. The one before gets no more; if it is empty, it is removed. */
  append(base: Lsn, buffer: Buffer): CachedExtent {
    const before = this.#appending
    if (before && before.end === before.first) this.#remove((extent) => extent === before)
    this.#appending = { base, buffer, first: base, end: base, lastUsed: ++this.#uses }
    this.#extents.push(this.#appending)
    this.#bytes += buffer.length
    return this.#appending
  }

  /** Everything before `lsn` is written, and may be removed. */
  writtenTo(lsn: Lsn): void {
    this.#unwrittenFrom = lsn
    if (this.#bytes > this.#maxBytes) this.#evict()
  }

  /** Adds the frames [first, end), which were read for the record at `lsn`, without the parts that are in the cache. */
  add(lsn: Lsn, base: Lsn, buffer: Buffer, first: Lsn, end: Lsn): void {
    const { length } = this.#extents
    const at = this.#indexOf(lsn)
    const before = this.#extents[at]
    const after = at + 1 < length ? this.#extents[at + 1]!.first : Infinity
    if (before && lsn < before.end) return
    first = Math.max(first, before?.end ?? 0)
    end = Math.min(end, after)
    if (lsn < first || lsn >= end) return
    this.#extents.splice(at + 1, 0, { base, buffer, first, end, lastUsed: ++this.#uses })
    this.#bytes += buffer.length
    if (this.#bytes > this.#maxBytes) this.#evict()
  }

  /** The range [first, end) around `lsn` that is not in the cache. Empty if `lsn` is in it. */
  gapAt(lsn: Lsn): { readonly first: Lsn; readonly end: Lsn } {
    const at = this.#indexOf(lsn)
    const before = this.#extents[at]
    if (before && lsn < before.end) return { first: lsn, end: lsn }
    return { first: before?.end ?? 0, end: this.#extents[at + 1]?.first ?? Infinity }
  }

  has(lsn: Lsn): boolean {
    const extent = this.#extents[this.#indexOf(lsn)]
    return extent !== undefined && lsn < extent.end
  }

  /** Sets `found` to the record at `lsn`. False if it is not in the cache, or no record begins there. */
  find(lsn: Lsn): boolean {
    const extent = this.#extents[this.#indexOf(lsn)]
    if (!extent || lsn + recordHead > extent.end) return false
    const { buffer, base } = extent
    const at = (lsn - base) | 0
    const length = buffer.readUInt32LE(at)
    const frame = lsn - buffer.readUInt32LE(at + 4)
    if (length < recordHead || lsn + length > extent.end) return false
    if (frame < extent.first || frame === lsn || !isFrame(buffer, frame - base, frame)) return false
    extent.lastUsed = ++this.#uses
    const { found } = this
    found.type = buffer[at + recordHead - 1]!
    found.bytes = buffer
    found.start = at + recordHead
    found.end = at + length
    return true
  }

  /** Removes the extents in [first, end). */
  forget(first: Lsn, end: Lsn): void {
    this.#remove((extent) => extent.first >= first && extent.end <= end)
  }

  /** Index of the last extent that begins at or before `lsn`; -1: there is none. */
  #indexOf(lsn: Lsn): number {
    const extents = this.#extents
    let low = -1
    let high = extents.length - 1
    // Most reads are of new records.
    if (high >= 0 && extents[high]!.first <= lsn) return high
    while (low < high) {
      const middle = (low + high + 1) >> 1
      if (extents[middle]!.first <= lsn) low = middle
      else high = middle - 1
    }
    return low
  }

  #evict(): void {
    // The extent that was just added or used stays.
    const newest = this.#uses
    while (this.#bytes > this.#maxBytes) {
      let oldest: CachedExtent | undefined
      for (const extent of this.#extents) {
        if (extent.end > this.#unwrittenFrom || extent === this.#appending || extent.lastUsed === newest) continue
        if (!oldest || extent.lastUsed < oldest.lastUsed) oldest = extent
      }
      if (!oldest) return
      this.#remove((extent) => extent === oldest)
    }
  }

  #remove(which: (extent: CachedExtent) => boolean): void {
    const extents = this.#extents
    let kept = 0
    for (const extent of extents) {
      if (which(extent)) {
        this.#bytes -= extent.buffer.length
        this.buffers.give(extent.buffer)
      } else extents[kept++] = extent
    }
    extents.length = kept
  }
}
