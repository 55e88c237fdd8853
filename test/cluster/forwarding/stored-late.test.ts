import { expect, test } from 'vitest'
import { TestCluster } from '../support/test-cluster.ts'

// QoS 1 messages for a node are stored only when it becomes unreachable, and so after later QoS 2 messages.

function withSilentNode() {
  const keeps = { segmentBytes: 1_048_576, checkpointBytes: 262_144, cacheBytes: 262_144 }
  const cluster = new TestCluster(['a', 'b'], { keeps })
  const subscriber = cluster.persistentSubscriber('b', 's', 't')
  const publisher = cluster.client('a', 'p')
  const filler = cluster.client('a', 'filler')
  cluster.persistentSubscriber('a', 'local', 'u').disconnect()
  cluster.partition(['a'], ['b'])
  const checkpoint = () => {
    cluster.publish(filler, 'u', ['x'.repeat(300_000)])
    cluster.run(300)
  }
  const restart = () => {
    cluster.crash('a')
    cluster.restart('a')
  }
  return { cluster, subscriber, publisher, checkpoint, restart }
}

test('a message that was in memory at a checkpoint keeps its number', () => {
  const { cluster, publisher, checkpoint, restart } = withSilentNode()
  publisher.publish('t', 'stored', 2)
  const id = publisher.publish('t', 'in memory', 1)
  cluster.run(10)
  checkpoint()
  cluster.breakLinks('a', 'b')
  cluster.until(() => publisher.hasAck(id))
  restart()
  expect(cluster.node('a').forwarding.findQueue('b')!.messages).toBe(2)
})

test('a checkpoint contains messages that were stored after a much later one', () => {
  const { cluster, subscriber, publisher, checkpoint, restart } = withSilentNode()
  // The first checkpoint writes everything.
  checkpoint()
  for (let client = 0; client < 11; client++) {
    const other = cluster.client('a', `p${client}`)
    for (let count = 0; count < 100; count++) other.publish('t', 'in memory', 1)
  }
  cluster.run(10)
  const id = publisher.publish('t', 'stored', 2)
  cluster.breakLinks('a', 'b')
  cluster.until(() => publisher.hasAck(id))
  cluster.run(100)
  checkpoint()
  restart()
  cluster.heal()
  cluster.until(() => subscriber.texts.includes('stored'))
  expect(subscriber.texts.length).toBe(1101)
})
