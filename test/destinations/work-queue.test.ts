import { describe, expect, test } from 'vitest'
import { LimitAlarms } from '../../src/admin/alarms/limits.ts'
import { adminServices } from '../../src/admin/services.ts'
import { numbers, DestinationBroker } from './kit.ts'

const letters = ({ broker }: DestinationBroker) =>
  [...broker.parts.deadLetters.numbers()].map((id) => broker.parts.deadLetters.letter(id)!)

test.each(['t/#', '$queue/#', '$queue/q'])('a message enters once with the filter %s', (filter) => {
  const hand = DestinationBroker.queue({ filter })
  hand.publish('direct', '$queue/q')
  expect(hand.consumer('a').drain()).toEqual(['direct'])
  expect(hand.destination.messages).toBe(0)
})

test.each([0, 1] as const)(
  'a backlog is packed into segments, and drains in order with QoS %i',
  { tags: ['slow'] },
  (qos) => {
    const hand = DestinationBroker.queue({ allowQos0: true })
    hand.fill(66_000)
    expect(hand.destination.logs[0]!.segments).toHaveLength(2)
    const consumer = hand.consumer('a', { qos, prefetch: 1000 })
    hand.advance(2000)
    expect(consumer.drain().join()).toBe(numbers(0, 66_000).join())
    expect(hand.destination.logs[0]).toMatchObject({ segments: [], messages: 0, bytes: 0 })
    expect(hand.broker.sessions.queued.bytes).toBe(0)
  },
)

describe('a delivery that fails', () => {
  test.each(['refused', 'closed', 'timed out'])('goes to the next consumer after a delay: %s', (how) => {
    const hand = DestinationBroker.queue({ ackSeconds: 5 })
    const a = hand.consumer('a', { keeps: true })
    hand.publish('m')
    const b = hand.consumer('b')
    if (how === 'refused') a.ack(0x80)
    else if (how === 'closed') a.client.close()
    else hand.advance(5000)
    hand.advance(900)
    expect(b.take()).toEqual([])
    hand.advance(100)
    expect(b.take()).toEqual(['m'])
    expect(b.open[0]).toMatchObject({ topic: 't/a', properties: { userProperties: { 'delivery-count': '2' } } })
    const { ledger, pending } = hand.broker
    expect(ledger.copies).toBe(ledger.delivered + pending)
    expect(hand.connect('a', { keeps: true }).take()).toEqual([])
  })

  test('is repeated with a growing delay, and then becomes a dead letter', () => {
    const hand = DestinationBroker.queue({ maxRetrySeconds: 5 })
    const a = hand.consumer('a')
    hand.publish('m')
    const seconds = []
    for (; hand.nowMs < 30_000; hand.advance(1000)) if (a.ack(0x80) > 0) seconds.push(hand.nowMs / 1000)
    expect(seconds).toEqual([0, 1, 3, 7, 12])
    expect(letters(hand)).toMatchObject([{ reason: 'too-many-attempts', client: '$queue/q', count: 5, topic: 't/a' }])
    expect(hand.destination.messages).toBe(0)
  })

  test('with QoS 2 is released for one consumer only', () => {
    const hand = DestinationBroker.queue({ ackSeconds: 1 })
    const a = hand.consumer('a', { qos: 2 })
    hand.publish('m')
    const b = hand.consumer('b', { qos: 2 })
    hand.advance(2000)
    expect([a.drain(), b.drain()]).toEqual([['m'], ['m']])
    expect([a, b].map(({ packets }) => packets.slice(2).map(({ cmd }) => cmd))).toEqual([['disconnect'], ['pubrel']])
  })
})

test('a consumer can acknowledge after it has unsubscribed', () => {
  const hand = DestinationBroker.queue({ prefetch: 2 })
  const a = hand.consumer('a')
  hand.fill(3)
  a.client.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['$queue/q'] })
  expect(a.drain()).toEqual(['0', '1'])
  hand.advance(40_000)
  expect(hand.consumer('b').drain()).toEqual(['2'])
})

test('a persistent session is granted QoS 1, and continues without a new SUBSCRIBE', () => {
  const hand = DestinationBroker.queue()
  const a = hand.consumer('a', { keeps: true, qos: 2 })
  expect(a.suback.granted).toEqual([1])
  a.client.close()
  hand.publish('m', '$queue/q')
  expect(hand.connect('a', { keeps: true }).drain()).toEqual(['m'])
})

describe('strategies', () => {
  test.each([
    ['least-in-flight', 0],
    ['round-robin', 2],
    ['single-active', 4],
  ] as const)('%s gives a busy consumer %i of 4 messages', (strategy, count) => {
    const hand = DestinationBroker.queue({ strategy, prefetch: 100 })
    const a = hand.consumer('a')
    hand.fill(10)
    a.take()
    const b = hand.consumer('b')
    hand.fill(4)
    expect([a.take().length, b.take().length]).toEqual([count, 4 - count])
  })

  test.each(['key', 'single-active'] as const)('%s continues in order when a consumer hangs', (strategy) => {
    const hand = DestinationBroker.queue({ strategy, prefetch: 100 })
    const consumers = [hand.consumer('a', { prefetch: 3 }), hand.consumer('b', { prefetch: 3 })]
    hand.fill(9)
    const idle = consumers.filter((one) => one.take().length === 0)
    hand.advance(31_000)
    expect(idle.map((one) => one.drain())).toEqual([numbers(0, 9)])
  })

  test('key spreads the keys, and keeps each with one consumer', () => {
    const hand = DestinationBroker.queue({ strategy: 'key', key: 'level:2' })
    const consumers = [hand.consumer('a'), hand.consumer('b')]
    hand.fill(200, (n) => `t/${n % 20}/${n}`)
    const keys = consumers.map((one) => new Set(one.drain().map((n) => Number(n) % 20)).size)
    expect(keys[0]! + keys[1]!).toBe(20)
    expect(Math.min(...keys)).toBeGreaterThan(3)
  })
})

describe.each([{ maxMessages: 2 }, { maxBytes: 8 }])('a queue with %o', (limit) => {
  test.each([
    ['reject', 0x97, '1,2', 0],
    ['drop-oldest', 0, '2,3', 0],
    ['dead-letter', 0, '2,3', 1],
  ] as const)('and %s', (overflow, reason, left, dead) => {
    const hand = DestinationBroker.queue({ ...limit, overflow })
    expect(['1', '2', '3'].map((payload) => hand.publish(payload))).toEqual([0, 0, reason])
    expect(hand.consumer('a').drain().join()).toBe(left)
    expect(letters(hand)).toHaveLength(dead)
    expect(hand.publish('4')).toBe(0)
  })
})

test.each([0, 61_000])('expired messages are removed behind others, with %i more', (more) => {
  const hand = DestinationBroker.queue({}, { deadLetters: { filters: ['#'], messages: 9, seconds: 99 } })
  for (const seconds of [60, 2, 5]) hand.publish('m', 't/a', { messageExpiryInterval: seconds })
  hand.fill(more)
  for (const left of [2, 1]) {
    hand.advance(3500)
    expect(hand.destination.messages).toBe(more + left)
  }
  expect(letters(hand).map(({ reason }) => reason)).toEqual(['expired', 'expired'])
})

test('higher priorities come first', () => {
  const hand = DestinationBroker.queue({ priorities: true })
  for (const priority of ['x', '3', '9', '-1', '77', '4'])
    hand.publish(priority, 't/a', { userProperties: { priority } })
  expect(hand.consumer('a', { prefetch: 1 }).drain()).toEqual(['9', '77', '4', '3', 'x', '-1'])
})

test.each(['t/0', 't/other'])('a high priority on %s overtakes the messages that wait for their keys', (topic) => {
  const hand = DestinationBroker.queue({ priorities: true, strategy: 'key', prefetch: 2 })
  const consumer = hand.consumer('a')
  hand.fill(12_000, (n) => (n < 50 ? 't/0' : `t/${n % 3}`))
  expect(consumer.take()).toEqual(['0', '50'])
  for (const priority of ['5', '9']) hand.publish(`high ${priority}`, topic, { userProperties: { priority } })
  const texts = numbers(0, 2).flatMap(() => (consumer.ack(), consumer.take()))
  expect(texts.filter((text) => text.startsWith('high'))).toEqual(['high 9', 'high 5'])
  expect(texts.length + consumer.drain().length).toBe(12_000)
})

test('only the last value of each key waits', () => {
  const hand = DestinationBroker.queue({ lastValue: true, key: 'property:id' })
  for (const text of ['a1', 'b1', 'a2', 'c1', 'b2'])
    hand.publish(text, 't/a', { contentType: 'x', userProperties: { n: text, id: text[0]! } })
  expect(hand.destination.messages).toBe(3)
  expect(hand.consumer('a').drain()).toEqual(['a2', 'c1', 'b2'])
})

test.each(['property:id', 'level:3'])('a message without the key %s replaces no other', (key) => {
  const stream = DestinationBroker.stream({ compact: true, compactAfterSeconds: 0, key })
  for (const hand of [DestinationBroker.queue({ lastValue: true, key }), stream]) {
    for (const text of ['1', '2']) hand.publish(text)
    for (const text of ['3', '4']) hand.publish(text, 't/a/x', { userProperties: { id: 'x' } })
    expect(hand.consumer('a', { with: { 'stream-offset': 'earliest' } }).drain()).toEqual(['1', '2', '4'])
  }
})

test('keys that have no room in memory keep all their values, and the room is freed with the messages', () => {
  const hand = DestinationBroker.queue({ lastValue: true })
  const { memory, sessions } = hand.broker.parts
  Object.defineProperty(memory, 'tableBytes', { value: 500 })
  for (const text of ['a1', 'b1', 'c1', 'a2', 'b2', 'c2']) hand.publish(text, `t/${'x'.repeat(900)}${text[0]!}`)
  expect(hand.consumer('a').drain()).toEqual(['c1', 'a2', 'b2', 'c2'])
  expect(sessions.quotas.all.find(({ key }) => key.includes('keys'))).toMatchObject({ refused: 2, used: 0, owners: 0 })
})

test('a key that has no room in memory raises an alarm that names its queue', () => {
  const hand = DestinationBroker.queue({ lastValue: true })
  const alarms = new LimitAlarms(adminServices(hand.broker))
  Object.defineProperty(hand.broker.parts.memory, 'tableBytes', { value: 200 })
  hand.publish('1', 't/a')
  expect([...alarms.problems(0)]).toEqual([])
  hand.publish('2', 't/b')
  expect([...alarms.problems(1000)]).toMatchObject([
    { alarm: 'limit', reason: 'the part of memory.limitBytes for compacted keys', names: { owner: '$queue/q' } },
  ])
})

describe('subscribing', () => {
  test('creates a queue, up to the limit', () => {
    const hand = DestinationBroker.queue({}, { limits: { clientQueues: 1 } })
    hand.consumer('a', { filter: '$queue/new/x/#' }).client.close()
    hand.publish('m', 'x/1')
    expect(hand.consumer('b', { filter: '$queue/new' }).drain()).toEqual(['m'])
    expect(hand.consumer('c', { filter: '$queue/more/x' }).suback.granted).toEqual([0x97])
  })

  test.each([
    ['$queue/none', 0x8f],
    ['$share/g/$queue/q', 0x8f],
    ['$queue/n/$share/g/x', 0x8f],
    ['$queue/n/$tenant/north/#', 0x87],
    ['$queue/n/secret', 0x87],
    ['$queue/secret/x', 0x87],
    ['$match/x', 0x87],
  ])('to %s is refused with %i', (filter, reason) => {
    const authorizeSubscribe = (_: unknown, request: { filter: string }) =>
      !['secret', '$queue/secret'].includes(request.filter)
    const hand = DestinationBroker.queue({}, { hooks: { authorizeSubscribe } })
    expect(hand.consumer('a', { filter }).suback.granted).toEqual([reason])
    expect([hand.broker.destinations.hosted.size, hand.broker.sessions.get('a')!.subscriptions.size]).toEqual([1, 0])
  })
})
