import { describe, expect, test } from 'vitest'
import { TestCluster, type TestClusterOptions } from './support/test-cluster.ts'

const numbers = (count: number, from = 0) => Array.from({ length: count }, (_, i) => String(from + i))
const ways: readonly TestClusterOptions[] = [{ stores: 'disk' }, { stores: 'memory' }]

describe.each(ways)('a cluster of three, %o', (options) => {
  test('after SUBACK, a subscriber receives all messages that are published at other nodes', () => {
    const cluster = new TestCluster(['a', 'b', 'c'], options)
    const publishers = ['a', 'b', 'c'].map((node) => cluster.client(node, `p${node}`))
    const subscriber = cluster.client('c', 's')
    for (const text of numbers(30)) {
      cluster.subscribe(subscriber, `t/${text}`)
      for (const publisher of publishers) publisher.publish(`t/${text}`, text, 1)
    }
    cluster.run(500)
    expect(subscriber.texts).toEqual(numbers(30).flatMap((text) => [text, text, text]))
    cluster.audit()
  })

  test('delivers every QoS between all nodes, to shared and other subscriptions', () => {
    const cluster = new TestCluster(['a', 'b', 'c'], options)
    const plain = ['a', 'b', 'c'].map((node) => cluster.client(node, `s${node}`))
    const members = ['b', 'c'].map((node) => cluster.client(node, `m${node}`))
    for (const client of plain) cluster.subscribe(client, 't/#')
    for (const client of members) cluster.subscribe(client, '$share/g/t/#')
    cluster.run(50)
    for (const node of ['a', 'b', 'c'])
      for (const qos of [0, 1, 2] as const)
        for (const text of numbers(10)) cluster.client(node, `p${node}${qos}`).publish('t', `${node}${qos}${text}`, qos)
    cluster.run(1000)
    for (const { received } of plain) expect(received.length).toBe(90)
    expect(members.map(({ received }) => received.length).reduce((a, b) => a + b)).toBe(90)
    cluster.audit()
  })

  test('retained messages reach every node, also one that joins later', () => {
    const cluster = new TestCluster(['a', 'b'], options)
    cluster.publish(cluster.client('a', 'p'), 'unretained', ['x'])
    const publisher = cluster.client('a', 'q')
    publisher.publish('r', 'first', 1, { retain: true })
    publisher.publish('r', 'last', 1, { retain: true })
    cluster.run(100)
    cluster.add('c')
    cluster.run(6000)
    for (const node of ['a', 'b', 'c']) {
      const client = cluster.client(node, `s${node}`)
      cluster.subscribe(client, '#')
      cluster.run(10)
      expect(client.received.map(({ text, retain }) => [text, retain])).toEqual([['last', true]])
    }
  })
})

test('after a crash, a node receives the messages that waited for it once and in order', () => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  cluster.persistentSubscriber('b', 's', 't').disconnect()
  const other = cluster.persistentSubscriber('c', 'o', 't')
  const publisher = cluster.client('a', 'p')
  cluster.publish(publisher, 't', numbers(10))
  cluster.crash('b')
  // No node is stopped long enough to be considered dead.
  const startMs = cluster.time.now()
  cluster.publish(publisher, 't', ['10'])
  expect(cluster.time.now() - startMs).toBeLessThan(2500)
  cluster.publish(publisher, 't', numbers(50, 11))
  cluster.publish(publisher, 't', numbers(20, 61), 2)
  expect(
    cluster
      .node('a')
      .status()
      .find(({ node }) => node === 'b'),
  ).toMatchObject({ state: 'dead', queueMessages: 71, handoff: true })
  cluster.restart('b')
  cluster.until(
    () =>
      cluster
        .node('a')
        .status()
        .find(({ node }) => node === 'b')?.queueMessages === 0,
  )
  const persistentSubscriber = cluster.client('b', 's', { clean: false, expirySeconds: 1000 })
  cluster.publish(publisher, 't', numbers(10, 81))
  cluster.run(200)
  expect(persistentSubscriber.texts).toEqual(numbers(91))
  expect(other.texts).toEqual(numbers(91))
  cluster.audit()
})

test('a node that starts while another one is down stores messages for that one', () => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.persistentSubscriber('b', 's', 't').disconnect()
  cluster.persistentSubscriber('b', 'g', '$share/g/u').disconnect()
  cluster.persistentSubscriber('b', 'x', 'ended').disconnect()
  cluster.subscribe(cluster.client('b', 'x', { clean: true }), 'gone')
  cluster.run(500)
  cluster.crash('b')
  cluster.crash('a')
  cluster.restart('a')
  cluster.until(() => cluster.machine('a').ready)
  const publisher = cluster.client('a', 'p')
  cluster.publish(publisher, 't', numbers(5))
  cluster.publish(publisher, 'u', numbers(5))
  cluster.publish(publisher, 'ended', ['x'])
  cluster.publish(publisher, 'gone', ['x'])
  expect(publisher.acked.map(({ reason }) => reason)).toEqual([...numbers(10).map(() => 0), 0x10, 0x10])
  cluster.restart('b')
  cluster.run(3000)
  for (const id of ['s', 'g']) {
    const persistentSubscriber = cluster.client('b', id, { clean: false, expirySeconds: 1000 })
    cluster.run(100)
    expect(persistentSubscriber.texts).toEqual(numbers(5))
  }
  cluster.audit()
})

test('SUBACK waits for a stopped node, up to a configured limit', () => {
  const cluster = new TestCluster(['a', 'b', 'c'], { settings: { barrierMs: 250 } })
  const client = cluster.client('a', 's')
  cluster.run(500)
  const tookMs = (filter: string) => {
    const startMs = cluster.time.now()
    cluster.subscribe(client, filter)
    return cluster.time.now() - startMs
  }
  expect(tookMs('t')).toBeLessThan(20)
  cluster.machine('c').process.stop()
  const slow = tookMs('u')
  expect(slow).toBeGreaterThanOrEqual(250)
  expect(slow).toBeLessThan(270)
  expect(cluster.node('a').gossip.counts.missed).toBe(1)
})

test('ten nodes in two halves that declare each other dead have equal tables two seconds after healing', () => {
  const names = [...'abcdefghij']
  const cluster = new TestCluster(names, { stores: 'memory' })
  const clients = names.map((name) => cluster.client(name, `s${name}`))
  cluster.partition(names.slice(0, 5), names.slice(5))
  cluster.until(() => names.every((name) => [...cluster.node(name).reachable()].length === 4))
  for (const client of clients) for (const text of numbers(20)) client.subscribe(`${client.id}/${text}`)
  cluster.run(5000)
  const equal = (one: string, other: string) =>
    one === other || cluster.node(one).gossip.replica(other)?.hash === cluster.node(other).gossip.own.hash
  const allEqual = () => names.every((one) => names.every((other) => equal(one, other)))
  expect(allEqual()).toBe(false)
  cluster.heal()
  cluster.until(allEqual, 2000)
  cluster.until(() => names.every((name) => [...cluster.node(name).reachable()].length === 9), 2000)
})

test('in a partition both sides continue, and exchange their messages afterwards', () => {
  const cluster = new TestCluster(['a', 'b', 'c', 'd'])
  const keepers = ['a', 'b', 'c', 'd'].map((node) => cluster.persistentSubscriber(node, `s${node}`, 't'))
  cluster.partition(['a', 'b'], ['c', 'd'])
  const [left, right] = [cluster.client('a', 'l'), cluster.client('c', 'r')]
  cluster.publish(
    left,
    't',
    numbers(20).map((text) => `l${text}`),
  )
  cluster.publish(
    right,
    't',
    numbers(20).map((text) => `r${text}`),
    2,
  )
  cluster.subscribe(cluster.client('b', 'new'), 'later')
  cluster.run(10_000)
  cluster.heal()
  cluster.run(10_000)
  for (const { texts } of keepers)
    for (const side of ['l', 'r'])
      expect(texts.filter((text) => text.startsWith(side))).toEqual(numbers(20).map((text) => side + text))
  cluster.audit()
})

test('a short partition loses no messages in transit', () => {
  const cluster = new TestCluster(['a', 'b'])
  const persistentSubscriber = cluster.persistentSubscriber('b', 's', 't')
  const publisher = cluster.client('a', 'p')
  cluster.partition(['a'], ['b'])
  const waits = publisher.publish('t', 'x')
  cluster.run(1000)
  expect(publisher.hasAck(waits)).toBe(false)
  cluster.heal()
  cluster.until(() => publisher.hasAck(waits), 100)
  expect(persistentSubscriber.texts).toEqual(['x'])
  cluster.audit()
})

test.each(['kill', 'power'] as const)('a will without acknowledgements from other nodes is stored: %s', (how) => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.persistentSubscriber('b', 's', 't').disconnect()
  const client = cluster.client('a', 'w', { clean: false, expirySeconds: 1000, will: { topic: 't', payload: 'gone' } })
  cluster.partition(['a'], ['b'])
  client.drop()
  // The session without its will is on disk; the other node has been waited for a moment only.
  cluster.run(300)
  cluster.breakLinks('a', 'b')
  cluster.crash('a', how)
  cluster.heal()
  cluster.restart('a')
  cluster.run(10_000)
  const persistentSubscriber = cluster.client('b', 's', { clean: false, expirySeconds: 1000 })
  cluster.run(100)
  expect(persistentSubscriber.texts).toEqual(['gone'])
  cluster.audit()
})

describe('a will that becomes due at a start', () => {
  const will = { topic: 't', payload: 'gone' }

  test('waits until the subscriptions are known, also for clients without a persistent session', () => {
    const cluster = new TestCluster(['a', 'b'], {
      networkConditions: { latencyMs: [90, 90], syncMs: [1, 1], spikeProbability: 0 },
    })
    const watcher = cluster.client('a', 'w')
    cluster.subscribe(watcher, 't', 1)
    cluster.client('b', 'x', { clean: false, expirySeconds: 1000, will })
    cluster.run(100)
    cluster.crash('b')
    cluster.run(4000)
    cluster.restart('b')
    cluster.until(() => watcher.texts.length > 0, 2000)
    cluster.run(6000)
    expect(watcher.texts).toEqual(['gone'])
  })

  test.each([
    ['an empty session', 'fresh', false, []],
    ['a clean start', 'wait', true, []],
    ['its session', 'wait', false, ['gone']],
  ] as const)('reaches all nodes or none when its client gets %s elsewhere', (_what, absentOwner, clean, texts) => {
    // With this seed, b has its link to c before it gets c's table from a. Otherwise `QueuedWills` may discard the will as outdated.
    const cluster = new TestCluster(['a', 'b', 'c'], { settings: { absentOwner } }, 1)
    // Node b may learn the filter from node a before its link to node c is up. It then keeps only messages for persistent sessions.
    const watcher = cluster.client('c', 'w', { clean: false, expirySeconds: 1000 })
    const reconnect = () => cluster.dial('a', 'x', { clean, expirySeconds: 1000 })
    cluster.client('b', 'x', { clean: false, expirySeconds: 1000, will })
    cluster.run(100)
    cluster.crash('b')
    cluster.run(4000)
    cluster.subscribe(watcher, 't', 1)
    let client = reconnect()
    cluster.run(100)
    cluster.partition(['b'], ['c'])
    cluster.restart('b')
    cluster.until(() => [...cluster.node('a').reachable()].includes('b'))
    if (client.reason === 0x88) client = reconnect()
    cluster.run(100)
    cluster.heal()
    cluster.run(6000)
    expect([watcher.texts, client.reason, cluster.machine('b').broker.sessions.size]).toEqual([texts, 0, 0])
  })

  test('waits at most some seconds', () => {
    const cluster = new TestCluster(['a', 'b'])
    cluster.persistentSubscriber('b', 's', 't').disconnect()
    cluster.client('b', 'x', { clean: false, expirySeconds: 1000, will })
    cluster.run(100)
    cluster.crash('a')
    cluster.crash('b')
    cluster.restart('b')
    const persistentSubscriber = cluster.client('b', 's', { clean: false, expirySeconds: 1000 })
    cluster.run(4500)
    expect(persistentSubscriber.texts).toEqual([])
    cluster.until(() => persistentSubscriber.texts.length > 0, 1500)
    expect(persistentSubscriber.texts).toEqual(['gone'])
  })
})

test('an evicted node returns as a new node, and its session gets the messages that waited for it', () => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  cluster.persistentSubscriber('b', 's', 't').disconnect()
  cluster.crash('b')
  cluster.run(3000)
  const publisher = cluster.client('a', 'p')
  cluster.publish(publisher, 't', numbers(3))
  expect(cluster.node('a').evict('b').messages).toBe(0)
  cluster.run(2000)
  for (const node of ['a', 'c'])
    expect(
      cluster
        .node(node)
        .status()
        .map(({ node }) => node),
    ).toEqual([node, node === 'a' ? 'c' : 'a'])
  cluster.publish(publisher, 't', ['later'])
  expect(publisher.acked.at(-1)?.reason).toBe(0)
  cluster.restart('b')
  cluster.until(() => [...cluster.node('a').reachable()].includes('b'))
  cluster.run(3000)
  cluster.publish(publisher, 't', ['again'])
  const persistentSubscriber = cluster.client('b', 's', { clean: false, expirySeconds: 1000 })
  cluster.run(2000)
  expect(persistentSubscriber.texts).toEqual([...numbers(3), 'later', 'again'])
  cluster.audit()
})

test('a node that was already down when this one started can be evicted', () => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.persistentSubscriber('b', 's', 't').disconnect()
  cluster.run(500)
  cluster.crash('b')
  cluster.crash('a')
  cluster.restart('a')
  const b = () =>
    cluster
      .node('a')
      .status()
      .find(({ node }) => node === 'b')
  // It waits for the time that the other node may need.
  expect(b()).toMatchObject({ state: 'suspect', address: '-' })
  cluster.until(() => cluster.machine('a').ready)
  const publisher = cluster.client('a', 'p')
  cluster.publish(publisher, 't', numbers(3))
  expect(b()).toMatchObject({ state: 'dead', queueMessages: 3, handoff: true })
  expect(cluster.node('a').evict('b').messages).toBe(0)
  expect(b()).toBeUndefined()
  cluster.publish(publisher, 't', ['later'])
  expect(publisher.acked.at(-1)?.reason).toBe(0)
  const client = cluster.client('a', 's', { clean: false, expirySeconds: 1000 })
  expect(client.present).toBe(false)
})

test('messages that were settled before are not kept by an eviction', () => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.persistentSubscriber('b', 's', 't').disconnect()
  cluster.crash('b')
  cluster.run(3000)
  const publisher = cluster.client('a', 'p')
  cluster.publish(publisher, 't', ['first'])
  const shortLived = publisher.publish('t', 'short-lived', 1, { expiry: 1 })
  cluster.until(() => publisher.hasAck(shortLived))
  cluster.publish(publisher, 't', ['last'])
  cluster.run(3000)
  expect(cluster.node('a').evict('b').messages).toBe(0)
  expect(cluster.node('a').lostSubscribers.keptAtEvictions).toBe(2)
})

test('after an eviction, a node with an empty folder can take the name', () => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  cluster.persistentSubscriber('b', 's', 't').disconnect()
  cluster.crash('b')
  cluster.run(3000)
  const publisher = cluster.client('a', 'p')
  cluster.publish(publisher, 't', numbers(3))
  cluster.node('a').evict('b')
  cluster.run(2000)
  cluster.machine('b').replaceDisk()
  cluster.restart('b')
  cluster.until(() => [...cluster.node('a').reachable()].includes('b'))
  cluster.run(500)
  // The session of the old node is gone.
  const persistentSubscriber = cluster.client('b', 's', { clean: false, expirySeconds: 1000 })
  cluster.run(100)
  expect(persistentSubscriber.present).toBe(false)
  persistentSubscriber.subscribe('t')
  cluster.run(500)
  cluster.publish(publisher, 't', numbers(3))
  cluster.run(100)
  expect(persistentSubscriber.texts).toEqual(numbers(3))
})

test('accepts clients after it knows the subscriptions of the other nodes', () => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.persistentSubscriber('b', 's', 't').disconnect()
  const joins = cluster.add('c')
  expect(joins.ready).toBe(false)
  cluster.until(() => joins.ready, 1000)
  const publisher = cluster.client('c', 'p')
  cluster.publish(publisher, 't', ['x'])
  expect(publisher.acked[0]?.reason).toBe(0)
  // The other nodes are down, but the node accepts clients.
  cluster.crash('a')
  cluster.crash('b')
  cluster.crash('c')
  cluster.restart('c')
  expect(joins.ready).toBe(false)
  cluster.until(() => joins.ready, 5500)
})

test('announces sessions that become persistent, or no longer are', () => {
  const cluster = new TestCluster(['a', 'b'])
  const client = cluster.client('b', 's', { clean: true, expirySeconds: 0 })
  cluster.subscribe(client, 't')
  cluster.subscribe(client, '$share/g/t')
  cluster.run(100)
  const bits = () => ['ft', 'gg/t', 'pg/t'].map((key) => cluster.node('a').gossip.replica('b')?.get(key))
  expect(bits()).toEqual([1, 1, 0])
  client.drop()
  cluster.run(100)
  expect(bits()).toEqual([0, 0, 0])
  cluster.persistentSubscriber('b', 's', 't').disconnect()
  cluster.run(100)
  expect(bits()).toEqual([3, 0, 0])
  cluster.client('b', 's', { clean: false, expirySeconds: 0 })
  cluster.run(100)
  expect(bits()).toEqual([1, 0, 0])
})

test('two nodes that evicted each other during a partition show each other, and store no messages for the other', () => {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true })
  cluster.partition(['b'], ['a', 'c'])
  cluster.run(10_000)
  cluster.node('a').evict('b')
  cluster.node('b').evict('a')
  cluster.node('b').evict('c')
  cluster.run(1000)
  cluster.heal()
  cluster.run(10_000)
  const shown = (node: string) =>
    cluster
      .node(node)
      .status()
      .map((row) => `${row.node} ${row.state}`)
  expect([shown('a'), shown('b')]).toEqual([
    ['a self', 'b evicted', 'c alive'],
    ['b self', 'a evicted', 'c evicted'],
  ])
  const client = cluster.client('a', 's', { clean: false, expirySeconds: 1000 })
  const startMs = cluster.time.now()
  cluster.subscribe(client, 't')
  expect(cluster.time.now() - startMs).toBeLessThan(50)
  expect(cluster.client('c', 's', { clean: false, expirySeconds: 1000 }).present).toBe(true)
  // After a restart, it joins the cluster again.
  cluster.crash('b')
  cluster.restart('b')
  cluster.run(3000)
  expect(shown('a')).toEqual(['a self', 'b alive', 'c alive'])
})
