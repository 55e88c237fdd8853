import { expect, onTestFinished, test } from 'vitest'
import { EvictedSubscribers } from '../../../src/cluster/forwarding/evicted-subscribers.ts'
import { ClusterNode } from '../../../src/cluster/cluster.ts'
import { SessionMerger } from '../../../src/cluster/handover/merger.ts'
import { RetainedCorrections } from '../../../src/cluster/retained/corrections.ts'
import { Link } from '../../../src/cluster/transport/link.ts'
import { HybridClock } from '../../../src/coordination/collections/hybrid-clock.ts'
import { DiskStore } from '../../../src/store/disk-store.ts'
import { patch, searchFailure, skipSyncs } from '../patch.ts'
import type { LoadProfile } from './fleet.ts'
import { runSeed } from './seeds.ts'

// Checks that the simulation detects bugs. Each bug replaces a method of a port at run time. Many seeds reveal each of
// them, so a change of timing does not hide it.

const mostSeeds = 1000
const twoSessions = { clients: 3, steps: 20, move: 10, split: 10 }

const mutants: readonly (readonly [
  what: string,
  rule: RegExp,
  firstSeed: number,
  profile: Partial<LoadProfile>,
  insert: () => () => void,
])[] = [
  ['the disk only pretends to sync', /lost/, 94, { crash: 25, publish: 70 }, skipSyncs],
  [
    'the store does not record subscriptions',
    /lost|rest/,
    16,
    { crash: 25, publish: 70 },
    () => patch(DiskStore.prototype, 'subscribed', () => () => 0),
  ],
  [
    'a link sends no credit frames',
    /QoS [012] lost|rest/,
    7,
    {},
    () => patch(Link.prototype, 'sendCredit', () => () => {}),
  ],
  [
    'SUBACK does not wait for the other nodes',
    /QoS [12] lost/,
    17,
    { publish: 50, subscribe: 40 },
    () => patch(ClusterNode.prototype, 'subscribeBarrier', () => () => undefined),
  ],
  [
    'a merge drops the queue of the other session',
    /QoS [12] lost/,
    1,
    twoSessions,
    () => patch(SessionMerger.prototype, 'onEntry', () => () => {}),
  ],
  [
    'a merge drops the subscriptions of the other session',
    /QoS [12] lost/,
    1,
    twoSessions,
    () =>
      patch(
        SessionMerger.prototype,
        'onState',
        (onState) =>
          function (this: SessionMerger, offer, state) {
            onState.call(this, offer, { ...state, subscriptions: [] })
          },
      ),
  ],
  [
    'subscribers do not get a retained message that is only replicated',
    /old state: .* never got/,
    9,
    { retains: 60, subscribe: 25, partition: 4 },
    () => patch(RetainedCorrections.prototype, 'missed', () => () => {}),
  ],
  [
    'the retained message does not follow an older one',
    /old state: .* after/,
    1,
    { retains: 60, subscribe: 25, partition: 4 },
    () =>
      patch(
        RetainedCorrections.prototype,
        'forwarded',
        () =>
          function (this: RetainedCorrections, { topic }) {
            this.cancel(topic.name)
          },
      ),
  ],
  [
    'a forwarded copy does not replace the correction',
    /retained twice|exactly once/,
    273,
    { retains: 60, subscribe: 25, partition: 4 },
    () => patch(RetainedCorrections.prototype, 'forwarded', () => () => {}),
  ],
  [
    'a retained message is stamped with the wall clock alone',
    /stale retained/,
    17,
    { retains: 60 },
    () => {
      const restore = [
        patch(HybridClock.prototype, 'observe', () => () => {}),
        patch(
          HybridClock.prototype,
          'next',
          (next) =>
            function (this: HybridClock) {
              return next.call(this, undefined)
            },
        ),
      ]
      return () => restore.forEach((undo) => undo())
    },
  ],
  [
    'an eviction reports messages as kept, and discards them',
    /given up/,
    7,
    { move: 4, crash: 4, evict: 6 },
    () => patch(EvictedSubscribers.prototype, 'keep', () => () => true),
  ],
]

/** The bugs with the longest simulations. */
const costly = /pretends to sync|no credit frames|SUBACK does not wait|wall clock alone|forwarded copy/

for (const [what, rule, firstSeed, profile, insert] of mutants)
  test(`detects: ${what}`, { tags: costly.test(what) ? ['full'] : [] }, () => {
    onTestFinished(insert())
    expect(searchFailure(rule, mostSeeds, (seed) => runSeed(seed, undefined, profile), firstSeed)).toMatch(rule)
  })
