import type { StreamStart } from '../../destinations/consumer.ts'
import type { OffsetRange, OutputRow } from '../../destinations/tables.ts'
import type { OutputRecord } from '../../payloads/expressions/record.ts'
import type { Position, Rejection } from '../sink.ts'
import type { DeferredOffsets } from './deferred-offsets.ts'
import type { SourceLosses } from './losses.ts'

/** What is stored of the progress of an output. */
export interface OutputProgress extends Position, Pick<OutputRow, 'periods' | 'rewind' | 'restore' | 'isSending'> {
  /** The end of the last batch that the target has confirmed. Messages from there to `offset` were not for it. */
  readonly sent: number
  /** Messages from `offset` on that are done already: dead letters, and those that were sent ahead of a failing one. */
  readonly rejected: readonly number[]
}

export type { Rejection }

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
  readonly losses?: SourceLosses | undefined
  readonly deferred?: DeferredOffsets | undefined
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
