import { expect, test } from 'vitest'
import { Outcome } from '../../../src/destinations/consumer.ts'
import type { QueueDefinition } from '../../../src/destinations/definition.ts'
import {
  EncodedField,
  encodeTable,
  type FieldValue,
  splitTable,
  timestampField,
} from '../../../src/base/message/amqp/field-table.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { numbers } from '../kit.ts'
import { contents, declared, keptLetters, QueueBroker, queueOf, send, to } from './declared.ts'

test.each<[string, Partial<QueueDefinition>, Outcome | undefined]>([
  ['rejected', {}, Outcome.rejected],
  ['delivery_limit', { maxDeliveries: 1 }, Outcome.failed],
  ['expired', { messageTtlMs: 50 }, undefined],
  ['maxlen', { maxMessages: 0, overflow: 'dead-letter' }, undefined],
])('messages go to the exchange in their order, with the reason %s', (reason, settings, outcome) => {
  const server = new QueueBroker({ q: { ...settings, ...to('dead') }, dead: {} })
  server.send('q', 'abc')
  if (outcome !== undefined) server.settle(server.attach('q'), outcome)
  server.advance(100)
  expect([server.texts('q'), server.texts('dead'), keptLetters(server.broker)]).toEqual(['', 'abc', []])
  expect(server.contents('dead')[0]!.deaths).toEqual([`q ${reason} 1`])
  expect(queueOf(server.broker, 'q').losses).toBeUndefined()
})

test('a letter has the headers of RabbitMQ, keeps its key and the types of its headers, and has no expiration', () => {
  const server = new QueueBroker({
    'a~40b': { filter: '$amqp/in/#', deadLetterExchange: { exchange: 'out' } },
    dead: { filter: '$amqp/out/#' },
  })
  const short = new EncodedField(Buffer.from('s\0\x07'))
  const headers = encodeTable(new Map([['n', short]]))
  send(server.broker, '$amqp/in/k/1', 'x', { headers, priority: 4, expiration: Buffer.from('50') })
  server.advance(100)
  const unixSeconds = Math.floor(server.broker.parts.clock.wall() / 1000)
  server.advance(1000)
  const [letter] = server.contents('dead')
  expect(letter).toMatchObject({ topic: '$amqp/out/k/1', properties: { priority: 4 } })
  expect(letter!.properties.expiration).toBeUndefined()
  expect(splitTable(letter!.properties.headers!).get('n')).toEqual(short)
  const death = { count: 1, reason: 'expired', queue: 'a@b', time: timestampField(unixSeconds), exchange: 'in' }
  expect(Object.fromEntries(letter!.headers)).toEqual({
    n: 7,
    'x-death': [new Map(Object.entries({ ...death, 'routing-keys': ['k.1'], 'original-expiration': '50' }))],
    'x-first-death-exchange': 'in',
    'x-first-death-queue': 'a@b',
    'x-first-death-reason': 'expired',
    'x-last-death-exchange': 'in',
    'x-last-death-queue': 'a@b',
    'x-last-death-reason': 'expired',
  })
})

test.each([0, Infinity])('a retry through a queue with a TTL counts its rounds, with a tail of %d', (offsets) => {
  const server = new QueueBroker({ work: to('wait'), wait: { messageTtlMs: 100, ...to('work') } })
  for (const name of ['work', 'wait']) Object.assign(queueOf(server.broker, name).tailLimit, { offsets })
  server.send('work', 'x')
  const worker = server.attach('work')
  for (let round = 0; round < 3; round++) {
    server.settle(worker, Outcome.rejected)
    server.advance(200)
  }
  const { deaths, headers } = server.contents('work')[0]!
  expect(deaths).toEqual(['wait expired 3', 'work rejected 3'])
  expect([headers.get('x-first-death-queue'), headers.get('x-last-death-queue')]).toEqual(['work', 'wait'])
})

test.each<FieldValue>([7, [new Map(Object.entries({ queue: 'dead', reason: 'expired', count: 5 }))]])(
  'the x-death of a publisher is replaced',
  (history) => {
    const server = new QueueBroker({ q: { messageTtlMs: 0, ...to('dead') }, dead: {} })
    server.send('q', 'x', { headers: encodeTable(new Map([['x-death', history]])) })
    server.advance(100)
    expect(server.contents('dead')[0]!.deaths).toEqual(['q expired 1'])
  },
)

test('a cycle without a rejection ends, and the other queues of the exchange get the letter', () => {
  const full = { maxMessages: 0, overflow: 'dead-letter', deadLetterExchange: { exchange: 'x' } } as const
  const server = new QueueBroker({ q: { ...full, filter: '$amqp/x/#' }, other: { filter: '$amqp/x/#' } })
  server.send('q', 'x')
  expect([server.texts('q'), server.texts('other'), keptLetters(server.broker)]).toEqual(['', 'x', []])
})

test.each<[string, NonNullable<QueueDefinition['deadLetterExchange']>]>([
  ['there is no queue', { exchange: '', routingKey: 'missing' }],
  ['no queue accepts', { exchange: 'missing' }],
  ['$queue/full is full', { exchange: '', routingKey: 'full' }],
  ['would loop', { exchange: '' }],
  ['cannot begin with "$"', { exchange: 'amq.topic', routingKey: '$queue.other' }],
])('godwit keeps a letter that goes nowhere: %s', (why, deadLetterExchange) => {
  const server = new QueueBroker({ q: { messageTtlMs: 0, deadLetterExchange }, full: { maxMessages: 0 }, other: {} })
  server.send('q', 'x')
  server.advance(100)
  const detail = expect.stringContaining(why) as string
  expect(keptLetters(server.broker)).toMatchObject([{ text: 'x', reason: 'expired', detail }])
  expect(['q', 'full', 'other'].map((name) => server.texts(name))).toEqual(['', '', ''])
})

test('without an exchange, a rejected message is kept and an expired one is dropped', () => {
  const server = new QueueBroker({ q: { messageTtlMs: 50 } })
  server.send('q', 'ab')
  const worker = server.attach('q', 1)
  server.advance(100)
  server.settle(worker, Outcome.rejected)
  expect(keptLetters(server.broker)).toMatchObject([{ text: 'a', reason: 'refused-by-client' }])
})

test('the message of a device keeps its properties for both protocols', () => {
  const deadLetterExchange = { exchange: 'amq.topic', routingKey: 'late.x' }
  const server = new QueueBroker({ q: { filter: 't/#', deadLetterExchange }, dead: { filter: 'late/#' } })
  const subscriber = server.client('subscriber').subscribe('late/#')
  const properties = { contentType: 'text/plain', userProperties: { a: ['1', '2'] } }
  server.client('device').publish('t/a', 'x', { properties: { ...properties, messageExpiryInterval: 1 } })
  server.advance(1100)
  expect(subscriber.takePackets().at(-1)).toMatchObject({ topic: 'late/x', properties })
  const { headers, deaths } = server.contents('dead')[0]!
  expect([headers.get('a'), headers.get('x-first-death-exchange'), deaths]).toEqual(['1', 'amq.topic', ['q expired 1']])
})

test('a letter stays in its tenant', () => {
  const server = new QueueBroker({ 'q@north': { messageTtlMs: 0, ...to('dead') }, 'dead@north': {}, dead: {} })
  send(server.broker, '$tenant/north/$queue/q', 'x')
  server.advance(100)
  expect([server.texts('dead'), server.contents('dead@north')[0]!.deaths]).toEqual(['', ['q expired 1']])
})

test.each([
  ['a', 0],
  ['a', Infinity],
  ['b', 0],
])(
  'after a power cut at any moment, each letter arrives once on node %s, with a tail of %d',
  { tags: ['slow'] },
  (node, offsets) => {
    for (let steps = 0; steps < 8; steps++) {
      const destinations = new Map([
        ['$queue/q', declared({ node: 'a', messageTtlMs: 1000, ...to('dead') })],
        ['$queue/dead', declared({ node })],
      ])
      const cluster = new TestCluster([...new Set(['a', node])], { joinsAll: true, destinations })
      cluster.run(3000)
      const source = queueOf(cluster.machine('a').broker, 'q')
      Object.assign(source.tailLimit, { offsets })
      cluster.publish(cluster.client('a', 'publisher'), '$queue/q', numbers(0, 5))
      while (source.messages === 5) cluster.time.step()
      for (let step = 0; step < steps; step++) cluster.time.step()
      cluster.crash('a', 'power')
      cluster.restart('a')
      cluster.run(5000)
      const letters = contents(cluster.machine(node).broker, 'dead')
      expect(
        letters.map(({ text }) => text),
        `after ${steps} steps`,
      ).toEqual(numbers(0, 5))
      expect(letters[0]!.deaths).toEqual(['q expired 1'])
    }
  },
)

test('a target on another node that is at its own limit does not stop the queue', () => {
  const destinations = new Map([
    ['$queue/q', declared({ node: 'a', messageTtlMs: 100, ...to('full') })],
    ['$queue/full', declared({ node: 'b', maxMessages: 0 })],
  ])
  const cluster = new TestCluster(['a', 'b'], { joinsAll: true, destinations })
  cluster.run(3000)
  cluster.publish(cluster.client('a', 'publisher'), '$queue/q', ['x'])
  cluster.run(1000)
  expect(keptLetters(cluster.machine('a').broker)).toMatchObject([{ text: 'x', reason: 'expired' }])
})
