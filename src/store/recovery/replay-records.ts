import type { Log } from '../../base/host.ts'
import { MqttError } from '../../base/message/reason.ts'
import { format } from '../../base/platform/files/store-format.ts'
import { IndexRecord, type Meta, readMeta, readEntries, readQueue, readSession } from '../index/format.ts'
import type { WalVisitor } from '../wal/wal.ts'
import { LogLosses } from './loss.ts'
import { MessageReader } from '../records/message.ts'
import { MessagePacker } from '../records/packed-message.ts'
import { PagedArray } from '../paged-array.ts'
import { QueueEntryPages } from '../queue-entry-pages.ts'
import { Entry, type Lsn } from '../port.ts'
import { RecoveredQueue } from './recovered-queue.ts'
import { RecoveredRetained } from './recovered-retained.ts'
import { type HeadRecord, readGrant, readHead, RecordType } from '../records/records.ts'
import { dropSeconds } from '../store-time.ts'
import { type CompactSubscriptions, PackedSubscriptions } from '../records/subscriptions.ts'
import { TrackedSession } from '../index/dirty-sessions.ts'
import { CorruptRecordError, RecordReader } from '../records/codec.ts'
import { Tables } from '../tables/tables.ts'

/** The store has a newer format than this version can read. */
export class StoreFormatError extends Error {
  override readonly name = 'StoreFormatError'
}

/** A session that is rebuilt from the index and the log. */
export class SessionBuilder {
  /** `head` and `subscriptions` contain all changes before this lsn. */
  lsn: Lsn = 0
  /** The index contains all changes of the queue before this lsn. */
  queueLsn: Lsn = 0
  /** The index has a record of it. */
  indexed = false
  /** The log has changes that the index lacks. */
  headChanged = false
  queueChanged = false
  /** Packet ids of QoS 2 messages that wait for PUBREL. Most sessions share the empty set. */
  incoming: ReadonlySet<number> = noPacketIds
  readonly queue: RecoveredQueue
  /** Number of damaged ranges before its last message. */
  damagesBefore = 0
  #subscriptions: CompactSubscriptions

  constructor(
    public head: HeadRecord,
    entryPages: QueueEntryPages,
    subscriptions = new PackedSubscriptions(),
  ) {
    this.queue = new RecoveredQueue(entryPages)
    this.#subscriptions = subscriptions.compact(head.clientId)
  }

  /** May be a copy, so changes need `ownSubscriptions`. */
  get subscriptions(): PackedSubscriptions {
    return this.#subscriptions.expand(this.head.clientId)
  }

  set subscriptions(subscriptions: PackedSubscriptions) {
    this.#subscriptions = subscriptions.compact(this.head.clientId)
  }

  ownSubscriptions(): PackedSubscriptions {
    return (this.#subscriptions = this.subscriptions)
  }

  holdPacketId(packetId: number): void {
    if (this.incoming === noPacketIds) this.incoming = new Set<number>()
    ;(this.incoming as Set<number>).add(packetId)
  }

  releasePacketId(packetId: number): void {
    if (this.incoming !== noPacketIds) (this.incoming as Set<number>).delete(packetId)
  }
}

const noPacketIds: ReadonlySet<number> = new Set<number>()

/**
 * Rebuilds the state of the store from the index and the log.
 *
 *   `indexed`: each record of the index ─▶ each session as of its own lsn
 *   `record`: each record of the log    ─▶ the state at the end of the log
 *
 * The index was written while the broker was running, so it may contain changes that are also in the log. Records
 * before the lsn of a session or queue are skipped for it. For everything else, applying a record twice gives the same
 * result.
 */
export class RecordReplay implements WalVisitor {
  readonly sessions = new PagedArray<SessionBuilder>()
  /** The numbers of the sessions by client id. */
  readonly numbers = new Map<string, number>()
  /** Expiries are in the store's time. */
  readonly retained = new RecoveredRetained()
  readonly tables = new Tables()
  /** Topics whose retained message the log has changed. */
  readonly dirtyTopics = new Set<string>()
  /** Sessions that have ended but are still in the index. */
  readonly ended: TrackedSession[] = []
  readonly losses: LogLosses
  /** Recipients that were written to each segment, by its first lsn. */
  readonly references = new Map<Lsn, number>()
  /** The format in which the last checkpoint was written. */
  indexFormat: number = format
  replayFrom: Lsn = 0
  /** The next record of the log needs at least this lsn, because the index refers to lower ones. */
  floor: Lsn = 0
  nextNumber = 1
  /** The last recorded time of the store, and the lead of the wall clock. */
  lastMs = 0
  aheadMs = 0
  /** Time of the last checkpoint. */
  #indexedMs = 0
  /** Time of the current record of the log. */
  #recordMs = 0
  readonly #log: Log
  readonly #reader = new RecordReader()
  readonly #message = new MessageReader()
  readonly #packer = new MessagePacker()
  readonly #pages: QueueEntryPages
  /** First lsn of the current segment, and recipients in it so far. */
  #segment: Lsn = 0
  #segmentReferences = 0

  constructor(log: Log, entryPages = new QueueEntryPages()) {
    this.#pages = entryPages
    this.#log = log
    this.losses = new LogLosses(log)
  }

  /**
   * Applies a record of the index.
   * @throws StoreFormatError, CorruptRecordError
   */
  readonly indexed = (type: number, reader: RecordReader): void => {
    switch (type) {
      case IndexRecord.session:
        return this.loadSession(reader, true)
      case IndexRecord.queue:
        return this.loadQueue(reader.varint(), reader)
      case IndexRecord.entries:
        return this.loadEntries(reader.varint(), reader)
      case IndexRecord.ended: {
        const restored = this.sessions.get(reader.varint())
        if (restored) this.#forget(restored)
        return
      }
      case IndexRecord.retained:
        return this.loadRetained(reader)
      case IndexRecord.cleared:
        return this.retained.clear(reader.text())
      case IndexRecord.row:
        return this.tables.load(reader, true)
      case IndexRecord.checkpoint:
        return this.loadMeta(readMeta(reader))
      default:
        throw new CorruptRecordError(`the index has a record of unknown type ${type}`)
    }
  }

  segment(first: Lsn): void {
    this.#countSegment()
    this.#segment = first
  }

  record(lsn: Lsn, type: number, bytes: Uint8Array, start: number, end: number, atMs: number): void {
    this.#recordMs = atMs
    this.lastMs = Math.max(atMs, this.#indexedMs)
    try {
      this.#apply(lsn, type, bytes, start, end)
    } catch (error) {
      // The checksum is correct, so this is a bug and not damage. The other records are still useful.
      if (!(error instanceof CorruptRecordError || error instanceof MqttError)) throw error
      this.#log.error({ lsn, type, fault: error.message }, 'skipped an invalid log record')
    }
  }

  damaged(from: Lsn, to: Lsn, file: string, records: number | undefined): void {
    this.losses.add(from, to, file, records)
  }

  torn(from: Lsn, to: Lsn): void {
    this.losses.torn(from, to)
  }

  synced(lsn: Lsn): void {
    // A checkpoint is complete only if the log was synced up to all lsns in it.
    this.losses.synced = Math.max(lsn, this.floor)
  }

  /** Called after the last record. Removes the messages that were lost by damage from the queues. */
  finish(): void {
    this.#countSegment()
    if (this.losses.count === 0) return
    for (const { queue, head } of this.sessions.values())
      queue.filter((_, lsn) => !this.losses.addIfLost(lsn, head.clientId))
  }

  loadMeta(meta: Meta): void {
    if (meta.format > format)
      throw new StoreFormatError(`the data directory has format ${meta.format}, and this version reads up to ${format}`)
    this.indexFormat = meta.format
    this.replayFrom = meta.replayFrom
    this.floor = Math.max(this.floor, meta.replayFrom)
    this.nextNumber = Math.max(this.nextNumber, meta.nextNumber)
    this.lastMs = meta.atMs
    this.retained.checkpoint(meta.atMs)
    // In older formats it is the wall clock, which may have been set back since.
    if (meta.format >= 3) this.#indexedMs = meta.atMs
    this.aheadMs = meta.aheadMs
    this.references.clear()
    for (const [first, count] of meta.references) this.references.set(first, count)
  }

  /** @param isLater the record is newer than all before, so an earlier session with this client id has ended */
  loadSession(reader: RecordReader, isLater: boolean): void {
    const { lsn, head, subscriptions } = readSession(reader)
    let restored = this.sessions.get(head.number)
    if (restored === undefined) {
      const owner = isLater ? this.#ownerOf(head.clientId) : undefined
      if (owner) this.#end(owner)
      restored = this.#add(head, subscriptions)
    } else {
      this.#replaceHead(restored, head)
      restored.subscriptions = subscriptions
    }
    restored.lsn = lsn
    restored.indexed = true
    this.floor = Math.max(this.floor, lsn)
  }

  loadQueue(number: number, reader: RecordReader): void {
    const restored = this.#indexedSession(number)
    const { lsn, head, next, incoming } = readQueue(reader)
    restored.queueLsn = lsn
    restored.queue.open(head, next)
    restored.incoming = incoming.length > 0 ? new Set(incoming) : noPacketIds
    this.floor = Math.max(this.floor, lsn)
  }

  loadEntries(number: number, reader: RecordReader): void {
    const { queue } = this.#indexedSession(number)
    readEntries(reader, (seq, entry, lsn, expirySeconds) => queue.setEntry(seq, entry, lsn, expirySeconds))
  }

  loadRetained(reader: RecordReader): void {
    const message = this.#message.overBody(reader.buffer, reader.at, reader.end)
    reader.at = message.payloadEnd
    const time = reader.left > 0 ? { atMs: reader.varint() * 1000, isExact: reader.u8() === 1 } : undefined
    this.retained.change(message.packed(this.#packer), time)
  }

  #indexedSession(number: number): SessionBuilder {
    const restored = this.sessions.get(number)
    if (restored === undefined)
      throw new CorruptRecordError(`the index has a queue of session ${number}, but not the session`)
    return restored
  }

  #apply(lsn: Lsn, type: number, bytes: Uint8Array, start: number, end: number): void {
    if (type === RecordType.message) return this.#applyMessage(lsn, bytes, start, end)
    const reader = this.#reader.over(bytes, start, end)
    switch (type) {
      case RecordType.moved:
        return this.#applyMoved(lsn, bytes, start, end)
      case RecordType.qos2Held:
        return this.#sessionForQueue(reader.varint(), lsn)?.holdPacketId(reader.u16())
      case RecordType.pubrel:
        return this.#sessionForQueue(reader.varint(), lsn)?.releasePacketId(reader.u16())
      case RecordType.pubrec:
        return this.#sessionForQueue(reader.varint(), lsn)?.queue.markReleased(reader.varint())
      case RecordType.settled:
        return this.#applySettled(lsn, reader)
      case RecordType.session:
        return this.#applySession(lsn, readHead(reader))
      case RecordType.ended: {
        const restored = this.sessions.get(this.#reserveNumber(reader.varint()))
        if (restored) this.#end(restored)
        return
      }
      case RecordType.subscribed: {
        const restored = this.#sessionForHead(reader.varint(), lsn)
        const filter = reader.text()
        restored?.ownSubscriptions().set(filter, readGrant(reader))
        return
      }
      case RecordType.unsubscribed:
        return void this.#sessionForHead(reader.varint(), lsn)?.ownSubscriptions().delete(reader.text())
      case RecordType.row:
        return this.tables.load(reader, false)
      case RecordType.alive:
        return
      case RecordType.clock:
        // The index may have a newer value.
        if (this.lastMs > this.#indexedMs) this.aheadMs = reader.f64()
        return
      default:
        throw new CorruptRecordError(`unknown record type ${type}`)
    }
  }

  #applyMessage(lsn: Lsn, bytes: Uint8Array, start: number, end: number): void {
    const message = this.#message.over(bytes, start, end)
    const { expiryStoreMs, recipients } = message
    const expirySeconds = dropSeconds(expiryStoreMs)
    const first = Entry.waiting | (Math.min(message.countedBytes, Entry.maxBytes) << Entry.bytesShift)
    let count = 0
    for (; recipients.next(); count++) {
      const restored = this.#sessionForQueue(recipients.session, lsn)
      if (restored === undefined) continue
      const { queue } = restored
      const seq = recipients.wide ? recipients.seq : queue.numberOf(recipients.seq)
      if (seq < queue.next) {
        if (recipients.wide) queue.fill(seq, first | recipients.flags, lsn, expirySeconds)
        continue
      }
      if (restored.damagesBefore < this.losses.count) {
        restored.damagesBefore = this.losses.count
        this.losses.addGap(restored.head.clientId, seq - queue.next)
      }
      queue.append(seq, first | recipients.flags, lsn, expirySeconds)
    }
    if (recipients.publisher !== 0) this.#sessionForQueue(recipients.publisher, lsn)?.holdPacketId(recipients.packetId)
    if (recipients.retains) this.#retain(message)
    this.#segmentReferences += count
  }

  #retain(message: MessageReader): void {
    const packed = message.packed(this.#packer)
    this.retained.change(packed, { atMs: this.#recordMs, isExact: true })
    this.dirtyTopics.add(packed.name)
  }

  #applyMoved(lsn: Lsn, bytes: Uint8Array, start: number, end: number): void {
    const { recipients } = this.#message.over(bytes, start, end)
    let count = 0
    for (; recipients.next(); count++)
      this.#sessionForQueue(recipients.session, lsn)?.queue.markMoved(recipients.seq, lsn)
    this.#segmentReferences += count
  }

  #applySettled(lsn: Lsn, reader: RecordReader): void {
    while (reader.left > 0) {
      const queue = this.#sessionForQueue(reader.varint(), lsn)?.queue
      const head = reader.varint()
      queue?.trim(head)
      for (let ranges = reader.varint(); ranges > 0; ranges--) {
        const first = head + reader.varint()
        const length = reader.varint()
        if (queue === undefined) continue
        for (let seq = first; seq < first + length && seq < queue.next; seq++) queue.markGone(seq)
      }
    }
  }

  #applySession(lsn: Lsn, head: HeadRecord): void {
    const restored = this.sessions.get(this.#reserveNumber(head.number))
    if (restored === undefined) {
      const owner = this.#ownerOf(head.clientId)
      // The index already has a newer session with this client id.
      if (owner && owner.head.number > head.number) return
      if (owner) this.#end(owner)
      this.#add(head).lsn = lsn
      return
    }
    if (lsn < restored.lsn) return
    this.#replaceHead(restored, head)
    restored.headChanged = true
  }

  #replaceHead(restored: SessionBuilder, head: HeadRecord): void {
    const { clientId } = restored.head
    // `numbers` has the earlier string, and an equal one would stay in memory too.
    if (clientId === head.clientId) restored.head = { ...head, clientId }
    else {
      restored.ownSubscriptions()
      this.#rename(restored, head.clientId)
      restored.head = head
    }
  }

  /** A session from another node got its final client id, so an earlier session with this id has ended. */
  #rename(restored: SessionBuilder, clientId: string): void {
    const owner = this.#ownerOf(clientId)
    if (owner && owner !== restored) this.#end(owner)
    if (this.#ownerOf(restored.head.clientId) === restored) this.numbers.delete(restored.head.clientId)
    this.numbers.set(clientId, restored.head.number)
  }

  #ownerOf(clientId: string): SessionBuilder | undefined {
    const number = this.numbers.get(clientId)
    return number === undefined ? undefined : this.sessions.get(number)
  }

  #add(head: HeadRecord, subscriptions?: PackedSubscriptions): SessionBuilder {
    const restored = new SessionBuilder(head, this.#pages, subscriptions)
    this.sessions.set(this.#reserveNumber(head.number), restored)
    this.numbers.set(head.clientId, head.number)
    restored.damagesBefore = this.losses.count
    return restored
  }

  #end(restored: SessionBuilder): void {
    this.#forget(restored)
    if (!restored.indexed) return
    const tracked = TrackedSession.ofIndexed({ ...restored.head, next: 0 })
    tracked.ended = true
    this.ended.push(tracked)
  }

  #forget({ head, queue }: SessionBuilder): void {
    this.sessions.delete(head.number)
    if (this.numbers.get(head.clientId) === head.number) this.numbers.delete(head.clientId)
    queue.release()
  }

  /** The session, unless its head contains the record at `lsn` already. */
  #sessionForHead(number: number, lsn: Lsn): SessionBuilder | undefined {
    const restored = this.sessions.get(this.#reserveNumber(number))
    if (restored === undefined || lsn < restored.lsn) return undefined
    restored.headChanged = true
    return restored
  }

  /** The session, unless its queue contains the record at `lsn` already. */
  #sessionForQueue(number: number, lsn: Lsn): SessionBuilder | undefined {
    const restored = this.sessions.get(this.#reserveNumber(number))
    if (restored === undefined || lsn < restored.queueLsn) return undefined
    restored.queueChanged = true
    return restored
  }

  /** Session numbers are never reused, not even those of lost sessions. */
  #reserveNumber(number: number): number {
    if (number >= this.nextNumber) this.nextNumber = number + 1
    return number
  }

  #countSegment(): void {
    if (this.#segmentReferences > 0)
      this.references.set(this.#segment, (this.references.get(this.#segment) ?? 0) + this.#segmentReferences)
    this.#segmentReferences = 0
  }
}
