import { expect, test } from 'vitest'
import { type Action, compileRules } from '../../src/clients/access/rules/rules.ts'
import { earliest, persistent, queue, DestinationCluster, stream } from './destination-cluster.ts'

const who = { everybody: true } as const
const group = `$share/g/${stream}`

function permit(cluster: DestinationCluster, denied: Action, topic: string, topics = ['#', '$queue/#', '$stream/#']) {
  const policy = compileRules([
    { effect: 'allow', who, actions: ['publish', 'subscribe', 'shared', 'receive'], topics },
    { effect: 'deny', who, actions: [denied], topics: [topic] },
  ])
  for (const { broker } of cluster.machines.values())
    broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
}

const start = () => new DestinationCluster('ab').configure(queue, { node: 'a' }).configure(stream, { node: 'a' })

test('"#" covers no queue or stream, and creating one needs the permission for its filter', () => {
  const cluster = start()
  const codes = (...filters: string[]) => filters.map((filter) => cluster.consume('b', filter).granted)
  permit(cluster, 'subscribe', 'secret/#', ['#'])
  expect(codes(queue, stream, group)).toEqual([0x87, 0x87, 0x87])
  permit(cluster, 'subscribe', 'secret/#')
  expect(codes(queue, '$queue/new/secret/a', '$queue/new')).toEqual([1, 0x87, 0x8f])
  const client = cluster.client('b', 'worker')
  const answers: unknown[] = []
  client.onPacket = (packet) => void answers.push(packet)
  client.subscribe(`${queue}/secret/a`, 1)
  cluster.run(500)
  expect(JSON.stringify(answers)).toContain('the filter after the name')
})

test.each(['a', 'b'])('on node %s, readers and consumers get the message after a denied one', (node) => {
  const cluster = start()
  permit(cluster, 'receive', 't/secret')
  cluster.send('a', ['secret'], undefined, 't/secret')
  cluster.send('a', ['public'])
  expect(cluster.consume(node, stream, earliest).texts).toEqual(['public'])
  for (const filter of [queue, group])
    expect(cluster.consume(node, filter, earliest)).toMatchObject({ texts: ['public'], state: 'connected' })
})

function allowReceiving(cluster: DestinationCluster, ...topics: string[]): void {
  const policy = compileRules([
    { effect: 'allow', who, actions: ['publish', 'subscribe'], topics: ['#', '$stream/#'] },
    { effect: 'allow', who, actions: ['receive'], topics },
  ])
  for (const { broker } of cluster.machines.values())
    broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
}

test.for([
  ['a', stream, stream],
  ['b', stream, stream],
  ['b', stream, 'other/#'],
  ['b', '$stream/new/t/#', '$stream/#'],
] as const)('on node %s, a reader of %s that may receive only %s waits for the rule', ([node, filter, allowed]) => {
  const cluster = start()
  allowReceiving(cluster, allowed)
  cluster.consume('a', filter)
  const options = { ...earliest, id: 'reader', ...persistent }
  cluster.send('a', ['0', '1', '2'])
  expect(cluster.consume(node, filter, options).texts).toEqual([])
  const reader = cluster.client(node, 'reader', persistent)
  cluster.run(3000)
  allowReceiving(cluster, 't/#')
  cluster.run(3000)
  expect(reader.texts).toEqual(['0', '1', '2'])
})

test.each(['a', 'b'])('on node %s, a reader that may receive some topics of a stream skips the others', (node) => {
  const cluster = start()
  allowReceiving(cluster, 't/mine')
  for (const name of ['other', 'mine']) cluster.send('a', [name], undefined, `t/${name}`)
  expect(cluster.consume(node, stream, earliest).texts).toEqual(['mine'])
})

test.each(['a', 'b'])('on node %s, a denied consumer that keeps reconnecting causes no dead letters', (node) => {
  const cluster = start().configure(queue, { node: 'a', maxDeliveries: 2, retrySeconds: 0 })
  permit(cluster, 'receive', 't/#')
  cluster.send('a', ['0', '1', '2'])
  for (let count = 0; count < 4; count++) cluster.consume(node, queue)
  permit(cluster, 'receive', 'other')
  expect(cluster.consume(node, queue).texts.sort()).toEqual(['0', '1', '2'])
})

test.each([queue, stream])('a reload ends the access to %s, also for a resumed session', (address) => {
  const cluster = start()
  const first = cluster.consume('b', address, { id: 'consumer', ...persistent })
  permit(cluster, 'subscribe', address)
  cluster.send('a', ['m'])
  const second = cluster.client('b', 'consumer', persistent)
  cluster.run(3000)
  expect([first.reason, first.texts, second.texts]).toEqual([0x87, [], []])
})

test('clients of tenants neither read nor fill a queue without a tenant', () => {
  const cluster = new DestinationCluster('a', { logIns: true }).configure(queue, { filter: '#' })
  const client = cluster.consume('a', queue, { username: 'ann@acme' })
  for (const topic of ['t/a', queue]) client.publish(topic, 'm')
  cluster.run(500)
  expect([client.granted, cluster.destination(queue).messages]).toEqual([0x8f, 0])
  expect(cluster.consume('a', '$queue/new/$tenant/#', { username: 'bob' }).granted).toBe(0x87)
})

test.each(['a', 'b'])('on node %s, a reload returns the jobs of a consumer that has unsubscribed', (node) => {
  const cluster = start()
  cluster.send('a', ['m'])
  cluster.consume(node, queue, { acks: false }).unsubscribe(queue)
  const inFlightAfterDenying = (topic: string) => {
    cluster.run(500)
    permit(cluster, 'subscribe', topic)
    cluster.run(500)
    return cluster.destination(queue).dispatchers[0]!.inFlight
  }
  expect(['other', queue].map(inFlightAfterDenying)).toEqual([1, 0])
})
