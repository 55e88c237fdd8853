import { expect, test } from 'vitest'
import type { FieldTable, FieldValue } from '../../../../src/base/message/amqp/field-table.ts'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import { DestinationCluster } from '../../../destinations/destination-cluster.ts'
import { Topology } from '../support/bindings.ts'
import { amqpOf, connectTo, tableOf } from '../support/client.ts'
import { denyPublishing, start, textsIn } from './support.ts'

/** The queues `a`, `b` and `c` are on the nodes with their names, and bound by these names to `x`. */
function startCluster() {
  const cluster = new DestinationCluster('abc', { withBroker: amqpOf })
  cluster.run(3000)
  const on = (node: string): Topology => new Topology(connectTo(cluster, node).channel())
  for (const node of 'abc') on(node).exchange('x', 'topic').queue(node).bind(node, 'x', node)
  return { cluster, on }
}

test.each(['', 'x'])(
  'each queue gets one durable copy through "%s", with the routing key and without BCC',
  (exchange) => {
    const { cluster, on } = startCluster()
    const amqp = on('a').bind('b', 'x', '#.c').bind('c', 'x', '*')
    expect(amqp.publish(exchange, 'no.queue', 'm', { CC: ['b', 'b'], BCC: ['c', 'a', 'b', 'no.other'] })).toBe('ack')
    for (const node of 'abc') cluster.crash(node, 'power')
    for (const node of 'abc') cluster.restart(node)
    cluster.run(10_000)
    const { channel } = on('b')
    for (const queue of 'abc') {
      const got = channel.get(queue)!
      expect([got.exchange, got.routingKey, [...got.headers], channel.get(queue)]).toEqual([
        exchange,
        'no.queue',
        [['CC', ['b', 'b']]],
        undefined,
      ])
    }
    expect(on('a').publish(exchange, 'no.queue', 'm', { CC: ['no.other', '.'.repeat(255), '#.\0'] })).toBe('return')
  },
)

test('MQTT subscribers and consumers get one copy, and learn nothing of the blind keys of others', () => {
  const { cluster, on } = startCluster()
  const amqp = on('a').bind('b', 'amq.topic', '#')
  const packets: unknown[] = []
  const clients = ['a #', 'b #', 'c $queue/b', 'c copy'].map((text, n) => {
    const client = cluster.client(text[0]!, `client${n}`)
    cluster.subscribe(client, text.slice(2), 1)
    client.onPacket = (packet) => void packets.push(packet)
    return client
  })
  amqp.publish('amq.topic', 'key', 'm', { CC: ['copy'], BCC: ['hidden'] })
  cluster.run(500)
  expect(clients.map(({ received }) => received.map(({ topic }) => topic))).toEqual([
    ['key'],
    ['key'],
    ['key'],
    ['copy'],
  ])
  expect(JSON.stringify(packets)).not.toMatch(/BCC|hidden/)
  cluster.audit()
})

test('a later exchange gets all keys, and an alternate exchange applies only if none has a recipient', () => {
  const amqp = startCluster().on('a')
  amqp.channel.call(methods.exchangeDeclare, {
    exchange: 'y',
    type: 'direct',
    arguments: tableOf({ 'alternate-exchange': 'x' }),
  })
  amqp.link('y', 'x', 'link').bind('c', 'y', 'own')
  for (const key of ['link', 'own', 'none']) amqp.publish('y', 'a', key, { CC: [key, 'b'] })
  expect(['a', 'b', 'c'].map((queue) => amqp.take(queue))).toEqual([['link', 'none'], ['link', 'none'], ['own']])
})

test.each(['', 'x'])(
  'a dead letter keeps its keys in "%s" unless its queue replaces them, and x-death hides BCC',
  (exchange) => {
    const { cluster, on } = startCluster()
    const waiting = { 'x-message-ttl': 1000, 'x-dead-letter-exchange': exchange }
    const amqp = on('a')
      .queue('keeps', waiting)
      .queue('replaces', { ...waiting, 'x-dead-letter-routing-key': 'a' })
    for (const queue of ['keeps', 'replaces'])
      amqp.bind(queue, 'amq.direct', queue).publish('amq.direct', 'k', queue, { CC: [queue, 'b'], BCC: ['c'] })
    cluster.powerCycle('a')
    cluster.run(5000)
    const b = on('b')
    const { routingKey, headers } = b.channel.get('b')!
    expect([routingKey, (headers.get('x-death') as FieldTable[])[0]!.get('routing-keys')]).toEqual([
      'k',
      ['k', 'keeps', 'b'],
    ])
    expect(['a', 'b', 'c', 'keeps'].map((queue) => b.take(queue))).toEqual([['replaces'], [], ['keeps'], []])
  },
)

test.each([
  ['', 'full'],
  ['', 'a'],
  ['x', 'full'],
  ['x', 'a'],
])('a full queue refuses once, and the others get the message: "%s" %s', (exchange, key) => {
  const { cluster, on } = startCluster()
  const toC = { 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'c' }
  on('b')
    .queue('full', { 'x-max-length': 1, 'x-overflow': 'reject-publish-dlx', ...toC })
    .bind('full', 'x', '#.full')
    .publish('', 'full')
  cluster.run(1000)
  const a = on('a')
  expect(a.publish(exchange, key, 'm', { CC: ['full', 'too.full', 'a'] })).toBe('nack')
  cluster.run(1000)
  expect(['full', 'a', 'c'].map((queue) => a.take(queue))).toEqual([['full'], ['m'], ['m']])
  cluster.audit()
})

test.each([
  ['CC', '', 'q', methods.confirmSelect],
  ['BCC', '', 'q', methods.txSelect],
  ['CC', '', 'missing', methods.confirmSelect],
  ['BCC', 'alternating', 'q', methods.confirmSelect],
] as const)('a key of %s needs the permission to publish: "%s" %s', (header, exchange, key, mode) => {
  const { broker, client, look } = start()
  look.call(methods.exchangeDeclare, {
    exchange: 'alternating',
    type: 'direct',
    arguments: tableOf({ 'alternate-exchange': '' }),
  })
  denyPublishing(broker, exchange === '' ? '$queue/secret' : '$amqp/alternating/secret')
  const channel = client.channel()
  channel.call<object>(mode)
  channel.publish(exchange, key, 'm', { mandatory: true, headers: { [header]: ['secret'] } })
  expect(channel.untilClosed().replyText).toMatch(/^ACCESS_REFUSED .*\/secret/)
  expect([textsIn(look, 'q'), channel.returns]).toEqual([[], []])
})

test('the hook authorizePublish decides on each key', () => {
  const { client, look } = start({ hooks: { authorizePublish: (_, { topic }) => topic !== '$queue/secret' } })
  const amqp = new Topology(client.channel())
  amqp.publish('', 'q', 'allowed', { CC: ['other'] })
  expect(() => amqp.publish('', 'q', 'denied', { CC: ['other'], BCC: ['secret'] })).toThrow(/^403/)
  expect(textsIn(look, 'q')).toEqual(['allowed'])
})

test.each<[RegExp, Record<string, FieldValue>, number?]>([
  [/BCC header must be a list/, { BCC: 'q' }],
  [/256 keys/, { CC: Array<string>(257).fill('k') }],
  [/255 bytes/, { BCC: ['é'.repeat(128)] }],
  [/begin with "\$"/, { CC: ['$queue.q'] }],
  [/fewer keys/, { CC: Array<string>(200).fill('k') }, 10_000],
])('a message is refused with %s', (why, headers, bytes = 1) => {
  const { client, broker } = start()
  Object.assign(broker.parts.turn.input, { maxBytes: 1_000_000 })
  expect(() => new Topology(client.channel()).publish('amq.topic', 'k', 'x'.repeat(bytes), headers)).toThrow(why)
})

test('further keys and hashes stay in their virtual host', () => {
  const { connect, look } = start()
  const shop = new Topology(connect({ virtualHost: 'shop' }).channel()).queue('q')
  shop.exchange('h', 'x-consistent-hash').bind('q', 'h', '1')
  shop.publish('', 'missing', 'copied', { CC: ['', 'q'] })
  shop.publish('h', 'k', 'hashed', { CC: ['other'] })
  expect([shop.take('q'), textsIn(look, 'q')]).toEqual([['copied', 'hashed'], []])
})

test('a delayed message keeps its further keys, which need the permission when it is sent', () => {
  const { cluster, on } = startCluster()
  const amqp = on('a')
  const given = tableOf({ 'x-delayed-type': 'direct' })
  amqp.channel.call(methods.exchangeDeclare, { exchange: 'later', type: 'x-delayed-message', arguments: given })
  const publish = (): string => amqp.publish('later', 'k', 'm', { 'x-delay': 2000, BCC: ['b'] })
  amqp.bind('b', 'later', 'b')
  expect([publish(), amqp.take('b')]).toEqual(['ack', []])
  cluster.run(3000)
  expect(amqp.take('b')).toEqual(['m'])
  denyPublishing(cluster.machine('a').broker, '$amqp/later/b')
  expect(publish).toThrow(/^403 .*later\/b/)
})

test.each([
  [['z'], ['k', 'c']],
  [['k'], ['c', 'k']],
  [
    ['c', 'z', 'c'],
    ['k', 'c'],
  ],
])('with the keys %j in BCC, x-death lists %j, as in RabbitMQ', (blindKeys, listed) => {
  const { cluster, on } = startCluster()
  const amqp = on('a').queue('k', {
    'x-message-ttl': 1,
    'x-dead-letter-exchange': '',
    'x-dead-letter-routing-key': 'a',
  })
  amqp.publish('', 'k', 'm', { CC: ['c'], BCC: blindKeys })
  cluster.run(2000)
  const [death] = amqp.channel.get('a')!.headers.get('x-death') as FieldTable[]
  expect(death!.get('routing-keys')).toEqual(listed)
})
