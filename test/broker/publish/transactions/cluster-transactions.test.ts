import { describe, expect, test } from 'vitest'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { offlineSubscriber, powerCut, Producer, rejoin, runEvents, seeds, smallStore } from '../producer.ts'

function setUp() {
  const cluster = new TestCluster(['a', 'b'], { limits: { transactionSeconds: 600 } })
  const received = offlineSubscriber(cluster, 'b')
  return { cluster, received, a: new Producer(cluster, 'a'), b: new Producer(cluster, 'b') }
}

test('a transaction belongs to its user, and publishes in its tenant', () => {
  const cluster = new TestCluster(['a', 'b'], { logIns: true })
  cluster.until(() => cluster.machine('a').ready)
  const subscriber = cluster.client('b', 'subscriber', { username: 'bob@north' })
  cluster.subscribe(subscriber, '#')
  const first = cluster.client('a', 'first', { username: 'ann@north' })
  first.publish('$tx/1/t', 'x', 1, { retain: true })
  cluster.run(100)
  first.disconnect()
  const users = ['ann', 'bob@north', 'ann@south', 'ann@north']
  expect(users.map((user) => new Producer(cluster, 'b', user).send('$tx/1/$commit'))).toEqual([0x83, 0x83, 0x83, 0])
  cluster.until(() => subscriber.received.length > 0)
  expect(subscriber.received).toMatchObject([{ topic: 't', text: 'x', retain: true }])
})

test('a transaction with parts on both sides of a partition is not committed', () => {
  const { cluster, received, a, b } = setUp()
  a.send('$tx/1/t', 'first')
  cluster.partition(['a'], ['b'])
  b.send('$tx/1/t', 'second')
  expect([b.send('$tx/1/$commit'), a.send('$tx/1/$commit')]).toEqual([0x80, 0x80])
  cluster.heal()
  rejoin(cluster)
  expect([b.send('$tx/1/$commit'), a.send('$tx/1/$commit')]).toEqual([0x83, 0x83])
  expect(received()).toEqual([])
})

test('while a node is down, a commit needs the number of messages, also after a restart', () => {
  const { cluster, received, a, b } = setUp()
  a.send('$tx/other/t', 'y')
  b.send('$tx/1/t', 'x')
  cluster.crash('a')
  cluster.crash('b')
  cluster.restart('b')
  cluster.until(() => cluster.machine('b').ready)
  const next = new Producer(cluster, 'b')
  expect([next.send('$tx/other/$commit', '1'), next.send('$tx/1/$commit'), next.send('$tx/1/$commit', '1')]).toEqual([
    0x80, 0x80, 0,
  ])
  expect(received()).toEqual(['x'])
})

test('equal QoS 2 messages through another node need the number of messages', () => {
  const { received, a, b } = setUp()
  for (const producer of [a, b, b]) producer.send('$tx/1/t', 'x', { qos: 2, properties: { messageExpiryInterval: 60 } })
  expect([b.send('$tx/1/$commit'), b.send('$tx/1/$commit', '3')]).toEqual([0x99, 0])
  expect(received()).toEqual(['x', 'x', 'x'])
})

test('a commit that a power cut interrupts continues behind the last stored message', () => {
  const cluster = new TestCluster(['a'], { keeps: smallStore })
  const received = offlineSubscriber(cluster, 'a')
  const sent: string[] = []
  let wasPartial = false
  for (let id = 0; id < 40 && !wasPartial; id++) {
    const producer = new Producer(cluster, 'a')
    for (const part of 'abcd') {
      sent.push(`${id}${part}`)
      // Each record fills a segment of the log, and segments are written one by one.
      producer.send(`$tx/${id}/t`, `${id}${part}`.padEnd(smallStore.segmentBytes))
    }
    const { ledger } = cluster.machine('a').broker
    const before = ledger.published
    producer.start(`$tx/${id}/$commit`)
    cluster.until(() => ledger.published > before)
    runEvents(cluster, 1 + id)
    powerCut(cluster, 'a')
    wasPartial = cluster.machine('a').broker.ledger.published % 4 !== 0
  }
  expect(wasPartial).toBe(true)
  expect(received().map((text) => text.trim())).toEqual(sent)
})

test.each(seeds)(
  'seed %i: over crashes and changes of the node, all messages arrive once or none',
  { tags: ['slow'] },
  (seed) => {
    const nodes = seed % 2 === 0 ? ['a', 'b', 'c'] : ['a']
    const cluster = new TestCluster(
      nodes,
      { limits: { transactionSeconds: 600 }, keeps: smallStore, joinsAll: true },
      seed,
    )
    const random = cluster.random.fork(77)
    const subscribers = nodes.map((node) => offlineSubscriber(cluster, node))
    const connect = () => new Producer(cluster, random.pick(nodes))
    const crash = () => powerCut(cluster, random.pick(nodes), random.pick(['kill', 'power'] as const))
    const expected: string[] = []
    const outcomes: number[] = []
    for (let id = 0; id < 8; id++) {
      const texts = Array.from({ length: 1 + random.below(4) }, (_, at) => `${id}.${at}`.padEnd(random.below(3000)))
      for (const text of texts) {
        expect(connect().send(`$tx/${id}/t`, text, { qos: nodes.length === 1 ? 1 : 2 })).toBe(0)
        if (random.chance(0.15)) crash()
      }
      const end = random.pick(['$commit', '$commit', '$abort', '$SYS/refused'])
      const producer = connect()
      const packetId = producer.start(`$tx/${id}/${end}`)
      runEvents(cluster, random.below(8 * nodes.length))
      crash()
      // The opposite decision may win only if the first one was not confirmed.
      const isCommitted =
        end === '$commit' ? connect().send(`$tx/${id}/$abort`) === 0x83 : connect().send(`$tx/${id}/$commit`) === 0
      if ((producer.reasons.get(packetId) ?? 0x80) !== 0x80) expect(isCommitted).toBe(end === '$commit')
      if (isCommitted) expected.push(...texts)
      outcomes.push(isCommitted ? 0 : 0x83)
      cluster.run(random.chance(0.2) ? 11_000 : 100)
    }
    expect(outcomes.map((_, id) => connect().send(`$tx/${id}/$commit`))).toEqual(outcomes)
    for (const received of subscribers) expect(received()).toEqual(expected)
    cluster.audit()
  },
)

test('a user at its limit of open transactions does not affect others, also after a restart', () => {
  const cluster = new TestCluster(['a'], { limits: { transactions: 4, transactionsPerUser: 2 }, logIns: true })
  const send = (user: string, topics: string) =>
    topics.split(' ').map((topic) => new Producer(cluster, 'a', user).send(`$tx/${topic}`))
  expect(send('ann', '1/t 2/t 3/t 4/t 2/t')).toEqual([0, 0, 0x97, 0x97, 0])
  powerCut(cluster, 'a')
  expect(send('ann', '5/t 1/$commit 6/t 2/$abort 7/t')).toEqual([0x97, 0, 0, 0, 0])
  expect(send('bob', '1/t 2/t')).toEqual([0, 0])
})

test('an abort is not confirmed while a node that may have committed is unreachable', () => {
  const { cluster, a, b } = setUp()
  for (const text of ['w', 'x']) a.send('$tx/1/t', text)
  cluster.partition(['a'], ['b'])
  expect(a.send('$tx/1/$commit', '2')).toBe(0)
  for (const id of [1, 2]) b.send(`$tx/${id}/t`, 'x')
  expect([b.send('$tx/1/$commit', '2'), b.send('$tx/1/$abort'), b.send('$tx/2/$abort')]).toEqual([0x80, 0x80, 0])
  cluster.heal()
  rejoin(cluster)
  expect([b.send('$tx/1/$commit'), b.send('$tx/2/$commit')]).toEqual([0, 0x83])
})

test.each(['b', 'c'])('after an eviction, node %s tells a committed transaction from an open one', (node) => {
  const { cluster, received, a } = setUp()
  for (const id of ['done', 'open']) a.send(`$tx/${id}/t`, id)
  expect(a.send('$tx/done/$commit')).toBe(0)
  cluster.run(500)
  cluster.crash('a')
  cluster.run(20_000)
  cluster.node('b').evict('a')
  cluster.add('c', ['b'])
  cluster.run(10_000)
  const producer = new Producer(cluster, node)
  const codes = ['done/$commit', 'done/$abort', 'open/$commit'].map((end) => producer.send(`$tx/${end}`))
  expect([codes, received()]).toEqual([[0, 0x83, 0x83], ['done']])
})

const losses = {
  'is evicted': (cluster: TestCluster): void => {
    cluster.until(() => cluster.node('b').membership.state('a') === 'dead', 60_000)
    cluster.node('b').evict('a')
  },
  'returns without its data': (cluster: TestCluster): void => void cluster.add('a', ['b']),
}

describe.each(Object.entries(losses))('when the node of a commit %s', (_what, replace) => {
  /** @returns the answers to the repeated commit, and to the whole transaction after it */
  function loseAndRepeat(cluster: TestCluster): number[] {
    cluster.partition(['a'], ['b'])
    cluster.crash('a')
    cluster.machines.delete('a')
    cluster.run(100)
    cluster.crash('b', 'power')
    cluster.heal()
    cluster.restart('b')
    replace(cluster)
    rejoin(cluster)
    const producer = new Producer(cluster, cluster.machines.has('a') ? 'a' : 'b')
    return [producer.send('$tx/1/$commit', '1'), producer.send('$tx/1/t', 'x'), producer.send('$tx/1/$commit', '1')]
  }

  test.each([false, true])('it stays committed (during a partition: %s)', (isCut) => {
    const { cluster, received, a } = setUp()
    a.send('$tx/1/t', 'x')
    if (isCut) cluster.partition(['a'], ['b'])
    cluster.run(20_000)
    expect(a.send('$tx/1/$commit', '1')).toBe(0)
    cluster.heal()
    rejoin(cluster)
    expect([loseAndRepeat(cluster), received()]).toEqual([[0, 0x83, 0], ['x']])
  })

  test('at the moment of publishing, it is in doubt and cannot begin again', () => {
    const { cluster, received, a } = setUp()
    a.send('$tx/1/t', 'x')
    const { ledger } = cluster.machine('a').broker
    const before = ledger.published
    a.start('$tx/1/$commit')
    cluster.until(() => ledger.published > before)
    expect([loseAndRepeat(cluster), received()]).toEqual([[0x80, 0x80, 0x80], []])
  })
})
