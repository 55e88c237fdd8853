import { expect, test } from 'vitest'
import { TestCluster } from '../support/test-cluster.ts'
import { coveringPairs } from '../../support/selection.ts'

const persistent = { clean: false, expirySeconds: 10_000 }

/** Node c starts while a is down, and has missed its subscription. */
function afterMissed(filter: string, restartsB: boolean): TestCluster {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true })
  cluster.run(1000)
  cluster.crash('c')
  cluster.subscribe(cluster.client('a', 's', persistent), filter)
  cluster.run(8000)
  cluster.crash('a')
  cluster.run(8000)
  if (restartsB) {
    cluster.crash('b')
    cluster.restart('b')
  }
  cluster.restart('c')
  cluster.until(() => cluster.machine('c').ready)
  return cluster
}

test.for(coveringPairs(['t', '$share/g/t'], [false, true]))(
  'a node learns the filter %s of an absent one at its start; third node restarted: %s',
  ([filter, restarts]) => {
    const cluster = afterMissed(filter, restarts)
    cluster.publish(cluster.client('c', 'p'), 't', ['first'])
    cluster.restart('a')
    cluster.run(10_000)
    expect(cluster.client('a', 's', persistent).texts).toEqual(['first'])
  },
)

test('a learned filter survives a crash', () => {
  const cluster = afterMissed('t', true)
  cluster.crash('b')
  cluster.run(2000)
  cluster.crash('c')
  cluster.restart('c')
  cluster.until(() => cluster.machine('c').ready)
  cluster.publish(cluster.client('c', 'p'), 't', ['first'])
  for (const node of ['a', 'b']) cluster.restart(node)
  cluster.run(10_000)
  expect(cluster.client('a', 's', persistent).texts).toEqual(['first'])
})

test('a learned filter ends when its node returns without it', () => {
  const cluster = afterMissed('$share/g/t', true)
  const isKnown = () => cluster.node('c').forwarding.membersOf('$share/g/t') > 0
  cluster.partition(['a'], ['b', 'c'])
  cluster.restart('a')
  cluster.run(10_000)
  cluster.client('a', 's', { clean: true }).disconnect()
  expect(isKnown()).toBe(true)
  cluster.heal()
  cluster.run(30_000)
  expect(isKnown()).toBe(false)
})

test('a new node knows an absent one that only the store of a restarted node has', () => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.run(8000)
  for (const node of ['a', 'b']) cluster.crash(node)
  cluster.restart('b')
  const added = cluster.add('c', ['b'])
  cluster.until(() => added.ready)
  expect(cluster.node('c').isMember('a')).toBe(true)
})
