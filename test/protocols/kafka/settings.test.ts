import { describe, expect, test } from 'vitest'
import type { Audit, AuditEvent } from '../../../src/clients/access/audit.ts'
import { DestinationAdmin } from '../../../src/admin/destinations/destination-admin.ts'
import { adminServices } from '../../../src/admin/services.ts'
import { definitionSchemas, type Settings as StreamSettings } from '../../../src/admin/api/destination-settings.ts'
import { streamDefaults } from '../../../src/destinations/definition.ts'
import {
  alterConfigs,
  createPartitions,
  createTopics,
  deleteTopics,
  describeConfigs,
  incrementalAlterConfigs,
} from '../../../src/protocols/kafka/admin/apis.ts'
import { ConfigOperation, ConfigSource, withConfigs } from '../../../src/protocols/kafka/admin/configs.ts'
import type { SettingParts } from '../../../src/protocols/kafka/admin/topic-settings.ts'
import { deleteRecords } from '../../../src/protocols/kafka/records/delete-records.ts'
import { fetch } from '../../../src/protocols/kafka/records/fetch.ts'
import { metadata } from '../../../src/protocols/kafka/tables/metadata.ts'
import { saslAuthenticate, saslHandshake } from '../../../src/protocols/kafka/tables/sasl.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { ownerOf } from '../../../src/base/quotas/quotas.ts'
import { MiB } from '../../../src/base/util/units.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { kafkaOf, KafkaTestClient } from './support/client.ts'
import { decodeBatch, encodeBatch, fetched, produced } from './support/record-batches.ts'

type Settings = Readonly<Record<string, string>>
type Change = readonly [operation: keyof typeof ConfigOperation, name: string, value?: string]

const { none, invalidConfig, policyViolation, topicAuthorizationFailed: denied } = ErrorCode
const topic = { type: 2, name: 's' }
const entriesOf = (settings: Settings) => Object.entries(settings).map(([name, value]) => ({ name, value }))

function start(nodes = ['a']) {
  const cluster = new TestCluster(nodes, { withBroker: kafkaOf, logIns: true, joinsAll: true })
  cluster.run(3000)
  const connect = (node = 'a', user = 'ann') => {
    const client = new KafkaTestClient(kafkaOf(cluster.machine(node).broker), (isDone) => cluster.until(isDone))
    client.call(saslHandshake, { mechanism: 'PLAIN' })
    client.call(saslAuthenticate, { data: Buffer.from(`\0${user}\0secret`) })
    const all = () => client.call(describeConfigs, { resources: [topic] }).resources[0]!.configs
    return {
      client,
      all,
      create: (settings: Settings = {}, partitions = 1, replicationFactor = -1) =>
        client.call(createTopics, {
          topics: [{ name: 's', partitions, replicationFactor, configs: entriesOf(settings) }],
        }).topics[0]!,
      alter: (changes: readonly Change[], validatesOnly = false) => {
        const configs = changes.map(([how, name, value = null]) => ({ name, value, operation: ConfigOperation[how] }))
        return client.call(incrementalAlterConfigs, { resources: [{ ...topic, configs }], validatesOnly }).resources[0]!
      },
      replace: (settings: Settings, version?: number) =>
        client.call(alterConfigs, { resources: [{ ...topic, configs: entriesOf(settings) }] }, version).resources[0]!,
      /** What `kafka-configs --describe` shows. */
      own: (): Settings =>
        Object.fromEntries(
          all().flatMap(({ name, value, configSource }) =>
            configSource === ConfigSource.topic ? [[name, value!]] : [],
          ),
        ),
      id: () => client.call(metadata, { topics: [topic] }).topics[0]!.id,
      trim: () =>
        client.call(deleteRecords, { topics: [{ name: 's', partitions: [{ index: 0, offset: 0 }] }] }).topics[0]!
          .partitions[0]!.errorCode,
      grow: (count: number) => client.call(createPartitions, { topics: [{ name: 's', count }] }).topics[0]!.errorCode,
      delete: () => client.call(deleteTopics, { names: ['s'] }, 5).topics[0]!.errorCode,
    }
  }
  const restart = (): void => {
    for (const node of nodes) cluster.crash(node)
    for (const node of nodes) cluster.restart(node)
    cluster.run(5000)
  }
  const partitions = () => nodes.flatMap((node) => [...cluster.machine(node).broker.destinations.hosted.values()])
  return { cluster, connect, restart, partitions }
}

describe('values', () => {
  const parts = { limits: { packetBytes: 2_000_000 }, store: {} } as SettingParts

  test.each<[Settings, object]>([
    [
      { 'retention.ms': '0', 'retention.bytes': '0' },
      { maxAgeSeconds: 1, maxBytes: 1 },
    ],
    [
      { 'retention.ms': ' 1500 ', 'retention.bytes': '-5' },
      { maxAgeSeconds: 2, maxBytes: undefined },
    ],
    [{ 'retention.ms': '31536000000000' }, { maxAgeSeconds: undefined }],
    [
      { 'retention.ms': '1000', 'cleanup.policy': 'compact' },
      { maxAgeSeconds: undefined, compact: true },
    ],
    [
      { 'retention.ms': '1000', 'cleanup.policy': 'delete, compact' },
      { maxAgeSeconds: 1, compact: true },
    ],
    [
      { 'retention.ms': '1000', 'cleanup.policy': '' },
      { maxAgeSeconds: undefined, compact: false },
    ],
    [{ 'max.compaction.lag.ms': '5500' }, { compactAfterSeconds: 5 }],
    [{ 'max.compaction.lag.ms': '3600000' }, { compactAfterSeconds: 60 }],
    [{ 'min.compaction.lag.ms': '120000', 'max.compaction.lag.ms': '3600000' }, { compactAfterSeconds: 120 }],
    [
      { 'message.timestamp.after.max.ms': '1', 'message.timestamp.difference.max.ms': '2' },
      { kafka: { maxFutureMs: 1, maxPastMs: 2 } },
    ],
  ])('%j gives %j', (settings, fields) => {
    expect(withConfigs(streamDefaults, entriesOf(settings), parts)).toMatchObject(fields)
  })

  test.each<Settings>([
    { 'retention.millis': '1' },
    { constructor: '1' },
    { 'retention.ms': '7d' },
    { 'retention.ms': '9223372036854775808' },
    { 'segment.bytes': '2147483648' },
    { 'segment.ms': '0' },
    { 'cleanup.policy': 'compact,' },
    { 'compression.type': 'none' },
    { 'compression.gzip.level': '0' },
    { 'min.cleanable.dirty.ratio': '1.1' },
    { 'min.cleanable.dirty.ratio': '' },
    { preallocate: 'yes' },
    { 'message.format.version': 'new' },
    { 'leader.replication.throttled.replicas': '0:1,'.repeat(2000) + '0:1' },
    { 'min.compaction.lag.ms': '2', 'max.compaction.lag.ms': '1' },
  ])('the refusal of case %# names the setting', (settings) => {
    expect(withConfigs(streamDefaults, entriesOf(settings), parts)).toMatch(`${Object.keys(settings)[0]} `)
  })
})

test('settings are described as they were set, and all others as defaults that can be sent back', () => {
  const ann = start().connect()
  const settings = {
    'cleanup.policy': 'compact',
    'retention.ms': '1500',
    'retention.bytes': '9223372036854775807',
    'compression.type': 'lz4',
    'min.cleanable.dirty.ratio': '1.0E-4',
    'min.insync.replicas': '1',
    'message.format.version': '2.8-IV1',
  }
  const { configs } = ann.create(settings)
  expect(ann.own()).toEqual(settings)
  expect(ann.all()).toMatchObject(configs)
  const preset = { name: 'segment.ms', value: '604800000', configSource: ConfigSource.preset }
  const request = { resources: [{ ...topic, keys: ['segment.ms'] }], includesSynonyms: true }
  expect(
    [0, 4].map((version) => ann.client.call(describeConfigs, request, version).resources[0]!.configs),
  ).toMatchObject([[{ isDefault: true, isReadOnly: false }], [{ ...preset, valueType: 5, synonyms: [preset] }]])
  const everything = Object.fromEntries(configs.map(({ name, value }) => [name, value!]))
  expect([ann.replace(everything).errorCode, ann.own()]).toEqual([none, everything])
})

test('more than one copy needs a replica, unless the topic exists', () => {
  const { cluster, connect } = start()
  const ann = connect()
  const errorMessage: unknown = expect.stringContaining('has no replica')
  const insync = { 'min.insync.replicas': '2' }
  expect([ann.create({}, 1, 3), ann.create(insync), ann.create({}, 1, 0)]).toMatchObject([
    { errorCode: ErrorCode.invalidReplicationFactor, errorMessage },
    { errorCode: invalidConfig, errorMessage },
    { errorCode: ErrorCode.invalidReplicationFactor },
  ])
  const { store } = cluster.machine('a').broker.parts
  Object.assign(store, { replica: { copied: Infinity, onOutage: () => () => {} } })
  expect(ann.create(insync, 1, 3).errorCode).toBe(none)
  Object.assign(store, { replica: undefined })
  expect(ann.create({}, 1, 3).errorCode).toBe(ErrorCode.topicAlreadyExists)
})

test('delete.retention.ms removes a tombstone', () => {
  const { cluster, connect } = start()
  const ann = connect()
  ann.create({ 'cleanup.policy': 'compact', 'max.compaction.lag.ms': '100', 'delete.retention.ms': '5000' })
  produced(
    ann.client,
    encodeBatch([
      { key: 'a', value: 'v' },
      { key: 'a', value: null },
      { key: 'b', value: 'v' },
    ]),
  )
  const offsetsAfter = (ms: number): number[] => {
    cluster.run(ms)
    return fetched(ann.client).records.map(({ offset }) => offset)
  }
  expect([offsetsAfter(3000), offsetsAfter(4000)]).toEqual([[1, 2], [2]])
})

test('max.message.bytes limits a batch as it is sent, until it is deleted', () => {
  const ann = start().connect()
  const records = [{ value: 'v'.repeat(100) }, { value: 'v' }]
  ann.create({ 'max.message.bytes': `${encodeBatch(records).length}` })
  const larger = encodeBatch([...records, { value: '' }])
  expect([produced(ann.client, encodeBatch(records)), produced(ann.client, larger)]).toMatchObject([
    { errorCode: none },
    { errorCode: ErrorCode.messageTooLarge, errorMessage: expect.stringContaining('max.message.bytes') as unknown },
  ])
  ann.alter([['delete', 'max.message.bytes']])
  expect(produced(ann.client, larger).baseOffset).toBe(2)
})

test.each<[Settings, number[]]>([
  [{ 'message.timestamp.before.max.ms': '5000' }, [1]],
  [{ 'message.timestamp.after.max.ms': '5000' }, [2]],
  [{ 'message.timestamp.difference.max.ms': '5000' }, [1, 2]],
  [{ 'message.timestamp.difference.max.ms': '20000' }, []],
  [{ 'message.timestamp.difference.max.ms': '0', 'message.timestamp.type': 'LogAppendTime' }, []],
])('%j refuses the records %j for their timestamps', (settings, refused) => {
  const { cluster, connect } = start()
  const ann = connect()
  ann.create(settings)
  const nowMs = Math.floor(cluster.machine('a').broker.parts.clock.wall())
  const records = [nowMs, nowMs - 10_000, nowMs + 10_000, -1].map((timestamp) => ({ value: 'v', timestamp }))
  expect(produced(ann.client, encodeBatch(records))).toMatchObject({
    errorCode: refused.length > 0 ? ErrorCode.invalidTimestamp : none,
    recordErrors: refused.map((index) => ({ index })),
  })
})

test('with LogAppendTime, a consumer gets a batch for each time that producers were told', () => {
  const { cluster, connect } = start()
  const { client, create } = connect()
  create({ 'message.timestamp.type': 'LogAppendTime' })
  const written = [2, 1, 3].map((count) => {
    cluster.run(100)
    const nowMs = cluster.machine('a').broker.parts.clock.wall()
    const records = Array.from({ length: count }, (_, timestamp) => ({ value: 'v', timestamp }))
    const { baseOffset, logAppendTimeMs: timestamp } = produced(client, encodeBatch(records))
    expect(Math.abs(timestamp - nowMs)).toBeLessThan(100)
    return {
      attributes: 8,
      maxTimestamp: timestamp,
      records: records.map((_, at) => ({ offset: baseOffset + at, timestamp, value: 'v' })),
      next: baseOffset + count,
    }
  })
  const read = (maxBytes: number) => {
    const { topics } = client.call(fetch, { topics: [{ name: 's', partitions: [{ maxBytes }] }] }, 12)
    const batches = []
    for (let rest = Buffer.from(topics[0]!.partitions[0]!.records); rest.length > 0;) {
      const batch = rest.subarray(0, 12 + rest.readInt32BE(8))
      batches.push({
        ...decodeBatch(batch),
        attributes: batch.readInt16BE(21),
        maxTimestamp: Number(batch.readBigInt64BE(35)),
      })
      rest = rest.subarray(batch.length)
    }
    return batches
  }
  expect(read(1000)).toMatchObject(written)
  // The first two batches have 146 bytes. A third one needs 69 more.
  for (const maxBytes of [146, 150, 214]) expect(read(maxBytes)).toMatchObject(written.slice(0, 2))
})

describe('a change by a client', () => {
  test('sets, deletes, appends and subtracts, and is applied completely or not at all', () => {
    const ann = start().connect()
    ann.create({ 'segment.ms': '100', 'retention.ms': '5000' })
    const changes: Change[] = [
      ['append', 'cleanup.policy', 'compact'],
      ['delete', 'segment.ms'],
      ['set', 'flush.ms', '1'],
    ]
    const before = ann.own()
    expect([
      ann.alter(changes, true),
      ann.alter([...changes, ['set', 'other', '1']]),
      ann.alter([['append', 'retention.ms', '1']]),
      ann.alter([['set', 'retention.ms']]),
      ...ann.client.call(alterConfigs, { resources: [{ type: 4, name: '1' }] }).resources,
    ]).toMatchObject(
      [none, invalidConfig, invalidConfig, ErrorCode.invalidRequest, ErrorCode.invalidRequest].map((errorCode) => ({
        errorCode,
      })),
    )
    expect(ann.own()).toEqual(before)
    ann.alter(changes)
    expect(ann.own()).toEqual({ 'cleanup.policy': 'delete,compact', 'retention.ms': '5000', 'flush.ms': '1' })
    ann.alter([['subtract', 'cleanup.policy', 'delete']])
    expect(ann.own()).toEqual({ 'cleanup.policy': 'compact', 'retention.ms': '5000', 'flush.ms': '1' })
    for (const version of [0, 1, 2]) {
      ann.replace({ 'segment.ms': `1${version}` }, version)
      expect(ann.own()).toEqual({ 'segment.ms': `1${version}` })
    }
  })

  test('reaches all partitions from any node before the answer, and survives a restart', () => {
    const { cluster, connect, restart, partitions } = start(['a', 'b', 'c'])
    const { id } = connect().create({}, 3)
    cluster.run(5000)
    const sizes = () => partitions().map(({ destination }) => destination.definition.maxBytes)
    for (const [node, size] of [
      ['a', 1000],
      ['b', 2000],
      ['c', 64 * MiB],
    ] as const) {
      expect(connect(node).alter([['set', 'retention.bytes', `${size}`]]).errorCode).toBe(none)
      expect(sizes()).toEqual([size, size, size])
    }
    restart()
    expect(sizes()).toEqual([64 * MiB, 64 * MiB, 64 * MiB])
    expect([connect('b').own(), connect('b').id()]).toEqual([{ 'retention.bytes': `${64 * MiB}` }, id])
  })

  test('is allowed only for the creator, and is audited', () => {
    const { cluster, connect } = start()
    const [ann, bob] = [connect(), connect('a', 'bob')]
    ann.create()
    const events: AuditEvent[] = []
    const audit: Pick<Audit, 'write' | 'refused'> = {
      write: (event) => void events.push(event),
      refused: (_, event) => void events.push(event()),
    }
    cluster.machine('a').broker.parts.access.audit = audit as Audit
    const answers = [bob.alter([]), bob.replace({}), ann.alter([], true), ann.replace({})]
    expect(answers.map(({ errorCode }) => errorCode)).toEqual([denied, denied, none, none])
    expect(events).toMatchObject(['refused', 'refused', 'administration'].map((event) => ({ event, action: 'alter' })))
  })
})

describe('a change by an operator', () => {
  const settings = { 'cleanup.policy': 'compact', 'retention.ms': '1500', 'delete.retention.ms': '100' }

  test.each<[StreamSettings<'stream'>, Settings]>([
    [{}, {}],
    [{ maxBytes: '64M' }, { 'retention.bytes': `${64 * MiB}` }],
    [{ maxAge: '1h' }, { 'cleanup.policy': 'compact,delete', 'retention.ms': '3600000' }],
    [{ compact: false }, { 'cleanup.policy': 'delete', 'retention.ms': '-1' }],
  ])('%j leaves the topic with its creator, its id and its other settings', (change, shown) => {
    const { cluster, connect, restart, partitions } = start()
    const { id } = connect().create(settings, 2)
    const { broker, process } = cluster.machine('a')
    const admin = new DestinationAdmin('stream', adminServices(broker), 'a')
    process.enter(
      () => void admin.declare('s', definitionSchemas.stream.parse({ ...admin.show('s').settings, ...change })),
    )
    cluster.run(1000)
    restart()
    const ann = connect()
    expect([ann.id(), ann.own()]).toEqual([id, { ...settings, ...shown }])
    expect(new Set(partitions().map(({ shareOwner }) => shareOwner))).toEqual(new Set([ownerOf(undefined, 'ann')]))
    expect([ann.alter([['set', 'flush.ms', '1']]).errorCode, ann.own()]).toEqual([
      none,
      { ...settings, ...shown, 'flush.ms': '1' },
    ])
    expect([connect('a', 'bob').delete(), ann.trim(), ann.grow(3), ann.delete()]).toEqual([denied, none, none, none])
  })

  test('the creator can only trim a topic while the configuration file defines it', () => {
    const { cluster, connect, partitions } = start()
    const ann = connect()
    const { id } = ann.create(settings, 2)
    const { broker, process } = cluster.machine('a')
    const inFile = new Map([['$stream/s', { ...streamDefaults, compact: true, maxBytes: 64 * MiB }]])
    const shown = { ...settings, 'retention.bytes': `${64 * MiB}` }
    process.enter(() => broker.destinations.configure(inFile))
    expect([ann.id(), ann.own(), ann.all()[0]!.isReadOnly]).toEqual([id, shown, true])
    expect([ann.trim(), connect('a', 'bob').trim(), ann.delete()]).toEqual([none, denied, policyViolation])
    process.enter(() => broker.destinations.configure())
    expect(partitions().map(({ state }) => state.origin)).toEqual(['client', 'client'])
    expect([ann.id(), ann.own(), ann.delete()]).toEqual([id, shown, none])
  })
})
