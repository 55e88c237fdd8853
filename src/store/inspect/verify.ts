import type { DiskError } from '../../base/host.ts'
import { TopicTable } from '../../base/message/topic.ts'
import { checkFilter, faultOf } from '../faults.ts'
import { frameHead, isTornFrame, recordHead, type SegmentHead, segmentHead } from '../wal/frame-format.ts'
import { MessageReader } from '../records/message.ts'
import { type Damage, type OfflineStore, describeRange } from './offline.ts'
import { isAlive, type Lsn, type QueueView } from '../port.ts'
import { readGrant, readHead, RecordType } from '../records/records.ts'
import { ScanBuffer, scanSegment } from '../wal/scan.ts'
import { type Segment, Segments } from '../wal/segments.ts'
import { CorruptRecordError, RecordReader } from '../records/codec.ts'
import { readRow } from '../tables/tables.ts'
import { finish } from '../../base/util/steps.ts'

export interface SegmentStats {
  readonly name: string
  readonly bytes: number
  frames: number
  records: number
}

export interface VerificationReport {
  readonly segments: readonly SegmentStats[]
  /** How many records of each type there are, by the type's name. */
  readonly records: ReadonlyMap<string, number>
  /** All damage, also in parts that a start does not examine. */
  readonly damage: readonly Damage[]
}

/** Verifies every frame and record of the log, and that all queued messages exist. Blocks. */
export function verifyStore(store: OfflineStore): VerificationReport {
  return new StoreVerification(store).run()
}

interface FoundDamage extends Damage {
  readonly from: Lsn
  readonly to: Lsn
  readonly copies: Map<string, number>
}

class StoreVerification {
  readonly #store: OfflineStore
  readonly #segments: Segments
  readonly #stats: SegmentStats[] = []
  readonly #records = new Map<string, number>()
  readonly #found: FoundDamage[] = []
  readonly #queues = new Map<number, ExpectedMessages>()
  readonly #topics = new TopicTable()
  readonly #message = new MessageReader()
  readonly #reader = new RecordReader()
  readonly #buffer = new ScanBuffer()

  constructor(store: OfflineStore) {
    this.#store = store
    this.#segments = new Segments(store.disk)
    for (const [number, { queue }] of store.sessions) this.#queues.set(number, new ExpectedMessages(queue.entries))
  }

  run(): VerificationReport {
    const all = this.#segments.all()
    for (const [at, segment] of all.entries()) this.#scan(segment, all[at - 1])
    this.#segments.close()
    this.#missed()
    return { segments: this.#stats, records: this.#records, damage: [...this.#store.damage, ...this.#found] }
  }

  #scan(segment: Segment, before: Segment | undefined): void {
    const { name, first, end } = segment
    const stats = { name, bytes: end - first, frames: 0, records: 0 }
    this.#stats.push(stats)
    try {
      this.#segments.withFile(segment, (file) => {
        const visitor = {
          head: (head: SegmentHead) => {
            // Whole segments between the two may have been removed, but not the end of one.
            if (before?.first === head.before && head.previous > before.end)
              this.#unread(before.end, head.previous, 'missing')
          },
          gap: (from: Lsn, to: Lsn) => {
            const headEnd = first + segmentHead
            // A start does not need the head, so it does not report this.
            if (from < headEnd) this.#damaged(from, headEnd, 'its header is corrupt')
            this.#unread(Math.max(from, headEnd), to, 'corrupt')
          },
          frame: (lsn: Lsn, buffer: Buffer, at: number, length: number) => {
            stats.frames++
            stats.records += this.#frame(lsn, buffer, at, length)
          },
        }
        const whole = finish(scanSegment(file, segment, this.#store.key, visitor, this.#buffer))
        this.#unread(whole, end, 'corrupt')
      })
    } catch (error) {
      if ((error as DiskError).code === undefined) throw error
      this.#damaged(first, end, `cannot be read: ${(error as DiskError).message}`)
    }
  }

  /**
   * Adds unreadable bytes before `replayFrom`. Behind it, `store.damage` has them already, or they are an incomplete
   * write.
   */
  #unread(from: Lsn, to: Lsn, what: string): void {
    if (to > from && to <= this.#store.replayFrom) this.#damaged(from, to, what)
  }

  #damaged(from: Lsn, to: Lsn, what: string): void {
    const place = describeRange(this.#segments, from, to)
    this.#found.push({ place, from, to, what, records: undefined, copies: new Map() })
  }

  /** Verifies the records of a frame, and returns their number. */
  #frame(lsn: Lsn, buffer: Buffer, at: number, length: number): number {
    if (isTornFrame(buffer, at)) return 0
    let count = 0
    let next: number
    for (let record = at + frameHead; record < at + length; record = next, count++) {
      next = record + buffer.readUInt32LE(record)
      const end = next
      const type = buffer[record + recordHead - 1]!
      const address = lsn + record - at
      const name = names.get(type) ?? `type ${type}`
      this.#records.set(name, (this.#records.get(name) ?? 0) + 1)
      const error = faultOf(() => this.#record(address, type, buffer, record + recordHead, end))
      if (error !== undefined) this.#damaged(address, lsn + end - at, `an invalid record (${name}): ${error}`)
    }
    return count
  }

  /** @throws CorruptRecordError, MqttError */
  #record(lsn: Lsn, type: number, bytes: Buffer, start: number, end: number): void {
    if (type === RecordType.message || type === RecordType.moved) return this.#copies(lsn, bytes, start, end)
    const reader = this.#reader.over(bytes, start, end)
    const read = fields.get(type)
    if (read === undefined) throw new CorruptRecordError('unknown record type')
    read(reader)
    if (reader.left > 0) throw new CorruptRecordError('it is longer than its fields')
  }

  #copies(lsn: Lsn, bytes: Buffer, start: number, end: number): void {
    const message = this.#message.over(bytes, start, end)
    message.topic(this.#topics)
    const { recipients } = message
    while (recipients.next()) this.#queues.get(recipients.session)?.see(lsn, recipients.seq, recipients.wide)
  }

  /** After the scan: adds the queued messages that were not found. */
  #missed(): void {
    const elsewhere = new Map<Segment | undefined, FoundDamage>()
    for (const [number, queue] of this.#queues) {
      const { clientId } = this.#store.sessions.get(number)!.head
      for (const lsn of queue.unseen()) {
        const { copies } = this.#found.find(({ from, to }) => lsn >= from && lsn < to) ?? this.#lost(lsn, elsewhere)
        copies.set(clientId, (copies.get(clientId) ?? 0) + 1)
      }
    }
    this.#found.push(...elsewhere.values())
  }

  /** Returns the damage for a missing message at `lsn`, where no other damage was found. */
  #lost(lsn: Lsn, elsewhere: Map<Segment | undefined, FoundDamage>): FoundDamage {
    const segment = this.#segments.of(lsn)
    let found = elsewhere.get(segment)
    if (found) return found
    const place = segment?.name ?? describeRange(this.#segments, lsn, lsn)
    const what = segment
      ? 'queues refer to messages that are missing here'
      : 'missing, but queues refer to messages in it'
    found = { place, from: lsn, to: lsn, what, records: undefined, copies: new Map<string, number>() }
    elsewhere.set(segment, found)
    return found
  }
}

/** A queue, and the messages of it that were found in the log. */
class ExpectedMessages {
  readonly #queue: QueueView
  readonly #seen: Uint8Array

  constructor(queue: QueueView) {
    this.#queue = queue
    this.#seen = new Uint8Array(queue.next - queue.head)
  }

  /**
   * The record at `lsn` has a message for this queue. `seq` has the low 16 bits of its number, or all if `wide` is set.
   */
  see(lsn: Lsn, seq: number, wide: boolean): void {
    const queue = this.#queue
    const { head, next } = queue
    for (let at = wide ? seq : head + ((seq - head) & 0xffff); at >= head && at < next; at += 0x1_0000)
      if (queue.lsnOf(at) === lsn) this.#seen[at - head] = 1
  }

  /** Lsns of the messages that were not found. */
  *unseen(): Generator<Lsn> {
    const queue = this.#queue
    for (let seq = queue.head; seq < queue.next; seq++)
      if (isAlive(queue.entryOf(seq)) && this.#seen[seq - queue.head] === 0) yield queue.lsnOf(seq)
  }
}

/** By type, as `godwit store verify` prints them; scripts read its JSON. */
const names = new Map<number, string>([
  ...Object.entries(RecordType).map(([name, type]) => [type, name] as const),
  [RecordType.qos2Held, 'arrived'],
  [RecordType.pubrel, 'released'],
  [RecordType.pubrec, 'received'],
])

/** Reads the fields of each type of record, except messages. */
const fields = new Map<number, (reader: RecordReader) => void>([
  [RecordType.qos2Held, readNumberAndId],
  [RecordType.pubrel, readNumberAndId],
  [RecordType.pubrec, (reader) => [reader.varint(), reader.varint()]],
  [RecordType.settled, readSettled],
  [RecordType.session, readHead],
  [RecordType.ended, (reader) => reader.varint()],
  [RecordType.subscribed, readSubscribed],
  [RecordType.unsubscribed, (reader) => [reader.varint(), reader.text()]],
  [RecordType.alive, () => undefined],
  [RecordType.clock, (reader) => reader.f64()],
  [RecordType.row, readRow],
])

function readNumberAndId(reader: RecordReader): void {
  reader.varint()
  reader.u16()
}

function readSubscribed(reader: RecordReader): void {
  reader.varint()
  checkFilter(reader.text())
  readGrant(reader)
}

function readSettled(reader: RecordReader): void {
  while (reader.left > 0) {
    reader.varint()
    reader.varint()
    for (let ranges = reader.varint(); ranges > 0; ranges--) {
      reader.varint()
      reader.varint()
    }
  }
}
