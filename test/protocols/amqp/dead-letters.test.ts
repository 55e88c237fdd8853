import { expect, test } from 'vitest'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { api } from '../../../src/admin/api/index.ts'
import type { FieldValue } from '../../../src/base/message/amqp/field-table.ts'
import { SimOperator } from '../../admin/sim-operator.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { keptLetters } from '../../destinations/queue/declared.ts'
import { amqpOf, connectTo, startAmqp, tableOf, type TestChannel } from './support/client.ts'

type Fields = Readonly<Record<string, FieldValue>>

function declare(channel: TestChannel, queue: string, fields: Fields = {}) {
  return channel.call(methods.queueDeclare, { queue, durable: true, arguments: tableOf(fields) })
}

function rejectNext(channel: TestChannel, queue: string): void {
  channel.send(methods.basicReject, { deliveryTag: channel.get(queue, false)!.deliveryTag, requeue: false })
}

test('a letter that its exchange does not route goes to the alternate exchange', () => {
  const channel = startAmqp().connect().channel()
  const alternate = tableOf({ 'alternate-exchange': 'rest' })
  channel.call(methods.exchangeDeclare, { exchange: 'rest', type: 'fanout' })
  channel.call(methods.exchangeDeclare, { exchange: 'failed', type: 'direct', arguments: alternate })
  declare(channel, 'q', { 'x-dead-letter-exchange': 'failed' })
  declare(channel, 'dead')
  channel.call(methods.queueBind, { queue: 'dead', exchange: 'rest' })
  channel.publish('', 'q', 'x')
  rejectNext(channel, 'q')
  declare(channel, 'q', { 'x-dead-letter-exchange': 'failed' })
  expect(channel.get('dead')).toMatchObject({ text: 'x', exchange: 'failed', routingKey: 'q' })
})

test('each basic.get sees the length limit, also before the sync', () => {
  const channel = connectTo(new TestCluster(['a'], { withBroker: amqpOf }), 'a').channel()
  declare(channel, 'q', { 'x-max-length': 2 })
  const taken = ['abcde', 'fghij'].map((texts) => {
    for (const text of texts) channel.publish('', 'q', text)
    const { text, messageCount } = channel.get('q')!
    return [text, messageCount]
  })
  expect(taken).toEqual([
    ['d', 1],
    ['i', 1],
  ])
})

test('the bindings of a queue on another node decide whether a letter is passed on or kept', () => {
  const cluster = new TestCluster(['a', 'b'], { withBroker: amqpOf })
  cluster.run(3000)
  const [a, b] = [connectTo(cluster, 'a').channel(), connectTo(cluster, 'b').channel()]
  a.call(methods.queueDeclare, {
    queue: 'q',
    exclusive: true,
    arguments: tableOf({ 'x-dead-letter-exchange': 'amq.headers' }),
  })
  b.call(methods.queueDeclare, { queue: 'dead', exclusive: true })
  b.call(methods.queueBind, { queue: 'dead', exchange: 'amq.headers', arguments: tableOf({ kind: 1 }) })
  for (const kind of [1, 2]) {
    a.publish('', 'q', `kind ${kind}`, { headers: { kind } })
    rejectNext(a, 'q')
  }
  cluster.run(200)
  expect([b.get('dead')?.text, b.get('dead')]).toEqual(['kind 1', undefined])
  expect(keptLetters(cluster.machine('a').broker).map(({ text }) => text)).toEqual(['kind 2'])
})

test('the replay of a rejected message has its properties, without the expiration', async () => {
  const { cluster, call } = new SimOperator('a', () => new TestCluster(['a'], { withBroker: amqpOf }))
  const settled = async <T>(request: Promise<T>): Promise<T> => {
    const state = { isDone: false }
    void request.catch(() => {}).then(() => (state.isDone = true))
    for (let turns = 0; turns < 1000 && !state.isDone; turns++) cluster.run(await Promise.resolve(10))
    return request
  }
  const channel = connectTo(cluster, 'a').channel()
  declare(channel, 'q')
  const properties = { contentEncoding: 'gzip', expiration: '60000' }
  channel.publish('', 'q', 'x', { properties, headers: { retries: 3, eta: null } })
  rejectNext(channel, 'q')
  cluster.run(200)
  const { items } = await settled(call(api.deadLetters.list, {}))
  expect(items).toMatchObject([{ reason: 'refused-by-client' }])
  expect([items[0]!.publisher?.client, items[0]!.arrival]).toEqual(['test', undefined])
  await settled(call(api.deadLetters.replayAll, { all: true }))
  const replayed = channel.get('q')!
  expect(replayed.headers).toEqual(tableOf({ retries: 3, eta: null }))
  expect([String(replayed.properties.contentEncoding), replayed.properties.expiration]).toEqual(['gzip', undefined])
  const broken = call(api.queues.add, { name: 'q', topic: 't', payload: '', amqpProperties: 'IAAAAAABAQ==' })
  await expect(settled(broken)).rejects.toThrow(/amqpProperties/)
})
