import { assert } from '../../message/reason.ts'
import type { StreamStart } from '../../destinations/consumer.ts'
import type { Host } from '../../host.ts'
import type { Tasks } from '../../util/tasks.ts'
import { Attempts, OneShotTimer } from './attempts.ts'
import { BatchLimit } from './batch-size.ts'
import type { ConversionRoom } from './conversion-room.ts'
import type { LoadedOutput } from '../definition.ts'
import { Draft } from './draft.ts'
import { Evidence, type MessageProbe } from './evidence.ts'
import { LetterGuard } from './letter-guard.ts'
import { RecentOutcomes } from './outcomes.ts'
import { fencePosition, isCurrentPlace, resume, rewound } from './resume.ts'
import type { Blocked, FoundPosition, OpenResult, Position, Rejection, Retry, SendResult, Sink } from '../sink.ts'
import type { OutputSource, OutputProgress } from '../buffer/source.ts'
import { UnconfirmedBatch } from './unconfirmed.ts'

/** A run ends after this time or these messages, so that clients do not wait. */
const slice = { ms: 2, messages: 1024 }
/** Least time between two batches that are not full. */
const lingerMs = 5
/** Longest wait for the answers to sent batches before a sink is closed. They are sent again otherwise. */
const graceMs = 2000
/** Time in which a former source takes over for a refill, so that its messages come first. */
const formerSourceMs = 2000
/** Dead letters that are written in one step, which must be short. */
const lettersPerStep = 256
/** Bounds `OutputProgress.rejected`, which is stored with each batch. */
const maxRejectedAhead = 1024

export interface ReaderContext {
  readonly host: Host
  readonly tasks: Tasks
  readonly source: OutputSource
  readonly room: ConversionRoom
}

/** The sink of an output, and the settings that belong to it. */
export interface Target extends Pick<LoadedOutput, 'when' | 'batch'> {
  readonly sink: Sink
}

/**
 * Sends the messages of a stream to a sink, in order.
 *
 *   progress.offset                                          source.end
 *   ▼ [ sent ][ sent ][ draft … ]   not read yet                      ▼
 *
 * After a failure, all batches are discarded and read again from `progress.offset`. If a message can be the cause, the batch is split
 * until it is alone. Then `Evidence` chooses each request, until that message is accepted or is a dead letter.
 */
export class OutputReader {
  readonly counts = { sent: 0, skipped: 0, undecided: 0, expired: 0, deadLetters: 0 }
  readonly attempts: Attempts
  readonly outcomes: RecentOutcomes
  /** Call it when the source has more to read. */
  readonly wake: () => void
  readonly #host: Host
  readonly #source: OutputSource
  readonly #room: ConversionRoom
  readonly #delay: OneShotTimer
  readonly #linger: OneShotTimer
  readonly #grace: OneShotTimer
  readonly #due: OneShotTimer
  readonly #evidence: Evidence
  readonly #unconfirmed: UnconfirmedBatch
  /** Undefined: nothing is sent. */
  #target: Target | undefined = undefined
  #change: { readonly target: Target | undefined; readonly done: (() => void)[] } | undefined = undefined
  #link: 'closed' | 'opening' | 'open' = 'closed'
  /** That of the link. It is a former one while an unconfirmed batch is settled. */
  #linked: Sink | undefined = undefined
  /** The sink to which `attempts` applies. */
  #attempted: Sink | undefined = undefined
  /** Callbacks of an earlier connection are ignored. */
  #connection = 0
  #sent: Draft[] = []
  #draft: Draft | undefined = undefined
  /** What the last draft is for. Undefined: the next batch in order. `search`: see `LetterGuard.searched`. */
  #purpose: MessageProbe | 'search' | undefined = undefined
  /** Most messages of that draft, and the offset before which it ends. */
  #bounds = { size: 0, to: 0 }
  /** The draft is complete, and is sent when no change waits for the disk. */
  #isSealed = false
  /** This run has ended inside a draft, so another one follows. */
  #isFilling = false
  #syncs = 0
  /** Of the last batch. Its duration matters only while no other is under way. */
  #sentMs = 0
  #size = new BatchLimit(0)
  #guard: LetterGuard
  /** Messages that the destination has named as bad, and that are no dead letters yet. */
  #named: Rejection[] = []
  /** Of the same batch in a row, which one of its messages may have caused. */
  #failures = 0

  constructor({ host, tasks, source, room }: ReaderContext) {
    this.#host = host
    this.#source = source
    this.#room = room
    this.attempts = new Attempts(host)
    this.outcomes = new RecentOutcomes(host)
    this.wake = tasks.create(() => {
      this.#isFilling = false
      this.#run()
      if (!this.#isFilling) room.leave(this)
    })
    this.#delay = new OneShotTimer(host.clock, this.wake)
    this.#linger = new OneShotTimer(host.clock, this.wake)
    this.#due = new OneShotTimer(host.clock, this.wake)
    this.#evidence = new Evidence(host.clock, source)
    this.#guard = new LetterGuard(source)
    this.#unconfirmed = new UnconfirmedBatch(host.clock, source)
    this.#grace = new OneShotTimer(host.clock, () => this.#applyChange())
    // The identity of a new stream and the last dead letters must survive a crash before a destination relies on them.
    this.#sync()
  }

  get isOpen(): boolean {
    return this.#link === 'open'
  }

  /** Batches wait for their answers. */
  get isBusy(): boolean {
    return this.#sent.length > 0
  }

  /** Closes the current sink when it has answered, and continues with another one. @param done called when it is closed */
  use(target: Target | undefined, done: () => void = () => {}): void {
    this.#change = { target, done: [...(this.#change?.done ?? []), done] }
    this.#draft = undefined
    if (this.#sent.length === 0) this.#applyChange()
    else if (!this.#grace.isRunning || target === undefined) {
      this.#grace.start(graceMs)
      this.#target?.sink.settle?.()
    }
  }

  /** Closes the sink at once. */
  stop(): void {
    this.use(undefined)
    this.#applyChange()
  }

  /** Ends the back-off. */
  retry(): void {
    this.attempts.reset()
    this.#delay.stop()
    this.wake()
  }

  rewind(to: StreamStart): void {
    this.#close()
    this.#source.save(rewound(this.#source, to))
    this.#unconfirmed.settled()
    this.#forget()
    this.outcomes.reset()
    this.#sync()
    if (this.#change !== undefined) this.#applyChange()
    this.retry()
  }

  #applyChange(): void {
    const change = this.#change
    if (change === undefined) return
    this.#change = undefined
    const wasOpen = this.isOpen
    if (this.isBusy) this.#unconfirmed.lost()
    this.#close()
    this.#unconfirmed.rest()
    // A bridge sends its last acknowledgements when the disk has the messages. The next connection must not come before them.
    if (wasOpen && change.target !== undefined) this.#sync()
    this.#grace.stop()
    this.#linger.stop()
    this.#target = change.target
    this.#forget()
    // A pause does not remove the cause of a block.
    if (change.target !== undefined && change.target.sink !== this.#attempted) this.attempts.forget()
    else if (this.attempts.failure?.type !== 'blocked') this.attempts.failure = undefined
    this.#attempted = change.target?.sink ?? this.#attempted
    this.retry()
    for (const done of change.done) done()
  }

  #run(): void {
    const target = this.#target
    if (this.#change !== undefined) return this.#sent.length === 0 ? this.#applyChange() : undefined
    if (this.#named.length > 0 && this.#source.mayRun()) return this.#writeNamed()
    if (target === undefined || this.#syncs > 0 || !this.#source.mayRun()) return
    if (this.#delay.isRunning && !this.#evidence.isUrgent && !this.#isSearching) return
    if (this.#link === 'closed') this.#open(target.sink)
    if (this.#link !== 'open') return
    const draft = (this.#draft ??= this.#newDraft(target))
    if (draft === undefined) return
    if (this.#isSealed) this.#send(draft)
    else if (this.#fill(draft)) this.#seal(draft)
    else this.#isFilling = true
    this.wake()
  }

  get #isSearching(): boolean {
    return this.#guard.waiting !== undefined && this.#guard.searched < this.#source.end
  }

  #open(sink: Sink): void {
    assert(this.#link === 'closed' && !this.isBusy, 'an output has one connection, and its batches end with it')
    const connection = this.#connection
    const { progress, losses } = this.#source
    this.#link = 'opening'
    this.#linked = sink
    sink.open(
      (result) => connection === this.#connection && this.#opened(sink, result),
      (why) => connection === this.#connection && this.#lost(why),
      progress.stream,
      { unsettledPlace: this.#unconfirmed.place, formerStreams: losses?.formerStreams },
    )
  }

  #opened(sink: Sink, result: OpenResult): void {
    const unconfirmed = this.#unconfirmed
    const isFormer = sink !== this.#target!.sink
    if (result.type !== 'open') return this.#fail(isFormer ? unconfirmed.failure(result) : result)
    if (unconfirmed.place !== undefined && !isCurrentPlace(this.#source, result)) {
      const { sender = sink } = unconfirmed
      if (sender === sink) return this.#fail(unconfirmed.failure())
      this.#close()
      return this.#open(sender)
    }
    if (resume(this.#source, result, this.#host.log)) {
      this.#forget()
      this.#sync()
    }
    if (isFormer || result.isUnsettled === true) return this.#fence(sink, result)
    this.#link = 'open'
    this.wake()
    if (this.#source.losses?.checkFormer(result) === true) this.#delay.start(formerSourceMs)
  }

  /** Ends the use of a former destination, whose position is known now. */
  #fence(sink: Sink, found: FoundPosition): void {
    const connection = this.#connection
    const position = fencePosition(this.#source, found)
    const done = (result: SendResult): void => {
      if (connection !== this.#connection) return
      if (result.type === 'retry' || result.type === 'blocked')
        return this.#fail({ ...this.#unconfirmed.failure(result), type: result.type })
      this.#unconfirmed.settled()
      this.#unconfirmed.rest()
      this.#close()
      this.attempts.succeeded()
      this.wake()
    }
    this.#source.whenDurable(() => connection === this.#connection && sink.fence!(position, done))
  }

  /** A sink may close its connection because of a failure, whose reason is the one that counts. */
  #lost(why: string): void {
    if (this.isBusy) this.#unconfirmed.lost()
    if (this.attempts.failure !== undefined && this.#delay.isRunning && !this.#evidence.isUrgent) this.#close()
    else this.#fail({ type: 'retry', why, isBroken: true })
  }

  /** What is known about single messages does not hold for other settings, or for another position. */
  #forget(): void {
    this.#size = new BatchLimit(this.#target?.batch ?? 0)
    this.#guard = new LetterGuard(this.#source)
    this.#evidence.clear()
    this.#named = []
    this.#due.stop()
    this.#failures = 0
  }

  #close(): void {
    this.#connection++
    if (this.#link !== 'closed') this.#linked!.close()
    this.#link = 'closed'
    this.#sent = []
    this.#draft = undefined
  }

  /** Undefined: nothing can be read now. */
  #newDraft(target: Target): Draft | undefined {
    const source = this.#source
    const { progress } = source
    const size = this.#size
    const last = this.#sent.at(-1)
    const suspect = this.#evidence.first
    const isOrdinary = suspect === undefined && !this.#isSearching
    const isCareful = !isOrdinary || size.isCareful || progress.rejected.length > maxRejectedAhead
    if (this.#sent.length >= (isCareful ? 1 : target.sink.window)) return undefined
    // Retention may have moved the progress past the sent batches.
    const start = last !== undefined && last.end.offset > progress.offset ? last.end : progress
    if (isOrdinary && this.#linger.isRunning && source.end - start.offset < size.messages) return undefined
    const next = source.read(start.offset, false)?.offset
    if (next === undefined) {
      if (last === undefined && start.offset >= source.end) this.attempts.recovered()
      return undefined
    }
    if (suspect !== undefined)
      return next < suspect ? this.#begin(undefined, start, 1, suspect) : this.#newProbe(target)
    if (this.#isSearching) return this.#begin('search', { ...start, offset: this.#guard.searched }, 1, source.end)
    return this.#begin(undefined, start, size.messages, next < size.judgedEnd ? size.judgedEnd : Infinity)
  }

  #newProbe({ sink, batch }: Target): Draft | undefined {
    const step = this.#evidence.step()
    if (step.type !== 'wait') {
      const isDry = step.type === 'far' && sink.batch().test !== undefined
      return this.#begin(
        step,
        { ...(step.source ?? this.#source).progress, offset: step.from },
        isDry ? batch : 1,
        step.to,
      )
    }
    this.#due.start(step.ms)
    if (step.failure !== undefined && !this.#delay.isRunning) this.#delay.start(this.attempts.failed(step.failure))
    return undefined
  }

  #begin(purpose: MessageProbe | 'search' | undefined, start: Position, size: number, to: number): Draft {
    assert(this.isOpen && this.#draft === undefined, 'an open output fills one batch at a time')
    const { sink, when } = this.#target!
    const outcomes = purpose === undefined ? this.outcomes : undefined
    this.#purpose = purpose
    this.#bounds = { size, to }
    this.#isSealed = false
    return new Draft(sink.batch(), start, { when, log: this.#host.log, outcomes })
  }

  /** False: the time of this run is over, or other readers need the memory. */
  #fill(draft: Draft): boolean {
    const { clock } = this.#host
    const purpose = this.#purpose
    const { source = this.#source, leavesOut }: Partial<MessageProbe> = typeof purpose === 'object' ? purpose : {}
    const { size, to } = this.#bounds
    const done = source.progress.rejected.length > 0 ? new Set(source.progress.rejected) : undefined
    const startMs = clock.now()
    for (let step = 1; ; step++) {
      const bytes = draft.unfinishedBytes
      if (bytes === undefined) this.#room.leave(this)
      else if (!this.#room.admits(this, bytes)) return false
      if (!draft.continue()) {
        if (draft.isFull(size)) return true
        // Out of order, a message that is still being read must not be taken for the end.
        const record = source.read(draft.end.offset, purpose !== undefined)
        if (record === undefined || record.offset >= to) {
          if (purpose !== undefined) draft.end.offset = to
          else if (record === undefined && draft.count > 0) this.#linger.start(lingerMs)
          return true
        }
        draft.add(record, done?.has(record.offset) === true || leavesOut?.(record) === true, startMs)
      }
      if (step >= slice.messages || clock.now() >= startMs + slice.ms) return false
    }
  }

  #seal(draft: Draft): void {
    const purpose = this.#purpose
    this.#isSealed = true
    if (purpose === 'search') return this.#searched(draft)
    if (purpose === undefined && draft.rejections.length > 0) {
      const guard = this.#guard
      const isAlone = draft.count === 0 && this.#evidence.first === undefined
      guard.waiting = isAlone ? guard.objection(draft.rejections) : undefined
      if (guard.waiting !== undefined) return this.#searched(draft)
      this.#reject(draft.rejections, this.#source.progress)
    } else this.#guard.waiting = undefined
    if (this.#syncs === 0) this.#send(draft)
  }

  #searched(draft: Draft): void {
    const guard = this.#guard
    this.#draft = undefined
    guard.searched = Math.max(guard.searched, draft.count > 0 ? draft.first : draft.end.offset)
    if (draft.count > 0) {
      guard.goodFrom = draft.first
      guard.waiting = undefined
      this.attempts.succeeded()
      this.#delay.stop()
    } else if (!this.#isSearching && !this.#delay.isRunning) this.#delay.start(this.attempts.failed(guard.waiting!))
  }

  #send(draft: Draft): void {
    assert(this.#isSealed && this.#syncs === 0, 'a batch is sent when it is complete, and its dead letters are durable')
    if (draft.count > 0 && !this.#unconfirmed.maySend(this.#target!.sink)) return this.#sync()
    this.#draft = undefined
    const last = this.#sent.at(-1)
    const probe = typeof this.#purpose === 'object' ? this.#purpose : undefined
    if (draft.count > 0) {
      assert(probe === undefined || !this.isBusy, 'a probe is sent alone')
      const { batch } = draft
      const connection = this.#connection
      const done = (result: SendResult): unknown =>
        connection === this.#connection && this.#answered(draft, probe, result)
      this.#sent.push(draft)
      draft.batchEnd = draft.end.offset
      this.#sentMs = this.#host.clock.now()
      if (probe?.type === 'far' && batch.test !== undefined) batch.test(done)
      else batch.send({ ...draft.end }, done)
    } else if (probe !== undefined) this.#evidence.empty(probe, draft.end.offset)
    else if (last === undefined) this.#complete(draft, [])
    else last.append(draft)
  }

  #answered(draft: Draft, probe: MessageProbe | undefined, result: SendResult): void {
    if (draft !== this.#sent[0] || (result.type === 'retry' && result.isBroken === true)) this.#unconfirmed.lost()
    if (draft !== this.#sent[0])
      return this.#fail({ type: 'retry', why: 'the answers are out of order', isBroken: true })
    this.#sent.shift()
    this.wake()
    if (probe?.source !== undefined) this.#probedFollowing(draft, probe.source, result)
    else if (result.type === 'confirmed') this.#confirmed(draft, probe, result)
    else if (result.type === 'rejected') this.#rejected(draft, probe, result)
    else this.#failed(draft, probe, result)
    if (!this.isBusy) this.#unconfirmed.idle()
  }

  #confirmed(draft: Draft, probe: MessageProbe | undefined, result: Extract<SendResult, { type: 'confirmed' }>): void {
    const { rejected = [], isRemembered = false } = result
    const objection = rejected.length === draft.count && this.#guard.objection(rejected)
    // A sink that remembers what was accepted can get these messages again, and out of order.
    if (objection) return this.#failed(draft, probe, { ...objection, symptom: isRemembered ? 'refused' : undefined })
    if (probe !== undefined && rejected.length > 0)
      return this.#rejected(draft, probe, { type: 'rejected', ...rejected[0]! })
    if (probe === undefined) {
      this.#complete(draft, rejected)
      this.#size.confirmed(draft, this.#host.clock.now() - this.#sentMs)
      if (isRemembered) return
      this.#evidence.passed(this.#failures)
    } else {
      this.#guard.goodFrom = Math.max(this.#guard.goodFrom, draft.end.offset)
      if (probe.type === 'again' && this.#isNext(draft.first)) this.#complete(draft, [])
      else if (draft.batch.test === undefined) this.#sentAhead(this.#source, draft.first)
      if (isRemembered) return this.#evidence.empty(probe, draft.end.offset)
      this.#evidence.accepted(probe, draft.first)
    }
    this.#works()
  }

  /** A message that is not accepted is judged when its own source has its turn. */
  #probedFollowing(draft: Draft, source: OutputSource, result: SendResult): void {
    const isAccepted = result.type === 'confirmed' && !result.rejected?.length && result.isRemembered !== true
    this.#evidence.probedFollowing(draft.end.offset, isAccepted)
    if ((result.type === 'retry' || result.type === 'blocked') && result.symptom === undefined)
      return this.#fail(result)
    if (!isAccepted) return this.#discard(result.type === 'retry' && result.isBroken === true)
    if (draft.batch.test === undefined) this.#sentAhead(source, draft.first)
    this.#works()
  }

  #sentAhead(source: OutputSource, offset: number): void {
    const { progress } = source
    source.save({ ...progress, rejected: [...progress.rejected, offset] })
    this.#countSent(1, [])
  }

  #isNext(offset: number): boolean {
    return this.#source.read(this.#source.progress.offset, true)?.offset === offset
  }

  #rejected(draft: Draft, probe: MessageProbe | undefined, result: Extract<SendResult, { type: 'rejected' }>): void {
    const { why, summary, named = draft.count === 1 ? [{ offset: draft.first, why, summary }] : [] } = result
    const rejections = named.slice(0, lettersPerStep)
    if (rejections.length === 0) this.#size.split(draft)
    else {
      // Other messages of the batch are good, or the destination rejects all and must give evidence like any other.
      const objection = named.length === draft.count ? this.#guard.objection(rejections) : undefined
      if (objection !== undefined) return this.#failed(draft, probe, { ...objection, symptom: 'refused' })
      this.#named = [...named]
      this.#writeNamed()
      if (probe !== undefined) this.#evidence.empty(probe, draft.end.offset)
      if (result.named !== undefined) this.#size.judged(draft, named.length)
      else this.#size.suspectEnd = 0
    }
    this.#discard(false)
    this.#works()
  }

  #failed(draft: Draft, probe: MessageProbe | undefined, failure: Retry | Blocked): void {
    if (failure.symptom === undefined) return this.#fail(failure, probe?.from)
    const evidence = this.#evidence
    const elapsedMs = this.#host.clock.now() - this.#sentMs
    const isDry = draft.batch.test !== undefined
    if (probe !== undefined) {
      this.attempts.failures++
      if (evidence.failed(probe, draft.first, draft.end.offset, failure, elapsedMs)) this.#condemn(draft.first, failure)
    } else if (failure.symptom === 'late' && draft.count > 1) {
      this.#size.timedOut(draft, elapsedMs)
      return this.#fail(failure)
    } else {
      const isPatient = failure.type === 'retry' && draft.first >= this.#size.suspectEnd
      if (this.#failures++ < (isPatient ? evidence.patience : 0)) return this.#fail(failure)
      if (draft.count > 1) this.#size.split(draft)
      else if (this.#target!.sink.strictOrder === true) return this.#fail(failure)
      else evidence.open(draft.first, failure, this.#failures, isDry)
      this.#failures = 0
    }
    this.#discard(failure.type === 'retry' && failure.isBroken === true)
  }

  /** The message is bad. Its letter may replace an older one, because other messages arrive. */
  #condemn(offset: number, { why, summary }: Retry | Blocked): void {
    this.#evidence.remove(offset)
    this.#named = [{ offset, why, summary }]
    this.#writeNamed()
    this.#size.suspectEnd = 0
    this.#works()
  }

  #writeNamed(): void {
    const rejections = this.#named.splice(0, lettersPerStep)
    this.#reject(rejections, this.#source.progress)
    this.outcomes.answered(0, rejections)
    this.wake()
  }

  #works(): void {
    this.#failures = 0
    // An earlier batch says nothing about the messages that wait for room.
    if (this.#guard.waiting !== undefined && this.#delay.isRunning) return
    this.attempts.succeeded()
    this.#delay.stop()
  }

  /** Stores the progress after a batch. */
  #complete(draft: Draft, rejections: readonly Rejection[]): void {
    const before = this.#source.progress
    const { offset, atMs } = draft.end.offset > before.offset ? draft.end : before
    const rejected = before.rejected.length === 0 ? before.rejected : before.rejected.filter((at) => at >= offset)
    const accepted = draft.count - rejections.length
    const progress = { ...before, offset, atMs, rejected, sent: accepted > 0 ? draft.batchEnd : before.sent }
    if (accepted > 0) this.#unconfirmed.settled()
    if (rejections.length === 0) this.#source.save(progress)
    else this.#reject(rejections, progress)
    this.#countSent(accepted, rejections)
    this.counts.skipped += draft.skipped
    this.counts.expired += draft.expired
    this.counts.undecided += draft.undecided
  }

  #countSent(accepted: number, rejections: readonly Rejection[]): void {
    this.#guard.count(accepted, 0)
    this.outcomes.answered(accepted, rejections)
    this.counts.sent += accepted
  }

  /** Writes dead letters. */
  #reject(rejections: readonly Rejection[], progress: OutputProgress): void {
    const ahead = rejections.map(({ offset }) => offset).filter((offset) => offset >= progress.offset)
    this.#source.reject(rejections, { ...progress, rejected: [...progress.rejected, ...ahead] })
    this.#guard.count(0, rejections.length)
    this.counts.deadLetters += rejections.length
    // A destination that has stored a later position never gets these messages again.
    this.#sync()
  }

  #sync(): void {
    this.#syncs++
    this.#source.whenDurable(() => {
      this.#syncs--
      this.wake()
    })
  }

  /** @param probed where the probe began that has failed */
  #fail(failure: Retry | Blocked, probed?: number): void {
    this.#evidence.interrupted(probed)
    this.#guard.waiting = undefined
    this.#discard(this.#link === 'opening' || (failure.type === 'retry' && failure.isBroken === true))
    this.#delay.start(this.attempts.failed(failure))
    this.wake()
  }

  /** Only closing the sink ends batches that are sent. */
  #discard(isBroken: boolean): void {
    this.#draft = undefined
    if (isBroken || this.#sent.length > 0) this.#close()
  }
}
