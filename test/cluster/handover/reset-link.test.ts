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
