import { isTombstone } from '../formats/kafka-record.ts'
import type { Message } from '../../base/message/message.ts'
import { deletesRetained } from '../../base/message/origin.ts'
import type { DecodedPayload } from './decoded-payload.ts'
import type { Value } from './expression.ts'
import type { FieldObserver } from './fields.ts'
import type { JobWorker } from '../../base/util/steps.ts'

/** A stored message. It and its payload are valid during the call that gets it. */
export interface OutputRecord {
  /** `retain` is as it was published, and `origin` says who has published it. */
  readonly message: Message
  readonly offset: number
  /** Each has its own offsets. Default: 0. */
  readonly partition?: number
  /** Arrival time, in Unix milliseconds. */
  readonly atMs: number
  /** For a replayed dead letter: the offset that its message had first. */
  readonly firstOffset?: number | undefined
  /** When it has entered the buffer. For a replayed dead letter, that is later than `atMs`. */
  readonly storedMs?: number | undefined
  /** The output has got it from an earlier source. */
  readonly isDone?: boolean | undefined
  /** Undefined: its topic has no entry in `formats`. */
  readonly decoded?: DecodedPayload | undefined
  /** The element of `each` that is being converted. */
  readonly element?: { key: bigint | string; item: Value; index: number; shared: Map<unknown, unknown> } | undefined
  /** Learns which fields the expressions read. */
  fields?: FieldObserver | undefined
  /** Gets what a conversion finds out besides its result, also if it fails. Undefined: nobody is interested. */
  note?: ((note: never) => void) | undefined
  /** Runs the jobs for a large payload. Undefined: this thread does. */
  readonly worker?: JobWorker | undefined
  /** The same in each attempt, and never that of another message. Has only letters, digits, `-` and `_`. */
  id(): string
}

/** This message can never be sent. It becomes a dead letter. */
export class RecordError extends Error {
  override readonly name = 'RecordError'
  /** The reason without any part of the payload, for alarms. Undefined: there is no such wording. */
  readonly summary: string | undefined

  constructor(message: string, summary?: string) {
    super(message)
    this.summary = summary
  }
}

/** There is nothing to send for this message. It is counted as skipped. */
export class NothingToSend extends RecordError {}

/** An expression reads a field of a payload that has none, such as the text `online`. */
export class NoFields extends RecordError {}

/** The result of `run`; undefined if it throws a `RecordError`. */
export function unlessFailing<T>(run: () => T): T | undefined {
  try {
    return run()
  } catch (error) {
    if (error instanceof RecordError) return undefined
    throw error
  }
}

/** Whether the message deletes a retained message, or a key of a compacted stream. */
export function isDeletion(message: Message): boolean {
  return message.payloadLength === 0 && (deletesRetained(message) || isTombstone(message))
}
