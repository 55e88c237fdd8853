import { expect, test } from 'vitest'
import { compileRules } from '../../src/clients/access/rules/rules.ts'
import { queueDefaults } from '../../src/destinations/definition.ts'
import { DestinationCluster, queue, stream } from '../destinations/destination-cluster.ts'
import { DestinationBroker } from '../destinations/kit.ts'

const nodeRed = 'nodered0123456789abcdef'
const start = () => new DestinationCluster('ab').configure(queue, { node: 'a' }).configure(stream, { node: 'a' })

test.for([
  [queue, '$share/$queue:q/t/#'],
  [`${queue}/#`, '$share/$queue:q/t/#'],
  [`${queue}/t/#`, '$share/$queue:q/t/#'],
  [stream, '$share/$stream:s/t/#'],
  [`$share/g/${stream}`, '$share/$stream:s:g/t/#'],
  ['$stream/new/t/#', '$share/$stream:new/t/#'],
] as const)('Node-RED would discard the messages of %s, and is told to use %s', ([filter, replacement]) => {
  const cluster = start()
  for (const node of 'ab') {
    const client = cluster.client(node, nodeRed)
    const reasons: unknown[] = []
    client.onPacket = (packet) => packet.cmd === 'suback' && reasons.push(packet.properties?.reasonString)
    cluster.subscribe(client, filter, 1)
    expect([client.granted, reasons]).toEqual([0x8f, [expect.stringContaining(replacement)]])
    cluster.subscribe(client, replacement, 1)
    cluster.send(node, [node])
    expect(client.received.at(-1)).toMatchObject({ topic: 't/a', text: node })
    client.disconnect()
  }
})

test('Node-RED reads a queue without a filter, and loses no job when the queue gets one', () => {
  const broker = DestinationBroker.queue({ filter: undefined })
  const consumer = broker.consumer(nodeRed)
  broker.publish('direct', queue)
  expect(consumer.drain()).toEqual(['direct'])
  broker.broker.destinations.declare(queue, { ...queueDefaults, filter: 't/#' }, 'api')
  broker.publish('matched', 't/a')
  expect(consumer.drain()).toEqual([])
  const other = broker.consumer('other')
  broker.advance(3000)
  expect(other.drain()).toEqual(['matched'])
})

test.for(['mqttjs_0123abcd', 'node-redis-worker', 'nodered-feeder'])('%s gets jobs under their own topics', (id) => {
  const cluster = start()
  const client = cluster.consume('b', queue, { id })
  cluster.send('a', ['job'])
  expect(client.received).toMatchObject([{ topic: 't/a', text: 'job' }])
})

test.for([
  ['$queue/a/+/b', '$share/GROUP/a/+/b', '$share/$queue:a/+/b creates the queue'],
  ['$queue/q/b/#', '$share/GROUP/q/b/#', '$queue/q has the filter t/#'],
] as const)("EMQX's %s would get none of its messages, and is rejected", ([filter, ...hints]) => {
  const broker = DestinationBroker.queue()
  const { granted, properties } = broker.consumer('c', { filter }).suback
  expect([granted, broker.broker.destinations.hosted.size]).toEqual([[0x8f], 1])
  for (const hint of hints) expect(properties?.reasonString).toContain(hint)
  expect(start().consume('b', filter, { version: 4 }).granted).toBe(0x80)
})

test.for([
  ['the queue has the filter', '$queue/q/t/#', undefined],
  ['the queue has a part of the filter', '$queue/q/+/a', undefined],
  ['the client names a prefetch', '$queue/new/t/#', { 'consumer-prefetch': '5' }],
  ['the client asks to be told of a deletion', '$queue/new/+/a', { 'consumer-on-delete': 'disconnect' }],
] as const)('a subscription is for a queue if %s', ([, filter, userProperties]) => {
  const cluster = start()
  const client = cluster.consume('b', filter, userProperties && { with: userProperties })
  cluster.send('a', ['job'])
  expect(client.texts).toEqual(['job'])
})

test("a subscription creates a queue if the client may not read EMQX's meaning", () => {
  const cluster = start()
  const topics = ['+/t', 'both/#', '$queue/#']
  const policy = compileRules([{ effect: 'allow', who: { everybody: true }, actions: ['subscribe'], topics }])
  for (const { broker } of cluster.machines.values())
    broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
  expect(['$queue/new/+/t', '$queue/both/+/t'].map((one) => cluster.consume('b', one).granted)).toEqual([1, 0x8f])
})
