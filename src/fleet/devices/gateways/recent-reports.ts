import type { ReadingSource, ReportedValues } from '../readings.ts'
import type { DeviceTopic } from './device-topic.ts'
import type { Reporter } from './reporter.ts'

export interface EarlierReport extends Pick<RecentReport, 'topic' | 'seenMs'> {
  /** It has followed a report of another connection, and one of its own before that. */
  readonly hasReturned: boolean
}

/** What this node has lately heard of one device. */
export class RecentReport implements ReadingSource {
  /** Its place in `RecentReports`. */
  slot = 0
  /** The lower 32 bits of the monotonic time of the last report. `RecentReports.settle` brings it up to date. */
  seenMs = 0
  /** There was a report since the row was written. */
  isDirty = false
  /** There was more than one report. */
  hasRepeated = false
  /** It has gone from one open connection to another in this period. */
  hasMoved = false
  /** See `TopicReports.announceNext`. */
  isAwaited = false
  /** The key of the device that had its name at the last write, and belongs to another user. */
  foreignKey: string | undefined = undefined
  /** What it takes of the share of its owner while it has no row. */
  reservedBytes = 0
  /** The last unwritten report of each connection before `reporter`, the oldest first. */
  earlier: Map<Reporter, EarlierReport> | undefined = undefined
  values: Map<string, string> | undefined = undefined
  lastReadings: ReportedValues | undefined = undefined

  /** @param topic that of a report for `entry`, which is the earliest entry that a report has matched */
  constructor(
    readonly key: string,
    public reporter: Reporter,
    public entry: DeviceTopic,
    public topic: string,
  ) {}
}

const minSlots = 256
const checkAt = 1
const tagAt = 2
const seenAt = 3
const slotSize = 4

/**
 * Finds a report by the bytes of a name, with open addressing. In a large fleet each object that a message reads is a miss of the
 * CPU's cache, so the usual message reads only its slot:
 *
 *   hash | check | tag | time
 *
 * The first two are secret hashes of the owner and the name, which stand for the name. A message with the tag changes only the time.
 */
export class RecentReports {
  readonly byKey = new Map<string, RecentReport>()
  #slots = new Int32Array(minSlots * slotSize)
  #reports = new Array<RecentReport | undefined>(minSlots).fill(undefined)
  #mask = minSlots - 1
  /** Of the name that `seek` has last looked for. The hash 0 marks an empty slot. */
  #hash = 0
  #check = 0

  /** Selects the name for `touch`, `found` and `add`. */
  seek(seed: number, topic: Uint8Array, start: number, end: number): void {
    let hash = seed
    let check = seed
    for (let at = start; at < end; at++) {
      const byte = topic[at]!
      hash = Math.imul(hash ^ byte, 0x01000193)
      check = Math.imul(((check << 13) | (check >>> 19)) ^ byte, 0x5bd1e995)
    }
    this.#hash = hash ^ (hash >>> 15) || 1
    this.#check = check
  }

  /** Sets the time if the name has this tag. */
  touch(tag: number, seenMs: number): boolean {
    const slots = this.#slots
    for (let slot = this.#hash & this.#mask; slots[slot * slotSize] !== 0; slot = (slot + 1) & this.#mask) {
      const at = slot * slotSize
      if (slots[at] !== this.#hash || slots[at + checkAt] !== this.#check || slots[at + tagAt] !== tag) continue
      slots[at + seenAt] = seenMs
      return true
    }
    return false
  }

  found({ ownerKey }: Reporter): RecentReport | undefined {
    const slots = this.#slots
    for (let slot = this.#hash & this.#mask; slots[slot * slotSize] !== 0; slot = (slot + 1) & this.#mask) {
      if (slots[slot * slotSize] !== this.#hash || slots[slot * slotSize + checkAt] !== this.#check) continue
      if (this.#reports[slot]!.reporter.ownerKey === ownerKey) return this.#reports[slot]
    }
    return undefined
  }

  add(report: RecentReport): void {
    if (this.byKey.size >= this.#mask / 2) this.#grow()
    this.byKey.set(report.key, report)
    this.#place(report, [this.#hash, this.#check, 0, 0], 0)
  }

  /** @param tag 0: the next message needs more than `touch` */
  mark({ slot }: RecentReport, tag: number, seenMs: number): void {
    this.#slots[slot * slotSize + tagAt] = tag
    this.#slots[slot * slotSize + seenAt] = seenMs
  }

  /** Copies the time into the report, and clears the tag. */
  settle(report: RecentReport): RecentReport {
    report.seenMs = this.#slots[report.slot * slotSize + seenAt]!
    this.#slots[report.slot * slotSize + tagAt] = 0
    return report
  }

  /** A search ends at an empty slot, so those of the following reports that have passed it move back. */
  delete(report: RecentReport): void {
    const [slots, reports, mask] = [this.#slots, this.#reports, this.#mask]
    this.byKey.delete(report.key)
    let hole = report.slot
    for (let slot = (hole + 1) & mask; slots[slot * slotSize] !== 0; slot = (slot + 1) & mask) {
      if (((slot - slots[slot * slotSize]!) & mask) < ((slot - hole) & mask)) continue
      slots.copyWithin(hole * slotSize, slot * slotSize, (slot + 1) * slotSize)
      const moved = (reports[hole] = reports[slot]!)
      moved.slot = hole
      hole = slot
    }
    slots[hole * slotSize] = 0
    reports[hole] = undefined
  }

  #grow(): void {
    const [slots, reports] = [this.#slots, this.#reports]
    this.#slots = new Int32Array(2 * slots.length)
    this.#reports = new Array<RecentReport | undefined>(2 * reports.length).fill(undefined)
    this.#mask = this.#reports.length - 1
    for (const report of reports) if (report) this.#place(report, slots, report.slot * slotSize)
  }

  #place(report: RecentReport, fields: ArrayLike<number>, from: number): void {
    let slot = fields[from]! & this.#mask
    while (this.#slots[slot * slotSize] !== 0) slot = (slot + 1) & this.#mask
    for (let at = 0; at < slotSize; at++) this.#slots[slot * slotSize + at] = fields[from + at]!
    this.#reports[slot] = report
    report.slot = slot
  }
}
