import { expect, test } from 'vitest'
import { api, type InputOf, pagesOf } from '../../src/admin/api/index.ts'
import { methods } from '../../src/protocols/amqp/wire/methods.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { Topology } from '../protocols/amqp/support/bindings.ts'
import { amqpOf, connectTo } from '../protocols/amqp/support/client.ts'
import { SimOperator } from './sim-operator.ts'

/** The operator uses one node, and the application another. */
function start() {
  const { change: call, cluster } = new SimOperator('a', () => new TestCluster(['a', 'b'], { withBroker: amqpOf }))
  const open = (virtualHost = '/'): Topology => new Topology(connectTo(cluster, 'b', { virtualHost }).channel())
  return { call, cluster, open }
}

test('the operator creates, lists and deletes exchanges and bindings of a tenant, which survive a restart', async () => {
  const { call, cluster, open } = start()
  open('shop').queue('jobs@eu')
  const exchange = { tenant: 'shop', name: 'orders', type: 'topic' }
  const binding = { tenant: 'shop', exchange: 'orders', destination: 'jobs@eu', routingKey: '*.new' }
  const link = { tenant: 'shop', exchange: 'amq.fanout', destination: 'orders', destinationType: 'exchange' } as const
  for (const [dryRun, created] of [
    [true, true],
    [false, true],
    [false, false],
  ]) {
    expect(await call(api.exchanges.add, { ...exchange, dryRun })).toMatchObject({ created })
    for (const one of [binding, link])
      expect(await call(api.bindings.add, { ...one, dryRun })).toMatchObject({ created })
  }
  for (const node of 'ab') cluster.crash(node, 'power')
  for (const node of 'ab') cluster.restart(node)
  cluster.run(5000)
  const shop = open('shop').exchange('orders', 'topic')
  expect(['eu.new', 'eu.old'].map((key) => shop.publish('amq.fanout', key))).toEqual(['ack', 'return'])
  expect(open().hasExchange('orders')).toBe(false)
  expect((await call(api.exchanges.list, {})).items.filter(({ builtIn }) => !builtIn)).toMatchObject([
    { ...exchange, bindings: 1 },
  ])
  expect((await call(api.bindings.list, {})).items).toMatchObject([link, binding])
  expect((await call(api.bindings.list, { destination: 'jobs@eu' })).items).toMatchObject([binding])
  expect((await call(api.bindings.list, { tenant: '' })).items).toEqual([])

  await call(api.bindings.delete, binding)
  expect(shop.publish('orders', 'eu.new')).toBe('return')
  expect(await call(api.exchanges.delete, { tenant: 'shop', name: 'orders' })).toMatchObject({ bindings: 1 })
  expect([shop.hasExchange('orders'), shop.take('jobs@eu')]).toEqual([false, ['eu.new']])
})

test('each listed binding can be deleted, also if JSON lacks the types of its arguments', async () => {
  const { call, open } = start()
  const amqp = open().queue('q')
  for (const value of [Buffer.from('raw'), 2n ** 60n, 7, '7', null, [1.5]]) amqp.bind('q', 'amq.headers', '', { value })
  let removed = 0
  for await (const { items } of pagesOf((cursor?: string) => call(api.bindings.list, { limit: 2, cursor })))
    for (const { address: _, ...binding } of items) removed += (await call(api.bindings.delete, binding)).removed
  expect([removed, (await call(api.bindings.list, {})).total]).toEqual([6, 0])
})

test('a refused change names its cause, and changes nothing', async () => {
  const { call, open, cluster } = start()
  open().exchange('x').queue('q').channel.call(methods.queueDeclare, { queue: 'own', exclusive: true })
  const add = (fields: Partial<InputOf<typeof api.exchanges.add>>) =>
    call(api.exchanges.add, { name: 'y', type: 'topic', ...fields })
  const bind = (fields: Partial<InputOf<typeof api.bindings.add>>) =>
    call(api.bindings.add, { exchange: 'x', destination: 'q', ...fields })
  for (const dryRun of [true, false]) {
    await expect(add({ dryRun, name: 'x' })).rejects.toThrow("inequivalent arg 'type'")
    await expect(add({ dryRun, name: 'amq.y' })).rejects.toThrow('reserved')
    await expect(add({ dryRun, type: 'x-random' })).rejects.toThrow('unknown exchange type')
    await expect(add({ dryRun, arguments: { alternate: 'x' } })).rejects.toThrow('arguments.alternate: has no effect')
    await expect(bind({ dryRun, exchange: 'amq.headers', arguments: { 'x-match': 'some' } })).rejects.toThrow('x-match')
    await expect(bind({ dryRun, arguments: { ['n'.repeat(256)]: 1 } })).rejects.toThrow('exceeds 255 bytes')
    for (const routingKey of ['$tenant.shop.#', '$queue.q', '$share.g.a'])
      await expect(bind({ dryRun, exchange: 'amq.topic', routingKey })).rejects.toThrow('reserved for the broker')
  }
  await expect(bind({ exchange: 'y' })).rejects.toThrow('no exchange "y"')
  await expect(bind({ destination: 'r' })).rejects.toThrow('no queue "r"')
  await expect(bind({ destination: 'own' })).rejects.toThrow('exclusive')
  await expect(call(api.bindings.delete, { exchange: 'x', destination: 'q' })).rejects.toThrow('no such binding')
  await expect(call(api.exchanges.delete, { name: 'amq.topic' })).rejects.toThrow('built in')
  cluster.crash('b', 'power')
  await expect(bind({})).rejects.toMatchObject({ status: 503 })
  expect([(await call(api.exchanges.list, {})).total, (await call(api.bindings.list, {})).total]).toEqual([6, 0])
})

test('a change names the listener that it needs', async () => {
  const { call } = new SimOperator('a', () => new TestCluster(['a']))
  await expect(call(api.exchanges.add, { name: 'x', type: 'topic' })).rejects.toThrow('amqp://')
})

test('the preview names the queues that a published message reaches', async () => {
  const { call, open } = start()
  const amqp = open().queue('a').queue('b').queue('c')
  await call(api.queues.set, { name: 'plant', filter: 'plant/#', node: 'b' })
  await call(api.exchanges.add, { name: 'x', type: 'topic', arguments: { 'alternate-exchange': 'amq.direct' } })
  amqp.bind('a', 'x', '#.new').link('x', 'amq.headers', 'eu.*').bind('b', 'amq.headers', '', { size: 2 })
  amqp.bind('c', 'amq.direct', 'old').bind('a', 'amq.topic', '*.alarm')
  const reached = async (exchange: string, routingKey: string, headers = {}): Promise<string> => {
    const { items } = await call(api.exchanges.route, { exchange, routingKey, headers: JSON.stringify(headers) })
    amqp.publish(exchange, routingKey, '', headers)
    const names = ['a', 'b', 'c', 'plant'].filter((queue) => amqp.take(queue).length === 1)
    expect(items.map(({ name }) => name)).toEqual(names)
    return items.map(({ name, alternate }) => (alternate ? `${alternate}:${name}` : name)).join()
  }
  expect(await reached('x', 'eu.new')).toBe('a')
  expect(await reached('x', 'eu.new', { size: 2 })).toBe('a,b')
  expect(await reached('x', 'old')).toBe('amq.direct:c')
  expect(await reached('x', 'other')).toBe('')
  expect(await reached('x', 'other', { CC: ['us.new'] })).toBe('a')
  amqp.exchange('hash', 'x-consistent-hash').bind('a', 'hash', '1').bind('b', 'hash', '1')
  for (const key of 'klmn') expect(await reached('hash', key)).toMatch(/^[ab]$/)
  await call(api.exchanges.add, { name: 'later', type: 'x-delayed-message', arguments: { 'x-delayed-type': 'direct' } })
  amqp.bind('c', 'later', 'k')
  expect(await reached('later', 'k')).toBe('c')
  expect(await reached('', 'b')).toBe('b')
  expect(await reached('amq.topic', 'plant.alarm')).toBe('a,plant')
  await expect(reached('missing', '')).rejects.toThrow('no exchange')
  await expect(call(api.exchanges.route, { exchange: 'x', headers: 'a=1' })).rejects.toThrow('headers: must be a JSON')
})
