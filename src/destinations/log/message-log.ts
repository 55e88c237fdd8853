import type { Clock } from '../../base/host.ts'
import { type Message, overheadBytes } from '../../base/message/message.ts'
import type { Topic, TopicTable } from '../../base/message/topic.ts'
import type { Lsn, RecoveredSession, Store } from '../../store/port.ts'
import type { AddedProperties } from '../../base/message/added-properties.ts'
import { originInLog } from '../../base/message/origin.ts'
import type { PacketRun } from '../consumer.ts'
import type { StoredContext } from '../../sessions/stored/stored-messages.ts'
import type { Tasks } from '../../base/util/tasks.ts'
import { dropSeconds, earlierExpiry } from '../../store/store-time.ts'
import { keyOfSession, destinationPrefix, type DestinationTables, type OffsetRange } from '../tables.ts'
import { CommittedView } from './committed-view.ts'
import { LogFetches } from './log-fetches.ts'
import { LogPacking, type Packings } from './packing.ts'
import { segmentBytes, type SegmentContent, SegmentEncoder, segmentOffsets } from './segment-content.ts'
import { LogSegment, searchSegments, type SegmentCache } from './segment.ts'
import type { Slots } from './slots.ts'
import { Tail, type LogEntry } from './tail.ts'
import type { Steps } from '../../base/util/steps.ts'

export interface LogContext extends StoredContext {
  readonly tables: DestinationTables
  readonly topics: TopicTable
  readonly clock: Clock
  readonly tasks: Tasks
  readonly cache: SegmentCache
  readonly packings: Packings
  /** Each read from the disk needs buffers, whose number must not grow with that of the logs and readers. */
  readonly fetches: Slots
  readonly properties: AddedProperties
}

export interface LogOwner {
  /** A tail with more offsets or bytes is packed into segments. */
  readonly tailLimit: { readonly offsets: number; readonly bytes: number }
  readonly definition: { readonly compress: boolean }
  /** Segments have the retain flag and the whole origin of each message, and are never sent as they are. */
  readonly keepsSenders: boolean
  /** Only callers of `readableEnd` wait for new messages. Otherwise each message is synced at once, whatever its class is. */
  readonly syncsForReaders?: boolean
  /** Adds what consumers get with a message to `LogContext.properties`. @param atMs its arrival time */
  addProperties?(offset: number, atMs: number): AddedProperties
  /** More messages are durable, or a read from the disk has ended. */
  readable(): void
  /** Messages were removed because they cannot be read. */
  damaged(messages: number): void
}

const segmentsAhead = 8
/** A message for many queues has a long record, which takes long to read. Other tasks must not wait for a whole segment of them. */
const packedPerRun = 256

/** The size of a message for `maxBytes`. */
export function sizeOf(message: Message): number {
  return message.bytes - overheadBytes
}

/**
 * Numbered messages in the store, of which any can be removed. An offset is never used twice.
 *
 *   [ segment 0…4095 ] [ segment 4096…7210 ] [ tail 7211 · 7212 · … ] ◀── append
 *     about half a byte of memory for each message   12 bytes for each message
 */
export class MessageLog {
  /** Messages before this offset are synced, so their offsets stay the same after a crash. Readers use `readableEnd`. */
  durable = 0
  /** The end at the start, or after a move. Until `durable` has reached it, that is lower than readers have seen it. */
  inheritedEnd = 0
  /** See `gaps.ts`. */
  gaps: readonly OffsetRange[] = []
  readonly tail: Tail
  readonly committed: CommittedView
  readonly packing: LogPacking
  /** In the order of their offsets. Those without messages stay until the next `flush`. */
  segments: LogSegment[] = []
  /** Called before the messages [from, end) are removed. @param bytes the size of a single message; 0: not known */
  onRemoval: ((from: number, end: number, bytes: number) => void) | undefined = undefined
  readonly #name: string
  readonly #context: LogContext
  readonly #store: Store
  readonly #owner: LogOwner
  readonly #wake: () => void
  readonly #packed = { messages: 0, bytes: 0 }
  /** Segments with removals that are not recorded yet. */
  readonly #changed = new Set<LogSegment>()
  readonly #fetches: LogFetches
  /** The lsn of the newest message. */
  #lastLsn: Lsn = 0
  /** The sync of the messages before this offset is awaited. */
  #awaited = 0
  /** A reader has seen the present value of `durable`, and may wait for the next one. */
  #hasWaitingReader = false
  /** Index of the segment that was used last. */
  #recent = 0

  /** @param sessions those of the store whose keys begin with `name` and a slash */
  constructor(name: string, context: LogContext, owner: LogOwner, sessions: readonly RecoveredSession[]) {
    this.#name = name
    this.#context = context
    this.#store = context.queues.store
    this.#owner = owner
    this.#wake = context.tasks.create(() => this.#run())
    this.#fetches = new LogFetches(this.#store, context.fetches, context.clock, () => this.#fetched())
    this.tail = new Tail(`${destinationPrefix}${name}/tail`, context)
    this.packing = new LogPacking(context.packings, this.tail, () => this.#pack(false, packedPerRun), this.#wake)
    this.committed = new CommittedView(this, name, context.tables.offsetPages)
    for (const session of sessions) this.#restore(session)
    this.segments.sort((a, b) => a.summary.first - b.summary.first)
    this.#removePackedFromTail()
    if (this.tail.number === 0) this.tail.save()
    this.inheritedEnd = this.end
    // What a start has read may not be synced yet.
    if (this.end > 0) this.#lastLsn = this.#store.sync()
    this.#wake()
  }

  /** The offset of the next message. */
  get end(): number {
    return this.tail.next
  }

  /** `durable`, for a reader. Readers get only synced messages, so later ones are now synced at once, until the next `readable`. */
  readableEnd(): number {
    this.#hasWaitingReader = true
    if (this.durable < this.end) this.#store.requestSync(this.#lastLsn)
    return this.durable
  }

  get messages(): number {
    return this.#packed.messages + this.tail.size
  }

  get bytes(): number {
    return this.#packed.bytes + this.tail.contentBytes
  }

  /** Size after compression, with removed messages whose segment still exists. Visits all segments. */
  get storedBytes(): number {
    return this.segments.reduce((sum, { bytes }) => sum + bytes, this.tail.contentBytes)
  }

  /**
   * Also pauses the publisher if the packing lags.
   * @param atMs its arrival time; a whole number, 0 or more
   * @returns true when the message was added to the store's record, which the caller must then complete
   */
  append(message: Message, atMs = Math.max(0, Math.floor(this.#context.clock.wall()))): boolean {
    this.#lastLsn = this.#store.next
    this.#wake()
    const { packing } = this
    if (packing.isBehind && packing.lags && message.publisher?.connection) packing.pause(message.publisher.connection)
    return this.tail.add(message, atMs, this.#hasWaitingReader || this.#owner.syncsForReaders !== true)
  }

  /** Stores messages that have no other recipients. A large batch bypasses the tail, so it is written only once. */
  appendBatch(messages: readonly Message[], atMs: number): void {
    const store = this.#store
    const { tail, end } = this
    // Compressing several segments at once would delay clients.
    const isLarge = messages.length > this.#owner.tailLimit.offsets / 4 && !this.#owner.definition.compress
    // An attempt that would wait for the disk has changed nothing.
    if (isLarge && tail.size > 0 && !this.packing.isActive) this.#pack().next()
    if (isLarge && tail.size === 0 && !this.packing.isActive) {
      this.#addSegments(messages.length, (at) => ({ offset: end + at, atMs, message: messages[at]! }))
      this.#lastLsn = tail.continueAt(end + messages.length)
      return this.#wake()
    }
    for (const message of messages) {
      message.persistent = store.hasDisk
      if (this.append(message, atMs)) store.endMessage(message)
    }
  }

  /** Adds messages of another node. The tail must be empty. @param entries at least one, from `end` on */
  appendSegment(entries: readonly LogEntry[]): void {
    this.#addSegments(entries.length, (at) => entries[at]!, Infinity)
    this.skipTo(entries.at(-1)!.offset + 1)
  }

  /** @param entryAt a function, because an array with the entries of a large batch would survive several garbage collections */
  #addSegments(count: number, entryAt: (at: number) => LogEntry, maxBytes = segmentBytes): void {
    const { offsetMs } = this.#store
    for (let from = 0, to = 0; from < count; from = to) {
      const first = entryAt(from).offset
      const encoder = new SegmentEncoder(offsetMs)
      for (; to < count && encoder.bytes < maxBytes; to++) {
        const entry = entryAt(to)
        if (entry.offset >= first + segmentOffsets) break
        this.#encode(encoder, first, entry)
      }
      const last = entryAt(to - 1)
      const segment = this.#describe(first, last.offset + 1, last.atMs)
      const { summary } = segment
      for (let at = from; at < to; at++) {
        const { offset, message } = entryAt(at)
        segment.include(offset, sizeOf(message))
        summary.nextExpiry = earlierExpiry(summary.nextExpiry, dropSeconds(message.expiresAtMs + offsetMs))
      }
      this.#write(segment, encoder)
      this.#add(segment)
    }
  }

  /** The next message gets at least this offset. The caller stores it. If it is above `end`, the tail must be empty. */
  skipTo(offset: number): void {
    if (offset <= this.end) return
    this.tail.startAt(offset, 0)
    this.inheritedEnd = offset
    this.#lastLsn = this.#store.sync()
    this.#wake()
  }

  /** Empties the tail for `skipTo`. It gets a new session, because a replay allocates an entry for each offset in one. */
  *closeTail(): Steps<void> {
    const { tail } = this
    while (tail.size > 0) {
      yield* this.#pack(true)
      yield
    }
    tail.delete()
    tail.number = 0
    tail.save()
  }

  /** Calls `then` when `durable` includes all messages so far. */
  whenDurable(then: () => void): void {
    const { end } = this
    this.#store.whenDurable(this.#lastLsn, () => {
      this.#synced(end)
      then()
    })
  }

  /** The messages from an offset on. The bytes of a part of a segment are estimated. Visits all segments. */
  sizeFrom(from: number): { messages: number; bytes: number } {
    const { tail } = this
    const size = { messages: 0, bytes: 0 }
    for (const segment of this.segments) {
      const { first, end, messages, bytes } = segment.summary
      if (end <= from || messages === 0) continue
      let left = messages
      for (let offset = first; offset < from; offset++) if (segment.contains(offset)) left--
      size.messages += left
      size.bytes += Math.round((bytes * left) / messages)
    }
    for (let offset = Math.max(from, tail.head); offset < tail.next; offset++) {
      if (!tail.has(offset)) continue
      size.messages++
      size.bytes += tail.sizeAt(offset)
    }
    return size
  }

  has(offset: number): boolean {
    return offset >= this.tail.head ? this.tail.has(offset) : this.#segmentOf(offset)?.contains(offset) === true
  }

  /** The first offset from this one on that has a message; `end` if there is none. */
  seek(offset: number): number {
    const { tail, segments } = this
    if (offset < tail.head) {
      for (let at = this.#indexOf(offset); at < segments.length; at++) {
        const segment = segments[at]!
        const { first, end, messages } = segment.summary
        if (messages === 0) continue
        for (offset = Math.max(offset, first); offset < end; offset++) if (segment.contains(offset)) return offset
      }
      offset = tail.head
    }
    while (offset < tail.next && !tail.has(offset)) offset++
    return Math.min(offset, tail.next)
  }

  /**
   * The message at an offset for which `has` is true. Its payload is valid until the next read.
   * @param blocks waits for the disk
   * @param needsOrigin false may leave out the origin, which takes longer to decode than the rest
   * @returns undefined when it is being read from the disk, or was removed as damaged. `readable` follows in both cases
   */
  read(offset: number, blocks = false, needsOrigin = true): LogEntry | undefined {
    if (offset >= this.tail.head) return this.#readTail(offset, blocks)
    const segment = this.#segmentOf(offset)!
    const content = segment.content ?? this.#load(segment, blocks)
    return content && this.#entryOf(segment, content, offset, needsOrigin)
  }

  /** Whether `read` must use the disk. Each message of a quiet tail may need that, because other records lie between them. */
  needsDisk(offset: number): boolean {
    const segment = this.segmentAt(offset)
    if (segment?.content !== undefined) return false
    const lsn = segment ? segment.lsnOf(segment.head) : this.tail.lsnOf(offset)
    return lsn !== 0 && this.#store.peek(lsn) === undefined
  }

  /** As `read`, for many messages without another use of the store between them. It copies no segment that the store has in memory. */
  scanner(): (offset: number) => LogEntry | undefined {
    let last: LogSegment | undefined
    let content: SegmentContent | undefined
    return (offset) => {
      if (last && content && offset >= last.summary.first && offset < last.summary.end)
        return this.#entryOf(last, content, offset)
      const segment = this.segmentAt(offset)
      if (segment !== last)
        content = segment?.content ?? (this.#owner.definition.compress ? undefined : segment?.peek())
      last = segment
      return content ? this.#entryOf(segment!, content, offset) : this.read(offset)
    }
  }

  /** Begins to read the segments that follow that of an offset, while a consumer is busy with earlier messages. */
  readAhead(offset: number): void {
    const next = this.#indexOf(offset) + 1
    const rest = this.segments.slice(next, next + segmentsAhead)
    const { fetches } = this.#context
    const step = (): void => {
      const segment = rest.shift()
      if (segment === undefined || segment.number === 0 || segment.size === 0) return fetches.release()
      this.#store.fetch(segment.lsnOf(segment.head), step)
    }
    if (rest.length > 0) fetches.acquire(step)
  }

  #entryOf(segment: LogSegment, content: SegmentContent, offset: number, needsOrigin = true): LogEntry {
    const index = offset - segment.summary.first
    const message = content.message(index, this.#context.topics, this.#store.offsetMs, needsOrigin)
    return { offset, atMs: content.atMs(index), message }
  }

  /** Consecutive messages of a segment that is in memory and has no expiries. Valid until the next read. */
  runAt(offset: number, limit: number): PacketRun | undefined {
    const segment = this.segmentAt(offset)
    if (segment?.summary.nextExpiry !== 0) return undefined
    let end = offset + 1
    while (end < limit && segment.contains(end)) end++
    // A copy of each segment would cause major garbage collections. It is worth it only for one with several runs.
    const content = segment.content ?? (end === segment.summary.end ? segment.peek() : undefined)
    if (content === undefined) return undefined
    const index = offset - segment.summary.first
    const count = end - offset
    const topicOf = (at: number): Topic => content.topic(index + at, this.#context.topics)
    return { packets: content.packets(index, index + count - 1), count, end, topicOf }
  }

  /**
   * The offset of the first message with this arrival time or a later one, in a range in which these times do not
   * decrease. At least `to` if there is none. May wait for the disk.
   */
  offsetAt(atMs: number, from: number, to: number): number {
    let [low, high] = [from, to]
    for (let at = this.#indexOf(from); at < this.segments.length; at++) {
      const { first, end, lastMs } = this.segments[at]!.summary
      if (end > high) break
      if (first < from) continue
      if (lastMs < atMs) low = end
      else high = end
    }
    while (low < high) {
      const middle = Math.floor((low + high) / 2)
      const offset = this.seek(middle)
      const foundMs = offset < high ? this.read(offset, true)?.atMs : Infinity
      if (foundMs === undefined) continue
      if (foundMs < atMs) low = offset + 1
      else high = middle
    }
    return this.seek(low)
  }

  /** @param bytes `sizeOf` the message @returns false when there is no such message */
  remove(offset: number, bytes: number): boolean {
    this.onRemoval?.(offset, offset + 1, bytes)
    if (offset >= this.tail.head) return this.tail.remove(offset)
    const segment = this.#segmentOf(offset)
    if (!segment?.contains(offset)) return false
    segment.exclude(offset, bytes)
    this.#removed(segment, 1, bytes)
    return true
  }

  /** Removes all messages of a segment without reading it. */
  removeSegment(segment: LogSegment): void {
    const { summary } = segment
    this.onRemoval?.(summary.first, summary.end, 0)
    this.#removed(segment, summary.messages, summary.bytes)
    segment.present.fill(0)
    summary.messages = summary.bytes = 0
  }

  /** Removes the messages [from, end). May wait for the disk. @returns their number */
  removeBefore(end: number, from = 0): number {
    const before = this.messages
    for (const segment of this.segments)
      if (segment.summary.first >= from && segment.summary.end <= end) this.removeSegment(segment)
    for (let offset = this.seek(from); offset < Math.min(end, this.end); offset = this.seek(offset + 1)) {
      const message = offset < this.tail.head ? this.read(offset, true)?.message : undefined
      this.remove(offset, message ? sizeOf(message) : 0)
    }
    return before - this.messages
  }

  /** Frees the space of removed messages, if they are half of the segment. False: call it again after `readable`. */
  shrink(segment: LogSegment): boolean {
    const { first, end, messages } = segment.summary
    if (messages === 0 || this.#store.full) return true
    const content = segment.content ?? this.#load(segment, false)
    if (content === undefined) return false
    if (messages * 2 > content.count) return true
    const encoder = new SegmentEncoder(this.#store.offsetMs)
    for (let offset = this.seek(first); offset < end; offset = this.seek(offset + 1))
      this.#encode(encoder, first, this.read(offset)!)
    this.#write(segment, encoder)
    return true
  }

  /** The segment with this offset. */
  segmentAt(offset: number): LogSegment | undefined {
    return offset < this.tail.head ? this.#segmentOf(offset) : undefined
  }

  /** Records the removals from segments. */
  flush(): void {
    let hasEmpty = false
    for (const segment of this.#changed) {
      if (segment.summary.messages > 0) segment.saveSummary()
      else {
        hasEmpty = true
        this.#context.cache.drop(segment)
        segment.delete()
      }
    }
    this.#changed.clear()
    if (hasEmpty) this.segments = this.segments.filter(({ summary }) => summary.messages > 0)
  }

  delete(): void {
    this.removeBefore(Infinity)
    this.flush()
    this.tail.delete()
  }

  #restore(session: RecoveredSession): void {
    if (session.clientId === this.tail.clientId) return this.tail.restore(session)
    const segment = new LogSegment(keyOfSession(session), this.#context)
    segment.restore(session)
    // Its deletion was interrupted, or damage has removed its content.
    if (segment.size === 0 || segment.summary === undefined) segment.delete()
    else this.#add(segment)
  }

  #add(segment: LogSegment): void {
    this.segments.push(segment)
    this.#packed.messages += segment.summary.messages
    this.#packed.bytes += segment.summary.bytes
  }

  #removed(segment: LogSegment, messages: number, bytes: number): void {
    this.#packed.messages -= messages
    this.#packed.bytes -= bytes
    this.#changed.add(segment)
    this.#wake()
  }

  #removePackedFromTail(): void {
    const { tail } = this
    const end = this.segments.at(-1)?.summary.end ?? 0
    while (tail.size > 0 && tail.head < end) tail.remove(tail.head)
    // Damage has removed the records of the tail.
    if (tail.next < end) tail.startAt(end, 0)
  }

  #run(): void {
    const { tail, end } = this
    this.flush()
    if (this.#awaited < end) this.#store.observeDurable(this.#lastLsn, () => this.#synced(end))
    this.#awaited = end
    const { offsets, bytes } = this.#owner.tailLimit
    this.packing.run(end - tail.head > offsets || tail.contentBytes > bytes)
  }

  #synced(end: number): void {
    this.durable = Math.max(this.durable, end)
    this.#hasWaitingReader = false
    this.#owner.readable()
  }

  /**
   * Moves the oldest messages of the tail to a new segment. Yields while it waits for the disk, or with `blocks` before each such wait.
   * @param perRun also yields after so many messages
   */
  *#pack(blocks = false, perRun = Infinity): Generator<void, void> {
    const { tail } = this
    const first = tail.head
    const end = Math.min(this.end, first + segmentOffsets)
    const encoder = new SegmentEncoder(this.#store.offsetMs)
    let offset = first
    let lastMs = 0
    for (let count = 0; offset < end && encoder.bytes < segmentBytes; offset = this.seek(offset)) {
      if (count++ >= perRun) {
        count = 0
        this.#wake()
        yield
        continue
      }
      if (blocks && this.needsDisk(offset)) yield
      const entry = this.read(offset, blocks)
      if (entry === undefined) yield
      else {
        this.#encode(encoder, first, entry)
        lastMs = entry.atMs
        offset++
      }
    }
    // `closeTail` and the regular packing may have begun with the same messages.
    if ((this.segments.at(-1)?.summary.end ?? 0) > first) return
    const segment = this.#describe(first, Math.min(offset, end), lastMs)
    if (segment.summary.messages === 0) return
    this.#write(segment, encoder)
    this.#add(segment)
    this.#removePackedFromTail()
    if (this.#owner.tailLimit.offsets < segmentOffsets) tail.shrink()
  }

  /** A segment with the messages that the tail has in a range. */
  #describe(first: number, end: number, lastMs: number): LogSegment {
    const { tail } = this
    const segment = new LogSegment(`${this.#name}/${first}`, this.#context)
    const summary = (segment.summary = { first, end, messages: 0, bytes: 0, lastMs, nextExpiry: 0 })
    segment.present = new Uint8Array(Math.ceil((end - first) / 8))
    for (let offset = this.seek(first); offset < Math.min(end, this.end); offset = this.seek(offset + 1)) {
      segment.include(offset, tail.sizeAt(offset))
      summary.nextExpiry = earlierExpiry(summary.nextExpiry, tail.expiryOf(offset))
    }
    return segment
  }

  #encode(encoder: SegmentEncoder, first: number, { offset, atMs, message }: LogEntry): void {
    encoder.recordTime(message, atMs)
    if (this.#owner.keepsSenders) return encoder.addWithOrigin(offset - first, message, atMs)
    const addedBytes = this.#owner.addProperties?.(offset, atMs).bytes ?? 0
    encoder.add(offset - first, this.#context.properties.to(message, 0), atMs, addedBytes)
    encoder.addOrigin(offset - first, originInLog(message))
  }

  #write(segment: LogSegment, encoder: SegmentEncoder): void {
    this.#context.cache.drop(segment)
    segment.summary.latestMs = encoder.latestMs
    segment.write(encoder.finish(this.#owner.definition.compress), this.#context.topics.named('$segment'))
  }

  #readTail(offset: number, blocks: boolean): LogEntry | undefined {
    const { tail } = this
    let entry = tail.at(offset, false)
    if (entry !== undefined) return entry
    const lsn = tail.lsnOf(offset)
    if (blocks || this.#fetches.mayBlockFor(lsn, tail.sizeAt(offset)) || this.#fetches.isFetched(lsn)) {
      entry = tail.at(offset, true)
      if (entry === undefined && tail.remove(offset)) this.#damaged(1)
    }
    return entry
  }

  #load(segment: LogSegment, blocks: boolean): SegmentContent | undefined {
    let content = segment.load(false)
    if (content === undefined && !blocks && !this.#fetches.isFetched(segment.lsnOf(segment.head))) return undefined
    content ??= segment.load(true)
    if (content !== undefined) this.#context.cache.add(segment, content)
    else {
      this.#damaged(segment.summary.messages)
      this.removeSegment(segment)
    }
    return content
  }

  #damaged(messages: number): void {
    this.#owner.damaged(messages)
    this.#owner.readable()
    this.#wake()
  }

  #fetched(): void {
    this.#wake()
    this.#owner.readable()
  }

  #segmentOf(offset: number): LogSegment | undefined {
    return this.segments[this.#indexOf(offset)]
  }

  /** Index of the first segment that ends after the offset. */
  #indexOf(offset: number): number {
    const { segments } = this
    const recent = segments[this.#recent]?.summary
    if (recent !== undefined && offset >= recent.first && offset < recent.end) return this.#recent
    return (this.#recent = searchSegments(segments, offset))
  }
}
