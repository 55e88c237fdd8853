import { expect, test } from 'vitest'
import { TestCluster } from '../support/test-cluster.ts'

const numbers = (count: number) => Array.from({ length: count }, (_, i) => String(i))
const persistent = { clean: false, expirySeconds: 10_000 }

test('a forwarded shared message does not change the serials of the messages that were published at that node', () => {
  const cluster = new TestCluster(['a', 'b', 'c', 'd'])
  // From now on, the message numbers of a are higher than those of b.
  cluster.crash('a')
  cluster.run(1000)
  cluster.restart('a')
  cluster.until(() => cluster.machine('a').ready && [...cluster.node('a').reachable()].length === 3)
  // The message goes from a to b, and from there to c when the first member ends its session.
  const member = cluster.persistentSubscriber('b', 'm1', '$share/g/t')
  member.disconnect()
  cluster.publish(cluster.client('a', 'p1'), 't', ['shared'], 2)
  cluster.run(100)
  const other = cluster.persistentSubscriber('c', 'm2', '$share/g/t')
  cluster.client('b', 'm1', { clean: true }).disconnect()
  cluster.until(() => other.texts.length === 1)
  const before = cluster.persistentSubscriber('c', 's', 'u')
  const publisher = cluster.client('b', 'p2')
  cluster.publish(publisher, 'u', ['first'], 2)
  cluster.run(100)
  before.drop()
  const client = cluster.dial('d', 's', persistent)
  for (const text of numbers(100)) {
    publisher.publish('u', text, 2)
    cluster.run(1)
  }
  cluster.run(5000)
  expect([before.texts, client.texts]).toEqual([['first'], numbers(100)])
  cluster.audit()
})
