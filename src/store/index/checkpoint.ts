import type { Clock, DiskError } from '../../base/host.ts'
import type { Lsn, StateSource } from '../port.ts'
import type { DirtyRows, StoredTable, Tables } from '../tables/tables.ts'
import { chunkOf, TrackedSession, type DirtySessions } from './dirty-sessions.ts'
import { FrameWriter, type Meta } from './format.ts'
import type { IndexWriter } from './writer.ts'

/** What a checkpoint needs from the store. */
export interface CheckpointContext {
  readonly clock: Clock
  readonly index: IndexWriter
  readonly dirtySessions: DirtySessions
  readonly tables: Tables
  readonly offsetMs: number
  /** A frame of this size is written. */
  readonly frameBytes: number
  readonly source: StateSource
  readonly log: { readonly next: Lsn; readonly durable: Lsn }
  /** Segments that are needed now must stay until the next checkpoint. */
  checkpointStarted(): void
  /** Appends an empty record that is synced, together with everything before it. Returns its lsn. */
  appendMark(): Lsn
  /** The content of the checkpoint record. */
  meta(replayFrom: Lsn): Meta
  /** The index contains all changes before `replayFrom`. */
  checkpointFinished(replayFrom: Lsn): void
  /** The disk is full, or a file cannot be opened. The next checkpoint writes these changes. */
  checkpointRefused(error: DiskError): void
}

/** Bytes that are encoded in one turn of the event loop: about a millisecond. */
const turnBytes = 64 * 1024
/** Cost of each item besides its bytes. */
const itemBytes = 64

/**
 * Writes the changes since the last checkpoint to the index, or the whole state if the index needs it, while the broker
 * continues.
 *
 *   replayFrom = next ─▶ encode some sessions in each turn ─▶ write a frame ─▶ … ─▶ append a mark to the log
 *     ─▶ wait until the mark is durable ─▶ write the last frame
 *
 * Each session is encoded at a different time, with the lsn of that time. A start replays the log from `replayFrom`,
 * and skips the records that a session contains already. The index must not contain changes that the log may still
 * lose. So the last frame, which makes the checkpoint valid, is written only when everything before the mark is
 * durable.
 */
export class Checkpoint {
  readonly #context: CheckpointContext
  #frame = new FrameWriter()
  /** Encodes one item in each step. Undefined: no checkpoint is running. */
  #work: Generator<void, void, void> | undefined = undefined
  #replayFrom: Lsn = 0
  // What is dirty again if the checkpoint is refused.
  #sessions: TrackedSession[] = []
  #topics = new Set<string>()
  readonly #rows = new Map<StoredTable, DirtyRows>()
  /** Lsn of the mark that the last frame waits for; 0: it does not wait. */
  #mark: Lsn = 0

  constructor(context: CheckpointContext) {
    this.#context = context
  }

  get running(): boolean {
    return this.#work !== undefined
  }

  /** Does nothing if a checkpoint is running. @param rewrites see `IndexWriter.begin` */
  start(rewrites = false): void {
    if (this.running) return
    const { dirtySessions, tables, log, index } = this.#context
    this.#context.checkpointStarted()
    this.#replayFrom = log.next
    this.#sessions = dirtySessions.dirty
    this.#topics = dirtySessions.dirtyTopics
    dirtySessions.dirty = []
    dirtySessions.dirtyTopics = new Set()
    for (const table of tables.byNumber.values()) this.#rows.set(table, table.takeDirty())
    try {
      this.#work = index.begin(rewrites) ? this.#encodeAll() : this.#encodeChanges()
    } catch (error) {
      return this.#refused(error as DiskError)
    }
    this.#encodeInTurns()
  }

  /** Cancels the running checkpoint. As after a crash, its frames are ignored, because the last one is missing. */
  stop(): void {
    this.#mark = 0
    this.#reset()
  }

  /** More of the log is durable. */
  progress(): void {
    if (this.#mark === 0 || this.#context.log.durable <= this.#mark) return
    this.#mark = 0
    this.#frame.checkpoint(this.#context.meta(this.#replayFrom))
    this.#context.index.finish(this.#frame.frame, (refusal) => {
      if (!this.running) return
      if (refusal) return this.#refused(refusal)
      this.#reset()
      this.#context.checkpointFinished(this.#replayFrom)
    })
  }

  #encodeInTurns(): void {
    this.#context.clock.endOfTurn(() => {
      if (!this.running) return
      const turnEnd = this.#frame.bytes + turnBytes
      const { frameBytes } = this.#context
      let isOver = false
      for (
        let bytes = this.#frame.bytes;
        !isOver && bytes < turnEnd && this.#frame.bytes < frameBytes;
        bytes += itemBytes
      ) {
        const before = this.#frame.bytes
        isOver = this.#work!.next().done === true
        bytes += this.#frame.bytes - before
      }
      if (isOver) this.#mark = this.#context.appendMark()
      else if (this.#frame.bytes < frameBytes) this.#encodeInTurns()
      else
        this.#context.index.append(this.#frame.frame, (refusal) => {
          if (!this.running) return
          if (refusal) return this.#refused(refusal)
          this.#frame.clear()
          this.#encodeInTurns()
        })
    })
  }

  /** The index has discarded all frames of this checkpoint. */
  #refused(error: DiskError): void {
    const { dirtySessions } = this.#context
    const current = (tracked: TrackedSession): TrackedSession => dirtySessions.track(tracked.number) ?? tracked
    dirtySessions.dirty = [...new Set([...this.#sessions, ...dirtySessions.dirty].map(current))]
    for (const tracked of dirtySessions.dirty) {
      tracked.headChanged = tracked.queueChanged = true
      tracked.appendedFrom = 0
      tracked.dirty = true
    }
    for (const topic of this.#topics) dirtySessions.dirtyTopics.add(topic)
    for (const [table, dirty] of this.#rows) for (const key of dirty.keys()) table.markDirty(key)
    this.#reset()
    this.#context.checkpointRefused(error)
  }

  #reset(): void {
    this.#work = undefined
    this.#sessions = []
    this.#topics = new Set()
    this.#rows.clear()
    // A large message may have enlarged its buffer.
    this.#frame = new FrameWriter()
  }

  /** Encodes the changes since the last checkpoint. */
  *#encodeChanges(): Generator<void, void, void> {
    for (let at = this.#sessions.length - 1; at >= 0; at--) {
      const rest = this.#encodeSession(this.#sessions[at]!)
      if (rest) yield* rest
      yield
    }
    for (const topic of this.#topics) {
      this.#encodeRetained(topic)
      yield
    }
    for (const [table, dirty] of this.#rows) yield* this.#encodeRows(table, dirty.keys())
  }

  /** Encodes the whole state, for new files. */
  *#encodeAll(): Generator<void, void, void> {
    const { dirtySessions, source } = this.#context
    for (const known of dirtySessions.byNumber.values()) {
      // A session stays in its small form, unless it has got messages that are only in memory: see `indexedNext`.
      const isUnchanged =
        !(known instanceof TrackedSession) && (source.session(known.number)?.queue?.next ?? 0) === known.next
      const tracked = isUnchanged ? TrackedSession.ofIndexed(known) : dirtySessions.track(known.number)!
      tracked.headChanged = tracked.queueChanged = true
      tracked.appendedFrom = 0
      const rest = this.#encodeSession(tracked)
      if (rest) yield* rest
      yield
    }
    for (const topic of source.retainedTopics()) {
      this.#encodeRetained(topic)
      yield
    }
    for (const table of this.#rows.keys()) yield* this.#encodeRows(table, table.presentKeys())
  }

  /** Rows that are added meanwhile are in the log. */
  *#encodeRows(table: StoredTable, keys: Iterable<string>): Generator<void, void, void> {
    for (const key of keys) {
      this.#frame.row(table, key)
      yield
    }
  }

  /** @returns the steps that are left for a queue with several chunks to write */
  #encodeSession(tracked: TrackedSession): Generator<void, void, void> | undefined {
    const { source, log, offsetMs, dirtySessions } = this.#context
    const { number, headChanged, queueChanged, appendedFrom, changedChunks } = tracked
    tracked.dirty = tracked.headChanged = tracked.queueChanged = false
    tracked.appendedFrom = undefined
    tracked.changedChunks = undefined
    const state = tracked.ended ? undefined : source.session(number)
    if (state === undefined) {
      if (tracked.indexed) this.#frame.ended(number)
      return undefined
    }
    tracked.indexed = true
    if (headChanged) this.#frame.session(state, log.next, offsetMs)
    const { queue } = state
    const head = queue?.head ?? 0
    const end = queue?.next ?? 0
    if (queueChanged) tracked.indexedNext = end
    dirtySessions.untrack(tracked)
    if (!queueChanged) return undefined
    this.#frame.queue(number, log.next, head, end, state.incoming())
    if (queue === undefined || head === end) return undefined
    const from = chunkOf(head)
    const last = chunkOf(end - 1)
    const appended = appendedFrom === undefined ? Infinity : Math.max(from, chunkOf(appendedFrom))
    if (changedChunks === undefined && appended >= last) {
      if (appended === last) this.#frame.entries(number, queue, last)
      return undefined
    }
    const chunks = [...(changedChunks ?? [])].filter((chunk) => chunk >= from && chunk < appended)
    for (let chunk = appended; chunk <= last; chunk++) chunks.push(chunk)
    return this.#encodeChunks(number, chunks)
  }

  /** Changes of the queue while its chunks are encoded are in the log behind the lsn of its record, and are replayed. */
  *#encodeChunks(number: number, chunks: readonly number[]): Generator<void, void, void> {
    for (const chunk of chunks) {
      const queue = this.#context.source.session(number)?.queue
      if (queue) this.#frame.entries(number, queue, chunk)
      yield
    }
  }

  #encodeRetained(topic: string): void {
    const { source, offsetMs } = this.#context
    const message = source.retained(topic)
    if (message === undefined) this.#frame.cleared(topic)
    else this.#frame.retained(message, offsetMs, source.retainedTime?.(topic))
  }
}
