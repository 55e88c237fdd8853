import type { DiskFile } from '../../base/host.ts'
import { replicaMarkerName, restoreMarkerName, streamGapIn } from '../../base/platform/files/restore-marker.ts'
import type { DiskStoreOptions } from '../disk-options.ts'
import { keyOf } from '../wal/frame-format.ts'
import { loadIndex } from '../index/load.ts'
import type { IndexEnd } from '../index/reader.ts'
import { WriteAheadLog } from '../wal/wal.ts'
import type { PackedRetained } from '../records/packed-message.ts'
import type { Lsn, Recovered, RecoveredSession, RestoredCopy } from '../port.ts'
import { RecordType, writeHead } from '../records/records.ts'
import { RecordReplay, type SessionBuilder } from './replay-records.ts'
import { StoreTime } from '../store-time.ts'
import { DirtySessions } from '../index/dirty-sessions.ts'
import type { Steps } from '../../base/util/steps.ts'

/** The parts of an open store. */
export interface RecoveredStore {
  readonly log: WriteAheadLog
  /** Where the next checkpoint continues; undefined: it writes new files. */
  readonly indexEnd: IndexEnd | undefined
  readonly replay: RecordReplay
  readonly dirtySessions: DirtySessions
  readonly time: StoreTime
  readonly recovered: Recovered
}

/**
 * Reads the index, replays the log behind it, and opens the log for appending. The log begins to write at the end of
 * the turn in which it is opened, so all that follows is one step.
 * @throws StoreFormatError, LogFormatError, DamagedIndexError, DiskError
 */
export function* recover(options: DiskStoreOptions): Steps<RecoveredStore> {
  const time = new StoreTime(options.clock)
  const replay = new RecordReplay(options.log, options.entryPages)
  const indexEnd = yield* loadIndex(options, keyOf(options), replay)
  const log = yield* WriteAheadLog.open({ ...options, time }, replay.replayFrom, replay.floor, replay)
  replay.finish()
  const restoreMarker = markerOf(options, replay.lastMs)
  time.resume(replay.lastMs, replay.aheadMs, options.replica?.restoredOffsetMs)
  const holdMessages = messageHolder(replay, log)
  const { offsetMs } = time
  const stoppedMs = replay.lastMs - offsetMs
  const dirtySessions = new DirtySessions(replay.numbers)
  for (const restored of replay.sessions.values()) {
    holdMessages(restored)
    // The next checkpoint stores the time that `offlineSinceOf` assumes, or each start would assume a later one.
    if (replay.indexFormat < offlineTimeFormat) restored.headChanged = true
    track(restored, dirtySessions)
    if (!restored.head.online) continue
    // Records that the session went offline with the old process, because later records have later times.
    const offline = sessionOf(restored, stoppedMs, offsetMs)
    dirtySessions.update(offline)
    writeHead(log.begin(RecordType.session), offline, offsetMs)
    log.end(true)
  }
  for (const ended of replay.ended) dirtySessions.markDirty(ended)
  dirtySessions.dirtyTopics = replay.dirtyTopics
  replay.losses.report()
  const sessions = takeSessions(replay.sessions, stoppedMs, offsetMs)
  const recovered = { sessions, retained: retainedOf(replay, offsetMs, time.now()), stoppedMs, restoreMarker }
  return { log, indexEnd, replay, dirtySessions, time, recovered }
}

/** @param lastMs the store's time of the last record */
function markerOf(options: DiskStoreOptions, lastMs: number): Recovered['restoreMarker'] {
  const { disk, log } = options
  const names = disk.list('')
  // The mark of the replica is removed last, because the other one alone would mean a backup.
  const files = [restoreMarkerName, replicaMarkerName].filter((name) => names.includes(name))
  if (files.length === 0) return undefined
  const remove = (): void => {
    for (const file of files) {
      try {
        disk.remove(file)
      } catch (error) {
        log.warn({ file, why: (error as Error).message }, 'a file in the data directory cannot be removed')
      }
    }
  }
  const replica = restoredCopyOf(options, lastMs)
  const isBackup = replica === undefined && !files.includes(replicaMarkerName)
  return { streamGap: chosenGap(disk), isBackup, replica, remove }
}

/** The last record and the lease each show a time at which the copy was complete. An idle store has no recent record. */
function restoredCopyOf({ replica, clock }: DiskStoreOptions, lastMs: number): RestoredCopy | undefined {
  if (replica?.restore === undefined) return undefined
  const { isFailover, completeMs } = replica.restore
  const recordMs = lastMs - (replica.restoredOffsetMs ?? Infinity)
  return { isFailover, ageMs: clock.now() - Math.max(completeMs, recordMs) }
}

function chosenGap(disk: DiskStoreOptions['disk']): number | undefined {
  const bytes = Buffer.alloc(256)
  let file: DiskFile | undefined
  try {
    file = disk.open(restoreMarkerName, false)
    const length = file.readNow(bytes, 0)
    // The rest of a longer file may continue the number.
    return length < bytes.length ? streamGapIn(bytes.subarray(0, length)) : undefined
  } catch {
    // The file may be missing, or not accessible because root has created it by hand. The default gap is always safe.
    return undefined
  } finally {
    file?.close()
  }
}

/** Returns a function that counts the messages of a queue in their segments, and removes those whose segment is missing. */
function messageHolder({ losses }: RecordReplay, log: WriteAheadLog): (restored: SessionBuilder) => void {
  const hasSegment = segmentLookup(log)
  return ({ queue, head }) =>
    queue.filter((_, lsn) => {
      const exists = hasSegment(lsn)
      if (exists) log.hold(lsn)
      else losses.addMissing(lsn, head.clientId)
      return exists
    })
}

/** The retained messages, with their ages, and with expiries of this process's clock. @param nowMs the store's time */
function* retainedOf(
  { retained }: RecordReplay,
  offsetMs: number,
  nowMs: number,
): Generator<PackedRetained, void, void> {
  for (const message of retained.take()) {
    if (message.expiresAtMs !== undefined) message.expiresAtMs -= offsetMs
    message.serial = retained.serialOf(message, nowMs)
    yield message
  }
}

/** Removes each session from memory when it is taken, because there may be a million. */
function* takeSessions(
  sessions: RecordReplay['sessions'],
  stoppedMs: number,
  offsetMs: number,
): Generator<RecoveredSession, void, void> {
  for (const restored of sessions.take()) yield sessionOf(restored, stoppedMs, offsetMs)
}

/** Returns a function that tells whether there is a segment for an lsn. */
function segmentLookup(log: WriteAheadLog): (lsn: Lsn) => boolean {
  const segments = log.segments()
  let last = segments[0]
  return (lsn) => {
    if (last === undefined || lsn < last.first || lsn >= last.end)
      last = segments.find(({ first, end }) => lsn >= first && lsn < end)
    return last !== undefined
  }
}

/**
 * A session that was online when the process ended counts as disconnected at that time. Its expiry interval and will
 * delay start then (MQTT 5.0, 3.1.2.11.2 and 3.1.3.2.2).
 */
function sessionOf(restored: SessionBuilder, stoppedMs: number, offsetMs: number): RecoveredSession {
  const { head, subscriptions, incoming, queue } = restored
  const { number, clientId, epoch, expirySeconds, username, will, online, sentTo } = head
  return {
    number,
    clientId,
    epoch,
    expirySeconds,
    username,
    authName: head.authName,
    account: head.account,
    will,
    endDueMs: online ? stoppedMs + expirySeconds * 1000 : head.endDueStoreMs - offsetMs,
    willDueMs: online
      ? will
        ? stoppedMs + Math.min(will.delaySeconds, expirySeconds) * 1000
        : Infinity
      : head.willDueStoreMs - offsetMs,
    online: false,
    offlineSinceMs: online ? stoppedMs : offlineSinceOf(head, stoppedMs, offsetMs),
    // Any message of a session that was online may have been sent.
    sentTo: online ? queue.next : sentTo,
    subscriptions,
    incoming: incoming.size === 0 ? [] : [...incoming],
    queue,
  }
}

/** The first store format that records since when a session is offline. */
const offlineTimeFormat = 11

/** Without a recorded time or an end, a session is only known to have been offline since the last stop. */
function offlineSinceOf(head: SessionBuilder['head'], stoppedMs: number, offsetMs: number): number {
  const { offlineSinceStoreMs, endDueStoreMs, expirySeconds } = head
  if (offlineSinceStoreMs !== undefined) return offlineSinceStoreMs - offsetMs
  return expirySeconds === Infinity ? stoppedMs : endDueStoreMs - offsetMs - expirySeconds * 1000
}

function track(restored: SessionBuilder, dirtySessions: DirtySessions): void {
  const { queue, indexed } = restored
  const { number, clientId, epoch, online } = restored.head
  dirtySessions.byNumber.set(number, { number, clientId, epoch, next: queue.next })
  const headChanged = restored.headChanged || !indexed || online
  const queueChanged = restored.queueChanged || queue.changedChunks !== undefined
  if (!headChanged && !queueChanged) return
  const tracked = dirtySessions.track(number)!
  tracked.indexed = indexed
  tracked.headChanged = headChanged
  tracked.queueChanged = queueChanged
  tracked.appendedFrom = queue.appendedFrom
  tracked.changedChunks = queue.changedChunks
  queue.changedChunks = undefined
  dirtySessions.markDirty(tracked)
}
