import { expect, test } from 'vitest'
import { TestCluster } from '../support/test-cluster.ts'

const persistent = { clean: false, expirySeconds: 1000 }

test.for(['a', 'b'])('a session that moves while the link from a publisher to %s is reset keeps its order', (node) => {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true })
  cluster.run(3000)
  const before = cluster.client('a', 's', persistent)
  cluster.subscribe(before, 't')
  before.disconnect()
  const publisher = cluster.client('c', 'p')
  cluster.run(1000)
  cluster.breakLinks(node, 'c')
  cluster.run(5)
  publisher.publish('t', 'first', 1)
  const moved = cluster.client('b', 's', persistent)
  publisher.publish('t', 'second', 1)
  cluster.run(10_000)
  expect(moved.texts).toEqual(['first', 'second'])
})

test.for(['a restart', 'a lost link'])('a session stays until its node reaches the publisher after %s', (cause) => {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true })
  cluster.run(3000)
  cluster.persistentSubscriber('a', 's', 't').disconnect()
  const publisher = cluster.client('c', 'p')
  cluster.run(1000)
  if (cause === 'a restart') cluster.crash('a')
  cluster.breakLinks('a', 'c')
  cluster.partition(['a'], ['c'])
  cluster.run(50)
  publisher.publish('t', 'first', 1)
  if (cause === 'a restart') cluster.restart('a')
  cluster.run(700)
  const moved = cluster.dial('b', 's', persistent)
  cluster.run(500)
  publisher.publish('t', 'second', 1)
  cluster.heal()
  cluster.run(10_000)
  expect(moved.texts).toEqual(['first', 'second'])
})
