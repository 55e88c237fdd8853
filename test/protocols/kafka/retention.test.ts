import { describe, expect, test } from 'vitest'
import { DestinationAlarms } from '../../../src/admin/alarms/destinations.ts'
import { remedyText } from '../../../src/admin/alarms/remedy.ts'
import { DestinationAdmin } from '../../../src/admin/destinations/destination-admin.ts'
import { adminServices } from '../../../src/admin/services.ts'
import { type StreamDefinition, streamDefaults } from '../../../src/destinations/definition.ts'
import type { DestinationOrigin } from '../../../src/destinations/tables.ts'
import {
  createPartitions,
  createTopics,
  deleteTopics,
  describeConfigs,
  incrementalAlterConfigs,
} from '../../../src/protocols/kafka/admin/apis.ts'
import { deleteRecords } from '../../../src/protocols/kafka/records/delete-records.ts'
import { saslAuthenticate, saslHandshake } from '../../../src/protocols/kafka/tables/sasl.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { ownerOf } from '../../../src/base/quotas/quotas.ts'
import { MiB } from '../../../src/base/util/units.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { kafkaOf, KafkaTestClient } from './support/client.ts'
import { Consumer } from './support/consumer.ts'
import { encodeBatch, fetched, produced } from './support/record-batches.ts'
import { coveringPairs } from '../../support/selection.ts'

type Settings = Readonly<Record<string, string>>

const { none, notEnoughReplicas: noSpace } = ErrorCode
const clientQueueBytes = 5000
const policies = ['delete', 'compact', 'compact,delete']

function start(nodes = ['a'], options: TestClusterOptions = {}) {
  const limits = { clientQueueBytes, unusedSeconds: 2, ...options.limits }
  const cluster = new TestCluster(nodes, { withBroker: kafkaOf, logIns: true, joinsAll: true, ...options, limits })
  cluster.run(3000)
  let keys = 0
  const connect = (user = 'ann', node = 'a') => {
    const client = new KafkaTestClient(kafkaOf(cluster.machine(node).broker), (isDone) => cluster.until(isDone))
    client.call(saslHandshake, { mechanism: 'PLAIN' })
    client.call(saslAuthenticate, { data: Buffer.from(`\0${user}\0secret`) })
    const create = (settings: Settings = {}, partitions = 1, name = 's') => {
      const configs = Object.entries(settings).map(([key, value]) => ({ name: key, value }))
      const [topic] = client.call(createTopics, { topics: [{ name, partitions, configs }] }).topics
      expect(topic?.errorCode).toBe(none)
    }
    /** Produces one record of 1 kB with a new key. */
    const put = (index = 0, name = 's') =>
      produced(client, encodeBatch([{ key: `k${keys++}`, value: 'v'.repeat(1000) }]), name, index)
    /** @returns the number of confirmed records */
    const fill = (most: number, partitions = 1, name = 's'): number => {
      let count = 0
      while (count < most && put(count % partitions, name).errorCode === none) count++
      return count
    }
    const settings = (): Settings => {
      const [topic] = client.call(describeConfigs, { resources: [{ type: 2, name: 's' }] }).resources
      return Object.fromEntries(topic?.configs.map(({ name, value }) => [name, String(value)]) ?? [])
    }
    const count = (index = 0): number => fetched(client, 0, { index }).records.length
    const alter = (name: string, value: string): void => {
      const resources = [{ type: 2, name: 's', configs: [{ name, value }] }]
      expect(client.call(incrementalAlterConfigs, { resources }).resources[0]?.errorCode).toBe(none)
    }
    return { client, alter, create, put, fill, settings, count }
  }
  const restart = (node = 'a'): void => {
    cluster.crash(node)
    cluster.restart(node)
    cluster.run(4000)
  }
  const partitions = () =>
    [...cluster.machines.values()].flatMap(({ broker }) => [...broker.destinations.hosted.values()])
  const limitByOperator = (maxBytes: number): void => {
    const { process, broker } = cluster.machine('a')
    const admin = new DestinationAdmin('stream', adminServices(broker), 'a')
    process.enter(() => void admin.declare('s', { ...streamDefaults, compact: true, maxBytes }))
    cluster.run(1000)
  }
  /** The number of records in each partition after this time. */
  const keptAfter = (ms: number): number[] => {
    cluster.run(ms)
    return partitions().map(({ destination }) => destination.messages)
  }
  return { cluster, connect, restart, partitions, limitByOperator, keptAfter }
}

describe('retention', () => {
  const unlimited: readonly Settings[] = [
    {},
    { 'retention.bytes': '-1', 'retention.ms': '604800000' },
    { 'retention.bytes': '9223372036854775807', 'retention.ms': '-1' },
  ]

  test.each(
    coveringPairs(policies, unlimited).map(([policy, settings]) => ({ 'cleanup.policy': policy, ...settings })),
  )('an unread topic with %j keeps all records, also in a new partition and after a restart', (settings) => {
    const { connect, restart } = start()
    const ann = connect()
    ann.create(settings)
    ann.client.call(createPartitions, { topics: [{ name: 's', count: 2 }] })
    expect(ann.fill(20, 2)).toBe(20)
    restart()
    const later = connect()
    expect([later.count(0), later.count(1)]).toEqual([10, 10])
    expect(later.settings()).toMatchObject({ 'retention.bytes': '-1', ...settings })
  })

  test.each([
    [{ 'retention.bytes': `${clientQueueBytes}` }, 4],
    [{ 'retention.bytes': '8000', 'cleanup.policy': 'compact,delete' }, 7],
    [{ 'retention.bytes': `${64 * MiB}` }, 10],
    [{ 'retention.bytes': '10000000000' }, 10],
    [{ 'retention.bytes': '2500', 'cleanup.policy': 'compact' }, 10],
    [{ 'retention.bytes': '2500', 'cleanup.policy': '' }, 10],
    [{ 'retention.bytes': '-1', 'retention.ms': '1000' }, 0],
  ])('%j applies, also after a restart', (settings, left) => {
    const { connect, restart, keptAfter } = start()
    connect().create(settings)
    expect(connect().fill(10)).toBe(10)
    restart()
    expect(keptAfter(30_000)).toEqual([left])
    expect(connect().settings()).toMatchObject(settings)
  })

  test('a move keeps all records', () => {
    const { cluster, connect } = start(['a', 'b'])
    connect().create()
    expect(connect().fill(10)).toBe(10)
    cluster.machine('a').process.enter(() => cluster.node('a').drain(1000, () => {}))
    cluster.run(15_000)
    const ann = connect('ann', 'b')
    expect([ann.fill(10), ann.count()]).toEqual([10, 20])
  })
})

describe('retention.bytes without the policy delete', () => {
  const settings = { 'cleanup.policy': 'compact', 'retention.bytes': '2500' }

  test('applies only while the topic has that policy', () => {
    const { connect, keptAfter } = start()
    const ann = connect()
    ann.create({ 'retention.bytes': '2500' })
    ann.alter('cleanup.policy', 'compact')
    expect([ann.fill(10), keptAfter(40_000)]).toEqual([10, [10]])
    ann.alter('cleanup.policy', 'compact,delete')
    expect(keptAfter(40_000)).toEqual([2])
  })

  test.each([
    ['0.6.0', 1, { settings }],
    ['0.6.0', 2, { settings }],
    ['0.5.0', 2, undefined],
  ])('no longer limits a topic of %s with %i partitions', (_, partitions, kafka) => {
    const { cluster, connect, restart } = start()
    const { process, broker } = cluster.machine('a')
    const stored = { compact: true, keepsKeys: true, maxBytes: 2500, hasRetentionBytes: true, kafka } as const
    const definition = { ...streamDefaults, ...stored, partitions, incarnation: 1 }
    process.enter(() => broker.destinations.declare('$stream/s', definition, 'client', ownerOf(undefined, 'ann')))
    cluster.run(1000)
    expect(connect().fill(10)).toBe(3)
    restart()
    expect(connect().fill(20, partitions)).toBe(20)
    expect(connect().settings()).toMatchObject(settings)
  })

  test("an operator's size stays until a client sets retention.bytes", () => {
    const { connect, restart, limitByOperator } = start()
    connect().create(settings)
    limitByOperator(2500)
    restart()
    connect().alter('segment.ms', '1000')
    restart()
    const ann = connect()
    expect(ann.fill(10)).toBe(3)
    ann.alter('retention.bytes', '2500')
    expect(ann.fill(10)).toBe(10)
  })
})

describe('a burst above retention.bytes', () => {
  function startBurst(before: (started: ReturnType<typeof start>) => void = ({ connect }) => void connect().count()) {
    const started = start()
    started.connect().create({ 'retention.bytes': '2500' })
    before(started)
    expect(started.connect().fill(10)).toBe(10)
    return started
  }

  test('stays until the slowest consumer has fetched it', () => {
    const { connect, keptAfter } = start()
    const [fast, slow] = [connect(), connect()]
    fast.create({ 'retention.bytes': '2500' })
    expect([fast.count(), slow.count(), fast.fill(10), fast.count()]).toEqual([0, 0, 10, 10])
    fetched(fast.client, 10)
    expect([keptAfter(2000), slow.count()]).toEqual([[10], 10])
    fetched(slow.client, 4)
    expect(keptAfter(2000)).toEqual([6])
    fetched(slow.client, 10)
    expect(keptAfter(2000)).toEqual([2])
  })

  test('stays for five minutes after the last fetch', () => {
    const { keptAfter } = startBurst()
    expect([keptAfter(290_000), keptAfter(20_000)]).toEqual([[10], [2]])
  })

  test('stays for 30 seconds after a restart', () => {
    const { restart, keptAfter } = startBurst()
    restart()
    expect([keptAfter(20_000), keptAfter(15_000)]).toEqual([[10], [2]])
  })

  test('stays for 30 seconds after a move', () => {
    const { cluster, connect, keptAfter } = start(['a', 'b'])
    const ann = connect()
    ann.create({ 'retention.bytes': '2500' })
    expect([ann.count(), ann.fill(10)]).toEqual([0, 10])
    cluster.machine('a').process.enter(() => cluster.node('a').drain(1000, () => {}))
    expect([keptAfter(15_000), keptAfter(30_000)]).toEqual([[10], [2]])
  })

  test('stays from the committed offset of a group while that has members', () => {
    const { keptAfter } = startBurst(({ cluster }) => {
      expect(new Consumer(cluster, 'a', 'ann').lead().commit(0)).toBe(none)
    })
    expect([keptAfter(2000), keptAfter(15_000)]).toEqual([[10], [2]])
  })
})

describe('the share of a user', () => {
  /** Queues and streams may use about 100 kB. */
  function startSmall(stores: 'disk' | 'memory') {
    const limits = stores === 'disk' ? { sourceDiskPercent: 1 } : { queueBytesTotal: 100_000 }
    const started = start(['a'], { stores, limits, keeps: { reserveBytes: MiB } })
    const { disk, broker } = started.cluster.machine('a')
    disk.capacity = 11 * MiB
    started.cluster.run(2000)
    const remedies = (): string[] =>
      Array.from(new DestinationAlarms(broker.destinations).problems(0, []), ({ remedy, names }) =>
        remedyText(remedy, names),
      )
    return { ...started, remedies }
  }

  test.each(coveringPairs(['disk', 'memory'] as const, policies))(
    'on %s, a full share refuses records with the policy %s until some are deleted',
    (stores, policy) => {
      const { cluster, connect, remedies } = startSmall(stores)
      const ann = connect()
      ann.create({ 'cleanup.policy': policy })
      const confirmed = ann.fill(1000)
      cluster.run(3000)
      expect(confirmed).toBeGreaterThan(60)
      const share = `user "ann" has used up its fair-share quota of limits.${stores === 'disk' ? 'sourceDiskPercent' : 'queueBytesTotal'}`
      const { errorCode, errorMessage } = ann.put()
      expect([errorCode, errorMessage]).toEqual([noSpace, expect.stringContaining(share)])
      expect(remedies()).toEqual([expect.stringMatching(`^${share}.*godwit streams trim`)])
      expect(ann.count()).toBe(confirmed)
      ann.client.call(deleteRecords, { topics: [{ name: 's', partitions: [{ index: 0, offset: 20 }] }] })
      expect([ann.fill(10), remedies()]).toEqual([10, []])
    },
  )

  test.each([
    ['ann', 'bob'],
    ['ann@north', 'bob@north'],
    ['ann@north', 'ann@south'],
  ])('all topics and partitions of %s have one share, which leaves room for %s', (first, second) => {
    const { connect } = startSmall('disk')
    const [user, other] = [connect(first), connect(second)]
    user.create({}, 20)
    user.create({}, 1, 'second')
    other.create({}, 1, 'other')
    expect(user.fill(1000, 20)).toBeLessThan(100)
    const errors = Array.from({ length: 20 }, (_, index) => user.put(index).errorCode)
    expect(new Set(errors)).toEqual(new Set([noSpace]))
    // An empty topic that exists may use the margin.
    expect(user.fill(50, 1, 'second')).toBe(1)
    expect(other.fill(5, 1, 'other')).toBe(5)
    user.client.call(deleteTopics, { names: ['s'] }, 5)
    expect(user.fill(50, 1, 'second')).toBe(50)
  })

  test('a compacted topic takes a limited number of tombstones above it, and so gets room again', () => {
    const { cluster, connect } = startSmall('disk')
    const ann = connect()
    ann.create({ 'cleanup.policy': 'compact', 'min.compaction.lag.ms': '20000' })
    ann.fill(1000)
    const remove = (key: number): number =>
      produced(ann.client, encodeBatch([{ key: `k${key}`, value: null }])).errorCode
    const errors = Array.from({ length: 100 }, (_, key) => remove(key))
    expect([errors[10], errors[99], ann.put().errorCode]).toEqual([none, noSpace, noSpace])
    cluster.run(25_000)
    expect(ann.fill(5)).toBe(5)
  })

  test.each(['disk', 'memory'] as const)('on %s, a consumer that is stuck does not stop the producers', (stores) => {
    const ann = startSmall(stores).connect()
    ann.create({ 'retention.bytes': '2500' })
    expect([ann.count(), ann.fill(300)]).toEqual([0, 300])
  })

  test("a compacted topic with an operator's size names that size", () => {
    const { connect, remedies, limitByOperator } = startSmall('disk')
    const ann = connect()
    ann.create({ 'cleanup.policy': 'compact' })
    limitByOperator(2500)
    expect([ann.fill(10), ann.put().errorMessage]).toEqual([3, expect.stringContaining('maxBytes')])
    expect(remedies()).toEqual([expect.stringContaining('--unset max-bytes')])
  })
})

describe('topics of 0.4.0', () => {
  /** Stores the definition that 0.4.0 stores. The node corrects it only at its next start. */
  function declare(cluster: TestCluster, stored: Partial<StreamDefinition>, origin: DestinationOrigin = 'client') {
    const { process, broker } = cluster.machine('a')
    const definition = { ...streamDefaults, ...stored, partitions: 2, incarnation: 1 }
    process.enter(() => broker.destinations.declare('$stream/s', definition, origin, ownerOf(undefined, 'ann')))
  }

  test.each([
    ['the default size', { maxBytes: 64 * MiB }, 'client', '-1', 'delete'],
    ['the configured size', { maxBytes: clientQueueBytes }, 'client', '-1', 'delete'],
    ['retention.bytes=-1', { maxBytes: 3000, keepsKeys: true }, 'client', '-1', 'delete'],
    ['compaction', { maxBytes: 64 * MiB, compact: true, keepsKeys: true }, 'client', '-1', 'compact'],
    ['both policies', { maxBytes: 64 * MiB, compact: true }, 'client', '-1', 'compact,delete'],
    ['a size of its client', { maxBytes: 20_000 }, 'client', '20000', 'delete'],
    ['a size of the operator', { maxBytes: 64 * MiB }, 'api', `${64 * MiB}`, 'delete'],
  ] as const)('a topic with %s', (_, stored, origin, bytes, policy) => {
    const { cluster, connect, restart } = start()
    declare(cluster, stored, origin)
    cluster.run(1000)
    expect(connect().fill(4, 2)).toBe(4)
    restart()
    const ann = connect()
    expect([ann.fill(16, 2), ann.count(0), ann.count(1)]).toEqual([16, 10, 10])
    expect(ann.settings()).toMatchObject({ 'retention.bytes': bytes, 'cleanup.policy': policy })
  })

  test('the size does not return when limits.clientQueueBytes changes later', () => {
    const { cluster, connect, restart } = start()
    declare(cluster, { maxBytes: clientQueueBytes })
    cluster.run(1000)
    restart()
    Object.assign(cluster.options.limits ?? {}, { clientQueueBytes: 3000 })
    restart()
    expect(cluster.machine('a').broker.parts.limits.clientQueueBytes).toBe(3000)
    expect(connect().settings()).toMatchObject({ 'retention.bytes': '-1' })
  })

  test('another node corrects all partitions of a topic that is created during an upgrade', () => {
    const { cluster, partitions } = start(['a', 'b'])
    declare(cluster, { maxBytes: 64 * MiB })
    cluster.run(5000)
    expect(partitions().map(({ state }) => state.definition.maxBytes)).toEqual([undefined, undefined])
  })

  test('the correction does not undo a deletion that the node has missed', () => {
    const { cluster, partitions } = start(['a', 'b', 'c'])
    const limits = ['b', 'c'].map((node) => cluster.machine(node).broker.parts.limits)
    // So these nodes take the size for that of a client, and the topic stays as it was stored.
    for (const one of limits) one.clientQueueBytes = 1
    declare(cluster, { maxBytes: clientQueueBytes })
    cluster.run(5000)
    expect(partitions().map(({ state }) => state.definition.maxBytes)).toEqual([clientQueueBytes, clientQueueBytes])
    cluster.crash('a')
    const { process, broker } = cluster.machine('b')
    process.enter(() => broker.destinations.partitions.delete('$stream/s'))
    cluster.run(5000)
    cluster.restart('a')
    cluster.run(10_000)
    expect(partitions()).toEqual([])
  })
})
