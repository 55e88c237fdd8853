import type { IPublishPacket } from 'mqtt-packet'
import { expect, test } from 'vitest'
import { type SysStats, SysTopics } from '../../../src/clients/statistics/sys.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'

const stats: SysStats = {
  version: '1.2.3',
  uptimeSeconds: 10.4,
  clientsConnected: 3,
  clientsDisconnected: 2,
  clientsTotal: 5,
  clientsMaximum: 4,
  clientsExpired: 1,
  clientsTakenOver: 21,
  messagesReceived: 100,
  messagesSent: 200,
  publishReceived: 50,
  publishSent: 60,
  publishDropped: 7,
  bytesReceived: 1000,
  bytesSent: 2000,
  retainedMessages: 8,
  storedMessages: 9,
  storedBytes: 900,
  subscriptions: 11,
  heapBytes: 12_345,
  publishSlowed: 12,
  publishOverRate: 13,
  memoryStep: 2,
  memoryRefused: 14,
  memoryDisconnected: 15,
  connectionsRefused: 21,
  logInsDenied: 22,
  held: { queuedBytes: 16, retainedBytes: 17, unsentBytes: 18, unreadBytes: 19, sessionBytes: 20 },
}

// Topics from the manual of Mosquitto that dashboards use.
const expected = {
  version: 'godwit version 1.2.3',
  uptime: '10 seconds',
  'clients/connected': '3',
  'clients/disconnected': '2',
  'clients/total': '5',
  'clients/maximum': '4',
  'clients/expired': '1',
  'messages/received': '100',
  'messages/sent': '200',
  'publish/messages/received': '50',
  'publish/messages/sent': '60',
  'publish/messages/dropped': '7',
  'bytes/received': '1000',
  'bytes/sent': '2000',
  'retained messages/count': '8',
  'store/messages/count': '9',
  'store/messages/bytes': '900',
  'subscriptions/count': '11',
  'heap/current': '12345',
  'clients/taken over': '21',
  'publish/slowed': '12',
  'publish/messages/over rate': '13',
  'memory/step': '2',
  'memory/clients refused': '14',
  'memory/clients disconnected': '15',
  'connections/refused': '21',
  'log-ins/denied': '22',
  'memory/queued': '16',
  'memory/retained': '17',
  'memory/unsent': '18',
  'memory/unread': '19',
  'memory/sessions': '20',
  'load/messages/received/1min': '0.00',
  'load/bytes/sent/15min': '0.00',
}

test('$SYS uses the topic names of Mosquitto', () => {
  const told = new Map<string, string>()
  new SysTopics((topic, payload) => told.set(topic, payload)).publish(stats)
  for (const [name, value] of Object.entries(expected))
    expect([name, told.get(`$SYS/broker/${name}`)]).toEqual([name, value])
})

test('publishes only changed values, and load averages per minute that decay', () => {
  const told = new Map<string, string>()
  const sys = new SysTopics((topic, payload) => told.set(topic.replace('$SYS/broker/', ''), payload))
  sys.publish(stats)
  told.clear()
  sys.publish({ ...stats, uptimeSeconds: 70.4, messagesReceived: 160 })
  expect(told.get('uptime')).toBe('70 seconds')
  expect(told.get('messages/received')).toBe('160')
  expect(told.has('messages/sent')).toBe(false)
  // 60 messages in a minute, seen through windows of 1, 5 and 15 minutes: 60 · (1 - e^(-1/n)).
  expect(told.get('load/messages/received/1min')).toBe('37.93')
  expect(told.get('load/messages/received/5min')).toBe('10.88')
  expect(told.get('load/messages/received/15min')).toBe('3.87')
})

test('retained $SYS messages match a $SYS filter, and not #', () => {
  const server = new InProcessBroker({ limits: { sysSeconds: 1 } })
  const all = server.client('all').subscribe('#')
  const monitor = server.client('monitor').subscribe('$SYS/broker/clients/connected')
  for (const client of [all, monitor]) client.discardPackets()
  server.advance(1000)
  const [told, ...others] = monitor.takePackets()
  expect(told).toMatchObject({ topic: '$SYS/broker/clients/connected', payload: Buffer.from('2'), retain: false })
  expect([...others, ...all.takePackets()]).toEqual([])
  const [, version] = server.client('late').subscribe('$SYS/broker/version').takePackets() as IPublishPacket[]
  expect(version).toMatchObject({ topic: '$SYS/broker/version', retain: true })
  expect(String(version!.payload)).toBe('godwit version test')
})

/** The current value of a `$SYS` topic. */
function readSys(server: InProcessBroker, topic: string): number {
  server.advance(10_000)
  return Number(Buffer.from(server.broker.retained.get(`$SYS/broker/${topic}`)!.payload()))
}

test('publish/messages/received counts the PUBLISH packets of clients', () => {
  const server = new InProcessBroker({ limits: { sysSeconds: 10 } })
  const client = server.client('a')
  client.publish('a').publish('$SYS/refused')
  // Publishes the same message twice.
  for (const dup of [false, true]) client.publish('b', '', { qos: 2, messageId: 1, dup })
  server.broker.inject({ topic: 'host', payload: Buffer.from('x'), qos: 0, retain: false })
  expect(readSys(server, 'publish/messages/received')).toBe(4)
  expect(readSys(server, 'publish/messages/received')).toBe(4)
})

test('store/messages counts queued and retained messages', () => {
  const server = new InProcessBroker({ limits: { sysSeconds: 10 } })
  const kept = { clean: false, properties: { sessionExpiryInterval: 3600 } }
  server.client('sub', kept).subscribe('a/#', 1).close()
  const publisher = server.client('pub')
  const read = (): number[] => ['count', 'bytes'].map((name) => readSys(server, `store/messages/${name}`))
  // The number of digits in the `$SYS` messages changes at first, which changes the byte counts.
  read()
  const [count, bytes] = read()
  publisher.publish('a/1', 'x'.repeat(10_000), { qos: 1, messageId: 1 })
  publisher.publish('b/1', 'x'.repeat(10_000), { retain: true })
  const [countAfter, bytesAfter] = read()
  expect(countAfter! - count!).toBe(2)
  expect(Math.floor((bytesAfter! - bytes!) / 10_000)).toBe(2)
})

test('$SYS topics do not count towards retained limits, and are updated when these are reached', () => {
  const server = new InProcessBroker({ limits: { sysSeconds: 10, retainedMessages: 2, retainedBytes: 1000 } })
  const client = server.client('a')
  expect(readSys(server, 'clients/connected')).toBe(1)
  const isRetained = (topic: string): boolean => {
    client.publish(topic, 'x', { retain: true })
    return server.broker.retained.get(topic) !== undefined
  }
  // Clients may publish to the topic of a bridge state, so it counts as a normal message.
  expect(['a', '$SYS/broker/connection/b/state', 'c'].map(isRetained)).toEqual([true, true, false])
  server.client('b')
  expect(readSys(server, 'clients/connected')).toBe(2)
})
