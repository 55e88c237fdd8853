import { expect, test } from 'vitest'
import { AuthFiles } from '../../support/auth.ts'

const listenerOf = (listener: object) =>
  new AuthFiles().config(JSON.stringify({ allowPublic: true, permissions: 'allow-all', listeners: [listener] }))
    .listeners[0]

test('a Kafka listener has a default port and an advertised address', () => {
  expect(listenerOf({ url: 'kafka://0.0.0.0', advertise: 'a.example:19092' })).toMatchObject({
    url: 'kafka://0.0.0.0:9092',
    protocol: 'kafka',
    advertise: { host: 'a.example', port: 19_092 },
  })
})

test('in a cluster, a Kafka listener on all addresses announces the host of its node', () => {
  const cluster = { node: 'a', listen: '0.0.0.0:7001', advertise: 'pod-0.nodes:7001', directory: 'cluster' }
  const listeners = ['kafka://0.0.0.0', 'kafka://127.0.0.1:9093', 'tcp://0.0.0.0'].map((url) => ({ url }))
  const config = new AuthFiles().config(
    JSON.stringify({ allowPublic: true, permissions: 'allow-all', cluster, listeners }),
  )
  expect(config.listeners.map(({ advertise }) => advertise)).toEqual([
    { host: 'pod-0.nodes', port: 9092 },
    undefined,
    undefined,
  ])
})

test.each([
  [{ url: 'kafka://0.0.0.0' }, 'set advertise'],
  [{ url: 'kafka://[::]' }, 'set advertise'],
  [{ url: 'kafka://localhost/a' }, 'has no path'],
  [{ url: 'kafkas://localhost' }, 'needs a certificate'],
  [{ url: 'kafka://localhost', tls: { cert: 'a', key: 'b' } }, 'change its url to kafkas://'],
  [{ url: 'tcp://localhost', advertise: 'a:1' }, 'not a Kafka listener'],
  [{ url: 'tcp://localhost', autoCreateTopics: true }, 'not a Kafka listener'],
  [{ url: 'kafka://localhost', autoCreateTopics: 0 }, /autoCreateTopics.*256/],
  [{ url: 'kafka://localhost', autoCreateTopics: 257 }, /autoCreateTopics.*256/],
  [{ url: 'kafka://localhost', autoCreateTopics: 'many' }, /autoCreateTopics.*number of partitions/],
])('%j is refused', (listener, why) => {
  expect(() => listenerOf(listener)).toThrow(why)
})
