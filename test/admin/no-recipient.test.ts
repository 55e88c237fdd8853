import { expect, test } from 'vitest'
import { publishAll } from '../../src/admin/messages/publishing.ts'
import { adminServices } from '../../src/admin/services.ts'
import { type Definition, queueDefaults, streamDefaults } from '../../src/destinations/definition.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { SimOperator } from './sim-operator.ts'

const destinations = new Map<string, Definition>([
  ['$stream/s', { ...streamDefaults, filter: 'stream/#', node: 'b' }],
  ['$queue/q', { ...queueDefaults, filter: 'queue/#', node: 'b' }],
  ['$queue/parts', { ...queueDefaults, filter: 'parts/#', partitions: 2 }],
])

const messages = [
  ['nobody', { topic: 'other' }],
  ['invalid', { topic: 'a/#' }],
  ['expired', { topic: 'other', expiresAt: '1970-01-01T00:00:00Z' }],
  ['session', { topic: 'session/1' }],
  ['shared subscription', { topic: 'shared/1' }],
  ['stream', { topic: 'stream/1' }],
  ['queue', { topic: 'queue/1' }],
  ['queue by name', { topic: '$queue/q' }],
  ['partition', { topic: 'parts/1' }],
  ['delayed', { topic: '$delayed/60/other' }],
  ['retained', { topic: 'other', retain: true }],
  ['other tenant', { topic: 'session/1', tenant: 'north' }],
] as const

test('publishing names the messages without a recipient on any node', async () => {
  const operator = new SimOperator('a', () => new TestCluster(['a', 'b'], { destinations, joinsAll: true }))
  const { cluster } = operator
  cluster.until(() => ['a', 'b'].flatMap((node) => [...operator.brokerOf(node).destinations.hosted]).length === 4)
  cluster.persistentSubscriber('b', 'sleeper', 'session/#').disconnect()
  cluster.persistentSubscriber('b', 'worker', '$share/g/shared/#')
  cluster.run(1000)
  const publish = async (node: string, list: readonly object[]) => {
    const options = { dryRun: false, skipInvalid: true }
    const answer = publishAll(adminServices(operator.brokerOf(node)), list, options)
    cluster.run(200)
    return answer
  }
  for (const node of ['a', 'b']) {
    for (const qos of [0, 1]) {
      const list = messages.map(([, message]) => ({ ...message, payload: 'x', qos }))
      const { accepted, noRecipient } = await publish(node, list)
      expect([accepted, noRecipient?.map((index) => messages[index]![0])]).toEqual([10, ['nobody', 'other tenant']])
    }
    expect(await publish(node, [{ topic: 'queue/1', payload: 'x' }])).toEqual({ accepted: 1, expired: 0, refused: [] })
  }
})
