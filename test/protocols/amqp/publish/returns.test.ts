import { expect, test } from 'vitest'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import { tableOf, type TestChannel } from '../support/client.ts'
import { confirming, declare, denyPublishing, start, startOnDisk, textsIn } from './support.ts'

const mandatory = { mandatory: true, headers: { n: 1 } }

function exchange(channel: TestChannel, name: string, alternate?: string): void {
  const args = tableOf(alternate === undefined ? {} : { 'alternate-exchange': alternate })
  channel.call(methods.exchangeDeclare, { exchange: name, type: 'direct', arguments: args })
}

test.each(['', 'amq.direct', 'amq.topic'])('an unroutable message to "%s" returns before its confirm', (to) => {
  const { client, broker } = start()
  const channel = confirming(client)
  channel.publish(to, 'a.b', 'back', mandatory)
  channel.publish(to, 'a.b', 'dropped')
  channel.waitForConfirms()
  expect(channel.received.slice(2, 4).map(({ method }) => method.name)).toEqual(['basic.return', 'basic.ack'])
  const returned = { replyCode: 312, replyText: 'NO_ROUTE', exchange: to, routingKey: 'a.b', text: 'back' }
  expect(channel.returns).toMatchObject([{ ...returned, headers: tableOf({ n: 1 }) }])
  expect([channel.acks, broker.ledger.unmatched, broker.ledger.refused]).toEqual([[1, 2], 2, 0])
  broker.checkInvariants()
})

test('a message for a queue on another node, or for an MQTT subscriber, does not return', () => {
  const { cluster, client, look } = startOnDisk(['a', 'b'])
  look.call(methods.queueBind, { queue: 'q', exchange: 'amq.direct', routingKey: 'k' })
  cluster.persistentSubscriber('a', 'device', 'a/b')
  const channel = confirming(client)
  channel.publish('', 'q', '1', mandatory)
  channel.publish('amq.direct', 'k', '2', mandatory)
  channel.publish('amq.topic', 'a.b', '3', mandatory)
  channel.publish('amq.direct', 'other', '4', mandatory)
  channel.waitForConfirms()
  expect([channel.returns.map(({ text }) => text), textsIn(look, 'q')]).toEqual([['4'], ['1', '2']])
})

test.each([
  ['a chain', { x: 'y', y: 'z', z: undefined }, 'z'],
  ['the default exchange', { x: '' }, ''],
  ['a cycle', { x: 'y', y: 'x' }, undefined],
  ['a missing one', { x: 'y' }, undefined],
])('alternate exchanges: %s', (_, alternates, routing) => {
  const { client, look } = start()
  for (const [name, alternate] of Object.entries(alternates)) exchange(look, name, alternate)
  if (routing) look.call(methods.queueBind, { queue: 'q', exchange: routing, routingKey: 'q' })
  const channel = confirming(client)
  channel.publish('x', 'q', 'm', mandatory)
  channel.waitForConfirms()
  const expected = { exchange: 'x', routingKey: 'q', text: 'm', headers: tableOf({ n: 1 }) }
  expect([look.get('q'), channel.returns[0]]).toMatchObject(
    routing === undefined ? [undefined, expected] : [expected, undefined],
  )
})

test('a routed message does not go to the alternate exchange', () => {
  const { client, look } = start()
  exchange(look, 'x', 'amq.fanout')
  const { queue } = look.call(methods.queueDeclare, { exclusive: true })
  look.call(methods.queueBind, { queue, exchange: 'amq.fanout' })
  look.call(methods.queueBind, { queue: 'q', exchange: 'x', routingKey: 'bound' })
  const channel = client.channel()
  for (const key of ['bound', 'other']) channel.publish('x', key, key)
  expect([textsIn(look, 'q'), textsIn(look, queue)]).toEqual([['bound'], ['other']])
})

test.each([
  ['$amqp/x/#', 403, []],
  ['$queue/q', undefined, ['job']],
])('only the named exchange needs a permission, and not its alternate: a rule denies %s', (denied, code, texts) => {
  const { connect, look, broker, server } = start()
  exchange(look, 'x', '')
  denyPublishing(broker, denied)
  const channel = connect().channel()
  channel.publish('x', 'q', 'job')
  server.runTurns()
  expect([channel.closing?.replyCode, textsIn(look, 'q')]).toEqual([code, texts])
})

test('the hook is asked about the keys in the named exchange, and not about those in its alternate', () => {
  const asked: string[] = []
  const { client, look } = start({ hooks: { authorizePublish: (_, { topic }) => asked.push(topic) > 0 } })
  exchange(look, 'x', '')
  asked.length = 0
  const channel = confirming(client)
  channel.publish('x', 'q', 'job', { headers: { CC: ['a.b'] } })
  channel.waitForConfirms()
  expect([asked, textsIn(look, 'q')]).toEqual([['$amqp/x/q', '$amqp/x/a/b'], ['job']])
})

test('a stream behind the default exchange as an alternate needs a permission of its own', () => {
  const { connect, look, broker } = start()
  exchange(look, 'x', '')
  declare(look, 'log', { 'x-queue-type': 'stream' })
  denyPublishing(broker, '$stream/#')
  const channel = connect().channel()
  channel.publish('x', 'q', 'job', { headers: { CC: ['log'] } })
  expect([channel.untilClosed().replyCode, textsIn(look, 'q')]).toEqual([403, []])
})

test('amq.topic as an alternate exchange takes no key that names a queue', () => {
  const { client, look } = start()
  exchange(look, 'x', 'amq.topic')
  const channel = confirming(client)
  channel.publish('x', '$queue.q', 'job', mandatory)
  channel.waitForConfirms()
  expect([channel.returns.length, textsIn(look, 'q')]).toEqual([1, []])
})

test('a publisher that repeats its route follows the life of the queue', () => {
  const { client, look } = start()
  const channel = confirming(client)
  const publish = (text: string): void => [1, 2].forEach(() => channel.publish('', 'q', text, mandatory))
  publish('before')
  look.call(methods.queueDelete, { queue: 'q' })
  publish('deleted')
  declare(look, 'q')
  publish('again')
  channel.waitForConfirms()
  expect(channel.returns.map(({ text }) => text)).toEqual(['deleted', 'deleted'])
  expect([channel.nacks, textsIn(look, 'q')]).toEqual([[], ['again', 'again']])
})
