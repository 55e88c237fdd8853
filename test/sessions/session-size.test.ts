import { expect, test } from 'vitest'
import { DestinationBroker, numbers } from '../destinations/kit.ts'

const wideTopic = '€'.padEnd(10_000)
const conditions = Object.fromEntries(numbers(0, 60).map((name) => [`match:${name}`, 'x']))

// The sizes were measured in a process, after a garbage collection.
test.each([
  ['a shared filter', '$share/g/1/+', undefined, 800],
  ['99 levels', `1${'/+/a'.repeat(49)}`, undefined, 3100],
  ['60 conditions', 'a', conditions, 20_000],
])('a subscription with %s counts at least its memory, until it is removed', (_, filter, properties, bytes) => {
  const broker = DestinationBroker.stream()
  const { sessionQuota } = broker.broker.parts.sessions
  const { client } = broker.consumer('a', { filter, ...(properties && { with: properties }) })
  const before = sessionQuota.used
  client.send({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: [filter] })
  expect(before - sessionQuota.used).toBeGreaterThan(bytes)
})

test('a session without subscriptions counts the kilobyte that it takes with permissions and a store', () => {
  const broker = DestinationBroker.stream()
  const { sessionQuota } = broker.broker.parts.sessions
  const before = sessionQuota.used
  broker.client('a')
  expect(sessionQuota.used - before).toBeGreaterThan(1000)
})

test('searches for retained messages and their markers count until they are sent', () => {
  const broker = DestinationBroker.stream({}, { limits: { sessionBytes: 11_000 } })
  const { sessionQuota } = broker.broker.parts.sessions
  const reader = broker.consumer('a', { filter: 'r/#', prefetch: 1 })
  const before = sessionQuota.used
  for (const name of numbers(0, 3)) broker.publisher.publish(`r/${name}`, 'x', { qos: 1, messageId: 1, retain: true })
  for (let count = 0; count < 20; count++) reader.subscribe('r/#', 1, { 'retained-end': 'end' })
  expect(reader.suback.properties?.userProperties).toBeUndefined()
  expect(reader.drain().filter((text) => text === 'end')).toHaveLength(7)
  expect(sessionQuota.used).toBe(before)
})

test('a client can make many subscriptions while retained messages wait, and gets each value once', () => {
  const broker = DestinationBroker.stream({}, { limits: { sessionBytes: 100_000 } })
  const retain = (name: string, text: string) =>
    broker.publisher.publish(`r/${name}`, text, { qos: 1, messageId: 1, retain: true })
  for (const name of numbers(0, 100)) retain(name, name)
  const reader = broker.consumer('a', { filter: 'other', prefetch: 1 })
  for (const name of numbers(0, 100)) reader.subscribe(`r/${name}`, 1)
  retain('99', 'new')
  expect(reader.drain().sort()).toEqual([...numbers(0, 99), 'new'].sort())
})

test('the topic of a will counts as a string of two bytes for each character', () => {
  const broker = DestinationBroker.stream()
  broker.client('a', { will: { topic: wideTopic, payload: Buffer.alloc(0) } })
  expect(broker.broker.parts.sessions.sessionQuota.used).toBeGreaterThan(20_000)
})

test('a transaction counts its response topic in addition to its messages', () => {
  const broker = DestinationBroker.stream({}, { limits: { transactionBytesTotal: 55_000 } })
  const codes = [1, 1, 2].map((id) => broker.publish('x', `$tx/${id}/t`, { responseTopic: wideTopic }))
  expect(codes).toEqual([0, 0, 0x97])
})
