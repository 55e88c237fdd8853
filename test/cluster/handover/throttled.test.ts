import { expect, test } from 'vitest'
import { parseConfig } from '../support/node.ts'
import { TestCluster } from '../support/test-cluster.ts'
import type { SessionOptions } from '../support/client.ts'

const will = { topic: 't/will', payload: 'will' }
const persistent = { clean: false, expirySeconds: 10_000 }
const texts = Array.from({ length: 50 }, (_, at) => `${at}`)

/** Client `fast` on node a has sent more than its rate allows. */
function throttled(options: SessionOptions) {
  const config = parseConfig({ rates: { client: { messagesPerSecond: 10 } } })
  const cluster = new TestCluster(['a', 'b'], { configOf: () => config })
  const reader = cluster.persistentSubscriber('b', 'reader', 't/#')
  const old = cluster.client('a', 'fast', { ...options, will })
  for (const text of texts) old.publish('t/fast', text, 0)
  cluster.run(50)
  return { cluster, reader, old }
}

test.for([
  ['clean', {}],
  ['persistent', persistent],
] as const)('a throttled client with a %s session that reconnects to another node loses nothing', ([, options]) => {
  const { cluster, reader, old } = throttled(options)
  const again = cluster.dial('b', 'fast', options)
  // The end of a paused socket is read only after the next CONNECT.
  cluster.run(50)
  old.disconnect()
  cluster.run(1000)
  expect([reader.texts, again.state]).toEqual([texts, 'connected'])
})

test('a throttled client that stays connected is taken over from another node', () => {
  const { cluster, old } = throttled(persistent)
  const again = cluster.dial('b', 'fast', persistent)
  for (let count = 0; count < 100; count++) old.publish('t/fast', 'x'.repeat(16_384), 0)
  cluster.run(1500)
  expect([old.state, again.state, again.present]).toEqual(['closed', 'connected', true])
})

test.for([1, 2, 3, 4, 5, 6])(
  'a throttled client that is faster than the claim of its first node loses nothing: seed %i',
  (seed) => {
    const config = parseConfig({ rates: { client: { messagesPerSecond: 10 } } })
    const networkConditions = { latencyMs: [40, 40], syncMs: [1, 1], spikeProbability: 0 } as const
    const cluster = new TestCluster(['a', 'b'], { configOf: () => config, networkConditions }, seed)
    const reader = cluster.persistentSubscriber('b', 'reader', 't/#')
    const old = cluster.client('a', 'fast', { will })
    for (const text of texts) old.publish('t/fast', text, 0)
    cluster.client('b', 'fast', { will })
    cluster.run(200)
    old.disconnect()
    cluster.run(6000)
    expect(reader.texts).toEqual(texts)
  },
)
