import type { StreamStart } from '../destinations/consumer.ts'
import type { Host } from '../host.ts'
import type { Tasks } from '../services/tasks.ts'
import { Attempts, OneShotTimer } from './attempts.ts'
import type { LoadedOutput } from './definition.ts'
import { Draft } from './draft.ts'
import { RecentOutcomes } from './outcomes.ts'
import { resume, rewound } from './resume.ts'
import type { Blocked, OpenResult, Retry, SendResult, Sink } from './sink.ts'
import type { OutputSource, OutputProgress, Rejection } from './source.ts'

/** A run ends after this time or these messages, so that clients do not wait. */
const slice = { ms: 2, messages: 1024 }
/** Least time between two batches that are not full. */
const lingerMs = 5
/** Longest wait for the answers to sent batches before a sink is closed. They are sent again otherwise. */
const graceMs = 2000
/** Bounds `OutputProgress.rejected`, which is stored with each batch. */
const maxRejectedAhead = 1024
/** The share of rejected messages is that among about so many of the last ones. */
const recentMessages = 200

export interface ReaderContext {
  readonly host: Host
  readonly tasks: Tasks
  readonly source: OutputSource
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
 * After a failure, all batches are discarded and read again from `progress.offset`.
 */
export class OutputReader {
  readonly counts = { sent: 0, skipped: 0, undecided: 0, expired: 0, deadLetters: 0 }
  readonly attempts: Attempts
  readonly outcomes: RecentOutcomes
  /** Call it when the source has more to read. */
  readonly wake: () => void
  readonly #host: Host
  readonly #source: OutputSource
  readonly #delay: OneShotTimer
  readonly #linger: OneShotTimer
  readonly #grace: OneShotTimer
  /** Undefined: nothing is sent. */
  #target: Target | undefined = undefined
  #change: { readonly target: Target | undefined; readonly done: (() => void)[] } | undefined = undefined
  #link: 'closed' | 'opening' | 'open' = 'closed'
  /** Callbacks of an earlier connection are ignored. */
  #connection = 0
  #sent: Draft[] = []
  #draft: Draft | undefined = undefined
  /** The draft is complete, and is sent when no change waits for the disk. */
  #isSealed = false
  #syncs = 0
  /** Most messages in a batch: halved by a rejection, and doubled again once the bad message is behind. */
  #size = Infinity
  /** A message before this offset is rejected, and is not found yet. */
  #suspectEnd = 0
  #recent = { accepted: 0, rejected: 0 }

  constructor({ host, tasks, source }: ReaderContext) {
    this.#host = host
    this.#source = source
    this.attempts = new Attempts(host)
    this.outcomes = new RecentOutcomes(host)
    this.wake = tasks.create(() => this.#run())
    this.#delay = new OneShotTimer(host.clock, this.wake)
    this.#linger = new OneShotTimer(host.clock, this.wake)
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
    else if (!this.#grace.isRunning) {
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
    this.#suspectEnd = 0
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
    this.#close()
    // A bridge sends its last acknowledgements when the disk has the messages. The next connection must not come before them.
    if (wasOpen && change.target !== undefined) this.#sync()
    this.#grace.stop()
    this.#linger.stop()
    this.#target = change.target
    if (change.target !== undefined) this.outcomes.reset()
    this.#size = change.target?.batch ?? 0
    this.#suspectEnd = 0
    this.attempts.failure = undefined
    this.retry()
    for (const done of change.done) done()
  }

  #run(): void {
    const target = this.#target
    if (this.#change !== undefined) return this.#sent.length === 0 ? this.#applyChange() : undefined
    if (target === undefined || this.#delay.isRunning || this.#syncs > 0 || !this.#source.mayRun()) return
    if (this.#link === 'closed') this.#open(target.sink)
    if (this.#link !== 'open') return
    const draft = (this.#draft ??= this.#newDraft(target))
    if (draft === undefined) return
    if (this.#isSealed) this.#send(draft)
    else if (this.#fill(draft)) this.#seal(draft)
    this.wake()
  }

  #open(sink: Sink): void {
    const connection = this.#connection
    this.#link = 'opening'
    sink.open(
      (result) => connection === this.#connection && this.#opened(result),
      (why) => connection === this.#connection && this.#fail({ type: 'retry', why, isBroken: true }),
      this.#source.progress.stream,
    )
  }

  #opened(result: OpenResult): void {
    if (result.type !== 'open') return this.#fail(result)
    this.#link = 'open'
    this.wake()
    if (resume(this.#source, result, this.#host.log)) this.#sync()
  }

  #close(): void {
    this.#connection++
    if (this.#link !== 'closed') this.#target!.sink.close()
    this.#link = 'closed'
    this.#sent = []
    this.#draft = undefined
  }

  /** Undefined: nothing can be read now. */
  #newDraft({ sink, when, batch }: Target): Draft | undefined {
    const source = this.#source
    const { progress } = source
    const last = this.#sent.at(-1)
    const isCareful = this.#size < batch || progress.rejected.length > maxRejectedAhead
    if (this.#sent.length >= (isCareful ? 1 : sink.window)) return undefined
    // Retention may have moved the progress past the sent batches.
    const start = last !== undefined && last.end.offset > progress.offset ? last.end : progress
    if (this.#linger.isRunning && source.end - start.offset < this.#size) return undefined
    if (source.read(start.offset, false) !== undefined) {
      this.#isSealed = false
      return new Draft(sink.batch(), start, { when, log: this.#host.log, outcomes: this.outcomes })
    }
    if (last === undefined && start.offset >= source.end) this.attempts.recovered()
    return undefined
  }

  /** False: the time of this run is over. */
  #fill(draft: Draft): boolean {
    const { clock } = this.#host
    const source = this.#source
    const letters = source.progress.rejected.length > 0 ? new Set(source.progress.rejected) : undefined
    const startMs = clock.now()
    for (let step = 1; ; step++) {
      if (!draft.continue()) {
        if (draft.isFull(this.#size)) break
        const record = source.read(draft.end.offset, false)
        if (record === undefined) {
          if (draft.count > 0) this.#linger.start(lingerMs)
          break
        }
        draft.add(record, letters?.has(record.offset) === true, startMs)
      }
      if (step >= slice.messages || (step % 4 === 0 && clock.now() >= startMs + slice.ms)) return false
    }
    return true
  }

  #seal(draft: Draft): void {
    this.#isSealed = true
    if (draft.rejections.length > 0 && !this.#reject(draft.rejections, draft.count, this.#source.progress)) return
    if (this.#syncs === 0) this.#send(draft)
  }

  #send(draft: Draft): void {
    this.#draft = undefined
    const last = this.#sent.at(-1)
    if (draft.count > 0) {
      const connection = this.#connection
      this.#sent.push(draft)
      draft.batchEnd = draft.end.offset
      draft.batch.send({ ...draft.end }, (result) => connection === this.#connection && this.#answered(draft, result))
    } else if (last === undefined) this.#complete(draft, [])
    else last.append(draft)
  }

  #answered(draft: Draft, result: SendResult): void {
    if (draft !== this.#sent[0])
      return this.#fail({ type: 'retry', why: 'the answers are out of order', isBroken: true })
    this.#sent.shift()
    this.wake()
    if (result.type === 'retry' || result.type === 'blocked') return this.#fail(result)
    if (result.type === 'confirmed') {
      if (!this.#complete(draft, result.rejected ?? [])) return
      if (draft.end.offset >= this.#suspectEnd) this.#size = Math.min(this.#size * 2, this.#target!.batch)
    } else if (draft.count > 1) {
      this.#size = Math.ceil(draft.count / 2)
      this.#suspectEnd = draft.end.offset
      this.#discard(false)
    } else {
      if (!this.#complete(draft, [{ offset: draft.first, why: result.why }])) return
      this.#suspectEnd = 0
      this.#discard(false)
    }
    this.attempts.succeeded()
  }

  /** Stores the progress after a batch. False: the output is blocked instead. */
  #complete(draft: Draft, rejections: readonly Rejection[]): boolean {
    const before = this.#source.progress
    const { offset, atMs } = draft.end.offset > before.offset ? draft.end : before
    const rejected = before.rejected.length === 0 ? before.rejected : before.rejected.filter((at) => at >= offset)
    const accepted = draft.count - rejections.length
    const progress = { ...before, offset, atMs, rejected, sent: accepted > 0 ? draft.batchEnd : before.sent }
    if (rejections.length === 0) this.#source.save(progress)
    else if (!this.#reject(rejections, accepted, progress)) return false
    this.#remember(accepted, 0)
    this.outcomes.answered(accepted, rejections)
    this.counts.sent += accepted
    this.counts.skipped += draft.skipped
    this.counts.expired += draft.expired
    this.counts.undecided += draft.undecided
    return true
  }

  /**
   * Writes dead letters. When nearly all messages are rejected, the cause is probably the setup, and the limit of dead letters would
   * remove them one by one. Then the output is blocked instead, and the result is false.
   * @param accepted other messages in the same batch
   */
  #reject(rejections: readonly Rejection[], accepted: number, progress: OutputProgress): boolean {
    const recent = this.#recent
    const isMost = recent.rejected + rejections.length > 9 * (recent.accepted + accepted)
    if (isMost && this.#source.displacesLetters(rejections)) {
      const summary = 'nearly all messages are rejected, and there is no room for more dead letters'
      this.#fail({ type: 'blocked', why: `${summary}: ${rejections[0]!.why}`, summary })
      return false
    }
    const ahead = rejections.map(({ offset }) => offset).filter((offset) => offset >= progress.offset)
    this.#source.reject(rejections, { ...progress, rejected: [...progress.rejected, ...ahead] })
    this.#remember(0, rejections.length)
    this.counts.deadLetters += rejections.length
    // A destination that has stored a later position never gets these messages again.
    this.#sync()
    return true
  }

  #remember(accepted: number, rejected: number): void {
    const recent = this.#recent
    const scale = Math.min(1, recentMessages / (recent.accepted + recent.rejected || 1))
    recent.accepted = recent.accepted * scale + accepted
    recent.rejected = recent.rejected * scale + rejected
  }

  #sync(): void {
    this.#syncs++
    this.#source.whenDurable(() => {
      this.#syncs--
      this.wake()
    })
  }

  #fail(failure: Retry | Blocked): void {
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
