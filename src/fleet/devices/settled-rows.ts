import { bucketCount, bucketOf } from '../../base/util/bucket-map.ts'
import type { Steps } from '../../base/util/steps.ts'
import { BucketSummary, type Settlement } from './bucket-summary.ts'
import { type DeviceContext, hasEnded } from './context.ts'
import { dueEventOf } from './events.ts'
import { kindOf, nameOf } from './keys.ts'
import { LazyRow } from './lazy-row.ts'
import { expiryOf } from './retention.ts'
import { isTombstone } from './row.ts'
import { standingEndOf, Standings } from './standing.ts'
import type { DeviceView } from './view.ts'

/** A step settles 16 rows. The scan takes its own steps for the unsettled ones. */
const work = { step: 256, settledRow: 16, other: 1 } as const
/** If more rows of a summary change between two scans, it is cheaper to read all than to subtract each. */
const maxChangedShare = 0.25
/** Until each bucket has a summary of its own. */
const maxRowsPerSummary = 128
const unlisted: Settlement = { standing: undefined, user: -1, untilMs: Infinity }

/**
 * Saves the scan from visiting the rows for which it has nothing to do. A row is settled if it depends on no other row, has no event
 * to publish, and has not expired. It is then only counted, until it changes or the first deadline in its summary has come.
 *
 *   new ─▶ unsettled ── a scan has nothing to do ──▶ settled
 *              ▲───────── change, deadline, `reset` ────┘
 */
export class SettledRows {
  /** Grows with each `reset` and each removal of a device. After these, a connected client may lack its row. */
  revision = 0
  readonly #context: DeviceContext
  readonly #view: DeviceView
  /** Each has the same number of buckets. */
  #summaries = [new BucketSummary()]
  #standings = new Standings()
  #isOutdated = false
  #work = 0

  constructor(context: DeviceContext, view: DeviceView) {
    this.#context = context
    this.#view = view
    context.table.rows.onChange(({ key, before, row }) => {
      if (isRemoval(key, before, row)) this.revision++
      this.#changed(key, before)
    })
    context.runs.onChange = () => this.reset()
    context.accounts.onEnd(() => this.reset())
  }

  /** Something has changed on which all rows depend, such as the settings or the users. */
  reset(): void {
    this.#isOutdated = true
    this.revision++
  }

  /** Brings each summary up to date, and then yields it. Undefined ends a step. Call `begin` first. Several may run at a time. */
  *summaries(): Generator<BucketSummary | undefined, void, void> {
    const { table, clock } = this.#context
    const all = this.#summaries
    const buckets = bucketCount / all.length
    for (const [at, known] of all.entries()) {
      const summary = known.holdsAt(clock.wall()) ? known : new BucketSummary()
      if (summary !== known) {
        all[at] = summary
        yield* this.#settle(all, summary, table.rows.buckets(at * buckets, (at + 1) * buckets))
        summary.isComplete = true
      } else if (summary.unsettled) yield* this.#settle(all, summary, [this.#unsettledRows(summary)])
      yield summary
      if (this.#endsStep(work.other * (1 + summary.counts.length))) yield
    }
  }

  /** Applies `reset` and the growth of the table. The users must be read after this, because a later change of them causes another reset. */
  begin(): void {
    let { length } = this.#summaries
    while (length < bucketCount && length * maxRowsPerSummary < this.#context.table.rows.size) length *= 2
    if (!this.#isOutdated && length === this.#summaries.length) return
    this.#isOutdated = false
    this.#standings = new Standings()
    this.#summaries = Array.from({ length }, () => new BucketSummary())
  }

  /** Reads the rows ahead of a scan, and changes none. */
  *prepare(usersPerStep: number): Steps<void> {
    this.begin()
    yield* this.#view.users.update(usersPerStep)
    for (const summary of this.summaries()) if (summary === undefined) yield
  }

  /** @param all the summaries of this walk. After another walk has replaced them, the users may be different or unread */
  *#settle(
    all: readonly BucketSummary[],
    summary: BucketSummary,
    lists: Iterable<[key: string, text: string]>[],
  ): Generator<undefined, void, void> {
    const { clock } = this.#context
    let nowMs = clock.wall()
    for (const rows of lists)
      for (const [key, text] of rows) {
        const settlement = all === this.#summaries ? this.#settlementOf(key, text, nowMs) : undefined
        if (settlement) summary.settle(key, settlement, nowMs)
        else summary.addUnsettled(key)
        if (!this.#endsStep(settlement ? work.settledRow : work.other)) continue
        yield
        nowMs = clock.wall()
      }
  }

  /** It ends even if rows change all the time. */
  *#unsettledRows(summary: BucketSummary): Iterable<[key: string, text: string]> {
    for (const key of Array.from(summary.unsettled!)) {
      // Another walk may have settled it during a pause.
      if (!summary.unsettled?.has(key)) continue
      const text = this.#context.table.rows.get(key)
      if (text === undefined) summary.forget(key)
      else yield [key, text]
    }
  }

  #endsStep(done: number): boolean {
    this.#work += done
    if (this.#work < work.step) return false
    this.#work = 0
    return true
  }

  #changed(key: string, before: string | undefined): void {
    // The devices of a user inherit its attributes.
    if (this.#context.settings.alarmBy.length > 0 && kindOf(key) === 'user') this.reset()
    const summary = this.#summaries[Math.floor((bucketOf(key) * this.#summaries.length) / bucketCount)]!
    if (summary.unsettled?.has(key)) return
    const nowMs = this.#context.clock.wall()
    const isCheap = (summary.unsettled?.size ?? 0) <= maxChangedShare * summary.settledRows
    if (!isCheap || !summary.holdsAt(nowMs)) return summary.expire()
    if (before !== undefined) {
      // While the summary holds, this gives what was once counted, so no row needs memory of its own.
      const counted = this.#settlementOf(key, before, nowMs)
      if (counted === undefined) return summary.expire()
      summary.subtract(counted)
    }
    summary.addUnsettled(key)
  }

  /** Undefined: the scan must visit the row. */
  #settlementOf(key: string, text: string, nowMs: number): Settlement | undefined {
    const context = this.#context
    const view = this.#view
    const kind = kindOf(key)
    if (kind === undefined || kind === 'run') return unlisted
    if (this.#isOutdated || (kind !== 'device' && kind !== 'user')) return undefined
    const row = new LazyRow(text)
    const name = nameOf(key)
    const expiryMs = expiryOf(context, row, nowMs)
    if (expiryMs <= nowMs || hasEnded(context, name.user, row.account)) return undefined
    if (kind === 'user') return { ...unlisted, untilMs: expiryMs }
    const user = view.users.numberFor(name)
    const device = view.deviceOfRow(name, row, view.users.affiliationOf(user), nowMs)
    if (device === undefined) return { ...unlisted, untilMs: expiryMs }
    if (device === 'refused-user' || device.naming === 'assumed' || dueEventOf(device, row)) return undefined
    const untilMs = Math.min(expiryMs, standingEndOf(device, nowMs))
    const standing = untilMs > nowMs ? this.#standings.of(device, nowMs) : undefined
    return standing && { standing, user: device.naming === 'topic' ? -1 : user, untilMs }
  }
}

/** A tombstone is shorter than the row that it replaces, so most changes need not be decoded. */
function isRemoval(key: string, before = '', row = before): boolean {
  return row.length < before.length && kindOf(key) === 'device' && isTombstone(new LazyRow(row))
}
