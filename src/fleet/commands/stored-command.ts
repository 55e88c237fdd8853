import { addCount } from '../../base/util/add-count.ts'
import { hashOf } from '../../base/util/hash.ts'
import type { CommandCounts, Progress } from './command.ts'
import { isBounded, isRevocable } from './drafts.ts'
import type { OpenIndex } from './open-index.ts'
import {
  causeOf,
  chunkSize,
  type Circumstances,
  deriveProgress,
  isEnding,
  isReached,
  isReserved,
  isUnanswered,
  outcomeAt,
  outcomeChars,
  shownResultOf,
  stateOf,
  statusOf,
  timeOf,
  withoutTime,
} from './outcomes.ts'
import type { NameLookup, StoredName } from './recipient-names.ts'
import type { Header } from './rows.ts'
import { recipientResults, recipientStates, recipientStatuses } from './states.ts'

/** The counts that decide about the stages of a rollout. */
export interface Standing {
  /** The devices that may have the command, and those of them that have only a reservation. */
  reached: number
  reserved: number
  /** Reached devices that have no result and have not run out of time. */
  inProgress: number
  failed: number
  /** Reached devices that are `unconfirmed`, or have run out of time without failing. */
  unknown: number
}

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
  /** With a bound: a hash of the recipients for which `isReached` holds, and when one of them last advanced. */
  reachedDigest = 0
  advancedMs = 0
  /** The recipients that have run out of time, though their outcome does not say so. `Silences` finds them. */
  overdue: Set<number> | undefined = undefined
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

  /** @param isReport only the time has changed, by a progress report; `CommandCatalog` sees whether that is a new one */
  count(index: number, outcome: string, change: 1 | -1, isReport = false): void {
    addCount(this.tally, withoutTime(outcome), change)
    if (change > 0) this.changedMs = Math.max(this.changedMs, timeOf(outcome))
    if (!isBounded(this.header!) || !isReached(outcome)) return
    this.overdue?.delete(index)
    this.reachedDigest ^= hashOf(`${index} ${this.id}`)
    if (change > 0 && !isReport) this.advancedMs = Math.max(this.advancedMs, timeOf(outcome))
  }

  /** The counts as they are without a stop, under which unacknowledged devices show as failed. */
  standing(circumstances: Circumstances): Standing {
    const command = { ...this.header!, cancelledMs: undefined }
    const overdue = this.overdue?.size ?? 0
    const standing = { reached: 0, reserved: 0, inProgress: -overdue, failed: 0, unknown: overdue }
    for (const [kind, count] of this.tally) {
      const progress = deriveProgress(kind, command, circumstances)
      if (statusOf(progress) === 'failed') standing.failed += count
      if (!isReached(kind)) continue
      standing.reached += count
      if (isReserved(kind)) standing.reserved += count
      if (progress.result === 'open')
        standing[progress.reason === 'no-acknowledgement' ? 'unknown' : 'inProgress'] += count
      else if (progress.result === 'unconfirmed') standing.unknown += count
    }
    return standing
  }

  /** `open`: a recipient is open. `due`: an ending shows, and is not stored yet. `revocable`: a resume would open a recipient. */
  has(what: 'open' | 'due' | 'revocable', circumstances: Circumstances): boolean {
    for (const kind of this.tally.keys()) if (this.prospectOf(kind, circumstances) === what) return true
    return false
  }

  prospectOf(outcome: string, circumstances: Circumstances): 'open' | 'due' | 'revocable' | 'ended' {
    const header = this.header!
    if (isEnding(outcome, header)) return 'ended'
    const { state, result } = deriveProgress(outcome, header, circumstances)
    if (result === 'open') return 'open'
    return state === 'cancelled' && isRevocable(header, circumstances.wall()) ? 'revocable' : 'due'
  }

  counts(circumstances: Circumstances): CommandCounts {
    const counts = emptyCounts()
    for (const [kind, count] of this.tally)
      countProgress(counts, deriveProgress(kind, this.header!, circumstances), count)
    return counts
  }
}

export function countProgress(
  { statuses, states, results, reasons }: CommandCounts,
  progress: Progress,
  count: number,
): void {
  const reason = causeOf(progress)
  statuses[statusOf(progress)] += count
  states[progress.state] += count
  results[shownResultOf(progress)] += count
  if (reason) reasons[reason] = (reasons[reason] ?? 0) + count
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
    owner.count(index, outcome, 1, stateOf(outcome) === 'acknowledged' && withoutTime(outcome) === withoutTime(before))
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
