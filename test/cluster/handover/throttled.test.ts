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
