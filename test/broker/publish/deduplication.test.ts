import { describe, expect, test } from 'vitest'
import type { Limits } from '../../../src/clients/limits/limits.ts'
import { numberCodec } from '../../../src/store/tables/codecs.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'
import {
  offlineSubscriber,
  payloads,
  powerCut,
  Producer,
  rejoin,
  runEvents,
  seeds,
  send,
  smallStore,
  withId,
} from './producer.ts'

const limits = { deduplicationSeconds: 3600 }

function setUp(given: Partial<Limits> = limits) {
  const server = new InProcessBroker({ limits: given })
  return { server, subscriber: server.client('subscriber').subscribe('#'), producer: server.client('producer') }
}

describe('on one node', () => {
  const onlyId = { properties: { userProperties: { 'message-id': '1' } } }
  test.each([
    ['the same ids', withId('1'), withId('1'), 1],
    ['the same ids with QoS 2', withId('1'), { ...withId('1'), qos: 2 }, 1],
    ['another message id', withId('1'), withId('2'), 2],
    ['another producer id', withId('1'), withId('1', 'q'), 2],
    ['ids that are equal when joined', withId('bc', 'a'), withId('c', 'ab'), 2],
    ['no producer id', onlyId, onlyId, 2],
    ['empty ids', withId(''), withId(''), 2],
    ['QoS 0 first', { ...withId('1'), qos: 0 }, withId('1'), 2],
  ] as const)('two messages with %s', (_, first, second, delivered) => {
    const { subscriber, producer } = setUp()
    send(producer, 'a', 'first', first)
    expect(send(producer, 'b', 'second', second)).toBe(0)
    expect(payloads(subscriber)).toEqual(['first', 'second'].slice(0, delivered))
  })

  test('it is off by default', () => {
    const { subscriber, producer } = setUp({})
    for (const text of 'ab') send(producer, 'a', text, withId('1'))
    expect(payloads(subscriber)).toEqual(['a', 'b'])
  })

  test('ids are forgotten after their time, and their memory is freed', () => {
    const { server, subscriber, producer } = setUp({ deduplicationSeconds: 20 })
    for (const text of 'abcd') {
      send(producer, 'a', text, withId('1'))
      server.advance(19_000)
    }
    expect(payloads(subscriber)).toEqual(['a', 'c'])
    server.advance(20_000)
    expect(server.broker.parts.store.table('message-ids', numberCodec).size).toBe(0)
  })

  test('the oldest ids are forgotten when there are too many', () => {
    const { subscriber, producer } = setUp({ ...limits, deduplicationIds: 50 })
    for (let id = 0; id <= 50; id++) send(producer, 'a', '', withId(String(id)))
    subscriber.discardPackets()
    for (const id of ['50', '5', '0']) send(producer, 'a', id, withId(id))
    expect(payloads(subscriber)).toEqual(['0'])
  })

  test('a refused message does not use its id; a delayed one does', () => {
    const { server, subscriber, producer } = setUp()
    expect(send(producer, '$SYS/a', 'refused', withId('1'))).toBe(0x87)
    for (const text of 'ab') expect(send(producer, '$delayed/1/a', text, withId('1'))).toBe(0)
    server.advance(3000)
    expect(payloads(subscriber)).toEqual(['a'])
  })

  test('each user and tenant has ids of its own', () => {
    const cluster = new TestCluster(['a'], { limits, logIns: true })
    const published = ['ann', 'bob', 'ann@north', 'ann'].map((user) => {
      new Producer(cluster, 'a', user).send('t', '', withId('1'))
      return cluster.machine('a').broker.ledger.published
    })
    expect(published).toEqual([1, 2, 3, 3])
  })

  test('a duplicate is not acknowledged before the original is durable', () => {
    const cluster = new TestCluster(['a'], { limits })
    const [first, second] = [new Producer(cluster, 'a'), new Producer(cluster, 'a')]
    const { store } = cluster.machine('a')
    first.start('t', '', withId('1'))
    const end = store.next
    second.send('t', '', withId('1'))
    expect(store.durable).toBeGreaterThanOrEqual(end)
  })
})

describe('in a cluster', () => {
  test('a node that connects does not get an id whose message is not durable', () => {
    const cluster = new TestCluster(['a', 'b'], { limits })
    const received = offlineSubscriber(cluster, 'a')
    const producer = new Producer(cluster, 'a')
    const { disk } = cluster.machine('a')
    disk.capacity = 0
    producer.start('t', 'lost'.padEnd(10_000), withId('1'))
    cluster.run(100)
    expect(cluster.machine('a').store.table('message-ids', numberCodec).size).toBe(1)
    cluster.breakLinks('a', 'b')
    cluster.run(5000)
    rejoin(cluster)
    disk.capacity = Infinity
    powerCut(cluster, 'a')
    new Producer(cluster, 'b').send('t', 'second', withId('1'))
    expect(received()).toEqual(['second'])
  })

  test('an acknowledged id is known on other nodes, also when its node is down', () => {
    const cluster = new TestCluster(['a', 'b'], { limits })
    const received = offlineSubscriber(cluster, 'b')
    new Producer(cluster, 'a').send('t', 'first', withId('1'))
    cluster.crash('a', 'power')
    new Producer(cluster, 'b').send('t', 'second', withId('1'))
    expect(received()).toEqual(['first'])
  })

  test('an id is stored together with the copy for a node that has not received it yet', () => {
    const cluster = new TestCluster(['a', 'b'], { limits })
    const received = offlineSubscriber(cluster, 'b')
    const producer = new Producer(cluster, 'a')
    cluster.partition(['a'], ['b'])
    producer.start('t', 'first', withId('1'))
    cluster.run(20)
    cluster.breakLinks('a', 'b')
    cluster.heal()
    powerCut(cluster, 'a')
    new Producer(cluster, 'b').send('t', 'second', withId('1'))
    expect(received()).toEqual(['first'])
  })

  test('each side of a partition accepts an id once, and learns the others afterwards', () => {
    const cluster = new TestCluster(['a', 'b'], { limits })
    const received = offlineSubscriber(cluster, 'b')
    const [a, b] = [new Producer(cluster, 'a'), new Producer(cluster, 'b')]
    cluster.partition(['a'], ['b'])
    cluster.breakLinks('a', 'b')
    for (const producer of [a, b, a, b]) producer.send('t', 'both', withId('both'))
    for (let id = 0; id < 1100; id++) a.start('other', '', withId(String(id)))
    cluster.run(1000)
    cluster.heal()
    rejoin(cluster)
    for (const id of ['0', '1099']) b.send('t', id, withId(id))
    expect(received()).toEqual(['both', 'both'])
  })
})

test.each(seeds)('seed %i: messages that are repeated after crashes arrive once', (seed) => {
  const nodes = seed % 2 === 0 ? ['a', 'b', 'c'] : ['a']
  const cluster = new TestCluster(nodes, { limits, keeps: smallStore, joinsAll: true }, seed)
  const random = cluster.random.fork(77)
  const subscribers = nodes.map((node) => offlineSubscriber(cluster, node))
  const options = (id: string) => ({ ...withId(id), qos: seed % 4 === 2 ? (2 as const) : (1 as const) })
  const sent: string[] = []
  for (let round = 0; round < 8; round++) {
    const node = random.pick(nodes)
    const producer = new Producer(cluster, node)
    for (let count = 0; count < 4; count++) {
      const id = `${round}.${count}`
      sent.push(id)
      producer.start('t', id, options(id))
      runEvents(cluster, random.below(5))
    }
    powerCut(cluster, random.pick([node, ...nodes]), random.pick(['kill', 'power'] as const))
    if (random.chance(0.2)) cluster.run(11_000)
    const next = new Producer(cluster, random.pick(nodes))
    for (const id of sent) expect(next.send('t', id, options(id))).toBe(0)
  }
  // With QoS 1, a crash may repeat a message between two nodes.
  for (const received of subscribers)
    expect([...(seed % 4 === 0 ? new Set(received()) : received())].sort()).toEqual(sent)
  cluster.audit()
})

test.each(['a', 'b', 'c'])('a user with many ids does not displace those of another one, on node %s', (node) => {
  const cluster = new TestCluster(['a', 'b', 'c'], { limits: { ...limits, deduplicationIds: 20 }, logIns: true })
  const isNew = (at: string, user: string, id: string): boolean => {
    const { ledger } = cluster.machine(at).broker
    const before = ledger.published
    new Producer(cluster, at, user).send('t', '', withId(id))
    return ledger.published > before
  }
  // Node b gets each id at once, and c all of them when it connects.
  cluster.crash('c')
  for (const user of ['ann', 'bob']) for (const id of 'xyz') isNew('a', user, id)
  cluster.restart('c')
  rejoin(cluster)
  for (const round of [1, 2]) {
    const bob = new Producer(cluster, node, 'bob')
    for (let id = 0; id < 30; id++) bob.send('t', '', withId(`${round}/${id}`))
    powerCut(cluster, node)
  }
  expect([...'xyz'].map((id) => isNew(node, 'ann', id))).toEqual([false, false, false])
  expect(['2/29', '2/0'].map((id) => isNew(node, 'bob', id))).toEqual([false, true])
})
