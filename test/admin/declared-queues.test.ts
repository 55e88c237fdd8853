import { expect, test } from 'vitest'
import { api } from '../../src/admin/api/index.ts'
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
