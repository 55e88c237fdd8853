import { DamagedIndexError, type Disk, type Log } from '../../base/host.ts'
import type { Message } from '../../base/message/message.ts'
import { checkFilter, faultOf } from '../faults.ts'
import { type FrameKey, keyOf, segmentHead } from '../wal/frame-format.ts'
import { loadEntry } from '../older-formats/lmdb-entries.ts'
import { findIndex } from '../index/load.ts'
import { IndexReader } from '../index/reader.ts'
import { WalReplay } from '../wal/replay.ts'
import { ScanBuffer } from '../wal/scan.ts'
import type { LogLoss } from '../recovery/loss.ts'
import { Entry, isAlive, type Lsn, type QueueView } from '../port.ts'
import { Quarantine } from '../wal/quarantine.ts'
import type { HeadRecord } from '../records/records.ts'
import { readOnlyDisk } from '../recovery/read-only-disk.ts'
import { RecordReplay, type SessionBuilder } from '../recovery/replay-records.ts'
import { logFolder, Segments } from '../wal/segments.ts'
import { MessagePacker } from '../records/packed-message.ts'
import type { TableName } from '../tables/names.ts'
import type { StoredTable } from '../tables/tables.ts'
import type { DiskStoreOptions } from '../disk-options.ts'
import { finish } from '../../base/util/steps.ts'

/** Damaged or missing data. */
export interface Damage {
  /** A file and a range of bytes, or a key of an index of format 1 to 3. */
  readonly place: string
  readonly what: string
  /** Number of lost records, if it is known. */
  readonly records: number | undefined
  /** Number of lost messages by client id. */
  readonly copies: ReadonlyMap<string, number>
}

/** The queue of a session, with its totals. */
export interface OfflineQueue {
  readonly entries: QueueView
  readonly messages: number
  readonly bytes: number
}

export interface OfflineSession {
  readonly head: HeadRecord
  readonly subscriptions: ReadonlyMap<string, number>
  /** QoS 2 packet ids that the client has sent and not released. */
  readonly incoming: ReadonlySet<number>
  readonly queue: OfflineQueue
}

/** The disk is not changed. */
export type OfflineOptions = Pick<DiskStoreOptions, 'disk' | 'lmdb' | 'storeId' | 'checksum'>

/** The state that the store would have if it were opened now. Times are those of the store. */
export interface OfflineStore {
  readonly disk: Disk
  readonly key: FrameKey
  /** By number. */
  readonly sessions: ReadonlyMap<number, OfflineSession>
  readonly retained: ReadonlyMap<string, Message>
  /** The rows of each table by their keys. The values are encoded, except the texts of `largeTables`. */
  readonly tables: ReadonlyMap<TableName, Pick<StoredTable, 'size' | 'keys' | 'get'>>
  /** Number of records in the index, or of LMDB entries. */
  readonly indexEntries: number
  /** The index contains all changes before it. */
  readonly replayFrom: Lsn
  /** Size of the log behind that, which a start has to replay. */
  readonly replayBytes: number
  /** The last recorded time. */
  readonly lastMs: number
  /** Lead of the wall clock over the store's time then. */
  readonly aheadMs: number
  /** Size of incomplete writes at the end of the log. Nothing in them was acknowledged. */
  readonly tornBytes: number
  /** Damage that a start would find. It does not examine the log before `replayFrom`. */
  readonly damage: readonly Damage[]
}

/**
 * Reads a store like a start of the broker, but changes nothing. Blocks.
 * @throws StoreFormatError, LogFormatError when this version cannot read it, DiskError
 */
export function readStore(options: OfflineOptions): OfflineStore {
  const disk = readOnlyDisk(options.disk)
  const key = keyOf(options)
  const damage: Damage[] = []
  const replay = new RecordReplay(silentLog)
  const indexEntries = readIndex({ ...options, disk }, key, replay, damage)
  const segments = new Segments(disk)
  const files = segments.all().map(({ first, end }) => ({ first, end }))
  const quarantine = new Quarantine(disk, silentLog)
  const { replayFrom, floor, losses } = replay
  const { end, paddingBytes } = finish(
    new WalReplay({ segments, key, from: replayFrom, quarantine, visitor: replay, reused: new ScanBuffer() }).run(
      silentLog,
    ),
  )
  replay.finish()
  segments.close()
  const all = new Segments(disk)
  for (const loss of losses.all) damage.push(damageOf(loss, all))
  if (end < floor)
    damage.push({
      place: describeRange(all, end, floor),
      what: 'missing at the end',
      records: undefined,
      copies: noCopies,
    })
  const tornBytes =
    files.reduce((bytes, file) => bytes + between(file, end + paddingBytes, Infinity), 0) +
    losses.allTorn.reduce((bytes, { from, to }) => bytes + to - from, 0)
  const sessions = new Map(replay.sessions.values().map((restored) => [restored.head.number, sessionOf(restored)]))
  const replayBytes = files.reduce((bytes, file) => bytes + between(file, replayFrom, end), 0)
  const { lastMs, aheadMs } = replay
  const packer = new MessagePacker()
  const retained = new Map<string, Message>()
  for (const message of replay.retained.take()) if (!message.isEmpty) retained.set(message.name, packer.unpack(message))
  const tables = new Map([...replay.tables.byNumber.values()].map(({ name, rows }) => [name, rows]))
  const found = { sessions, retained, tables, indexEntries, replayFrom, replayBytes, lastMs, aheadMs }
  return { disk, key, ...found, tornBytes, damage }
}

/** Size of the part of a file in [from, to). */
function between(file: { readonly first: Lsn; readonly end: Lsn }, from: Lsn, to: Lsn): number {
  return Math.max(0, Math.min(file.end, to) - Math.max(file.first, from))
}

/** Describes the position of [from, to) for users: a file and a range of bytes. */
export function describeRange(segments: Segments, from: Lsn, to: Lsn): string {
  const file = segments.all().findLast(({ first }) => first + segmentHead <= from)
  if (file === undefined) return `${logFolder}, addresses ${from} to ${to}`
  // The end of the file or the next file is missing.
  if (from >= file.end) return `${file.name}, past its end`
  return `${file.name}, bytes ${from - file.first} to ${to - file.first}`
}

const noCopies: ReadonlyMap<string, number> = new Map()

function damageOf({ from, to, file, records, copies }: LogLoss, segments: Segments): Damage {
  const what = file === '' ? 'missing' : 'corrupt'
  return { place: describeRange(segments, from, to), what, records, copies }
}

function sessionOf({ head, subscriptions, incoming, queue }: SessionBuilder): OfflineSession {
  // Moves the head to the first message.
  queue.filter(() => true)
  let messages = 0
  let bytes = 0
  for (let seq = queue.head; seq < queue.next; seq++) {
    const entry = queue.entryOf(seq)
    if (!isAlive(entry)) continue
    messages++
    bytes += entry >>> Entry.bytesShift
  }
  return { head, subscriptions: new Map(subscriptions), incoming, queue: { entries: queue, messages, bytes } }
}

/** Reads the intact parts of the index, and returns the number of its records. */
function readIndex(options: OfflineOptions, key: FrameKey, replay: RecordReplay, damage: Damage[]): number {
  let count = 0
  const addDamage = (place: string, what: string) => damage.push({ place, what, records: undefined, copies: noCopies })
  const check = (place: string, load: () => void) => {
    count++
    const error = faultOf(load)
    if (error !== undefined) addDamage(place, error)
  }
  try {
    const index = findIndex(options, key)
    if (index instanceof IndexReader) {
      for (const { files, from, to } of index.gaps) addDamage(`${files}, bytes ${from} to ${to}`, 'corrupt')
      finish(index.read((type, reader) => check('index', () => replay.indexed(type, reader))))
      for (const { file, frames, from, fault: error } of index.damage)
        if (error) addDamage(file, `cannot be opened: ${error}; the other file is intact`)
        else addDamage(`${file}, from byte ${from} on`, `corrupt (frames: ${frames}); the other file has the data`)
      index.close()
    } else for (const entry of index) check(`index, ${JSON.stringify(entry[0])}`, () => loadEntry(entry, replay))
  } catch (error) {
    if (!(error instanceof DamagedIndexError)) throw error
    addDamage('index', `it cannot be read: ${error.message}; the following results come from the log only`)
  }
  for (const { head, subscriptions } of replay.sessions.values())
    for (const filter of subscriptions.keys()) check(`index, session ${head.number}`, () => checkFilter(filter))
  return count
}

const silentLog: Log = { debug: () => undefined, info: () => undefined, warn: () => undefined, error: () => undefined }
