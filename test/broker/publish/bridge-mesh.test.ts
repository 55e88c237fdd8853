import type { IPublishPacket } from 'mqtt-packet'
import { expect, test } from 'vitest'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { type InProcessClient, InProcessBroker } from '../../support/in-process-broker.ts'
import { offlineSubscriber, payloads, Producer, send } from './producer.ts'

const asBridge = { properties: { userProperties: { 'producer-offset': '1' } } }

function setUp(bridges = 2) {
  const server = new InProcessBroker()
  const links = Array.from({ length: bridges }, (_, n) => server.client(`bridge-${n}`, asBridge))
  return { server, links, device: server.client('device'), subscriber: server.client('subscriber').subscribe('#') }
}

function received(client: InProcessClient): IPublishPacket[] {
  return client.takePackets().filter((packet) => packet.cmd === 'publish')
}

/** The properties of messages as another broker gives them to a bridge. */
function fromOrigin(...messages: (readonly [topic: string, payload: string])[]) {
  const { server, device } = setUp()
  const link = server.client('bridge-0', asBridge).subscribe('#')
  for (const [topic, payload] of messages) send(device, topic, payload)
  return received(link).map(({ properties }) => ({ properties: properties! }))
}

test.each([0, 1, 2] as const)('QoS %i: each of two equal messages arrives once through two bridges', (qos) => {
  const messages = fromOrigin(['a', 'x'], ['a', 'x'])
  const { links, subscriber } = setUp()
  const codes = links.flatMap((link) =>
    messages.map((options, n) => send(link, 'a', 'x', { ...options, qos, messageId: n + 1 })),
  )
  expect(payloads(subscriber)).toEqual(['x', 'x'])
  expect(codes.map((code) => code !== undefined && code < 0x80)).toEqual(Array(4).fill(qos > 0))
})

test.each([
  ['another topic', 'b', 'x'],
  ['another payload', 'a', 'y'],
])('an id does not apply to %s', (_, topic, payload) => {
  const [options] = fromOrigin(['a', 'x'])
  const { links, subscriber } = setUp()
  for (const link of links) send(link, topic, payload, options)
  expect(payloads(subscriber)).toEqual([payload, payload])
})

test('what a client publishes again is a new message, and cannot suppress the original', () => {
  const [options] = fromOrigin(['a', 'x'])
  const { links, device, subscriber } = setUp()
  for (const client of [device, links[0]!, device]) send(client, 'a', 'x', options)
  expect(received(subscriber).map(({ properties }) => properties?.userProperties !== undefined)).toEqual([
    false,
    true,
    false,
  ])
})

test('a message that returns to its origin is dropped', () => {
  const { links, device, subscriber } = setUp()
  links[0]!.subscribe('a')
  send(device, 'a', 'x')
  send(links[1]!, 'a', 'x', { properties: received(links[0]!)[0]!.properties! })
  expect(payloads(subscriber)).toEqual(['x'])
})

test.each([
  [1, 'a', false],
  [2, 'a', true],
  [2, 'other', false],
])('with %i bridges, of which one takes `a`, a message on `%s` gets an id: %s', (bridges, topic, hasId) => {
  const { links, device, subscriber } = setUp(bridges)
  links[0]!.subscribe('a')
  send(device, topic, 'x')
  expect(received(subscriber)[0]!.properties?.userProperties?.['godwit-id'] !== undefined).toBe(hasId)
})

test('a copy of a retained message is dropped if it changes nothing', () => {
  const { links, subscriber } = setUp(1)
  const copy = { retain: true, properties: { userProperties: { 'godwit-id': 'retained' } } }
  for (const payload of ['', 'x', 'x', 'y', '', '']) send(links[0]!, 'a', payload, copy)
  expect(payloads(subscriber)).toEqual(['x', 'y', ''])
})

test.each([0, 1])('with %i bridges, only a bridge can retain a message without delivering it', (bridges) => {
  const { links, device, subscriber } = setUp(bridges)
  const hidden = { retain: true, properties: { userProperties: { 'godwit-id': 'retain-only' } } }
  for (const link of links) send(link, 'a', 'of a bridge', hidden)
  send(device, 'a', 'of a device', hidden)
  expect(payloads(subscriber)).toEqual(['of a device'])
})

test('a copy that arrives on another node is dropped', { tags: ['slow'] }, () => {
  const [first, second] = fromOrigin(['t/a', '1'], ['t/a', '2'])
  const cluster = new TestCluster(['a', 'b'])
  const texts = offlineSubscriber(cluster, 'a')
  for (const node of ['a', 'b']) {
    const bridge = new Producer(cluster, node, undefined, asBridge)
    bridge.send('t/a', '1', first)
    if (node === 'b') bridge.send('t/a', '2', second)
    cluster.run(500)
  }
  expect(texts()).toEqual(['1', '2'])
})
