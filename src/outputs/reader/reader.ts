import type { StreamStart } from '../../destinations/consumer.ts'
import type { Clock, Host } from '../../base/host.ts'
import { StateMachine } from '../../base/util/state-machine.ts'
import type { Tasks } from '../../base/util/tasks.ts'
import type { LoadedOutput } from '../definition.ts'
import type { BatchEnd, Blocked, FoundPosition, OpenResult, Retry, SendResult, Sink } from '../sink.ts'
import type { OutputSource } from '../source/source.ts'
import { isAfterRestore, skipCovered } from './after-restore.ts'
import { Attempts, OneShotTimer } from './attempts.ts'
import { BatchLimit } from './batch-size.ts'
import { SinkConnection } from './connection.ts'
import type { ConversionMemory } from './conversion-memory.ts'
import { Deferrals } from './deferrals.ts'
import { PlannedDraft } from './planned-draft.ts'
import { LetterGuard } from './letter-guard.ts'
import { RecentOutcomes } from './outcomes.ts'
import { BatchPlanner } from './planner.ts'
import { Probes } from './probes.ts'
import { ProgressWriter } from './progress.ts'
import { type ReaderEvent, type ReaderState, readerTransitions } from './reader-states.ts'
import { BatchResults, isBroken } from './results.ts'
import { fencePosition, isCurrentPlace, resume, rewound } from './resume.ts'
import { UnconfirmedBatch } from './unconfirmed.ts'

/** Longest wait for the answers to sent batches before a sink is closed. The batches are sent again otherwise. */
const graceMs = 2000
/** Time in which a previous source takes over for a refill, so that its messages come first. */
const previousSourceMs = 2000

export interface ReaderContext {
  readonly host: Host
  readonly tasks: Tasks
  readonly source: OutputSource
  readonly memory: ConversionMemory
}

/** What the parts of a reader share. */
export interface ReaderParts {
  readonly clock: Clock
  readonly source: OutputSource
  readonly attempts: Attempts
  readonly outcomes: RecentOutcomes
  readonly limit: BatchLimit
  readonly guard: LetterGuard
  readonly probes: Probes
  readonly deferrals: Deferrals
  readonly progress: ProgressWriter
  readonly unconfirmed: UnconfirmedBatch
  readonly wake: () => void
}

/** Where an output sends: the sink for that target, and the settings that belong to it. */
export interface Target extends Pick<LoadedOutput, 'when' | 'batch'> {
  readonly sink: Sink
}

/**
 * Sends the messages of a source to a sink, in order. `readerTransitions` has its states.
 *
 *   progress.offset                                          source.end
 *   ▼ [ sent ][ sent ][ draft … ]   not read yet                      ▼
 *
 *   BatchPlanner ─▶ PlannedDraft ─▶ SinkConnection ─▶ BatchResults ─▶ ProgressWriter
 *
 * After a failure, all batches are discarded and read again from `progress.offset`.
 */
export class OutputReader {
  readonly attempts: Attempts
  readonly outcomes: RecentOutcomes
  readonly deferrals: Deferrals
  /** Call it when the source has more to read. */
  readonly wake: () => void
  readonly #context: ReaderContext
  readonly #state = new StateMachine<ReaderState, never, ReaderEvent>(readerTransitions, 'stopped')
  readonly #planner: BatchPlanner
  readonly #results: BatchResults
  readonly #progress: ProgressWriter
  readonly #unconfirmed: UnconfirmedBatch
  readonly #grace: OneShotTimer
  /** Undefined in the state `stopped`. */
  #target: Target | undefined = undefined
  /** The target that follows, in the states `draining` and `drained`. */
  #change: { readonly target: Target | undefined; readonly done: (() => void)[] } | undefined = undefined
  /** Its sink is that of the previous target while an unconfirmed batch is settled. */
  #connection: SinkConnection | undefined = undefined
  /** The batch of the states `filling` and `sealed`. */
  #draft: PlannedDraft | undefined = undefined
  /** The next step of `skipCovered`, in the state `opening`. */
  #skipStep: (() => void) | undefined = undefined

  constructor(context: ReaderContext) {
    const { host, tasks, source, memory } = context
    const { clock } = host
    const wake = tasks.create(() => {
      const isFilling = this.#run()
      if (!isFilling) memory.leave(this)
    })
    const attempts = new Attempts(host, wake)
    const outcomes = new RecentOutcomes(host)
    const limit = new BatchLimit()
    const guard = new LetterGuard(source)
    const probes = new Probes(clock, source)
    const unconfirmed = new UnconfirmedBatch(clock, source)
    const progress = new ProgressWriter({ source, guard, outcomes, wake })
    const deferrals = new Deferrals({ clock, source, progress, wake })
    const parts = { clock, source, attempts, outcomes, limit, guard, probes, deferrals, progress, unconfirmed, wake }
    this.wake = wake
    this.deferrals = deferrals
    this.attempts = attempts
    this.outcomes = outcomes
    this.#context = context
    this.#planner = new BatchPlanner(parts)
    this.#results = new BatchResults(parts)
    this.#progress = progress
    this.#unconfirmed = unconfirmed
    this.#grace = new OneShotTimer(clock, () => this.#applyChange())
    // The identity of a new stream and the last dead letters must survive a crash before a target relies on them.
    progress.sync()
  }

  get counts(): ProgressWriter['counts'] {
    return this.#progress.counts
  }

  get isOpen(): boolean {
    return this.#connection !== undefined && !this.#state.is('opening') && !this.#state.is('fencing')
  }

  /** Batches wait for their answers. */
  get isBusy(): boolean {
    return this.#connection !== undefined && this.#connection.sent.length > 0
  }

  /** Closes the current sink when it has answered, and continues with another one. @param done called when the sink is closed */
  use(target: Target | undefined, done: () => void = () => {}): void {
    this.#change = { target, done: [...(this.#change?.done ?? []), done] }
    if (!this.isBusy) return this.#applyChange()
    this.#draft = undefined
    this.#state.advance('drain')
    if (this.#grace.isRunning && target !== undefined) return
    this.#grace.start(graceMs)
    this.#target?.sink.settle?.()
  }

  /** Closes the sink at once. */
  stop(): void {
    this.use(undefined)
    this.#applyChange()
  }

  /** Ends the back-off. */
  retry(): void {
    this.attempts.endBackOff()
    this.wake()
  }

  rewind(to: StreamStart): void {
    const { source } = this.#context
    this.#close()
    source.save(rewound(source, to))
    this.#unconfirmed.settled()
    this.#forget()
    this.outcomes.reset()
    this.#progress.sync()
    this.#applyChange()
    this.retry()
  }

  /** Takes the steps that are possible now. True: the time slice has ended inside a batch. */
  #run(): boolean {
    const { source } = this.#context
    const state = this.#state
    const progress = this.#progress
    const target = this.#target
    if (state.is('draining') || state.is('drained')) {
      if (!this.isBusy) this.#applyChange()
      return false
    }
    if (target !== undefined && !this.isBusy && this.attempts.takeFreshStart()) {
      this.#close()
      target.sink.forgetTarget?.()
    }
    if (progress.hasQueuedLetters && source.mayRun()) {
      progress.writeQueuedLetters()
      return false
    }
    if (this.#skipStep !== undefined && source.mayRun()) {
      this.#skipStep()
      return false
    }
    const isIdle = target !== undefined && this.#draft === undefined && this.#connection?.sent[0]?.plan.type !== 'retry'
    if (isIdle && source.mayRun() && this.deferrals.maintain()) return false
    if (target === undefined || progress.isSyncing || !source.mayRun() || this.#planner.mustWait) return false
    if (state.is('closed')) this.#open(target.sink)
    const connection = this.#connection
    if (connection === undefined) return false
    if (state.is('ready')) this.#begin(connection, target)
    const draft = this.#draft
    if (draft === undefined) return false
    if (state.is('filling')) this.#fill(draft)
    if (state.is('sealed') && !progress.isSyncing) this.#send(connection, draft)
    if (draft.awaited) void draft.awaited.then(this.wake)
    else this.wake()
    return state.is('filling') && !draft.awaited
  }

  #open(sink: Sink): void {
    const { source } = this.#context
    const { progress, losses } = source
    const coverage = isAfterRestore(source) ? { generation: progress.generation, offset: progress.offset } : undefined
    const connection = new SinkConnection(sink)
    this.#state.advance('open')
    this.#connection = connection
    connection.open(
      progress.stream,
      {
        unsettledPlace: this.#unconfirmed.place,
        previousStreams: losses?.previousStreams,
        ...(coverage && { coverage }),
      },
      (result) => this.#opened(connection, result),
      (why) => this.#lost(why),
    )
  }

  #opened(connection: SinkConnection, result: OpenResult): void {
    const { source } = this.#context
    const unconfirmed = this.#unconfirmed
    const isPrevious = connection.sink !== this.#target?.sink
    if (result.type !== 'open') return this.#fail(isPrevious ? unconfirmed.failure(result) : result)
    if (unconfirmed.place !== undefined && !isCurrentPlace(source, result)) {
      const { sender } = unconfirmed
      if (sender === undefined || sender === connection.sink) return this.#fail(unconfirmed.failure())
      this.#close()
      return this.#open(sender)
    }
    if (result.coverage === undefined) return this.#resume(connection, result, 0)
    const steps = skipCovered(source, this.#progress, result)
    this.#skipStep = () => {
      const step = steps.next()
      this.wake()
      if (step.done !== true) return
      this.#skipStep = undefined
      this.#resume(connection, result, step.value)
    }
    this.wake()
  }

  #resume(connection: SinkConnection, result: FoundPosition, covered: number): void {
    const { source, host } = this.#context
    const isPrevious = connection.sink !== this.#target?.sink
    if (resume(source, result, host.log, covered)) {
      this.#forget()
      this.#progress.sync()
    }
    if (isPrevious || result.isUnsettled === true) return this.#fence(connection, result)
    this.#state.advance('opened')
    this.wake()
    if (source.losses?.checkPrevious(result) === true) this.attempts.wait(previousSourceMs)
  }

  /** Ends the use of a previous target, whose position is known now. */
  #fence(connection: SinkConnection, found: FoundPosition): void {
    const { source } = this.#context
    const position = fencePosition(source, found)
    this.#state.advance('fence')
    source.whenDurable(() => connection.fence(position, (result) => this.#fenced(result)))
  }

  #fenced(result: SendResult): void {
    if (result.type === 'retry' || result.type === 'blocked')
      return this.#fail({ ...this.#unconfirmed.failure(result), type: result.type })
    this.#unconfirmed.settled()
    this.#unconfirmed.rest()
    this.#close()
    this.attempts.succeeded()
    this.wake()
  }

  #begin(connection: SinkConnection, { sink, when }: Target): void {
    const plan = this.#planner.next(connection)
    if (plan === undefined) return
    const { source, host } = this.#context
    this.#draft = new PlannedDraft(sink.batch(), plan, {
      source,
      host,
      when,
      outcomes: this.outcomes,
      deferrals: this.deferrals,
    })
    this.#state.advance('begin')
  }

  #fill(draft: PlannedDraft): void {
    const result = draft.fill(this.#context.memory, this)
    if (result === 'unfinished') return
    if (result === 'caughtUp') this.#planner.linger()
    this.#state.advance('seal')
    if (!this.#results.converted(draft)) this.#discardDraft()
  }

  #send(connection: SinkConnection, draft: PlannedDraft): void {
    if (draft.count > 0 && !this.#unconfirmed.maySend(connection.sink)) return this.#progress.sync()
    this.#draft = undefined
    this.#state.advance('send')
    if (draft.count === 0) return this.#results.empty(draft, connection.sent.at(-1))
    const coverage = connection.sink.fence && this.#coverageOf(draft, connection.sent.at(-1))
    const nowMs = this.#context.host.clock.now()
    connection.send(draft, coverage, nowMs, (result) => this.#answered(connection, draft, result))
  }

  /** @param last the batch before it, if that has no answer yet */
  #coverageOf({ end, probe }: PlannedDraft, last: PlannedDraft | undefined): BatchEnd['coverage'] {
    const { source } = this.#context
    if (probe?.type === 'far') return undefined
    const from = last?.batchEnd ?? source.progress.sent
    const runs = source.runsBetween?.(from, end.offset)
    return runs && { runs, passed: source.passedBetween?.(from, end.offset) ?? [] }
  }

  #answered({ sink, sent, sentMs }: SinkConnection, draft: PlannedDraft, result: SendResult): void {
    const isInOrder = draft === sent[0]
    if (!isInOrder || isBroken(result)) this.#unconfirmed.lost()
    if (!isInOrder) return this.#fail({ type: 'retry', why: 'the answers are out of order', isBroken: true })
    sent.shift()
    this.wake()
    const reaction = this.#results.answered(draft, result, sink, this.#context.host.clock.now() - sentMs)
    if (reaction.type === 'backOff') this.#fail(reaction.failure, reaction.probed)
    else if (reaction.type === 'readAgain') this.#discard(reaction.isBroken)
    if (!this.isBusy) this.#unconfirmed.idle()
  }

  /** A sink may close its connection because of a failure. The reason of that failure is the one that counts. */
  #lost(why: string): void {
    if (this.isBusy) this.#unconfirmed.lost()
    if (this.attempts.failure !== undefined && this.#planner.isBackingOff) this.#close()
    else this.#fail({ type: 'retry', why, isBroken: true })
  }

  /** @param probed where the probe began that has failed */
  #fail(failure: Retry | Blocked, probed?: number): void {
    this.#results.interrupted(probed)
    this.#discard(isBroken(failure))
    this.attempts.failed(failure)
    this.wake()
  }

  /** Only closing the sink ends batches that are sent. */
  #discard(mustClose: boolean): void {
    if (mustClose || this.isBusy || !this.isOpen) this.#close()
    else this.#discardDraft()
  }

  #discardDraft(): void {
    this.#draft = undefined
    this.#state.advance('discard')
  }

  #close(): void {
    const connection = this.#connection
    this.#connection = undefined
    this.#draft = this.#skipStep = undefined
    this.#state.advance('close')
    connection?.close()
  }

  #applyChange(): void {
    const change = this.#change
    if (change === undefined) return
    const { target } = change
    const wasOpen = this.isOpen
    this.#change = undefined
    if (this.isBusy) this.#unconfirmed.lost()
    this.#close()
    this.#unconfirmed.rest()
    // A bridge sends its last acknowledgements when the disk has the messages. The next connection must not come before them.
    if (wasOpen && target !== undefined) this.#progress.sync()
    this.#grace.stop()
    this.#target = target
    this.#state.advance(target === undefined ? 'stop' : 'start')
    this.#forget()
    this.attempts.continueWith(target?.sink)
    this.retry()
    for (const done of change.done) done()
  }

  #forget(): void {
    this.#results.forget(this.#target?.batch ?? 0)
    this.#planner.stopTimers()
    this.deferrals.reset(this.#target?.sink)
  }
}
