import type { Message } from '../../base/message/message.ts'
import { writeBody } from '../records/message.ts'
import type { SetTime } from '../records/packed-message.ts'
import { Entry, isAlive, type Lsn, type QueueView, type SessionState } from '../port.ts'
import { type HeadRecord, readHead, writeHead, writeSubscription } from '../records/records.ts'
import { PackedSubscriptions } from '../records/subscriptions.ts'
import { chunkSeqs } from './dirty-sessions.ts'
import { CorruptRecordError, type RecordReader, RecordWriter } from '../records/codec.ts'
import type { StoredTable } from '../tables/tables.ts'
import { frameHead } from './frames.ts'
import { format } from '../../base/platform/files/store-format.ts'

// The index is a sequence of records. The last record about a session, topic or row is valid.
//
//   record       length of the whole record 4 · type 1 · content
//
//   session      lsn · head · subscriptions
//   queue        session's number · lsn · head and next of the queue · QoS 2 packet ids from the client
//   entries      session's number · entries of the queue from `first` to the end of their chunk
//   ended        session's number
//   retained     body of the message · [second in which it was set · whether that is exact, from format 13 on]
//                if the body is empty, it has a stamp, and the topic is cleared
//   cleared      topic
//   row          see `tables/tables.ts`
//   checkpoint   format · lsn to replay from · next session number · time · recipients written to each segment · lead of the
//                wall clock
//
// The lsn of a session or queue is that of its encoding: the record contains all changes before it.
//
//   example: client "a" subscribes to x, y; checkpoint; unsubscribes from y; checkpoint
//   before   session "a" {x, y} · checkpoint
//   after    session "a" {x, y} · checkpoint · session "a" {x} · checkpoint

/** Types of records. The numbers are on disk and are never reused. */
export const IndexRecord = {
  session: 1,
  queue: 2,
  entries: 3,
  ended: 4,
  retained: 5,
  cleared: 6,
  checkpoint: 7,
  row: 8,
} as const

export interface Meta {
  readonly format: number
  readonly replayFrom: Lsn
  readonly nextNumber: number
  /** The store's time, and the lead of the wall clock. */
  readonly atMs: number
  readonly aheadMs: number
  /** Number of recipients that were written to each segment, by its first lsn. */
  readonly references: ReadonlyMap<Lsn, number>
}

/** Encodes records into a frame. */
export class FrameWriter {
  /** Begins with space for the head of the frame. */
  readonly frame = new RecordWriter(4096)
  /** Position of the current record. */
  #record = 0

  constructor() {
    this.clear()
  }

  /** Size of the records. */
  get bytes(): number {
    return this.frame.at - frameHead
  }

  clear(): void {
    this.frame.clear()
    this.frame.need(frameHead)
    this.frame.at = frameHead
  }

  checkpoint(meta: Meta): void {
    const writer = this.#begin(IndexRecord.checkpoint)
    writer.varint(meta.format)
    writer.varint(meta.replayFrom)
    writer.varint(meta.nextNumber)
    writer.f64(meta.atMs)
    writer.varint(meta.references.size)
    for (const [first, count] of meta.references) {
      writer.varint(first)
      writer.varint(count)
    }
    writer.f64(meta.aheadMs)
    this.#end()
  }

  retained(message: Message, offsetMs: number, time?: SetTime): void {
    const writer = this.#begin(IndexRecord.retained)
    writeBody(writer, message, offsetMs)
    if (time) {
      writer.varint(Math.max(0, Math.ceil((time.atMs + offsetMs) / 1000)))
      writer.u8(Number(time.isExact))
    }
    this.#end()
  }

  cleared(topic: string): void {
    this.#begin(IndexRecord.cleared).text(topic)
    this.#end()
  }

  row(table: StoredTable, key: string): void {
    table.writeRow(this.#begin(IndexRecord.row), key)
    this.#end()
  }

  ended(number: number): void {
    this.#begin(IndexRecord.ended).varint(number)
    this.#end()
  }

  session(state: SessionState, lsn: Lsn, offsetMs: number): void {
    const writer = this.#begin(IndexRecord.session)
    writer.varint(lsn)
    writeHead(writer, state, offsetMs)
    writer.varint(state.subscriptions.size)
    state.subscriptions.forEach((grant, filter) => writeSubscription(writer, filter, grant))
    this.#end()
  }

  queue(number: number, lsn: Lsn, head: number, next: number, incoming: Iterable<number>): void {
    const writer = this.#begin(IndexRecord.queue)
    writer.varint(number)
    writer.varint(lsn)
    writer.varint(head)
    writer.varint(next)
    for (const packetId of incoming) writer.u16(packetId)
    this.#end()
  }

  /**
   * A chunk of a queue: `first`, and from there on the entry, the lsn (as difference to the previous one) and the
   * expiry of each message, or 0 if it is gone.
   */
  entries(number: number, queue: QueueView, chunk: number): void {
    const first = Math.max(queue.head, chunk * chunkSeqs)
    const end = Math.min(queue.next, (chunk + 1) * chunkSeqs)
    // All messages of the chunk are gone.
    if (first >= end) return
    const writer = this.#begin(IndexRecord.entries)
    writer.varint(number)
    writer.varint(first)
    let before = 0
    for (let seq = first; seq < end; seq++) {
      const entry = queue.entryOf(seq)
      const lsn = queue.lsnOf(seq)
      if (!isAlive(entry) || lsn === 0) {
        writer.u8(0)
        continue
      }
      const delta = lsn - before
      before = lsn
      const expiry = queue.expiryOf(seq)
      writer.u8(1 | (expiry === 0 ? 0 : 2))
      writer.varint(entry)
      writer.varint(delta >= 0 ? delta * 2 : delta * -2 - 1)
      if (expiry !== 0) writer.u32(expiry)
    }
    this.#end()
  }

  #begin(type: number): RecordWriter {
    const { frame } = this
    this.#record = frame.at
    frame.u32(0)
    frame.u8(type)
    return frame
  }

  #end(): void {
    const { frame } = this
    frame.setU32(this.#record, frame.at - this.#record)
  }
}

/** If the format is newer than this version, only `format` is valid. @throws CorruptRecordError */
export function readMeta(reader: RecordReader): Meta {
  const storedFormat = reader.varint()
  if (storedFormat > format)
    return { format: storedFormat, replayFrom: 0, nextNumber: 1, atMs: 0, aheadMs: 0, references: new Map() }
  const replayFrom = reader.varint()
  const nextNumber = reader.varint()
  const atMs = reader.f64()
  const references = new Map<Lsn, number>()
  for (let left = reader.varint(); left > 0; left--) references.set(reader.varint(), reader.varint())
  const aheadMs = storedFormat < 3 ? 0 : reader.f64()
  return { format: storedFormat, replayFrom, nextNumber, atMs, aheadMs, references }
}

/** @throws CorruptRecordError */
export function readSession(reader: RecordReader): {
  lsn: Lsn
  head: HeadRecord
  subscriptions: PackedSubscriptions
} {
  const lsn = reader.varint()
  const head = readHead(reader)
  return { lsn, head, subscriptions: PackedSubscriptions.read(reader) }
}

/** Reads what follows the session's number. @throws CorruptRecordError */
export function readQueue(reader: RecordReader): { lsn: Lsn; head: number; next: number; incoming: number[] } {
  const lsn = reader.varint()
  const head = reader.varint()
  const next = reader.varint()
  const incoming: number[] = []
  while (reader.left > 0) incoming.push(reader.u16())
  return { lsn, head, next, incoming }
}

/**
 * Reads what follows the session's number. Calls `onEntry` for each message of the chunk; if it is gone, its entry is
 * 0.
 * @throws CorruptRecordError
 */
export function readEntries(
  reader: RecordReader,
  onEntry: (seq: number, entry: number, lsn: Lsn, expirySeconds: number) => void,
): void {
  let lsn = 0
  for (let seq = reader.varint(); reader.left > 0; seq++) {
    const has = reader.u8()
    if (has === 0) {
      onEntry(seq, Entry.gone, 0, 0)
      continue
    }
    if (has > 3) throw new CorruptRecordError('an entry of a queue has an unknown kind')
    const entry = reader.varint()
    const delta = reader.varint()
    lsn += delta % 2 === 0 ? delta / 2 : (delta + 1) / -2
    onEntry(seq, entry, lsn, has & 2 ? reader.u32() : 0)
  }
}
