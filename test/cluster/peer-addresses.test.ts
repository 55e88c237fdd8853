import { expect, test } from 'vitest'
import { clusterTables } from '../../src/cluster/tables.ts'
import { TestCluster } from './support/test-cluster.ts'

function reached(cluster: TestCluster, node: string): string[] {
  return [...cluster.node(node).reachable()].sort()
}

test('the first node finds the others after its address has changed', () => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.crash('a')
  Object.assign(cluster.machine('a'), { address: 'elsewhere:7001' })
  cluster.restart('a')
  cluster.until(() => cluster.machine('a').ready)
  expect([reached(cluster, 'a'), reached(cluster, 'b')]).toEqual([['b'], ['a']])
})

test('nodes find each other at their last addresses when all restart without addresses to join', () => {
  const names = ['a', 'b', 'c']
  const cluster = new TestCluster(names)
  cluster.crash('c')
  Object.assign(cluster.machine('c'), { address: 'elsewhere:7001' })
  cluster.restart('c')
  cluster.run(3000)
  for (const name of names) cluster.crash(name, 'power')
  // Only b knows where it can reach the other one.
  Object.assign(cluster.machine('b'), { address: 'moved:7001' })
  for (const name of ['b', 'c']) Object.assign(cluster.machine(name), { join: [] }).start()
  cluster.run(3000)
  expect(reached(cluster, 'c')).toEqual(['b'])
})

test('the addresses of nodes that left or were evicted are forgotten', () => {
  const cluster = new TestCluster(['a', 'b', 'c', 'd'])
  cluster.node('c').leave()
  cluster.crash('d')
  cluster.run(3000)
  cluster.node('b').evict('d')
  cluster.run(3000)
  cluster.crash('a', 'power')
  cluster.machine('a').inspect((_, store) => expect([...clusterTables(store).addresses]).toEqual([['b', 'b:7001']]))
})
