import { expect, test } from 'vitest'
import { streamDefaults } from '../../src/destinations/definition.ts'
import type { DrainProgress } from '../../src/cluster/drain.ts'
import { TestCluster, type TestClusterOptions } from './support/test-cluster.ts'

// At the default speed of these links, the large message takes 40 s, which is longer than the time limits between nodes.

const large = 'x'.repeat(2_000_000)
const slow = { tags: 'slow' }
const names = ['a', 'b', 'c']

/** `deaths` has each node that another one has declared dead. */
function start(options: TestClusterOptions = {}): { cluster: TestCluster; deaths: string[] } {
  const cluster = new TestCluster(names, { bytesPerMs: 50, creditBytes: 1_000_000, ...options })
  const deaths: string[] = []
  for (const name of names) cluster.node(name).membership.on({ dead: (node) => deaths.push(`${name}: ${node}`) })
  return { cluster, deaths }
}

test.each([false, true])('a large message (retained: %s) costs no node and no other message', slow, (retain) => {
  const { cluster, deaths } = start()
  const subscribers = names.map((name) => cluster.client(name, `subscriber-${name}`))
  for (const subscriber of subscribers) cluster.subscribe(subscriber, '#', 1)
  const publishers = names.map((name) => cluster.client(name, `publisher-${name}`))
  cluster.client('a', 'firmware').publish('image', large, 1, { retain })
  for (let round = 0; round < 10; round++) {
    for (const publisher of publishers) for (const qos of [0, 1] as const) publisher.publish('small', 'x', qos)
    cluster.run(3000)
  }
  cluster.until(() => subscribers.every(({ received }) => received.length === 61), 120_000)
  expect(deaths).toEqual([])
  expect([cluster.flaps('a', 'b'), cluster.flaps('a', 'c')]).toEqual([0, 0])
})

test('the sender and the receivers of a large message keep their leases', () => {
  const { cluster } = start({ bytesPerMs: 150 })
  for (const name of ['b', 'c']) cluster.subscribe(cluster.client(name, `subscriber-${name}`), 'image', 1)
  const risks = () => names.flatMap((name) => cluster.node(name).leases.risk() ?? [])
  cluster.until(() => risks().length === 0)
  cluster.client('a', 'firmware').publish('image', large)
  for (let round = 0; round < 30; round++) {
    cluster.run(500)
    expect(risks()).toEqual([])
  }
})

test.each<[string, (cluster: TestCluster) => void]>([
  ['the sender', (cluster) => cluster.partition(['a'], ['b', 'c'])],
  ['a receiver', (cluster) => cluster.partition(['b'], ['a', 'c'])],
])('%s of a large message is dead within 6 s if it is cut off', (_, cut) => {
  const { cluster, deaths } = start({ bytesPerMs: 500 })
  for (const name of ['b', 'c']) cluster.subscribe(cluster.client(name, `subscriber-${name}`), 'image', 1)
  cluster.client('a', 'firmware').publish('image', large)
  cluster.run(2000)
  cut(cluster)
  cluster.until(() => deaths.some((death) => death.startsWith('c: ')), 6000)
})

test('a node that sends but receives nothing is dead within 6 s', () => {
  const { cluster, deaths } = start()
  for (const name of ['b', 'c']) cluster.cut(name, 'a')
  cluster.until(() => deaths.includes('b: a') && deaths.includes('c: a'), 6000)
})

test('a drain moves a session with a large message', slow, () => {
  const { cluster, deaths } = start()
  cluster.persistentSubscriber('a', 'device', 'image', 1).disconnect()
  cluster.publish(cluster.client('a', 'firmware'), 'image', [large])
  expect(drain(cluster, 'a')).toMatchObject({ done: true, moved: 1 })
  expect(cluster.machine('a').broker.sessions.get('device')).toBeUndefined()
  expect(deaths).toEqual([])
})

test('a drain moves a stream with a large message', () => {
  const { cluster } = start({ destinations: new Map([['$stream/s', { ...streamDefaults }]]) })
  cluster.run(3000)
  const host = names.find((name) => cluster.machine(name).broker.destinations.hosted.has('$stream/s'))!
  cluster.publish(cluster.client(host, 'firmware'), '$stream/s', [large])
  drain(cluster, host)
  expect(cluster.machine(host).broker.destinations.hosted.has('$stream/s')).toBe(false)
})

function drain(cluster: TestCluster, name: string): DrainProgress | undefined {
  let result: DrainProgress | undefined
  cluster.node(name).drain(1000, (progress) => (result = progress))
  cluster.until(() => result !== undefined, 60_000)
  return result
}
