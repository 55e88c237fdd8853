import type { Clock, Disk, DiskError } from '../../base/host.ts'
import { DurationHistogram } from '../duration-histogram.ts'
import { isDiskFull, lacksDescriptors } from '../faults.ts'
import type { WalBatch } from './append-buffer.ts'
import { padded, removePadding } from './padding.ts'
import type { Lsn } from '../port.ts'
import { logFolder, type Segment, type Segments } from './segments.ts'

/** Supplies the batches, and is told about the results. */
export interface GroupCommitSource {
  /** The next batch; undefined: there is nothing to write. */
  take(): WalBatch | undefined
  /** `durable`, `written` or `full` may have changed. */
  progress(): void
  /** Nothing will become durable any more. Called once. */
  failed(error: DiskError): void
  /** There is nothing left to write or sync. */
  idle(): void
}

interface GroupCommitOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly segments: Segments
  readonly source: GroupCommitSource
  /** End of the part of the log that is on disk. */
  readonly written: Lsn
  /** Only batches that end below this position in their file may get padding. */
  readonly padsBelow: number
}

const retryMs = 1000
/** More than this is synced even if no record requires it, because a start copies what may not be synced. */
const maxUnsyncedBytes = 16 * 1024 * 1024

/**
 * Writes one batch after the other, and syncs it if one of its records requires that, or `requestSync` has asked for it.
 * Records that are appended in the meantime form the next batch.
 *
 *   take ─▶ write ─▶ sync ─▶ take …
 *             │       └─ fault: no further writes
 *             └─ disk full: repeat the write after a second
 *
 * A new segment:  sync the previous one, and remove its padding
 *                   ─▶ write the first batch to `log/new` ─▶ sync ─▶ rename ─▶ sync the folder
 *
 * So a segment exists under its name only if its beginning and all segments before it are synced. A start relies on
 * that.
 */
export class GroupCommit {
  written: Lsn
  durable: Lsn
  /** The last write failed with this because the disk is full, or no file descriptors are left. */
  fullFault: DiskError | undefined
  /** Nothing will become durable any more because of this. */
  fault: DiskError | undefined
  /** Time from the oldest record of each synced batch to the end of the sync. */
  readonly latency = new DurationHistogram()
  readonly #options: GroupCommitOptions
  /** The segment of the last write. Its file stays open. */
  #tail: Segment | undefined
  /** It is being written, or waits for space. */
  #batch: WalBatch | undefined
  busy = false
  /** When the running commit began; Infinity: none is running. */
  #beganMs = Infinity
  /** The records of the running commit are not older than this. */
  #oldestMs = 0
  /** The log is to be synced up to here, even if no record requires it. */
  #requestedEnd: Lsn = 0
  /** The log's folder may be new: its name must be synced, too. */
  #folderDirty = true
  #stopRetry: (() => void) | undefined

  constructor(options: GroupCommitOptions) {
    this.#options = options
    this.written = this.durable = options.written
  }

  get full(): boolean {
    return this.fullFault !== undefined
  }

  /** End of the batches that it has taken from the source. */
  get taken(): Lsn {
    return this.#batch?.to ?? this.written
  }

  get #syncRequested(): boolean {
    return this.durable < this.#requestedEnd
  }

  /** The running or the next commit syncs the record at `lsn`. Infinity: each commit syncs from now on. */
  requestSync(lsn: Lsn): void {
    this.#requestedEnd = Math.max(this.#requestedEnd, lsn + 1)
  }

  /** Starts a commit, unless one is running. */
  run(): void {
    if (this.busy || this.fault) return
    this.busy = true
    const nowMs = this.#options.clock.now()
    // Records of this batch may have waited since the beginning of the previous commit.
    this.#oldestMs = Math.min(this.#beganMs, nowMs)
    this.#beganMs = nowMs
    this.#batch = this.#options.source.take()
    if (this.#batch) this.#write(this.#batch)
    else if (this.#syncRequested && this.durable < this.written) this.#sync(this.#finish)
    else {
      this.busy = false
      this.#beganMs = Infinity
      this.#options.source.idle()
    }
  }

  /** Stops waiting for space on the disk. */
  stopRetrying(): void {
    this.#stopRetry?.()
    this.#stopRetry = undefined
  }

  #write(batch: WalBatch): void {
    const { segment } = batch
    if (segment === this.#tail) return this.#writeTo(segment, batch)
    if (this.#tail && this.durable < this.written) return this.#sync(this.#openNext)
    this.#openNext()
  }

  readonly #openNext = (): void => {
    const batch = this.#batch!
    const { segment } = batch
    try {
      if (this.#tail) removePadding(this.#tail)
      this.#options.segments.create(segment)
    } catch (error) {
      return this.#onFault(error as DiskError)
    }
    segment.users++
    if (this.#tail) this.#options.segments.release(this.#tail)
    this.#tail = segment
    this.#writeTo(segment, batch)
  }

  #writeTo(segment: Segment, { pieces, from, to }: WalBatch): void {
    const file = segment.file!
    const start = from - segment.first
    const end = to - segment.first
    file.write(end < this.#options.padsBelow ? padded(file, pieces, start, end) : pieces, start, this.#onWritten)
  }

  readonly #onWritten = (error: DiskError | undefined): void => {
    if (error) return this.#onFault(error)
    const { to, sync } = this.#batch!
    if (this.#tail!.isDraft) return this.#tail!.file!.sync(this.#onFirstSync)
    this.#batchWritten(to)
    if (!sync && !this.#syncRequested && to - this.durable < maxUnsyncedBytes) return this.#finish()
    this.#options.source.progress()
    this.#sync(this.#batchSynced)
  }

  /** The first batch of a new segment is synced. */
  readonly #onFirstSync = (error: DiskError | undefined): void => {
    if (error) return this.fail(error)
    try {
      this.#options.segments.publish(this.#tail!)
    } catch (error) {
      return this.#onFault(error as DiskError)
    }
    this.#batchWritten(this.#batch!.to)
    this.#options.source.progress()
    this.#options.disk.syncFolder(logFolder, this.#onFolderSynced)
  }

  readonly #onFolderSynced = (error: DiskError | undefined): void => {
    if (error) return this.fail(error)
    if (this.#folderDirty) {
      this.#folderDirty = false
      return this.#options.disk.syncFolder('', this.#onFolderSynced)
    }
    this.#options.segments.truncateReplaced()
    this.durable = this.written
    this.#batchSynced()
  }

  #batchWritten(to: Lsn): void {
    this.fullFault = undefined
    this.#batch = undefined
    this.written = to
  }

  /** On a full disk or without file descriptors, the same batch is written again to the same position. */
  #onFault(error: DiskError): void {
    if (!isDiskFull(error) && !lacksDescriptors(error)) return this.fail(error)
    this.#stopRetry = this.#options.clock.every(retryMs, () => {
      this.stopRetrying()
      this.#write(this.#batch!)
    })
    const already = this.full
    this.fullFault = error
    if (!already) this.#options.source.progress()
  }

  #sync(then: () => void): void {
    const { written } = this
    this.#tail!.file!.sync((error) => {
      // The kernel may have dropped the data, and would report success for a second sync.
      if (error) return this.fail(error)
      this.durable = written
      then()
    })
  }

  readonly #batchSynced = (): void => {
    this.latency.add(this.#options.clock.now() - this.#oldestMs)
    this.#finish()
  }

  readonly #finish = (): void => {
    this.busy = false
    this.run()
    this.#options.source.progress()
  }

  fail(error: DiskError): void {
    if (this.fault) return
    this.stopRetrying()
    this.fault = error
    this.#options.source.failed(error)
  }
}
