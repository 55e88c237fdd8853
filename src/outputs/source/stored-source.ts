import { bufferAddress, partitionIndex } from '../../destinations/address.ts'
import type { StreamStart } from '../../destinations/consumer.ts'
import { hashOf } from '../../base/util/hash.ts'
import type { HostedDestination } from '../../destinations/hosted-destination.ts'
import { endBeforeGaps } from '../../destinations/log/gaps.ts'
import type { MessageLog } from '../../destinations/log/message-log.ts'
import type { OutputBuffer } from '../../destinations/buffer/output-buffer.ts'
import type { PositionHolder } from '../../destinations/output/positions.ts'
import { offsetOf } from '../../destinations/stream/start.ts'
import type { MessageStream } from '../../destinations/stream/stream.ts'
import type { OffsetRange, OutputRow } from '../../destinations/tables.ts'
import type { Message } from '../../base/message/message.ts'
import { originInStream, samePublisher } from '../../base/message/origin.ts'
import type { OutputStats } from '../control.ts'
import { outputOfInstance } from '../instances.ts'
import { DeferredOffsets } from './deferred-offsets.ts'
import { LetterOffsets } from './letter-offsets.ts'
import { nextWanted, periodStart } from '../reader/resume.ts'
import type { SharedTarget } from '../shared-target.ts'
import type { OutputRecord } from '../../payloads/expressions/record.ts'
import type { SourceLosses } from './losses.ts'
import type { OutputSource, OutputProgress, Rejection, SourceRun } from './source.ts'
import type { OutputState } from '../states.ts'
import { copyWith, RetainedOrigins, withoutRetain } from '../superseded.ts'
import type { LogEntry } from '../../destinations/log/tail.ts'
import { decodedPayload } from '../../payloads/expressions/decoded-payload.ts'

/** About what a dead letter adds to a message, besides the topic and the reason. */
const letterBytes = 512

export interface SourceFigures extends Pick<OutputStats, 'lagMessages' | 'lagBytes' | 'lagMs' | 'maxBytes' | 'isFull'> {
  /** Messages that a limit has kept out, or has removed before they were confirmed, or before the target has lost them. */
  readonly dropped: number
}

/** What a source needs to know of the other sources of its output. */
export interface OtherSources {
  /** Whether one of them gives this message of a stream. */
  give(record: OutputRecord): boolean
  /** The sum of `SourceLosses.countGap`. */
  gaps(): number
  /** Why the output cannot change to its configured source. */
  obstacle(): string | undefined
}

const noOtherSources: OtherSources = { give: () => false, gaps: () => 0, obstacle: () => undefined }

/** The messages and the stored position of one output on this node: in a buffer of its own, or in a named stream. */
export class StoredSource implements OutputSource, PositionHolder {
  /** The name of the instance. */
  readonly name: string
  readonly output: string
  readonly partition: number
  readonly hosted: HostedDestination
  /** Called when `read` may have more. Do not read during the call, but schedule it. */
  onReadable = (): void => {}
  /** Whether batches wait for an answer. Before a move, they get some seconds for it. */
  isBusy = (): boolean => false
  /** Whether the output has other instances. */
  isPartitioned = (): boolean => false
  /** Set before each sink is created. */
  shared: SharedTarget | undefined = undefined
  mayRun = (): boolean => false
  following: OutputSource['following'] = () => undefined
  interrupt = (): void => {}
  hasOlderNodes = (): boolean => false
  readonly deferred = new DeferredOffsets(this)
  /** Whether a replayed message is read without its retain flag. */
  losesRetain = (_message: Message): boolean => false
  /** Here, because a reload replaces the sink. */
  readonly retainedOrigins = new RetainedOrigins()
  /** From this offset on, nothing is read: the output has changed to another source there. */
  limit = Infinity
  /** Set when the output starts. */
  state!: OutputState
  losses: SourceLosses | undefined = undefined
  readonly others: OtherSources
  /** The output has never run from this buffer. Set when it starts. */
  isFirstRun = false
  readonly #stream: OutputBuffer | MessageStream
  readonly #log: MessageLog
  readonly #idPrefix: string

  constructor(name: string, hosted: HostedDestination, others = noOtherSources) {
    this.others = others
    this.name = name
    this.output = outputOfInstance(name)
    this.partition = partitionIndex(hosted.destination.address)
    this.hosted = hosted
    this.#stream = hosted.buffer ?? hosted.stream!
    this.#log = this.#stream.log
    this.#idPrefix = hashOf(`${name} ${hosted.state.id}`).toString(36)
  }

  /** A limit may move the offset forward at any time. */
  get progress(): OutputProgress {
    const { generation, offset, atMs, sent, rejected, periods, restore, isSending } = this.#row
    return { stream: this.hosted.state.id!, generation, offset, atMs, sent, rejected, periods, restore, isSending }
  }

  get isPaused(): boolean {
    return this.#row.isPaused
  }

  set isPaused(isPaused: boolean) {
    this.#update({ isPaused })
  }

  /** The owners whose messages it refuses, because they have used up their share. */
  get fullOwners(): string[] {
    return this.hosted.buffer?.shares.fullOwners ?? []
  }

  /** Only durable messages are read, so an offset never names two messages. A gap at the end must not look like waiting messages. */
  get end(): number {
    return endBeforeGaps(this.gaps, Math.min(this.#log.committed.readableEnd(), this.limit))
  }

  get gaps(): readonly OffsetRange[] {
    return this.#log.gaps
  }

  get storedEnd(): number {
    return endBeforeGaps(this.gaps, Math.min(this.#log.end, this.limit))
  }

  /** Before a move it gives nothing, unless it `blocks`, so that the output becomes idle. */
  read(from: number, blocks: boolean): OutputRecord | undefined {
    const log = this.#log
    if (!this.hosted.life.allows('serve') && !blocks) return undefined
    const row = this.#row
    const { end } = this
    // A look at earlier messages is no part of a refill.
    const seek = (offset: number): number => (from < row.offset ? log.seek(offset) : this.#seek(row, offset))
    for (let offset = seek(from); offset < end; offset = seek(offset + 1)) {
      const entry = log.read(offset, blocks)
      if (entry !== undefined) {
        const record = this.#record(entry)
        if (record.firstOffset !== undefined && record.message.retain && this.losesRetain(record.message))
          record.message = withoutRetain(record.message)
        record.isDone = this.#isDone(record, row)
        return record
      }
      if (!blocks) break
    }
    return undefined
  }

  /** For previews: passes the markers and aborted records, which `read` gives as done. May wait for the disk. */
  readCommitted(from: number): OutputRecord | undefined {
    const { committed } = this.#log
    let record = this.read(from, true)
    while (record && committed.hidden.has(record.offset))
      record = this.read(committed.seek(record.offset, this.end), true)
    return record
  }

  save(progress: OutputProgress): void {
    const { generation, atMs, sent, rejected, periods, isSending, rewind = this.#row.rewind } = progress
    // Messages that are gone must not be counted as dropped again.
    const offset = nextWanted(progress, Math.max(progress.offset, this.#log.seek(0)))
    const before = this.#row
    this.#update({ generation, offset, atMs, sent, rejected, periods, rewind, isSending })
    if (progress.rewind !== undefined && this.#letters !== undefined) this.deferred.rewound(before.offset, offset)
    this.hosted.buffer?.trim()
  }

  reject(rejections: readonly Rejection[], progress: OutputProgress): void {
    const stream = this.#stream
    const { deadLetters, queues } = stream.context
    queues.store.atomically(() => {
      for (const { offset, why } of rejections) {
        const message = this.#letterAt(offset)
        if (message === undefined) continue
        stream.lose('output-rejected', message)
        deadLetters.add('output-rejected', bufferAddress(this.output), message, 1, why)
      }
      const offsets = rejections.map(({ offset }) => offset)
      if (periodStart(progress) !== undefined)
        this.#letters?.add(offsets, Math.min(this.#log.seek(0), progress.sent), this.losses?.previousStreams ?? [])
      this.save(progress)
    })
  }

  displacesLetters(rejections: readonly Rejection[]): boolean {
    const letters = rejections.flatMap(({ offset, why }) => {
      const message = this.#letterAt(offset)
      return message ? [[message, message.bytes + message.topic.bytes.length + why.length + letterBytes] as const] : []
    })
    return !this.#stream.context.deadLetters.hasSpace(bufferAddress(this.output), letters)
  }

  whenDurable(then: () => void): void {
    this.#stream.whenRecorded(then)
  }

  offsetOf(start: StreamStart): number {
    return Math.min(offsetOf(this.#stream, start), this.end)
  }

  /** The number of stored messages from an offset on. */
  messagesFrom(offset: number): number {
    return this.#log.sizeFrom(offset).messages
  }

  /**
   * The messages ahead of the offset that already are dead letters, were sent out of order or were deferred. The offset passes them
   * only with the next complete batch.
   */
  get finishedAhead(): number {
    const { offset, rejected } = this.#row
    return new Set(rejected.filter((at) => at >= offset && this.#log.has(at))).size
  }

  /** The replays in [from, to) that a rewind to `from` leaves out, because it sends their originals. May wait for the disk. */
  replaysBetween(from: number, to: number): number {
    let count = 0
    for (let offset = this.#log.seek(from); offset < to; offset = this.#log.seek(offset + 1)) {
      const entry = this.#entryAt(offset)
      if (entry && this.#hasOriginal(this.#record(entry), from)) count++
    }
    return count
  }

  /** Differs between two messages with one offset, of which one has entered after the restore of a backup. */
  runOf(offset: number): string | undefined {
    return this.hosted.state.runs?.findLast(({ first }) => first <= offset)?.id
  }

  /** A stream has no runs of its own, but continues after a gap when it is restored. */
  runsBetween(from: number, to: number): SourceRun[] {
    const later = this.hosted.buffer
      ? this.hosted.state.runs
      : this.gaps.map(([, first]) => ({ first, id: `${first}` }))
    return [{ first: 0, id: '' }, ...(later ?? [])]
      .map(({ first, id }, at, all) => ({
        id,
        from: Math.max(from, first),
        end: Math.min(to, all[at + 1]?.first ?? to),
      }))
      .filter((run) => run.from < run.end)
  }

  passedBetween(from: number, to: number): OffsetRange[] {
    const ranges: [number, number][] = []
    for (const offset of this.#letters?.between(from, to, this.gaps) ?? [])
      if (ranges.at(-1)?.[1] === offset) ranges.at(-1)![1]++
      else ranges.push([offset, offset + 1])
    if (this.#row.dropped === 0) return ranges
    for (let offset = from; offset < to;) {
      const stored = Math.min(to, this.#log.seek(offset))
      if (stored > offset) ranges.push([offset, stored])
      offset = stored + 1
    }
    return ranges
  }

  /** Whether the output has changed to another source, and only finishes this one. */
  isLeft(): boolean {
    const { buffer } = this.hosted
    return buffer ? buffer.definition.filters.length === 0 : this.limit !== Infinity
  }

  /** Adds a message for this output alone. False: its buffer is full or moves, or it reads a named stream. */
  add(message: Message): boolean {
    const { hosted } = this
    const { store } = this.#stream.context.queues
    if (!this.#stream.keepsSenders || hosted.isFull || !hosted.life.allows('serve') || store.full) return false
    if (this.#stream.append(message)) store.endMessage(message)
    hosted.checkFull()
    return true
  }

  /** May wait for the disk. */
  figures(): SourceFigures {
    const log = this.#log
    const { arrivals, definition } = this.#stream
    const { offset, dropped, deferred } = this.#row
    const { messages, bytes } = log.sizeFrom(offset)
    const next = this.read(offset, true)
    // The record of a replay has the time of its original.
    const oldest = next && this.#entryAt(next.offset)
    const lagMs = oldest ? Math.max(0, Math.round(arrivals.nowMs - arrivals.storeMs(oldest.offset, oldest.atMs))) : 0
    const sizes = { maxBytes: definition.maxBytes, isFull: this.hosted.isFull }
    return {
      lagMessages: messages + (deferred?.count ?? 0),
      lagBytes: bytes,
      lagMs,
      ...sizes,
      dropped: dropped + this.others.gaps(),
    }
  }

  get #row(): OutputRow {
    return this.#stream.outputs.of(this.name)
  }

  #update(changes: Partial<OutputRow>): void {
    this.#stream.outputs.update(this.name, changes)
  }

  /** The first stored message from an offset on that the target is to get. */
  #seek(row: OutputRow, from: number): number {
    for (let offset = from; ;) {
      const stored = this.#log.seek(offset)
      offset = nextWanted(row, stored)
      if (offset === stored || stored === this.#log.end) return stored
    }
  }

  #isDone(record: OutputRecord, row: OutputRow): boolean {
    const { offset } = record
    if (record.message.origin.kafka?.isCopy || this.#log.committed.hidden.has(offset)) return true
    if (offset < (periodStart(row) ?? 0) && this.#letters?.has(offset) === true) return true
    if (offset < (row.rewind?.end ?? 0)) return this.#hasOriginal(record, row.rewind!.from)
    return !this.#stream.keepsSenders && this.others.give(record)
  }

  /** Whether this is the replay of a message that a rewind to `from` has tried again itself. */
  #hasOriginal({ message, offset, firstOffset, atMs }: OutputRecord, from = Infinity): boolean {
    if (firstOffset === undefined || firstOffset < from || firstOffset >= offset) return false
    message.keep()
    // The letter may be from another buffer, whose offsets name other messages.
    const original = this.#entryAt(firstOffset)
    return original?.message.topic.name === message.topic.name && original.atMs === atMs
  }

  /** Undefined: the output does not run. */
  get #letters(): LetterOffsets | undefined {
    const state = this.state as OutputState | undefined
    return state && new LetterOffsets(state, this.hosted.state.id!, this.#row.rewind?.generation ?? 0)
  }

  /** A copy whose origin has all that a replay restores. */
  #letterAt(offset: number): Message | undefined {
    const stored = this.#entryAt(offset)
    if (stored === undefined) return undefined
    const { atMs, firstOffset = offset, message } = this.#record(stored)
    const { origin, retain } = message
    const { sparkplug, isDeletion } = origin
    const firstArrival = { atMs, offset: firstOffset }
    const restored = { ...samePublisher(origin), sparkplug, isDeletion, firstArrival, wasRetained: retain }
    return copyWith(message, retain, restored).keep()
  }

  #entryAt(offset: number): LogEntry | undefined {
    return this.#log.has(offset) ? this.#log.read(offset, true) : undefined
  }

  /** A named stream does not know the publisher of every message, so an output gets none of them. */
  #record({ offset, atMs, message: stored }: LogEntry): StoredRecord {
    const { keepsSenders } = this.#stream
    const origin = keepsSenders ? stored.origin : originInStream(stored)
    const retain = keepsSenders && (stored.retain || origin.wasRetained)
    // The store gives the same object to all recipients, so it must not be changed.
    const message = retain === stored.retain && origin === stored.origin ? stored : copyWith(stored, retain, origin)
    const { formats } = this.#stream.context
    const decoded = decodedPayload(formats, message)
    return new StoredRecord(message, offset, atMs, this.#idPrefix, this.partition, decoded, formats.worker)
  }
}

class StoredRecord implements OutputRecord {
  readonly atMs: number
  readonly firstOffset: number | undefined
  isDone = false
  readonly #idPrefix: string

  constructor(
    public message: Message,
    readonly offset: number,
    readonly storedMs: number,
    idPrefix: string,
    readonly partition: number,
    readonly decoded: OutputRecord['decoded'],
    readonly worker: OutputRecord['worker'],
  ) {
    const first = message.origin.firstArrival
    this.atMs = first?.atMs ?? storedMs
    this.firstOffset = first?.offset
    this.#idPrefix = idPrefix
  }

  /** With the time, because a store that was restored from a backup uses offsets again. */
  id(): string {
    return `${this.#idPrefix}-${this.atMs.toString(36)}-${this.firstOffset ?? this.offset}`
  }
}
