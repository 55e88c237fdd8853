import type { Clock, DiskError } from '../../base/host.ts'
import { MiB } from '../../base/util/units.ts'
import type { DurationHistogram } from '../duration-histogram.ts'
import { keyOf } from './frame-format.ts'
import { GroupCommit, type GroupCommitSource } from './group-commit.ts'
import { WalReadCache, type FoundRecord } from './read-cache.ts'
import { type WalBatch, WalAppendBuffer } from './append-buffer.ts'
import type { Lsn } from '../port.ts'
import { Quarantine } from './quarantine.ts'
import { WalReader } from './reader.ts'
import { WalReplay, type WalReplayResult, type WalVisitor } from './replay.ts'
import { type SegmentInfo, Segments } from './segments.ts'
import type { StoreTime } from '../store-time.ts'
import type { RecordWriter } from '../records/codec.ts'
import type { DiskStoreOptions } from '../disk-options.ts'
import type { Steps } from '../../base/util/steps.ts'

export type { WalVisitor } from './replay.ts'
export type { SegmentInfo } from './segments.ts'

type StoreOption = 'disk' | 'clock' | 'log' | 'storeId' | 'segmentBytes' | 'cacheBytes' | 'batchBytes' | 'checksum'

export interface WalOptions extends Pick<DiskStoreOptions, StoreOption | 'replica'> {
  /** Timestamps of frames. Not used before the end of the replay. */
  readonly time: Pick<StoreTime, 'now'>
}

/** The files of a log that was replayed. */
interface ReadLog {
  readonly segments: Segments
  readonly quarantine: Quarantine
  readonly replayed: WalReplayResult
}

const maxPageBytes = 256 * 1024

/**
 * The write-ahead log. Records are appended at its end, and whole segments are removed when their records are not
 * needed. All records of a turn are written together at its end, and synced if one of them requires it or
 * somebody waits for it. After a crash a record is complete or missing.
 *
 *   begin, end ─▶ WalAppendBuffer ─▶ GroupCommit ─▶ disk
 *                        │                           │
 *   read ◀───────── WalReadCache ◀── WalReader ◀─────┘
 */
export class WriteAheadLog implements GroupCommitSource {
  /** The record of the last successful `read` or `readNow`. */
  readonly found: FoundRecord
  /** While it returns true, no commit begins. `resume` ends the wait. */
  waits = (): boolean => false
  readonly #clock: Clock
  readonly #batchBytes: number
  readonly #segments: Segments
  readonly #cache: WalReadCache
  readonly #appendBuffer: WalAppendBuffer
  readonly #groupCommit: GroupCommit
  readonly reader: WalReader
  readonly #quarantine: Quarantine
  readonly #commitListeners: (() => void)[] = []
  readonly #progressListeners: (() => void)[] = []
  readonly #failureListeners: ((error: DiskError) => void)[] = []
  /** A commit starts at the end of this turn. */
  #scheduled = false
  /** Commit even if there are no records yet: listeners of `onCommit` may add some. */
  #commitRequested = false
  #isWaiting = false
  #wasBehind = false
  #closing: Promise<void> | undefined
  #closed: ((error?: DiskError) => void) | undefined

  /**
   * Passes all records from `from` on (0: from the oldest segment) to the visitor, and opens the log for appending at
   * its end, or at `floor` if that is higher. Records at the end that may not be synced are written again at the end of
   * the last step's turn, and count as durable only after that.
   * @throws LogFormatError when the files are of another store or a newer version, DiskError
   */
  static *open(options: WalOptions, from: Lsn, floor: Lsn, visitor: WalVisitor): Steps<WriteAheadLog> {
    const { disk, log } = options
    const segments = new Segments(disk)
    const quarantine = new Quarantine(disk, log)
    let replayed
    try {
      replayed = yield* new WalReplay({ segments, key: keyOf(options), from, quarantine, visitor }).run(log)
    } catch (error) {
      segments.close()
      throw error
    }
    return new WriteAheadLog(options, { segments, quarantine, replayed }, floor)
  }

  private constructor(options: WalOptions, { segments, quarantine, replayed }: ReadLog, floor: Lsn) {
    const { disk, clock, time, log, cacheBytes = 16 * MiB } = options
    const key = keyOf(options)
    this.#clock = clock
    this.#batchBytes = options.batchBytes ?? 8 * MiB
    this.#segments = segments
    this.#quarantine = quarantine
    segments.openAll()
    const { end, unsynced } = replayed
    if (replayed.paddingBytes > 0) segments.truncateLast()
    if (end < floor) log.warn({ end, floor }, 'the log is shorter than expected')
    const cache = (this.#cache = new WalReadCache(cacheBytes))
    this.found = cache.found
    const written = unsynced?.first ?? end
    cache.writtenTo(written)
    const pageBytes = Math.min(maxPageBytes, Math.max(4096, cacheBytes / 8))
    const durable = () => this.#groupCommit.durable
    const { segmentBytes = 64 * MiB } = options
    this.#appendBuffer = new WalAppendBuffer(
      { segments, cache, time, key, pageBytes, segmentBytes, durable },
      replayed,
      floor,
    )
    // A replica copies only what is appended to a file, and takes the size of the last file for the end of the log.
    const padsBelow = options.replica ? 0 : segmentBytes
    this.#groupCommit = new GroupCommit({ disk, clock, segments, source: this, written, padsBelow })
    this.reader = new WalReader({
      segments,
      cache,
      clock,
      key,
      quarantine,
      log,
      written: () => this.written,
      fail: (error) => this.#groupCommit.fail(error),
    })
    if (unsynced) this.commitSoon()
  }

  /** Lsn of the next record, if it is appended in this turn. */
  get next(): Lsn {
    return this.#appendBuffer.next
  }

  /** Records before it survive a power failure. */
  get durable(): Lsn {
    return this.#groupCommit.durable
  }

  /** Records before it survive a crash of the process. */
  get written(): Lsn {
    return this.#groupCommit.written
  }

  /** The disk is full. Records wait in memory. */
  get full(): boolean {
    return this.#groupCommit.full
  }

  /** See `GroupCommit.latency`. */
  get commitLatency(): DurationHistogram {
    return this.#groupCommit.latency
  }

  get behind(): boolean {
    return this.#appendBuffer.waitingBytes > this.#batchBytes
  }

  /** Begins a record. The caller writes its fields, and must call `end` before the next record or commit. */
  begin(type: number): RecordWriter {
    return this.#appendBuffer.begin(type)
  }

  /**
   * Completes the record. It is committed at the end of the turn, or after the running commit.
   * @param sync it must be synced, not only written
   * @returns its lsn
   */
  end(sync: boolean): Lsn {
    const lsn = this.#appendBuffer.end(sync)
    if (!this.#scheduled && !this.#groupCommit.busy) this.#schedule()
    if (!this.#wasBehind && this.behind) {
      this.#wasBehind = true
      this.#clock.endOfTurn(() => this.progress())
    }
    return lsn
  }

  /** Syncs the record at `lsn` as soon as possible, even if `end` has not required that. It may also be the next record. */
  requestSync(lsn: Lsn): void {
    const groupCommit = this.#groupCommit
    if (lsn < groupCommit.durable) return
    if (lsn >= groupCommit.taken) return this.#appendBuffer.requestSync()
    groupCommit.requestSync(lsn)
    if (!this.#scheduled && !groupCommit.busy) this.#schedule()
  }

  /** After a crash, all records that `append` adds are there, or none. */
  inOneFrame<T>(append: () => T): T {
    return this.#appendBuffer.inOneFrame(append)
  }

  /** Calls `listener` before each write. It may append records that do not need a commit of their own. */
  onCommit(listener: () => void): void {
    this.#commitListeners.push(listener)
  }

  /** Calls `listener` when `durable`, `written`, `full` or `behind` may have changed. */
  onProgress(listener: () => void): void {
    this.#progressListeners.push(listener)
  }

  /**
   * Calls `listener` once when a sync has failed, or a write for another reason than a full disk. Nothing becomes
   * durable afterwards.
   */
  onFailure(listener: (error: DiskError) => void): void {
    this.#failureListeners.push(listener)
  }

  /** Commits at the end of the turn, even if there is no record yet: listeners of `onCommit` may add some. */
  commitSoon(): void {
    this.#commitRequested = true
    if (!this.#scheduled) this.#schedule()
  }

  /** Begins the commit that has waited because of `waits`. */
  resume(): void {
    if (this.#isWaiting) this.#groupCommit.run()
  }

  /** Sets `found` to the record at `lsn` if it is in memory. It is valid until the next read. */
  read(lsn: Lsn): boolean {
    return this.#cache.find(lsn)
  }

  /** Keeps all segments that are needed now. Returns the function that releases them. */
  pin(): () => void {
    const pinned = this.#segments.all().filter(({ neededRecords }) => neededRecords > 0)
    for (const segment of pinned) segment.neededRecords++
    return () => {
      for (const segment of pinned) segment.neededRecords--
    }
  }

  /** Begins a new segment with the next record, so that the last one can be removed. */
  roll(): void {
    this.#appendBuffer.roll()
  }

  /** Adds `count` recipients that need the record at `lsn`. Each calls `free` when it does not need it any more. */
  hold(lsn: Lsn, count = 1): void {
    const segment = this.#segments.of(lsn)
    if (!segment) return
    segment.neededRecords += count
    segment.countedRecords += count
  }

  free(lsn: Lsn): void {
    const segment = this.#segments.of(lsn)
    if (segment) segment.neededRecords--
  }

  /** The oldest first. */
  segments(): readonly SegmentInfo[] {
    return this.#segments.all()
  }

  /**
   * Deletes the segments that end at or before `before` and that no recipient needs, but never the last one.
   * @returns their size in bytes
   * @throws DiskError
   */
  dropBefore(before: Lsn): number {
    const { written } = this.#groupCommit
    let bytes = 0
    for (const segment of this.#segments.all()) {
      if (
        segment === this.#appendBuffer.segment ||
        segment.end > Math.min(before, written) ||
        segment.neededRecords > 0
      )
        continue
      this.#segments.remove(segment)
      this.#cache.forget(segment.first, segment.end)
      bytes += segment.end - segment.first
    }
    return bytes
  }

  /**
   * Commits and syncs everything, then closes the files. Does not wait for space on a full disk.
   * @throws DiskError when some records are not durable
   */
  close(): Promise<void> {
    return (this.#closing ??= new Promise((resolve, reject) => {
      this.#closed = (error) => {
        this.#closed = undefined
        this.#groupCommit.stopRetrying()
        this.reader.whenIdle(() =>
          this.#quarantine.whenIdle(() => {
            this.#segments.close()
            if (error) reject(error)
            else resolve()
          }),
        )
      }
      this.#commitRequested = true
      this.#groupCommit.requestSync(Infinity)
      if (!this.#closeOnFault()) this.#groupCommit.run()
    }))
  }

  // ── GroupCommitSource ────────────────────────────────────────────────────────────────────────────────────────────

  take(): WalBatch | undefined {
    if (!this.#commitRequested && !this.#appendBuffer.hasBatch) return undefined
    this.#isWaiting = !this.#closed && this.waits()
    if (this.#isWaiting) return undefined
    this.#commitRequested = false
    for (const listener of this.#commitListeners) listener()
    return this.#appendBuffer.take()
  }

  progress(): void {
    this.#wasBehind = this.behind
    this.#cache.writtenTo(this.#groupCommit.written)
    for (const listener of this.#progressListeners) listener()
    if (this.#closing) this.#closeOnFault()
  }

  failed(error: DiskError): void {
    for (const listener of this.#failureListeners) listener(error)
    if (this.#closing) this.#closeOnFault()
  }

  idle(): void {
    this.#closed?.()
  }

  /** Completes `close` with an error if the remaining records cannot become durable. True: there is such an error. */
  #closeOnFault(): boolean {
    const { fault: error, fullFault } = this.#groupCommit
    const why = error ?? fullFault
    if (why) this.#closed?.(why)
    return why !== undefined
  }

  #schedule(): void {
    this.#scheduled = true
    this.#clock.endOfTurn(this.#endOfTurn)
  }

  readonly #endOfTurn = (): void => {
    this.#scheduled = false
    this.#groupCommit.run()
  }
}
