import { gzipSync } from 'node:zlib'
import { describe, expect, test, vi } from 'vitest'
import { Denied } from '../../../src/clients/connections/hooks.ts'
import { type Action, compileRules } from '../../../src/clients/access/rules/rules.ts'
import { fetch } from '../../../src/protocols/kafka/records/fetch.ts'
import { listOffsets } from '../../../src/protocols/kafka/records/list-offsets.ts'
import { initProducerId } from '../../../src/protocols/kafka/tables/init-producer-id.ts'
import { produce } from '../../../src/protocols/kafka/tables/produce.ts'
import { topicIdOf } from '../../../src/protocols/kafka/topics.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { DestinationCluster, stream } from '../../destinations/destination-cluster.ts'
import { DestinationBroker, numbers } from '../../destinations/kit.ts'
import { kafkaOf, KafkaTestClient } from './support/client.ts'
import {
  decodeBatch,
  encodeBatch,
  fetched,
  produced,
  produceRequest,
  type TestRecord,
} from './support/record-batches.ts'
import { deleteRecords } from '../../../src/protocols/kafka/records/delete-records.ts'
import { createTopics } from '../../../src/protocols/kafka/admin/apis.ts'
import { pollTimeoutMs } from '../../support/timeouts.ts'

function start(...settings: Parameters<typeof DestinationBroker.stream>) {
  const server = DestinationBroker.stream(...settings)
  const client = new KafkaTestClient(kafkaOf(server.broker), () => server.runTurns())
  const deny = (action: Action, topic: string): void => {
    const who = { everybody: true } as const
    const policy = compileRules([
      { effect: 'allow', who, actions: ['publish', 'subscribe', 'receive'], topics: ['#', '$stream/#'] },
      { effect: 'deny', who, actions: [action], topics: [topic] },
    ])
    server.broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
  }
  return { server, client, deny }
}

function restartable(settings = {}) {
  const cluster = new DestinationCluster('ab', { withBroker: kafkaOf }).configure(stream, { node: 'a', ...settings })
  const client = () => new KafkaTestClient(kafkaOf(cluster.machine('a').broker), (done) => cluster.until(done))
  const restart = (afterMs = 3000): void => {
    cluster.run(afterMs)
    cluster.powerCycle('a')
    cluster.run(3000)
  }
  return { client, restart, cluster }
}

const values = (count: number): TestRecord[] => numbers(0, count).map((value) => ({ value }))
const one = encodeBatch(values(1))
const numbered = (sequence: number, epoch = 0) => encodeBatch(values(2), { producer: 7, epoch, sequence })
const offsetAt = (client: KafkaTestClient, timestamp: number) =>
  client.call(listOffsets, { topics: [{ name: 's', partitions: [{ timestamp }] }] }).topics[0]!.partitions[0]!.offset

describe('Produce', () => {
  test.each([0, 5000])('records come back unchanged, with %i after them', (more) => {
    const { client, server } = start()
    const texts = [null, '', 'a', '\0', '\xff\xfe', '\xc3\xa4', 'x'.repeat(300)]
    const names = ['', 'a', 'a', '\xff', 'ts', 'kafka-key', 'kafka-null', 'kafka-header', 'mqtt-topics', 'tx-check']
    const records = texts.flatMap((key, at) =>
      texts.map((value) => ({
        key,
        value,
        timestamp: [1.9e12, -1, 0][at % 3]!,
        headers: names.slice(at * 2).map((name) => [name, value] as const),
      })),
    )
    expect(produced(client, encodeBatch(records))).toMatchObject({ errorCode: 0, baseOffset: 0 })
    server.fill(more)
    expect(fetched(client).records.slice(0, records.length)).toMatchObject(records)
    server.broker.checkInvariants()
  })

  test('records that differ only in their values come back unchanged from a segment', () => {
    const { client, server } = start()
    const records = Array.from({ length: 300 }, (_, at) => ({
      key: `k${at >> 4}`,
      value: at % 13 === 0 ? null : 'v'.repeat([1, 2, 200, 200, 0, 3, 9000][at % 7]!),
      timestamp: at >> 5,
      headers: [['a', 'b'] as const],
    }))
    produced(client, encodeBatch(records))
    server.fill(5000)
    expect(fetched(client).records.slice(0, records.length)).toMatchObject(records)
  })

  test('a record enters only its stream, where MQTT clients read it', () => {
    const { client, server } = start()
    const [reader, other] = [server.consumer('reader'), server.consumer('other', { filter: '$stream/#' })]
    produced(client, encodeBatch([{ key: 'k', value: 'v', timestamp: 5, headers: [['a', 'b']] }]))
    expect([reader.take(), other.take()]).toEqual([['v'], []])
    expect(reader.open[0]!.properties!.userProperties).toMatchObject({ 'kafka-key': 'k', 'kafka-ts': '5', a: 'b' })
  })

  test.each([
    ['corruptMessage', Buffer.from(one).fill(0, 17, 21)],
    ['unsupportedForMessageFormat', Buffer.from(one).fill(1, 16, 17)],
    ['invalidRecord', Buffer.concat([one, one])],
    ['invalidRecord', encodeBatch(values(1), { attributes: 16 })],
    ['invalidRecord', encodeBatch(values(1), { attributes: 48, producer: 1, sequence: 0 })],
    ['notEnoughReplicas', numbered(2)],
  ] as const)('refuses a whole batch with %s', (error, batch) => {
    const { client, server } = start()
    expect(produced(client, batch)).toMatchObject({ errorCode: ErrorCode[error], recordErrors: [] })
    expect(server.destination.messages).toBe(0)
  })

  test('a request may have more than one packet, as those of Sarama and KafkaJS do', () => {
    const { client, server } = start({}, { limits: { packetBytes: 2_000_000 } })
    const batch = encodeBatch(Array.from({ length: 5 }, () => ({ value: 'v'.repeat(1e6) })))
    expect([produced(client, batch).errorCode, server.destination.messages]).toEqual([ErrorCode.none, 5])
    server.broker.parts.turn.input.maxBytes = 16e6
    expect(() => produced(client, batch)).toThrow('closed')
  })

  test('closes the connection if records expand too much', () => {
    const batch = encodeBatch(values(1), { attributes: 1, transform: () => gzipSync(Buffer.alloc(17e6), { level: 1 }) })
    const { client } = start({}, { limits: { packetBytes: 2_000_000 } })
    expect(() => produced(client, batch)).toThrow('closed')
  })

  test('batches in flight behind one that a move has refused get the same error', () => {
    const { client, server } = start()
    produced(client, numbered(0))
    vi.spyOn(server.broker.destinations.directory, 'isCopied').mockReturnValueOnce(true)
    for (const sequence of [2, 4, 6, 8, 10])
      expect(produced(client, numbered(sequence)).errorCode).toBe(ErrorCode.notLeaderOrFollower)
    expect(produced(client, numbered(4)).errorCode).toBe(ErrorCode.outOfOrderSequenceNumber)
    expect(produced(client, numbered(2)).baseOffset).toBe(2)
  })

  test.each([
    [
      [6, 8, 6, 8],
      [-1, -1, 0, 2],
    ],
    [
      [8, 6, 8, 6, 8],
      [-1, -1, -1, 0, 2],
    ],
    [
      [2, 0, 2],
      [-1, 0, 2],
    ],
  ])('an unknown producer that sends %j continues with its earliest batch', (sequences, offsets) => {
    const { client } = start()
    expect(sequences.map((sequence) => produced(client, numbered(sequence)))).toMatchObject(
      offsets.map((baseOffset) => ({ baseOffset, errorCode: baseOffset < 0 ? ErrorCode.notEnoughReplicas : 0 })),
    )
  })

  test.each([0, 6])('nothing overtakes the refused first batch %i', (first) => {
    const { client } = start()
    produced(client, numbered(first).fill(0, 17, 21))
    for (let round = 0; round < 3; round++)
      expect(produced(client, numbered(first + 2)).errorCode).toBe(ErrorCode.outOfOrderSequenceNumber)
    expect(produced(client, numbered(first)).baseOffset).toBe(0)
  })

  test('a producer continues after a start from a store that lacks its last batches', () => {
    const { client, restart } = restartable()
    produced(client(), numbered(0))
    restart()
    expect([6, 6, 12, 12].map((sequence) => produced(client(), numbered(sequence)).baseOffset)).toEqual([-1, 2, -1, -1])
  })

  test('checks sequences and epochs, also on a full disk', () => {
    const { client, server } = start()
    const full = vi.spyOn(server.broker.parts.store, 'full', 'get')
    for (const [sequence, epoch, isFull, error, baseOffset] of [
      [0, 0, true, 'notEnoughReplicas', -1],
      [2, 0, false, 'notEnoughReplicas', -1],
      [0, 0, false, 'none', 0],
      [2, 0, false, 'none', 2],
      [0, 0, true, 'none', 0],
      [6, 0, false, 'outOfOrderSequenceNumber', -1],
      [0, 1, false, 'none', 4],
      [4, 0, false, 'invalidProducerEpoch', -1],
    ] as const) {
      full.mockReturnValue(isFull)
      expect(produced(client, numbered(sequence, epoch))).toMatchObject({ errorCode: ErrorCode[error], baseOffset })
    }
    let drawn = 0
    server.broker.parts.host.random.below = () => drawn++
    expect(client.call(initProducerId, {}).producerId).not.toBe(client.call(initProducerId, {}).producerId)
    server.broker.destinations.delete(stream)
    expect(produced(client, one).errorCode).toBe(ErrorCode.unknownTopicOrPartition)
  })

  test('sequences and timestamps survive crashes and a move', () => {
    const cluster = new DestinationCluster('ab', { withBroker: kafkaOf })
      .configure(stream, { node: 'a' })
      .withSmallTail(stream)
    const at = (node: string) =>
      new KafkaTestClient(kafkaOf(cluster.machine(node).broker), (done) => cluster.until(done))
    const batch = encodeBatch(values(20).with(3, { value: '', timestamp: 9e12 }), { producer: 7, sequence: 0 })
    const repeat = (node: string): void => {
      expect(produced(at(node), batch)).toMatchObject({ errorCode: 0, baseOffset: 0 })
      cluster.powerCycle(node)
      cluster.run(3000)
      expect([offsetAt(at(node), -1), offsetAt(at(node), 8e12)]).toEqual([20, 3])
    }
    expect(produced(at('b'), batch).errorCode).toBe(ErrorCode.notLeaderOrFollower)
    for (const node of 'aa') repeat(node)
    const result = cluster.drain('a')
    cluster.until(() => result() !== undefined, 60_000)
    cluster.run(1000)
    for (const node of 'bb') repeat(node)
  })

  test.each([[[5000]], [[3, 1500, 2, 1500, 1]], [[66_000, 1]]])('batches of %j records survive a crash', (sizes) => {
    const { client, restart } = restartable()
    const all = values(sizes.reduce((sum, size) => sum + size))
    let end = 0
    for (const size of sizes) {
      const baseOffset = end
      expect(produced(client(), encodeBatch(all.slice(end, (end += size))))).toMatchObject({ errorCode: 0, baseOffset })
    }
    restart(0)
    const read = []
    while (read.length < end) {
      const { records } = fetched(client(), read.length)
      expect(records[0]).toMatchObject({ offset: read.length })
      for (const { value } of records) read.push({ value })
    }
    // Much faster than a comparison of the objects.
    expect(JSON.stringify(read)).toBe(JSON.stringify(all))
  })

  test('the offsets of a large batch stay used after its deletion and a crash', () => {
    const { client, restart, cluster } = restartable()
    // More bytes would cause a checkpoint, which also stores the end.
    cluster.withSmallTail(stream)
    produced(client(), encodeBatch(values(3)))
    cluster.destination(stream).logs[0]!.removeBefore(3)
    restart(100)
    expect([offsetAt(client(), -2), produced(client(), one).baseOffset]).toEqual([3, 3])
  })

  test('a hook sees each record, and batches keep their order', async () => {
    const authorizePublish = async (_: unknown, { payload }: { payload: Uint8Array }) => {
      await Promise.resolve()
      if (Buffer.from(payload).toString() === '3') throw new Denied()
      return true
    }
    const { client, server } = start({}, { hooks: { authorizePublish } })
    const calls = [3, 4, 1].map((count) => client.send(produce, produceRequest(encodeBatch(values(count)))))
    await vi.waitFor(
      () => {
        server.runTurns()
        expect(calls.map(({ response }) => response?.topics[0]!.partitions[0]!.baseOffset)).toEqual([0, -1, 3])
      },
      { interval: 1, timeout: pollTimeoutMs },
    )
  })

  test('obeys changed rules', () => {
    const { client, deny } = start()
    produced(client, one)
    deny('publish', '$stream/#')
    for (const name of ['s', 'absent'])
      expect(produced(client, one, name).errorCode).toBe(ErrorCode.topicAuthorizationFailed)
  })
})

describe('Fetch', () => {
  const poll = { maxWaitMs: 5000, minBytes: 1, topics: [{ id: topicIdOf('s'), partitions: [{ offset: 0 }] }] }

  test('a device cannot choose its key or topic', () => {
    const { client, server } = start({ key: 'level:2' })
    const own = { 'kafka-ts': '1', 'kafka-key': 'b' }
    server.publish('v', 't/a', { userProperties: { ...own, 'mqtt-topic': 't/b' }, payloadFormatIndicator: true })
    expect(fetched(client).records).toMatchObject([
      { key: 'a', headers: [...Object.entries(own), ['mqtt-topic', 't/a']] },
    ])
  })

  test('a producer cannot set mqtt-topic, also over MQTT', () => {
    const { client, server } = start()
    const claims = ['t/b', '\xff', null]
    produced(client, encodeBatch([{ value: 'v', headers: claims.map((value) => ['mqtt-topic', value] as const) }]))
    for (const own of [{ 'mqtt-topic': 't/b' }, { 'kafka-header': 'bXF0dC10 b3BpYw:dC9i' }])
      server.publish('v', '$stream/s', { userProperties: { 'kafka-ts': '1', ...own } })
    expect(fetched(client).records.map(({ headers }) => headers)).toEqual(
      [claims, ['t/b'], ['t/b']].map((all) => all.map((value) => ['producer-mqtt-topic', value])),
    )
  })

  test.each([
    ['message', 'none', 1],
    ['time', 'none', 0],
    ['deletion', 'unknownTopicOrPartition', 0],
    ['denial', 'topicAuthorizationFailed', 0],
  ] as const)('waits for a %s', (event, error, count) => {
    const { client, server, deny } = start()
    const call = client.send(fetch, poll)
    server.advance(1000)
    expect(call.response).toBeUndefined()
    if (event === 'denial') deny('subscribe', stream)
    if (event === 'time') server.advance(4200)
    else if (event === 'deletion') server.broker.destinations.delete(stream)
    else server.fill(1)
    server.runTurns()
    const { errorCode, records } = call.response!.topics[0]!.partitions[0]!
    expect([errorCode, decodeBatch(records).records.length]).toEqual([ErrorCode[error], count])
  })

  test('passes over forbidden and expired messages, also at the end', () => {
    const { client, server, deny } = start()
    deny('receive', 't/0')
    server.fill(3, (n) => `t/${n % 2}`)
    server.publish('', 't/1', { messageExpiryInterval: 1 })
    server.advance(2000)
    expect(fetched(client)).toMatchObject({ records: [{ offset: 1 }], next: 4, highWatermark: 4 })
    for (const offset of [2, 2]) expect(fetched(client, offset)).toMatchObject({ records: [], next: 4 })
    deny('receive', 't/9')
    expect(fetched(client, 2).records).toMatchObject([{ offset: 2 }])
  })

  test.for([
    ['$stream/#', 'topicAuthorizationFailed', []],
    ['t/1', 'none', [1]],
  ] as const)('by a user who may receive only %s gives %s', ([topic, error, offsets]) => {
    const { client, server } = start()
    server.fill(3, (n) => `t/${n % 2}`)
    const who = { everybody: true } as const
    const policy = compileRules([
      { effect: 'allow', who, actions: ['subscribe'], topics: ['$stream/#'] },
      { effect: 'allow', who, actions: ['receive'], topics: [topic] },
    ])
    server.broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
    expect(fetched(client)).toMatchObject({
      errorCode: ErrorCode[error],
      records: offsets.map((offset) => ({ offset })),
    })
  })

  test('that is repeated on the wrong node gets an empty answer in turns with the error', () => {
    const client = restartable({ node: 'b' }).client()
    const errorOf = (sessionEpoch: number): number =>
      client.call(fetch, { ...poll, sessionEpoch }).topics[0]!.partitions[0]!.errorCode
    expect([0, 0, 0, 0, -1, -1].map(errorOf)).toEqual([6, 0, 6, 0, 6, 6])
  })

  test('keeps to sizes and to the range of offsets', () => {
    const { client, server } = start({ maxMessages: 5 })
    server.fill(8)
    expect(fetched(client, 4, { maxBytes: 1 })).toMatchObject({ records: [{ value: '4' }], next: 5, logStartOffset: 3 })
    expect([2, 3, 8, 9].map((offset) => fetched(client, offset).errorCode)).toEqual([1, 0, 0, 1])
  })
})

test('ListOffsets finds timestamps that are not in order', () => {
  const { client } = start()
  const times = Array.from({ length: 9000 }, (_, at) => at + ((at * 7919) % 3001))
  produced(client, encodeBatch(times.map((timestamp) => ({ value: '', timestamp }))))
  for (const ms of [0, 4000, 9000, 11_500, 20_000])
    expect(offsetAt(client, ms)).toBe(times.findIndex((time) => time >= ms))
  expect([-1, -2, -3].map((place) => offsetAt(client, place))).toEqual([9000, 0, times.indexOf(Math.max(...times))])
})

test.each<[string, (client: KafkaTestClient) => number | undefined, number]>([
  ['the end offset', (client) => offsetAt(client, -1), 3],
  ['the offset of the latest time', (client) => offsetAt(client, -3), 2],
  [
    'DeleteRecords up to the end',
    (client) =>
      client.call(deleteRecords, { topics: [{ name: 's', partitions: [{ offset: -1 }] }] }).topics[0]?.partitions[0]
        ?.lowWatermark,
    3,
  ],
])('%s includes QoS 0 messages whose sync was deferred', (_, ask, expected) => {
  const cluster = new DestinationCluster('a', { withBroker: kafkaOf })
  const client = new KafkaTestClient(kafkaOf(cluster.machine('a').broker), (done) => cluster.until(done))
  client.call(createTopics, { topics: [{ name: 's', partitions: 1 }] })
  const sensor = cluster.client('a', 'sensor')
  // Only the first message is synced at once, because no reader follows it.
  for (const payload of numbers(0, 3)) {
    sensor.publish('$stream/s', payload, 0)
    cluster.run(100)
  }
  expect(ask(client)).toBe(expected)
})

test('what retention has deleted of a compacted stream is out of range, also after a restart', () => {
  const { client, restart } = restartable({ compact: true, maxMessages: 5 })
  produced(client(), encodeBatch(numbers(0, 20).map((key) => ({ key, value: '' }))))
  for (let round = 0; round < 2; round++) {
    restart()
    expect([14, 15].map((offset) => fetched(client(), offset).errorCode)).toEqual([ErrorCode.offsetOutOfRange, 0])
  }
})

test('compaction uses the keys of records, and keeps a tombstone for a day', () => {
  const { client, server } = start({ compact: true, compactAfterSeconds: 0 })
  const keys = ['a', '\xff', '\xfe', '\xff', 'a']
  produced(client, encodeBatch(keys.map((key, at) => ({ key, value: at < 4 ? '' : null }))))
  expect(produced(client, one).errorCode).toBe(ErrorCode.invalidRecord)
  expect(fetched(client).records).toMatchObject([{ offset: 2 }, { offset: 3 }, { offset: 4, value: null }])
  const arrivals = server.destination.arrivals!
  const laterMs = arrivals.nowMs + 86_401_000
  vi.spyOn(arrivals, 'nowMs', 'get').mockReturnValue(laterMs)
  server.advance(200)
  expect(fetched(client)).toMatchObject({ records: [{ offset: 2 }, { offset: 3 }], next: 5 })
})
