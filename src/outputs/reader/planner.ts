import { OneShotTimer } from './attempts.ts'
import type { SinkConnection } from './connection.ts'
import type { BatchPlan } from './planned-draft.ts'
import type { Sink } from '../sink.ts'
import type { ReaderParts } from './reader.ts'

/** Least time between two batches that are not full. */
const lingerMs = 5
/** Bounds `OutputProgress.rejected`, which is stored with each batch. */
const maxRejectedAhead = 1024

/** Decides when the next batch of an output begins, and which messages it has. */
export class BatchPlanner {
  readonly #parts: ReaderParts
  readonly #linger: OneShotTimer
  readonly #nextProbe: OneShotTimer

  constructor(parts: ReaderParts) {
    this.#parts = parts
    this.#linger = new OneShotTimer(parts.clock, parts.wake)
    this.#nextProbe = new OneShotTimer(parts.clock, parts.wake)
  }

  /** The back-off lasts, and no probe is due during it. */
  get isBackingOff(): boolean {
    return this.#parts.attempts.isWaiting && !this.#parts.probes.isUrgent
  }

  /** The search of `LetterGuard` sends nothing, so it goes on during the back-off. */
  get mustWait(): boolean {
    return this.isBackingOff && !this.#parts.guard.isSearching
  }

  /** Undefined: no batch can begin now. */
  next(connection: SinkConnection): BatchPlan | undefined {
    const { source, limit, deferrals } = this.#parts
    const { sent } = connection
    // A retry is sent alone, so that its failure discards no other batch.
    if (sent[0]?.plan.type === 'retry') return undefined
    const retry = deferrals.due(limit.most, () => this.#hasOthers())
    if (retry !== undefined && sent.length > 0) return undefined
    const plan: BatchPlan | undefined = retry
      ? { type: 'retry', retry, start: { ...source.progress, offset: retry.offsets[0]! }, size: Infinity, to: Infinity }
      : this.#nextOfSource(connection)
    if (plan !== undefined) deferrals.planned(plan.type === 'retry')
    return plan
  }

  /** Whether a batch in order could begin. */
  #hasOthers(): boolean {
    const { source, probes } = this.#parts
    return probes.first === undefined && source.read(source.progress.offset, false) !== undefined
  }

  #nextOfSource({ sink, sent }: SinkConnection): BatchPlan | undefined {
    const { source, attempts, limit, guard, probes } = this.#parts
    const { progress } = source
    const last = sent.at(-1)
    const suspect = probes.first
    const isOrdinary = suspect === undefined && !guard.isSearching
    const isCareful = !isOrdinary || limit.isCareful || progress.rejected.length > maxRejectedAhead
    if (sent.length >= (isCareful ? 1 : sink.window)) return undefined
    // Retention may have moved the progress past the sent batches.
    const start = last !== undefined && last.end.offset > progress.offset ? last.end : progress
    if (isOrdinary && this.#linger.isRunning && source.end - start.offset < limit.messages) return undefined
    const next = source.read(start.offset, false)?.offset
    if (next === undefined) {
      if (last === undefined && start.offset >= source.end) attempts.recovered()
      return undefined
    }
    if (suspect !== undefined)
      return next < suspect ? { type: 'inOrder', start, size: 1, to: suspect } : this.#probe(sink)
    if (guard.isSearching)
      return { type: 'search', start: { ...start, offset: guard.searched }, size: 1, to: source.end }
    return { type: 'inOrder', start, size: limit.messages, to: next < limit.judgedEnd ? limit.judgedEnd : Infinity }
  }

  /** A batch has taken all messages that there are, so the next one waits a moment for more. */
  linger(): void {
    this.#linger.start(lingerMs)
  }

  stopTimers(): void {
    this.#linger.stop()
    this.#nextProbe.stop()
  }

  #probe(sink: Sink): BatchPlan | undefined {
    const { source, attempts, limit, probes } = this.#parts
    const step = probes.step()
    if (step.type === 'wait') {
      this.#nextProbe.start(step.ms)
      if (step.failure !== undefined && !attempts.isWaiting) attempts.failed(step.failure)
      return undefined
    }
    const isDry = step.type === 'far' && sink.batch().test !== undefined
    const start = { ...(step.source ?? source).progress, offset: step.from }
    return { type: 'probe', probe: step, start, size: isDry ? limit.most : 1, to: step.to }
  }
}
