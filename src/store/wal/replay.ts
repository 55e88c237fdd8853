import type { Log } from '../../base/host.ts'
import { bytesAt, recordsIn } from './damage.ts'
import {
  type FrameKey,
  frameHead,
  frameMs,
  frameSynced,
  isTornFrame,
  recordHead,
  type SegmentHead,
  segmentHead,
} from './frame-format.ts'
import { WalTail } from './tail-copy.ts'
import { paddingBehind } from './padding.ts'
import type { Lsn } from '../port.ts'
import type { Quarantine } from './quarantine.ts'
import { type ScanBuffer, scanSegment, type ScanVisitor } from './scan.ts'
import type { Segment, Segments } from './segments.ts'
import type { Steps } from '../../base/util/steps.ts'

export interface WalVisitor {
  /** The next records are in the segment that begins at `first`. */
  segment(first: Lsn): void
  /**
   * Each record from `from` on, in order.
   * @param bytes the content is `bytes[start, end)`; the buffer may be reused after the call
   * @param atMs the store's time when the frame was completed
   */
  record(lsn: Lsn, type: number, bytes: Uint8Array, start: number, end: number, atMs: number): void
  /**
   * The frames in [from, to) are damaged or missing.
   * @param file name of the copy of their bytes; '': there is none
   * @param records number of lost records, if it is known
   */
  damaged(from: Lsn, to: Lsn, file: string, records: number | undefined): void
  /** A power failure had torn the frames in [from, to). An earlier start has reported it. */
  torn(from: Lsn, to: Lsn): void
  /** Called last: everything before `lsn` was synced. Damage behind it may be the result of a power failure. */
  synced(lsn: Lsn): void
}

interface WalReplayOptions {
  readonly segments: Segments
  readonly key: FrameKey
  /** Records before it are skipped. */
  readonly from: Lsn
  readonly quarantine: Quarantine
  readonly visitor: WalVisitor
  /** Saves memory if the log will not be written. The frames of `unsynced` are not kept then, so the result has none. */
  readonly reused?: ScanBuffer
}

/** Where the log ends. */
export interface WalReplayResult {
  /** End of the last intact frame. */
  readonly end: Lsn
  /** New records need at least this lsn. It is `end`, or higher if frames at the end are lost. */
  readonly next: Lsn
  /** The end of the log that may not be synced, and must be written again; undefined: all is synced. */
  readonly unsynced: WalTail | undefined
  /** Length of the padding behind `end`, if that is in the last file. */
  readonly paddingBytes: number
}

/**
 * Reads all records from a given lsn on, and finds the end of the log.
 *
 *   [head frame frame ~~~~~ frame][head frame ~~~~] missing [head frame ~~~~~]
 *                     damage                  damage                  torn
 *
 * Unreadable bytes before an intact frame or segment are damage. At the end of the log they are an incomplete (torn)
 * write or padding, and are ignored. A segment has its name only if its first frame and all segments before it are
 * synced, and its head contains the end of the previous one. So missing, short and empty files are detected, and so are
 * lost frames that look like padding.
 */
export class WalReplay implements ScanVisitor {
  readonly #options: WalReplayOptions
  readonly #from: Lsn
  /** Everything before it was read or reported as damage; undefined until the first segment. */
  #handledTo: Lsn | undefined
  /** The segment that is being read, and its part that may not be synced. */
  #segment!: Segment
  #tail!: WalTail
  /** Everything before it was synced, according to frames and names of files. */
  #synced: Lsn
  /** Store time of the last intact frame. */
  #lastMs = 0
  /** Unreadable bytes behind `#handledTo`: damage if an intact frame follows, otherwise torn. */
  #unclassified: Buffer[] = []
  /** Of the segment that was read last. */
  #paddingBytes = 0

  constructor(options: WalReplayOptions) {
    this.#options = options
    const { from } = options
    this.#from = this.#synced = from
    this.#handledTo = from === 0 ? undefined : from
  }

  /** @throws LogFormatError, DiskError */
  *run(log: Log): Steps<WalReplayResult> {
    const segments = this.#options.segments.all()
    const begin = segments.findLastIndex(({ first }) => first + segmentHead <= this.#from)
    let last: Segment | undefined
    let torn = 0
    const empty: Segment[] = []
    for (const segment of segments.slice(Math.max(0, begin))) {
      const size = segment.end - segment.first
      if (yield* this.#scan(segment)) {
        last = segment
        torn = size - (segment.end - segment.first) - this.#paddingBytes
        empty.length = 0
      } else empty.push(segment)
    }
    const end = last?.end ?? this.#from
    // The index refers to records before `from`, so if they are missing that is damage in any case.
    let next = Math.max(end, this.#from)
    for (const { first, end, name } of empty) {
      log.error({ file: name, bytes: end - first }, 'a log file has lost all of its contents')
      // It contained at least one record, whose lsn must not be used again.
      next = Math.max(next + 1, end, first + segmentHead + 1)
    }
    if (empty.length > 0) this.#synced = next
    if (this.#handledTo !== undefined && this.#handledTo < next) this.#report(this.#handledTo, next)
    else if (torn > 0) log.info({ bytes: torn, end }, 'truncated an incomplete write at the end of the log')
    this.#options.visitor.synced(this.#synced)
    const keepsTail = this.#options.reused === undefined
    const unsynced = keepsTail && last && empty.length === 0 && this.#tail.bytes > 0 ? this.#tail : undefined
    unsynced?.mark(this.#synced, this.#options.key)
    return { end, next, unsynced, paddingBytes: this.#paddingBytes }
  }

  head({ previous, before }: SegmentHead): void {
    this.#damaged(previous)
    this.#handledTo = this.#segment.first + segmentHead
    this.#tail = new WalTail(this.#segment, { previous, before })
  }

  gap(from: Lsn, to: Lsn): void {
    // A damaged head is no loss.
    from = Math.max(from, this.#segment.first + segmentHead)
    if (from === to) return
    this.#handledTo ??= from
    const bytes = this.#read(from, to)
    this.#unclassified.push(bytes)
    this.#damaged(to)
    this.#tail.addGap(from, bytes, this.#lastMs)
    if (to <= this.#from) this.#tail.excludeBelow(to)
  }

  frame(lsn: Lsn, buffer: Buffer, at: number, length: number): void {
    const end = (this.#handledTo = lsn + length)
    this.#tail.add(lsn, buffer, at, at + length)
    // The log was synced up to `from` before the index was completed.
    const known = end <= this.#from ? end : lsn <= this.#from ? lsn : 0
    const synced = Math.max(known, frameSynced(buffer, at, lsn))
    this.#synced = Math.max(this.#synced, synced)
    this.#tail.synced(synced)
    const atMs = (this.#lastMs = frameMs(buffer, at))
    if (end <= this.#from) return
    if (isTornFrame(buffer, at)) return this.#options.visitor.torn(lsn, end)
    let next: number
    for (let record = at + frameHead; record < at + length; record = next) {
      next = record + buffer.readUInt32LE(record)
      const address = lsn + record - at
      if (address < this.#from) continue
      this.#options.visitor.record(address, buffer[record + recordHead - 1]!, buffer, record + recordHead, next, atMs)
    }
  }

  /** False if it has no intact frame. */
  *#scan(segment: Segment): Steps<boolean> {
    this.#segment = segment
    const begin = segment.first + segmentHead
    // Used if the segment's head is damaged.
    const previous = Math.min(this.#handledTo ?? begin, begin)
    this.#tail = new WalTail(segment, { previous, before: this.#options.segments.of(previous - 1)?.first ?? 0 })
    // The file has a name, so its first frame was synced.
    this.#synced = Math.max(this.#synced, begin + 1)
    this.#options.visitor.segment(segment.first)
    const file = this.#options.segments.useNow(segment)
    try {
      const { key, reused } = this.#options
      const end = Math.max(begin, yield* scanSegment(file, segment, key, this, reused))
      this.#paddingBytes = end > begin ? paddingBehind(file, segment.first, end) : 0
      if (segment.end > end + this.#paddingBytes) this.#unclassified.push(this.#read(end, segment.end))
      this.#handledTo ??= begin
      if (end === begin) return false
      segment.end = end
      return true
    } finally {
      this.#options.segments.release(segment)
    }
  }

  /** An intact frame or the end of a previous segment is at `to`, so everything unreadable before it is damage. */
  #damaged(to: Lsn): void {
    const from = this.#handledTo ?? to
    // Records before `from` are not needed for this replay.
    if (to > from && to > this.#from) this.#report(from, to)
    this.#unclassified = []
  }

  #report(from: Lsn, to: Lsn): void {
    const bytes = this.#unclassified.length === 1 ? this.#unclassified[0]! : Buffer.concat(this.#unclassified)
    const records = recordsIn(bytes, from, to)
    this.#options.visitor.damaged(from, to, this.#options.quarantine.save(from, to, bytes), records)
  }

  #read(from: Lsn, to: Lsn): Buffer {
    return bytesAt(this.#segment.file!, this.#segment.first, from, to)
  }
}
