import { expect, test } from 'vitest'
import { destinationMetrics, destinationStats } from '../../../src/admin/metrics/destination-metrics.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { api } from '../../../src/admin/api/index.ts'
import { unlimited } from '../../../src/destinations/definition.ts'
import { timestampField } from '../../../src/base/message/amqp/field-table.ts'
import { amqpOf, connectTo, tableOf } from '../../protocols/amqp/support/client.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { SimOperator } from '../sim-operator.ts'

const queue = 'celery@host'
const name = 'celery~40host'
const declared = { 'x-message-ttl': 60_000, 'x-dead-letter-exchange': 'failed', 'x-max-priority': 3 }

function start() {
  const operator = new SimOperator('a', () => new TestCluster(['a', 'b'], { withBroker: amqpOf }))
  const { cluster } = operator
  const channel = connectTo(cluster, 'b').channel()
  channel.call(methods.queueDeclare, { queue, durable: true, arguments: tableOf(declared) })
  /** For requests that wait for the disk. */
  const settled = async <T>(request: Promise<T>): Promise<T> => {
    let isDone = false
    void request.catch(() => {}).then(() => (isDone = true))
    for (let turns = 0; turns < 1000 && !isDone; turns++) cluster.run(await Promise.resolve(10))
    return request
  }
  const hosted = () =>
    [...cluster.machines.values()].flatMap(({ broker }) => broker.destinations.hosted.get(`$queue/${name}`) ?? [])[0]!
  return { call: operator.call, cluster, channel, settled, hosted }
}

test('shows a declared queue with its bindings and consumers, under both of its names', async () => {
  const { call, channel } = start()
  channel.call(methods.queueBind, {
    queue,
    exchange: 'amq.headers',
    routingKey: '<b>',
    arguments: tableOf({ kind: 7 }),
  })
  channel.call(methods.basicQos, { prefetchCount: 4 })
  channel.call(methods.basicConsume, { queue })
  const amqp = { name: queue, type: 'classic', durable: true, exclusive: false, autoDelete: false, arguments: declared }
  expect((await call(api.queues.list, {})).items).toMatchObject([{ name, amqp, bindingCount: 1, consumers: 1 }])
  for (const given of [name, queue]) {
    const details = await call(api.queues.show, { name: given })
    expect(details).toMatchObject({ name, amqp, clients: [{ node: 'b', prefetch: 4 }] })
    expect(details.bindings).toEqual([{ exchange: 'amq.headers', routingKey: '<b>', arguments: { kind: 7 } }])
    expect([details.settings.ackSeconds, details.settings.maxDeliveries]).toEqual([undefined, undefined])
  }
})

test('a change of the settings keeps the declaration and the bindings, and adds no deadline', async () => {
  const { call, channel, settled, hosted } = start()
  channel.call(methods.queueBind, { queue, exchange: 'amq.fanout' })
  const before = hosted().state
  const { settings } = await call(api.queues.show, { name })
  await settled(call(api.queues.set, { ...settings, name: queue, maxMessages: 9 }))
  expect(hosted().state).toEqual({ ...before, definition: { ...before.definition, maxMessages: 9 } })
  await settled(call(api.queues.set, { name, ackSeconds: 30 }))
  expect(hosted().state.definition).toMatchObject({ ackSeconds: 30, maxDeliveries: unlimited, messageTtlMs: 60_000 })
  expect(hosted().bindings.size).toBe(1)
  channel.call(methods.queueDeclare, { queue, durable: true, arguments: tableOf(declared) })
  await expect(settled(call(api.queues.set, { name, partitions: 2 }))).rejects.toThrow('partitions: ')
  expect((await settled(call(api.queues.set, { name: 'other' }))).settings).toMatchObject({
    ackSeconds: 30,
    maxDeliveries: 5,
  })
})

test('peek shows the route of a message, and its properties only with the payload', async () => {
  const { call, channel } = start()
  channel.call(methods.confirmSelect)
  const headers = { eta: null, at: timestampField(1_700_000_000), big: 2n ** 60n, list: [tableOf({ on: true })] }
  channel.publish('', queue, 'job', { properties: { messageId: 'm1', deliveryMode: 2 }, headers })
  channel.waitForConfirms()
  const peek = async (payload: boolean) => (await call(api.queues.peek, { name, payload })).items[0]!.amqp
  expect(await peek(false)).toEqual({ exchange: '', routingKey: queue })
  expect((await peek(true))?.properties).toEqual({
    messageId: 'm1',
    deliveryMode: 2,
    headers: { eta: null, at: 1_700_000_000, big: '1152921504606846976', list: [{ on: true }] },
  })
})

test('a search finds a message by its AMQP property message-id, and shows its publisher', async () => {
  const { call, channel, settled } = start()
  channel.call(methods.confirmSelect)
  for (const messageId of ['m1', 'm2']) channel.publish('', queue, 'job', { properties: { messageId } })
  channel.waitForConfirms()
  const { items } = await settled(call(api.queues.peek, { name, messageId: 'm2' }))
  expect(items).toMatchObject([{ offset: 1, publisher: { client: expect.stringMatching(/./) as string } }])
})

test('temporary queues are listed, can be purged and deleted, and share one label in the metrics', async () => {
  const { call, cluster, channel, settled } = start()
  const names = [1, 2].map(() => channel.call(methods.queueDeclare, { exclusive: true }).queue)
  for (const one of names) channel.publish('', one, 'reply')
  cluster.run(100)
  const { items } = await call(api.queues.list, {})
  expect(items.filter(({ amqp }) => amqp?.exclusive).map((one) => one.amqp!.name)).toEqual(names.toSorted())
  const { destinations } = cluster.machine('b').broker
  const stats = destinationStats([...destinations.hosted.values()], destinations)
  const series = destinationMetrics.map((metric) => [metric.name, metric.read(stats)] as const)
  expect(JSON.stringify(series)).not.toContain('amq.gen')
  expect(new Map(series).get('godwit_source_messages')).toContainEqual(['$queue/(temporary)', 2])
  await expect(settled(call(api.queues.set, { name: names[0]!, node: 'a' }))).rejects.toThrow('node: ')
  expect(await settled(call(api.queues.purge, { name: names[0]! }))).toEqual({ messages: 1 })
  expect(await settled(call(api.queues.delete, { name: names[1]! }))).toEqual({ messages: 1 })
})
