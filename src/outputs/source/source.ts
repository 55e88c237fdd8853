import type { StreamStart } from '../../destinations/consumer.ts'
import type { OffsetRange, OutputRow } from '../../destinations/tables.ts'
import type { OutputRecord } from '../../payloads/expressions/record.ts'
import type { FoundPosition, Position, Rejection } from '../sink.ts'

/** What is stored of the progress of an output. */
export interface OutputProgress extends Position, Pick<OutputRow, 'periods' | 'rewind' | 'restore' | 'isSending'> {
  /** The end of the last batch that the target has confirmed. Messages from there to `offset` were not for it. */
  readonly sent: number
  /** Messages from `offset` on that are done already: dead letters, and those that were sent ahead of a failing one. */
  readonly rejected: readonly number[]
}

export type { Rejection }

/** What a target has lost of the messages of an output. */
export interface OutputLosses {
  /** The identities of the sources from which the output has read before. */
  readonly previousStreams: readonly string[]
  /** Compares the positions of those sources. True: one of them continues first, with what the target has lost. */
  checkPrevious(found: FoundPosition): boolean
  /** So many of the lost messages are no longer stored. */
  countGap(messages: number): void
}

/** The messages that the progress has passed, and that are still to be sent. See `Deferrals`. */
export interface DeferredStore {
  /** False: no message may be deferred now. */
  readonly isAvailable: boolean
  /** The oldest must become dead letters, because the source would soon remove them, or cannot keep them. */
  readonly mustShrink: boolean
  /** In order. */
  all(): number[]
  /** @param also its changes are stored atomically with this one */
  add(offsets: readonly number[], also: () => void): void
  remove(offsets: readonly number[], also?: () => void): void
  /** Removes and counts those that a limit has removed from the source. */
  lost(offsets: readonly number[]): void
}

/** The offsets [from, end) of one run. */
export interface SourceRun {
  readonly id: string
  readonly from: number
  readonly end: number
}

/** The stream of an output, as its reader uses it. */
export interface OutputSource {
  readonly progress: OutputProgress
  /** Messages before this offset are durable. */
  readonly end: number
  /** With the messages that wait for a sync, as all do after a start. */
  readonly storedEnd: number
  /** Offsets that a restore has skipped. */
  readonly gaps?: readonly OffsetRange[]
  readonly losses?: OutputLosses | undefined
  readonly deferred?: DeferredStore | undefined
  /** The runs with offsets in [from, to), cut to that range. In all copies of a store, a run and an offset name the same message. */
  runsBetween?(from: number, to: number): SourceRun[]
  /** At least the offsets in [from, to) that have become dead letters or were dropped. */
  passedBetween?(from: number, to: number): OffsetRange[]
  /** The source on this node with which the output continues after `end`, and its first offset then. */
  following(): { readonly source: OutputSource; readonly from: number } | undefined
  /** False: another node may have taken over, so nothing may be sent. The reader is woken when that changes. */
  mayRun(): boolean
  /**
   * The first durable message from an offset on.
   * @param blocks waits for the disk; otherwise undefined may mean that it is being read, and the reader is woken then
   */
  read(offset: number, blocks: boolean): OutputRecord | undefined
  /** Stores progress. The offset may also decrease. */
  save(progress: OutputProgress): void
  /** Stores dead letters and the progress atomically. */
  reject(rejections: readonly Rejection[], progress: OutputProgress): void
  /** Whether these dead letters would replace older ones. */
  displacesLetters(rejections: readonly Rejection[]): boolean
  /** Calls `then` when all changes so far are durable. */
  whenDurable(then: () => void): void
  offsetOf(start: StreamStart): number
}
