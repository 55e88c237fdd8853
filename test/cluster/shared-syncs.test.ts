import { expect, test, vi } from 'vitest'
import { DestinationCluster, queue, stream } from '../destinations/destination-cluster.ts'
import { TestCluster } from './support/test-cluster.ts'

const tickMs = 100

function connectDevice(cluster: TestCluster, id: string): void {
  const client = cluster.persistentSubscriber('a', id, `${id}/set`, 1)
  const packetId = client.publish(`${id}/state`, 'on', 1, { retain: true })
  cluster.until(() => client.hasAck(packetId))
}

/** The simulated time from SUBSCRIBE to SUBACK on node a. */
function subscribeMs(cluster: TestCluster, clean: boolean): number {
  const client = cluster.client('a', 'd', { clean, expirySeconds: clean ? 0 : 1000 })
  const beganMs = cluster.time.now()
  cluster.subscribe(client, 'd/set')
  return cluster.time.now() - beganMs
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

test('another node syncs once for the filter of a new device, and once in each tick for all else', () => {
  const cluster = idleCluster()
  const { calls } = cluster.machine('b').disk
  const [syncsBefore, beganMs] = [calls.sync, cluster.time.now()]
  for (let device = 0; device < 50; device++) connectDevice(cluster, `d${device}`)
  const ticks = (cluster.time.now() - beganMs) / tickMs
  expect(ticks).toBeLessThan(20)
  expect(calls.sync - syncsBefore).toBeLessThanOrEqual(50 + ticks + 3)
})

test('devices that subscribe together share the syncs of another node', () => {
  const cluster = idleCluster()
  const clients = Array.from({ length: 50 }, (_, at) => cluster.client('a', `d${at}`, { expirySeconds: 1000 }))
  const { calls } = cluster.machine('b').disk
  const syncsBefore = calls.sync
  for (const client of clients) client.subscribe(`${client.id}/set`)
  cluster.until(() => clients.every(({ subacks }) => subacks.length > 0))
  expect(calls.sync - syncsBefore).toBeLessThanOrEqual(5)
})

const filtersAndSeeds = ['d/set', '$share/g/d/+'].flatMap((filter) => [1, 2, 3].map((seed) => [filter, seed] as const))

test.each(filtersAndSeeds)('after SUBACK, %s survives a power failure of all nodes (seed %i)', (filter, seed) => {
  const cluster = idleCluster(seed)
  cluster.persistentSubscriber('a', 'd', filter, 1)
  failPower(cluster)
  cluster.until(() => cluster.machine('b').ready)
  cluster.publish(cluster.client('b', 'p'), 'd/set', ['on'])
  cluster.restart('a')
  cluster.run(3000)
  const device = cluster.client('a', 'd', { clean: false, expirySeconds: 1000 })
  cluster.run(100)
  expect(device.texts).toEqual(['on'])
})

test.each([queue, stream])('once %s is confirmed, its filter survives a power failure of all nodes', (address) => {
  const cluster = new DestinationCluster('ab')
  cluster.run(1000)
  const { destinations } = cluster.machine('a').broker
  cluster.configure(address, { node: 'a' }, 0)
  cluster.until(() => destinations.hosted.has(address))
  let isConfirmed = false
  destinations.whenEffective(destinations.hosted.get(address), () => (isConfirmed = true))
  cluster.until(() => isConfirmed)
  failPower(cluster)
  expect(cluster.node('b').persistedTables.get('a', 'ft/#')).toBeGreaterThan(0)
})

test.each([
  { session: 'persistent', syncMs: 100, leastMs: 100, mostMs: 400 },
  { session: 'persistent', syncMs: 20_000, leastMs: 1000, mostMs: 1020 },
  { session: 'clean', syncMs: 20_000, leastMs: 0, mostMs: 20 },
])('if another node syncs in $syncMs ms, SUBACK of a $session session takes under $mostMs ms', (row) => {
  const cluster = idleCluster()
  vi.spyOn(cluster, 'syncMs').mockImplementation((node) => (node === 'b' ? row.syncMs : 1))
  const tookMs = subscribeMs(cluster, row.session === 'clean')
  expect(tookMs).toBeGreaterThanOrEqual(row.leastMs)
  expect(tookMs).toBeLessThan(row.mostMs)
})

test('the wait for the disk of another node ends with barrierMs', () => {
  const cluster = new TestCluster(['a', 'b'], { settings: { barrierMs: 250 } })
  cluster.run(1000)
  vi.spyOn(cluster, 'syncMs').mockImplementation((node) => (node === 'b' ? 20_000 : 1))
  expect(subscribeMs(cluster, false)).toBeLessThan(270)
})

test('SUBACK does not wait for the disk of a node that cannot store', () => {
  const cluster = idleCluster()
  vi.spyOn(cluster, 'syncMs').mockImplementation((node) => (node === 'b' ? 20_000 : 1))
  cluster.node('a').forwarding.queueTo('b').setStalled(true)
  expect(subscribeMs(cluster, false)).toBeLessThan(20)
})

test('SUBACK does not wait for messages that another node has queued for this one', () => {
  const cluster = idleCluster()
  cluster.persistentSubscriber('a', 'backend', 't')
  cluster.node('b').forwarding.queueTo('a').isPaused = true
  cluster.client('b', 'p').publish('t', 'queued', 1)
  cluster.run(50)
  expect(cluster.node('b').forwarding.queueTo('a').messages).toBe(1)
  expect(subscribeMs(cluster, false)).toBeLessThan(50)
})

test.each([1, 2, 3, 4])(
  'after a tick, the retained message of another node survives a power failure (seed %i)',
  (seed) => {
    const cluster = idleCluster(seed)
    const client = cluster.client('a', 'd')
    const packetId = client.publish('d/state', 'on', 1, { retain: true })
    cluster.until(() => client.hasAck(packetId))
    cluster.run(tickMs + 10)
    failPower(cluster)
    expect(cluster.machine('b').broker.retained.get('d/state')).toBeDefined()
  },
)

test('a barrier syncs the table of its node without waiting for a tick', () => {
  const cluster = idleCluster()
  const { persistedTables } = cluster.node('b')
  for (const id of ['d1', 'd2', 'd3']) {
    cluster.client('a', id, { clean: false, expirySeconds: 1000 })
    cluster.until(() => cluster.node('a').gossip.confirmed(['b']))
    const { barrierLsn } = persistedTables
    expect(cluster.machine('b').store.durable).toBeLessThanOrEqual(barrierLsn)
    const beganMs = cluster.time.now()
    let hasPassed = false
    cluster.node('a').forwarding.barrier('b', 'sent', (passed) => (hasPassed = passed))
    cluster.until(() => hasPassed)
    expect(cluster.time.now() - beganMs).toBeLessThan(tickMs / 4)
    expect(cluster.machine('b').store.durable).toBeGreaterThan(barrierLsn)
  }
})
