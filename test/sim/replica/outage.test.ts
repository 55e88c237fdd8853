import type { Packet } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import { publishAll } from '../../../src/admin/messages/publishing.ts'
import { adminServices } from '../../../src/admin/services.ts'
import { type Definition, streamDefaults } from '../../../src/destinations/definition.ts'
import { offsetCommit } from '../../../src/protocols/kafka/groups/offsets.ts'
import { produce } from '../../../src/protocols/kafka/tables/produce.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { parseFilter } from '../../../src/base/message/topic.ts'
import type { SessionOptions, TestClient } from '../../cluster/support/client.ts'
import type { TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { kafkaOf, KafkaTestClient } from '../../protocols/kafka/support/client.ts'
import { encodeBatch, produced, produceRequest } from '../../protocols/kafka/support/record-batches.ts'
import { Deployment } from './deployment.ts'

const persistent = { clean: false, expirySeconds: 1000 } as const
/** `replica.timeoutSeconds` of a deployment, and the latency of its network. */
const answerMs = 2000 + 50
const destinations = new Map<string, Definition>([['$stream/s', { ...streamDefaults, filter: 's' }]])

/** The last node has a persistent subscriber of `stored`. */
function started(nodes: readonly string[] = ['a'], options: TestClusterOptions = {}) {
  const site = new Deployment(nodes, { destinations, ...options })
  site.devices.length = 0
  site.begin()
  const subscriber = site.persistentSubscriber(nodes.at(-1)!, 'subscriber', 'stored')
  site.run(500)
  return { site, subscriber, cut: site.database.cut }
}

describe('a request that waits when the outage begins ends its connection', () => {
  const withId = { userProperties: { 'producer-id': 'p', 'message-id': '1' } }
  test.each<[string, SessionOptions, (client: TestClient) => unknown, delivered: string[]]>([
    ['QoS 1', {}, (client) => client.publish('stored', 'm', 1), ['m']],
    ['QoS 2', persistent, (client) => client.publish('stored', 'm', 2), ['m']],
    ['QoS 1 of 3.1.1', { version: 4 }, (client) => client.publish('stored', 'm', 1), ['m']],
    ['QoS 2 of 3.1.1', { version: 4, clean: false }, (client) => client.publish('stored', 'm', 2), ['m']],
    ['a message with an id', {}, (client) => client.publish('stored', 'm', 1, withId), ['m']],
    ['a message for a stream', {}, (client) => client.publish('s', 'm', 1), []],
    ['a commit', {}, (client) => client.publish('$tx/1/$commit', '', 1), ['half']],
    ['SUBSCRIBE', persistent, (client) => client.subscribe('other'), []],
    ['UNSUBSCRIBE', persistent, (client) => client.unsubscribe('own'), []],
  ])('%s', (_name, options, request, delivered) => {
    const { site, subscriber, cut } = started()
    const client = site.client('a', 'client', options)
    site.subscribe(client, 'own')
    site.publish(client, '$tx/1/stored', ['half'])
    site.run(100)
    cut.add('a')
    request(client)
    site.until(() => client.state === 'closed', answerMs)
    expect([client.acked.length, client.subacks.length]).toEqual([1, 1])
    expect(client.reason).toBe(options.version === 4 ? 0 : Reason.serverBusy)
    cut.clear()
    site.run(2000)
    expect(subscriber.texts).toEqual(delivered)
  })

  test('CONNECT', () => {
    const { site, cut } = started()
    cut.add('a')
    const client = site.dial('a', 'client', persistent)
    site.until(() => client.state === 'closed', answerMs)
    expect(client.reason).toBe(Reason.serverUnavailable)
  })
})

test('a short outage only delays acknowledgements', () => {
  const { site, cut } = started()
  const client = site.client('a', 'client')
  cut.add('a')
  client.publish('stored', 'm')
  site.run(500)
  cut.clear()
  site.run(5000)
  expect([client.state, client.acked]).toEqual(['connected', [{ id: 1, reason: 0 }]])
})

describe('during an outage', () => {
  test('a refused message is never delivered, and others need no replica', () => {
    const { site, subscriber, cut } = started()
    const client = site.client('a', 'client')
    site.subscribe(client, 'live', 1)
    cut.add('a')
    site.run(answerMs)
    site.publish(client, 'stored', ['refused'])
    site.publish(client, 'live', ['live'])
    cut.clear()
    site.run(2000)
    expect(client.acked.map(({ reason }) => reason)).toEqual([Reason.quotaExceeded, 0])
    expect([client.texts, subscriber.texts]).toEqual([['live'], []])
  })

  test.each<[string, string, SessionOptions]>([
    ['a new persistent session', 'new', persistent],
    ['a will', 'new', { will: { topic: 'stored', payload: 'will' } }],
    ['a resumed session', 'subscriber', persistent],
    ['a clean start that would end a session', 'subscriber', {}],
  ])('%s is refused at once, and changes nothing', (_name, id, options) => {
    const { site, subscriber, cut } = started()
    cut.add('a')
    site.run(answerMs)
    const client = site.dial('a', id, options)
    site.until(() => client.state === 'closed', 50)
    expect([client.reason, subscriber.state]).toEqual([Reason.serverUnavailable, 'connected'])
  })

  test('a request that begins later and waits ends its connection too', () => {
    const { site, subscriber, cut } = started()
    cut.add('a')
    site.run(10_000)
    subscriber.unsubscribe('stored')
    site.run(300)
    expect(subscriber.state).toBe('closed')
  })

  test('a subscriber that waits for PUBREL stays connected, and others are served', () => {
    const { site, cut } = started()
    const receiver = site.client('a', 'receiver', { ...persistent, acks: false })
    const packets: Packet[] = []
    site.subscribe(receiver, 'once')
    receiver.onPacket = (packet) => packets.push(packet)
    const other = site.client('a', 'other')
    site.publish(other, 'once', ['m'], 2)
    site.run(100)
    cut.add('a')
    for (const packet of packets) if (packet.cmd === 'publish') receiver.answer(packet)
    site.run(5000)
    site.subscribe(other, 'live')
    site.publish(other, 'live', ['m'])
    expect([receiver.state, packets.map(({ cmd }) => cmd)]).toEqual(['connected', ['publish']])
    cut.clear()
    site.until(() => packets.at(-1)?.cmd === 'pubrel')
  })

  test('a publisher that needs only the disk is not queued behind a disconnected one', () => {
    const durabilityByTopic = [{ filter: parseFilter('local').filter, durability: 'fsync' }] as const
    const { site, cut } = started(['a'], {
      keeping: { durability: 'replicated', durabilityByTopic, overflow: 'reject' },
    })
    site.persistentSubscriber('a', 'reader', 'local', 1)
    const [first, second] = [site.client('a', 'first'), site.client('a', 'second')]
    cut.add('a')
    first.publish('stored', 'm')
    second.publish('local', 'm')
    second.subscribe('live')
    site.run(answerMs)
    expect([first.state, second.subacks, second.acked]).toEqual(['closed', [2], [{ id: 1, reason: 0 }]])
  })

  test('a clean session can begin to read a stream', () => {
    const { site, cut } = started()
    const reader = site.client('a', 'reader')
    cut.add('a')
    reader.subscribe('$share/group/$stream/s')
    site.until(() => reader.granted !== undefined, answerMs)
    expect(reader.granted).toBe(1)
  })
})

describe.each([1, 2] as const)('a message with QoS %i for another node', (qos) => {
  function forwarded(lacksDatabase: readonly string[]) {
    const { site, subscriber, cut } = started(['a', 'b'])
    const client = site.client('a', 'client')
    for (const node of lacksDatabase) cut.add(node)
    client.publish('stored', 'first', qos)
    site.until(() => client.acked.length > 0 || client.state === 'closed', answerMs + 300)
    const next = site.client('a', 'next')
    site.publish(next, 'stored', ['second'], qos)
    cut.clear()
    site.run(3000)
    return { first: client.acked[0]?.reason, second: next.acked[0]?.reason, delivered: subscriber.texts }
  }

  test('is stored by the first node if only the other one lacks the database', () => {
    expect(forwarded(['b'])).toEqual({ first: 0, second: 0, delivered: ['first', 'second'] })
  })

  test('ends the connection if both lack it, and the next one is refused', () => {
    expect(forwarded(['a', 'b'])).toEqual({ first: undefined, second: Reason.quotaExceeded, delivered: ['first'] })
  })
})

test('a Kafka producer learns which records are in the log, and its repetition adds none', () => {
  const { site, cut } = started()
  const client = new KafkaTestClient(kafkaOf(site.machine('a').broker), (isDone) => site.until(isDone))
  const batch = (sequence: number): Buffer => encodeBatch([{ value: 'v' }], { producer: 7, sequence })
  produced(client, batch(0))
  cut.add('a')
  const waiting = client.send(produce, produceRequest(batch(1)))
  site.until(() => waiting.response !== undefined, answerMs)
  const answers = [waiting.response?.topics[0]?.partitions[0], produced(client, batch(1)), produced(client, batch(2))]
  expect(answers.map((answer) => answer?.errorCode)).toEqual([
    ErrorCode.notEnoughReplicasAfterAppend,
    ErrorCode.notEnoughReplicasAfterAppend,
    ErrorCode.notEnoughReplicas,
  ])
  cut.clear()
  site.run(2000)
  expect([1, 2].map((sequence) => produced(client, batch(sequence)).baseOffset)).toEqual([1, 2])
})

test('a Kafka consumer is told to commit its offset again', () => {
  const { site, cut } = started()
  const client = new KafkaTestClient(kafkaOf(site.machine('a').broker), (isDone) => site.until(isDone, answerMs))
  const commit = (offset: number): number | undefined => {
    const request = { group: 'g', topics: [{ name: 's', partitions: [{ index: 0, offset }] }] }
    return client.call(offsetCommit, request).topics[0]?.partitions[0]?.errorCode
  }
  produced(client, encodeBatch([{ value: 'v' }]))
  expect(commit(0)).toBe(ErrorCode.none)
  cut.add('a')
  expect(commit(1)).toBe(ErrorCode.coordinatorLoadInProgress)
})

test('the admin API says that a change applies, and then refuses messages like the library', async () => {
  const { site, subscriber, cut } = started()
  const { broker } = site.machine('a')
  const publish = (payload: string) =>
    publishAll(adminServices(broker), [{ topic: 'stored', payload, qos: 1 }], { dryRun: false, skipInvalid: false })
  cut.add('a')
  const waiting = publish('first')
  site.run(answerMs)
  await expect(waiting).rejects.toMatchObject({ status: 503, code: 'not-stored' })
  expect(await publish('second')).toMatchObject({ accepted: 0, stopped: { reason: 'the replica is unreachable' } })
  expect(broker.inject({ topic: 'stored', payload: Buffer.from('third'), qos: 1, retain: false })).toBe(false)
  cut.clear()
  site.run(2000)
  expect(subscriber.texts).toEqual(['first'])
})
