import type { Store } from '../store/port.ts'
import { type CommandCatalog, rowBytes } from './catalog.ts'
import type { Command, CommandAnswer, Progress, RecipientName } from './command.ts'
import { chunkSize, type Circumstances, deriveProgress, isEnding, outcomeAt, outcomeOf, stateOf } from './outcomes.ts'
import { decodeAnswer, rowKey, rowKinds } from './rows.ts'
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
/** Answers leave this part of the share to new commands. */
const reservedPart = 1 / 4

/** Writes outcomes in batches. The node that writes an ending publishes its event, in the same record of the store. */
export class OutcomeWriter {
  readonly #catalog: CommandCatalog
  readonly #store: Pick<Store, 'atomically' | 'full'>
  readonly #circumstances: Circumstances
  readonly #publish: (event: CommandEvent) => void
  // Chunks with a new state; with only new reasons for waiting; and those that are being written.
  readonly #advanced = new Set<Chunk>()
  readonly #explained = new Set<Chunk>()
  readonly #batch = new Set<Chunk>()
  /** In the order of the count of written chunks that each waits for. */
  readonly #waiters: { readonly written: number; readonly then: () => void }[] = []
  #written = 0
  #batchAtMs = 0
  #reasonsAtMs = 0
  /** The next chunk in which the leading node looks for endings. */
  #sweep: { readonly stored: StoredCommand; number: number } | undefined = undefined
  #endingsLeft = 0

  constructor(
    catalog: CommandCatalog,
    store: Pick<Store, 'atomically' | 'full'>,
    circumstances: Circumstances,
    publish: (event: CommandEvent) => void,
  ) {
    this.#catalog = catalog
    this.#store = store
    this.#circumstances = circumstances
    this.#publish = publish
  }

  /** Whether a new state is not written yet. */
  get isBehind(): boolean {
    return this.#advanced.size > 0 || this.#batch.size > 0
  }

  /** @param outcome must win over the present one */
  record(chunk: Chunk, offset: number, outcome: string): void {
    chunk.record(offset, outcome)
    const waiting = stateOf(outcome) === 'waiting' ? this.#explained : this.#advanced
    waiting.add(chunk)
  }

  /** Begins the next batch. On a full store, outcomes stay in memory. */
  tick(nowMs: number, leads: boolean): void {
    this.#endingsLeft = leads && !this.#store.full ? endingsPerTick : 0
    if (this.#store.full || nowMs < this.#batchAtMs) return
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

  /** Writes one chunk. @returns whether there was work */
  step(): boolean {
    return this.writeNext() || (this.#endingsLeft > 0 && this.#storeEndings())
  }

  /** @returns whether the batch had another chunk */
  writeNext(): boolean {
    const [chunk] = this.#batch
    if (chunk === undefined) return false
    this.#batch.delete(chunk)
    this.#write(chunk)
    this.#written++
    while (this.#waiters[0]?.written === this.#written) this.#waiters.shift()!.then()
    return true
  }

  #addToBatch(chunks: Set<Chunk>): void {
    for (const chunk of chunks) this.#batch.add(chunk)
    chunks.clear()
  }

  /** Stores the endings of one chunk that follow from the command: its expiry, its cancellation, or a bad name. */
  #storeEndings(): boolean {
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
      if (isEnding(outcome, command)) continue
      const { state, reason, result, atMs } = deriveProgress(outcome, command, this.#circumstances)
      if (result === 'open') continue
      chunk.record(offset, outcomeOf(state, atMs, reason))
      this.#endingsLeft--
    }
    this.#write(chunk)
    this.#catalog.review(stored)
    if (!unstored.has(stored)) this.#sweep = undefined
    return true
  }

  #write(chunk: Chunk): void {
    const { owner, unwritten, answers, number } = chunk
    const catalog = this.#catalog
    chunk.answers = undefined
    if (unwritten === undefined || owner.phase === 'removed') return
    const command = owner.header!
    const events: CommandEvent[] = []
    for (const [offset, outcome] of unwritten) {
      const before = outcomeAt(chunk.row, offset)
      // Another node may have stored the same ending meanwhile.
      if (!isEnding(outcome, command) || (isEnding(before, command) && stateOf(before) === stateOf(outcome))) continue
      const answer = answers?.has(offset) ? decodeAnswer(answers.get(offset)) : undefined
      const progress = deriveProgress(outcome, command, this.#circumstances)
      events.push({ command, name: chunk.names.at(offset).name, progress, answer })
    }
    this.#store.atomically(() => {
      for (const [offset, row] of answers ?? [])
        if (catalog.roomBytes - rowBytes(row) >= catalog.limitBytes * reservedPart)
          catalog.rows.merge(rowKey(owner.id, rowKinds.answer, number * chunkSize + offset), row)
      catalog.rows.replace(rowKey(owner.id, rowKinds.outcomes, number), chunk.nextRow())
      for (const event of events) this.#publish(event)
    })
  }
}
