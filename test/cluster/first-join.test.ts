import { describe, expect, test } from 'vitest'
import type { Machine } from './support/machine.ts'
import { TestCluster } from './support/test-cluster.ts'

function waitsOf({ log }: Machine): object[] {
  return log.filter(({ message }) => message.startsWith('this new node accepts no clients')).map(({ fields }) => fields)
}

function restart(cluster: TestCluster, node: string): void {
  cluster.crash(node)
  cluster.restart(node)
}

/** Publishes at the moment when the node becomes ready, and returns the reason code. */
function firstAck(cluster: TestCluster, node: string, topic: string): number | undefined {
  cluster.until(() => cluster.machine(node).cluster.ready, 60_000)
  const publisher = cluster.client(node, `publisher-${node}`)
  cluster.publish(publisher, topic, [node])
  return publisher.acked[0]?.reason
}

test.each([
  ['drops', ['a'], []],
  ['drops', ['c', 'a'], []],
  ['rejects', ['a'], []],
  ['rejects', ['a', 'c'], []],
  ['rejects', ['c', 'a'], ['a']],
  ['rejects', ['c', 'a'], undefined],
])('a new node waits while a firewall %s its links; join: %j, certified: %j', (how, join, certifiedNodes) => {
  const cluster = new TestCluster(['a', 'b'], { certifiedNodes })
  const subscriber = cluster.persistentSubscriber('b', 's', 't')
  if (how === 'drops') cluster.partition(['a', 'b'], ['c'])
  else cluster.reject('c')
  const added = cluster.add('c', join)
  cluster.run(8000)
  expect(added.ready).toBe(false)
  expect(waitsOf(added)).toMatchObject([{ unanswered: ['a:7001'] }])
  restart(cluster, 'c')
  cluster.run(8000)
  expect(added.ready).toBe(false)
  cluster.heal()
  expect(firstAck(cluster, 'c', 't')).toBe(0)
  expect(subscriber.texts).toEqual(['c'])
})

test.each([[['b']], [['a', 'b', 'c']]])('new nodes that reach only each other wait; join: %j', (join) => {
  const cluster = new TestCluster(['a'], { certifiedNodes: [] })
  cluster.persistentSubscriber('a', 's', 't')
  cluster.reject('a')
  const added = [cluster.add('b', ['a']), cluster.add('c', join)]
  cluster.run(8000)
  restart(cluster, 'c')
  cluster.run(8000)
  expect(added.map(({ ready }) => ready)).toEqual([false, false])
  cluster.heal()
  expect([firstAck(cluster, 'c', 't'), firstAck(cluster, 'b', 't')]).toEqual([0, 0])
})

describe('a slow join', () => {
  const topics = Array.from({ length: 400 }, (_, at) => `${at}/${'x'.repeat(500)}`)
  test.each<[string, (cluster: TestCluster) => void]>([
    ['nothing fails', () => {}],
    ['the new node restarts', (cluster) => restart(cluster, 'c')],
    ["the subscriber's node fails", (cluster) => cluster.crash('b')],
  ])('ends with all subscriptions if %s', (_, interrupt) => {
    const cluster = new TestCluster(['a', 'b'], { bytesPerMs: 20, socketBytes: 8192 })
    const subscriber = cluster.persistentSubscriber('b', 's', 't')
    for (const topic of topics) cluster.subscribe(subscriber, topic)
    const added = cluster.add('c')
    cluster.run(6000)
    expect(waitsOf(added)).toEqual([{ nodes: ['b'] }])
    interrupt(cluster)
    cluster.until(() => added.cluster.ready, 60_000)
    expect(topics.filter((topic) => added.cluster.persistedTables.get('b', `f${topic}`) === 0)).toHaveLength(0)
  })
})

test('the node at the first address begins a new cluster, also after a restart', () => {
  const cluster = new TestCluster([], { certifiedNodes: ['a'] })
  const second = cluster.add('b', ['a', 'b'])
  cluster.crash('b')
  const first = cluster.add('a', ['a', 'b'])
  cluster.until(() => first.ready, 5500)
  restart(cluster, 'a')
  cluster.until(() => first.ready, 5500)
  cluster.persistentSubscriber('a', 's', 't')
  cluster.restart('b')
  expect(firstAck(cluster, 'b', 't')).toBe(0)
  expect([...waitsOf(first), ...waitsOf(second)]).toEqual([])
})

describe('a new node whose cluster directory lists other nodes', () => {
  const certifiedNodes = ['a', 'b', 'c']

  test('waits without cluster.join, because it may replace an evicted node', () => {
    const cluster = new TestCluster(['b', 'c'], { certifiedNodes })
    const subscriber = cluster.persistentSubscriber('b', 's', 't')
    const added = cluster.add('a', [])
    cluster.run(8000)
    restart(cluster, 'a')
    cluster.run(8000)
    expect([added.ready, waitsOf(added).at(-1)]).toEqual([false, { nodes: ['b', 'c'] }])
    cluster.node('b').links.join('a:7001')
    expect([firstAck(cluster, 'a', 't'), subscriber.texts]).toEqual([0, ['a']])
  })

  test.each([
    { why: 'cluster.join has only its own address', join: ['a'], stores: 'disk' },
    { why: 'it stores nothing, and so is new at each start', join: [], stores: 'memory' },
  ] as const)('begins a cluster if $why', ({ join, stores }) => {
    const cluster = new TestCluster([], { certifiedNodes, stores })
    const first = cluster.add('a', join)
    cluster.until(() => first.ready, 5500)
  })
})

test.each(['down', 'evicted'])('a node that has joined starts although the others are %s', (state) => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.crash('a')
  if (state === 'evicted') cluster.node('b').evict('a')
  cluster.run(1000)
  restart(cluster, 'b')
  cluster.run(5500)
  expect(cluster.machine('b').ready).toBe(true)
})
