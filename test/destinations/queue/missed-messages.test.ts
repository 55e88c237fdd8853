import { describe, expect, test } from 'vitest'
import { api } from '../../../src/admin/api/index.ts'
import { Message } from '../../../src/base/message/message.ts'
import { defaultDeadLetterPolicy } from '../../../src/destinations/dead-letters.ts'
import { queueDefaults } from '../../../src/destinations/definition.ts'
import { SimOperator } from '../../admin/sim-operator.ts'
import type { TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { Topology } from '../../protocols/amqp/support/bindings.ts'
import { amqpOf, connectTo } from '../../protocols/amqp/support/client.ts'
import { DestinationCluster, queue } from '../destination-cluster.ts'
import { keptLetters } from './declared.ts'

function start(nodes = 'a', options: TestClusterOptions = {}) {
  const withBroker: TestClusterOptions['withBroker'] = (broker) => {
    amqpOf(broker)
    broker.parts.deadLetters.policy = defaultDeadLetterPolicy
  }
  const cluster = new DestinationCluster(nodes, { ...options, withBroker })
  cluster.run(6000)
  return { cluster, letters: () => keptLetters(cluster.machine('a').broker) }
}

describe('a queue that a worker creates by subscribing', () => {
  const job = (number: number): string => String(number).padEnd(20_000)
  const numbersOf = (texts: readonly string[]): number[] => texts.map(Number)

  test.for([
    ['the quota of its creator', { stores: 'memory', limits: { queueBytesTotal: 400_000 } }, /fair-share quota/],
    ['limits.clientQueueBytes', { limits: { clientQueueBytes: 200_000 } }, /^$/],
  ] as const)('grows to %s, and then loses no job and blocks no topic', ([, options, detail]) => {
    const { cluster, letters } = start('a', options)
    cluster.consume('a', `${queue}/t/#`).disconnect()
    const other = cluster.consume('a', 't/#')
    const numbers = Array.from({ length: 40 }, (_, at) => at)
    expect(numbers.flatMap((number) => cluster.send('a', [job(number)]))).toEqual(numbers.map(() => 0))
    expect(cluster.send('a', ['addressed'], undefined, queue)).toEqual([0x97])

    const kept = letters()
    expect(kept[0]).toMatchObject({ reason: 'queue-full' })
    expect(kept[0]!.detail ?? '').toMatch(detail)
    const worker = cluster.consume('a', queue)
    cluster.run(5000)
    expect(numbersOf([...worker.texts, ...kept.map(({ text }) => text)])).toEqual(numbers)
    expect(numbersOf(other.texts)).toEqual(numbers)
    cluster.audit()
  })

  test('has no size limit of its own, unlike a stream', () => {
    const { cluster } = start()
    for (const address of [queue, '$stream/s']) cluster.consume('a', `${address}/t/#`)
    expect([queue, '$stream/s'].map((address) => cluster.destination(address).definition.maxBytes)).toEqual([
      undefined,
      64 * 2 ** 20,
    ])
  })

  test('loses the limit that an earlier release has stored, unless an operator has set it', () => {
    const { cluster } = start()
    const { destinations } = cluster.machine('a').broker
    const definition = { ...queueDefaults, filter: 't/#', overflow: 'drop-oldest', maxBytes: 1000 } as const
    destinations.declare('$queue/defined', definition, 'api')
    cluster.consume('a', `${queue}/t/#`).disconnect()
    const { destination } = destinations.hosted.get(queue)!
    const { states } = destination.context.tables
    states.set(queue, { ...states.get(queue)!, definition })
    cluster.send('a', ['job'])
    cluster.powerCycle('a')
    expect(cluster.destination(queue).definition).toEqual({ ...queueDefaults, filter: 't/#' })
    expect(cluster.destination('$queue/defined').definition).toEqual(definition)
  })

  test('is deleted for lack of readers only when it is empty', () => {
    const { cluster } = start('a', { limits: { unusedSeconds: 10 } })
    cluster.consume('a', `${queue}/t/#`).disconnect()
    cluster.send('a', ['job'])
    cluster.run(30_000)
    const worker = cluster.consume('a', queue)
    expect(worker.texts).toEqual(['job'])
    worker.disconnect()
    cluster.run(12_000)
    expect(cluster.hostsOf(queue)).toEqual([])
  })

  test('has a dead letter for each job that is acknowledged when the power fails', () => {
    const { cluster, letters } = start('a', { limits: { clientQueueBytes: 1 } })
    cluster.consume('a', `${queue}/t/#`).disconnect()
    cluster.send('a', ['queued'])
    const publisher = cluster.client('a', 'publisher')
    publisher.onPacket = ({ cmd }) => void (cmd === 'puback' && cluster.crash('a', 'power'))
    publisher.publish('t/a', 'missed')
    cluster.run(500)
    cluster.restart('a')
    cluster.run(5000)
    expect(letters()).toMatchObject([{ text: 'missed' }])
  })
})

test.for(['a', 'ab'])(
  'a full AMQP queue keeps what MQTT clients publish to amq.topic, on the nodes %s',
  async (nodes) => {
    let site!: ReturnType<typeof start>
    const operator = new SimOperator('a', () => (site = start(nodes)).cluster)
    const { cluster, letters } = site
    const owner = new Topology(connectTo(cluster, 'a').channel())
    owner.queue('q', { 'x-max-length': 1, 'x-overflow': 'reject-publish' }).bind('q', 'amq.topic', 't.#')
    cluster.run(500)
    for (const text of ['1', '2']) expect(cluster.send(nodes.at(-1)!, [text])).toEqual([0])
    // This publisher is told, so it keeps the message.
    expect(owner.publish('amq.topic', 't.a', '3')).toBe('nack')
    expect([owner.take('q'), letters()]).toMatchObject([['1'], [{ reason: 'queue-full', text: '2' }]])
    cluster.run(1500)
    expect(await operator.change(api.deadLetters.replayAll, { queue: 'q' })).toMatchObject({ messages: 1 })
    expect(owner.take('q')).toEqual(['2'])
  },
)

test.for([
  ['will', 't/gone'],
  ['presence', '$events/connected/lamp'],
] as const)('a full queue keeps a message of the kind %s, which has no publisher to reject', ([ingress, topic]) => {
  const { cluster, letters } = start()
  cluster.configure(queue, { filter: topic, maxMessages: 1 })
  const { process, broker } = cluster.machine('a')
  for (const text of ['1', '2']) {
    const message = new Message(broker.parts.topics.named(topic), 1, false, Buffer.from(text))
    process.enter(() => broker.publishing.submit(ingress, message))
    cluster.run(500)
  }
  expect(letters()).toMatchObject([{ reason: 'queue-full', topic, text: '2' }])
  cluster.audit()
})

test('a full stream keeps a will', () => {
  const { cluster, letters } = start()
  cluster.configure('$stream/s', { maxBytes: 1000, compact: true, keepsKeys: true })
  expect(['x'.repeat(2000), 'rejected'].flatMap((text) => cluster.send('a', [text]))).toEqual([0, 0x97])
  cluster.client('a', 'device', { will: { topic: 't/gone', payload: 'gone' } }).drop()
  cluster.run(1000)
  expect(letters()).toMatchObject([{ reason: 'queue-full', topic: 't/gone', text: 'gone' }])
  cluster.audit()
})
