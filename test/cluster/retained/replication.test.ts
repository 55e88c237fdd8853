// @run slow
import { describe, expect, test } from 'vitest'
import { BucketAgreements } from '../../../src/cluster/retained/agreements.ts'
import { RetainedBuckets } from '../../../src/cluster/retained/buckets.ts'
import { RetainedStore } from '../../../src/retain/retained.ts'
import { patch } from '../../sim/patch.ts'
import { RetainedCluster } from './retained-cluster.ts'
import { searchSeeds } from '../../support/search.ts'
import { bySize, caseCount } from '../../support/size.ts'

const topicCount = 12
const tombstoneSeconds = 60

/** Runs `live`. @returns the errors that it reports or throws */
function judge(seed: number): string[] {
  try {
    return live(seed)
  } catch (fault) {
    return [`thrown: ${String(fault)}`]
  }
}

/** Runs a few nodes with all kinds of faults, then without faults. @returns the remaining differences */
function live(seed: number): string[] {
  const nodes = 3 + (seed % 4 === 0 ? seed % 8 : 0)
  const cluster = new RetainedCluster(seed, { nodes, tombstoneSeconds, skewMs: seed % 3 === 0 ? 50_000 : 0 })
  const { random, replicas } = cluster
  cluster.heal()
  let texts = 0
  const publish = (): void => {
    const replica = random.pick(replicas)
    const topic = `t/${random.below(topicCount)}`
    const text = random.chance(0.3) ? '' : `${texts++}`
    if (replica.running) cluster.publish(replica, topic, text, random.chance(0.15) ? random.pick([1, 5, 20]) : Infinity)
  }
  const actions = 200
  for (let action = 0; action < actions; action++)
    random.weighted<() => void>([
      [40, publish],
      [25, () => cluster.run(random.between(0, 30))],
      [6, () => cluster.run(random.between(1000, 8000))],
      [6, () => cluster.cut(random.pick(replicas), random.pick(replicas))],
      [8, () => cluster.link(random.pick(replicas), random.pick(replicas))],
      [2, () => split(cluster)],
      [2, () => cluster.heal()],
      [2, () => stopOne(cluster)],
      [3, () => startOne(cluster)],
      // Longer than tombstones are kept.
      [1, () => cluster.run(2 * tombstoneSeconds * 1000)],
    ])()
  cluster.heal()
  cluster.run(60_000)
  const faults = cluster.faults()
  // Tombstones are deleted, and no deleted message returns.
  cluster.run(20 * tombstoneSeconds * 1000)
  faults.push(...cluster.faults().map((fault) => `later ${fault}`))
  for (const { name, retained } of replicas)
    if (retained.tombstones > 0) faults.push(`${name} has ${retained.tombstones} tombstones`)
  for (const { name, replication } of replicas)
    if (replication.digest.join() !== replicas[0]!.replication.digest.join()) faults.push(`${name} has another digest`)
  return faults
}

function split(cluster: RetainedCluster): void {
  const side = new Set(cluster.replicas.filter(() => cluster.random.chance(0.5)))
  for (const a of side) for (const b of cluster.replicas) if (!side.has(b)) cluster.cut(a, b)
}

function stopOne(cluster: RetainedCluster): void {
  const running = cluster.replicas.filter((replica) => replica.running)
  if (running.length > 1) cluster.stop(cluster.random.pick(running), cluster.random.pick(['kill', 'crash']))
}

function startOne(cluster: RetainedCluster): void {
  const replica = cluster.replicas.find(({ running }) => !running)
  if (replica === undefined) return
  replica.start()
  for (const other of cluster.replicas) if (cluster.random.chance(0.7)) cluster.link(replica, other)
}

describe('after any faults, all nodes retain the latest message', () => {
  searchSeeds('random faults', [2, 60], (seed) => expect(live(seed)).toEqual([]))
})

test('a node with a slow clock replaces an expired message at any time after its restart', () => {
  for (let seed = 0; seed < caseCount(1, 4); seed++)
    for (let afterMs = 2000; afterMs < 80_000; afterMs += (afterMs < 15_000 ? 500 : 5000) * bySize(3, 1)) {
      const cluster = new RetainedCluster(seed, { nodes: 3, tombstoneSeconds })
      const [fast, slow] = cluster.replicas
      slow!.skewMs = -50_000
      cluster.heal()
      cluster.publish(fast!, 't/0', 'old', 1)
      cluster.run(afterMs)
      cluster.stop(slow!, 'kill')
      cluster.heal()
      cluster.publish(slow!, 't/0', 'new')
      cluster.run(10_000)
      const texts = cluster.replicas.map((replica) => replica.content().get('t/0'))
      expect([seed, afterMs, ...texts, ...cluster.faults()]).toEqual([seed, afterMs, 'new', 'new', 'new'])
    }
})

describe('planted bugs are found', () => {
  const wrong = /^(later )?t\/\d+: /
  const mutants: readonly (readonly [what: string, sign: RegExp, plant: () => () => void])[] = [
    ['an older one wins', wrong, () => patch(RetainedStore.prototype, 'admits', () => () => true)],
    [
      'a cleared topic leaves no tombstone',
      wrong,
      () =>
        patch(
          RetainedStore.prototype,
          'clear',
          (clear) =>
            function (this: RetainedStore, topic) {
              return clear.call(this, topic)
            },
        ),
    ],
    [
      'what has expired leaves no tombstone',
      wrong,
      () =>
        patch(
          RetainedStore.prototype,
          'removeExpired',
          (expire) =>
            function (this: RetainedStore, nowMs, most) {
              const removed = expire.call(this, nowMs, most)
              for (const { name, expired } of this.tombstonesAfter('', Infinity))
                if (expired) this.removeTombstone(name)
              return removed
            },
        ),
    ],
    [
      'hashes of buckets keep what went',
      /has another digest/,
      () =>
        patch(
          RetainedBuckets.prototype,
          'removed',
          (went) =>
            function (this: RetainedBuckets, entry, stamp) {
              const [hashes, root] = [this.hashes.slice(), this.root.slice()]
              went.call(this, entry, stamp)
              this.hashes.set(hashes)
              this.root.set(root)
            },
        ),
    ],
    [
      'hashes of buckets miss a replacement',
      /has another digest/,
      () => patch(RetainedBuckets.prototype, 'replaced', () => () => {}),
    ],
    [
      'tombstones go while others have something else',
      wrong,
      () => patch(BucketAgreements.prototype, 'since', () => () => true),
    ],
  ]
  for (const [what, sign, plant] of mutants)
    test(what, () => {
      const undo = plant()
      try {
        let found = false
        for (let seed = 0; seed < 200 && !found; seed++) found = judge(seed).some((fault) => sign.test(fault))
        expect(found).toBe(true)
      } finally {
        undo()
      }
    })
})
