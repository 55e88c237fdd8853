import { type FrameKey, type SegmentHead, segmentHead, shortestFrame, tornFrame } from './frame-format.ts'
import type { Lsn } from '../port.ts'
import type { Segment } from './segments.ts'

/**
 * If less than this is synced, the whole file is copied and replaced, so that restarts do not leave many small files.
 */
const smallBytes = 64 * 1024

interface TailPiece {
  lsn: Lsn
  buffer: Buffer
  start: number
  end: number
  /** For unreadable bytes: the store's time of the frame before them. Undefined: the piece has intact frames. */
  readonly tornMs: number | undefined
}

/**
 * The frames at the end of the log that may not be synced. They can be read, but after a failed sync the kernel treats
 * data that it could not write as written: it serves it from the page cache until the machine stops, and the next sync
 * succeeds without writing it. So a start writes these frames to a new file.
 *
 *   before synced(300)   [100 head │ frame 140 · frame 300 · frame 420 ]    all frames belong to the tail
 *   after                [100 head · frame 140 │ frame 300 · frame 420 ]    only the last two
 *
 * Later frames contain how far the log was synced before them.
 */
export class WalTail {
  readonly segment: Segment
  /** Head of the new file if it replaces the whole segment. */
  readonly #head: SegmentHead
  readonly #pieces: TailPiece[] = []
  /** Start of the tail, at a frame. */
  first: Lsn
  /** The tail begins at or behind it. */
  #excludedBelow: Lsn = 0

  constructor(segment: Segment, head: SegmentHead) {
    this.segment = segment
    this.#head = head
    this.first = segment.first + segmentHead
  }

  get bytes(): number {
    return this.#pieces.reduce((sum, { start, end }) => sum + end - start, 0)
  }

  /** Head of the file that the tail is copied to. */
  get head(): SegmentHead {
    const { first } = this.segment
    return this.first === first + segmentHead ? this.#head : { previous: this.first, before: first }
  }

  /** Adds the next bytes of the file, `buffer[start, end)`. The buffer must not change. */
  add(lsn: Lsn, buffer: Buffer, start: number, end: number): void {
    const last = this.#pieces.at(-1)
    if (last?.buffer === buffer && last.end === start) last.end = end
    else this.#pieces.push({ lsn, buffer, start, end, tornMs: undefined })
  }

  /** Adds the next bytes of the file, which are unreadable. */
  addGap(lsn: Lsn, buffer: Buffer, tornMs: number): void {
    this.#pieces.push({ lsn, buffer, start: 0, end: buffer.length, tornMs })
  }

  /**
   * Replaces unreadable bytes that were not synced by a frame that marks them as torn by a power failure. Later frames
   * state that everything before them is synced, so otherwise the next start would report damage.
   */
  mark(synced: Lsn, key: FrameKey): void {
    for (const piece of this.#pieces) {
      const { lsn, start, end, tornMs } = piece
      if (tornMs === undefined || lsn < synced || end - start < shortestFrame) continue
      piece.buffer = tornFrame(end - start, lsn, tornMs, lsn - synced, key)
      piece.start = 0
      piece.end = piece.buffer.length
    }
  }

  /**
   * Leaves the bytes before `lsn` in the old file. They are damaged, which the replay did not report, and the index may
   * refer to messages there. A read of the old file detects the damage; the copy would be read from memory without a
   * check.
   */
  excludeBelow(lsn: Lsn): void {
    this.#excludedBelow = lsn
  }

  /** Removes the bytes before `lsn`, the start of a frame: they are synced. */
  synced(lsn: Lsn): void {
    const isSmall = lsn <= this.segment.first + smallBytes
    if (lsn <= this.first || (isSmall && this.#excludedBelow <= this.first)) return
    this.first = lsn
    for (let piece = this.#pieces[0]; piece && piece.lsn < lsn; piece = this.#pieces[0]) {
      const passed = Math.min(lsn - piece.lsn, piece.end - piece.start)
      piece.start += passed
      piece.lsn += passed
      if (piece.start < piece.end) return
      this.#pieces.shift()
    }
  }

  copy(into: Buffer): void {
    let at = 0
    for (const { buffer, start, end } of this.#pieces) at += buffer.copy(into, at, start, end)
  }
}
