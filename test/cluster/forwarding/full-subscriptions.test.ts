import { describe, expect, test } from 'vitest'
import type { TestClient } from '../support/client.ts'
import { TestCluster, type TestClusterOptions } from '../support/test-cluster.ts'

const limit = 3
const persistent = { clean: false, expirySeconds: 10_000 }
const numbers = (count: number, from = 0): string[] => Array.from({ length: count }, (_, at) => String(from + at))

function setUp(nodes = ['a', 'b'], options: TestClusterOptions = {}) {
  const keeping = { durability: 'fsync', overflow: 'reject' } as const
  const cluster = new TestCluster(nodes, { keeping, limits: { queueMessages: limit }, ...options })
  return {
    cluster,
    offline: (node: string, id: string, filter: string, qos: 0 | 1 | 2 = 2, username?: string): void => {
      const client = cluster.client(node, id, { ...persistent, ...(username && { username }) })
      cluster.subscribe(client, filter, qos)
      client.disconnect()
      cluster.run(50)
    },
    /** Publishes one by one. @returns the texts that were accepted */
    send: (publisher: TestClient, texts: readonly string[], qos: 1 | 2 = 1, topic = 't/1'): string[] => {
      return texts.filter((text) => {
        if (publisher.state === 'closed') return false
        const sent = publisher.publish(topic, text, qos)
        cluster.until(() => publisher.hasAck(sent) || publisher.state === 'closed')
        return publisher.acked.some(({ id, reason }) => id === sent && reason < 0x80)
      })
    },
    receive: (node: string, id: string): string[] => {
      const client = cluster.client(node, id, persistent)
      cluster.run(500)
      return client.received.map(({ text }) => text)
    },
  }
}

describe('a full queue on another node refuses the publisher until it has room', () => {
  for (const [filter, version, qos, stores] of [
    ['t/+', 5, 1, 'disk'],
    ['t/+', 5, 2, 'disk'],
    ['t/+', 4, 1, 'disk'],
    ['t/+', 4, 2, 'memory'],
    ['$share/g/t/#', 5, 1, 'disk'],
    ['$share/g/t/#', 4, 2, 'disk'],
  ] as const)
    test(`${filter}, version ${version}, QoS ${qos}, ${stores}`, () => {
      const { cluster, offline, send, receive } = setUp(undefined, { stores })
      offline('b', 'backend', filter)
      expect(send(cluster.client('a', 'first', { version }), numbers(10), qos)).toEqual(numbers(limit))
      const second = cluster.client('a', 'second', { version })
      expect(send(second, ['other'], qos, 'other')).toEqual(['other'])
      expect(receive('b', 'backend')).toEqual(numbers(limit))
      expect(send(second, ['later'], qos)).toEqual(['later'])
    })
})

test('a subscription with QoS 0 of a full session refuses nothing', () => {
  const { cluster, offline, send } = setUp()
  offline('b', 'backend', 'live', 0)
  offline('b', 'backend', 't/+')
  const publisher = cluster.client('a', 'publisher')
  send(publisher, numbers(limit))
  expect([send(publisher, ['x']), send(publisher, ['x'], 1, 'live')]).toEqual([[], ['x']])
})

test('a full queue refuses only the publishers of its tenant', () => {
  const { cluster, offline, send } = setUp(undefined, { logIns: true })
  offline('b', 'backend', '#', 1, 'ann@north')
  const accepted = ['north', 'south'].map((tenant) =>
    send(cluster.client('a', 'publisher', { username: `bob@${tenant}` }), numbers(5)),
  )
  expect(accepted).toEqual([numbers(limit), numbers(5)])
})

test('messages that were in transit are queued above the limit', () => {
  const { cluster, offline, receive } = setUp()
  offline('b', 'backend', 't/+')
  const publisher = cluster.client('a', 'publisher')
  for (const text of numbers(20)) publisher.publish('t/1', text, 1)
  cluster.run(100)
  expect(publisher.acked.map(({ reason }) => reason)).toEqual(numbers(20).map(() => 0))
  expect(receive('b', 'backend')).toEqual(numbers(20))
})

for (const qos of [1, 2] as const)
  test(
    `what is accepted while the node is down arrives, and the queue refuses after restarts: QoS ${qos}`,
    { tags: qos === 1 ? [] : ['slow'] },
    () => {
      const { cluster, offline, send, receive } = setUp()
      offline('b', 'backend', 't/+')
      cluster.crash('b')
      expect(send(cluster.client('a', 'publisher'), numbers(10), qos)).toEqual(numbers(10))
      for (const node of ['b', 'a', 'b']) {
        if (cluster.machine(node).isUp) cluster.crash(node)
        cluster.restart(node)
        cluster.run(5000)
        expect(send(cluster.client('a', 'publisher'), ['x'], qos)).toEqual([])
      }
      cluster.crash('b')
      cluster.run(5000)
      expect(send(cluster.client('a', 'publisher'), ['x'], qos)).toEqual([])
      cluster.restart('b')
      cluster.run(5000)
      expect(receive('a', 'backend')).toEqual(numbers(10))
      expect(send(cluster.client('b', 'publisher'), ['y'], qos)).toEqual(['y'])
      cluster.audit()
    },
  )

test('an evicted node refuses nothing', () => {
  const { cluster, offline, send } = setUp(['a', 'b', 'c'])
  offline('b', 'backend', 't/+')
  offline('c', 'other', 't/+', 0)
  const publisher = cluster.client('a', 'publisher')
  send(publisher, numbers(limit))
  cluster.crash('b')
  cluster.node('a').evict('b')
  expect(send(publisher, ['x'])).toEqual(['x'])
})

test.each([
  ['keeps up gets everything', true, {}, 0],
  ['is behind shares equally with those of other nodes', false, {}, 10],
  ['is full leaves the rest to them', false, { queueMessages: 3, inflightMessages: 20 }, 15],
])('a member on the node of the publisher that %s', (_, acks, limits, tens) => {
  const cluster = new TestCluster(['a', 'b', 'c'], { limits })
  const members = ['a', 'b', 'c'].map((node) => cluster.client(node, node, { acks: acks || node !== 'a' }))
  for (const member of members) cluster.subscribe(member, '$share/g/t', 1)
  const publisher = cluster.client('a', 'publisher')
  for (const text of numbers(320)) cluster.publish(publisher, 't', [text])
  cluster.run(100)
  expect(members.slice(1).map(({ received }) => Math.round(received.length / 10))).toEqual([tens, tens])
})

test('a shared subscription is refused only when its members on all nodes are full', () => {
  const { cluster, offline, send, receive } = setUp(['a', 'b', 'c'])
  const members = [
    ['b', 'one'],
    ['b', 'two'],
    ['b', 'three'],
    ['c', 'four'],
  ] as const
  for (const [node, id] of members) offline(node, id, '$share/g/t/+')
  expect(send(cluster.client('a', 'publisher'), numbers(20))).toEqual(numbers(4 * limit))
  expect(members.flatMap(([node, id]) => receive(node, id)).sort()).toEqual(numbers(4 * limit).sort())
})

test.each([1, 2] as const)('a full member on the node of the publisher is passed over: QoS %i', (qos) => {
  const { cluster, offline, send, receive } = setUp()
  offline('a', 'near', '$share/g/t/+')
  offline('b', 'far', '$share/g/t/+')
  expect(send(cluster.client('a', 'publisher'), numbers(10), qos)).toEqual(numbers(2 * limit))
  expect(['a', 'b'].map((node) => cluster.machine(node).broker.pending)).toEqual([limit, limit])
  expect(receive('a', 'near')).toEqual(numbers(2 * limit))
  cluster.audit()
})

test.each(['reject', 'drop-oldest', 'drop-newest'] as const)(
  'a connected member on another node gets what a full one cannot take, and other groups are not affected: %s',
  (overflow) => {
    const keeping = { durability: 'fsync', overflow } as const
    const { cluster, offline, send, receive } = setUp(undefined, { keeping })
    // So the full queue stays full.
    cluster.machine('a').broker.publishing.sharedBacklogs.stop()
    offline('a', 'near', '$share/g/t/+')
    send(cluster.client('a', 'earlier'), numbers(limit))
    const online = [
      ['b', 'g'],
      ['a', 'h'],
      ['b', 'h'],
    ].map(([node, group]) => {
      const client = cluster.client(node!, `${node}-${group}`)
      cluster.subscribe(client, `$share/${group}/t/+`, 1)
      return client
    })
    cluster.run(50)
    expect(send(cluster.client('a', 'publisher'), numbers(10))).toEqual(numbers(10))
    expect(receive('a', 'near')).toEqual(numbers(limit))
    const texts = online.map(({ received }) => received.map(({ text }) => text))
    expect(texts).toEqual([numbers(10), numbers(10), []])
  },
)

test.each([
  ['a', 0],
  ['a', 2],
  ['b', 1],
  ['c', 0],
  ['c', 1],
] as const)('a connected member gets the messages before an offline one: from node %s with QoS %i', (node, qos) => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const [away, worker] = [cluster.client('a', 'away', persistent), cluster.client('b', 'worker', persistent)]
  for (const member of [away, worker]) cluster.subscribe(member, '$share/g/t', 2)
  away.disconnect()
  const publisher = cluster.client(node, 'publisher')
  const send = (): void => {
    cluster.run(50)
    for (const text of numbers(10)) publisher.publish('t', text, qos)
    cluster.run(500)
  }
  send()
  expect(worker.received).toHaveLength(10)
  worker.disconnect()
  const returned = cluster.client('a', 'away', persistent)
  send()
  expect(returned.received).toHaveLength(10)
  cluster.audit()
})

test.each(['drop-oldest', 'drop-newest'] as const)(
  'a node whose offline members would drop messages is selected last, and refuses nothing: %s',
  (overflow) => {
    const keeping = { durability: 'fsync', overflow } as const
    const { cluster, offline, send, receive } = setUp(['a', 'b', 'c'], { keeping })
    // So the full queue stays full.
    cluster.machine('b').broker.publishing.sharedBacklogs.stop()
    offline('b', 'full', '$share/g/t/+')
    const publisher = cluster.client('a', 'publisher')
    expect(send(publisher, numbers(2 * limit))).toEqual(numbers(2 * limit))
    const idle = cluster.client('c', 'idle')
    cluster.subscribe(idle, '$share/g/t/+', 1)
    cluster.run(50)
    send(publisher, numbers(10))
    cluster.run(50)
    expect(idle.received.map(({ text }) => text)).toEqual(numbers(10))
    expect(receive('b', 'full')).toHaveLength(limit)
    send(publisher, numbers(10))
    cluster.run(50)
    expect(idle.received).toHaveLength(15)
  },
)

test('the messages of a member whose session ends are queued for a full member', () => {
  const { cluster, offline, send, receive } = setUp(['a'])
  for (const id of ['one', 'two']) offline('a', id, '$share/g/t/+')
  send(cluster.client('a', 'publisher'), numbers(2 * limit))
  cluster.client('a', 'one')
  expect(receive('a', 'two').sort()).toEqual(numbers(2 * limit))
})
