import { expect, test } from 'vitest'
import type { Audit, AuditEvent } from '../../../src/clients/access/audit.ts'
import { DestinationAdmin } from '../../../src/admin/destinations/destination-admin.ts'
import { adminServices } from '../../../src/admin/services.ts'
import { streamDefaults } from '../../../src/destinations/definition.ts'
import {
  createPartitions,
  createTopics,
  deleteTopics,
  describeConfigs,
} from '../../../src/protocols/kafka/admin/apis.ts'
import { metadata } from '../../../src/protocols/kafka/tables/metadata.ts'
import { deleteRecords } from '../../../src/protocols/kafka/records/delete-records.ts'
import { saslAuthenticate, saslHandshake } from '../../../src/protocols/kafka/tables/sasl.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { kafkaOf, KafkaTestClient } from './support/client.ts'
import { encodeBatch, fetched, produced } from './support/record-batches.ts'
import { everyNth } from '../../support/selection.ts'

const { none, topicAuthorizationFailed: denied, policyViolation, unknownTopicOrPartition: unknown } = ErrorCode

function start(nodes = ['a', 'b', 'c']) {
  const destinations = new Map([['$stream/file', streamDefaults]])
  const cluster = new TestCluster(nodes, {
    withBroker: kafkaOf,
    logIns: true,
    destinations,
    limits: { clientQueues: 20 },
  })
  cluster.run(3000)
  const connect = (node: string, user = 'ann') => {
    const client = new KafkaTestClient(kafkaOf(cluster.machine(node).broker), (isDone) => cluster.until(isDone))
    client.call(saslHandshake, { mechanism: 'PLAIN' })
    client.call(saslAuthenticate, { data: Buffer.from(`\0${user}\0secret`) })
    return {
      client,
      create: (name: string, partitions = 1) =>
        client.call(createTopics, { topics: [{ name, partitions }] }).topics[0]!.errorCode,
      grow: (name: string, count: number) =>
        client.call(createPartitions, { topics: [{ name, count }] }).topics[0]!.errorCode,
      delete: (name: string) => client.call(deleteTopics, { names: [name] }, 5).topics[0]!.errorCode,
      show: (name: string) => client.call(metadata, { topics: [{ name }] }).topics[0]!,
      names: () => client.call(metadata, {}).topics.map(({ name }) => name),
    }
  }
  return { cluster, connect }
}

test('each node can create, describe, grow and delete a topic', () => {
  const { cluster, connect } = start()
  const [a, b, c] = [connect('a'), connect('b'), connect('c')]
  const configs = [{ name: 'retention.ms', value: '60000' }]
  const { id } = a.client.call(createTopics, { topics: [{ name: 't', partitions: 3, configs }] }).topics[0]!
  expect(b.show('t').partitions).toHaveLength(3)
  expect([b.create('t'), b.grow('t', 3), b.grow('t', 6)]).toEqual([
    ErrorCode.topicAlreadyExists,
    ErrorCode.invalidPartitions,
    none,
  ])
  expect(c.show('t').partitions.filter(({ errorCode }) => errorCode === none)).toHaveLength(6)
  cluster.run(5000)
  expect(c.client.call(metadata, { topics: [{ id }, { name: 't' }] }).topics).toEqual([a.show('t')])
  expect(new Set(a.show('t').partitions.map(({ leaderId }) => leaderId)).size).toBe(3)
  for (const { client } of [a, b, c]) {
    const { resources } = client.call(describeConfigs, { resources: [{ type: 2, name: 't', keys: ['retention.ms'] }] })
    expect(resources).toMatchObject([{ configs }])
  }
  expect(c.client.call(deleteTopics, { topics: [{ id }] }).topics).toMatchObject([{ errorCode: none }])
  expect([a.names(), b.delete('t'), b.create('t', 2)]).toEqual([['file'], unknown, none])
  expect(c.show('t').partitions).toHaveLength(2)
})

test('a node that is down leads nothing, and returns with its id', () => {
  const { cluster, connect } = start()
  const a = connect('a')
  a.create('t', 3)
  cluster.run(5000)
  const before = a.show('t')
  cluster.crash('b')
  cluster.run(15_000)
  expect(a.client.call(metadata, {}).brokers.map(({ host }) => host)).toEqual(['a', 'c'])
  expect(a.show('t').partitions.filter(({ leaderId }) => leaderId < 0)).toMatchObject([
    { errorCode: ErrorCode.leaderNotAvailable },
  ])
  cluster.restart('b')
  cluster.run(5000)
  expect([a.show('t'), connect('b').show('t')]).toEqual([before, before])
})

test('of two users that create a topic at once, one gets it', () => {
  const { cluster, connect } = start()
  const users = [connect('a'), connect('b', 'bob')]
  const sent = users.map(({ client }) => client.send(createTopics, { topics: [{ name: 't' }] }))
  cluster.run(10_000)
  const hasWon = sent.map(({ response }) => response!.topics[0]!.errorCode === none)
  expect(sent.map(({ response }) => response!.topics[0]!.errorCode).sort()).toEqual([
    none,
    ErrorCode.topicAlreadyExists,
  ])
  expect(users.map((user) => user.grow('t', 2))).toEqual(hasWon.map((won) => (won ? none : denied)))
})

test('a user changes only its own topics, and sees only those of its tenant', () => {
  const { cluster, connect } = start(['a'])
  const [ann, bob, north] = [connect('a'), connect('a', 'bob'), connect('a', 'ann@north')]
  expect([ann.create('ann'), bob.create('adopted'), north.create('north')]).toEqual([none, none, none])
  cluster.machine('a').broker.destinations.declare('$stream/adopted', streamDefaults, 'api')
  for (const name of ['ann', 'file', 'adopted'])
    expect([bob.delete(name), bob.grow(name, 2), north.delete(name)]).toEqual([denied, denied, unknown])
  for (const name of ['north@north', 'ann:1', 'ann/#', '']) expect(ann.delete(name)).toBe(ErrorCode.invalidTopic)
  expect([ann.names(), north.names()]).toEqual([['file', 'ann', 'adopted'], ['north']])
})

test('partitions count towards the limits and shares of their nodes', () => {
  const { cluster, connect } = start()
  const [a, b, north] = [connect('a'), connect('b'), connect('a', 'ann@north')]
  const tenant = cluster.machine('a').broker.tenants.get('north')
  tenant.limits = { ...tenant.limits, queues: 2 }
  expect([north.create('t', 7), a.create('t', 55), a.create('t', 51)]).toEqual([policyViolation, policyViolation, none])
  cluster.run(5000)
  expect([b.grow('t', 55), b.grow('t', 54), b.create('u')]).toEqual([policyViolation, none, policyViolation])
  expect([connect('c', 'bob').create('v'), a.delete('t'), b.create('u')]).toEqual([none, none, none])
  expect(north.create('t', 3)).toBe(none)
})

test('topics with one partition fill only the node that creates them', () => {
  const { connect } = start()
  const a = connect('a')
  const errors = Array.from({ length: 19 }, (_, at) => a.create(`t${at}`))
  expect([errors.indexOf(policyViolation), a.create('other'), connect('b').create('u')]).toEqual([
    18,
    policyViolation,
    none,
  ])
})

test.each([
  [{}, none],
  [{ partitions: 0 }, ErrorCode.invalidPartitions],
  [{ partitions: 257 }, ErrorCode.invalidPartitions],
  [{ replicationFactor: 3 }, ErrorCode.invalidReplicationFactor],
  [{ assignments: [{ brokerIds: [1] }] }, ErrorCode.invalidReplicaAssignment],
  [{ configs: [{ name: 'retention.ms', value: '-2' }] }, ErrorCode.invalidConfig],
  [{ configs: [{ name: 'min.insync.replicas', value: '2' }] }, ErrorCode.invalidConfig],
  [{ configs: [{ name: 'other', value: '1' }] }, ErrorCode.invalidConfig],
  [{ name: '..' }, ErrorCode.invalidTopic],
  [{ configs: [{ name: 'segment.bytes', value: '1073741824' }] }, none],
  [{ configs: [{ name: 'compression.type', value: 'producer' }] }, none],
  [{ configs: [{ name: 'delete.retention.ms', value: '86400000' }] }, none],
  [{ configs: [{ name: 'max.message.bytes', value: '1048588' }] }, none],
  [{ configs: [{ name: 'max.message.bytes', value: '2000000' }] }, none],
  [{ configs: [{ name: 'max.message.bytes', value: '300000000' }] }, ErrorCode.invalidConfig],
  [{ configs: [{ name: 'retention.ms', value: '9223372036854775807' }] }, none],
])('a topic with %j is only validated', (topic, errorCode) => {
  const { client, names } = start(['a']).connect('a')
  const { topics } = client.call(createTopics, { topics: [{ name: 't', ...topic }], validatesOnly: true })
  expect([topics, names()]).toMatchObject([[{ errorCode }], ['file']])
})

test.each(everyNth([0, 1, 2], 2))('only the creator of a topic deletes records of partition %i', (index) => {
  const { cluster, connect } = start()
  connect('a').create('t', 3)
  cluster.run(5000)
  const batch = encodeBatch(Array.from({ length: 5000 }, () => ({ value: 'v' })))
  const node = ['a', 'b', 'c'].find((one) => produced(connect(one).client, batch, 't', index).errorCode === none)!
  const trim = (offset: number, { client } = connect(node)) =>
    client.call(deleteRecords, { topics: [{ name: 't', partitions: [{ index, offset }] }] }).topics[0]!.partitions[0]!
  const refusals = [trim(1, connect(node, 'bob')), trim(1, connect(node === 'a' ? 'b' : 'a')), trim(5001), trim(-2)]
  const { notLeaderOrFollower, offsetOutOfRange } = ErrorCode
  expect(refusals.map(({ errorCode }) => errorCode)).toEqual([
    denied,
    notLeaderOrFollower,
    offsetOutOfRange,
    offsetOutOfRange,
  ])
  expect([trim(10), trim(5)]).toMatchObject([{ lowWatermark: 10 }, { lowWatermark: 10 }])
  expect(fetched(connect(node).client, 9, { name: 't', index }).errorCode).toBe(offsetOutOfRange)
  expect(fetched(connect(node).client, 10, { name: 't', index }).records[0]!.offset).toBe(10)
  expect(trim(-1)).toMatchObject({ errorCode: none, lowWatermark: 5000 })
})

function limitByOperator(cluster: TestCluster, maxBytes: number): void {
  const admin = new DestinationAdmin('stream', adminServices(cluster.machine('a').broker), 'a')
  void admin.declare('s', { ...streamDefaults, compact: true, compactAfterSeconds: 2, maxBytes })
  cluster.run(1000)
}

test('a full topic that only compacts refuses records, and keeps its oldest keys', () => {
  const { cluster, connect } = start(['a'])
  const { client } = connect('a')
  const settings = { 'cleanup.policy': 'compact', 'min.compaction.lag.ms': '2000' }
  const configs = Object.entries(settings).map(([name, value]) => ({ name, value }))
  client.call(createTopics, { topics: [{ name: 's', configs }] })
  limitByOperator(cluster, 2500)
  const put = (key: string): number => produced(client, encodeBatch([{ key, value: 'v'.repeat(1000) }])).errorCode
  expect(['a', 'b', 'b', 'c'].map(put)).toEqual([none, none, none, ErrorCode.notEnoughReplicas])
  cluster.run(5000)
  expect([put('c'), ...fetched(client).records.map(({ key }) => key)]).toEqual([none, 'a', 'b', 'c'])
  limitByOperator(cluster, 1500)
  expect(fetched(client).records).toHaveLength(3)
})

test('a full topic that only compacts takes tombstones, and so gets room again', () => {
  const { cluster, connect } = start(['a'])
  const { client } = connect('a')
  const settings = { 'cleanup.policy': 'compact', 'min.compaction.lag.ms': '2000' }
  const configs = Object.entries(settings).map(([name, value]) => ({ name, value }))
  client.call(createTopics, { topics: [{ name: 's', configs }] })
  limitByOperator(cluster, 1500)
  const put = (key: string): number => produced(client, encodeBatch([{ key, value: 'v'.repeat(1000) }])).errorCode
  expect(['a', 'b', 'c'].map(put)).toEqual([none, none, ErrorCode.notEnoughReplicas])
  expect(produced(client, encodeBatch([{ key: 'a', value: null }])).errorCode).toBe(none)
  cluster.run(5000)
  expect([put('c'), ...fetched(client).records.map(({ key }) => key)]).toEqual([none, 'b', 'a', 'c'])
})

test('changes of topics and their refusals are audited', () => {
  const { cluster, connect } = start(['a'])
  const ann = connect('a')
  const events: AuditEvent[] = []
  const audit: Pick<Audit, 'write' | 'refused'> = {
    write: (event) => void events.push(event),
    refused: (_, event) => void events.push(event()),
  }
  cluster.machine('a').broker.parts.access.audit = audit as Audit
  expect([ann.create('t'), ann.delete('t'), ann.delete('file')]).toEqual([none, none, denied])
  expect(events).toMatchObject([
    {
      event: 'administration',
      action: 'create',
      party: { user: 'ann', protocol: 'kafka' },
      target: { stream: '$stream/t' },
    },
    { event: 'administration', action: 'delete' },
    { event: 'refused', topic: '$stream/file' },
  ])
})

test('a topic that is created again has another id', () => {
  const { connect } = start()
  const [a, b] = [connect('a'), connect('b')]
  a.create('t')
  const former = b.show('t').id
  expect([a.delete('t'), a.create('t')]).toEqual([none, none])
  const { id } = a.show('t')
  const errors = [former, id].map((each) => b.client.call(metadata, { topics: [{ id: each }] }).topics[0]!.errorCode)
  expect(errors).toEqual([ErrorCode.unknownTopicId, none])
})
