import { assert } from '../../base/message/reason.ts'
import type { CachedExtent, WalReadCache } from './read-cache.ts'
import {
  beginFrame,
  type FrameKey,
  frameHead,
  recordHead,
  sealFrame,
  type SegmentHead,
  segmentHead,
  writeSegmentHead,
} from './frame-format.ts'
import type { WalReplayResult } from './replay.ts'
import type { Lsn } from '../port.ts'
import type { Segment, Segments } from './segments.ts'
import type { StoreTime } from '../store-time.ts'
import { RecordWriter } from '../records/codec.ts'

/** Frames that are written with one call, all to the same segment. */
export interface WalBatch {
  readonly segment: Segment
  /** Together the bytes [from, to). */
  readonly pieces: readonly Buffer[]
  readonly from: Lsn
  readonly to: Lsn
  /** It contains a record that must be synced. */
  readonly sync: boolean
}

/** A longer frame is ended. To read one record, its whole frame must be read and checked. */
const frameBytes = 128 * 1024

export interface WalAppendBufferParts {
  readonly segments: Segments
  readonly cache: WalReadCache
  readonly time: Pick<StoreTime, 'now'>
  readonly key: FrameKey
  readonly pageBytes: number
  /** A segment of this size is followed by a new one. */
  readonly segmentBytes: number
  /** Everything before it is synced. */
  readonly durable: () => Lsn
}

/**
 * Encodes records into the buffers that are written to disk. The buffers (pages) are extents of the read cache, so new
 * records can be read without the disk.
 *
 *   before      page 1 [ frame A │ frame B: record 1 ]                        record 2 does not fit
 *   after       page 1 [ frame A │ unused ]   page 2 [ frame B: record 1 · record 2 ]
 *   take                 piece 1                       piece 2                one batch
 *
 * A frame is never split, so the incomplete one moves to the new page.
 */
export class WalAppendBuffer {
  readonly #parts: WalAppendBufferParts
  readonly #writer: RecordWriter
  /** Batches of full segments, the oldest first. */
  readonly #batches: WalBatch[] = []
  /** The segment that gets the next record. */
  segment: Segment
  #page!: CachedExtent
  /** Parts of the current batch in earlier pages. */
  #pieces: Buffer[] = []
  // Invariant: batchStart <= pieceStart <= frameStart <= end, except that a batch with a segment head starts at the
  // head.
  #batchStart: Lsn = 0
  /** Start of the part of the batch that is in the current page. */
  #pieceStart: Lsn = 0
  /** Start of the frame that gets the next record. */
  #frameStart: Lsn = 0
  /** End of the last complete record. */
  #end: Lsn = 0
  /** The record between `begin` and `end`. */
  #recordStart: Lsn = 0
  #isRecordOpen = false
  /** Running calls of `inOneFrame`. */
  #frameHolds = 0
  /** Complete records in the current frame. */
  #frameRecords = 0
  /** The current batch contains a record that must be synced. */
  #sync = false
  /** Sum of `#batches`. */
  #batchesBytes = 0

  /** @param floor the next record gets at least this lsn */
  constructor(parts: WalAppendBufferParts, { end, next, unsynced }: WalReplayResult, floor: Lsn) {
    const { segments, cache, pageBytes } = parts
    this.#parts = parts
    this.#writer = new RecordWriter(0, (bytes) => cache.buffers.take(Math.max(bytes, pageBytes)))
    const first = Math.max(next, floor, segmentHead)
    if (unsynced === undefined) {
      this.segment = this.#beginSegment(first, { previous: end, before: segments.all().at(-1)?.first ?? 0 })
      return
    }
    segments.replaceFrom(unsynced.first)
    this.segment = this.#beginSegment(unsynced.first, unsynced.head, unsynced.bytes)
    unsynced.copy(this.#page.buffer)
    this.#end = this.#frameStart = this.#page.end = this.segment.end = end
    this.#writer.keep = (end - this.#page.base) | 0
    this.#sync = true
    if (end < first) this.roll(first)
  }

  /** Lsn of the next record. */
  get next(): Lsn {
    return this.#frameRecords > 0 ? this.#end : this.#end + frameHead
  }

  /** Bytes that `take` has not returned yet. */
  get waitingBytes(): number {
    return this.#batchesBytes + this.#end - this.#batchStart
  }

  /** `take` would return a batch. */
  get hasBatch(): boolean {
    return this.#batches.length > 0 || this.#end > Math.max(this.#batchStart, this.segment.first + segmentHead)
  }

  /** Begins a record. The caller writes its content, and then calls `end`. */
  begin(type: number): RecordWriter {
    // The new record would overwrite the open one, to which queues already refer.
    assert(!this.#isRecordOpen, 'a record began before the previous one was complete')
    this.#isRecordOpen = true
    const writer = this.#writer
    this.#followWriter()
    // Without `| 0`, V8 would keep the position of all writers as a floating-point number.
    writer.at = (this.#end - this.#page.base) | 0
    writer.need(frameHead + recordHead)
    this.#followWriter()
    if (this.#frameRecords === 0) {
      beginFrame(writer.buffer, writer.at, this.#frameStart)
      writer.at += frameHead
    }
    this.#recordStart = this.#page.base + writer.at
    writer.at += recordHead
    writer.buffer[writer.at - 1] = type
    writer.start = writer.at
    return writer
  }

  /** Completes the record. @param sync it must be synced */
  end(sync: boolean): Lsn {
    assert(this.#isRecordOpen, 'no record is open')
    this.#isRecordOpen = false
    this.#followWriter()
    const writer = this.#writer
    const lsn = this.#recordStart
    const page = this.#page
    const start = lsn - page.base
    const length = writer.at - start
    writer.setU32(start, length)
    writer.setU32(start + 4, lsn - this.#frameStart)
    this.#end = page.end = lsn + length
    this.#frameRecords++
    this.#sync ||= sync
    this.#sealIfLarge()
    return lsn
  }

  /** Has all records synced that `take` has not returned yet, or the next record if there are none. */
  requestSync(): void {
    this.#sync = true
  }

  /** Puts all records that `append` adds into one frame. A start reads a frame completely or not at all. */
  inOneFrame<T>(append: () => T): T {
    this.#frameHolds++
    try {
      return append()
    } finally {
      this.#frameHolds--
      if (this.#frameRecords > 0 && !this.#isRecordOpen) this.#sealIfLarge()
    }
  }

  /** Begins a new segment, at `first` or at the end of this one. Does nothing if this one is empty. */
  roll(first = 0): void {
    if (this.#frameRecords > 0) this.#sealFrame()
    const { segment } = this
    if (this.#frameStart === segment.first + segmentHead) return
    // The end of a segment is synced before the next one is created, but that may never get a record.
    this.#sync = true
    this.#closeBatch()
    const previous = this.#frameStart
    this.segment = this.#beginSegment(Math.max(previous, first), { previous, before: segment.first })
  }

  /** Removes and returns the oldest batch. Undefined: there is nothing to write. */
  take(): WalBatch | undefined {
    assert(!this.#isRecordOpen, 'a record was left open until the commit')
    if (this.#batches.length === 0) {
      if (this.#frameRecords > 0) this.#sealFrame()
      if (this.#batches.length === 0) this.#closeBatch()
    }
    const batch = this.#batches.shift()
    if (batch) this.#batchesBytes -= batch.to - batch.from
    return batch
  }

  #isFull(): boolean {
    return this.#end - this.segment.first >= this.#parts.segmentBytes
  }

  #sealIfLarge(): void {
    if (this.#frameHolds === 0 && (this.#end - this.#frameStart >= frameBytes || this.#isFull())) this.#sealFrame()
  }

  /** Completes the current frame, and the segment if it is full. */
  #sealFrame(): void {
    assert(this.#frameHolds === 0, 'a frame ended within atomic changes')
    const { time, durable, key } = this.#parts
    const { base, buffer } = this.#page
    const unsynced = this.#frameStart - durable()
    sealFrame(buffer, this.#frameStart - base, this.#end - base, this.#frameRecords, time.now(), unsynced, key)
    this.#frameStart = this.#end
    this.#frameRecords = 0
    this.#writer.keep = (this.#end - base) | 0
    if (this.#isFull()) this.roll()
  }

  /** Makes a batch of the complete frames. */
  #closeBatch(): void {
    const from = this.#batchStart
    const to = this.#frameStart
    const hasFrames = to > Math.max(from, this.segment.first + segmentHead)
    if (!hasFrames) return
    this.#closePiece()
    this.#batches.push({ segment: this.segment, pieces: this.#pieces, from, to, sync: this.#sync })
    this.#pieces = []
    this.#batchesBytes += to - from
    this.segment.end = to
    this.#sync = false
    this.#batchStart = to
  }

  /** Adds the complete frames in this page to the batch. */
  #closePiece(): void {
    const { base, buffer } = this.#page
    if (this.#frameStart > this.#pieceStart)
      this.#pieces.push(buffer.subarray(this.#pieceStart - base, this.#frameStart - base))
    this.#pieceStart = this.#frameStart
  }

  /**
   * Begins a segment whose first frame is at `at`. Its head is written with its first batch.
   * @param bytes least size of its first page
   */
  #beginSegment(at: Lsn, head: SegmentHead, bytes = 0): Segment {
    const { segments, cache, key, pageBytes } = this.#parts
    const writer = this.#writer
    const first = at - segmentHead
    const piece = Buffer.allocUnsafeSlow(segmentHead)
    writeSegmentHead(piece, first, head, key)
    this.#pieces.push(piece)
    writer.buffer = cache.buffers.take(Math.max(pageBytes, bytes))
    writer.keep = 0
    this.#page = cache.append(at, writer.buffer)
    this.#batchStart = first
    this.#pieceStart = this.#frameStart = this.#end = at
    return segments.add(first, at)
  }

  /** When the writer had to grow, it has moved the current frame to a new buffer: makes that the current page. */
  #followWriter(): void {
    const writer = this.#writer
    const before = this.#page
    if (writer.buffer === before.buffer) return
    before.end = this.#frameStart
    this.#closePiece()
    this.#page = this.#parts.cache.append(this.#frameStart, writer.buffer)
    this.#page.end = this.#end
  }
}
