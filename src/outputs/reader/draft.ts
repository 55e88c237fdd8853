import type { Log } from '../../base/host.ts'
import { type Expression, whyNoValue } from '../../payloads/expressions/expression.ts'
import type { RecentOutcomes } from './outcomes.ts'
import { NoFields, NothingToSend, type OutputRecord, RecordError } from '../../payloads/expressions/record.ts'
import type { Batch, FailureReason, Position, Rejection } from '../sink.ts'
import { isLarge, resultOf } from '../../payloads/expressions/jobs.ts'
import { workerFunction } from '../../payloads/formats/portable.ts'
import type { WaitingSteps } from '../../base/util/steps.ts'

/** Dead letters are written in one step, which must be short. */
const maxRejections = 256

interface ConditionFailure extends FailureReason {
  /** The payload has nothing that the condition could be about. Any other message may meet it, and becomes a dead letter. */
  readonly isSkipped: boolean
}

export type Judgement = 'met' | 'unmet' | ConditionFailure

/** Whether a message meets the condition of an output. A field that it lacks makes the condition false. */
export function judge(when: Expression | undefined, record: OutputRecord): Judgement {
  if (when === undefined) return 'met'
  try {
    const value = when.evaluate(record) ?? false
    return value === true
      ? 'met'
      : value === false
        ? 'unmet'
        : { why: `${when.source}: the value is not true or false`, isSkipped: false }
  } catch (error) {
    const isEmpty = record.message.payloadLength === 0 && record.decoded === undefined
    return { ...reasonOf(error), isSkipped: isEmpty || error instanceof NoFields }
  }
}

const judgeJob = workerFunction('judge', (record: OutputRecord, when: Expression) => judge(when, record))

/** As `judge`, for a payload that may be large. */
export function* judgeInSteps(when: Expression, record: OutputRecord): WaitingSteps<Judgement> {
  record.message.keep()
  try {
    return yield* resultOf(judgeJob, record, when)
  } catch (error) {
    return { ...reasonOf(error), isSkipped: false }
  }
}

/** For a message whose judgement is `unmet`. */
export const whyUnmet = workerFunction('whyUnmet', (record: OutputRecord, when: Expression): string =>
  when.evaluate(record) === undefined ? whyNoValue(when, record) : `${when.source} is not true`,
)

function reasonOf(error: unknown): FailureReason {
  return { why: (error as Error).message, summary: error instanceof RecordError ? error.summary : undefined }
}

export interface DraftContext {
  readonly when: Expression | undefined
  readonly log: Log
  /** Undefined: the messages are read out of order, and are counted later. */
  readonly outcomes: RecentOutcomes | undefined
}

/** A batch, with the messages in its range of offsets that are not in it. */
export class Draft {
  /** Messages in the batch. */
  count = 0
  /** The offset of the first message in the batch. */
  first = 0
  /** Messages that do not meet `when`, or give nothing to send. */
  skipped = 0
  /** The skipped messages for which `when` has failed. */
  undecided = 0
  expired = 0
  readonly rejections: Rejection[] = []
  /** After the last message that was read. */
  readonly end: { -readonly [Name in keyof Position]: Position[Name] }
  /** `end.offset` when the batch was sent. */
  batchEnd = 0
  readonly batch: Batch
  /** After `continue`: the next step waits for the payload worker. */
  awaited: Promise<void> | void = undefined
  readonly #context: DraftContext
  /** The last message, while `when` is evaluated in steps. */
  #unjudged: { readonly record: OutputRecord; readonly steps: WaitingSteps<Judgement> } | undefined = undefined
  /** The last message, while it is converted in steps. */
  #unfinished: { readonly record: OutputRecord; readonly steps: WaitingSteps<void> } | undefined = undefined

  constructor(batch: Batch, start: Position, context: DraftContext) {
    const { stream, generation, offset, atMs } = start
    this.batch = batch
    this.end = { stream, generation, offset, atMs }
    this.#context = context
  }

  /** The size of the payload whose value this thread holds between two steps. */
  get heldBytes(): number | undefined {
    const record = this.#unfinished?.record
    return record === undefined || isLarge(record) ? undefined : record.message.payloadLength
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

  /** @param isLeftOut it is done already, or not wanted in this batch */
  add(record: OutputRecord, isLeftOut: boolean, nowMs: number): void {
    const { when, outcomes } = this.#context
    this.end.offset = record.offset + 1
    this.end.atMs = record.atMs
    if (isLeftOut || record.isDone === true) return
    if (record.message.expiresAtMs <= nowMs) {
      this.batch.expired?.(record)
      return void this.expired++
    }
    outcomes?.examine(record)
    if (when === undefined || !isLarge(record)) return this.#judged(record, judge(when, record))
    this.#unjudged = { record, steps: judgeInSteps(when, record) }
  }

  /** Does one step of the work on the last message. False: there is none, so `add` may follow. */
  continue(): boolean {
    this.awaited = undefined
    if (this.#unjudged !== undefined) {
      const { record, steps } = this.#unjudged
      const step = steps.next()
      if (step.done === true) {
        this.#unjudged = undefined
        this.#judged(record, step.value)
      } else this.awaited = step.value
    } else if (this.#unfinished !== undefined) this.#convert(this.#unfinished.record, this.#unfinished.steps)
    else return false
    return true
  }

  #judged(record: OutputRecord, verdict: Judgement): void {
    const { outcomes } = this.#context
    if (verdict === 'met') return this.#convert(record, undefined)
    if (verdict !== 'unmet' && !verdict.isSkipped) {
      this.rejections.push({ offset: record.offset, why: verdict.why })
      return outcomes?.judged(record, 'rejected', verdict.why, verdict.summary)
    }
    this.skipped++
    if (verdict === 'unmet') return outcomes?.judged(record, 'unmet')
    this.undecided++
    outcomes?.judged(record, 'failed', verdict.why)
  }

  #convert(record: OutputRecord, steps: WaitingSteps<void> | undefined): void {
    const { log, outcomes } = this.#context
    const { offset } = record
    try {
      if (steps === undefined) {
        const rest = this.batch.add(record)
        if (rest) return void (this.#unfinished = { record, steps: rest })
      } else {
        const step = steps.next()
        if (step.done !== true) return void (this.awaited = step.value)
      }
      if (this.count++ === 0) this.first = offset
      outcomes?.judged(record, 'taken')
    } catch (err) {
      const { why, summary } = reasonOf(err)
      // Otherwise one message would stop the broker at each start.
      if (!(err instanceof RecordError) && this.rejections.length === 0)
        log.error({ err, offset }, 'a message could not be converted')
      if (err instanceof NothingToSend) this.skipped++
      else this.rejections.push({ offset, why })
      outcomes?.judged(record, err instanceof NothingToSend ? 'empty' : 'rejected', why, summary)
    }
    this.#unfinished = undefined
  }
}
