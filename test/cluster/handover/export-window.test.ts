import { expect, test } from 'vitest'
import { TestCluster } from '../support/test-cluster.ts'

const mebibyte = 1024 * 1024

test('exports together have at most 64 MiB in transit, and all of them end', { tags: 'slow' }, () => {
  let sentBytes = 0
  const cluster = new TestCluster(['a', 'b'], {
    stores: 'memory',
    // Otherwise the frames would wait in the link, where `crosses` does not see them.
    socketBytes: Infinity,
    limits: { queueBytesTotal: 1024 * mebibyte },
    networkConditions: { latencyMs: [50, 50], syncMs: [1, 1], spikeProbability: 0 },
    crosses: (from, _to, bytes) => void (from === 'a' && (sentBytes += bytes.length)),
  })
  const ids = Array.from({ length: 50 }, (_, at) => String(at))
  for (const id of ids) cluster.persistentSubscriber('a', id, 'firmware').disconnect()
  cluster.publish(cluster.client('a', 'p'), 'firmware', ['1'.repeat(mebibyte), '2'.repeat(mebibyte)])
  const clients = ids.map((id) => cluster.dial('b', id, { clean: false, expirySeconds: 10_000 }))
  // The first report of the receiver arrives after 150 ms.
  cluster.run(140)
  expect(sentBytes / mebibyte).toBeGreaterThan(60)
  expect(sentBytes / mebibyte).toBeLessThan(66)
  cluster.until(() => clients.every(({ received }) => received.length === 2), 2000)
  cluster.audit()
})
