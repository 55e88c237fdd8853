import type { StreamStart } from '../destinations/consumer.ts'
import type { Message } from '../base/message/message.ts'
import type { OutputDefinition } from './definition.ts'
import type { MissingField } from '../payloads/expressions/fields.ts'
import type { NewField } from './new-fields.ts'
import type { Degradation } from './reader/outcomes.ts'
import type { OutputRecord } from '../payloads/expressions/record.ts'
import type { Sink } from './sink.ts'
import type { OutputState } from './states.ts'

// What the admin API, metrics and alarms use of outputs and bridges.

/** `degraded`: it skips or rejects most messages. `removed`: it is no longer in the configuration, and its buffer still has messages. */
export const outputStates = ['running', 'degraded', 'connecting', 'retrying', 'blocked', 'paused', 'removed'] as const

type PartitionStats = Pick<OutputStats, 'state' | 'offset' | 'lagMessages'> & { readonly partition: number }

export interface OutputStats {
  readonly name: string
  /** The kind of target, such as `postgres` or `bridge`. Empty for a removed output, like `to`. */
  readonly kind: string
  /** The target, without secrets. */
  readonly to: string
  readonly isStored?: boolean | undefined
  /** With the prefix of the tenant. Empty with `stream`. */
  readonly filters: readonly string[]
  /** The name of the stream that it reads instead of a buffer of its own. */
  readonly stream: string | undefined
  readonly state: (typeof outputStates)[number]
  /** Why the last attempt has failed, until one succeeds; otherwise why it is degraded. It contains no text of a payload. */
  readonly problem: string | undefined
  /** `problem` with the words of the target, which may quote a payload. */
  readonly fullProblem?: string | undefined
  /** It is `blocked` by the state of the cluster or the replica, not by its target. */
  readonly isHeldBack?: boolean | undefined
  /** A fault that does not stop the sending, such as a subscription of a bridge that was refused. */
  readonly warning?: string | undefined
  /** Most of the last messages have not arrived. Also set while an attempt fails. */
  readonly degradation?: Degradation | undefined
  /** Since the output has started on this node, or was changed or rewound. */
  readonly missingFields?: readonly MissingField[] | undefined
  /** Time since the first of the attempts that have failed in a row; 0 without one. */
  readonly failingMs: number
  /** The offset of the oldest message that is not confirmed. */
  readonly offset: number
  /** Only if its stream has several. `offset` is then their sum. */
  readonly partitions?: PartitionStats[] | undefined
  /** The number, size and age of the messages that are not confirmed. */
  readonly lagMessages: number
  readonly lagBytes: number
  /** Age of the oldest message that is not confirmed; 0 without one. */
  readonly lagMs: number
  /** The limit of `lagBytes`. Undefined: it has no buffer of its own. */
  readonly maxBytes: number | undefined
  /** The buffer refuses messages. */
  readonly isFull: boolean

  // Messages or attempts since the output has started on this node.
  readonly sent: number
  /** Messages that did not meet `when`. */
  readonly skipped: number
  /** The skipped messages for which `when` has failed, for example because the payload is not JSON. */
  readonly undecided: number
  readonly retries: number
  readonly deadLetters: number
  readonly expired: number

  /** Removed before they were sent, by `overflow: drop-oldest` or the retention of the stream. It is stored, unlike the others. */
  readonly dropped: number
}

/** The stored messages between the position of an output and another one. */
export interface RewindCounts {
  readonly repeatedMessages: number
  readonly skippedUnsent: number
}

/** An output whose stream is on this node. Changes are durable when the store has synced. */
export interface HostedOutput {
  /** The offset that the next new message gets. */
  readonly end: number
  /** The messages that its buffer or stream has received. Skipped offsets do not count. */
  readonly received: number
  stats(): OutputStats
  /** The fields that have arrived since it has started on this node, and that it does not store. */
  newFields(): NewField[]
  pause(): void
  /** Also ends the wait before the next attempt. */
  resume(): void
  /** What `rewind` would do now. */
  countRewind(to: StreamStart): RewindCounts
  /** Continues at another position, before or after the current one. @returns the number of unsent messages that it skips */
  rewind(to: StreamStart): number
  /** Calls `each` for stored messages, until it returns false. @param from undefined: the oldest one that is not confirmed */
  read(from: StreamStart | undefined, each: (record: OutputRecord) => boolean): void
  /** Adds a message to its own buffer. False: the buffer is full. */
  add(message: Message): boolean
  /** Deletes the buffer. Only in the state `removed`. */
  delete(): void
}

/** An output of the configuration, on whichever node it runs. */
export type ConfiguredOutput = Pick<
  OutputDefinition,
  'name' | 'tenant' | 'filters' | 'stream' | 'when' | 'hasEach' | 'batch'
>

export interface OutputControl {
  readonly configured: ReadonlyMap<string, ConfiguredOutput>
  readonly hosted: ReadonlyMap<string, HostedOutput>
  /** The address of the stream that a configured or removed output reads, for `Destinations.directory`. */
  addressOf(name: string): string
  /** Also of an output that is removed, or runs on another node. */
  stateOf(name: string): Pick<OutputState, 'get'>
  /** A new sink of a configured output, which is never opened: for `Batch.preview`. */
  previewSink(name: string): Promise<Sink>
}
