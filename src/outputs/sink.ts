import type { Message } from '../mqtt/message.ts'

// An output reads a stream in order, and gives the messages in batches to a sink. The sink knows one kind of destination. Retries,
// offsets, dead letters and statistics belong to the output.
//
//   stream ─▶ `when` ─▶ Batch.add ─▶ Batch.send ─▶ destination
//   offset ◀───────────── SendResult ◀───────────────┘

/** A stored message. It and its payload are valid during the call that gets it. */
export interface OutputRecord {
  /** `retain` is as it was published. */
  readonly message: Message
  readonly offset: number
  /** Arrival time, in Unix milliseconds. */
  readonly atMs: number
  /** Client id and user name of the publisher; empty if there is none. */
  readonly client: string
  readonly user: string
  /** The same in each attempt, and never that of another message. Has only letters, digits, `-` and `_`. */
  id(): string
}

/** A place in a stream: all messages before `offset` are done. */
export interface Position {
  /** The identity of the stream. */
  readonly stream: string
  /** Changes with each rewind, which makes the position in the destination invalid. */
  readonly generation: number
  readonly offset: number
  /** Arrival time of the last message. A store that was restored from a backup has other messages at the same offsets. */
  readonly atMs: number
}

export interface FailureReason {
  readonly why: string
  /** Required if `why` may quote a payload, as any text of the destination may: the reason without that, for the scope `read`. */
  readonly summary?: string | undefined
}

/** The same messages are sent again after a back-off, or after `afterMs`. The sink is closed and opened before that if `isBroken`. */
export interface Retry extends FailureReason {
  readonly type: 'retry'
  readonly afterMs?: number | undefined
  readonly isBroken?: boolean | undefined
}

/** Only an operator can remove the cause, such as a wrong password or a missing column. Nothing is lost. */
export interface Blocked extends FailureReason {
  readonly type: 'blocked'
}

export type OpenResult =
  /** `position`: the one that the destination has stored with the last batch. */
  { readonly type: 'open'; readonly position?: Position | undefined } | Retry | Blocked

export type SendResult =
  /** The destination has the messages, except those in `rejected`, which become dead letters. */
  | { readonly type: 'confirmed'; readonly rejected?: readonly { readonly offset: number; readonly why: string }[] }
  /** The content of at least one message is refused for good. The output splits the batch to find it. */
  | { readonly type: 'rejected'; readonly why: string }
  | Retry
  | Blocked

/** This message can never be sent. It becomes a dead letter. */
export class RecordError extends Error {
  override readonly name = 'RecordError'
}

/** There is nothing to send for this message. It is counted as skipped. */
export class NothingToSend extends RecordError {}

export interface Batch {
  /** It takes no more messages. */
  readonly isFull: boolean
  /** @throws RecordError, and is unchanged then */
  add(record: OutputRecord): void
  /**
   * Call it once, with at least one message. `done` is called once and in a later turn, unless the sink is closed before.
   * @param end the position after this batch
   */
  send(end: Position, done: (result: SendResult) => void): void
  /** The rows or requests as text, without secrets. */
  preview(): string[]
}

export interface Sink {
  /** Most batches that are sent and not answered. They are answered in order; after a failure, the later ones are sent again too. */
  readonly window: number
  /** What does not work although messages are sent, such as a refused subscription. */
  readonly warning?: string | undefined
  /**
   * Connects, if this kind has connections. `done` is called once, unless the sink is closed before.
   * @param lost called if the connection ends later; the output then closes the sink and opens it again
   * @param stream as in `Position`
   */
  open(done: (result: OpenResult) => void, lost: (why: string) => void, stream: string): void
  /** Also works without `open`, for `Batch.preview`. */
  batch(): Batch
  /** Ends all connections and callbacks. `open` may follow. */
  close(): void
  /** The output has ended on this node, or has got another sink. Called after `close`. */
  dispose?(): void
}
