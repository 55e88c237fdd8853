import { expect, test } from 'vitest'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import { PublisherOrigins } from '../../../../src/clients/access/authorization/publisher-origins.ts'
import { encodeContentProperties } from '../../../../src/base/message/amqp/content-properties.ts'
import { encodeTable, timestampField } from '../../../../src/base/message/amqp/field-table.ts'
import { Message } from '../../../../src/base/message/message.ts'
import { noOrigin, withAmqp } from '../../../../src/base/message/origin.ts'
import { TopicTable } from '../../../../src/base/message/topic.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { amqpOf, connectTo, tableOf } from '../support/client.ts'
import { confirming, declare, start, startOnDisk, textsIn } from './support.ts'

/** The broker removes or adds user properties with the last two names, so it copies the message. */
const typed = (n: number): Buffer =>
  encodeContentProperties({
    headers: encodeTable(
      tableOf({ n, at: timestampField(9), list: [null, 1.5], 'dlq-count': '1', 'delivery-count': '9' }),
    ),
    deliveryMode: 2,
    userId: Buffer.from('guest'),
  })

test(
  'properties stay unchanged through forwarding, a segment, a restart, a drain and a remote consumer',
  { tags: ['slow'] },
  () => {
    const { cluster, client } = startOnDisk(['a', 'b', 'c'])
    const channel = confirming(client)
    const sent = Array.from({ length: 40 }, (_, n) => typed(n >> 1))
    for (const properties of sent) channel.publish('', 'q', new Uint8Array(200_000), { properties })
    channel.waitForConfirms()
    cluster.run(1000)
    cluster.crash('a')
    cluster.restart('a')
    cluster.run(3000)
    const reader = connectTo(cluster, 'b').channel()
    const read = (): Buffer[] => Array.from({ length: 20 }, () => reader.get('q')!.rawProperties)
    expect(read()).toEqual(sent.slice(0, 20))
    cluster.node('a').drain(1000, () => {})
    cluster.until(() => !cluster.machine('a').broker.destinations.hosted.has('$queue/q'))
    expect(read()).toEqual(sent.slice(20))
  },
)

test('properties stay unchanged in a stream, and in a delayed message', () => {
  const { client, look, server } = start()
  declare(look, 's', { 'x-queue-type': 'stream' })
  look.call(methods.queueBind, { queue: 's', exchange: 'amq.topic', routingKey: 't' })
  look.call(methods.basicQos, { prefetchCount: 9 })
  look.call(methods.basicConsume, { queue: 's' })
  const channel = client.channel()
  channel.publish('amq.topic', '$delayed.1.t', 'late', { properties: typed(1) })
  channel.publish('', 's', 'now', { properties: typed(2) })
  server.advance(3000)
  expect(look.deliveries.map(({ text, headers }) => [text, headers.get('n')])).toEqual([
    ['now', 2],
    ['late', 1],
  ])
})

test('the properties count in the size of a message, and outputs still learn its publisher', () => {
  const publisher = { clientId: 'worker', username: 'ann' }
  const message = new Message(new TopicTable().named('t'), 1, false, Buffer.of(), 0, 0, undefined, Infinity, publisher)
  const { bytes } = message
  const amqpProperties = typed(1)
  message.origin = withAmqp(noOrigin, { properties: amqpProperties })
  const origins = new PublisherOrigins()
  origins.areNeeded = true
  origins.setOrigin(message)
  expect(message.origin).toEqual({
    ...withAmqp(noOrigin, { properties: amqpProperties }),
    client: 'worker',
    user: 'ann',
  })
  expect(message.bytes - bytes).toBe(amqpProperties.length)
})

test('an MQTT subscriber gets the mapped properties, and "#" gets nothing of other exchanges', () => {
  const { client, server } = start()
  const device = server.client('device').subscribe('#', 1)
  device.discardPackets()
  const channel = client.channel()
  const properties = { contentType: 'a/b', correlationId: 'c', expiration: '1500', deliveryMode: 2 }
  channel.publish('amq.fanout', 'a.b')
  channel.publish('', 'q')
  channel.publish('amq.topic', 'a.b', '', { properties, headers: { by: 'ann', n: 1 } })
  channel.publish('amq.topic', 'c')
  server.runTurns()
  const mapped = { contentType: 'a/b', correlationData: Buffer.from('c'), messageExpiryInterval: 2 }
  expect(device.takePackets()).toMatchObject([
    { topic: 'a/b', qos: 1, properties: { ...mapped, userProperties: { by: 'ann' } } },
    { topic: 'c', qos: 0 },
  ])
})

test('an expiration counts in milliseconds, and 0 reaches only a waiting consumer', () => {
  const { client, look, server } = start()
  const channel = client.channel()
  for (const expiration of ['0', '250', '350']) channel.publish('', 'q', expiration, { properties: { expiration } })
  server.advance(300)
  expect(textsIn(look, 'q')).toEqual(['350'])
  look.call(methods.basicConsume, { queue: 'q', noAck: true })
  channel.publish('', 'q', 'at once', { properties: { expiration: '0' } })
  expect(look.waitForDeliveries(1)[0]!.text).toBe('at once')
})

test('each consumer of direct replies has its own reply_to', () => {
  const { client, look } = start()
  const channel = client.channel()
  for (const text of ['first', 'second']) {
    const { consumerTag } = channel.call(methods.basicConsume, { queue: 'amq.rabbitmq.reply-to', noAck: true })
    channel.publish('', 'q', '', { properties: { replyTo: 'amq.rabbitmq.reply-to' } })
    look.publish('', String(look.get('q')!.properties.replyTo), text)
    channel.waitForDeliveries(text === 'first' ? 1 : 2)
    channel.call(methods.basicCancel, { consumerTag })
  }
  expect(channel.texts).toEqual(['first', 'second'])
})

test('a transient message through an exchange is stored, on another node and only in its tenant', () => {
  const cluster = new TestCluster(['a', 'b'], { stores: 'disk', withBroker: amqpOf, logIns: true })
  const users = ['ann@north', 'bob@south']
  const open = (node: string, username: string) => connectTo(cluster, node, { username }).channel()
  for (const channel of users.map((user) => open('a', user))) {
    declare(channel, 'q')
    channel.call(methods.queueBind, { queue: 'q', exchange: 'amq.fanout' })
  }
  open('b', users[0]!).publish('amq.fanout', 'k', 'm')
  cluster.run(500)
  cluster.crash('a', 'power')
  cluster.restart('a')
  cluster.run(3000)
  expect(users.map((user) => textsIn(open('a', user), 'q'))).toEqual([['m'], []])
})

test('a transient message for one queue waits while the node of the queue is down', () => {
  const { cluster, client } = startOnDisk(['a', 'b'])
  const channel = client.channel()
  cluster.crash('a')
  cluster.run(500)
  channel.publish('', 'q', 'm')
  cluster.restart('a')
  cluster.run(5000)
  expect(textsIn(channel, 'q')).toEqual(['m'])
})

test('exchanges and server-named queues stay out of the list of topics, and the latter share one account', () => {
  const { look, broker } = start()
  const { activity, ledger } = broker.parts
  activity.watch(0)
  look.publish('', look.call(methods.queueDeclare, { exclusive: true }).queue)
  look.publish('amq.direct', 'k')
  look.publish('amq.topic', 'device')
  expect([activity.ordered.size, activity.ordered.find('device')?.messages]).toEqual([1, 1])
  expect([...ledger.topics].map(({ filter }) => filter)).toEqual(['$queue/#', '$amqp/amq.direct/#', 'device/#', '#'])
})
