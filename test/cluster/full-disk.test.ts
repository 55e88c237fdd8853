import { describe, expect, test } from 'vitest'
import { variants } from '../outputs/bridges/reconnects.ts'
import { both, SimulatedPair } from '../outputs/bridges/simulated-pair.ts'
import { TestCluster } from './support/test-cluster.ts'
import { coveringPairs } from '../support/selection.ts'

const persistent = { clean: false, expirySeconds: 10_000 }
const texts = ['0', '1', '2', '3', '4', '5']

/** Another program takes the last byte, and a write fails. */
function fill(cluster: TestCluster, node: string): void {
  const { disk, broker, process } = cluster.machine(node)
  cluster.run(500)
  disk.capacity = 0
  process.enter(() => broker.parts.store.sync())
  cluster.until(() => broker.parts.store.stalled)
}

function restartWithSpace(cluster: TestCluster, node: string): void {
  cluster.crash(node, 'power')
  cluster.machine(node).disk.capacity = Infinity
  cluster.restart(node)
  cluster.run(5000)
}

/** What the client gets in one connection. */
function visit(cluster: TestCluster, node: string, id: string): string[] {
  const client = cluster.dial(node, id, persistent)
  cluster.run(15_000)
  client.disconnect()
  return client.texts
}

/** The retained messages that a new subscriber gets, in the order of their topics. */
function retainedOn(cluster: TestCluster, node: string): string[] {
  const client = cluster.client(node, 'reader')
  cluster.subscribe(client, 't/#', 1)
  cluster.run(100)
  client.disconnect()
  return client.texts
}

function fillToReserve(cluster: TestCluster, node: string): void {
  const { disk, store } = cluster.machine(node)
  cluster.run(500)
  disk.capacity = 0
  disk.capacity = 100_000 - disk.freeBytes()
  cluster.until(() => store.full)
}

function freeThenRestart(cluster: TestCluster, node: string): void {
  cluster.machine(node).disk.capacity = Infinity
  cluster.run(5000)
  restartWithSpace(cluster, node)
}

describe.each([
  ['no space', fill],
  ['only the reserve', fillToReserve],
])('live traffic with %s', (_, fillDisk) => {
  const options = { keeps: { reserveBytes: 400_000, segmentBytes: 100_000, checkpointBytes: 1e6, cacheBytes: 65_536 } }
  const will = { topic: 't/will', payload: 'offline', retain: true }

  test.each([{ clean: true }, persistent])('a device with a will reconnects: %j', (session) => {
    const cluster = new TestCluster(['a'], options)
    const watcher = cluster.client('a', 'watcher')
    cluster.subscribe(watcher, 't/#', 1)
    cluster.client('a', 'device', { ...session, will })
    fillDisk(cluster, 'a')
    cluster.client('a', 'device', { ...session, will }).drop()
    const last = cluster.client('a', 'device', { ...session, will: { ...will, payload: 'last' } })
    cluster.run(100)
    expect([last.state, watcher.texts]).toEqual(['connected', ['offline', 'offline']])
    freeThenRestart(cluster, 'a')
    expect(retainedOn(cluster, 'a')).toEqual(['last'])
  })

  test('a persistent session can repeat a subscription, but cannot add or change one', () => {
    const cluster = new TestCluster(['a'], options)
    cluster.persistentSubscriber('a', 'device', 't/set', 0).drop()
    fillDisk(cluster, 'a')
    const device = cluster.client('a', 'device', persistent)
    const codeFor = (filter: string, qos: 0 | 1): number | undefined => {
      cluster.subscribe(device, filter, qos)
      return device.granted
    }
    expect([codeFor('t/set', 1), codeFor('t/set', 0), codeFor('t/new', 0)]).toEqual([0x97, 0, 0x97])
  })

  test.each([[['a']], [['a', 'b']]])('retained QoS 0 messages arrive, and leave no outdated value: %j', (nodes) => {
    const cluster = new TestCluster(nodes, options)
    const watcher = cluster.client(nodes.at(-1)!, 'watcher')
    const device = cluster.client('a', 'device')
    const retain = (topic: string, text: string, qos: 0 | 1 = 0) => device.publish(topic, text, qos, { retain: true })
    for (const topic of ['t/state', 't/deleted']) retain(topic, 'old')
    cluster.run(6000)
    cluster.subscribe(watcher, 't/#', 0)
    fillDisk(cluster, 'a')
    retain('t/state', 'current')
    retain('t/new', 'not retained')
    retain('t/deleted', '')
    retain('t/state', 'refused', 1)
    cluster.run(1000)
    expect(watcher.texts).toEqual(['old', 'old', 'current', 'not retained', ''])
    expect(device.acked.map(({ reason }) => reason)).toEqual([0x97])
    expect(cluster.machine('a').broker.parts.ledger.notRetained).toBe(1)
    for (const node of nodes) expect(retainedOn(cluster, node)).toEqual(['current'])
    freeThenRestart(cluster, 'a')
    expect(retainedOn(cluster, 'a')).toEqual(['current'])
  })

  test('clean sessions and their retained QoS 0 messages add nothing to the log', () => {
    const cluster = new TestCluster(['a'], options)
    const { store } = cluster.machine('a')
    cluster.client('a', 'first').publish('t/state', 'old', 0, { retain: true })
    fillDisk(cluster, 'a')
    const { next } = store
    const device = cluster.client('a', 'device', { will })
    device.publish('t/state', 'current', 0, { retain: true })
    device.disconnect()
    expect([retainedOn(cluster, 'a'), store.next]).toEqual([['current'], next])
  })
})

test('a repeated subscription is not confirmed before its first record is written', () => {
  const cluster = new TestCluster(['a'])
  const first = cluster.client('a', 'device', persistent)
  cluster.machine('a').disk.capacity = 0
  first.subscribe('t/set', 0)
  cluster.run(100)
  const second = cluster.client('a', 'device', persistent)
  second.subscribe('t/set', 0)
  cluster.run(3000)
  expect([first.granted, second.granted]).toEqual([undefined, undefined])
  cluster.machine('a').disk.capacity = Infinity
  cluster.run(3000)
  expect(second.granted).toBe(0)
})

test.each([true, false])('a bridge sends QoS 2 once from a full disk; restart: %s', (restarts) => {
  const pair = new SimulatedPair({ ...both(2), in: [], ...variants['plain MQTT 3.1.1'] })
  const { world } = pair
  const remote = world.persistentSubscriber('there', 'app', 't/#')
  world.run(3000)
  pair.cut()
  for (const text of texts) pair.publish('here', 't/a', text, 2, { retain: false })
  fill(world, 'here')
  pair.reconnect(100_000)
  world.machine('here').disk.capacity = Infinity
  if (restarts) pair.restart('here', 'power')
  pair.reconnect()
  expect(remote.texts).toEqual(texts)
})

test.each(['a', 'b'])('a session on a full disk gets QoS 2 once if its client connects to %s', (node) => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.persistentSubscriber('a', 's', 't').disconnect()
  cluster.publish(cluster.client('a', 'p'), 't', texts, 2)
  fill(cluster, 'a')
  const before = [...visit(cluster, node, 's'), ...visit(cluster, node, 's')]
  restartWithSpace(cluster, 'a')
  expect([...before, ...visit(cluster, node, 's')]).toEqual(texts)
})

test('a shared subscription gets QoS 2 once if a member tries to leave a full disk', () => {
  const cluster = new TestCluster(['a', 'b'])
  const slow = cluster.client('a', 'h1', { ...persistent, acks: false, receiveMaximum: 1 })
  cluster.subscribe(slow, '$share/g/t')
  cluster.publish(cluster.client('a', 'p'), 't', texts, 2)
  const other = cluster.persistentSubscriber('a', 'h2', '$share/g/t')
  fill(cluster, 'a')
  slow.drop()
  const before = visit(cluster, 'b', 'h1')
  restartWithSpace(cluster, 'a')
  const after = [...visit(cluster, 'b', 'h1'), ...visit(cluster, 'a', 'h2')]
  expect([...other.texts, ...before, ...after].sort()).toEqual(texts)
})

test.each([
  ['a', persistent, 0],
  ['a', { ...persistent, expirySeconds: 20_000 }, 0x97],
  ['a', { ...persistent, will: { topic: 'w', payload: '' } }, 0],
  ['a', { clean: true }, 0x97],
  ['b', { clean: true }, 0x88],
])('CONNACK confirms no unwritten end or expiry of a session: %s %j', (node, options, reason) => {
  const cluster = new TestCluster(['a', 'b'], { temporaryRefusals: 'code' })
  cluster.persistentSubscriber('a', 's', 't').disconnect()
  cluster.publish(cluster.client('a', 'p'), 't', texts)
  fill(cluster, 'a')
  const client = cluster.dial(node, 's', options)
  cluster.run(15_000)
  expect([client.reason, client.texts]).toEqual([reason, reason === 0 ? texts : []])
})

test.each([true, false])('a session moves between other nodes, and misses nothing; restart: %s', (restarts) => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  cluster.persistentSubscriber('a', 's', 't').disconnect()
  fill(cluster, 'c')
  for (const node of ['b', 'a']) cluster.client(node, 's', persistent).disconnect()
  const moved = cluster.client('b', 's', persistent)
  cluster.publish(cluster.client('c', 'early'), 't', ['early'])
  cluster.run(15_000)
  cluster.partition(['c'], ['a', 'b'])
  if (restarts) restartWithSpace(cluster, 'c')
  cluster.machine('c').disk.capacity = Infinity
  cluster.run(15_000)
  cluster.publish(cluster.client('c', 'p'), 't', texts, 2)
  cluster.heal()
  cluster.run(30_000)
  expect(moved.texts).toEqual(['early', ...texts])
})

test.each(coveringPairs([1, 2] as const, [false, true]))(
  'QoS %d for a node with a full disk is stored by the sender; restart: %s',
  (qos, restarts) => {
    const cluster = new TestCluster(['a', 'b'])
    cluster.persistentSubscriber('b', 's', 't').disconnect()
    const live = cluster.client('b', 'live')
    cluster.subscribe(live, 't')
    cluster.run(500)
    cluster.machine('b').disk.capacity = 0
    cluster.publish(cluster.client('a', 'p'), 't', texts, qos)
    cluster.run(500)
    expect(live.texts).toEqual(texts)
    if (restarts) for (const node of ['a', 'b']) restartWithSpace(cluster, node)
    cluster.machine('b').disk.capacity = Infinity
    cluster.run(5000)
    expect(visit(cluster, 'b', 's')).toEqual(texts)
    expect(cluster.node('a').forwarding.queueTo('b').storing).toBe(false)
  },
)

test.each([0, 1])('the drain of a node with a full disk and %d sessions fails', (remaining) => {
  const cluster = new TestCluster(['a', 'b'])
  if (remaining > 0) cluster.persistentSubscriber('a', 's', 't').disconnect()
  fill(cluster, 'a')
  const reports: object[] = []
  cluster.node('a').drain(100, (report) => reports.push(report))
  cluster.run(16_000)
  expect(reports).toMatchObject([{ done: false, remaining, unmoved: [expect.stringContaining('the disk is full')] }])
})

test.each([100_000, 900_000, 5_000_000])(
  'deletions free a disk full of retained messages: checkpoints of %d',
  { tags: ['slow'] },
  (checkpointBytes) => {
    const keeps = { reserveBytes: 400_000, segmentBytes: 100_000, checkpointBytes, cacheBytes: 65_536 }
    const cluster = new TestCluster(['a', 'b'], { keeps })
    const machines = [...cluster.machines.values()]
    for (const { disk } of machines) disk.capacity = 3_000_000
    const client = cluster.client('a', 'p')
    const retain = (topic: number, text: string): boolean => {
      const id = client.publish(`t/${topic}`, text, 1, { retain: true })
      cluster.until(() => client.hasAck(id))
      return client.acked.at(-1)!.reason < 0x80
    }
    let count = 0
    for (let round = 0; round < 3; round++) {
      while (retain(count, 'x'.repeat(20_000))) count++
      cluster.run(7000)
    }
    while (count > 1) expect(retain(--count, '')).toBe(true)
    cluster.run(15_000)
    expect(machines.map(({ store }) => store.full)).toEqual([false, false])
    cluster.crash('b')
    restartWithSpace(cluster, 'a')
    expect([...cluster.machine('a').broker.parts.retained.all()].map(({ topic }) => topic.name)).toContain('t/0')
    expect(cluster.machine('a').broker.parts.retained.get('t/1')).toBeUndefined()
  },
)

test.each(['b', 'c'])('messages that b has returned to a full disk reach the member on %s after a crash', (node) => {
  // They must be read from the disk, so the acknowledgement comes before they are sent again.
  const long = texts.map((text) => text.padEnd(100_000))
  const cluster = new TestCluster(['a', 'b', 'c'])
  cluster.persistentSubscriber('b', 'h', '$share/g/t').disconnect()
  cluster.partition(['a'], ['b', 'c'])
  cluster.run(15_000)
  cluster.publish(cluster.client('a', 'p'), 't', long, 2)
  cluster.client('c', 'h', persistent).disconnect()
  fill(cluster, 'a')
  cluster.heal()
  cluster.run(15_000)
  cluster.crash('a', 'power')
  cluster.run(10_000)
  const member = cluster.client(node, 'h', persistent)
  // The table of a new start has no trace of the member.
  if (node === 'b') restartWithSpace(cluster, 'c')
  restartWithSpace(cluster, 'a')
  cluster.run(15_000)
  expect(member.texts.map((text) => text.trim())).toEqual(texts)
})
