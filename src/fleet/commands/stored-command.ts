import { addCount } from '../../base/util/add-count.ts'
import { hashOf } from '../../base/util/hash.ts'
import type { CommandCounts } from './command.ts'
import { failureLimitOf, isBounded } from './drafts.ts'
import type { OpenIndex } from './open-index.ts'
import {
  chunkSize,
  type Circumstances,
  deriveProgress,
  isEnding,
  isReached,
  isUnanswered,
  outcomeAt,
  outcomeChars,
  statusOf,
  timeOf,
  withoutTime,
} from './outcomes.ts'
import type { NameLookup, StoredName } from './recipient-names.ts'
import type { Header } from './rows.ts'
import { recipientResults, recipientStates, recipientStatuses } from './states.ts'

/** The rows with one id, and what this node derives from them. */
export class StoredCommand {
  /** Undefined: the header has not arrived. */
  header: Header | undefined = undefined
  /** The keys of the rows besides the header. */
  readonly keys: string[] = []
  /** Rows of names and of outcomes. */
  chunkRows = 0
  /** An estimate of the memory, without the index. */
  bytes = 0
  /** The chunks that are loaded. */
  readonly chunks: Chunk[] = []
  /** How many loaded recipients have each outcome, by `withoutTime`. */
  readonly tally = new Map<string, number>()
  /** The loaded recipients whose outcome is no ending. */
  unended = 0
  /** Its entries in the index. */
  indexed = 0
  /** What it takes of the share of its sender. */
  chargedBytes = 0
  /** The time of the latest outcome. */
  changedMs = 0
  /** With a bound: a hash of the recipients for which `isReached` holds, and the time of their latest outcome. */
  reachedDigest = 0
  reachedMs = 0
  /**
   *   partial     rows are missing, or are not loaded
   *   open        a recipient is open
   *   finished    no recipient is open, but some endings are not stored
   *   settled     all endings are stored, so the command may be forgotten
   *   removed     the header is a tombstone
   */
  phase: 'partial' | 'open' | 'finished' | 'settled' | 'removed' = 'partial'
  /** Positions in the heaps of `CommandCatalog`; -1: the command is not in that heap. */
  dueAt = -1
  settledAt = -1
  waiters: Set<() => void> | undefined = undefined

  /** @param arrivedMs when this process got its first row, by the wall clock of this node */
  constructor(
    readonly id: string,
    readonly arrivedMs: number,
  ) {}

  get isInUse(): boolean {
    return this.phase !== 'partial' && this.phase !== 'removed'
  }

  chunkOf(index: number): Chunk | undefined {
    return this.isInUse ? this.chunks[Math.floor(index / chunkSize)] : undefined
  }

  outcomeOf(index: number): string | undefined {
    return this.isInUse && index < this.header!.size ? this.chunkOf(index)?.outcomeAt(index % chunkSize) : undefined
  }

  count(index: number, outcome: string, change: 1 | -1): void {
    addCount(this.tally, withoutTime(outcome), change)
    if (change > 0) this.changedMs = Math.max(this.changedMs, timeOf(outcome))
    if (!isBounded(this.header!) || !isReached(outcome)) return
    this.reachedDigest ^= hashOf(`${index} ${this.id}`)
    this.reachedMs = Math.max(this.reachedMs, timeOf(outcome))
  }

  /** How many more devices may get a command with a bound: the reached ones without a success are at most the limit plus the successes. */
  room(circumstances: Circumstances): number {
    if (this.isSuspended(circumstances)) return 0
    let room = failureLimitOf(this.header!)!
    for (const [kind, count] of this.tally)
      if (isReached(kind))
        room += deriveProgress(kind, this.header!, circumstances).result === 'succeeded' ? count : -count
    return room
  }

  /** Whether a command with a bound would have stopped itself if the devices whose PUBACK is overdue had failed. */
  isSuspended(circumstances: Circumstances): boolean {
    let suspects = 0
    for (const [kind, count] of this.tally) {
      const progress = deriveProgress(kind, this.header!, circumstances)
      if (progress.reason === 'no-acknowledgement' || statusOf(progress) === 'failed') suspects += count
    }
    return suspects >= failureLimitOf(this.header!)!
  }

  /** `open`: a recipient is open. `due`: an ending shows, and is not stored yet. */
  has(what: 'open' | 'due', circumstances: Circumstances): boolean {
    const header = this.header!
    for (const kind of this.tally.keys())
      if (
        !isEnding(kind, header) &&
        (deriveProgress(kind, header, circumstances).result === 'open') === (what === 'open')
      )
        return true
    return false
  }

  counts(circumstances: Circumstances): CommandCounts {
    const { statuses, states, results, reasons } = emptyCounts()
    for (const [kind, count] of this.tally) {
      const progress = deriveProgress(kind, this.header!, circumstances)
      const { state, result, reason } = progress
      statuses[statusOf(progress)] += count
      states[state] += count
      results[result] += count
      if (reason) reasons[reason] = (reasons[reason] ?? 0) + count
    }
    return { statuses, states, results, reasons }
  }
}

export function emptyCounts(): CommandCounts {
  const [statuses, states, results] = [zeros(recipientStatuses), zeros(recipientStates), zeros(recipientResults)]
  return { statuses, states, results, reasons: {} }
}

function zeros<Name extends string>(names: readonly Name[]): Record<Name, number> {
  return Object.fromEntries(names.map((name) => [name, 0])) as Record<Name, number>
}

/** The recipients of one row of names. The chunk keeps the tally of its command and the index up to date. */
export class Chunk {
  /** By offset: outcomes that win over those in `row`, and are not written yet. */
  unwritten: Map<number, string> | undefined = undefined
  /** By offset: rows of answers that are not written yet. */
  answers: Map<number, string> | undefined = undefined
  /** Whether the index also has the recipients that have ended without their answer. */
  indexesUnanswered: boolean
  readonly #index: OpenIndex<Chunk>

  /** @param row the outcomes in the table */
  constructor(
    readonly owner: StoredCommand,
    readonly number: number,
    readonly names: NameLookup,
    public row: string,
    index: OpenIndex<Chunk>,
  ) {
    this.#index = index
    this.indexesUnanswered = owner.header!.expectsAnswer
    for (const [offset, name] of names.all().entries()) {
      const outcome = outcomeAt(row, offset)
      owner.count(number * chunkSize + offset, outcome, 1)
      if (!isEnding(outcome, owner.header!)) owner.unended++
      if (this.#isIndexed(outcome)) this.#setIndexed(name, true)
    }
  }

  get size(): number {
    return this.names.size
  }

  outcomeAt(offset: number): string {
    return this.unwritten?.get(offset) ?? outcomeAt(this.row, offset)
  }

  /** @param outcome must win over the present one */
  record(offset: number, outcome: string): void {
    this.#changed(offset, this.outcomeAt(offset), outcome)
    this.unwritten ??= new Map()
    this.unwritten.set(offset, outcome)
  }

  /** The row with some of the unwritten outcomes. */
  rowWith(outcomes: ReadonlyMap<number, string>): string {
    const row = Buffer.from(this.row, 'latin1')
    for (const [offset, outcome] of outcomes) row.write(outcome, offset * outcomeChars, 'latin1')
    return row.toString('latin1')
  }

  /** The table has a new row, from this node or another one. */
  rowChanged(row: string): void {
    for (let offset = 0, size = this.size; offset < size; offset++) {
      const [before, outcome] = [this.outcomeAt(offset), outcomeAt(row, offset)]
      if (outcome < before) continue
      this.unwritten?.delete(offset)
      if (outcome !== before) this.#changed(offset, before, outcome)
    }
    if (this.unwritten?.size === 0) this.unwritten = undefined
    this.row = row
  }

  /** Removes the recipients from the index. Unless the command is removed, all of them must have ended. */
  unload(): void {
    for (const [offset, name] of this.names.all().entries())
      if (this.#isIndexed(this.outcomeAt(offset))) this.#setIndexed(name, false)
    this.indexesUnanswered = false
  }

  #changed(offset: number, before: string, outcome: string): void {
    const { owner } = this
    const index = this.number * chunkSize + offset
    owner.count(index, before, -1)
    owner.count(index, outcome, 1)
    // A late acknowledgement opens a cancelled recipient again if an answer is expected.
    owner.unended += Number(isEnding(before, owner.header!)) - Number(isEnding(outcome, owner.header!))
    const isIndexed = this.#isIndexed(outcome)
    if (isIndexed !== this.#isIndexed(before)) this.#setIndexed(this.names.at(offset), isIndexed)
  }

  #isIndexed(outcome: string): boolean {
    return !isEnding(outcome, this.owner.header!) || (this.indexesUnanswered && isUnanswered(outcome))
  }

  #setIndexed({ key }: StoredName, isIndexed: boolean): void {
    if (isIndexed) this.#index.add(key, this)
    else this.#index.delete(key, this)
    this.owner.indexed += isIndexed ? 1 : -1
  }
}
