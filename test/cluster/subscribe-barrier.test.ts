import { expect, test } from 'vitest'
import { TestCluster } from './support/test-cluster.ts'

type Fault = (cluster: TestCluster) => void

/** Subscribes on node a after the fault, and returns at SUBACK. */
function subscribeAfter(fault: Fault): TestCluster {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const subscriber = cluster.client('a', 's')
  cluster.run(1000)
  fault(cluster)
  const id = subscriber.subscribe('t', 1)
  cluster.until(() => subscriber.subacks.includes(id), 8000)
  return cluster
}

test.each<[string, Fault]>([
  [
    'is slow',
    (cluster) => {
      cluster.cut('a', 'c')
      cluster.time.after(2000, () => cluster.heal())
    },
  ],
  [
    'was just reset',
    (cluster) => {
      cluster.breakLinks('a', 'c')
      cluster.until(() => !cluster.node('a').nodes.isReachable('c'))
    },
  ],
])('at SUBACK, a node whose link %s knows the filter', (_, fault) => {
  expect(subscribeAfter(fault).node('c').gossip.replica('a')?.get('ft')).toBe(1)
})

test.each<[string, string, Fault]>([
  ['is frozen', 'suspect', (cluster) => cluster.machine('c').process.stop()],
  ['only third nodes reach', 'alive', (cluster) => cluster.partition(['a'], ['c'])],
])('SUBACK stops waiting for a node that %s, in the state %s', (_, state, fault) => {
  expect(subscribeAfter(fault).node('a').membership.state('c')).toBe(state)
})

test('SUBACK of an evicted node does not wait for the nodes that ignore its table', () => {
  const cluster = subscribeAfter((cluster) => {
    cluster.partition(['a'], ['b', 'c'])
    cluster.run(10_000)
    cluster.node('b').evict('a')
    cluster.run(1000)
    cluster.heal()
    cluster.run(10_000)
  })
  expect(cluster.node('a').gossip.counts.missed).toBe(0)
})
