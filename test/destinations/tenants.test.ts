import { describe, expect, test } from 'vitest'
import { DestinationAdmin } from '../../src/admin/destinations/destination-admin.ts'
import { adminServices } from '../../src/admin/services.ts'
import { destinationsSchema } from '../../src/node/config/destinations.ts'
import { tenantsSchema } from '../../src/node/config/tenants.ts'
import { queueDefaults, streamDefaults } from '../../src/destinations/definition.ts'
import { Topic } from '../../src/base/message/topic.ts'
import { Message } from '../../src/base/message/message.ts'
import { keyFunction } from '../../src/destinations/message-key.ts'
import type { TestClient } from '../cluster/support/client.ts'
import { DestinationCluster, earliest, persistent, queue, stream } from './destination-cluster.ts'
import { numbers } from './kit.ts'

const [ann, bob, eve] = ['ann@north', 'bob@south', 'eve'] as const
const users = [ann, bob, eve]

const start = (nodes: string) => new DestinationCluster(nodes, { logIns: true })
const seen = ({ received }: TestClient) => received.map(({ topic, text }) => `${topic} ${text}`)

/** @returns the reason codes */
function send(cluster: DestinationCluster, node: string, username: string, topics: readonly string[]): number[] {
  const client = cluster.client(node, `publisher-${username}`, { username })
  for (const topic of topics) client.publish(topic, username)
  cluster.until(() => client.acked.length === topics.length)
  client.disconnect()
  cluster.run(300)
  return client.acked.map(({ reason }) => reason)
}

test.each([
  [`${queue}/t/#`, queue, queue],
  ['$share/$queue:q/#', queue, 'q'],
  [`${stream}/#`, stream, stream],
  [`$share/g/${stream}/#`, stream, stream],
  ['$share/$stream:s:g/#', stream, 's'],
])('with %s, each tenant has its own messages on all nodes, also after a restart', (filter, address, direct) => {
  const cluster = start('ab')
  const options = (username: string) => ({ id: `worker-${username}`, username, ...persistent })
  for (const username of users) cluster.consume('a', filter, options(username)).disconnect()
  for (const node of 'ab') cluster.powerCycle(node)
  for (const node of 'ab') for (const user of users) expect(send(cluster, node, user, ['t/a', address])).toEqual([0, 0])
  const workers = users.map((username) => cluster.client('b', `worker-${username}`, options(username)))
  cluster.run(3000)
  expect(workers.map((worker) => seen(worker).sort())).toEqual(
    users.map((user) => [direct, direct, 't/a', 't/a'].map((topic) => `${topic} ${user}`)),
  )
})

test('nobody can name the queue of another tenant', () => {
  const cluster = start('a')
  cluster.consume('a', `${queue}/t/#`, { username: ann }).disconnect()
  const names = [queue, `${queue}@north`, `$tenant/north/${queue}`]
  const filters = [...names, '$share/$queue:q@north/#', '$share/$queue:q/$tenant/north/#', '$queue/x/$tenant/north/#']
  for (const username of [bob, eve]) expect(send(cluster, 'a', username, names)).toEqual([0x90, 0x90, 0x87])
  const others = [bob, eve].flatMap((username) => filters.map((filter) => cluster.consume('a', filter, { username })))
  send(cluster, 'a', ann, ['t/a', queue])
  expect(others.flatMap(seen)).toEqual([])
  expect([...cluster.machine('a').broker.destinations.hosted.keys()]).toEqual([`${queue}@north`])
  expect(cluster.destination(`${queue}@north`).messages).toBe(2)
})

test('a reader with QoS 0 gets the topics of a segment without the prefix', () => {
  const cluster = start('a')
  cluster.consume('a', `${stream}/t/#`, { username: ann })
  cluster.withSmallTail(`${stream}@north`)
  const topics = numbers(0, 6).map((number) => `t/${number}`)
  send(cluster, 'a', ann, topics)
  const reader = cluster.client('a', 'reader', { username: ann })
  reader.subscribe(stream, 0, earliest.with)
  cluster.run(1000)
  expect(reader.received.map(({ topic }) => topic)).toEqual(topics)
})

test('the levels of a key are counted without the prefix', () => {
  const name = '$tenant/north/a/b'
  expect(keyFunction('level:2')(new Message(new Topic(name, Buffer.from(name)), 1, false, Buffer.alloc(0)))).toBe('b')
})

test('the limit of a tenant counts the queues and streams that its clients have created', () => {
  const cluster = start('a')
  const { broker } = cluster.machine('a')
  broker.parts.tenants.reload(tenantsSchema.parse({ north: { queues: 2 }, '*': {} }))
  broker.destinations.declare('$queue/given@north', queueDefaults, 'api')
  const codes = (username: string) =>
    ['$queue/a/t', '$stream/b/t', '$queue/c/t', '$queue/a/t'].map(
      (filter) => cluster.consume('a', filter, { username }).granted,
    )
  expect([codes(bob), codes(ann)]).toEqual([
    [1, 1, 1, 1],
    [1, 1, 0x97, 1],
  ])
  expect(broker.parts.events.read({ type: 'limit', limit: 5 }).events).toMatchObject([
    { reason: 'tenants.north.queues' },
  ])
})

describe('a queue that the operator defines for a tenant', () => {
  const address = `${queue}@north`
  const configured = (settings: object) => {
    const [entry] = destinationsSchema('queue').parse({ 'q@north': { filter: 't/#', node: 'a', ...settings } })
    return start('ab').configure(...entry!)
  }

  test('refuses only that tenant when it is full', () => {
    const cluster = configured({ maxMessages: 1 })
    send(cluster, 'b', ann, ['t/a'])
    expect(users.map((user) => send(cluster, 'b', user, ['t/a', queue]))).toEqual([
      [0x97, 0x97],
      [0x10, 0x90],
      [0x10, 0x90],
    ])
  })

  test('publishes dead letters only to that tenant', () => {
    const cluster = configured({ maxDeliveries: 1, ackSeconds: 1 })
    const watchers = users.map((username) => cluster.consume('b', '$dlq/#', { username }))
    cluster.consume('b', queue, { username: ann, acks: false })
    send(cluster, 'b', ann, ['t/a'])
    cluster.run(3000)
    expect(watchers.map(seen)).toEqual([[`$dlq/too-many-attempts/t/a ${ann}`], [], []])
  })

  test('is administered with the topics of the tenant', async () => {
    const cluster = start('a')
    const admin = new DestinationAdmin('queue', adminServices(cluster.machine('a').broker), 'a')
    // A new queue waits for the vote, and then for the disk.
    const done = async <T>(promise: Promise<T>) => {
      cluster.run(3000)
      await new Promise(setImmediate)
      cluster.run(3000)
      return promise
    }
    const { name, settings } = await done(admin.declare('q@north', { ...queueDefaults, filter: 't/#' }))
    expect([name, settings['filter']]).toEqual(['q@north', 't/#'])
    await done(admin.add('q@north', { topic: 't/added', payload: 'm', encoding: 'utf8', qos: 1 }))
    for (const user of users) send(cluster, 'a', user, ['t/a'])
    expect(cluster.destination(address).messages).toBe(2)
    expect(seen(cluster.consume('a', '$share/$queue:q/t/#', { username: ann }))).toEqual(['t/added m', `t/a ${ann}`])
  })

  test('gets messages of the host program', () => {
    const { broker } = start('a').machine('a')
    const { destination } = broker.destinations.declare(`${stream}@north`, streamDefaults, 'api')
    broker.inject({ topic: `$tenant/north/${stream}`, payload: Buffer.from('m'), qos: 1, retain: false })
    expect(destination.messages).toBe(1)
  })

  test.each([
    [{ 'q@': {} }, 'or NAME@TENANT'],
    [{ 'q@north': { filter: `${'a/'.repeat(99)}#` } }, '98 levels'],
  ])('is checked in the configuration', (section, message) => {
    expect(destinationsSchema('queue').safeParse(section).error?.issues[0]?.message).toContain(message)
  })
})

test.each([
  [queue, queue],
  [stream, `$share/g:1/${stream}`],
])('the dead letters of all partitions of %s name one source', (address, filter) => {
  const cluster = start('a')
  const settings = { filter: '$tenant/north/t/#', partitions: 3, maxDeliveries: 1 }
  const defaults = address === queue ? queueDefaults : streamDefaults
  const { broker, process } = cluster.machine('a')
  process.enter(() => broker.destinations.declare(`${address}@north`, { ...defaults, ...settings }, 'api'))
  cluster.run(6000)
  const watcher = cluster.consume('a', '$dlq/#', { username: ann })
  const worker = cluster.consume('a', filter, { username: ann, acks: false })
  const letters: unknown[] = []
  const reported = new Set<string>()
  broker.parts.deadLetters.onLetter = (_, source) => reported.add(source)
  worker.onPacket = (packet) => packet.cmd === 'publish' && worker.answer(packet, 0x80)
  watcher.onPacket = (packet) => packet.cmd === 'publish' && letters.push(packet.properties?.userProperties)
  send(
    cluster,
    'a',
    ann,
    numbers(0, 9).map((n) => `t/${n}`),
  )
  cluster.run(2000)
  const named = { 'dlq-source': `${filter}@north`, 'dlq-client': `${filter}@north` }
  expect([...reported]).toEqual([`${filter}@north`])
  expect(letters).toMatchObject(numbers(0, 9).map(() => named))
})
