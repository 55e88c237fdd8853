import { expect, onTestFinished, test } from 'vitest'
import { DiskStore } from '../../src/store/disk-store.ts'
import { StoreSimulation as StoreWorld } from '../store/model.ts'
import { SimDisk } from './disk.ts'
import type { StoreSizes } from './machine.ts'
import { patch, searchFailure } from './patch.ts'
import { runSeed } from './seeds.ts'
import { caseCount } from '../support/size.ts'

// Checks that the simulation detects bugs in crash recovery. Each bug replaces a method of the store or disk port, or
// a setting, at run time.

const mostSeeds = 1000

interface Mutant {
  readonly what: string
  /** The rule that the bug violates. */
  readonly rule: RegExp
  /** A seed that is known to find the bug. */
  readonly firstSeed?: number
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
    rule: /lost|not subscribed|stale/,
    firstSeed: 71,
    inject: () => replaceGetter('durable', (store) => store.written),
  },
  {
    what: 'checksums of the log are not verified',
    rule: /payload|error log|RangeError|codec|from nobody/,
    firstSeed: 67,
    habits: { checksum: () => 7 },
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
    what: 'acknowledged deliveries are not recorded',
    rule: /settled/,
    firstSeed: 16,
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
    rule: /not recorded|QoS 2 lost/,
    firstSeed: 38,
    inject: () => patch(DiskStore.prototype, 'pubrel', () => () => 0),
  },
  {
    what: 'PUBREC of a subscriber is not recorded',
    rule: /exactly once/,
    firstSeed: 6,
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
    what: 'the folder is not synced after a new segment',
    rule: /lost|not subscribed|stale/,
    inject: () => patch(SimDisk.prototype, 'syncFolder', () => (_folder, done) => done(undefined)),
  },
  {
    what: 'the store model: subscriptions are not recorded',
    rule: /expected|to deeply equal|AssertionError/,
    live: liveOnCheckpoints,
    inject: () => patch(DiskStore.prototype, 'subscribed', () => () => 0),
  },
]

test('the unchanged store with many checkpoints passes', () => {
  for (let seed = 0; seed < caseCount(8, 200); seed++) liveOnCheckpoints(seed)
})

test.each(mutants)('detects: $what', (mutant) => {
  const { rule, firstSeed, inject, habits, live = (seed) => runSeed(seed, undefined, habits) } = mutant
  if (inject) onTestFinished(inject())
  expect(searchFailure(rule, mostSeeds, live, firstSeed)).toMatch(rule)
})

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
