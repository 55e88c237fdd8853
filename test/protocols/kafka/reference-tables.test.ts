// Checks each row of the two tables with the column "Support" in docs/reference/kafka.md.
import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { alterConfigs, createTopics, deleteTopics, describeConfigs } from '../../../src/protocols/kafka/admin/apis.ts'
import { topicSettings } from '../../../src/protocols/kafka/admin/topic-settings.ts'
import { offsetCommit } from '../../../src/protocols/kafka/groups/offsets.ts'
import { missingApis } from '../../../src/protocols/kafka/missing-apis.ts'
import { deleteRecords } from '../../../src/protocols/kafka/records/delete-records.ts'
import { fetch } from '../../../src/protocols/kafka/records/fetch.ts'
import { listOffsets } from '../../../src/protocols/kafka/records/list-offsets.ts'
import { apiVersions } from '../../../src/protocols/kafka/tables/api-versions.ts'
import { findCoordinator } from '../../../src/protocols/kafka/groups/membership.ts'
import { initProducerId } from '../../../src/protocols/kafka/tables/init-producer-id.ts'
import { produce } from '../../../src/protocols/kafka/tables/produce.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { kafkaOf, type Request } from './support/client.ts'
import { Consumer } from './support/consumer.ts'
import { decodeBatch, encodeBatch, fetched, produced, produceRequest } from './support/record-batches.ts'

type Settings = Readonly<Record<string, string>>

const { none } = ErrorCode
const page = readFileSync(new URL('../../../docs/reference/kafka.md', import.meta.url), 'utf8')
const configsOf = (settings: Settings) => Object.entries(settings).map(([name, value]) => ({ name, value }))

/** Each name in the first column of a table, with the text of the second. */
function rowsOf(title: string): [name: string, support: string][] {
  const table = page.split('\n\n').find((block) => block.startsWith(`| ${title} `))!
  return table.split('\n').flatMap((line) => {
    const [, names = '', support = ''] = line.split('|')
    return Array.from(names.matchAll(/`(.+?)`/g), ([, name]): [string, string] => [name!, support.trim()])
  })
}

function start() {
  const warnings: string[] = []
  const cluster = new TestCluster(['a'], {
    withBroker: kafkaOf,
    logged: ({ level, message }) => void (level === 'warn' && warnings.push(message)),
  })
  cluster.run(3000)
  const { parts } = cluster.machine('a').broker
  const client = new Consumer(cluster, 'a')
  const create = (settings: Settings = {}): number =>
    client.call(createTopics, { topics: [{ name: 's', configs: configsOf(settings) }] }).topics[0]!.errorCode
  const put = (value: string | null = 'v', timestamp = 0, key = 'k'): number =>
    produced(client, encodeBatch([{ key, value, timestamp }])).errorCode
  return { cluster, parts, client, warnings, create, put }
}

describe('topic settings', () => {
  const rows = rowsOf('Setting')
  const compact = { 'cleanup.policy': 'compact' }
  const compactSoon = { ...compact, 'min.compaction.lag.ms': '1000' }
  const all = ['old', 'future', 'deleted']

  /** The value, the other settings, and the records that are left with it. */
  const effects: Record<string, readonly [string, Settings, readonly string[]]> = {
    'cleanup.policy': ['compact', { 'min.compaction.lag.ms': '1000' }, ['deleted']],
    'retention.ms': ['1000', {}, []],
    'retention.bytes': ['100', {}, ['deleted']],
    'min.compaction.lag.ms': ['1000', compact, ['deleted']],
    'max.compaction.lag.ms': ['1000', compact, ['deleted']],
    'delete.retention.ms': ['1000', compactSoon, []],
    'max.message.bytes': ['100', {}, ['deleted']],
    'message.timestamp.type': ['LogAppendTime', {}, ['now', 'now', 'deleted']],
    'message.timestamp.before.max.ms': ['5000', {}, ['future', 'deleted']],
    'message.timestamp.after.max.ms': ['5000', {}, ['old', 'deleted']],
    'message.timestamp.difference.max.ms': ['5000', {}, ['deleted']],
  }
  /** For the other settings: a value that is not the default. Without an entry, it is 100. */
  const values: Settings = {
    'min.insync.replicas': '2',
    'compression.type': 'gzip',
    'compression.gzip.level': '1',
    'compression.lz4.level': '1',
    'compression.zstd.level': '1',
    'min.cleanable.dirty.ratio': '0.1',
    'leader.replication.throttled.replicas': '*',
    'follower.replication.throttled.replicas': '*',
    'message.format.version': '3.0',
  }

  /** Produces three records with one key, and reads what is left of them. */
  function outcome(settings: Settings) {
    const { cluster, parts, client, warnings, create, put } = start()
    Object.assign(parts.store, { replica: { copied: Infinity, onOutage: () => () => {} } })
    expect(create(settings)).toBe(none)
    Object.assign(parts.store, { replica: undefined })
    const nowMs = Math.floor(parts.clock.wall())
    put('v'.repeat(200), nowMs - 60_000)
    put('v'.repeat(200), nowMs + 60_000)
    put(null, nowMs)
    cluster.run(5000)
    const { offset } = client.call(listOffsets, { topics: [{ name: 's', partitions: [{ timestamp: -2 }] }] }).topics[0]!
      .partitions[0]!
    const { records } = client.call(fetch, { topics: [{ name: 's', partitions: [{ offset }] }] }, 12).topics[0]!
      .partitions[0]!
    const left: string[] = []
    for (let rest = Buffer.from(records); rest.length > 0; rest = rest.subarray(12 + rest.readInt32BE(8)))
      for (const { value, timestamp } of decodeBatch(rest.subarray(0, 12 + rest.readInt32BE(8))).records)
        left.push(value === null ? 'deleted' : ['old', 'now', 'future'][Math.round((timestamp - nowMs) / 60_000) + 1]!)
    return { left, warnings: warnings.filter((text) => text.includes('has no effect')) }
  }

  test('the table has each setting once', () => {
    expect(rows.map(([name]) => name).toSorted()).toEqual([...topicSettings.keys()].toSorted())
  })

  test.each(rows)('%s: %s', (name, support) => {
    if (support === 'Works') {
      const [value, others, left] = effects[name]!
      expect(outcome({ ...others, [name]: value })).toEqual({ left, warnings: [] })
      expect(outcome(others).left).not.toEqual(left)
    } else {
      const value = values[name] ?? (topicSettings.get(name)!.type.accepts('true') ? 'true' : '100')
      const warnings = { Warning: [expect.stringContaining(name)], Stored: [] }[support]
      expect(outcome({ [name]: value })).toEqual({ left: all, warnings })
    }
  })

  test('a change warns of its own settings, and never of a default', () => {
    const { client, warnings, create } = start()
    create()
    const topic = { type: 2, name: 's' }
    const { configs } = client.call(describeConfigs, { resources: [topic] }).resources[0]!
    const changed = [...configs, { name: 'remote.storage.enable', value: 'TRUE' }]
    client.call(alterConfigs, { resources: [{ ...topic, configs }] })
    client.call(alterConfigs, { resources: [{ ...topic, configs: changed }] })
    expect(warnings).toEqual([expect.stringContaining('remote.storage.enable')])
  })
})

describe('options of clients', () => {
  type Started = ReturnType<typeof start>
  /** What a request gives, and what it must give. */
  type Check = (started: Started) => readonly [unknown, unknown]

  function read({ client }: Started, request: Request<typeof fetch>, maxBytes = 1000) {
    const topics = [{ name: 's', partitions: [{ maxBytes }] }]
    const answer = client.call(fetch, { ...request, topics }, 12).topics[0]!.partitions[0]!
    return { ...answer, count: decodeBatch(answer.records).records.length }
  }

  function secondsOf(started: Started, request: Request<typeof fetch>): number {
    const beginMs = started.parts.now()
    read(started, request)
    return Math.round((started.parts.now() - beginMs) / 1000)
  }

  const alter =
    (type: number): Check =>
    ({ client }) => [
      client.call(alterConfigs, { resources: [{ type, name: '1' }] }).resources[0]!.errorCode,
      ErrorCode.invalidRequest,
    ]

  /** The topic has two records. */
  const checks: Record<string, Record<string, Check>> = {
    Works: {
      acks: ({ client }) => {
        const request = produceRequest(encodeBatch([{ value: 'v' }]))
        const sent = [0, 1, -1, 2].map((acks) => client.send(produce, { ...request, acks }))
        client.cluster.run(1000)
        const errors = sent.map(({ response }) => response?.topics[0]!.partitions[0]!.errorCode)
        return [
          [errors, fetched(client).records.length],
          [[undefined, none, none, ErrorCode.invalidRequiredAcks], 5],
        ]
      },
      'enable.idempotence': ({ client }) => {
        const batch = encodeBatch([{ value: 'v' }], { producer: 1, sequence: 0 })
        return [[batch, batch].map((same) => produced(client, same).baseOffset), [2, 2]]
      },
      'isolation.level': (started) => [[0, 1].map((isolationLevel) => read(started, { isolationLevel }).count), [2, 2]],
      'fetch.min.bytes': (started) => [
        [1, 900].map((minBytes) => secondsOf(started, { minBytes, maxWaitMs: 2000 })),
        [0, 2],
      ],
      'fetch.max.wait.ms': (started) => [
        [0, 3000].map((maxWaitMs) => secondsOf(started, { minBytes: 900, maxWaitMs })),
        [0, 3],
      ],
      'fetch.max.bytes': (started) => [read(started, { maxBytes: 1 }).count, 1],
      'max.partition.fetch.bytes': (started) => [read(started, {}, 1).count, 1],
      'client.rack': (started) => {
        const { count, preferredReplica } = read(started, { rackId: 'north' })
        return [
          [count, preferredReplica],
          [2, -1],
        ]
      },
      'auto.offset.reset': ({ client }) => {
        client.call(deleteRecords, { topics: [{ name: 's', partitions: [{ offset: 1 }] }] })
        const offsets = [-2, -1, 0].map(
          (timestamp) =>
            client.call(listOffsets, { topics: [{ name: 's', partitions: [{ timestamp }] }] }).topics[0]!.partitions[0]!
              .offset,
        )
        return [
          [fetched(client).errorCode, offsets],
          [ErrorCode.offsetOutOfRange, [1, 2, 1]],
        ]
      },
      'group.instance.id': ({ cluster, client }) => {
        const later = new Consumer(cluster, 'a')
        client.claim.instanceId = later.claim.instanceId = 'pod'
        client.lead()
        later.join()()
        return [client.beat(), ErrorCode.fencedInstanceId]
      },
      'session.timeout.ms': ({ cluster, client }) => {
        client.lead({ sessionMs: 3000 })
        return [[2000, 5000].map((ms) => (cluster.run(ms), client.beat())), [none, ErrorCode.unknownMemberId]]
      },
      'transactional.id': ({ client }) => {
        client.call(findCoordinator, { keyType: 1, keys: ['t'] })
        const init = () => client.call(initProducerId, { transactionalId: 't', timeoutMs: 1000 }).producerEpoch
        return [
          [init(), init()],
          [0, 1],
        ]
      },
      validate_only: ({ client }) => {
        const request = { topics: [{ name: 'other' }], validatesOnly: true }
        return [[request, request].map((same) => client.call(createTopics, same).topics[0]!.errorCode), [none, none]]
      },
    },
    Refused: {
      'group.protocol=consumer': ({ client }) => {
        const keys = [missingApis.consumerGroupHeartbeat, missingApis.shareGroupHeartbeat].map(({ api }) => api.key)
        return [client.call(apiVersions, {}).apis.filter(({ key }) => keys.includes(key)), []]
      },
      '--replica-assignment': ({ client }) => [
        client.call(createTopics, { topics: [{ name: 'other', assignments: [{ brokerIds: [1] }] }] }).topics[0]!
          .errorCode,
        ErrorCode.invalidReplicaAssignment,
      ],
      '--entity-type brokers': alter(4),
      '--entity-type groups': alter(32),
    },
    Warning: {
      retention_time_ms: ({ client, warnings }) => {
        const request = { group: 'g', topics: [{ name: 's', partitions: [{ offset: 1 }] }] }
        const counts = [-1, 1000, 1000].map((retentionMs) => {
          client.call(offsetCommit, { ...request, retentionMs }, 4)
          return warnings.filter((text) => text.includes('retention time')).length
        })
        return [
          [counts, client.fetch().offset],
          [[0, 1, 1], 1],
        ]
      },
    },
  }

  test.each(rowsOf('Option'))('%s: %s', (name, support) => {
    const started = start()
    expect([started.create(), started.put(), started.put()]).toEqual([none, none, none])
    const [actual, expected] = checks[support]![name]!(started)
    expect(actual).toEqual(expected)
  })
})

test.each([
  ['seconds', 0.001, none, 0],
  ['milliseconds', 1, none, 0],
  ['microseconds', 1000, none, 1],
  ['nanoseconds', 1_000_000, ErrorCode.invalidTimestamp, 0],
])('two timestamps in %s', (_, factor, errorCode, warned) => {
  const { parts, warnings, create, put } = start()
  create()
  const timestamp = Math.floor(parts.clock.wall() * factor)
  expect([put('v', timestamp), put('v', timestamp)]).toEqual([errorCode, errorCode])
  expect(warnings.filter((text) => text.includes('in the future'))).toHaveLength(warned)
})

test('a topic that is created again continues its offsets, and a group keeps its position', () => {
  const { cluster, client, create, put } = start()
  expect([create(), put(), put(), client.commit(2)]).toEqual([none, none, none, none])
  client.call(deleteTopics, { names: ['s'] }, 5)
  cluster.run(2000)
  expect(create()).toBe(none)
  expect([produced(client, encodeBatch([{ value: 'v' }])).baseOffset, client.fetch().offset]).toEqual([2, 2])
})
