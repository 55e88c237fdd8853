import type { Message } from '../../base/message/message.ts'
import { isBacklogged } from '../../store/port.ts'
import { stepShift, stepsPerRun } from '../../base/util/tasks.ts'
import type { Lane } from '../dispatch/lane.ts'
import { findExpired } from '../log/expired.ts'
import type { LogEntry } from '../log/tail.ts'
import { type Waiting, waitingIn } from './waiting.ts'
import type { WorkQueue } from './work-queue.ts'

/** Between two searches there is a pause of this many times the last search. */
const searchPauseFactor = 10
/** The least pause, except for a declared queue, whose clients use expiries as timers. */
const searchPauseMs = 1000

/**
 * Removes the expired messages of a queue. `messageTtlMs` ends in the order of arrival, so only the oldest waiting message of each
 * lane is checked for it. Expiries of single messages have no order, and are also searched.
 */
export class QueueExpiry {
  readonly #queue: WorkQueue
  /** No waiting message has an expiry of its own before this monotonic time. Undefined: the first search has not begun. */
  #nextOwnMs: number | undefined = undefined
  /** No waiting message reaches `messageTtlMs` before this Unix time. */
  #nextTtlMs = 0
  #nextSearchMs = 0
  #search: Generator<boolean, void> | undefined = undefined
  #checksOldest = false
  /** The monotonic times at which the last complete check of the oldest messages, and the last complete search, have begun. */
  #checkedMs = -Infinity
  #searchedMs = -Infinity
  /** By priority: consumers have had their chance to get the messages before this offset, and its value at the next tick. */
  readonly #offered: number[] = []
  readonly #offeredAtTick: number[] = []
  #steps = 0

  constructor(queue: WorkQueue) {
    this.#queue = queue
  }

  /** `messageTtlMs` may have changed. */
  configured(): void {
    this.#nextTtlMs = 0
  }

  added({ expiresAtMs }: Message): void {
    if (expiresAtMs !== Infinity && this.#nextOwnMs !== undefined)
      this.#nextOwnMs = Math.min(this.#nextOwnMs, expiresAtMs)
    if (this.#nextTtlMs === Infinity) this.#nextTtlMs = 0
  }

  /** A declared queue first offers a new message to the consumers that wait, because the sync alone would use up a TTL of 0. */
  isExpired({ priority, log }: Lane, { offset, atMs, message }: LogEntry, nowMs: number): boolean {
    const { definition, context } = this.#queue
    const { messageTtlMs, declared } = definition
    if (message.expiresAtMs > nowMs && (messageTtlMs === undefined || atMs + messageTtlMs > context.clock.wall()))
      return false
    return declared === undefined || offset < Math.max(this.#offered[priority] ?? 0, log.inheritedEnd)
  }

  tick(nowMs: number): void {
    const { dispatcher, definition, context } = this.#queue
    if (definition.declared !== undefined)
      for (const { priority, log } of dispatcher.lanes) {
        this.#offered[priority] = Math.max(this.#offered[priority] ?? 0, this.#offeredAtTick[priority] ?? 0)
        this.#offeredAtTick[priority] = this.#queue.endOf(log)
      }
    const isTtlDue = definition.messageTtlMs !== undefined && context.clock.wall() >= this.#nextTtlMs
    this.#checksOldest ||= isTtlDue || nowMs >= (this.#nextOwnMs ?? Infinity) || this.#hasReturned()
    if (nowMs >= Math.max(this.#nextOwnMs ?? 0, this.#nextSearchMs)) this.#search ??= this.#searchAll(nowMs)
    if (this.#checksOldest || this.#search !== undefined) dispatcher.wake()
  }

  /** Call it after each run of the dispatcher. */
  run(): void {
    const { dispatcher, definition } = this.#queue
    const hasDeadlines = definition.messageTtlMs !== undefined || this.#nextOwnMs !== Infinity
    if (hasDeadlines && definition.declared !== undefined && !dispatcher.members.all.some(({ ready }) => ready))
      for (const { priority, log } of dispatcher.lanes) this.#offered[priority] = log.end
    this.#steps = stepsPerRun
    if (this.#checksOldest) this.#checksOldest = !this.#removeOldest()
    // The search waits, so that messages which expire in their order also leave in it.
    if (!this.#checksOldest) this.#continueSearch()
  }

  /** Removes what has expired since the last tick, as far as one run can. */
  catchUp(): void {
    const { definition, context } = this.#queue
    this.#checksOldest ||= definition.messageTtlMs !== undefined || context.clock.now() >= (this.#nextOwnMs ?? 0)
    this.run()
  }

  /** Whether all messages that had expired by this monotonic time are removed. Call it after `catchUp`. */
  hasReached(dueMs: number): boolean {
    if (this.#checksOldest && this.#checkedMs < dueMs) return false
    return this.#searchedMs >= dueMs || (this.#search === undefined && (this.#nextOwnMs ?? -Infinity) > dueMs)
  }

  /** Whether a message may be back from a consumer, and be older than the one that has given `#nextTtlMs`. */
  #hasReturned(): boolean {
    const { dispatcher, definition } = this.#queue
    if (definition.messageTtlMs === undefined) return false
    return dispatcher.lanes.reduce((sum, { size }) => sum + size, 0) > dispatcher.inFlight
  }

  /** False: it continues in a later run. */
  #removeOldest(): boolean {
    const queue = this.#queue
    const { messageTtlMs = Infinity } = queue.definition
    const nowMs = queue.context.clock.now()
    let nextTtlMs = Infinity
    for (const lane of queue.dispatcher.lanes) {
      const end = queue.endOf(lane.log)
      if (end < lane.log.end) nextTtlMs = 0
      for (const waiting of waitingIn(lane, end)) {
        const entry = this.#takeStep() ? lane.log.read(waiting[0]) : undefined
        if (entry === undefined) return false
        if (!this.isExpired(lane, entry, nowMs)) {
          nextTtlMs = Math.min(nextTtlMs, entry.atMs + messageTtlMs)
          break
        }
        if (!this.#drop(lane, waiting, entry.message)) return false
      }
    }
    this.#nextTtlMs = nextTtlMs
    this.#checkedMs = nowMs
    return true
  }

  #continueSearch(): void {
    while (this.#search !== undefined && this.#takeStep()) {
      const step = this.#search.next()
      if (step.done === true) this.#search = undefined
      else if (this.#queue.letters.isBlocked) {
        // The search has passed the refused message, so it begins again.
        this.#search = undefined
        this.#nextOwnMs = 0
      } else if (!step.value) return
    }
  }

  /** Messages that the dispatcher has read are checked when they are the oldest, or are delivered. */
  *#searchAll(startMs: number): Generator<boolean, void> {
    const { context, dispatcher, definition } = this.#queue
    const { offsetMs } = context.queues.store
    this.#nextOwnMs = Infinity
    for (const lane of dispatcher.lanes) {
      const expired = (entry: LogEntry): void => {
        if (entry.offset >= lane.cursor && this.isExpired(lane, entry, startMs))
          this.#drop(lane, [entry.offset], entry.message)
      }
      const nextMs = yield* findExpired(lane.log, { nowMs: startMs, offsetMs, expired })
      this.#nextOwnMs = Math.min(this.#nextOwnMs, nextMs)
    }
    const nowMs = context.clock.now()
    this.#searchedMs = startMs
    this.#nextSearchMs =
      nowMs + Math.max(definition.declared ? 0 : searchPauseMs, (nowMs - startMs) * searchPauseFactor)
  }

  /** Dead letters must not be written faster than the disk takes them. Then the next tick continues. */
  #takeStep(): boolean {
    const { dispatcher, context, definition, letters } = this.#queue
    if (letters.isBlocked) return false
    if (definition.deadLetterExchange !== undefined && isBacklogged(context.queues.store)) return false
    if (this.#steps-- > 0) return true
    dispatcher.wake()
    return false
  }

  #drop(lane: Lane, waiting: Waiting, message: Message): boolean {
    this.#steps -= message.bytes >> stepShift
    return this.#queue.drop(lane, waiting, message, 'expired')
  }
}
