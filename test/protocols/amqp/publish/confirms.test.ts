import { expect, test } from 'vitest'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import { connectTo, type PublishOptions } from '../support/client.ts'
import { confirming, declare, denyPublishing, persistent, start, startOnDisk, textsIn } from './support.ts'

const one = { 'x-max-length': 1, 'x-overflow': 'reject-publish' }

test.each([[['a']], [['a', 'b']]])('a confirmed message survives a power failure of the nodes %j', (nodes) => {
  const { cluster, client } = startOnDisk(nodes)
  const channel = confirming(client)
  for (const text of ['1', '2', '3']) channel.publish('', 'q', text)
  channel.waitForConfirms()
  for (const node of nodes) cluster.crash(node, 'power')
  for (const node of nodes) cluster.restart(node)
  cluster.run(3000)
  expect([channel.acks, textsIn(connectTo(cluster, 'a').channel(), 'q')]).toEqual([
    [1, 2, 3],
    ['1', '2', '3'],
  ])
})

test('each channel gets its confirms in order and in few frames, also those of unroutable messages', () => {
  const { client } = startOnDisk()
  const channels = [confirming(client), confirming(client)]
  for (let at = 0; at < 60; at++) channels[at % 3 === 0 ? 0 : 1]!.publish('', at % 5 === 4 ? 'missing' : 'q')
  for (const channel of channels) channel.waitForConfirms()
  expect(channels.map(({ acks }) => acks)).toEqual([20, 40].map((length) => Array.from({ length }, (_, at) => at + 1)))
  expect(channels[1]!.received.filter(({ method }) => method === methods.basicAck).length).toBeLessThan(4)
})

test('more messages than 16 bits can number wait for one sync', { tags: ['slow'] }, () => {
  const channel = confirming(startOnDisk().client)
  channel.publish('', 'q')
  for (let at = 0; at < 66_000; at++) channel.publish('amq.direct', '', '', { properties: Uint8Array.of(0, 0) })
  expect(channel.acks).toEqual([])
  channel.waitForConfirms()
  expect([channel.acks.length, channel.acks.at(-1)]).toEqual([66_001, 66_001])
})

test('messages from before confirm.select have no number', () => {
  const channel = startOnDisk().client.channel()
  channel.publish('', 'q', 'early', persistent)
  channel.send(methods.confirmSelect, { noWait: true })
  channel.publish('', 'q')
  channel.waitForConfirms()
  expect(channel.acks).toEqual([1])
})

test('a full queue gives a nack between the acks of other messages', () => {
  const { client, look } = startOnDisk()
  declare(look, 'one', one)
  const channel = confirming(client)
  for (const queue of ['one', 'q', 'one', 'q']) channel.publish('', queue)
  channel.waitForConfirms()
  expect([channel.acks, channel.nacks]).toEqual([[1, 2, 4], [3]])
})

test('without confirms, a refusal closes the channel of a persistent message, unless a queue is at its own limit', () => {
  const { client, look, broker } = start({ limits: { queueBytesTotal: 1_000_000 } })
  declare(look, 'one', one)
  const channel = client.channel()
  channel.publish('', 'one', 'first')
  channel.publish('', 'one', 'transient')
  channel.publish('', 'one', 'persistent', persistent)
  expect([textsIn(channel, 'q'), broker.ledger.refused]).toEqual([[], 2])
  for (let count = 0; count < 20; count++) channel.publish('', 'q', Buffer.alloc(100_000), persistent)
  expect(channel.untilClosed()).toMatchObject({
    replyCode: 406,
    replyText: expect.stringContaining('is full') as string,
  })
})

test.each<[string, string, string, PublishOptions, number, string]>([
  ['a missing exchange', 'nowhere', '', {}, 404, "no exchange 'nowhere' in vhost '/'"],
  ['an internal exchange', 'inner', '', {}, 403, "cannot publish to internal exchange 'inner'"],
  ['immediate', '', 'q', { immediate: true }, 540, 'immediate=true'],
  ['another user_id', '', 'q', { properties: { userId: 'root' } }, 406, "user_id property set to 'root'"],
  ['a negative expiration', '', 'q', { properties: { expiration: '-1' } }, 406, "invalid expiration '-1'"],
  ['an empty expiration', '', 'q', { properties: { expiration: '' } }, 406, 'invalid expiration'],
  ['a huge expiration', '', 'q', { properties: { expiration: '315360000001' } }, 406, 'invalid expiration'],
  ['a reply without a consumer', '', 'q', { properties: { replyTo: 'amq.rabbitmq.reply-to' } }, 406, 'fast reply'],
  ['malformed headers', '', 'q', { properties: { headers: Buffer.from('\x01a?') } }, 502, 'unknown type'],
  ['malformed properties', '', 'q', { properties: Uint8Array.of(0x80, 0, 9) }, 502, 'longer than'],
  ['a topic of the broker', 'amq.topic', '$SYS.a', {}, 403, 'reserved for the broker'],
])('%s is an error', (_, exchange, key, options, code, text) => {
  const { client, look } = start()
  look.call(methods.exchangeDeclare, { exchange: 'inner', type: 'fanout', internal: true })
  const channel = client.channel()
  channel.publish(exchange, key, '', options)
  const { replyCode, replyText } = channel.untilClosed()
  expect([replyCode, replyText, textsIn(look, 'q')]).toEqual([code, expect.stringContaining(text), []])
})

test('a publisher learns that its exchange was deleted', () => {
  const { client, look } = start()
  look.call(methods.exchangeDeclare, { exchange: 'x', type: 'fanout' })
  const channel = confirming(client)
  channel.publish('x', '')
  look.call(methods.exchangeDelete, { exchange: 'x' })
  channel.publish('x', '')
  expect([channel.untilClosed().replyCode, channel.acks]).toEqual([404, [1]])
})

test.each([
  ['', 'q'],
  ['', 'missing'],
  ['amq.direct', 'k'],
  ['missing', 'k'],
  ['amq.topic', 'secret'],
])('a denied message to "%s" with the key %s closes the channel, and reveals nothing', (exchange, key) => {
  const { connect, look, broker } = start()
  denyPublishing(broker, '$queue/#', '$amqp/#', 'secret')
  const client = connect()
  for (const [channel, mandatory] of [
    [client.channel(), false],
    [confirming(client), true],
  ] as const) {
    channel.publish(exchange, key, '', { mandatory })
    expect([channel.untilClosed().replyCode, channel.returns, channel.acks, channel.nacks]).toEqual([403, [], [], []])
  }
  expect(textsIn(look, 'q')).toEqual([])
})

test('a late denial of the hook closes the channel of its message', async () => {
  const authorizePublish = (_: unknown, { topic }: { topic: string }) => Promise.resolve(topic !== 'secret')
  const { client, server } = start({ hooks: { authorizePublish } })
  const [denied, allowed] = [client.channel(), confirming(client)]
  denied.publish('amq.topic', 'secret')
  allowed.publish('', 'q')
  for (let turn = 0; turn < 20; turn++) await Promise.resolve().then(() => server.runTurns())
  expect([denied.closing?.replyCode, allowed.closing, allowed.acks]).toEqual([403, undefined, [1]])
})

test.each([
  ['slow', [1, 2, 3, 4], []],
  ['refuse', [1, 2], [3, 4]],
] as const)('above its rate, a publisher is treated as `over: %s` says', (over, acks, nacks) => {
  const { client, server } = start({ rates: { client: { messages: { perSecond: 1, burst: 2 } }, user: {}, over } })
  const channel = confirming(client)
  const sinceMs = server.nowMs
  for (const queue of ['q', 'missing', 'missing', 'q']) channel.publish('', queue)
  channel.waitForConfirms()
  expect([channel.acks, channel.nacks, server.nowMs > sinceMs]).toEqual([acks, nacks, over === 'slow'])
})

test('a client without a tenant cannot publish to the exchanges of one', () => {
  const channel = start().client.channel()
  channel.publish('amq.topic', '$tenant.north.$amqp.x')
  expect(channel.untilClosed().replyCode).toBe(403)
})
