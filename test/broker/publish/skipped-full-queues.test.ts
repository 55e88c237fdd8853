import { expect, test } from 'vitest'
import { queueDefaults } from '../../../src/destinations/definition.ts'
import { Message } from '../../../src/base/message/message.ts'
import { DestinationCluster, queue } from '../../destinations/destination-cluster.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'
import type { Broker } from '../../../src/broker/broker.ts'
import { finish } from '../../../src/base/util/steps.ts'

function submitWills(broker: Broker, count: number): void {
  const topic = broker.parts.topics.named('t/a')
  const wills = Array.from({ length: count }, () => new Message(topic, 1, false, Buffer.from('gone')).keep())
  for (const will of wills) expect(broker.publishing.submit('will', will)).toBeTypeOf('number')
}

const stored = ({ destinations }: Broker): number =>
  [...destinations.hosted.values()].reduce((sum, { destination }) => sum + destination.messages, 0)

test.each([
  ['as it is', false],
  ['as a copy with the id for bridges', true],
])('a full queue drops a will that is routed %s', (_, hasBridge) => {
  const definition = { ...queueDefaults, filter: 't/#', maxMessages: 2 }
  const server = new InProcessBroker({ destinations: new Map([[queue, definition]]) })
  finish(server.broker.parts.stored.restore([]))
  if (hasBridge) server.client('bridge', { properties: { userProperties: { 'producer-offset': '1' } } }).subscribe('#')
  submitWills(server.broker, 5)
  expect(stored(server.broker)).toBe(2)
})

test('a full partition drops a will in a cluster', () => {
  const cluster = new DestinationCluster('a').configure(queue, { partitions: 2, maxMessages: 2 })
  const { broker } = cluster.machine('a')
  submitWills(broker, 5)
  expect(stored(broker)).toBe(2)
})
