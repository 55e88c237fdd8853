import { expect, test } from 'vitest'
import { Machine } from './support/machine.ts'
import { TestCluster } from './support/test-cluster.ts'

/** Copies a node with its disk to a machine with another address, and leaves both stopped. */
function copyOf(cluster: TestCluster, name: string, join: readonly string[], how: 'kill' | 'power' = 'kill'): Machine {
  cluster.run(1000)
  const { disk } = cluster.machine(name)
  cluster.crash(name, how, how === 'power')
  const copy = Object.assign(new Machine(name, cluster, join), { address: 'copy:7001' })
  copy.copyDisk(disk)
  cluster.machines.set('copy', copy)
  return copy
}

/** Starts a copy beside the original, which is serving. */
function cloneOf(
  cluster: TestCluster,
  name: string,
  join: readonly string[],
  prepare?: (clone: Machine) => void,
): Machine {
  const clone = copyOf(cluster, name, join)
  cluster.run(1000)
  cluster.restart(name)
  cluster.run(8000)
  prepare?.(clone)
  clone.start()
  return clone
}

function reportsOf({ log }: Machine): string[] {
  return log.map(({ message }) => message).filter((message) => message.includes('accepts no clients'))
}

function expectDelivery(cluster: TestCluster, from: string, to: string): void {
  const subscriber = cluster.persistentSubscriber(to, 's', 't')
  cluster.until(() => cluster.machine(from).ready)
  cluster.publish(cluster.client(from, 'p'), 't', ['sent'])
  cluster.until(() => subscriber.texts.includes('sent'), 100)
}

test.each<[string, string[], ((clone: Machine) => void)?]>([
  ['that joins all nodes', ['a', 'b', 'c']],
  ['that dials the stored addresses', []],
  ['that joins the original', ['c']],
  ['with an empty disk', ['a'], (clone) => clone.replaceDisk()],
])('a clone %s is not ready until the original stops', (_, join, prepare) => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const clone = cloneOf(cluster, 'c', join, prepare)
  cluster.run(30_000)
  expect(clone.ready).toBe(false)
  expect(reportsOf(clone)).toEqual([expect.stringMatching(/rejects its name.*stop the other process$/)])
  expectDelivery(cluster, 'c', 'a')
  cluster.crash('c')
  cluster.until(() => clone.ready, 15_000)
  expect([...clone.cluster.reachable()].sort()).toEqual(['a', 'b'])
})

test('a clone of the only running node is not ready until the original stops', () => {
  const cluster = new TestCluster(['a', 'b'])
  const clone = cloneOf(cluster, 'a', ['a'], () => cluster.crash('b'))
  cluster.run(30_000)
  expect([clone.ready, reportsOf(clone).length]).toEqual([false, 1])
  cluster.crash('a')
  cluster.until(() => clone.ready)
})

test('a clone whose clock is behind is not ready, and asks for a restart', () => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const clone = cloneOf(cluster, 'c', ['a'], (machine) => machine.stepClock(-3_600_000))
  cluster.run(30_000)
  expect(clone.ready).toBe(false)
  expect(reportsOf(clone)).toEqual([expect.stringMatching(/and restart this one$/)])
})

test('a rejected clone does not become ready when it loses the network', () => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const clone = cloneOf(cluster, 'c', ['a'])
  cluster.run(2000)
  cluster.partition(['a', 'b'], ['c'])
  cluster.run(60_000)
  expect(clone.ready).toBe(false)
})

test('the other nodes and the original restart beside a clone that they reject', () => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const clone = cloneOf(cluster, 'c', ['a', 'b', 'c'])
  for (const name of ['c', 'a']) {
    cluster.run(10_000)
    cluster.crash(name)
    cluster.restart(name)
    cluster.until(() => cluster.machine(name).ready, 6000)
  }
  expect(clone.ready).toBe(false)
})

test.each([1, 2, 3, 4, 5])('a node that moves after a power cut is ready once it has links; seed %i', (seed) => {
  const cluster = new TestCluster(['a', 'b', 'c'], {}, seed)
  const moved = copyOf(cluster, 'c', ['a', 'b'], 'power')
  moved.start()
  cluster.until(() => moved.cluster.links.nameRejection !== undefined)
  cluster.until(() => moved.ready, 9000)
  expect([...moved.cluster.reachable()].sort()).toEqual(['a', 'b'])
  expect(reportsOf(moved)).toEqual([])
  expectDelivery(cluster, 'copy', 'a')
})

test('a node that moves becomes ready although a node that has rejected it fails', () => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const moved = copyOf(cluster, 'c', ['a', 'b'], 'power')
  moved.start()
  cluster.run(500)
  cluster.crash('b')
  cluster.until(() => moved.ready, 16_000)
  expectDelivery(cluster, 'copy', 'a')
})
