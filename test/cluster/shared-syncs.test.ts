import { expect, test } from 'vitest'
import { TestCluster } from './support/test-cluster.ts'

const tickMs = 100

function connectDevice(cluster: TestCluster, id: string): void {
  const client = cluster.persistentSubscriber('a', id, `${id}/set`, 1)
  const packetId = client.publish(`${id}/state`, 'on', 1, { retain: true })
  cluster.until(() => client.hasAck(packetId))
}

function idleCluster(seed?: number): TestCluster {
  const cluster = new TestCluster(['a', 'b'], {}, seed)
  cluster.run(1000)
  return cluster
}

/** Ends both nodes by a power failure, and starts only node b. */
function failPower(cluster: TestCluster): void {
  cluster.crash('a', 'power')
  cluster.crash('b', 'power')
  cluster.restart('b')
}

test('new devices cause about one sync in each tick on another node', () => {
  const cluster = idleCluster()
  const { calls } = cluster.machine('b').disk
  const [syncsBefore, beganMs] = [calls.sync, cluster.time.now()]
  for (let device = 0; device < 50; device++) connectDevice(cluster, `d${device}`)
  const ticks = (cluster.time.now() - beganMs) / tickMs
  expect(ticks).toBeLessThan(20)
  expect(calls.sync - syncsBefore).toBeLessThanOrEqual(ticks + 3)
})

test.each([1, 2, 3, 4])('after a tick, the filter of another node survives a power failure (seed %i)', (seed) => {
  const cluster = idleCluster(seed)
  cluster.persistentSubscriber('a', 'd', 'd/set', 1)
  cluster.run(tickMs + 10)
  failPower(cluster)
  expect(cluster.node('b').persistedTables.get('a', 'fd/set')).toBeGreaterThan(0)
})

test.each([1, 2, 3, 4])('after a tick, its retained message survives a power failure (seed %i)', (seed) => {
  const cluster = idleCluster(seed)
  const client = cluster.client('a', 'd')
  const packetId = client.publish('d/state', 'on', 1, { retain: true })
  cluster.until(() => client.hasAck(packetId))
  cluster.run(tickMs + 10)
  failPower(cluster)
  expect(cluster.machine('b').broker.retained.get('d/state')).toBeDefined()
})

test('a barrier syncs the filters of its node without waiting for a tick', () => {
  const cluster = idleCluster()
  const { persistedTables } = cluster.node('b')
  for (const id of ['d1', 'd2', 'd3']) {
    cluster.persistentSubscriber('a', id, `${id}/set`, 1)
    const beganMs = cluster.time.now()
    let hasPassed = false
    cluster.node('a').forwarding.barrier('b', 'sent', (passed) => (hasPassed = passed))
    cluster.until(() => hasPassed)
    expect(cluster.time.now() - beganMs).toBeLessThan(tickMs / 4)
    expect(cluster.machine('b').store.durable).toBeGreaterThan(persistedTables.barrierLsn)
  }
})
