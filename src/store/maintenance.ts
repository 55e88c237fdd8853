import type { Clock, DiskError } from '../base/host.ts'
import { MiB } from '../base/util/units.ts'
import { SegmentCompaction, type CompactionContext } from './compaction.ts'
import type { DiskStoreOptions, StoreStats, StoreSizes } from './disk-options.ts'
import { DiskSpace } from './disk-space.ts'
import { isDiskFull, lacksDescriptors } from './faults.ts'
import { Checkpoint, type CheckpointContext } from './index/checkpoint.ts'
import type { DirtySessions } from './index/dirty-sessions.ts'
import { format } from '../base/platform/files/store-format.ts'
import type { Meta } from './index/format.ts'
import { IndexWriter } from './index/writer.ts'
import { LogSegments } from './log-segments.ts'
import type { Lsn, StateSource } from './port.ts'
import { RecordType } from './records/records.ts'
import { type RecoveredStore } from './recovery/recover.ts'
import type { StoreTime } from './store-time.ts'
import type { Tables } from './tables/tables.ts'
import { keyOf } from './wal/frame-format.ts'
import type { WriteAheadLog } from './wal/wal.ts'

/** Longest delay before settled messages are recorded. */
const settledMs = 200
const tickMs = 1000
const aliveMs = 10_000
/** Supervisors often kill a process 10 s after SIGTERM. */
const lastCheckpointMs = 4000
/** Pause after a checkpoint that had no space on the disk. */
const retryMs = 5000
/** On a full disk, the index is rewritten this often even without deletions, because its content also expires. */
const shrinkMs = 300_000
/** A smaller last segment is not replaced by a new one to free its space. */
const minRolledBytes = 64 * 1024

export interface MaintenanceEvents {
  /** The disk has got too little free space, or enough again. */
  spaceChanged(): void
  /** A second has passed. */
  tick(): void
  /** Nothing will become durable any more. Called once. */
  failed(error: DiskError): void
}

/**
 * Keeps the log short: it starts checkpoints, removes segments that are not needed any more, and compacts old ones.
 *
 *   log grows by `checkpointBytes` ─▶ checkpoint ─▶ remove segments ─▶ compact what is mostly unneeded ─▶ checkpoint …
 */
export class StoreMaintenance implements CheckpointContext, CompactionContext {
  readonly clock: Clock
  readonly log: WriteAheadLog
  readonly index: IndexWriter
  readonly dirtySessions: DirtySessions
  readonly tables: Tables
  readonly space: DiskSpace
  readonly segments: LogSegments
  readonly offsetMs: number
  readonly frameBytes: number
  source: StateSource = noState
  /** Retained messages were deleted since the last attempt to shrink the index. */
  hasDeletions = false
  readonly #options: DiskStoreOptions & StoreSizes
  readonly #events: MaintenanceEvents
  readonly #time: StoreTime
  readonly #checkpointBytes: number
  readonly #checkpoint: Checkpoint
  readonly #compaction: SegmentCompaction
  readonly #stopClocks: (() => void)[]
  #nextSessionNumber: number
  /** The index contains all changes before it. */
  #replayFrom: Lsn
  /** The next checkpoint starts when the log has reached this lsn. */
  #checkpointAt: Lsn
  /** Checkpoints that the growth of the log does not require wait until this time. */
  #reclaimAtMs = 0
  #shrunkMs = -Infinity
  #failed = false
  #closed = false
  /** Ends the wait for the checkpoint before a close. */
  #checkpointEnded: (() => void) | undefined = undefined
  /** Releases the segments that the running checkpoint may refer to. */
  #unpin: () => void = () => undefined
  #checkpoints = 0
  /** End of the last checkpoint; before the first one, the start. */
  #checkpointMs: number
  /** Since when the log has ended at `next`. */
  #idle: { readonly next: Lsn; readonly sinceMs: number }

  constructor(
    options: DiskStoreOptions & StoreSizes,
    { log, indexEnd, replay, dirtySessions, time }: Omit<RecoveredStore, 'recovered'>,
    events: MaintenanceEvents,
  ) {
    this.#options = options
    this.#events = events
    this.clock = options.clock
    this.log = log
    this.dirtySessions = dirtySessions
    this.tables = replay.tables
    this.#time = time
    this.offsetMs = time.offsetMs
    this.#checkpointBytes = options.checkpointBytes ?? 64 * MiB
    this.frameBytes = Math.min(MiB / 2, this.#checkpointBytes / 8)
    this.space = new DiskSpace(options.disk, options.log, options.reserveBytes)
    this.#nextSessionNumber = replay.nextNumber
    this.#replayFrom = replay.replayFrom
    // The oldest segment may begin far above 0.
    this.#checkpointAt = Math.max(replay.replayFrom, log.segments()[0]?.first ?? 0) + this.#checkpointBytes
    this.segments = new LogSegments(log, replay.references, options.log)
    this.#checkpointMs = this.clock.now()
    this.#idle = { next: log.next, sinceMs: this.#checkpointMs }
    this.index = new IndexWriter({
      disk: options.disk,
      key: keyOf(options),
      log: options.log,
      end: indexEnd,
      spareBytes: this.#checkpointBytes / 16,
      failed: (error) => this.fail(error),
    })
    this.#checkpoint = new Checkpoint(this)
    this.#compaction = new SegmentCompaction(this, options)
    this.#checkSpace()
    this.#stopClocks = [
      this.clock.every(settledMs, () => {
        if (dirtySessions.unloggedSettled.length > 0) log.commitSoon()
      }),
      this.clock.every(tickMs, () => this.#tick()),
    ]
  }

  get stats(): Omit<StoreStats, 'full' | 'quarantined' | 'lostCopies'> {
    const segments = this.log.segments()
    return {
      segments: segments.length,
      logBytes: segments.reduce((sum, { first, end }) => sum + end - first, 0),
      liveBytes: this.#compaction.liveBytes(),
      replayBytes: this.log.next - Math.max(this.#replayFrom, segments[0]?.first ?? 0),
      freeBytes: this.space.freeBytes,
      checkpointAgeSeconds: (this.clock.now() - this.#checkpointMs) / 1000,
      commitLatency: this.log.commitLatency,
      checkpoints: this.#checkpoints,
      droppedBytes: this.segments.droppedBytes,
      copiedBytes: this.#compaction.copiedBytes,
    }
  }

  newSessionNumber(): number {
    return this.#nextSessionNumber++
  }

  /** Checkpoints need the state of the broker: none starts before this call. */
  setStateSource(source: StateSource): void {
    this.source = source
    // After a long replay: the next start need not repeat it.
    if (this.log.next >= this.#checkpointAt) this.#checkpoint.start()
  }

  /** Starts a checkpoint, unless one is running or the store is closed. */
  startCheckpoint(): void {
    if (!this.#closed) this.#checkpoint.start()
  }

  /** The log has grown, or more of it is on disk, or the disk has become full. */
  progress(): void {
    this.#checkpoint.progress()
    if (this.log.next >= this.#checkpointAt && !this.#closed && this.source !== noState) this.#checkpoint.start()
    if (this.log.full) this.#checkpointEnded?.()
    if (this.space.isOutdated(this.log.next)) this.#checkSpace()
  }

  fail(error: DiskError): void {
    if (this.#failed) return
    this.#failed = true
    this.#compaction.stop()
    this.#checkpointEnded?.()
    this.#events.failed(error)
  }

  /**
   * Writes a last checkpoint if it can, and closes the log and the index.
   * @throws DiskError when not all of it is durable
   */
  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    for (const stop of this.#stopClocks) stop()
    this.#compaction.stop()
    try {
      if (!this.#failed && !this.log.full && this.source !== noState) await this.#lastCheckpoint()
      await this.log.close()
    } finally {
      await this.index.close()
    }
  }

  // ── CheckpointContext ────────────────────────────────────────────────────────────────────────────────────────────

  checkpointStarted(): void {
    // The checkpoint may write queue entries that are settled while it runs. Their segments stay until the next
    // checkpoint.
    this.#unpin = this.log.pin()
  }

  appendMark(): Lsn {
    this.log.begin(RecordType.alive)
    return this.log.end(true)
  }

  meta(replayFrom: Lsn): Meta {
    const references = this.segments.recipients()
    const { aheadMs } = this.#time
    return { format, replayFrom, nextNumber: this.#nextSessionNumber, atMs: this.#time.now(), aheadMs, references }
  }

  checkpointFinished(replayFrom: Lsn): void {
    this.#checkpoints++
    this.#checkpointMs = this.clock.now()
    this.#replayFrom = replayFrom
    this.#checkpointAt = replayFrom + this.#checkpointBytes
    this.segments.removeBefore(replayFrom)
    this.#unpin()
    this.#checkpointEnded?.()
    if (!this.#closed) this.#compaction.startIfWorthwhile(replayFrom, this.space.isLow)
  }

  checkpointRefused(error: DiskError): void {
    this.#unpin()
    if (lacksDescriptors(error)) this.#options.log.warn({ fault: error.message }, 'cannot open the index; will retry')
    else if (!isDiskFull(error)) this.fail(error)
    else this.#options.log.warn({ fault: error.message }, 'not enough disk space for the index; will retry')
    this.#checkpointAt = this.log.next + this.#checkpointBytes / 4
    this.#reclaimAtMs = this.clock.now() + retryMs
    this.#checkpointEnded?.()
  }

  #tick(): void {
    this.#checkSpace()
    this.#writeUnloggedChanges()
    this.#reclaim()
    if (this.#time.wasSet) this.log.commitSoon()
    this.#recordAlive(this.clock.now())
    this.#events.tick()
  }

  /**
   * Records the time while clients are online and nothing else is written. After a crash, sessions that were online count as
   * disconnected at the time of the last record.
   */
  #recordAlive(nowMs: number): void {
    const { log } = this
    if (log.next !== this.#idle.next) this.#idle = { next: log.next, sinceMs: nowMs }
    else if (this.dirtySessions.online > 0 && nowMs - this.#idle.sinceMs >= aliveMs && !log.full) {
      log.begin(RecordType.alive)
      log.end(false)
      log.commitSoon()
    }
  }

  get #mayStartCheckpoint(): boolean {
    if (this.#closed || this.#failed || this.log.full || this.source === noState) return false
    return !this.#checkpoint.running && this.clock.now() >= this.#reclaimAtMs
  }

  #writeUnloggedChanges(): void {
    const { unloggedChangeAt } = this.dirtySessions
    const isPending = unloggedChangeAt !== undefined && unloggedChangeAt >= this.#replayFrom
    if (isPending && !this.space.isLow && this.#mayStartCheckpoint) this.#checkpoint.start()
  }

  /**
   * Starts a checkpoint or a compaction to free space. Draining a backlog leaves many unneeded segments, but writes too
   * little log for the next regular checkpoint; on a full disk nothing at all is written.
   */
  #reclaim(): void {
    if (!this.#mayStartCheckpoint) return
    const segments = this.log.segments()
    const last = segments.at(-1)!
    // On a small volume the whole log may be in one segment, and the last one can be neither removed nor compacted.
    const rolls = last.end - last.first > minRolledBytes && this.#compaction.isMostlyUnneeded(last)
    let unneededBytes = 0
    for (const segment of segments)
      if (segment === last ? rolls : segment.neededRecords === 0) unneededBytes += segment.end - segment.first
    // So much is normal between two checkpoints, if the disk has space for it.
    const normalBytes = Math.min(this.#checkpointBytes + 2 * this.#options.segmentBytes, this.space.freeBytes / 2)
    const shrinks =
      this.space.isLow &&
      unneededBytes === 0 &&
      this.index.bytes > this.#options.reserveBytes / 4 &&
      this.clock.now() - this.#shrunkMs > (this.hasDeletions ? retryMs : shrinkMs)
    if (shrinks) {
      this.hasDeletions = false
      this.#shrunkMs = this.clock.now()
    } else if (unneededBytes <= (this.space.isLow ? 0 : normalBytes))
      return this.#compaction.startIfWorthwhile(this.#replayFrom, this.space.isLow)
    if (rolls) this.log.roll()
    this.#checkpoint.start(shrinks)
  }

  #checkSpace(): void {
    if (this.space.update(this.log.next, this.log.written)) this.#events.spaceChanged()
  }

  /** After it, the next start need not replay the log. Gives up when the disk is full or fails, or after `lastCheckpointMs`. */
  async #lastCheckpoint(): Promise<void> {
    let isLate = false
    const stopWaiting = this.clock.every(lastCheckpointMs, () => {
      isLate = true
      this.#checkpointEnded?.()
    })
    // A running checkpoint may have written some sessions before their last change, so another one follows.
    for (let left = this.#checkpoint.running ? 2 : 1; left > 0; left--) {
      if (isLate || this.#failed || this.log.full) break
      await new Promise<void>((resolve) => {
        this.#checkpointEnded = resolve
        this.#checkpoint.start()
      })
    }
    stopWaiting()
    this.#checkpoint.stop()
  }
}

const noState: StateSource = {
  session: () => undefined,
  retained: () => undefined,
  retainedTopics: () => [],
  moved: () => undefined,
}
