import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import { ExchangeChanges } from '../../src/admin/exchanges/changes.ts'
import { policyOf, type QueueDefinition } from '../../src/destinations/definition.ts'
import { compileRules } from '../../src/clients/access/rules/rules.ts'
import { methods } from '../../src/protocols/amqp/wire/methods.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { Topology } from '../protocols/amqp/support/bindings.ts'
import { amqpOf, connectTo, type OpenOptions, tableOf } from '../protocols/amqp/support/client.ts'
import { saveFolder } from './golden/folders.ts'
import { sizes } from './golden/make-state.ts'
import { goldenPart } from './golden/parts.ts'
import { hourMs, machinesOf, nodeFolders } from './golden/whole-state.ts'

// Stores of three nodes with the features of RabbitMQ that format 12 has added. Node a has the queues, and was killed first.

const here = fileURLToPath(new URL('golden/', import.meta.url))
const oneAtMost = { 'x-max-length': 1 }
const shop = { virtualHost: '/shop' }

goldenPart('state', async (to) => {
  const cluster = new TestCluster(['a', 'b', 'c'], { keeps: sizes, joinsAll: true, withBroker: amqpOf })
  cluster.run(5000)
  await importPolicies(cluster)
  const client = on(cluster, 'a').queue('unrouted').bind('unrouted', 'amq.fanout')
  const delayed = { exchange: 'later', type: 'x-delayed-message', arguments: tableOf({ 'x-delayed-type': 'fanout' }) }
  client.channel.call(methods.exchangeDeclare, { ...delayed, durable: true })
  client
    .queue('due')
    .bind('due', 'later')
    .publish('later', 'old', 'old', { 'x-delay': hourMs + 60_000 })
  client.exchange('hash', 'x-consistent-hash')
  for (const queue of ['left', 'right']) client.queue(queue).bind(queue, 'hash', '1')
  for (const key of 'abcdefgh') client.publish('hash', key)
  client.queue('quorum', { 'x-queue-type': 'quorum' })
  for (const priority of [4, 5])
    client.channel.publish('', 'quorum', String(priority), { properties: { deliveryMode: 2, priority } })
  on(cluster, 'a', shop).queue('orders').publish('', 'orders')

  const toRefused = { 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'refused' }
  client.queue('refused').queue('full', { ...oneAtMost, 'x-overflow': 'reject-publish-dlx', ...toRefused })
  client.queue('both').queue('copy').publish('', 'full', 'first')
  for (const queue of ['full', 'both']) client.bind(queue, 'amq.direct', 'to')
  for (const queue of ['copy', 'both']) client.bind(queue, 'amq.direct', 'cc')

  const rules = compileRules([
    { effect: 'allow', who: { everybody: true }, actions: ['publish'], topics: ['$queue/provisional'] },
  ])
  cluster.machine('c').broker.replacePermissions({ policies: [rules], named: (user) => ({ user }) })
  on(cluster, 'c').queue('provisional', oneAtMost)
  cluster.run(3000)

  const { channel } = on(cluster, 'b')
  cluster.crash('a')
  channel.publish('amq.direct', 'to', 'second', { properties: { deliveryMode: 2 }, headers: { CC: ['cc'] } })
  cluster.run(3000)
  for (const { name, disk } of cluster.machines.values()) saveFolder(disk, name.charCodeAt(0), join(to, 'amqp', name))
})

describe.each(readdirSync(here).filter((name) => existsSync(join(here, name, 'amqp'))))('%s', (name) => {
  function start() {
    const cluster = machinesOf(nodeFolders(join(here, name, 'amqp')), { withBroker: amqpOf })
    for (const node of ['a', 'c']) cluster.restart(node)
    // Until node a is ready, it keeps a refused message as a dead letter instead of using the exchange.
    cluster.until(() => cluster.machine('a').broker.parts.cluster.ready)
    cluster.restart('b')
    cluster.run(10_000)
    return { cluster, client: on(cluster, 'a') }
  }

  test('policies apply to a queue and an exchange that a client declares without arguments', () => {
    const { cluster, client } = start()
    client.queue('imported').exchange('imported').publish('imported', 'unbound')
    expect([keptOfTwo(client, 'imported'), client.take('unrouted')]).toEqual([['2'], ['unbound']])
    const { definition } = cluster.machine('a').broker.destinations.hosted.get('$queue/imported')!.state
    expect(policyOf((definition as QueueDefinition).declared!)).toEqual(tableOf(oneAtMost))
  })

  test('the limit of a provisional queue waits for the next declaration', () => {
    const { client } = start()
    expect(keptOfTwo(client, 'provisional')).toEqual(['1', '2'])
    expect(keptOfTwo(client.queue('provisional', oneAtMost), 'provisional')).toEqual(['2'])
  })

  test('a delayed exchange delays its stored message and a new one', () => {
    const { cluster, client } = start()
    client.publish('later', 'new', 'new', { 'x-delay': 5000 })
    expect(client.take('due')).toEqual([])
    cluster.run(70_000)
    expect(on(cluster, 'a').take('due')).toEqual(['new', 'old'])
  })

  test('a hash selects the same queues, and a virtual host the same tenant', () => {
    const { cluster, client } = start()
    const stored = [client.take('left'), client.take('right')]
    expect(stored).not.toContainEqual([])
    for (const key of 'abcdefgh') client.publish('hash', key)
    expect([client.take('left'), client.take('right')]).toEqual(stored)
    expect(on(cluster, 'a', shop).take('orders')).toEqual(['orders'])
  })

  test('a quorum queue has its priorities', () => {
    expect(start().client.take('quorum')).toEqual(['5', '4'])
  })

  test('a message for another node has its copies, and the queue that has refused it', () => {
    const { client } = start()
    const taken = ['full', 'refused', 'both', 'copy'].map((queue) => client.take(queue))
    expect(taken).toEqual([['first'], ['second'], ['second'], ['second']])
  })
})

function on(cluster: TestCluster, node: string, options?: OpenOptions): Topology {
  return new Topology(connectTo(cluster, node, options).channel())
}

function keptOfTwo(client: Topology, queue: string): string[] {
  for (const body of '12') client.publish('', queue, body)
  return client.take(queue)
}

/** Makes the requests of `godwit defs import`. */
async function importPolicies(cluster: TestCluster): Promise<void> {
  const changes = new ExchangeChanges(cluster.machine('a').broker)
  const common = { name: 'imported', autoDelete: false }
  const alternate = { arguments: { 'alternate-exchange': 'amq.fanout' }, alternateByPolicy: true }
  const answers = [
    changes.addQueue({ ...common, arguments: {}, policy: oneAtMost }),
    changes.addExchange({ ...common, ...alternate, type: 'direct', durable: true, internal: false }),
  ]
  cluster.run(3000)
  await Promise.all(answers)
}
