import type { Message } from '../base/message/message.ts'
import type { WillPacket } from '../mqtt/packets.ts'
import type { PackedRetained, SetTime } from './records/packed-message.ts'
import type { PackedSubscriptions } from './records/subscriptions.ts'
import type { TableName } from './tables/names.ts'
import type { Codec, Table } from './tables/table.ts'
import { remedies, noCapacity } from '../base/message/remedies.ts'
import type { Refusal } from '../base/message/reason.ts'

/**
 * Log sequence number: the position of a record in the log, in bytes. Later changes have higher ones. 0: not in the
 * log.
 */
export type Lsn = number

/**
 * What happens to a record before the acknowledgement is sent: it is synced and copied to the replica, synced, only
 * written (survives a kill), or nothing.
 */
export type Durability = 'replicated' | 'fsync' | 'os' | 'memory'

/** Changes that nobody waits for are written at once, and synced together at this interval. */
export const deferredSyncSeconds = 5

/** The level between the highest one of a store and `memory`. There is only one: a store with a replica syncs each record. */
export function lowerDurability({ highestDurability }: Pick<Store, 'highestDurability'>): Durability {
  return highestDurability === 'replicated' ? 'fsync' : 'os'
}

/** The durability for the record of a published message. QoS 0 has no acknowledgement, so it shares a later sync. */
export function recordDurability({ qos }: Message, durability: Durability): Durability {
  return qos === 0 && durability === 'fsync' ? 'os' : durability
}

/**
 * What a queue has in memory of each message, in 32 bits:
 *
 *   size that counts in limits (27 bits, capped) · shared · retain · QoS 2 · state (2 bits)
 */
export const Entry = {
  stateBits: 3,
  /** Delivered, dropped or expired. */
  gone: 0,
  waiting: 1,
  /** Waits for PUBACK or PUBREC. */
  sent: 2,
  /** PUBREL was sent. Waits for PUBCOMP. */
  released: 3,
  qos2: 4,
  retain: 8,
  /**
   * From a shared subscription: queued until it is acknowledged, even for a session that is not persistent, because
   * another member may get it.
   */
  shared: 16,
  flagBits: 28,
  bytesShift: 5,
  maxBytes: 0x7ff_ffff,
} as const

/** Is the message with this `Entry` still in its queue? */
export function isAlive(entry: number): boolean {
  return (entry & Entry.stateBits) !== Entry.gone
}

/** The queue of a session. Message `seq` has the packet id `1 + seq % 65535`, so packet ids need no records. */
export interface QueueView {
  /** The oldest message that is not `Entry.gone`; `next` if there is none. Invariant: head <= next. */
  readonly head: number
  /** Number of the next message. */
  readonly next: number
  /** Lsn of the record that contains message `seq`; 0: the message is gone, or only in memory. */
  lsnOf(seq: number): Lsn
  /** See `Entry`. */
  entryOf(seq: number): number
  /** When the message expires, as a result of `dropSeconds`; 0: never. */
  expiryOf(seq: number): number
}

/** The part of a session that changes rarely. */
export interface SessionHead {
  /** Its id in the log, from `Store.newSessionNumber`. It is never reused. */
  readonly number: number
  readonly clientId: string
  /** Grows each time a client resumes the session. In a cluster, the node with the highest epoch owns it. */
  readonly epoch: number
  /** Infinity: never. */
  readonly expirySeconds: number
  readonly username: string | undefined
  /** Name of the listener that the client has used last, if that has its own log-ins and rules. */
  readonly authName?: string | undefined
  /** Tells its user from an earlier one with the same name. */
  readonly account?: string | undefined
  readonly will: WillPacket | undefined
  /** Monotonic time at which the session ends, and at which its will is published; Infinity: never, or it is online. */
  readonly endDueMs: number
  readonly willDueMs: number
  readonly online: boolean
  /** Monotonic time at which its client has disconnected. Undefined: it is online, or it belongs to no client. */
  readonly offlineSinceMs?: number | undefined
  /**
   * Messages from this number on were never sent. Valid while the session is offline. Undefined: any may have been
   * sent.
   */
  readonly sentTo?: number | undefined
}

/** All that is stored of a session. */
export interface SessionState extends SessionHead {
  /** Packed grants (`packGrant`) by the filter of the SUBSCRIBE packet. */
  readonly subscriptions: Iterable<readonly [filter: string, grant: number]> &
    Pick<PackedSubscriptions, 'size' | 'forEach'>
  /** Packet ids of QoS 2 messages from the client that wait for PUBREL. */
  incoming(): Iterable<number>
  readonly queue: QueueView | undefined
}

/** A session that was read from the store. */
export interface RecoveredSession extends SessionHead {
  readonly subscriptions: PackedSubscriptions
  readonly incoming: readonly number[]
  /** The owner either copies it and calls `release`, or keeps it and passes calls of `StateSource.moved` on to it. */
  readonly queue: QueueView & { release(): void; moved(seq: number, lsn: Lsn): void }
}

export interface Recovered {
  /** Can be iterated once, because sessions are removed from it one by one to save memory. */
  readonly sessions: Iterable<RecoveredSession>
  /** Includes empty messages with a stamp, which record that a topic was cleared. Can be iterated once. */
  readonly retained: Iterable<PackedRetained>
  /** Monotonic time of the last record. */
  readonly stoppedMs?: number
  /** The store comes from a backup or a replica. Each start finds this mark until it is removed. */
  readonly restoreMarker?: RestoreMarker | undefined
}

interface RestoreMarker {
  /** As the operator has chosen it. */
  readonly streamGap: number | undefined
  /** The store comes from a backup or a snapshot, and not from a replica. */
  readonly isBackup: boolean
  /** Undefined: the store comes from a backup, or an earlier process has restored it. */
  readonly replica?: RestoredCopy | undefined
  remove(): void
}

export interface RestoredCopy {
  /** A stand-in has restored a current copy, or the node has restored that of its stand-in. */
  readonly isFailover: boolean
  /** The lost store has continued for at most this long after the state of the copy. Infinity: that is not known. */
  readonly ageMs: number
}

/** The state of the broker, which checkpoints write to the index. */
export interface StateSource {
  /** Undefined: the session has ended. */
  session(number: number): SessionState | undefined
  /** The message is empty if the topic was cleared and has a stamp. It is valid only until the next change. */
  retained(topic: string): Message | undefined
  /** By the monotonic clock. Undefined: it is not known. */
  retainedTime?(topic: string): SetTime | undefined
  /** Every topic for which `retained` has a message. Topics that change during the iteration may be included or not. */
  retainedTopics(): Iterable<string>
  /** Message `seq` now has another lsn. Ignored if the message is gone. */
  moved(session: number, seq: number, lsn: Lsn): void
}

/**
 * A recipient's copy of a message. The payload is valid until the next read: send it at once, or call `message.keep()`.
 */
export interface StoredCopy {
  readonly message: Message
  readonly subscriptionIds: readonly number[] | undefined
  /** The shared subscription that it matched: `$share/group/filter`. */
  readonly shared: string | undefined
  /** As passed to `Store.internalRecipient`. */
  readonly arrivalMs: number
  readonly annotation: string | undefined
}

/** A copy of the store's files on other machines. */
export interface StoreReplica {
  /** Names the part of the copy's history that this process writes. */
  readonly branch: string
  /** After a restore: `Store.offsetMs` if the downtime is measured with the clock of the database. */
  readonly restoredOffsetMs: number | undefined
  /** After a restore. The copy had all that was acknowledged at `completeMs`, by the monotonic clock. */
  readonly restore: (Pick<RestoredCopy, 'isFailover'> & { readonly completeMs: number }) | undefined
  /** Records before it need not wait for the copy. */
  readonly copied: Lsn
  /** The copy is not reachable, and new messages must be refused. */
  readonly refuses: boolean
  readonly behind: boolean
  /** The lease in the database may have ended, so another node of the cluster can take the copy over. */
  readonly mayFailOver: boolean
  /** Another node may take the copy over before the end of the lease, if this process seems to have ended. */
  readonly allowsEarlyClaim: boolean
  /** The returning node takes the copy at any time, and the local files are then given up. So each class waits for the copy. */
  readonly isStandIn: boolean
  /** Acknowledgements continue without the copy while it is not reachable. */
  readonly isOptional: boolean
  /** For at least this time from now, the copy has all that is acknowledged. */
  readonly currentForMs: number
  /** Why another process may be running from the same copy. An outage of the database alone is no reason. */
  readonly replacementRisk: string | undefined
  /** It cannot send a batch now. It calls `log.resume` when it can, or after a fraction of a second. */
  readonly isBusy: boolean
  /** Calls `listener` several times a second while `refuses` is true. @returns a function that removes it */
  onOutage(listener: () => void): () => void
  start(store: {
    readonly log: { readonly written: Lsn; readonly durable: Lsn; resume(): void }
    readonly offsetMs: number
    /** One of the values above has changed. */
    progress(): void
    /** Nothing will be copied any more. */
    failed(error: Error): void
  }): void
}

const diskFull = noCapacity('the disk is full', remedies.diskFull)
export const replicaUnreachable = noCapacity('the replica is unreachable', remedies.replicaUnreachable)

/** The refusal of what a full store cannot take. */
export function fullStore({ replica }: Pick<Store, 'replica'>): Refusal {
  return replica?.refuses === true ? replicaUnreachable : diskFull
}

/** Why `Store.full` is true, for clients and logs. */
export function whyFull(store: Pick<Store, 'replica'>): string {
  return fullStore(store).message
}

/**
 * On a full disk, a step need not wait for a record whose loss is harmless: it may never be written. The step does wait for an
 * unreachable replica, because another node may be serving the same sessions from it.
 */
export function skipsWaiting({ full, replica }: Pick<Store, 'full' | 'replica'>): boolean {
  return full && replica?.refuses !== true
}

/** Deletions of retained messages may use the reserve, or a disk that these have filled would stay full. */
export function takesDeletions({ stalled, replica }: Pick<Store, 'stalled' | 'replica'>): boolean {
  return !stalled && replica?.refuses !== true
}

/** A session with a higher epoch exists. */
export class StaleEpochError extends Error {
  override readonly name = 'StaleEpochError'
  constructor(clientId: string, epoch: number, newest: number) {
    super(`epoch ${epoch} of "${clientId}" is over: its owner is at ${newest}`)
  }
}

/**
 * Stores sessions, queues, retained messages and tables. Each change returns the lsn of its record. The acknowledgement to the
 * client must wait until the record is durable: see `whenDurable`. While the disk is full, records wait in memory.
 */
export interface Store {
  /** Difference between the store's time (`StoreTime`), which is used for expiries on disk, and the monotonic clock. */
  readonly offsetMs: number
  /** False: it stores nothing, and all lsns are 0. */
  readonly hasDisk: boolean
  /** Lsn of the next record. */
  readonly next: Lsn
  /** `replicated` if it has a replica. It is the default wherever a method takes a durability. */
  readonly highestDurability: 'replicated' | 'fsync'
  /** Records before it have the highest durability. Invariant: durable <= written <= next. */
  readonly durable: Lsn
  /** Records before it survive a crash of the process. */
  readonly written: Lsn
  readonly replica?: StoreReplica | undefined
  /** The disk has less free space than the reserve, or the replica refuses. Refuse new messages and sessions that must be stored. */
  readonly full: boolean
  /** Free space of the disk above the reserve, at the last update. Undefined: there is no disk. */
  readonly spareBytes?: number
  /** The record of a message has begun, and is not complete: see `recipient`. */
  readonly isRecording?: boolean
  /** The last write failed because the disk is full. It is repeated until there is space. */
  readonly stalled: boolean
  /** Too many records wait to be written. Slow down the publishers. */
  readonly behind: boolean
  /** Changes when the files are copied, as for a backup. */
  readonly filesId?: string | undefined
  /** Whether the store has all that was acknowledged since it had this `filesId`. */
  continues?(filesId: string | undefined): boolean
  /** Records before the result have this durability. */
  reached(durability: Durability): Lsn
  /** Calls `listener` after each change of `reached`, `full`, `stalled` or `behind`. */
  onProgress(listener: () => void): void
  /**
   * Calls `then` once the record at `lsn` has the given durability: at once if it has it already, or
   * if `lsn` is 0; never if the disk fails before. Requests the sync that this needs.
   */
  whenDurable(lsn: Lsn, then: () => void, durability?: Durability): void
  /** Like `whenDurable` with the highest durability, but requests no sync. So it can take `deferredSyncSeconds`. */
  observeDurable(lsn: Lsn, then: () => void): void
  /**
   * Syncs the record at `lsn` as soon as possible, whatever its durability is. It may also be the next record. For those who wait
   * with `onProgress`.
   */
  requestSync(lsn: Lsn): void
  /** Calls `listener` before records are written. Records that it adds are written together with them. */
  onCommit(listener: () => void): void
  /** Requests a sync of all changes so far, including settled messages. @returns the lsn for `whenDurable` */
  sync(): Lsn
  /** Sets the state that checkpoints write. Must be called before any change. */
  setStateSource(source: StateSource): void

  /** Opens a table with its recovered rows. The rows of a table that is never opened stay in the store. */
  table<T>(name: TableName, codec: Codec<T>): Table<T>
  /** After a crash, all records that `changes` has added are there, or none. `settled` is recorded later. */
  atomically<T>(changes: () => T): T

  /** A number for a new session. */
  newSessionNumber(): number
  /** A session began, was resumed, went offline, or changed its expiry or will. @throws StaleEpochError */
  session(head: SessionHead): Lsn
  ended(session: number): Lsn
  subscribed(session: number, filter: string, grant: number): Lsn
  unsubscribed(session: number, filter: string): Lsn

  /**
   * Adds a recipient of `message`, which gets the number `seq` in its queue. `message` or `endMessage` must follow the
   * last recipient; a commit or another change, except of a table, before that fails an assertion. The record gets the lsn that `next` has before the first call.
   * @param flags `Entry.qos2`, `Entry.retain` and `Entry.shared`
   */
  recipient(
    message: Message,
    session: number,
    seq: number,
    flags: number,
    subscriptionIds: readonly number[] | undefined,
    shared: string | undefined,
  ): void
  /**
   * Like `recipient`, for a queue of the broker itself.
   * @param arrivalMs a Unix time in whole milliseconds; 0: none
   * @param mustSync the record is synced whatever its durability is
   */
  internalRecipient(
    message: Message,
    session: number,
    seq: number,
    arrivalMs: number,
    annotation: string | undefined,
    mustSync: boolean,
  ): void
  /**
   * Records a message with its recipients, the change of the retained message, and the publisher's QoS 2 packet id.
   * After a crash, all of these or none are there.
   * @param retains with the message's retain flag: the message replaces the retained one of its topic
   * @param publisher its session number; 0: it has no persistent session
   * @param packetId 0: the message did not come with QoS 2
   */
  message(message: Message, retains: boolean, publisher: number, packetId: number, durability?: Durability): Lsn
  /** Like `message`, for a record that has only recipients. There must be one. */
  endMessage(message: Message, durability?: Durability): Lsn
  /** Like `endMessage`, for a record that nobody waits for. It is written soon and shares a later sync, also with a replica. */
  endUnsynced(): void
  /** The retained message of the topic has changed without a record. A checkpoint writes it, at the latest when the disk has space. */
  retainedChanged(topic: string): void
  /** A publisher has sent PUBREL, so it may use the packet id again. */
  pubrel(session: number, packetId: number): Lsn
  /** A subscriber has sent PUBREC for message `seq`. PUBREL may be sent when this record is durable. */
  pubrec(session: number, seq: number): Lsn
  /**
   * Message `seq` at `lsn` is delivered, dropped or expired, and its queue now begins at `head`. The record is written
   * with a later commit. Must be called once for each stored message, also when its session ends, so that the segment
   * at `lsn` can be removed.
   */
  settled(session: number, head: number, seq: number, lsn: Lsn): void

  /**
   * Message `seq` of a session's queue, if the record at `lsn` is in memory. A record may contain two messages for one
   * session: from a shared subscription and from an ordinary one.
   */
  read(lsn: Lsn, session: number, seq: number): StoredCopy | undefined
  /** The payload of the message at `lsn`, if it is in memory. Never a copy: it is valid until the next read. */
  peek(lsn: Lsn): Uint8Array | undefined
  /** Reads the record at `lsn` and some of the next ones into memory. `found` is false if it is damaged. */
  fetch(lsn: Lsn, then: (found: boolean) => void): void
  /** Like `read`, but reads from the disk if necessary, and blocks. Undefined: it is damaged. */
  readNow(lsn: Lsn, session: number, seq: number): StoredCopy | undefined
  /**
   * When the record at `lsn` was written, in milliseconds of the store's time. Undefined: it is not in memory, or not
   * written yet. A compaction writes records again.
   */
  writtenMs(lsn: Lsn): number | undefined

  /** Writes and syncs all records, and closes the files. */
  close(): Promise<void>
}

/** Whether work that copies messages into the log should wait for the disk. A full disk or a slow replica alone is no reason. */
export function isBacklogged(store: Store): boolean {
  return store.behind && store.next - store.written > 2 ** 20 && !store.full
}
