import type { Log } from '../host.ts'
import type { Expression } from './expression.ts'
import { type Batch, NothingToSend, type OutputRecord, type Position, RecordError } from './sink.ts'
import type { Rejection } from './source.ts'

/** Dead letters are written in one step, which must be short. */
const maxRejections = 256

/** Whether a message meets the condition of an output. A field that it lacks makes the condition false. */
export function verdictOf(when: Expression | undefined, record: OutputRecord): 'met' | 'unmet' | 'failed' {
  if (when === undefined) return 'met'
  try {
    const value = when.evaluate(record) ?? false
    return value === true ? 'met' : value === false ? 'unmet' : 'failed'
  } catch {
    return 'failed'
  }
}

/** A batch, with the messages in its range of offsets that are not in it. */
export class Draft {
  /** Messages in the batch. */
  count = 0
  /** The offset of the first of them. */
  first = 0
  /** They do not meet `when`, or give nothing to send. */
  skipped = 0
  /** Those of them for which `when` has failed. */
  undecided = 0
  expired = 0
  readonly rejections: Rejection[] = []
  /** After the last message that was read. */
  readonly end: { -readonly [Name in keyof Position]: Position[Name] }
  /** `end.offset` when the batch was sent. */
  batchEnd = 0
  readonly batch: Batch
  readonly #when: Expression | undefined
  readonly #log: Log

  constructor(batch: Batch, start: Position, when: Expression | undefined, log: Log) {
    const { stream, generation, offset, atMs } = start
    this.batch = batch
    this.end = { stream, generation, offset, atMs }
    this.#when = when
    this.#log = log
  }

  /** @param size most messages in the batch */
  isFull(size: number): boolean {
    // Progress is also stored while a long backlog has only skipped messages.
    return this.count >= size || this.batch.isFull || this.rejections.length >= maxRejections || this.skipped >= 65_536
  }

  /** Extends a batch that is sent by the following range, which has no message to send. */
  append({ end, skipped, undecided, expired }: Draft): void {
    Object.assign(this.end, end)
    this.skipped += skipped
    this.undecided += undecided
    this.expired += expired
  }

  /** @param isLetter it has become a dead letter in an earlier attempt */
  add(record: OutputRecord, isLetter: boolean, nowMs: number): void {
    const { offset } = record
    this.end.offset = offset + 1
    this.end.atMs = record.atMs
    if (isLetter) return
    if (record.message.expiresAtMs <= nowMs) return void this.expired++
    const verdict = verdictOf(this.#when, record)
    if (verdict !== 'met') {
      this.skipped++
      if (verdict === 'failed') this.undecided++
      return
    }
    try {
      this.batch.add(record)
      if (this.count++ === 0) this.first = offset
    } catch (err) {
      if (err instanceof NothingToSend) return void this.skipped++
      // Otherwise one message would stop the broker at each start.
      if (!(err instanceof RecordError) && this.rejections.length === 0)
        this.#log.error({ err, offset }, 'a message could not be converted')
      this.rejections.push({ offset, why: (err as Error).message })
    }
  }
}
