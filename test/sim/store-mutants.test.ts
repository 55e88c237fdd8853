import { expect, test } from 'vitest'
import { Session } from '../../src/sessions/session.ts'
import { crc32 } from '../../src/store/wal/crc.ts'
import { DiskStore } from '../../src/store/disk-store.ts'
import { StoreMaintenance } from '../../src/store/maintenance.ts'
import { IndexReader } from '../../src/store/index/reader.ts'
import { IndexWriter } from '../../src/store/index/writer.ts'
import { WriteAheadLog } from '../../src/store/wal/wal.ts'
import { WalReplay } from '../../src/store/wal/replay.ts'
import { RecipientWriter } from '../../src/store/records/message.ts'
import { Entry } from '../../src/store/port.ts'
import { RecoveredQueue } from '../../src/store/recovery/recovered-queue.ts'
import { readOnlyDisk } from '../../src/store/recovery/read-only-disk.ts'
import { Segments } from '../../src/store/wal/segments.ts'
import { DirtySessions } from '../../src/store/index/dirty-sessions.ts'
import { storeId, StoreSimulation as StoreWorld } from '../store/model.ts'
import { SimDisk } from './disk.ts'
import type { StoreSizes } from './machine.ts'
import { patch } from './patch.ts'
import { runSeed } from './seeds.ts'

// Checks that the simulation detects bugs in crash recovery. Each bug replaces a method or a setting of the store at
// run time.

const mostSeeds = 1000

/** True once in `times` calls. */
function onceIn(times: number): () => boolean {
  let calls = 0
  return () => ++calls % times === 0
}

interface Mutant {
  readonly what: string
  /** Where the search through all seeds starts, to save time. SIM_SHOW=1 prints the seed that detects the bug. */
  readonly firstSeed?: number
  /** The rule that the bug violates. */
  readonly rule: RegExp
  readonly inject?: () => () => void
  readonly habits?: StoreSizes
  /** The test that detects it; default: the simulation of a broker and its clients. */
  readonly live?: (seed: number) => void
}

/** A store with many checkpoints, which crashes during one of them. */
function liveOnCheckpoints(seed: number): void {
  const simulation = new StoreWorld(seed, { segmentBytes: 4096, checkpointBytes: 2048, cacheBytes: 4096 })
  for (let life = 0; life < 6; life++) {
    for (let actions = 0; actions < 20; actions++) simulation.act()
    simulation.store.maintenance.startCheckpoint()
    if (simulation.random.chance(0.3))
      simulation.disk.fail('write', simulation.disk.calls.write + simulation.random.between(1, 9), 'ENOSPC')
    for (let steps = simulation.random.below(60); steps > 0 && simulation.time.busy; steps--) simulation.time.step()
    simulation.crash(simulation.random.pick(['failed sync', 'failed sync', 'crash']))
  }
}

const mutants: readonly Mutant[] = [
  {
    what: 'an acknowledgement is sent after the write, before the fsync',
    firstSeed: 72,
    rule: /lost|not subscribed|stale/,
    inject: () => replaceGetter('durable', (store) => store.written),
  },
  {
    what: 'checksums of the log are not verified',
    firstSeed: 67,
    rule: /payload|error log|RangeError|codec|from nobody/,
    habits: { checksum: () => 7 },
  },
  {
    what: 'a retained message is stored later than the deliveries of its PUBLISH',
    firstSeed: 20,
    rule: /retained message lost|stale/,
    inject: () =>
      patch(
        DiskStore.prototype,
        'message',
        (message) =>
          function (this: DiskStore, it, retains, publisher, packetId, durability) {
            if (retains && it.retain) later(this, () => message.call(this, it, true, 0, 0, durability))
            return message.call(this, it, false, publisher, packetId, durability)
          },
      ),
  },
  {
    what: 'the packet id of a QoS 2 message is stored later than its deliveries',
    firstSeed: 439,
    rule: /exactly once/,
    inject: () =>
      patch(
        DiskStore.prototype,
        'message',
        (message) =>
          function (this: DiskStore, it, retains, publisher, packetId, durability) {
            if (packetId !== 0) later(this, () => message.call(this, it, false, publisher, packetId, durability))
            return message.call(this, it, retains, 0, 0, durability)
          },
      ),
  },
  {
    what: 'after a restart, an empty queue reuses its sequence numbers',
    firstSeed: 91,
    rule: /lost|error log|exactly once|packet id in use|unknown ack/,
    inject: () => {
      const restored = patch(
        Session.prototype,
        'restore',
        (restore) =>
          function (this: Session, recovered, sent) {
            const { queue } = recovered
            const anew = {
              head: 0,
              next: 0,
              lsnOf: () => 0,
              entryOf: () => Entry.gone,
              expiryOf: () => 0,
              release: () => undefined,
              moved: () => undefined,
            }
            restore.call(this, queue.head === queue.next ? { ...recovered, queue: anew } : recovered, sent)
          },
      )
      // A sequence number beyond the end of the queue is stored in full, and would be accepted in its place.
      const written = patch(
        RecipientWriter.prototype,
        'write',
        (write) =>
          function (this: RecipientWriter, writer, session, seq, flags, _wide, ids, filter) {
            write.call(this, writer, session, seq, flags, false, ids, filter)
          },
      )
      return () => {
        written()
        restored()
      }
    },
  },
  {
    what: 'session numbers are reused',
    rule: /ack before durable|lost|not subscribed/,
    inject: () => {
      const last = new WeakMap<DiskStore, number>()
      return patch(
        DiskStore.prototype,
        'newSessionNumber',
        () =>
          function (this: DiskStore) {
            const number = (last.get(this) ?? 0) + 1
            last.set(this, number)
            return number
          },
      )
    },
  },
  {
    what: 'UNSUBSCRIBE is not recorded',
    firstSeed: 126,
    rule: /not subscribed/,
    inject: () => patch(DiskStore.prototype, 'unsubscribed', () => () => 0),
  },
  {
    what: 'the end of a session is not recorded',
    firstSeed: 220,
    rule: /session kept|MQTT-3.14.4-3|MQTT-3.2.2-2/,
    inject: () =>
      patch(
        DiskStore.prototype,
        'ended',
        () =>
          function (this: DiskStore, session) {
            const tracked = this.dirtySessions.byNumber.get(session)
            if (tracked) this.dirtySessions.end(tracked)
            return 0
          },
      ),
  },
  {
    what: 'acknowledged deliveries are not recorded',
    firstSeed: 16,
    rule: /settled/,
    inject: () =>
      patch(
        DiskStore.prototype,
        'settled',
        () =>
          function (this: DiskStore, _session, _head, _seq, lsn) {
            if (lsn !== 0) this.log.free(lsn)
          },
      ),
  },
  {
    what: 'PUBREL of a publisher is not recorded',
    firstSeed: 38,
    rule: /not recorded|QoS 2 lost/,
    inject: () => patch(DiskStore.prototype, 'pubrel', () => () => 0),
  },
  {
    what: 'PUBREC of a subscriber is not recorded',
    firstSeed: 16,
    rule: /exactly once/,
    inject: () => patch(DiskStore.prototype, 'pubrec', () => () => 0),
  },
  {
    what: 'subscription options are not stored',
    rule: /MQTT-3|not subscribed/,
    inject: () =>
      patch(
        DiskStore.prototype,
        'subscribed',
        (subscribed) =>
          function (this: DiskStore, session, filter, grant) {
            return subscribed.call(this, session, filter, grant & 3)
          },
      ),
  },
  {
    what: 'the index refers to log records that are not on disk',
    firstSeed: 155,
    rule: /the log ends before/,
    inject: () =>
      patch(
        StoreMaintenance.prototype,
        'appendMark',
        (mark) =>
          function (this: StoreMaintenance) {
            mark.call(this)
            return 1
          },
      ),
  },
  {
    what: 'a checkpoint omits every fourth changed session',
    firstSeed: 89,
    rule: /lost|not subscribed|kept|error log/,
    inject: () => {
      const forget = onceIn(4)
      return patch(
        DirtySessions.prototype,
        'markDirty',
        (markDirty) =>
          function (this: DirtySessions, tracked) {
            if (!tracked.dirty && forget()) tracked.dirty = true
            else markDirty.call(this, tracked)
          },
      )
    },
  },
  {
    what: 'checksums of the index are not verified',
    firstSeed: 65,
    rule: /lost|not subscribed|not sent|RangeError|error log|Corrupt|damaged|stale/,
    habits: {
      checksum: (bytes, start, end, seed) => (isIndexFrame(bytes, start) ? 7 : crc32(bytes, start, end, seed)),
    },
  },
  {
    what: 'only one of the two index files is read',
    firstSeed: 79,
    rule: /cannot be read from index/,
    inject: () =>
      patch(IndexReader, 'open', (open) => (disk, key) => {
        const first = (name: string) => disk.open(name.replace(/2$/, '1'), false)
        return open({ ...readOnlyDisk(disk), open: first }, key)
      }),
  },
  {
    what: 'a checkpoint is appended to data that may not be on disk',
    firstSeed: 28,
    rule: /cannot be read from index/,
    live: liveOnCheckpoints,
    inject: () => {
      const original = Object.getOwnPropertyDescriptor(IndexReader.prototype, 'isAppendable')!
      Object.defineProperty(IndexReader.prototype, 'isAppendable', { ...original, get: () => true })
      return () => void Object.defineProperty(IndexReader.prototype, 'isAppendable', original)
    },
  },
  {
    what: 'a checkpoint continues after a failed write',
    firstSeed: 218,
    rule: /cannot be read from index|lost|has not|to deeply equal/,
    live: liveOnCheckpoints,
    inject: () =>
      patch(
        IndexWriter.prototype,
        'append',
        (append) =>
          function (this: IndexWriter, frame, done) {
            append.call(this, frame, () => done(undefined))
          },
      ),
  },
  {
    what: 'an incomplete checkpoint is used',
    firstSeed: 61,
    rule: /lost|warning|not subscribed|kept|Corrupt|error log|exactly once|settled|cannot be read/,
    inject: () =>
      patch(
        IndexWriter.prototype,
        'append',
        () =>
          function (this: IndexWriter, frame, done) {
            this.finish(frame, done)
          },
      ),
  },
  {
    what: 'segments are deleted while they are in use',
    rule: /lost|error log|leak/,
    inject: () => patch(WriteAheadLog.prototype, 'hold', () => () => {}),
  },
  {
    what: 'a replay applies records that the index already contains',
    rule: /expected|lost|exactly once|twice|settled|error log/,
    live: liveOnCheckpoints,
    inject: () => {
      const undo = [
        patch(
          RecoveredQueue.prototype,
          'open',
          (open) =>
            function (this: RecoveredQueue, _lsn, head, next) {
              open.call(this, 0, head, next)
            },
        ),
        patch(
          RecoveredQueue.prototype,
          'numberOf',
          () =>
            function (this: RecoveredQueue) {
              return this.next
            },
        ),
      ]
      return () => {
        for (const one of undo) one()
      }
    },
  },
  {
    what: 'a start assumes that all readable records are synced',
    firstSeed: 419,
    rule: /lost|not subscribed|stale|error log/,
    inject: () =>
      patch(
        WalReplay.prototype,
        'run',
        (run) =>
          function (this: WalReplay, log) {
            return { ...run.call(this, log), unsynced: undefined }
          },
      ),
  },
  {
    what: 'an empty last segment is ignored',
    rule: /silent loss/,
    inject: () =>
      patch(
        Segments.prototype,
        'all',
        (all) =>
          function (this: Segments) {
            const segments = all.call(this)
            const last = segments.at(-1)
            return last?.first === last?.end ? segments.slice(0, -1) : segments
          },
      ),
  },
  {
    what: 'a segment is renamed to its final name before its header is synced',
    firstSeed: 14,
    rule: /error log|silent loss/,
    inject: () =>
      patch(
        Segments.prototype,
        'create',
        (create) =>
          function (this: Segments, segment) {
            const file = create.call(this, segment)
            this.publish(segment)
            return file
          },
      ),
  },
  {
    what: 'the folder is not synced after a new segment',
    rule: /lost|not subscribed|stale/,
    inject: () => patch(SimDisk.prototype, 'syncFolder', () => (_folder, done) => done(undefined)),
  },
  {
    what: 'sessions are not told that compaction has moved a message',
    firstSeed: 260,
    rule: /lost|leak|error log/,
    inject: () => patch(Session.prototype, 'moved', () => () => {}),
  },
]

test('the unchanged store with many checkpoints passes', () => {
  for (let seed = 0; seed < 200; seed++) liveOnCheckpoints(seed)
})

test.each(mutants)('detects: $what', (mutant) => {
  const { firstSeed = 0, rule, inject, habits, live = (seed) => runSeed(seed, undefined, habits) } = mutant
  const undo = inject?.()
  const failures: string[] = []
  try {
    for (let at = 0; at < mostSeeds && !rule.test(failures.at(-1) ?? ''); at++) {
      const seed = (firstSeed + at) % mostSeeds
      try {
        live(seed)
      } catch (fault) {
        failures.push(`seed ${seed}: ${String(fault)}`)
      }
    }
  } finally {
    undo?.()
  }
  if (process.env.SIM_SHOW !== undefined) process.stdout.write(`${failures.join('\n')}\n`)
  expect(failures.at(-1) ?? `nothing in ${mostSeeds} seeds`).toMatch(rule)
})

/** Whether a checksum from `start` on belongs to the index, whose frames begin with the store id. */
function isIndexFrame(bytes: Uint8Array, start: number): boolean {
  return start >= 8 && Buffer.from(bytes.buffer, bytes.byteOffset + start - 8, 4).readUInt32LE() === storeId
}

/** Runs a function slightly later, unless the process has ended by then. */
function later(store: DiskStore, run: () => void): void {
  const callOff = store.maintenance.clock.every(20, () => {
    callOff()
    run()
  })
}

/** Replaces a getter. */
function replaceGetter<K extends keyof DiskStore>(name: K, get: (store: DiskStore) => DiskStore[K]): () => void {
  const original = Object.getOwnPropertyDescriptor(DiskStore.prototype, name)!
  Object.defineProperty(DiskStore.prototype, name, {
    ...original,
    get(this: DiskStore) {
      return get(this)
    },
  })
  return () => void Object.defineProperty(DiskStore.prototype, name, original)
}
