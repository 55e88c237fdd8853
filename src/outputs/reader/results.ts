import type { DeferredRetry } from './deferrals.ts'
import type { PlannedDraft } from './planned-draft.ts'
import { lettersPerStep } from './progress.ts'
import type { Blocked, Rejection, Retry, SendResult, Sink } from '../sink.ts'
import type { OutputSource } from '../source/source.ts'
import type { ReaderParts } from './reader.ts'

/** What the reader does after the answer to a batch. */
export type Reaction =
  | { readonly type: 'continue' }
  /** The later batches are discarded, and the messages are read again at once. */
  | { readonly type: 'readAgain'; readonly isBroken: boolean }
  /** The same after a back-off. `probed`: where the probe began that has failed. */
  | { readonly type: 'backOff'; readonly failure: Retry | Blocked; readonly probed?: number | undefined }

type Confirmed = Extract<SendResult, { type: 'confirmed' }>
type Rejected = Extract<SendResult, { type: 'rejected' }>

const goOn: Reaction = { type: 'continue' }

/**
 * Draws the conclusions from the conversion of a batch, and from the answer of the sink. If a message can be the cause of a failure,
 * the batch is halved until that message is alone. Then `Probes` chooses each request, until the message is accepted or found bad.
 */
export class BatchResults {
  readonly #parts: ReaderParts
  /** Failures of the same batch in a row, which one of its messages may have caused. */
  #failures = 0

  constructor(parts: ReaderParts) {
    this.#parts = parts
  }

  /** What is known about single messages does not hold for other settings, or for another position. */
  forget(batchSize: number): void {
    const { limit, guard, probes, progress } = this.#parts
    limit.reset(batchSize)
    guard.reset()
    probes.clear()
    progress.dropQueuedLetters()
    this.#failures = 0
  }

  /** A batch is complete. Its messages that could not be converted become dead letters. False: the batch is not to be sent. */
  converted(draft: PlannedDraft): boolean {
    const { guard, probes, progress } = this.#parts
    const { plan, rejections } = draft
    if (plan.type === 'retry') return true
    if (plan.type !== 'search') {
      const hasLetters = plan.type === 'inOrder' && rejections.length > 0
      const hasOnlyLetters = hasLetters && draft.count === 0 && probes.first === undefined
      guard.waiting = hasOnlyLetters ? guard.objection(rejections) : undefined
      if (guard.waiting === undefined) {
        if (hasLetters) progress.writeLetters(rejections)
        return true
      }
    }
    this.#searched(draft)
    return false
  }

  /** A batch has no message to send. @param last the newest batch that waits for its answer */
  empty(draft: PlannedDraft, last: PlannedDraft | undefined): void {
    if (draft.plan.type === 'retry') this.#parts.deferrals.settled(draft.plan.retry, draft, [])
    else if (draft.probe !== undefined) this.#parts.probes.empty(draft.probe, draft.end.offset)
    else if (last === undefined) this.#complete(draft, [])
    else last.append(draft)
  }

  answered(draft: PlannedDraft, result: SendResult, sink: Sink, elapsedMs: number): Reaction {
    if (draft.plan.type === 'retry') return this.#retried(draft.plan.retry, draft, result, elapsedMs)
    const following = draft.probe?.source
    if (following !== undefined) return this.#probedFollowing(draft, following, result)
    const judged = result.type === 'confirmed' || result.type === 'rejected' ? this.#guarded(draft, result) : result
    if (judged.type === 'confirmed') return this.#confirmed(draft, judged, elapsedMs)
    if (judged.type === 'rejected') return this.#rejected(draft, judged)
    return this.#failed(draft, judged, sink, elapsedMs)
  }

  /** A back-off begins. @param probed as in `Reaction` */
  interrupted(probed: number | undefined): void {
    this.#parts.probes.interrupted(probed)
    this.#parts.guard.waiting = undefined
  }

  /** While `LetterGuard` objects, the rejection of a whole batch counts as a failure, which may be that of the target. */
  #guarded(draft: PlannedDraft, result: Confirmed | Rejected): SendResult {
    const rejections = result.type === 'confirmed' ? (result.rejected ?? []) : namedBy(result, draft)
    if (rejections.length !== draft.count) return result
    const objection = this.#parts.guard.objection(
      result.type === 'confirmed' ? rejections : rejections.slice(0, lettersPerStep),
    )
    if (objection === undefined) return result
    // A sink that remembers what was accepted can get these messages again, and out of order.
    const mayProbe = result.type === 'rejected' || result.isRemembered === true
    return { ...objection, symptom: mayProbe ? 'refused' : undefined, isLocal: !mayProbe }
  }

  #confirmed(draft: PlannedDraft, { rejected = [], isRemembered = false }: Confirmed, elapsedMs: number): Reaction {
    const { source, limit, guard, probes, progress, unconfirmed } = this.#parts
    const { probe } = draft
    const [rejection] = rejected
    if (probe !== undefined && rejection !== undefined) return this.#rejected(draft, { type: 'rejected', ...rejection })
    const isNext =
      probe === undefined ||
      (probe.type === 'again' && source.read(source.progress.offset, true)?.offset === draft.first)
    if (isNext && rejected.length < draft.count) unconfirmed.settled()
    if (isNext) this.#complete(draft, rejected)
    else if (draft.batch.test === undefined) progress.sentAhead(draft.first)
    if (probe === undefined) {
      limit.confirmed(draft, elapsedMs)
      if (!isRemembered) probes.passed(this.#failures)
    } else {
      guard.goodFrom = Math.max(guard.goodFrom, draft.end.offset)
      if (isRemembered) probes.empty(probe, draft.end.offset)
      else probes.accepted(probe, draft.first)
    }
    if (!isRemembered) this.#targetWorks()
    return goOn
  }

  #complete(draft: PlannedDraft, rejected: readonly Rejection[]): void {
    const { deferrals, progress } = this.#parts
    deferrals.passed(draft, () => progress.complete(draft, rejected))
  }

  #retried(retry: DeferredRetry, draft: PlannedDraft, result: SendResult, elapsedMs: number): Reaction {
    const { deferrals, attempts } = this.#parts
    if (result.type === 'confirmed' || (result.type === 'rejected' && draft.count === 1)) {
      deferrals.settled(retry, draft, result.type === 'confirmed' ? (result.rejected ?? []) : namedBy(result, draft))
      this.#targetWorks()
      return goOn
    }
    deferrals.failed(retry, result, elapsedMs)
    if (result.type !== 'rejected' && result.symptom === undefined) return { type: 'backOff', failure: result }
    attempts.failures++
    return { type: 'readAgain', isBroken: isBroken(result) }
  }

  #rejected(draft: PlannedDraft, result: Rejected): Reaction {
    const { limit, probes, progress } = this.#parts
    const named = namedBy(result, draft)
    if (named.length === 0) limit.split(draft)
    else {
      progress.queueLetters(named)
      if (draft.probe !== undefined) probes.empty(draft.probe, draft.end.offset)
      if (result.named !== undefined) limit.judged(draft, named.length)
      else limit.suspectEnd = 0
    }
    this.#targetWorks()
    return { type: 'readAgain', isBroken: false }
  }

  #failed(draft: PlannedDraft, failure: Retry | Blocked, sink: Sink, elapsedMs: number): Reaction {
    const { attempts, limit, probes } = this.#parts
    const { probe } = draft
    const backOff: Reaction = { type: 'backOff', failure, probed: probe?.from }
    if (failure.symptom === undefined) return backOff
    if (probe !== undefined) {
      attempts.failures++
      if (probes.failed(probe, draft.first, draft.end.offset, failure, elapsedMs)) this.#foundBad(draft.first, failure)
    } else if (failure.symptom === 'late' && draft.count > 1) {
      limit.timedOut(draft, elapsedMs)
      return backOff
    } else {
      const isPatient = failure.type === 'retry' && draft.first >= limit.suspectEnd
      if (this.#failures++ < (isPatient ? probes.patience : 0)) return backOff
      if (draft.count > 1) limit.split(draft)
      else if (sink.strictOrder === true) return backOff
      else probes.open(draft.first, failure, this.#failures, draft.batch.test !== undefined)
      this.#failures = 0
    }
    return { type: 'readAgain', isBroken: isBroken(failure) }
  }

  /** A message of the following source that is not accepted is judged when that source has its turn. */
  #probedFollowing(draft: PlannedDraft, source: OutputSource, result: SendResult): Reaction {
    const isAccepted = result.type === 'confirmed' && !result.rejected?.length && result.isRemembered !== true
    this.#parts.probes.probedFollowing(draft.end.offset, isAccepted)
    if ((result.type === 'retry' || result.type === 'blocked') && result.symptom === undefined)
      return { type: 'backOff', failure: result }
    if (!isAccepted) return { type: 'readAgain', isBroken: isBroken(result) }
    if (draft.batch.test === undefined) this.#parts.progress.sentAhead(draft.first, source)
    this.#targetWorks()
    return goOn
  }

  /** The search of `LetterGuard` for a message that can be converted has made a step. */
  #searched(draft: PlannedDraft): void {
    const { guard, attempts } = this.#parts
    guard.searched = Math.max(guard.searched, draft.count > 0 ? draft.first : draft.end.offset)
    if (draft.count > 0) {
      guard.goodFrom = draft.first
      guard.waiting = undefined
      attempts.succeeded()
    } else if (guard.waiting !== undefined && !guard.isSearching && !attempts.isWaiting)
      attempts.failed({ ...guard.waiting, isLocal: true })
  }

  /** The dead letter may replace an older one, because the target accepts other messages. */
  #foundBad(offset: number, { why, summary, isUnavailable }: Retry | Blocked): void {
    const { source, limit, probes, progress, deferrals } = this.#parts
    probes.remove(offset)
    const record = isUnavailable === true && deferrals.isAvailable ? source.read(offset, true) : undefined
    if (record?.offset === offset) deferrals.begin(record, { why, summary })
    else progress.queueLetters([{ offset, why, summary }])
    limit.suspectEnd = 0
    this.#targetWorks()
  }

  #targetWorks(): void {
    const { guard, attempts } = this.#parts
    this.#failures = 0
    // An earlier batch says nothing about the messages that wait because the dead letters are full.
    if (guard.waiting === undefined || !attempts.isWaiting) attempts.succeeded()
  }
}

/** The connection must be closed after this result. */
export function isBroken(result: SendResult): boolean {
  return result.type === 'retry' && result.isBroken === true
}

/** The bad messages of a rejected batch. Empty: they are not known. */
function namedBy({ why, summary, named }: Rejected, draft: PlannedDraft): NonNullable<Rejected['named']> {
  return named ?? (draft.count === 1 ? [{ offset: draft.first, why, summary }] : [])
}
