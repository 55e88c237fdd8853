import type { Clock, DiskError, Log } from '../../base/host.ts'
import { lacksDescriptors } from '../faults.ts'
import { bytesAt } from './damage.ts'
import type { WalReadCache } from './read-cache.ts'
import { type FrameKey, frameHead, frameLength, isFrame, isWhole, recordHead, segmentHead } from './frame-format.ts'
import type { Lsn } from '../port.ts'
import type { Quarantine } from './quarantine.ts'
import { scanSegment } from './scan.ts'
import type { Segment, Segments } from './segments.ts'
import { finish } from '../../base/util/steps.ts'

/** Bytes that a read takes from the start of a frame. */
const aheadBytes = 256 * 1024
/** Replaces `aheadBytes` for a blocking read that begins more than this far behind what the cache has. */
const isolatedBytes = 16 * 1024
/** Each read has a buffer outside of the cache. */
const maxReads = 16
const retryMs = 100

type RecordWaiter = readonly [lsn: Lsn, then: (found: boolean) => void]
export interface WalReaderOptions {
  readonly segments: Segments
  readonly cache: WalReadCache
  readonly clock: Clock
  readonly key: FrameKey
  readonly quarantine: Quarantine
  readonly log: Log
  /** End of the part of the log that is in the files. */
  readonly written: () => Lsn
  /** Stops the log: nothing is written any more. */
  readonly fail: (error: DiskError) => void
}

type DamageListener = (from: Lsn, to: Lsn, file: string) => void

/** Reads frames from the files into the cache, and reports damage. */
export class WalReader {
  readonly #options: WalReaderOptions
  readonly #cache: WalReadCache
  readonly #reads: RecordRead[] = []
  readonly #waiting = new Set<RecordWaiter>()
  readonly #listeners: DamageListener[] = []
  #idle: (() => void) | undefined

  constructor(options: WalReaderOptions) {
    this.#options = options
    this.#cache = options.cache
  }

  onDamage(listener: DamageListener): void {
    this.#listeners.push(listener)
  }

  /**
   * Reads the frame of `lsn` and some of the next ones, and calls `then` in a later turn. Calls for the same frame
   * share one read.
   */
  fetch(lsn: Lsn, then: (found: boolean) => void): void {
    const segment = this.#segmentOf(lsn)
    if (this.#cache.has(lsn) || !segment) {
      this.#options.clock.endOfTurn(() => {
        // It may have been removed from the cache since.
        if (this.#cache.has(lsn) || !this.#segmentOf(lsn)) then(this.#cache.find(lsn))
        else this.fetch(lsn, then)
      })
      return
    }
    const pending = this.#reads.find((read) => read.segment === segment && read.covers(lsn))
    if (pending) {
      pending.waiters.push([lsn, then])
      return
    }
    if (this.#reads.length >= maxReads) return void this.#waiting.add([lsn, then])
    const read = new RecordRead(segment, lsn, this.#cache, this.#options.key)
    read.waiters.push([lsn, then])
    this.#reads.push(read)
    this.#begin(read)
  }

  #begin(read: RecordRead): void {
    const { clock } = this.#options
    try {
      this.#options.segments.use(read.segment)
    } catch (error) {
      if (!lacksDescriptors(error as DiskError)) return clock.endOfTurn(() => this.#finish(read, error as DiskError))
      return clock.endOfTurn(() => this.#readWithSpare(read))
    }
    this.#readStep(read)
  }

  /** If even the reserved descriptor is taken, the read waits: its caller would take the messages for lost. */
  #readWithSpare(read: RecordRead): void {
    const error = this.#readBlocking(read)
    if (error === undefined || !lacksDescriptors(error)) return this.#finish(read, error)
    const stop = this.#options.clock.every(retryMs, () => {
      stop()
      if (this.#segmentOf(read.lsn) === read.segment) this.#begin(read)
      else this.#finish(read, undefined)
    })
  }

  #readBlocking(read: RecordRead): DiskError | undefined {
    try {
      this.#options.segments.withFile(read.segment, (file) => {
        for (let more = true; more;) {
          const into = this.#cache.buffers.take(read.length)
          more = read.take(into, file.readNow(into.subarray(0, read.length), read.position))
        }
      })
      return undefined
    } catch (error) {
      return error as DiskError
    }
  }

  #readStep(read: RecordRead): void {
    const { segment, length, position } = read
    const into = this.#cache.buffers.take(length)
    segment.file!.read(into.subarray(0, length), position, (error, count) => {
      if (!error && read.take(into, count)) return this.#readStep(read)
      this.#options.segments.release(segment)
      this.#finish(read, error)
    })
  }

  /**
   * Reads the frame of `lsn`, and sets `found` of the cache to the record. Blocks. False: there is no record, or it is
   * damaged.
   */
  readNow(lsn: Lsn): boolean {
    const segment = this.#segmentOf(lsn)
    if (!segment || this.#cache.has(lsn)) return this.#cache.find(lsn)
    const bytes = lsn - this.#cache.gapAt(lsn).first > isolatedBytes ? isolatedBytes : aheadBytes
    const error = this.#readBlocking(new RecordRead(segment, lsn, this.#cache, this.#options.key, bytes))
    if (error) this.#options.log.error({ fault: error, file: segment.name }, 'the log could not be read')
    // The caller cannot wait, and would record the loss of a message that is intact.
    if (error && lacksDescriptors(error)) this.#options.fail(error)
    if (this.#cache.find(lsn)) return true
    this.#examine(segment)
    return false
  }

  /** Calls `then` when nothing is being read, possibly at once. */
  whenIdle(then: () => void): void {
    if (this.#reads.length === 0) then()
    else this.#idle = then
  }

  /** The segment of `lsn`; undefined behind the end of the log. */
  #segmentOf(lsn: Lsn): Segment | undefined {
    const segment = this.#options.segments.of(lsn)
    return segment && lsn < segment.end ? segment : undefined
  }

  #finish(read: RecordRead, error: DiskError | undefined): void {
    const { segment, lsn, waiters } = read
    if (error) this.#options.log.error({ fault: error, file: segment.name }, 'the log could not be read')
    this.#reads.splice(this.#reads.indexOf(read), 1)
    const found = this.#cache.find(lsn)
    if (!found) this.#examine(segment)
    // Before the callbacks, whose next reads would otherwise always come first.
    for (const waiter of this.#waiting) {
      if (this.#reads.length >= maxReads) break
      this.#waiting.delete(waiter)
      this.fetch(...waiter)
    }
    for (const [wanted, then] of waiters) {
      if (this.#cache.find(wanted)) then(true)
      // It was behind the end of this read, or an earlier callback has caused its removal from the cache.
      else if (found || (wanted !== lsn && !error)) this.fetch(wanted, then)
      else then(false)
    }
    if (this.#reads.length === 0) this.#idle?.()
  }

  /** After a failed read: looks for all damage in `segment`. Blocks, but only once for each segment. */
  #examine(segment: Segment): void {
    if (segment.isExamined || segment.isRemoved) return
    segment.isExamined = true
    const { first, end } = segment
    try {
      this.#options.segments.withFile(segment, (file) => {
        const gap = (from: Lsn, to: Lsn) => this.#reportDamage(from, to, bytesAt(file, first, from, to))
        const visitor = { head: () => undefined, frame: () => undefined, gap }
        const whole = finish(scanSegment(file, segment, this.#options.key, visitor))
        const complete = Math.min(end, this.#options.written())
        if (whole < complete) gap(whole, complete)
      })
    } catch (error) {
      this.#options.log.error({ fault: error, file: segment.name }, 'a log segment could not be read')
      if (lacksDescriptors(error as DiskError)) segment.isExamined = false
      else this.#reportDamage(first, end, Buffer.alloc(0))
    }
  }

  #reportDamage(from: Lsn, to: Lsn, bytes: Buffer): void {
    const file = this.#options.quarantine.save(from, to, bytes)
    this.#options.log.error({ from, to, file }, 'part of the log is corrupt')
    for (const listener of this.#listeners) listener(from, to, file)
  }
}

/**
 * Reads the frame of one record in up to three steps. `position` and `length` describe the next one.
 *
 *   1. the head of the record, which contains the offset of its frame; not needed for the first record of a frame
 *   2. `aheadBytes` from the start of the frame, or up to the end of the record; without what is in the cache
 *   3. the whole frame, if it is longer
 */
class RecordRead {
  readonly segment: Segment
  readonly lsn: Lsn
  readonly waiters: RecordWaiter[] = []
  readonly #cache: WalReadCache
  readonly #key: FrameKey
  readonly #end: Lsn
  readonly #aheadBytes: number
  /** Start of the frame; 0: not known yet. */
  #frameStart = 0
  /** In the file. */
  position: number
  length: number

  constructor(segment: Segment, lsn: Lsn, cache: WalReadCache, key: FrameKey, bytes = aheadBytes) {
    this.#aheadBytes = bytes
    this.segment = segment
    this.lsn = lsn
    this.#cache = cache
    this.#key = key
    const gap = cache.gapAt(lsn)
    this.#end = Math.min(segment.end, gap.end)
    this.position = lsn - segment.first
    this.length = recordHead
    // A sequential reader continues with the first record of a frame.
    const first = Math.max(gap.first, segment.first + segmentHead)
    if (first + frameHead === lsn) this.#readFrame(first, bytes)
  }

  covers(lsn: Lsn): boolean {
    return lsn >= (this.#frameStart || this.lsn) && lsn < this.lsn + this.#aheadBytes
  }

  /**
   * Handles `count` bytes that were read, and takes over their buffer. True: there is another step. False: the cache
   * has all intact frames.
   */
  take(bytes: Buffer, count: number): boolean {
    const { segment, lsn } = this
    if (this.#frameStart === 0) {
      const frame = count < recordHead ? lsn : lsn - bytes.readUInt32LE(4)
      // Not checked yet, so it must not cause a large allocation.
      const recordBytes = Math.min(Math.max(recordHead, bytes.readUInt32LE(0)), 2 * aheadBytes)
      this.#cache.buffers.give(bytes)
      if (frame < segment.first + segmentHead || frame + frameHead > lsn) return false
      this.#readFrame(frame, Math.max(this.#aheadBytes, lsn - frame + recordBytes))
      return true
    }
    const frame = this.#frameStart
    let at = 0
    while (at + frameHead <= count && isFrame(bytes, at, frame + at)) {
      const length = frameLength(bytes, at)
      if (at + length > count) {
        if (at > 0 || frame + length > this.#end || length <= this.length) break
        this.#cache.buffers.give(bytes)
        this.length = length
        return true
      }
      if (!isWhole(bytes, at, length, this.#key)) break
      at += length
    }
    if (at === 0) this.#cache.buffers.give(bytes)
    else this.#cache.add(lsn, frame, bytes, frame, frame + at)
    return false
  }

  #readFrame(frame: Lsn, length: number): void {
    this.#frameStart = frame
    this.position = frame - this.segment.first
    this.length = Math.max(frameHead, Math.min(length, this.#end - frame))
  }
}
