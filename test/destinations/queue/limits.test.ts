import { expect, test } from 'vitest'
import { Outcome } from '../../../src/destinations/consumer.ts'
import { laneOf } from '../../../src/destinations/queue/priority.ts'
import { encodeContentProperties } from '../../../src/base/message/amqp/content-properties.ts'
import type { Message } from '../../../src/base/message/message.ts'
import { noOrigin, withAmqp } from '../../../src/base/message/origin.ts'
import { DestinationCluster, queue } from '../destination-cluster.ts'
import { numbers } from '../kit.ts'
import { attach, contents, declared, QueueBroker, queueOf, send, to } from './declared.ts'

test.each([
  ['reject', 3, 0, 'abc', 'abc'],
  ['reject', 3, 2, 'abcde', 'abcde'],
  ['reject', 0, 0, '', ''],
  ['reject', 0, 2, 'ab', 'ab'],
  ['drop-oldest', 3, 0, 'abcdefg', 'efg'],
  ['drop-oldest', 3, 2, 'abcdefg', 'abefg'],
  ['drop-oldest', 0, 2, 'abcdefg', 'ab'],
] as const)(
  '%s at %d messages, with a prefetch of %d, accepts "%s" and keeps "%s"',
  (overflow, max, prefetch, ...rest) => {
    const server = new QueueBroker({ q: { overflow, maxMessages: max } })
    if (prefetch > 0) server.attach('q', prefetch)
    expect([server.send('q', 'abcdefg'), server.texts('q')]).toEqual(rest)
  },
)

test('a consumer with room loses nothing of a burst that takes several runs', () => {
  const server = new QueueBroker({ q: { overflow: 'drop-oldest', maxMessages: 1 } })
  const consumer = server.attach('q', 5000)
  server.send('q', numbers(0, 3000))
  expect(consumer.texts).toEqual(numbers(0, 3000))
})

test('a consumer that comes before the sync does not get what exceeds the limit', () => {
  const cluster = new DestinationCluster('a')
  cluster.configure(queue, declared({ overflow: 'drop-oldest', maxMessages: 2 }))
  const { broker, process } = cluster.machine('a')
  let consumer!: ReturnType<typeof attach>
  process.enter(() => {
    for (const text of 'abcde') send(broker, queue, text)
    consumer = attach(queueOf(broker, 'q'))
  })
  cluster.run(200)
  expect(consumer.texts).toEqual(['d', 'e'])
})

test('a rejected message does not count for the limit', () => {
  const server = new QueueBroker({ q: { overflow: 'dead-letter', maxMessages: 1, ...to('dead') }, dead: {} })
  const consumer = server.attach('q', 1)
  server.send('q', 'ab')
  consumer.attachment.cancel()
  consumer.settle(Outcome.rejected)
  expect(server.attach('q').texts).toEqual(['b'])
  expect(server.contents('dead').map(({ deaths }) => deaths)).toEqual([['q rejected 1']])
})

test.each([2, Infinity])('a purge spares the messages in flight, with a tail of %d', (offsets) => {
  const server = new QueueBroker({ q: {} })
  const target = queueOf(server.broker, 'q')
  Object.assign(target.tailLimit, { offsets })
  for (const texts of ['abcd', 'efg', 'h']) server.send('q', texts)
  const [first, second] = [server.attach('q', 1), server.attach('q', 2)]
  first.attachment.cancel()
  server.settle(first, Outcome.returned)
  expect([target.purgeWaiting(), server.texts('q')]).toEqual([6, 'bc'])
  server.settle(second)
  expect([target.messages, target.bytes]).toEqual([0, 0])
})

test.each([
  [undefined, [0, 1, 9, 10, 255], [0, 1, 9, 9, 9]],
  [3, [0, 1, 3, 4, 255], [0, 1, 3, 3, 3]],
  [10, [0, 5, 9, 10, 11], [0, 5, 9, 10, 10]],
  [255, [0, 1, 5, 6, 100, 200, 255], [0, 1, 5, 6, 7, 9, 10]],
])('with the highest priority %s, %j have the lanes %j', (maxPriority, priorities, lanes) => {
  const messageWith = (priority: number) =>
    ({ origin: withAmqp(noOrigin, { properties: encodeContentProperties({ priority }) }) }) as unknown as Message
  expect(priorities.map((priority) => laneOf(messageWith(priority), declared({ maxPriority })))).toEqual(lanes)
})

test('priorities and properties of both protocols are kept in segments, and over a restart', () => {
  const cluster = new DestinationCluster('a')
  cluster.configure(queue, declared({ priorities: true, maxPriority: 10 })).withSmallTail(queue)
  const { broker, process } = cluster.machine('a')
  const sent = ['9a', '10a', '9a', '9a', '9b', '9a', '0a']
  process.enter(() => {
    for (const text of sent) send(broker, queue, text, { priority: parseInt(text), type: Buffer.from(text) })
  })
  cluster.send('a', ['mqtt'], { priority: '5' })
  cluster.powerCycle('a')
  const restored = contents(cluster.machine('a').broker, 'q')
  expect(restored.map(({ text }) => text).join(' ')).toBe('10a 9a 9a 9a 9b 9a mqtt 0a')
  expect(restored.map(({ properties }) => properties.type?.toString() ?? 'mqtt')).toEqual(
    restored.map(({ text }) => text),
  )
})

test('a segment has equal properties once', () => {
  const server = new QueueBroker({ q: {} })
  const target = queueOf(server.broker, 'q')
  Object.assign(target.tailLimit, { offsets: 50 })
  const amqpProperties = encodeContentProperties({ type: Buffer.alloc(200, 'x') })
  for (const text of numbers(0, 100)) send(server.broker, queue, text, amqpProperties)
  server.runTurns()
  expect(target.logs[0]!.tail.size).toBe(0)
  expect(target.logs[0]!.storedBytes).toBeLessThan(100 * 50)
  expect(server.contents('q').map(({ properties }) => properties.type?.length)).toEqual(Array(100).fill(200))
})
