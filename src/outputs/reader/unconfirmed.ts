// A batch whose answer was lost may be in the database or not, and may even arrive there later. Only that database can tell, so the
// output sends nothing to another one before it has asked it, and has stored a position there that the batch cannot follow.

import type { Clock } from '../../base/host.ts'
import { OneShotTimer } from './attempts.ts'
import { periodStart } from './resume.ts'
import type { Blocked, Retry, Sink } from '../sink.ts'
import type { OutputSource } from '../source/source.ts'

/** `OutputProgress.isSending` is cleared after this time without a batch. Setting it again costs a sync. */
const idleMs = 1000

/** Whether the target of the current period may have messages that it has not confirmed. */
export class UnconfirmedBatch {
  /** The sink that has sent the last batch. Undefined after a start, because its URL may contain secrets and is not stored. */
  sender: Sink | undefined = undefined
  #isLost: boolean
  readonly #source: OutputSource
  readonly #idle: OneShotTimer

  constructor(clock: Clock, source: OutputSource) {
    this.#source = source
    this.#idle = new OneShotTimer(clock, () => this.rest())
    this.#isLost = source.progress.isSending === true
    this.rest()
  }

  /** Where such a batch was sent. Undefined: there is none. */
  get place(): string | undefined {
    const { progress, storedEnd } = this.#source
    if (progress.offset >= storedEnd || periodStart(progress) === undefined) this.#isLost = false
    return this.#isLost ? progress.periods!.at(-1)!.place : undefined
  }

  /** Call it before each batch. False: the progress has changed, and must be durable first. */
  maySend(sink: Sink): boolean {
    const { progress } = this.#source
    if (sink.fence === undefined) return true
    this.#idle.stop()
    this.sender = sink
    if (progress.isSending === true) return true
    this.#source.save({ ...progress, isSending: true })
    return false
  }

  /** The last batch that was under way has an answer, or was given up. */
  idle(): void {
    if (this.#source.progress.isSending === true) this.#idle.start(idleMs)
  }

  /** A batch has ended without an answer of the target. */
  lost(): void {
    this.#isLost = this.#source.progress.isSending === true
  }

  /** The target has stored a later position, or the operator has chosen one. */
  settled(): void {
    this.#isLost = false
  }

  /** No batch is under way. */
  rest(): void {
    const { progress } = this.#source
    this.#idle.stop()
    if (this.place === undefined && progress.isSending === true) this.#source.save({ ...progress, isSending: false })
  }

  /** Why the output waits. @param cause the answer of the previous target, if it could be asked */
  failure(cause?: Retry | Blocked): Blocked {
    const { offset } = this.#source.progress
    const text = (reason: string | undefined): string =>
      'the previous database may have a batch that it has not confirmed' +
      (reason === undefined ? '. Set `to` back until that is sent' : `, and cannot tell (${reason}). Fix it`) +
      `, or use godwit outputs rewind NAME --to ${offset}, after which both may have that batch`
    return { type: 'blocked', why: text(cause?.why), summary: cause?.summary && text(cause.summary) }
  }
}
