import type { OffsetRange } from '../destinations/tables.ts'
import type { OutputRecord } from '../payloads/expressions/record.ts'
import type { NewField } from './new-fields.ts'
import type { Steps, WaitingSteps } from '../base/util/steps.ts'

// An output reads a stream in order, and gives the messages in batches to a sink. The sink knows one kind of target. Retries,
// offsets, dead letters and statistics belong to the output.
//
//   stream ─▶ `when` ─▶ Batch.add ─▶ Batch.send ─▶ target
//   offset ◀───────────── SendResult ◀───────────────┘

/** A place in a stream: all messages before `offset` are done. */
export interface Position {
  /** The identity of the stream. */
  readonly stream: string
  /** Changes with each rewind, which makes the position in the target invalid. */
  readonly generation: number
  readonly offset: number
  /** Arrival time of the last message. A store that was restored from a backup has other messages at the same offsets. */
  readonly atMs: number
}

/** Which messages a target that stores the position has got, in terms that still hold after a restore of the store. */
export interface Coverage {
  /** It has got the messages of a run before `end`, except those in `passed`. See `OutputSource.runsBetween`. */
  readonly runs: readonly { readonly id: string; readonly end: number }[]
  /** Dead letters, and what a limit has removed. */
  readonly passed: readonly OffsetRange[]
  /** The originals of the replayed dead letters that it has got. */
  readonly replayed: readonly (readonly [offset: number, atMs: number])[]
}

/** Selects the `Coverage` that was written in this generation or later, about the messages from this offset on. */
export type CoverageQuery = Pick<Position, 'generation' | 'offset'>

/** The position after a batch, with the coverage that the batch adds, for a sink with `fence`. */
export interface BatchEnd extends Position {
  readonly coverage?: Omit<Coverage, 'replayed'> | undefined
}

export interface FailureReason {
  readonly why: string
  /**
   * The reason without any part of a payload, which tokens with the scope `read` get. A sink must set it if `why` includes a
   * text of the target, because that text can quote a payload.
   */
  readonly summary?: string | undefined
}

interface Failed extends FailureReason {
  /**
   * Present if a message can be the cause as well as the target. The output then finds out which it is, and may send later messages
   * first, unless the batch has `test`. `refused`: the answer is an error. `unanswered`: there is none. `late`: there is none in time.
   */
  readonly symptom?: 'refused' | 'unanswered' | 'late' | undefined
  /** The target says that it is unavailable, so the message is deferred if the target accepts others. */
  readonly isUnavailable?: boolean | undefined
  /** The error names a fault of the content, and no other message was at hand to check that. */
  readonly isLikelyBad?: boolean | undefined
  /** The cause is not in the target, so a new connection cannot help. */
  readonly isLocal?: boolean | undefined
  /** Limits the back-off, if an attempt costs the target little. */
  readonly maxDelayMs?: number | undefined
}

/** A message that can never be sent. */
export interface Rejection extends FailureReason {
  readonly offset: number
}

/** The same messages are sent again after a back-off, or after `afterMs`. The sink is closed and opened before that if `isBroken`. */
export interface Retry extends Failed {
  readonly type: 'retry'
  readonly afterMs?: number | undefined
  readonly isBroken?: boolean | undefined
  /** The target has just accepted other messages, so the back-off begins anew. */
  readonly isWorking?: boolean | undefined
}

/** Only an operator can remove the cause, such as a wrong password or a missing column. Nothing is lost. */
export interface Blocked extends Failed {
  readonly type: 'blocked'
}

/** What a target that stores the position has told. */
export interface FoundPosition {
  /** Names where the target stores the position. */
  readonly place?: string | undefined
  /** The position that the target has stored with the last batch. */
  readonly position?: Position | undefined
  /** The positions of the previous sources of the output. */
  readonly previousPositions?: readonly Position[] | undefined
  readonly coverage?: Coverage | undefined
  /** This is the `unsettledPlace`, not the configured one. The connection is only for `fence`. */
  readonly isUnsettled?: boolean | undefined
}

/** What a sink that stores the position is asked when it connects. */
export interface PositionQuery {
  /** The `place` that may have a batch which it has not confirmed. */
  readonly unsettledPlace?: string | undefined
  readonly previousStreams?: readonly string[] | undefined
  /** Only after a restore. */
  readonly coverage?: CoverageQuery | undefined
}

export type OpenResult = ({ readonly type: 'open' } & FoundPosition) | Retry | Blocked

export type SendResult =
  /**
   * The target has the messages, except those in `rejected`, which become dead letters.
   * `isRemembered`: it has confirmed them all in earlier attempts, so this does not show that it works now.
   */
  | { readonly type: 'confirmed'; readonly rejected?: readonly Rejection[]; readonly isRemembered?: boolean }
  /** The content of at least one message is refused for good. Unless they are `named`, the output splits the batch to find them. */
  | ({ readonly type: 'rejected'; readonly named?: readonly Rejection[] } & FailureReason)
  | Retry
  | Blocked

export interface Batch {
  /** The batch takes no more messages. */
  readonly isFull: boolean
  /**
   * @returns the rest of the work for this message, in short steps; nothing is added before they are done
   * @throws RecordError, also in those steps, and is unchanged then
   */
  add(record: OutputRecord): WaitingSteps<void> | void
  /** In place of `add`, for a message that has expired in the buffer. */
  expired?(record: OutputRecord): void
  /**
   * Call it once, with at least one message. `done` is called once and in a later turn, unless the sink is closed before.
   * @param end the position after this batch
   */
  send(end: BatchEnd, done: (result: SendResult) => void): void
  /** In place of `send`: answers `confirmed` if the target would take one of the messages, but stores none. */
  test?(done: (result: SendResult) => void): void
  /** The rows or requests as text, without secrets. */
  preview(): string[]
  /** The same, if it can take long. */
  previewInSteps?(): Steps<string[]>
}

export interface Sink {
  /** Most batches that are sent and not answered. They are answered in order; after a failure, the later ones are sent again too. */
  readonly window: number
  /** No message may be sent before an earlier one that fails, so none is found bad by that. */
  readonly strictOrder?: boolean | undefined
  /** It can get messages after later ones of other topics. See `Deferrals`. */
  readonly defersTopics?: boolean | undefined
  /** What does not work although messages are sent, such as a refused subscription. */
  readonly warning?: string | undefined
  /**
   * Connects, if this kind has connections. `done` is called once, unless the sink is closed before.
   * @param lost called if the connection ends later; the output then closes the sink and opens it again
   * @param stream as in `Position`
   */
  open(done: (result: OpenResult) => void, lost: (why: string) => void, stream: string, query?: PositionQuery): void
  /**
   * Stores a position without messages, if the stored one is unchanged since `open`. After that, no earlier batch can arrive any more.
   * A sink that has this runs no batch that was sent behind a failed one, and can be opened after `dispose`.
   */
  fence?(position: Position, done: (result: SendResult) => void): void
  /** Also works without `open`, for `Batch.preview`. */
  batch(): Batch
  /** The fields that have arrived, and that it does not store. */
  newFields?(): NewField[]
  /** It replaces this sink, because the settings have changed. Called before `open`. */
  continueAfter?(previous: Sink): void
  /** `close` follows soon. A batch of several requests starts no more of them, and may stay unanswered. */
  settle?(): void
  /** Ends all connections. The output ignores later callbacks. `open` may follow. */
  close(): void
  /**
   * Drops what the sink has learned about its target and could learn again, because several attempts in a row have failed. It keeps
   * which messages the target has confirmed, and how long the target wants to be left alone. Called between `close` and `open`, so a
   * sink that keeps everything in its connection needs none.
   */
  forgetTarget?(): void
  /** The output has ended on this node, or has got another sink. Called after `close`. */
  dispose?(): void
}
