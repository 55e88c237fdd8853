import { expect, test } from 'vitest'
import { api } from '../../src/admin/api/index.ts'
import { methods } from '../../src/protocols/amqp/wire/methods.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { Topology } from '../protocols/amqp/support/bindings.ts'
import { amqpOf, connectTo } from '../protocols/amqp/support/client.ts'
import { SimOperator } from './sim-operator.ts'

test('a policy reaches a queue on another node, and outlasts a crash and the declarations of clients', async () => {
  const { change: call, cluster } = new SimOperator('a', () => new TestCluster(['a', 'b'], { withBroker: amqpOf }))
  const declare = (node: string): Topology => new Topology(connectTo(cluster, node).channel()).queue('jobs')
  declare('b')
  const policy = { 'x-max-length': 1, 'x-overflow': 'reject-publish' }
  expect(await call(api.declaredQueues.add, { name: 'jobs', policy })).toMatchObject({ created: false })
  await expect(call(api.declaredQueues.add, { name: 'jobs', arguments: policy })).rejects.toThrow('inequivalent')
  await expect(call(api.declaredQueues.add, { name: 'jobs', policy: { 'ha-mode': 'all' } })).rejects.toThrow('ha-mode')
  cluster.crash('b', 'power')
  cluster.restart('b')
  cluster.run(5000)
  declare('a')
  const client = declare('b')
  expect([client.publish('', 'jobs'), client.publish('', 'jobs')]).toEqual(['ack', 'nack'])
})

test.for([
  ['arguments', 'consume'],
  ['policy', 'get'],
] as const)('x-expires in the %s waits for the first %s, also after a crash and a move', async ([where, use]) => {
  const { change: call, cluster } = new SimOperator('a', () => new TestCluster(['a', 'b'], { withBroker: amqpOf }))
  const client = (): Topology => new Topology(connectTo(cluster, 'b').channel())
  const expires = { 'x-expires': 2000 }
  const exists = (): boolean => cluster.machine('b').broker.destinations.exists('$queue/jobs')
  await call(api.declaredQueues.add, { name: 'jobs', [where]: expires })
  cluster.run(5000)
  expect(exists()).toBe(true)
  // A shovel declares the queue, and then only publishes.
  const shovel = client().queue('jobs', where === 'arguments' ? expires : {})
  expect(shovel.publish('', 'jobs', 'moved')).toBe('ack')
  cluster.crash('a', 'power')
  cluster.restart('a')
  cluster.run(5000)
  cluster.node('a').drain(1000, () => {})
  cluster.until(() => cluster.machine('b').broker.destinations.hosted.has('$queue/jobs'))
  cluster.run(5000)
  const worker = client()
  if (use === 'get') expect(worker.take('jobs')).toEqual(['moved'])
  else {
    worker.channel.call(methods.basicConsume, { queue: 'jobs', noAck: true })
    cluster.until(() => worker.channel.deliveries.length === 1)
  }
  worker.channel.close()
  cluster.run(5000)
  expect(exists()).toBe(false)
})

test.for([
  ['has left', true],
  ['is attached', false],
] as const)('a queue is declared again when its consumer %s; it waits for another: %s', async ([, waits]) => {
  const { change: call, cluster } = new SimOperator('a', () => new TestCluster(['a'], { withBroker: amqpOf }))
  const declare = () => call(api.declaredQueues.add, { name: 'jobs', policy: { 'x-expires': 2000 } })
  await declare()
  const channel = connectTo(cluster, 'a').channel()
  channel.call(methods.basicConsume, { queue: 'jobs' })
  if (!waits) await declare()
  channel.close()
  if (waits) await declare()
  cluster.run(5000)
  expect(cluster.machine('a').broker.destinations.exists('$queue/jobs')).toBe(waits)
})
