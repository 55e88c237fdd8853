import type { Clock } from '../base/host.ts'
import type { WriteAheadLog, SegmentInfo } from './wal/wal.ts'
import { MiB } from '../base/util/units.ts'
import type { DiskStoreOptions, StoreSizes } from './disk-options.ts'
import type { LogSegments } from './log-segments.ts'
import { MessageReader } from './records/message.ts'
import { RecipientWriter } from './records/recipients.ts'
import { Entry, isAlive, type Lsn, type StateSource } from './port.ts'
import { RecordType } from './records/records.ts'
import type { DirtySessions } from './index/dirty-sessions.ts'

export interface CompactionContext {
  readonly clock: Clock
  readonly log: WriteAheadLog
  readonly dirtySessions: DirtySessions
  readonly source: StateSource
  readonly segments: Pick<LogSegments, 'earlierRecipients'>
  startCheckpoint(): void
}

/** Segments of which a larger share is still needed are not compacted. */
const maxNeededShare = 0.25
/** Compaction starts when the log is larger than its needed bytes times this factor, plus some segments. */
const spareFactor = 2
const spareSegments = 4
/** Segments that are compacted together. */
const maxSegments = 8
/** Queue entries that are examined in one turn of the event loop. */
const turnEntries = 20_000
const refillMs = 100
/** Messages from this size on are also counted by their bytes. */
const largeBytes = 4096

/**
 * Frees the space of old segments of which little is needed: copies the needed messages to the end of the log.
 *
 *   before   [ segment 1: · · A · · · · ] [ segment 2: · B · · · · · ] [ segment 3: C D E ]
 *   after    [ segment 1: not needed    ] [ segment 2: not needed    ] [ segment 3: C D E A B ]
 *
 * It first searches all queues for messages in these segments, and then copies at a limited rate, in the order of the
 * log.
 */
export class SegmentCompaction {
  /** Since the start of the broker. */
  copiedBytes = 0
  readonly #context: CompactionContext
  readonly #segmentBytes: number
  readonly #bytesPerSecond: number
  readonly #message = new MessageReader()
  readonly #recipients = new RecipientWriter()
  /** Segments that are being compacted. */
  #segments: readonly SegmentInfo[] = []
  /** Segments with damage, by their first lsn. They are not compacted. */
  readonly #unreadable = new Set<Lsn>()
  /**
   * Bytes of large messages for each needed recipient, as last measured, by the first lsn of the segment. A few large
   * messages can fill a segment in which most recipients are gone. They would otherwise be copied again and again.
   */
  readonly #measured = new Map<Lsn, number>()
  /** Ordered by lsn. Those before `#next` are copied. */
  #needed: NeededMessage[] = []
  #next = 0
  /** Bytes that may be copied now. May be below 0 after a large message. */
  #allowedBytes = 0
  #fetching = false
  #stopClock: (() => void) | undefined = undefined
  #running = false

  constructor(context: CompactionContext, options: DiskStoreOptions & StoreSizes) {
    this.#context = context
    this.#segmentBytes = options.segmentBytes
    this.#bytesPerSecond = options.collectBytesPerSecond ?? 8 * MiB
  }

  /** Estimate of the log's bytes that are still needed. */
  liveBytes(): number {
    let live = 0
    for (const segment of this.#context.log.segments())
      live += (segment.end - segment.first) * this.#neededShare(segment)
    return live
  }

  /** Is so little of the segment needed that it should be compacted? */
  isMostlyUnneeded(segment: SegmentInfo): boolean {
    return this.#neededShare(segment) <= maxNeededShare
  }

  /**
   * Starts a compaction if the log is much larger than its needed messages.
   * @param before only segments that end at or before this lsn are compacted
   * @param low the disk has little free space: starts earlier, with one segment
   */
  startIfWorthwhile(before: Lsn, low: boolean): void {
    if (this.#running) return
    const { log } = this.#context
    const all = log.segments()
    const bytes = all.reduce((sum, { first, end }) => sum + end - first, 0)
    if (bytes <= this.liveBytes() * spareFactor + (low ? 0 : spareSegments * this.#segmentBytes)) return
    this.#segments = all
      .filter((segment) => segment.end <= before && segment.neededRecords > 0 && !this.#unreadable.has(segment.first))
      .filter((segment) => this.isMostlyUnneeded(segment))
      // The copies take space before the segments are removed.
      .slice(0, low ? 1 : maxSegments)
    if (this.#segments.length === 0) return
    this.#running = true
    this.#needed = []
    this.#findInTurns(this.#findNeeded())
  }

  stop(): void {
    this.#running = false
    this.#stopClock?.()
    this.#stopClock = undefined
  }

  /** Share of the segment's recipients that still need their message, from 0 to 1. */
  #neededShare({ first, end, neededRecords, countedRecords }: SegmentInfo): number {
    if (neededRecords === 0) return 0
    const byCount = neededRecords / (countedRecords + this.#context.segments.earlierRecipients(first))
    return Math.min(1, Math.max(byCount, (neededRecords * (this.#measured.get(first) ?? 0)) / (end - first)))
  }

  /** Leaves out the segments of which more bytes are needed than their recipients suggest. */
  #skipLarge(): void {
    const existing = new Set(this.#context.log.segments().map(({ first }) => first))
    for (const first of this.#measured.keys()) if (!existing.has(first)) this.#measured.delete(first)
    const large = this.#needed.filter(({ lsn, bytes }, at, all) => bytes >= largeBytes && lsn !== all[at - 1]?.lsn)
    if (large.length === 0) return
    for (const { first, end, neededRecords } of this.#segments) {
      const sum = large.reduce((total, { lsn, bytes }) => total + (lsn >= first && lsn < end ? bytes : 0), 0)
      this.#measured.set(first, sum / Math.max(1, neededRecords))
    }
    this.#segments = this.#segments.filter((segment) => this.isMostlyUnneeded(segment))
    this.#needed = this.#needed.filter(({ lsn }) => this.#covers(lsn))
  }

  #findInTurns(references: Generator<void, void, void>): void {
    this.#context.clock.endOfTurn(() => {
      if (!this.#running) return
      if (references.next().done !== true) return this.#findInTurns(references)
      this.#needed.sort((a, b) => a.lsn - b.lsn)
      this.#skipLarge()
      this.#next = this.#allowedBytes = 0
      this.#stopClock = this.#context.clock.every(refillMs, () => this.#addAllowance())
    })
  }

  /** Fills `#needed`. */
  *#findNeeded(): Generator<void, void, void> {
    const { dirtySessions, source } = this.#context
    let examined = 0
    for (const { number } of dirtySessions.byNumber.values()) {
      for (let seq = source.session(number)?.queue?.head ?? 0; ; seq++) {
        // After a pause, the queue may have changed or the session may have ended.
        if (++examined % turnEntries === 0) yield
        const queue = source.session(number)?.queue
        if (queue === undefined || seq >= queue.next) break
        if (seq < queue.head) seq = queue.head - 1
        else if (isAlive(queue.entryOf(seq)) && this.#covers(queue.lsnOf(seq)))
          this.#needed.push({
            lsn: queue.lsnOf(seq),
            session: number,
            seq,
            bytes: queue.entryOf(seq) >>> Entry.bytesShift,
          })
      }
    }
  }

  #covers(lsn: Lsn): boolean {
    for (const { first, end } of this.#segments) if (lsn >= first && lsn < end) return true
    return false
  }

  #addAllowance(): void {
    const { log } = this.#context
    const bytesPerSecond = this.#bytesPerSecond
    this.#allowedBytes = Math.min(this.#allowedBytes + (bytesPerSecond * refillMs) / 1000, bytesPerSecond)
    // New records have priority, and a full disk must not be filled further.
    if (!this.#fetching && !log.behind && !log.full) this.#copy()
  }

  #copy(): void {
    const { log } = this.#context
    while (this.#running && this.#next < this.#needed.length) {
      if (this.#allowedBytes <= 0) return
      const { lsn } = this.#needed[this.#next]!
      if (log.read(lsn)) this.#copyOne(lsn)
      else return this.#fetch(lsn)
    }
    if (!this.#running) return
    this.stop()
    this.#needed = []
    // All needed messages are copied, so the checkpoint can remove the segments.
    this.#context.startCheckpoint()
  }

  #fetch(lsn: Lsn): void {
    this.#fetching = true
    this.#context.log.reader.fetch(lsn, (found) => {
      this.#fetching = false
      if (!this.#running) return
      if (!found) this.#skipDamaged(lsn)
      this.#copy()
    })
  }

  /** Damage is reported when a session reads the message. */
  #skipDamaged(lsn: Lsn): void {
    const segment = this.#segments.find(({ first, end }) => lsn >= first && lsn < end)
    if (segment) this.#unreadable.add(segment.first)
    while (this.#needed[this.#next]?.lsn === lsn) this.#next++
  }

  /** Copies the message at `lsn`, with all recipients that still need it. */
  #copyOne(lsn: Lsn): void {
    const { log } = this.#context
    const { type, bytes, start, end } = log.found
    if (type !== RecordType.message && type !== RecordType.moved) return this.#skipDamaged(lsn)
    const message = this.#message.over(bytes, start, end)
    const stored = message.recipients
    const recipients = this.#takeRecipients(lsn).filter(({ session, seq }) => stored.find(session, seq, 0) >= 0)
    if (recipients.length === 0) return
    const writer = log.begin(RecordType.moved)
    message.copyBody(writer, start)
    this.#recipients.reset()
    for (const { session, seq } of recipients) {
      stored.find(session, seq, 0)
      this.#recipients.write(writer, session, seq, stored.flags, true, stored.ids(), stored.filter())
      this.#recipients.addDetails(writer, stored.arrivalMs, stored.annotation())
    }
    this.#recipients.trailer(writer, false, 0, 0)
    const { length } = writer
    this.#relocate(recipients, lsn, log.end(false))
    this.#allowedBytes -= length
    this.copiedBytes += length
  }

  /** Moves `#next` behind the message at `lsn`, and returns the queue entries that still refer to it. */
  #takeRecipients(lsn: Lsn): NeededMessage[] {
    const from = this.#next
    while (this.#needed[this.#next]?.lsn === lsn) this.#next++
    return this.#needed.slice(from, this.#next).filter(({ session, seq }) => {
      const queue = this.#context.source.session(session)?.queue
      if (queue === undefined || seq < queue.head || seq >= queue.next) return false
      return queue.lsnOf(seq) === lsn && isAlive(queue.entryOf(seq))
    })
  }

  #relocate(recipients: readonly NeededMessage[], from: Lsn, to: Lsn): void {
    const { log, source, dirtySessions } = this.#context
    for (const { session, seq } of recipients) {
      log.hold(to)
      log.free(from)
      source.moved(session, seq, to)
      const tracked = dirtySessions.track(session)
      if (tracked) dirtySessions.entryChanged(tracked, seq)
    }
  }
}

/** A queue entry whose message is in a segment that is being compacted. */
interface NeededMessage {
  readonly lsn: Lsn
  readonly session: number
  readonly seq: number
  readonly bytes: number
}
