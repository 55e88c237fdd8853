import { expect, test } from 'vitest'
import { bucketCount, bucketOf, RetainedBuckets } from '../../../src/cluster/retained/buckets.ts'
import type { Stamp } from '../../../src/base/message/stamp.ts'
import { Message } from '../../../src/base/message/message.ts'
import { Topic } from '../../../src/base/message/topic.ts'
import { RetainedStore } from '../../../src/retain/retained.ts'
import { Tombstone } from '../../../src/retain/tombstones.ts'
import { SimulationRandom } from '../../sim/random.ts'

/** The expected buckets, computed from the current retained messages. */
function anew(retained: RetainedStore): RetainedBuckets {
  const buckets = new RetainedBuckets()
  for (const { topic, stamp } of retained.all())
    if (stamp !== undefined) buckets.added(new Tombstone(topic.name, stamp, false, undefined), stamp)
  for (const tombstone of retained.tombstonesAfter('', Infinity))
    if (tombstone.retiredAt === 0) buckets.added(tombstone, tombstone.stamp)
  return buckets
}

test('after any changes, a bucket lists all topics with a stamp, and its hash matches them', { tags: 'slow' }, () => {
  for (let seed = 0; seed < 60; seed++) {
    const random = new SimulationRandom(seed)
    const retained = new RetainedStore({ messages: 12, bytes: 2000 }, 6)
    const buckets = new RetainedBuckets()
    const topics = Array.from({ length: 20 }, (_, i) => new Topic(`t/${i}`, Buffer.from(`t/${i}`)))
    let ms = 0
    const stampOrNone = (): Stamp | undefined =>
      random.chance(0.1) ? undefined : { ms: ++ms, count: random.below(3), node: random.pick(['a', 'b']) }
    const keep = (): void => {
      const payload = Buffer.alloc(random.chance(0.2) ? 0 : random.between(1, 100))
      const expiresAtMs = random.chance(0.3) ? ms + random.between(0, 40) : Infinity
      const { length } = payload
      const message = new Message(random.pick(topics), 0, true, payload, 0, length, undefined, expiresAtMs)
      message.stamp = stampOrNone()
      retained.set(message)
    }
    for (let action = 0; action < 20; action++) keep()
    retained.watch(buckets)
    for (let action = 0; action < 300; action++) {
      random.weighted<() => void>([
        [40, keep],
        [10, () => void retained.clear(random.pick(topics), stampOrNone())],
        [10, () => void retained.removeExpired(ms)],
        [5, () => retained.removeTombstone(random.pick(topics).name)],
        [5, () => void [...retained.matching('t/+' as never, ms)]],
        [
          10,
          () => {
            const tombstone = retained.tombstonesAfter('', Infinity).find(({ retiredAt }) => retiredAt === 0)
            if (tombstone) buckets.retire(tombstone)
          },
        ],
      ])()
      const right = anew(retained)
      const told = [buckets.size, ...buckets.root].join()
      expect(told, `seed ${seed}, deed ${action}`).toBe([right.size, ...right.root].join())
    }
    const right = anew(retained)
    expect([...buckets.hashes]).toEqual([...right.hashes])
    for (let bucket = 0; bucket < bucketCount; bucket++) {
      const namesIn = (of: RetainedBuckets) => of.entries(bucket).map(({ name }) => name)
      expect(namesIn(buckets).sort()).toEqual(namesIn(right).sort())
      for (const { name, stamp } of buckets.entries(bucket)) {
        expect(bucketOf(name)).toBe(bucket)
        expect(retained.stampOf(name)).toEqual(stamp)
      }
    }
  }
})
