import type { Clock } from '../../base/host.ts'
import type { Store } from '../../store/port.ts'
import { type CommandCatalog, rowBytes } from './catalog.ts'
import type { Command, CommandAnswer, Progress, RecipientName } from './command.ts'
import {
  chunkSize,
  type Circumstances,
  deriveProgress,
  isEnding,
  marksOf,
  outcomeAt,
  outcomeOf,
  stateOf,
  timeOf,
} from './outcomes.ts'
import { decodeAnswer, encodeReport, isReport, rowKey, rowKinds, timeOfAnswer } from './rows.ts'
import { commandLimits, type RecipientReason } from './states.ts'
import type { Chunk, StoredCommand } from './stored-command.ts'

/** A recipient has ended. */
export interface CommandEvent {
  readonly command: Command
  readonly name: RecipientName
  readonly progress: Progress
  readonly answer: CommandAnswer | undefined
}

/** The pause after a batch grows with its size, so that the outcomes of a large fleet share their writes. */
const batchPause = { msPerChunk: 1, maxMs: 600 } as const
/** Reasons for waiting are written this often, however often devices reconnect. */
const reasonPauseMs = 2000
/** An acknowledgement that is on its way gets this long before the leading node stores another ending. */
const graceMs = 1000
/** About 10,000 events a second, so that their subscribers can keep up. */
const endingsPerTick = 1000
/**
 * A write ends after this time, because the events of a whole chunk can take over 100 ms while V8 marks a large heap. Each write
 * stores the whole row of the chunk, so it takes a minimum of endings.
 */
const writeStep = { ms: 2, leastEndings: 8 } as const
/** Answers leave this part of the share to new commands. */
const reservedPart = 1 / 4

/** Writes outcomes in batches. The node that writes an ending publishes its event, in the same record of the store. */
export class OutcomeWriter {
  readonly #catalog: CommandCatalog
  readonly #store: Pick<Store, 'atomically' | 'full'>
  readonly #clock: Pick<Clock, 'now'>
  readonly #circumstances: Circumstances
  readonly #publish: (event: CommandEvent) => void
  // Chunks with a new state; with only new reasons for waiting; and those that are being written.
  readonly #advanced = new Set<Chunk>()
  readonly #explained = new Set<Chunk>()
  readonly #batch = new Set<Chunk>()
  /** In the order of the count of written chunks that each waits for. */
  readonly #waiters: { readonly written: number; readonly then: () => void }[] = []
  /** Those of `whenStored` while the store is full. */
  readonly #waitingForSpace: (() => void)[] = []
  #written = 0
  #batchAtMs = 0
  #reasonsAtMs = 0
  /** The next chunk in which the leading node looks for endings. */
  #sweep: { readonly stored: StoredCommand; number: number } | undefined = undefined
  #endingsLeft = 0

  constructor(
    catalog: CommandCatalog,
    store: Pick<Store, 'atomically' | 'full'>,
    clock: Pick<Clock, 'now'>,
    circumstances: Circumstances,
    publish: (event: CommandEvent) => void,
  ) {
    this.#catalog = catalog
    this.#store = store
    this.#clock = clock
    this.#circumstances = circumstances
    this.#publish = publish
  }

  /** Whether a new state is not written yet. */
  get isBehind(): boolean {
    return this.#advanced.size > 0 || this.#batch.size > 0
  }

  #hasRoomFor(answerBytes: number): boolean {
    return this.#catalog.roomBytes - answerBytes >= this.#catalog.limitBytes * reservedPart
  }

  /** @param outcome must win over the present one */
  record(chunk: Chunk, offset: number, outcome: string): void {
    chunk.record(offset, outcome)
    const waiting = stateOf(outcome) === 'waiting' ? this.#explained : this.#advanced
    waiting.add(chunk)
  }

  report(chunk: Chunk, offset: number, payload: Uint8Array, reason: RecipientReason | undefined): void {
    const before = chunk.outcomeAt(offset)
    const atMs = Math.max(this.#circumstances.wall(), timeOf(before) + 1)
    ;(chunk.answers ??= new Map()).set(offset, encodeReport(payload, atMs))
    this.record(chunk, offset, outcomeOf('acknowledged', atMs, reason, marksOf(before)))
    this.#catalog.review(chunk.owner)
  }

  answerAt(chunk: Chunk, offset: number): CommandAnswer | undefined {
    const isAnswered = stateOf(chunk.outcomeAt(offset)) === 'answered'
    const row = this.#answerRow(chunk, offset, isAnswered)
    // Another node can send the state, and be cut off before it sends the answer. That answer must not show as cut.
    const isMissing = row === undefined && (!isAnswered || this.#hasRoomFor(2 * commandLimits.answerBytes))
    return isMissing ? undefined : decodeAnswer(row)
  }

  /** The time in the row of an answer. Undefined: it has no row. */
  answerMsAt(chunk: Chunk, offset: number): number | undefined {
    const row = this.#answerRow(chunk, offset, true)
    return row === undefined ? undefined : timeOfAnswer(row)
  }

  #answerRow(chunk: Chunk, offset: number, isAnswered: boolean): string | undefined {
    const rows = [this.#catalog.rows.get(answerKey(chunk, offset)), chunk.answers?.get(offset)]
    return rows.filter((one) => one !== undefined && isReport(one) !== isAnswered).sort()[0]
  }

  /** Begins the next batch. On a full store, outcomes stay in memory. */
  tick(nowMs: number, leads: boolean): void {
    this.#endingsLeft = leads && !this.#store.full ? endingsPerTick : 0
    if (this.#store.full) return
    for (const then of this.#waitingForSpace.splice(0)) this.whenWritten(then)
    if (nowMs < this.#batchAtMs) return
    this.#batchAtMs = nowMs + Math.min(this.#advanced.size * batchPause.msPerChunk, batchPause.maxMs)
    this.#addToBatch(this.#advanced)
    if (nowMs < this.#reasonsAtMs || this.#explained.size === 0) return
    this.#reasonsAtMs = nowMs + reasonPauseMs
    this.#addToBatch(this.#explained)
  }

  /** Calls `then` when `step` has written all states so far, or at once on a full store. */
  whenWritten(then: () => void): void {
    if (!this.#store.full) this.#addToBatch(this.#advanced)
    if (this.#batch.size === 0) then()
    else this.#waiters.push({ written: this.#written + this.#batch.size, then })
  }

  /** As `whenWritten`, but waits for space on a full store. */
  whenStored(then: () => void): void {
    if (this.#store.full) this.#waitingForSpace.push(then)
    else this.whenWritten(then)
  }

  /** Writes the outcomes of one chunk ahead of their batch, unless the store is full. */
  writeNow(chunk: Chunk): void {
    if (!this.#store.full) while (!this.#write(chunk));
  }

  /** Writes one chunk, or a part of it. @returns whether there was work */
  step(): boolean {
    return this.writeNext() || (this.#endingsLeft > 0 && this.#recordEndings())
  }

  /** @returns whether the batch had another chunk */
  writeNext(): boolean {
    const [chunk] = this.#batch
    if (chunk === undefined) return false
    if (!this.#write(chunk)) return true
    this.#batch.delete(chunk)
    if (chunk.unwritten === undefined) chunk.answers = undefined
    this.#written++
    while (this.#waiters[0]?.written === this.#written) this.#waiters.shift()!.then()
    return true
  }

  #addToBatch(chunks: Set<Chunk>): void {
    for (const chunk of chunks) this.#batch.add(chunk)
    chunks.clear()
  }

  /** Records the endings of one chunk that follow from the command: its expiry, its cancellation, or a bad name. */
  #recordEndings(): boolean {
    const { unstored } = this.#catalog
    const [first] = unstored
    if (first === undefined) return false
    const [stored, sinceMs] = first
    if (Math.abs(this.#circumstances.wall() - sinceMs) < graceMs) return false
    if (this.#sweep?.stored !== stored) this.#sweep = { stored, number: 0 }
    const chunk = stored.chunks[this.#sweep.number++ % stored.chunks.length]!
    const command = stored.header!
    this.#endingsLeft--
    for (let offset = 0; offset < chunk.size; offset++) {
      const outcome = chunk.outcomeAt(offset)
      if (stored.prospectOf(outcome, this.#circumstances) !== 'due') continue
      const { state, reason, atMs } = deriveProgress(outcome, command, this.#circumstances)
      chunk.record(offset, outcomeOf(state, atMs, reason, marksOf(outcome)))
      this.#endingsLeft--
    }
    this.#batch.add(chunk)
    this.#catalog.review(stored)
    if (!unstored.has(stored)) this.#sweep = undefined
    return true
  }

  /** @returns false if the time of a step was not enough for all outcomes of the chunk */
  #write(chunk: Chunk): boolean {
    const { owner, unwritten, number } = chunk
    if (unwritten === undefined || owner.phase === 'removed') return true
    const untilMs = this.#clock.now() + writeStep.ms
    return this.#store.atomically(() => {
      const written = new Map<number, string>()
      let endings = 0
      for (const [offset, outcome] of unwritten) {
        if (endings >= writeStep.leastEndings && this.#clock.now() >= untilMs) break
        written.set(offset, outcome)
        const answerRow = this.#writeAnswer(chunk, offset)
        if (!isEnding(outcome, owner.header!)) continue
        this.#publishEnding(chunk, offset, outcome, stateOf(outcome) === 'answered' ? answerRow : undefined)
        endings++
      }
      const isComplete = written.size === unwritten.size
      this.#catalog.rows.replace(rowKey(owner.id, rowKinds.outcomes, number), chunk.rowWith(written))
      return isComplete
    })
  }

  /** Stores the answer or progress report of a recipient. @returns its row */
  #writeAnswer(chunk: Chunk, offset: number): string | undefined {
    const answerRow = chunk.answers?.get(offset)
    if (answerRow !== undefined && this.#hasRoomFor(rowBytes(answerRow)))
      this.#catalog.rows.merge(answerKey(chunk, offset), answerRow)
    chunk.answers?.delete(offset)
    return answerRow
  }

  #publishEnding(chunk: Chunk, offset: number, outcome: string, answerRow: string | undefined): void {
    const command = chunk.owner.header!
    const before = outcomeAt(chunk.row, offset)
    // Another node may have stored the same ending meanwhile.
    if (isEnding(before, command) && stateOf(before) === stateOf(outcome)) return
    const answer = answerRow === undefined ? undefined : decodeAnswer(answerRow)
    const progress = deriveProgress(outcome, command, this.#circumstances)
    this.#publish({ command, name: chunk.names.at(offset).name, progress, answer })
  }
}

function answerKey({ owner, number }: Chunk, offset: number): string {
  return rowKey(owner.id, rowKinds.answer, number * chunkSize + offset)
}
