import { isSameJson } from '../../base/util/compare.ts'
import { objectWith, oneOf, optional, type TypeOf } from '../../coordination/port/wire/shapes.ts'
import { driftMs, isClockSet } from '../../store/store-time.ts'
import { jsonCodec } from '../../store/tables/codecs.ts'
import type { Table } from '../../store/tables/table.ts'
import { quantity } from '../shapes.ts'
import type { SegmentSummary } from '../tables.ts'
import type { LogContext, MessageLog } from './message-log.ts'

/** Consecutive messages between which the wall clock was not set. */
export type ArrivalPeriod = TypeOf<typeof arrivalPeriodShape>
export const arrivalPeriodShape = objectWith({
  /** The offset of its first message. It ends where the next period begins. */
  first: quantity,
  /** Their arrival times minus the store's time. */
  leadMs: quantity,
  /** Turns their arrival times into those of the wall clock as it was set later. */
  correctionMs: quantity,
  /** The arrival time of its first message. With `isAssumed`: the wall clock when the messages were found. */
  sinceMs: quantity,
  /** An earlier release has stored the messages, and has not recorded when the clock was set. */
  isAssumed: optional(oneOf(true)),
})

/** A clock that is set again and again must not let the row grow without limit. */
const maxPeriods = 256

/**
 * Each message of a stream is stored with the time that the wall clock showed at its arrival. This class knows when the
 * clock was set, and so gives the true age of a message, and finds messages by the corrected time.
 *
 *   offset         0      1      2    │  3          4
 *   arrival time   00:01  00:02  00:03│  14:00:04   14:00:05       the clock was set after offset 2
 *   period         correction +14 h   │  correction 0
 */
export class ArrivalTimes {
  readonly #address: string
  readonly #log: MessageLog
  readonly #context: LogContext
  readonly #rows: Table<readonly ArrivalPeriod[]>
  /** Never empty. Replaced with each change, because the table keeps the array. */
  #periods!: readonly ArrivalPeriod[]
  /** Takes new messages; undefined: the next one begins a period. */
  #current: ArrivalPeriod | undefined = undefined
  /** Messages from this offset on have arrived in this process. A step says nothing about the clock of earlier ones. */
  #ownFrom = 0
  /** The lead of the wall clock since it was last set. */
  #leadMs = 0
  #checkedWallMs = NaN
  #lastMs = 0

  constructor(address: string, log: MessageLog, context: LogContext) {
    this.#address = address
    this.#log = log
    this.#context = context
    this.#rows = context.queues.store.table('stream-arrivals', jsonCodec<readonly ArrivalPeriod[]>())
    this.#begin(this.#rows.get(address) ?? [])
  }

  /** The store's time, in which ages are measured. */
  get nowMs(): number {
    return this.#context.clock.now() + this.#context.queues.store.offsetMs
  }

  /** The arrival time for the message that is appended next. */
  next(): number {
    const wallMs = this.#context.clock.wall()
    if (wallMs !== this.#checkedWallMs) this.check(wallMs)
    this.#current ??= this.#addPeriod(wallMs)
    return (this.#lastMs = Math.max(this.#lastMs, Math.floor(wallMs - this.#current.correctionMs)))
  }

  /** Notices a step of the wall clock. Call it regularly. */
  check(wallMs = this.#context.clock.wall()): void {
    this.#checkedWallMs = wallMs
    const leadMs = wallMs - this.nowMs
    if (Math.abs(leadMs - this.#leadMs) <= driftMs) return
    this.#leadMs = leadMs
    this.#current = undefined
    this.#correct(wallMs)
  }

  /** When a message arrived, in the store's time. @param atMs its arrival time */
  storeMs(offset: number, atMs: number): number {
    const { leadMs, sinceMs, isAssumed } = this.#periodOf(offset)
    const isWrong = isAssumed === true && (atMs > sinceMs || !isClockSet(atMs))
    return (isWrong ? sinceMs : atMs) - leadMs
  }

  /** `storeMs` of the newest message of a segment. Infinity: its messages must be read to know it. */
  lastStoreMs({ first, end, lastMs }: SegmentSummary): number {
    const period = this.#periodOf(end - 1)
    return period.first <= first && period.isAssumed === undefined ? lastMs - period.leadMs : Infinity
  }

  /** When a message arrived, by the corrected clock. @param atMs its arrival time */
  correctedMs(offset: number, atMs: number): number {
    this.check()
    return atMs + this.#periodOf(offset).correctionMs
  }

  /** The offset of the first message that arrived at this Unix time or later. May wait for the disk. */
  offsetAt(unixMs: number): number {
    this.check()
    const log = this.#log
    for (const [at, { first, correctionMs }] of this.#periods.entries()) {
      const end = this.#periods[at + 1]?.first ?? log.end
      const offset = log.offsetAt(unixMs - correctionMs, first, end)
      if (offset < end) return offset
    }
    return log.end
  }

  /** The lowest arrival time, which is not that of the oldest message if the clock was set back. */
  earliestMs(oldestMs: number): number {
    return Math.min(
      oldestMs,
      ...this.#inUse(this.#periods)
        .slice(1)
        .map(({ sinceMs }) => sinceMs),
    )
  }

  /** The periods for `adopt` on another node, whose store has another time. */
  exported(): ArrivalPeriod[] {
    this.check()
    return shifted(this.#periods, this.nowMs)
  }

  /** Takes over the periods of messages that were copied into the log. */
  adopt(exported: readonly ArrivalPeriod[]): void {
    this.#begin(shifted(exported, -this.nowMs))
  }

  delete(): void {
    this.#rows.delete(this.#address)
  }

  #begin(periods: readonly ArrivalPeriod[]): void {
    const sinceMs = this.#context.clock.wall()
    const leadMs = (this.#leadMs = sinceMs - this.nowMs)
    const kept = joined(this.#inUse(periods))
    this.#ownFrom = this.#log.end
    this.#current = undefined
    this.#periods = kept.length > 0 ? kept : [{ first: 0, leadMs, correctionMs: 0, sinceMs, isAssumed: true }]
    this.#correct(sinceMs)
  }

  /** Applies the present wall clock to the messages of this process, and to those that arrived before it was ever set. */
  #correct(wallMs: number): void {
    const isCorrected = ({ first, sinceMs, correctionMs, isAssumed }: ArrivalPeriod): boolean =>
      isClockSet(wallMs) && isAssumed === undefined && (first >= this.#ownFrom || !isClockSet(sinceMs + correctionMs))
    this.#periods = this.#periods.map((period) =>
      isCorrected(period) ? { ...period, correctionMs: Math.round(this.#leadMs - period.leadMs) } : period,
    )
    if (this.#log.messages > 0) this.#save()
  }

  #addPeriod(wallMs: number): ArrivalPeriod {
    // Arrival times are stored without a sign.
    const correctionMs = Math.min(0, Math.floor(wallMs))
    const sinceMs = Math.floor(wallMs) - correctionMs
    const period = { first: this.#log.end, leadMs: this.#leadMs - correctionMs, correctionMs, sinceMs }
    const kept = this.#inUse(this.#periods)
    this.#periods = [...(kept.length < maxPeriods ? kept : withClosestJoined(kept)), period]
    this.#lastMs = sinceMs
    this.#save()
    return period
  }

  /** Leaves out the periods whose messages were removed, or were lost in a crash. */
  #inUse(periods: readonly ArrivalPeriod[]): ArrivalPeriod[] {
    const log = this.#log
    const oldest = log.seek(0)
    return periods.filter(
      ({ first }, at) => Math.max(first, oldest) < Math.min(periods[at + 1]?.first ?? Infinity, log.end),
    )
  }

  #save(): void {
    if (!isSameJson(this.#periods, this.#rows.get(this.#address))) this.#rows.set(this.#address, this.#periods)
  }

  #periodOf(offset: number): ArrivalPeriod {
    const periods = this.#periods
    let at = 0
    while (at + 1 < periods.length && periods[at + 1]!.first <= offset) at++
    return periods[at]!
  }
}

function shifted(periods: readonly ArrivalPeriod[], ms: number): ArrivalPeriod[] {
  return periods.map((period) => ({ ...period, leadMs: period.leadMs + ms }))
}

/** Each process begins a period. It continues the one before it if the clock was not set. */
function joined(periods: readonly ArrivalPeriod[]): ArrivalPeriod[] {
  const result: ArrivalPeriod[] = []
  for (const period of periods) {
    const last = result.at(-1)
    const isSame = last !== undefined && last.isAssumed === undefined && last.correctionMs === period.correctionMs
    if (!isSame || Math.abs(last.leadMs - period.leadMs) > driftMs) result.push(period)
  }
  return result
}

/** Joins the two neighbours with the smallest step between them. The smaller lead makes no message older. */
function withClosestJoined(periods: readonly ArrivalPeriod[]): ArrivalPeriod[] {
  const steps = periods.slice(1).map(({ leadMs }, at) => Math.abs(leadMs - periods[at]!.leadMs))
  const at = steps.indexOf(Math.min(...steps))
  const [a, b] = [periods[at]!, periods[at + 1]!]
  const leadMs = Math.min(a.leadMs, b.leadMs)
  const correctionMs = Math.max(a.correctionMs, b.correctionMs)
  return periods.toSpliced(at, 2, { ...a, leadMs, correctionMs })
}
