import { whyFull } from '../../store/port.ts'
import { baseAddress, topicOfAddress } from '../address.ts'
import { type OffsetPage, OffsetSet } from '../log/offset-set.ts'
import type { BatchSequence } from '../log/producer-sequences.ts'
import { addressOfKey, type DestinationTables, type TransactionRef, type TransactionRow } from '../tables.ts'
import type { MessageStream, StreamContext } from './stream.ts'
import { markerMessage } from './transaction-marker.ts'

export type { TransactionRef }

export interface OpenTransaction extends TransactionRef, NonNullable<TransactionRow['open']> {
  /** The offset of its first record. Undefined: it has none, and holds no reader back. */
  readonly first: number | undefined
}

/** `fence` aborts, and tells the producer at its next batch that its epoch is over. */
export type TransactionOutcome = 'commit' | 'abort' | 'fence'
export type TransactionRefusal = 'old-epoch' | 'transaction-state'

/** The last transaction of a producer. */
interface Entry {
  row: TransactionRow
  /** Empty unless it is open. Its key is that of the row. */
  readonly records: OffsetSet
  /** What the share of its owner has counted. */
  bytes: number
}

const holder = 'Kafka transactions in partitions'
/** The memory of an entry without its id, and the most that a page of its records takes. */
const entryBytes = 1024
/** An ended transaction refuses a late join for this time. The coordinator aborts one that is even later. */
const keepEndedMs = 600_000

/**
 * The Kafka transactions that write to one stream. Only their coordinator decides them. Its calls may be repeated or late, and it
 * waits for the store after each one. Producer ids count for each owner, so no user can write into another one's transaction.
 */
export class StreamTransactions {
  readonly #stream: MessageStream
  readonly #context: StreamContext
  readonly #entries = new Map<string, Entry>()
  /** The monotonic time of each end, or of the start or move after it. The oldest is first. */
  readonly #ended = new Map<Entry, number>()
  /** The first offset of each open transaction that has records. */
  readonly #firsts = new Map<Entry, number>()
  /** Transactions whose marker is not durable yet, in the order of the markers. */
  #unsynced: { readonly first: number; readonly marker: number }[] = []

  constructor(stream: MessageStream, context: StreamContext) {
    this.#stream = stream
    this.#context = context
  }

  /** Takes over the rows of the tables after a start. Deletes those without a stream. */
  static restore(tables: DestinationTables, of: (address: string) => StreamTransactions | undefined): void {
    for (const [key, row] of [...tables.transactions]) {
      const transactions = of(addressOfKey(key))
      if (transactions === undefined) tables.transactions.delete(key)
      else transactions.setRow(row)
    }
    for (const [key, page] of [...tables.offsetPages].sort((a, b) => a[1].first - b[1].first))
      if (!of(addressOfKey(key))?.addPage(key, page)) tables.offsetPages.delete(key)
  }

  get open(): OpenTransaction[] {
    return [...this.#entries.values()].flatMap((entry) =>
      entry.row.open ? { ...refOf(entry.row), ...entry.row.open, first: this.#firsts.get(entry) } : [],
    )
  }

  /** What a move gives to `setRow` and `addPage` on the other node. */
  get stored(): { rows: TransactionRow[]; pages: [key: string, page: OffsetPage][] } {
    const entries = [...this.#entries.values()]
    const sets = [this.#hidden, ...entries.map(({ records }) => records)]
    return { rows: entries.map(({ row }) => row), pages: sets.flatMap(({ rows }) => rows) }
  }

  /** Lets the producer write records in this transaction. */
  join(
    joining: Omit<OpenTransaction, 'sinceMs' | 'first'>,
  ): { readonly refusal: 'ended' | 'full'; readonly why: string } | undefined {
    const { owner, producer, id, timeoutMs } = joining
    const { queues, clock } = this.#context
    const last = this.#entryOf(owner, producer)?.row
    if (last?.open && compare(joining, last) === 0) return undefined
    if (last && compare(joining, last) <= 0) return { refusal: 'ended', why: 'the transaction has ended' }
    const why = queues.store.full ? whyFull(queues.store) : last ? undefined : this.#growthRefusal(owner)
    if (why !== undefined) return { refusal: 'full', why }
    this.#replace({ ...refOf(joining), open: { id, timeoutMs, sinceMs: Math.floor(clock.wall()) } }, false)
    return undefined
  }

  /** No limit refuses it, because readers wait for it. */
  end(ended: TransactionRef, outcome: TransactionOutcome): void {
    const last = this.#entryOf(ended.owner, ended.producer)?.row
    const order = last ? compare(ended, last) : 1
    if (order < 0 || (order === 0 && !last?.open)) return
    this.#replace({ ...refOf(ended), isFenced: outcome === 'fence' }, order === 0 && outcome === 'commit')
  }

  /** Undefined: the batch agrees with the last transaction of its producer. */
  check(owner: string, { producer, epoch, isTransactional }: BatchSequence): TransactionRefusal | undefined {
    const last = this.#entryOf(owner, producer)?.row
    if (last && (epoch < last.epoch || (epoch === last.epoch && last.isFenced))) return 'old-epoch'
    const agrees = isTransactional ? last?.open && epoch === last.epoch : !last?.open
    return agrees ? undefined : 'transaction-state'
  }

  /** Why an open transaction cannot grow. A small one always can, so a full share does not stop a known producer. */
  refusalOfBatch(owner: string, { producer }: BatchSequence): string | undefined {
    return this.#entryOf(owner, producer)!.records.pages > 2 ? this.#growthRefusal(owner) : undefined
  }

  /** Call it atomically with the messages of a transactional batch that `check` has allowed. */
  add(owner: string, { producer }: BatchSequence, count: number, offset: number): void {
    const entry = this.#entryOf(owner, producer)!
    entry.records.add(offset, offset + count)
    this.#grown(entry)
  }

  /** Whether the offset has a record of an open transaction. */
  isUndecided(offset: number): boolean {
    for (const { records } of this.#firsts.keys()) if (records.has(offset)) return true
    return false
  }

  /** Call it when more of the log is durable, before the readers are told. */
  synced(): void {
    const { durable, committed } = this.#stream.log
    if (this.#unsynced.length === 0 || this.#unsynced[0]!.marker >= durable) return
    this.#unsynced = this.#unsynced.filter(({ marker }) => marker >= durable)
    const firsts = [...this.#firsts.values(), ...this.#unsynced.map(({ first }) => first)]
    committed.heldFrom = firsts.reduce((a, b) => Math.min(a, b), Infinity)
  }

  /** @param compactedTo compaction has removed the hidden messages before this offset */
  tick(nowMs: number, compactedTo: number): void {
    for (const [entry, endedMs] of this.#ended) {
      if (nowMs - endedMs < keepEndedMs) break
      this.#forget(entry)
    }
    if (this.#hidden.pages === 0) return
    const { log } = this.#stream
    const removedTo = Math.max(compactedTo, log.seek(0))
    if (!this.#hidden.hasPagesBefore(removedTo)) return
    // The removals are recorded first, because a crash must not bring back a message that is no longer hidden.
    log.flush()
    this.#context.queues.store.sync()
    this.#hidden.deletePagesBefore(removedTo)
  }

  /** Call it after the deletion of the log. */
  delete(): void {
    for (const entry of this.#entries.values()) this.#forget(entry)
    this.#hidden.deletePagesBefore(Infinity)
  }

  /** Replaces the row of a producer, also above the limits. */
  setRow(row: TransactionRow): void {
    const { tables, clock } = this.#context
    const key = this.#keyOf(row.owner, row.producer)
    const entry = this.#entries.get(key) ?? { row, records: new OffsetSet(tables.offsetPages, key), bytes: 0 }
    entry.row = row
    this.#entries.set(key, entry)
    this.#ended.delete(entry)
    if (!row.open) this.#ended.set(entry, clock.now())
    if (tables.transactions.get(key) !== row) tables.transactions.set(key, row)
    this.#charge(entry, sizeOf(entry))
  }

  /** Comes after `setRow`, at a start or in a move. False: nothing here has this key. */
  addPage(key: string, page: OffsetPage): boolean {
    const setKey = key.slice(0, key.lastIndexOf('/'))
    const entry = this.#entries.get(setKey)
    if (setKey === this.#hidden.key) this.#hidden.addPage(page)
    else if (entry?.row.open) {
      entry.records.addPage(page)
      this.#grown(entry)
    } else return false
    return true
  }

  get #hidden(): OffsetSet {
    return this.#stream.log.committed.hidden
  }

  /** A later transaction finds an open one only if a restore has lost its marker. Its records may be incomplete, so it is aborted. */
  #replace(row: TransactionRow, commitsOpen: boolean): void {
    const entry = this.#entryOf(row.owner, row.producer)
    this.#context.queues.store.atomically(() => {
      if (entry && this.#firsts.has(entry)) this.#writeMarker(entry, commitsOpen)
      this.setRow(row)
    })
  }

  #writeMarker(entry: Entry, commits: boolean): void {
    const { address, log, arrivals } = this.#stream
    const { records, row } = entry
    const marker = log.end
    if (!commits) for (const [, page] of records.rows) this.#hidden.addPage(page)
    records.deletePagesBefore(Infinity)
    this.#hidden.add(marker, marker + 1)
    this.#unsynced.push({ first: this.#firsts.get(entry)!, marker })
    this.#firsts.delete(entry)
    const topic = this.#context.topics.named(topicOfAddress(baseAddress(address)))
    const message = markerMessage(topic, { producer: BigInt(row.producer), epoch: row.epoch, commits })
    log.appendBatch([message], arrivals.next())
  }

  #grown(entry: Entry): void {
    const { committed } = this.#stream.log
    const first = entry.records.next(0)
    this.#firsts.set(entry, first)
    committed.heldFrom = Math.min(committed.heldFrom, first)
    this.#charge(entry, sizeOf(entry))
  }

  #forget(entry: Entry): void {
    const { records } = entry
    records.deletePagesBefore(Infinity)
    this.#context.tables.transactions.delete(records.key)
    this.#entries.delete(records.key)
    this.#ended.delete(entry)
    this.#firsts.delete(entry)
    this.#charge(entry, 0)
  }

  #charge(entry: Entry, bytes: number): void {
    const quota = this.#context.sessionQuota
    if (bytes === entry.bytes) return
    if (bytes > 0) quota.take(entry.row.owner, bytes, holder)
    if (entry.bytes > 0) quota.release(entry.row.owner, entry.bytes, holder)
    entry.bytes = bytes
  }

  #growthRefusal(owner: string): string | undefined {
    const quota = this.#context.sessionQuota
    return quota.refuseGrowth(owner, entryBytes, quota.holders.of(owner, holder))
  }

  #entryOf(owner: string, producer: string): Entry | undefined {
    return this.#entries.size === 0 ? undefined : this.#entries.get(this.#keyOf(owner, producer))
  }

  #keyOf(owner: string, producer: string): string {
    return `${this.#stream.address}/transaction/${producer}/${owner}`
  }
}

function compare(one: TransactionRef, other: TransactionRef): number {
  return one.epoch - other.epoch || one.number - other.number
}

function refOf({ owner, producer, epoch, number }: TransactionRef): TransactionRef {
  return { owner, producer, epoch, number }
}

function sizeOf({ row, records }: Entry): number {
  return entryBytes * (1 + records.pages) + 2 * (row.open?.id.length ?? 0)
}
