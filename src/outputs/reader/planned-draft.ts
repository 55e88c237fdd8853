import type { Host } from '../../base/host.ts'
import type { Batch, Position } from '../sink.ts'
import type { OutputSource } from '../source/source.ts'
import type { ConversionMemory } from './conversion-memory.ts'
import type { Deferrals, DeferredRetry } from './deferrals.ts'
import { Draft, type DraftContext } from './draft.ts'
import type { MessageProbe } from './probes.ts'

/** A time slice ends after this time or these messages, so that clients do not wait. */
const slice = { ms: 2, messages: 1024 }
/** They are stored in one step. */
const maxHeld = 1024

/** The messages of one batch: at most `size` of them, from `start` up to the offset before `to`. */
export type BatchPlan = { readonly start: Position; readonly size: number; readonly to: number } & (
  | { readonly type: 'inOrder' }
  /** It is not sent. See `LetterGuard.searched`. */
  | { readonly type: 'search' }
  | { readonly type: 'probe'; readonly probe: MessageProbe }
  | { readonly type: 'retry'; readonly retry: DeferredRetry }
)

interface PlannedDraftContext extends Pick<DraftContext, 'when' | 'outcomes'> {
  readonly source: OutputSource
  readonly host: Host
  readonly deferrals: Pick<Deferrals, 'holds'>
}

/** A draft that reads the messages of its plan from the source. */
export class PlannedDraft extends Draft {
  readonly plan: BatchPlan
  readonly probe: MessageProbe | undefined
  /** The messages that it has passed because their topics are deferred. */
  readonly held: (readonly [topic: string, offset: number])[] = []
  /** The offsets of a retry that the source no longer has. */
  readonly missing: number[] = []
  /** How many offsets of a retry are read. */
  #retried = 0
  readonly #deferrals: PlannedDraftContext['deferrals']
  readonly #source: OutputSource
  readonly #host: Host

  constructor(batch: Batch, plan: BatchPlan, { source, host, when, outcomes, deferrals }: PlannedDraftContext) {
    super(batch, plan.start, { when, log: host.log, outcomes: plan.type === 'inOrder' ? outcomes : undefined })
    this.plan = plan
    this.probe = plan.type === 'probe' ? plan.probe : undefined
    this.#source = this.probe?.source ?? source
    this.#host = host
    this.#deferrals = deferrals
  }

  override isFull(size: number): boolean {
    return super.isFull(size) || this.held.length >= maxHeld
  }

  override append(following: PlannedDraft): void {
    super.append(following)
    this.held.push(...following.held)
  }

  /**
   * Works for one time slice.
   * @param reader its place in the line for `memory`
   * @returns `unfinished`: the slice is over, other readers need the memory, or `awaited` is set.
   * `caughtUp`: complete, with the last message of the source
   */
  fill(memory: ConversionMemory, reader: object): 'unfinished' | 'complete' | 'caughtUp' {
    const { clock } = this.#host
    const source = this.#source
    const { type, size, to } = this.plan
    const isInOrder = type === 'inOrder'
    const leavesOut = this.probe?.leavesOut
    const done = source.progress.rejected.length > 0 ? new Set(source.progress.rejected) : undefined
    const startMs = clock.now()
    for (let step = 1; ; step++) {
      const bytes = this.heldBytes
      if (bytes === undefined) memory.leave(reader)
      else if (!memory.admits(reader, bytes)) return 'unfinished'
      const takesNext = !this.continue()
      if (this.awaited) return 'unfinished'
      if (takesNext && this.isFull(size)) return 'complete'
      if (takesNext && this.plan.type === 'retry') {
        if (!this.#addRetried(this.plan.retry, startMs)) return 'complete'
      } else if (takesNext) {
        // Out of order, a message that is still being read must not be taken for the end.
        const record = source.read(this.end.offset, !isInOrder)
        if (record === undefined || record.offset >= to) {
          if (!isInOrder) this.end.offset = to
          return isInOrder && record === undefined && this.count > 0 ? 'caughtUp' : 'complete'
        }
        const isLeftOut = done?.has(record.offset) === true || leavesOut?.(record) === true
        const isHeld = !isLeftOut && record.isDone !== true && this.#deferrals.holds(record)
        if (isHeld && isInOrder) this.held.push([record.message.topic.name, record.offset])
        this.add(record, isLeftOut || isHeld, startMs)
      }
      if (step >= slice.messages || clock.now() >= startMs + slice.ms) return 'unfinished'
    }
  }

  /** False: it has all. */
  #addRetried({ offsets }: DeferredRetry, nowMs: number): boolean {
    const offset = offsets[this.#retried++]
    if (offset === undefined) return false
    const record = this.#source.read(offset, true)
    if (record?.offset === offset) this.add(record, false, nowMs)
    else {
      this.missing.push(offset)
      this.end.offset = offset + 1
    }
    return true
  }
}
