import { expect, test } from 'vitest'
import { TestCluster } from '../support/test-cluster.ts'

// The order of messages from one publisher to one topic, as docs/reference/cluster.md guarantees it. The session of the subscriber is on b.

const numbers = (count: number, from = 0) => Array.from({ length: count }, (_, i) => String(from + i))
const persistent = { clean: false, expirySeconds: 10_000 }

function subscribed(): TestCluster {
  const cluster = new TestCluster(['a', 'b', 'c'])
  cluster.persistentSubscriber('b', 's', 't').disconnect()
  cluster.run(500)
  return cluster
}

/** Waits until all messages have arrived. @returns them */
function received(cluster: TestCluster): readonly string[] {
  cluster.run(10_000)
  const client = cluster.client('b', 's', persistent)
  cluster.run(1000)
  cluster.audit()
  return client.texts
}

test.each([1, 2] as const)(
  "QoS %i, through one node: in order, during and after an outage of the subscriber's node",
  (qos) => {
    const cluster = subscribed()
    const publisher = cluster.client('a', 'p')
    cluster.crash('b')
    cluster.publish(publisher, 't', numbers(300), qos)
    cluster.restart('b')
    for (const text of numbers(300, 300)) {
      publisher.publish('t', text, qos)
      cluster.run(1)
    }
    expect(received(cluster)).toEqual(numbers(600))
  },
)

test.each([1, 2] as const)(
  'QoS %i, through two nodes: in order, if the first message was acknowledged before the second',
  (qos) => {
    const cluster = subscribed()
    const first = cluster.client('a', 'p')
    cluster.partition(['a'], ['b'])
    const id = first.publish('t', '0', qos)
    cluster.run(1000)
    expect(first.hasAck(id), 'b does not have it yet').toBe(false)
    cluster.heal()
    cluster.until(() => first.hasAck(id))
    first.drop()
    cluster.publish(cluster.client('c', 'p'), 't', ['1'], qos)
    expect(received(cluster)).toEqual(['0', '1'])
  },
)

test("through two nodes, during an outage of the subscriber's node: all messages arrive, in order for each node", () => {
  const cluster = subscribed()
  cluster.crash('b')
  cluster.run(3000)
  const first = cluster.client('a', 'p')
  cluster.publish(first, 't', numbers(100))
  first.drop()
  cluster.publish(cluster.client('c', 'p'), 't', numbers(100, 100))
  // The first node learns later than the second one where the subscriber is.
  cluster.partition(['a'], ['b'])
  cluster.restart('b')
  cluster.run(5000)
  cluster.heal()
  const texts = received(cluster)
  expect(texts).toHaveLength(200)
  expect(texts.filter((text) => Number(text) < 100)).toEqual(numbers(100))
  expect(texts.filter((text) => Number(text) >= 100)).toEqual(numbers(100, 100))
})
