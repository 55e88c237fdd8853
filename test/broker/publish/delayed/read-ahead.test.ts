import { expect, test, vi } from 'vitest'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'

const count = 48

/** Releases overdue messages that are not in the cache, and checks their order. */
function release(cacheBytes: number): { turns: number; fetches: number } {
  const site = new TestCluster(['a'], { keeps: { segmentBytes: 4096, checkpointBytes: 65_536, cacheBytes } })
  const publisher = site.client('a', 'publisher')
  // The later ones are due first, and each has a file of its own.
  const texts = Array.from({ length: count }, (_, at) => String(at).padEnd(5000))
  for (let at = count - 1; at >= 0; at--) site.publish(publisher, `$delayed/${10 + 2 * at}/job`, [texts[at]!])
  // These replace them in the cache.
  site.publish(
    publisher,
    '$delayed/9999/other',
    texts.map((text) => text.repeat(4)),
  )
  const subscriber = site.client('a', 'subscriber')
  site.subscribe(subscriber, 'job', 1)

  // Each read ends in the next turn, as on a node whose turns take longer than its disk.
  const { store, delayed } = site.machine('a').broker.parts
  const fetch = store.fetch.bind(store)
  const reads: (() => void)[] = []
  const spy = vi.spyOn(store, 'fetch').mockImplementation((lsn, then) => void reads.push(() => fetch(lsn, then)))
  site.run(20_000 + 2000 * count)
  let turns = 0
  for (; delayed.size > count && turns < 2 * count; turns++) {
    for (const read of reads.splice(0)) read()
    site.run(200)
  }

  expect(subscriber.texts).toEqual(texts)
  return { turns, fetches: spy.mock.calls.length }
}

test('due messages that are far apart on the disk do not wait for one read each', () => {
  expect(release(512 * 1024).turns).toBeLessThan(count / 4)
})

test('a cache that is too small for a group of due messages does not multiply the reads', () => {
  expect(release(32 * 1024).fetches).toBeLessThanOrEqual(2 * count)
})
