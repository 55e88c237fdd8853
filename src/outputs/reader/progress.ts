import type { Draft } from './draft.ts'
import type { Rejection } from '../sink.ts'
import type { OutputProgress } from '../source/source.ts'
import type { ReaderParts } from './reader.ts'

/** Dead letters that are written in one step, which must be short. */
export const lettersPerStep = 256

export const noCounts = () => ({ sent: 0, skipped: 0, undecided: 0, expired: 0, deadLetters: 0 })

type ProgressParts = Pick<ReaderParts, 'source' | 'guard' | 'outcomes' | 'wake'>

/** Stores and counts what has become of the messages of an output: its progress and its dead letters. */
export class ProgressWriter {
  readonly counts = noCounts()
  readonly #parts: ProgressParts
  #syncs = 0
  /** Bad messages whose dead letters are not written yet. */
  #queued: Rejection[] = []

  constructor(parts: ProgressParts) {
    this.#parts = parts
  }

  /** A change waits for the disk, so nothing may be sent. */
  get isSyncing(): boolean {
    return this.#syncs > 0
  }

  get hasQueuedLetters(): boolean {
    return this.#queued.length > 0
  }

  /** Wakes the reader when all changes so far are durable. */
  sync(): void {
    this.#syncs++
    this.#parts.source.whenDurable(() => {
      this.#syncs--
      this.#parts.wake()
    })
  }

  /** Moves the progress behind a batch. @param rejections the messages of the batch that the target has not accepted */
  complete(draft: Draft, rejections: readonly Rejection[]): void {
    const { source } = this.#parts
    const before = source.progress
    const { offset, atMs } = draft.end.offset > before.offset ? draft.end : before
    const rejected = before.rejected.length === 0 ? before.rejected : before.rejected.filter((at) => at >= offset)
    const accepted = draft.count - rejections.length
    const progress = { ...before, offset, atMs, rejected, sent: accepted > 0 ? draft.batchEnd : before.sent }
    if (rejections.length === 0) source.save(progress)
    else this.writeLetters(rejections, progress)
    this.#countSent(accepted, rejections)
    this.#countUnsent(draft)
  }

  /** Counts a batch of deferred messages, which the progress has passed already. @param rejections by the target */
  retried(draft: Draft, rejections: readonly Rejection[]): void {
    const letters = [...draft.rejections, ...rejections]
    if (letters.length > 0) this.writeLetters(letters)
    this.#countSent(draft.count - rejections.length, rejections)
    this.#countUnsent(draft)
  }

  /** The target has accepted a message ahead of a failing one, so it must not be sent again. */
  sentAhead(offset: number, source = this.#parts.source): void {
    const { progress } = source
    source.save({ ...progress, rejected: [...progress.rejected, offset] })
    this.#countSent(1, [])
  }

  /** Stores dead letters atomically with the progress. */
  writeLetters(rejections: readonly Rejection[], progress: OutputProgress = this.#parts.source.progress): void {
    const { source, guard } = this.#parts
    const ahead = rejections.map(({ offset }) => offset).filter((offset) => offset >= progress.offset)
    source.reject(rejections, { ...progress, rejected: [...progress.rejected, ...ahead] })
    guard.count(0, rejections.length)
    this.counts.deadLetters += rejections.length
    // A target that has stored a later position never gets these messages again.
    this.sync()
  }

  /** Writes the first dead letters for messages that the target has refused. `writeQueuedLetters` continues. */
  queueLetters(rejections: readonly Rejection[]): void {
    this.#queued = [...rejections]
    this.writeQueuedLetters()
  }

  writeQueuedLetters(): void {
    const rejections = this.#queued.splice(0, lettersPerStep)
    this.writeLetters(rejections)
    this.#parts.outcomes.answered(0, rejections)
    this.#parts.wake()
  }

  dropQueuedLetters(): void {
    this.#queued = []
  }

  #countUnsent({ skipped, expired, undecided }: Draft): void {
    this.counts.skipped += skipped
    this.counts.expired += expired
    this.counts.undecided += undecided
  }

  #countSent(accepted: number, rejections: readonly Rejection[]): void {
    this.#parts.guard.count(accepted, 0)
    this.#parts.outcomes.answered(accepted, rejections)
    this.counts.sent += accepted
  }
}
