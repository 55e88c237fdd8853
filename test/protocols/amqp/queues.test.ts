import { expect, test } from 'vitest'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { queueDefaults, streamDefaults, unlimited } from '../../../src/destinations/definition.ts'
import type { FieldValue } from '../../../src/base/message/amqp/field-table.ts'
import { declare, declaring, passive, refusalOf } from './support/queues.ts'
import { startAmqp } from './support/client.ts'

type Arguments = Record<string, FieldValue>

test('a declared queue has the defaults of RabbitMQ, and is not deleted for lack of readers', () => {
  const { server, connect } = startAmqp({ limits: { unusedSeconds: 1 } })
  const channel = connect().channel()
  expect(declare(channel, 'jobs')).toEqual({ queue: 'jobs', messageCount: 0, consumerCount: 0 })
  channel.publish('', 'jobs', 'a')
  server.advance(3000)
  const { definition } = server.broker.destinations.hosted.get('$queue/jobs')!.state
  expect(definition).toMatchObject({ strategy: 'round-robin', ackSeconds: unlimited, maxDeliveries: unlimited })
  expect([definition.maxBytes, declare(channel, 'jobs').messageCount]).toEqual([undefined, 1])
})

test.each<[Arguments, object]>([
  [{ 'x-message-ttl': 0 }, { messageTtlMs: 0 }],
  [{ 'x-max-length': 3 }, { maxMessages: 3, overflow: 'drop-oldest' }],
  [{ 'x-dead-letter-exchange': '' }, { overflow: 'dead-letter', deadLetterExchange: { exchange: '' } }],
  [{ 'x-overflow': 'reject-publish-dlx', 'x-dead-letter-exchange': 'x' }, { overflow: 'reject' }],
  [{ 'x-max-priority': 5 }, { priorities: true, maxPriority: 5 }],
  [{ 'x-max-priority': 0 }, { priorities: false }],
  [{ 'x-single-active-consumer': true }, { strategy: 'single-active' }],
  [{ 'x-queue-type': 'quorum', 'x-delivery-limit': 2 }, { maxDeliveries: 3 }],
  [{ 'x-queue-type': 'quorum', 'x-delivery-limit': -1 }, { maxDeliveries: unlimited }],
  [
    { 'x-queue-type': 'stream', 'x-max-age': '2h' },
    { kind: 'stream', maxAgeSeconds: 7200 },
  ],
  [{ 'x-queue-type': 'stream', 'x-max-length-bytes': 9000 }, { maxBytes: 9000 }],
  [{ 'x-other': new Map([['a', null]]) }, { kind: 'queue' }],
])('the arguments %o give %o', (given, definition) => {
  const { server, connect } = startAmqp()
  const channel = connect().channel()
  declare(channel, 'q', given)
  declare(channel, 'q', given)
  expect([...server.broker.destinations.hosted.values()]).toMatchObject([{ state: { definition } }])
})

test.each<[Arguments, object, string]>([
  [{ 'x-message-ttl': -1 }, {}, "invalid arg 'x-message-ttl'"],
  [{ 'x-message-ttl': '5' }, {}, "invalid arg 'x-message-ttl'"],
  [{ 'x-max-length': 1.5 }, {}, "invalid arg 'x-max-length'"],
  [{ 'x-expires': 0 }, {}, "invalid arg 'x-expires'"],
  [{ 'x-max-priority': 256 }, {}, "invalid arg 'x-max-priority'"],
  [{ 'x-overflow': 'none' }, {}, "invalid arg 'x-overflow'"],
  [{ 'x-queue-type': null }, {}, "invalid arg 'x-queue-type'"],
  [{ 'x-dead-letter-routing-key': 'k' }, {}, 'it needs x-dead-letter-exchange'],
  [{ 'x-max-age': '1D' }, {}, "invalid arg 'x-max-age'"],
  [{ 'x-queue-type': 'stream', 'x-max-age': 'soon' }, {}, "invalid arg 'x-max-age'"],
  [{ 'x-queue-type': 'stream', 'x-message-ttl': 1 }, {}, "invalid arg 'x-message-ttl'"],
  [{ 'x-queue-type': 'quorum' }, { durable: false }, "invalid property 'non-durable'"],
  [{ 'x-queue-type': 'stream' }, { exclusive: true }, "invalid property 'exclusive-owner'"],
  [{ other: 'x'.repeat(20_000) }, {}, 'exceed'],
  [{}, { queue: 'q'.repeat(250) }, 'must not exceed 249 bytes'],
])('wrong arguments and flags get 406 (%#)', (given, flags, text) => {
  const { server, connect } = startAmqp()
  expect(refusalOf(connect(), methods.queueDeclare, declaring('q', given, flags))).toMatch(new RegExp(`^406 .*${text}`))
  expect(server.broker.destinations.hosted.size).toBe(0)
})

test.each<[Arguments, object, string]>([
  [
    { 'x-expires': 5000 },
    { durable: false },
    "406 .*'durable' for queue 'q' in vhost '/': received 'false' but current is 'true'",
  ],
  [{ 'x-expires': 5000 }, { autoDelete: true }, "406 .*inequivalent arg 'auto_delete'"],
  [{}, {}, "406 .*'x-expires'.*received none but current is '5000'"],
  [{ 'x-expires': 5000, 'x-max-length': 1 }, {}, "406 .*'x-max-length'.*received '1' but current is none"],
  [{ 'x-queue-type': 'stream' }, {}, "406 .*'x-queue-type'"],
  [{ 'x-expires': 5000 }, { exclusive: true }, '405 RESOURCE_LOCKED'],
  [{ 'x-queue-type': 'classic', 'x-expires': 5000, other: 1 }, {}, 'none'],
  [{}, { queue: 'amq.q' }, "403 .*reserved prefix 'amq"],
  [{}, { queue: 'other', passive: true }, "404 NOT_FOUND - no queue 'other' in vhost '/'"],
  [{}, { queue: '', passive: true }, '404 .*no previously declared queue'],
])('a second declaration with %o and %o gets %s', (given, flags, pattern) => {
  const client = startAmqp().connect()
  declare(client.channel(), 'q', { 'x-expires': 5000 })
  expect(refusalOf(client, methods.queueDeclare, declaring('q', given, flags))).toMatch(new RegExp(`^${pattern}`))
})

test.each(['celery@host.celery.pidbox', 'a:1', 'a/b #+', 'grüße', '~41', '@'.repeat(249)])(
  'a name with special characters works (%#)',
  (name) => {
    const channel = startAmqp().connect().channel()
    declare(channel, name)
    declare(channel, 'A')
    channel.publish('', name, 'm')
    expect([channel.get('A'), channel.get(name)?.routingKey]).toEqual([undefined, name])
  },
)

test('an empty name is the last declared queue, and no-wait gets no answer', () => {
  const channel = startAmqp().connect().channel()
  const names = [declare(channel, '').queue, declare(channel, '').queue]
  expect(new Set(names).size).toBe(2)
  expect(passive(channel, '').queue).toMatch(/^amq\.gen-/)
  const before = channel.received.length
  channel.send(methods.queueDeclare, { queue: 'q', noWait: true })
  channel.publish('', 'q', 'm')
  channel.send(methods.queuePurge, { noWait: true })
  channel.publish('', 'q', 'm')
  expect([channel.call(methods.queueDelete).messageCount, channel.received.length]).toEqual([1, before + 1])
})

test('a purge spares the messages in flight, and a deletion tests its conditions', () => {
  const client = startAmqp().connect()
  const channel = client.channel()
  declare(channel, 'q')
  for (const text of 'abc') channel.publish('', 'q', text)
  const { deliveryTag } = channel.get('q', false)!
  expect(refusalOf(client, methods.queueDelete, { queue: 'q', ifEmpty: true })).toMatch(/^406 .* not empty/)
  expect(channel.call(methods.queuePurge, { queue: 'q' }).messageCount).toBe(2)
  channel.send(methods.basicReject, { deliveryTag, requeue: true })
  const { consumerTag } = channel.call(methods.basicConsume, { queue: 'q' })
  expect([channel.waitForDeliveries(1)[0]!.text, passive(channel, 'q').consumerCount]).toEqual(['a', 1])
  expect(refusalOf(client, methods.queueDelete, { queue: 'q', ifUnused: true })).toMatch(/^406 .* in use/)
  for (const _ of ['existing', 'missing']) expect(refusalOf(client, methods.queueDelete, { queue: 'q' })).toBe('none')
  client.until(() => channel.cancels.length > 0)
  expect(channel.cancels).toEqual([consumerTag])
  expect(refusalOf(client, methods.queuePurge, { queue: 'q' })).toMatch(/^404/)
})

test('an exclusive queue is locked for other connections of each protocol, and ends with its own', () => {
  const { server, connect } = startAmqp()
  const [owner, other] = [connect(), connect()]
  declare(owner.channel(), 'q', {}, { exclusive: true })
  const codes = [
    refusalOf(other, methods.queueDeclare, { queue: 'q', exclusive: true }),
    refusalOf(other, methods.queueDeclare, { queue: 'q', passive: true }),
    refusalOf(other, methods.queuePurge, { queue: 'q' }),
    refusalOf(other, methods.queueDelete, { queue: 'q' }),
    refusalOf(other, methods.basicConsume, { queue: 'q' }),
    refusalOf(owner, methods.queueDeclare, { queue: 'q' }),
  ]
  expect(codes.map((text) => text.slice(0, 3))).toEqual(Array(6).fill('405'))
  expect(server.client(owner.connection.clientId).subscribe('$queue/q', 1).takePackets()).toMatchObject([
    { granted: [0x87] },
  ])
  other.channel().publish('', 'q', 'm')
  expect(owner.channel().get('q')?.text).toBe('m')
  owner.drop()
  expect(declare(other.channel(), 'q', {}, { exclusive: true }).messageCount).toBe(0)
  other.close()
  expect(server.broker.destinations.hosted.size).toBe(0)
})

test.each(['cancel', 'channel', 'connection'] as const)(
  'an auto-delete queue ends with its last consumer: %s',
  (how) => {
    const { connect } = startAmqp()
    const [client, other] = [connect(), connect()]
    const [first, last] = [client.channel(), client.channel()]
    const look = (): string => refusalOf(other, methods.queueDeclare, { queue: 'q', passive: true })
    declare(first, 'q', {}, { autoDelete: true })
    const getter = client.channel()
    getter.get('q')
    getter.close()
    for (const channel of [first, last]) channel.call(methods.basicConsume, { queue: 'q', consumerTag: 't' })
    first.close()
    expect(look()).toBe('none')
    if (how === 'cancel') last.call(methods.basicCancel, { consumerTag: 't' })
    else if (how === 'channel') last.close()
    else client.drop()
    expect(look()).toMatch(/^404/)
  },
)

test.each(['declare', 'get', 'consume'] as const)('x-expires counts from the last %s', (use) => {
  const { server, connect } = startAmqp()
  const channel = connect().channel()
  declare(channel, 'q', { 'x-expires': 1000 })
  if (use === 'consume') channel.call(methods.basicConsume, { queue: 'q', consumerTag: 't' })
  for (let round = 0; round < 3; round++) {
    server.advance(700)
    if (use === 'declare') passive(channel, 'q')
    if (use === 'get') channel.get('q')
  }
  channel.call(methods.basicCancel, { consumerTag: 't' })
  server.advance(700)
  expect(server.broker.destinations.hosted.size).toBe(1)
  server.advance(600)
  expect(server.broker.destinations.hosted.size).toBe(0)
})

test('declared queues count in limits.clientQueues', () => {
  const client = startAmqp({ limits: { clientQueues: 2 } }).connect()
  const channel = client.channel()
  declare(channel, 'a')
  declare(channel, 'b', {}, { exclusive: true })
  expect(refusalOf(client, methods.queueDeclare, declaring('c'))).toMatch(/^406 .*limits\.clientQueues/)
  channel.call(methods.queueDelete, { queue: 'b' })
  expect([declare(channel, 'a').queue, declare(channel, 'c').queue]).toEqual(['a', 'c'])
})

test('the queues and streams of the operator can be declared unless an argument contradicts them, but not deleted', () => {
  const { server, connect } = startAmqp()
  const { destinations } = server.broker
  server.broker.restore({ sessions: [], retained: [] })
  destinations.declare('$queue/q', { ...queueDefaults, maxMessages: 50, partitions: 3, key: 'property:k' }, 'api')
  destinations.declare('$stream/s', streamDefaults, 'api')
  const client = connect()
  const channel = client.channel()
  for (const k of 'abcdefgh') channel.publish('', 'q', 'm', { headers: { k } })
  expect(declare(channel, 'q', { 'x-queue-type': 'quorum', 'x-max-length': 50 }).messageCount).toBe(8)
  expect(channel.call(methods.queuePurge, { queue: 'q' }).messageCount).toBe(8)
  const results = [
    refusalOf(client, methods.queueDeclare, { queue: 'q' }),
    refusalOf(client, methods.queueDeclare, declaring('s', { 'x-queue-type': 'stream' })),
    refusalOf(client, methods.queueDeclare, declaring('s')),
    refusalOf(client, methods.queueDeclare, declaring('q', { 'x-max-length': 5 })),
    refusalOf(client, methods.queueDeclare, declaring('q', { 'x-message-ttl': 5 })),
    refusalOf(client, methods.queueDelete, { queue: 'q' }),
    refusalOf(client, methods.queuePurge, { queue: 's' }),
  ]
  expect(results.map((text) => text.split(' ')[0])).toEqual(['none', 'none', '406', '406', '406', '403', '540'])
})
