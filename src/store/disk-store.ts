import type { DiskError } from '../base/host.ts'
import type { Message } from '../base/message/message.ts'
import { assert } from '../base/message/reason.ts'
import { type DiskStoreOptions, sizesOf, type StoreStats, type StoreSizes } from './disk-options.ts'
import { DurabilityWaiters } from './durability-waiters.ts'
import type { DirtySessions } from './index/dirty-sessions.ts'
import { CopyReader } from './copy-reader.ts'
import { StoreMaintenance } from './maintenance.ts'
import {
  type Durability,
  Entry,
  isAlive,
  type Lsn,
  type Recovered,
  type SessionHead,
  StaleEpochError,
  type StateSource,
  type Store,
  type StoredCopy,
  type StoreReplica,
  deferredSyncSeconds,
} from './port.ts'
import { RecordWriter } from './records/codec.ts'
import { writeBody } from './records/message.ts'
import { RecipientWriter } from './records/recipients.ts'
import { RecordType, writeHead, writeSettled, writeSubscription } from './records/records.ts'
import { copiesOf, type LogLoss, report } from './recovery/loss.ts'
import { type RecoveredStore, recover } from './recovery/recover.ts'
import type { StoreTime } from './store-time.ts'
import { type TableName, unsyncedTables } from './tables/names.ts'
import type { Codec, Table } from './tables/table.ts'
import type { StoredTable, Tables } from './tables/tables.ts'
import type { WriteAheadLog } from './wal/wal.ts'
import { finish, type Steps } from '../base/util/steps.ts'

/**
 * Opens a store and reads what it contains. Blocks.
 * @throws StoreFormatError when the store is of a newer format, LogFormatError when the log belongs to another store,
 *   DamagedIndexError, DiskError
 */
export function openDiskStore(options: DiskStoreOptions): { store: DiskStore; recovered: Recovered } {
  return finish(recoverDiskStore(options))
}

/** As `openDiskStore`, in steps. */
export function* recoverDiskStore(given: DiskStoreOptions): Steps<{ store: DiskStore; recovered: Recovered }> {
  const options = { ...given, ...sizesOf(given) }
  const opened = yield* recover(options)
  return { store: new DiskStore(options, opened), recovered: opened.recovered }
}

/**
 * Stores sessions, their queues, retained messages and tables: a log of all changes, and an index that checkpoints update.
 * Queued messages stay in the log, and the queue entries contain their lsn (`QueueView`).
 *
 *   change ─▶ record in the log ─▶ durable ─▶ acknowledgement               (`WriteAheadLog`)
 *        └─▶ dirty session ─▶ checkpoint ─▶ index ─▶ remove old segments    (`StoreMaintenance`)
 */
export class DiskStore implements Store {
  readonly hasDisk = true
  readonly maintenance: StoreMaintenance
  readonly log: WriteAheadLog
  readonly dirtySessions: DirtySessions
  readonly offsetMs: number
  readonly replica: StoreReplica | undefined
  readonly highestDurability: Store['highestDurability']
  readonly filesId: string | undefined
  /** Damage that was found when the store was opened. */
  readonly losses: readonly LogLoss[]
  /** The last message that is acknowledged without the replica. */
  #lastLocal: Lsn = 0
  readonly #options: DiskStoreOptions
  readonly #time: StoreTime
  readonly #tables: Tables
  /** Changes of sessions are synced, not only written. */
  readonly #syncs: boolean
  readonly #waiters: DurabilityWaiters
  /** The last change that was recorded without a sync; 0: none since the last deferred sync. */
  #lastUnsynced: Lsn = 0
  #ticks = 0
  readonly #progressListeners: (() => void)[] = []
  readonly #failureListeners: ((error: DiskError) => void)[] = []
  readonly #lossListeners: ((loss: LogLoss) => void)[] = []
  readonly #recipients = new RecipientWriter()
  readonly #copies: CopyReader
  /** The message record that is being written, between the first `recipient` and `message`. */
  #writer = new RecordWriter(0)
  /** Lsn of that record; 0: there is none. */
  #openMessage: Lsn = 0
  /** That record must be synced whatever its durability: a QoS 2 copy, for example, is sent only after a sync. */
  #mustSync = false
  /** Rows that have changed while that record is open. */
  readonly #messageRows: (readonly [StoredTable, string])[] = []
  #quarantined: number
  readonly #isRestored: boolean
  #lostCopies = 0

  constructor(options: DiskStoreOptions & StoreSizes, opened: RecoveredStore) {
    const { log, replay, dirtySessions, time } = opened
    this.#options = options
    this.log = log
    this.dirtySessions = dirtySessions
    this.#time = time
    this.#tables = replay.tables
    this.#tables.record = (table, key) => this.#recordRow(table, key, this.#syncs && !unsyncedTables.has(table.name))
    this.offsetMs = time.offsetMs
    this.#copies = new CopyReader(log, dirtySessions, options.topics, time.offsetMs)
    this.replica = options.replica
    this.filesId = options.filesId?.()
    const { restoreMarker } = opened.recovered
    this.#isRestored = restoreMarker !== undefined && !restoreMarker.replica?.isFailover
    this.highestDurability = this.replica === undefined ? 'fsync' : 'replicated'
    const { durability = this.highestDurability } = options
    this.#syncs = durability === 'fsync' || this.replica !== undefined
    this.#waiters = new DurabilityWaiters(this)
    this.losses = replay.losses.all
    this.#quarantined = this.losses.length
    for (const loss of this.losses) this.#lostCopies += copiesOf(loss)
    this.maintenance = new StoreMaintenance(options, opened, {
      spaceChanged: () => this.#notifyProgress(),
      tick: () => this.#syncDeferred(),
      failed: (error) => {
        for (const listener of this.#failureListeners) listener(error)
      },
    })
    log.onCommit(() => {
      this.#writeSettled()
      this.#writeClock()
    })
    log.onProgress(() => {
      assert(log.durable <= log.written && log.written <= log.next, 'the log is durable beyond its end')
      this.maintenance.progress()
      this.#waiters.release()
      this.#notifyProgress()
    })
    log.onFailure((error) => this.maintenance.fail(error))
    log.reader.onDamage((from, to, file) => this.#damaged(from, to, file))
    const { replica } = this
    // An earlier batch would not be acknowledged sooner, and would make later records miss the next transaction.
    if (replica && durability === 'replicated') log.waits = () => replica.isBusy && this.#lastLocal < log.written
    replica?.start({
      log,
      offsetMs: this.#time.offsetMs,
      progress: () => {
        this.#waiters.release()
        this.#notifyProgress()
      },
      failed: (error) => this.maintenance.fail(error),
    })
  }

  get next(): Lsn {
    return this.log.next
  }

  get durable(): Lsn {
    return this.replica === undefined ? this.log.durable : Math.min(this.log.durable, this.replica.copied)
  }

  get written(): Lsn {
    return this.log.written
  }

  continues(filesId: string | undefined): boolean {
    return this.losses.length === 0 && !this.#isRestored && filesId === this.filesId
  }

  reached(durability: Durability): Lsn {
    if (durability === 'replicated' || this.replica?.isStandIn === true) return this.durable
    return durability === 'fsync' ? this.log.durable : this.log.written
  }

  get full(): boolean {
    return this.maintenance.space.isLow || this.log.full || this.replica?.refuses === true
  }

  get isRecording(): boolean {
    return this.#openMessage !== 0
  }

  get spareBytes(): number {
    return this.maintenance.space.spareBytes
  }

  get stalled(): boolean {
    return this.log.full
  }

  get behind(): boolean {
    return this.log.behind || this.replica?.behind === true
  }

  get stats(): StoreStats {
    const full = this.maintenance.space.isLow || this.log.full
    return { ...this.maintenance.stats, full, quarantined: this.#quarantined, lostCopies: this.#lostCopies }
  }

  onProgress(listener: () => void): void {
    this.#progressListeners.push(listener)
  }

  whenDurable(lsn: Lsn, then: () => void, durability: Durability = this.highestDurability): void {
    this.#waiters.add(lsn, then, durability)
  }

  observeDurable(lsn: Lsn, then: () => void): void {
    this.#waiters.observe(lsn, then)
  }

  requestSync(lsn: Lsn): void {
    this.log.requestSync(lsn)
  }

  onCommit(listener: () => void): void {
    this.log.onCommit(listener)
  }

  /** Calls `listener` once when the disk has failed. Nothing will become durable any more, so the node must stop. */
  onFailure(listener: (error: DiskError) => void): void {
    this.#failureListeners.push(listener)
  }

  /** Calls `listener` for all damage that is found from now on; earlier damage is in `losses`. */
  onLoss(listener: (loss: LogLoss) => void): void {
    this.#lossListeners.push(listener)
  }

  sync(): Lsn {
    this.#writeSettled()
    return this.maintenance.appendMark()
  }

  setStateSource(source: StateSource): void {
    this.maintenance.setStateSource(source)
  }

  table<T>(name: TableName, codec: Codec<T>): Table<T> {
    return this.#tables.open(name, codec)
  }

  atomically<T>(changes: () => T): T {
    return this.log.inOneFrame(changes)
  }

  newSessionNumber(): number {
    return this.maintenance.newSessionNumber()
  }

  session(head: SessionHead): Lsn {
    const owner = this.dirtySessions.owner(head.clientId)
    if (owner && head.epoch < owner.epoch) throw new StaleEpochError(head.clientId, head.epoch, owner.epoch)
    // No record is needed: a replay ends the old session when it reads the new one.
    if (owner && owner.number !== head.number) this.dirtySessions.end(owner)
    this.dirtySessions.update(head)
    writeHead(this.log.begin(RecordType.session), head, this.offsetMs)
    return this.#endChange(this.#syncs)
  }

  ended(session: number): Lsn {
    const tracked = this.dirtySessions.track(session)
    if (tracked === undefined) return 0
    this.dirtySessions.end(tracked)
    this.log.begin(RecordType.ended).varint(session)
    return this.#endChange(this.#syncs)
  }

  subscribed(session: number, filter: string, grant: number): Lsn {
    const writer = this.log.begin(RecordType.subscribed)
    writer.varint(session)
    writeSubscription(writer, filter, grant)
    return this.#headChanged(session)
  }

  unsubscribed(session: number, filter: string): Lsn {
    const writer = this.log.begin(RecordType.unsubscribed)
    writer.varint(session)
    writer.text(filter)
    return this.#headChanged(session)
  }

  recipient(
    message: Message,
    session: number,
    seq: number,
    flags: number,
    subscriptionIds: readonly number[] | undefined,
    shared: string | undefined,
  ): void {
    if (this.#openMessage === 0) this.#beginMessage(message)
    const tracked = this.dirtySessions.track(session)
    // A record contains the low 16 bits of `seq`, which are ambiguous after a larger gap and for a smaller `seq`.
    const wide =
      tracked !== undefined && (seq - tracked.next > 0xffff || seq < tracked.next || seq < tracked.indexedNext)
    this.#recipients.write(this.#writer, session, seq, flags, wide, subscriptionIds, shared)
    if ((flags & Entry.qos2) !== 0) this.#mustSync = true
    if (tracked !== undefined) this.dirtySessions.appended(tracked, seq)
  }

  internalRecipient(
    message: Message,
    session: number,
    seq: number,
    arrivalMs: number,
    annotation: string | undefined,
    mustSync: boolean,
  ): void {
    this.recipient(message, session, seq, 0, undefined, undefined)
    this.#recipients.addDetails(this.#writer, arrivalMs, annotation)
    if (mustSync) this.#mustSync = true
  }

  message(
    message: Message,
    retains: boolean,
    publisher: number,
    packetId: number,
    durability: Durability = this.highestDurability,
  ): Lsn {
    const retained = message.retain && retains
    const qos2Publisher = packetId === 0 ? 0 : publisher
    if (this.#openMessage === 0) {
      if (!retained) return qos2Publisher === 0 ? 0 : this.#recordQos2Held(qos2Publisher, packetId, durability)
      this.#beginMessage(message)
    }
    this.log.hold(this.#openMessage, this.#recipients.count)
    this.#recipients.trailer(this.#writer, retained, qos2Publisher, packetId)
    this.#openMessage = 0
    if (retained) this.dirtySessions.dirtyTopics.add(message.topic.name)
    if (retained && message.payloadLength === 0) this.maintenance.hasDeletions = true
    if (qos2Publisher !== 0) this.#queueChanged(qos2Publisher)
    return this.#messageRows.length === 0 ? this.#endRecord(durability) : this.#endRecordWithRows(durability)
  }

  endMessage(message: Message, durability?: Durability): Lsn {
    assert(this.#openMessage !== 0, 'the record of a message has no recipient')
    return this.message(message, false, 0, 0, durability)
  }

  endUnsynced(): void {
    assert(this.#openMessage !== 0 && this.#messageRows.length === 0, 'an unsynced record has only recipients')
    this.log.hold(this.#openMessage, this.#recipients.count)
    this.#recipients.trailer(this.#writer, false, 0, 0)
    this.#openMessage = 0
    this.#endChange(false)
    this.log.commitSoon()
  }

  retainedChanged(topic: string): void {
    this.dirtySessions.dirtyTopics.add(topic)
    this.dirtySessions.unloggedChangeAt = this.log.next
  }

  pubrel(session: number, packetId: number): Lsn {
    const writer = this.log.begin(RecordType.pubrel)
    writer.varint(session)
    writer.u16(packetId)
    this.#queueChanged(session)
    return this.#endChange(this.#syncs)
  }

  pubrec(session: number, seq: number): Lsn {
    const writer = this.log.begin(RecordType.pubrec)
    writer.varint(session)
    writer.varint(seq)
    const tracked = this.dirtySessions.track(session)
    if (tracked) this.dirtySessions.entryChanged(tracked, seq)
    return this.#endChange(this.#syncs)
  }

  settled(session: number, head: number, seq: number, lsn: Lsn): void {
    if (lsn !== 0) this.log.free(lsn)
    const tracked = this.dirtySessions.track(session)
    if (tracked !== undefined) this.dirtySessions.settled(tracked, head, seq)
  }

  read(lsn: Lsn, session: number, seq: number): StoredCopy | undefined {
    // An unfinished record cannot be read.
    if (lsn === this.#openMessage || !this.log.read(lsn)) return undefined
    return this.#copies.copy(lsn, session, seq)
  }

  peek(lsn: Lsn): Uint8Array | undefined {
    return this.log.read(lsn) ? this.#copies.payload() : undefined
  }

  fetch(lsn: Lsn, then: (found: boolean) => void): void {
    this.log.reader.fetch(lsn, then)
  }

  readNow(lsn: Lsn, session: number, seq: number): StoredCopy | undefined {
    if (lsn === this.#openMessage || !this.log.reader.readNow(lsn)) return undefined
    return this.#copies.copy(lsn, session, seq)
  }

  writtenMs(lsn: Lsn): number | undefined {
    // Only complete frames have a time.
    return lsn < this.written && this.log.read(lsn) ? this.log.found.frameMs : undefined
  }

  /** @throws DiskError when not all of it is durable */
  close(): Promise<void> {
    return this.maintenance.close()
  }

  #beginMessage(message: Message): void {
    this.#writer = this.log.begin(RecordType.message)
    this.#openMessage = this.log.next
    this.#recipients.reset()
    writeBody(this.#writer, message, this.offsetMs)
  }

  #recordQos2Held(publisher: number, packetId: number, durability: Durability): Lsn {
    const writer = this.log.begin(RecordType.qos2Held)
    writer.varint(publisher)
    writer.u16(packetId)
    this.#queueChanged(publisher)
    return this.#endRecord(durability)
  }

  #endRecord(durability: Durability): Lsn {
    const syncs = durability === 'fsync' || this.#mustSync || this.replica !== undefined
    this.#mustSync = false
    const lsn = this.#endChange(syncs)
    if (!syncs) this.log.commitSoon()
    else if (durability !== this.highestDurability) this.#lastLocal = lsn
    return lsn
  }

  #endChange(syncs: boolean): Lsn {
    const lsn = this.log.end(syncs)
    if (!syncs) this.#lastUnsynced = lsn
    return lsn
  }

  #endRecordWithRows(durability: Durability): Lsn {
    return this.atomically(() => {
      const lsn = this.#endRecord(durability)
      for (const [table, key] of this.#messageRows.splice(0)) this.#recordRow(table, key, false)
      return lsn
    })
  }

  #recordRow(table: StoredTable, key: string, syncs = this.#syncs): Lsn {
    if (this.#openMessage !== 0) {
      this.#messageRows.push([table, key])
      return this.#openMessage
    }
    table.markDirty(key)
    table.writeRow(this.log.begin(RecordType.row), key)
    return this.#endChange(syncs)
  }

  #headChanged(session: number): Lsn {
    const tracked = this.dirtySessions.track(session)
    if (tracked) {
      tracked.headChanged = true
      this.dirtySessions.markDirty(tracked)
    }
    return this.#endChange(this.#syncs)
  }

  #queueChanged(session: number): void {
    const tracked = this.dirtySessions.track(session)
    if (tracked) this.dirtySessions.queueChanged(tracked)
  }

  /** Records what was settled since the last commit. */
  #writeSettled(): void {
    const { unloggedSettled } = this.dirtySessions
    if (unloggedSettled.length === 0) return
    const writer = this.log.begin(RecordType.settled)
    for (const tracked of unloggedSettled) {
      if (!tracked.ended) writeSettled(writer, tracked.number, tracked.head, tracked.settledAboveHead)
      tracked.hasUnloggedSettled = false
      tracked.settledAboveHead = undefined
    }
    unloggedSettled.length = 0
    this.log.end(false)
  }

  /** Records that the wall clock was set, before any other record is committed. */
  #writeClock(): void {
    if (!this.#time.wasSet) return
    this.log.begin(RecordType.clock).f64(this.#time.written())
    this.log.end(true)
  }

  /** Syncs the changes that nobody waits for together, because each sync writes several pages to the device. */
  #syncDeferred(): void {
    if (++this.#ticks % deferredSyncSeconds !== 0 || this.#lastUnsynced === 0) return
    this.log.requestSync(this.#lastUnsynced)
    this.#lastUnsynced = 0
  }

  #notifyProgress(): void {
    for (const listener of this.#progressListeners) listener()
  }

  /** A read found damage in [from, to): reports all queued messages that it affects. */
  #damaged(from: Lsn, to: Lsn, file: string): void {
    const copies = new Map<string, number>()
    for (const { number, clientId } of this.dirtySessions.byNumber.values()) {
      const queue = this.maintenance.source.session(number)?.queue
      if (queue === undefined) continue
      let count = 0
      for (let seq = queue.head; seq < queue.next; seq++) {
        const lsn = queue.lsnOf(seq)
        if (lsn >= from && lsn < to && isAlive(queue.entryOf(seq))) count++
      }
      if (count > 0) copies.set(clientId, count)
    }
    const loss = { from, to, file, records: undefined, copies }
    this.#quarantined++
    this.#lostCopies += copiesOf(loss)
    report(loss, this.#options.log)
    for (const listener of this.#lossListeners) listener(loss)
  }
}
