import { describe, expect, test } from 'vitest'
import { Reason } from '../../src/base/message/reason.ts'
import { queueDefaults } from '../../src/destinations/definition.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { DestinationBroker, numbers } from './kit.ts'

describe.each([
  ['queue', '$queue/q'],
  ['queue', '$queue/q/t/#'],
  ['queue', '$share/$queue:q/t/#'],
  ['stream', '$share/g/$stream/s'],
  ['stream', '$share/$stream:s:g/t/#'],
] as const)('a %s as %s', (kind, filter) => {
  const fromStart = { filter, with: { 'stream-offset': 'earliest' } }

  test.each([undefined, 2])('rejects QoS 0 with a reason, and keeps all messages: %s partitions', (partitions) => {
    const server = DestinationBroker[kind]({ partitions })
    server.fill(20)
    const careless = server.consumer('careless', { ...fromStart, qos: 0 })
    server.advance(1000)
    expect(careless.suback).toMatchObject({
      granted: [Reason.implementationError],
      properties: { reasonString: expect.stringContaining('with QoS 1') as string },
    })
    expect([careless.take(), server.consumer('careful', fromStart).drain()]).toEqual([[], numbers(0, 20)])
  })

  test('accepts QoS 0 with allowQos0', () => {
    const server = DestinationBroker[kind]({ allowQos0: true })
    server.fill(20)
    const consumer = server.consumer('careless', { ...fromStart, qos: 0 })
    server.advance(1000)
    expect([consumer.suback.granted, consumer.take()]).toEqual([[0], numbers(0, 20)])
  })
})

test('a stream reader without a group may use QoS 0', () => {
  const server = DestinationBroker.stream()
  server.fill(3)
  expect(server.consumer('reader', { qos: 0, with: { 'stream-offset': 'earliest' } }).take()).toEqual(numbers(0, 3))
})

test('a subscription with QoS 0 creates no queue', () => {
  const server = DestinationBroker.queue()
  const consumer = server.consumer('careless', { filter: '$queue/new/a/#', qos: 0 })
  expect([consumer.suback.granted, server.broker.destinations.hosted.has('$queue/new')]).toEqual([[0x83], false])
})

test.each(['a', 'b'])('a stored subscription with QoS 0 on node %s follows the setting, with a warning', (node) => {
  const warnings: string[] = []
  const cluster = new TestCluster(['a', 'b'], { logged: ({ message }) => void warnings.push(message) })
  const { broker, process } = cluster.machine('a')
  const define = (allowQos0: boolean): void => {
    const definition = { ...queueDefaults, filter: 't/#', allowQos0 }
    const hosted = broker.destinations.hosted.get('$queue/q')
    process.enter(() =>
      hosted ? hosted.update({ definition }) : broker.destinations.declare('$queue/q', definition, 'api'),
    )
    cluster.run(1000)
  }
  const publish = (text: string): void => {
    cluster.client('a', 'publisher').publish('t/a', text, 1)
    cluster.run(1000)
  }
  const countWarnings = () => warnings.filter((text) => text.includes('subscription has QoS 0')).length
  define(true)
  const first = cluster.persistentSubscriber(node, 'worker', '$queue/q', 0)
  publish('allowed')
  define(false)
  publish('waits')
  expect([first.texts, countWarnings()]).toEqual([['allowed'], 1])
  first.disconnect()
  const resumed = cluster.client(node, 'worker', { clean: false, expirySeconds: 10_000 })
  cluster.run(1000)
  expect(resumed.texts).toEqual([])
  define(true)
  expect(resumed.texts).toEqual(['waits'])
})
