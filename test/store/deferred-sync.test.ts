import { describe, expect, test } from 'vitest'
import { queueDefaults, streamDefaults } from '../../src/destinations/definition.ts'
import { deferredSyncSeconds, type Durability } from '../../src/store/port.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'

const deferredMs = deferredSyncSeconds * 1000
/** Enough for a few writes and syncs, and far less than the interval of deferred syncs. */
const promptMs = 20

/** A broker with `$stream/s` for `s/#` and `$queue/q` for `q/#`. */
function setUp(durability: Durability, nodes = ['a']) {
  const cluster = new TestCluster(nodes, {
    keeping: { durability, overflow: 'drop-newest' },
  })
  const machine = cluster.machine('a')
  machine.process.enter(() => {
    machine.broker.destinations.declare('$stream/s', { ...streamDefaults, filter: 's/#' }, 'configuration')
    machine.broker.destinations.declare('$queue/q', { ...queueDefaults, filter: 'q/#' }, 'configuration')
  })
  cluster.run(1000)
  return { cluster, machine, publisher: cluster.client('a', 'publisher') }
}

describe.each([
  { what: 'retained messages with QoS 0', durability: 'fsync', qos: 0, topic: 'r' },
  { what: 'retained messages of the class os', durability: 'os', qos: 1, topic: 'r' },
  { what: 'messages with QoS 0 for a stream', durability: 'fsync', qos: 0, topic: 's' },
  { what: 'messages of the class os for a stream', durability: 'os', qos: 1, topic: 's' },
] as const)('$what', ({ durability, qos, topic }) => {
  const retain = topic === 'r'

  test.each([
    ['kill', 0],
    ['power', deferredMs],
  ] as const)('share their syncs, and survive a crash (%s) after %i ms', (how, afterMs) => {
    const { cluster, machine, publisher } = setUp(durability)
    const before = machine.disk.calls.sync
    const texts = Array.from({ length: 60 }, (_, n) => `${n}`)
    for (const text of texts) {
      publisher.publish(`${topic}/${text}`, text, qos, { retain })
      cluster.run(100)
    }
    expect(machine.disk.calls.sync - before).toBeLessThanOrEqual(2)
    cluster.run(afterMs)
    if (how === 'power') expect(machine.store.durable).toBe(machine.store.written)
    cluster.crash('a', how)
    cluster.restart('a')
    cluster.run(1000)
    const reader = cluster.client('a', 'reader')
    if (retain) reader.subscribe('r/#', 0)
    else reader.subscribe('$stream/s', 0, { 'stream-offset': 'earliest' })
    cluster.run(100)
    expect(reader.received.map(({ text }) => text).sort()).toEqual(texts.sort())
  })
})

test.each([
  ['$stream/s', 's/a'],
  ['$share/g/$stream/s', 's/a'],
  ['$queue/q', 'q/a'],
])('a consumer of %s does not wait for the deferred sync', (filter, topic) => {
  const { cluster, publisher } = setUp('os')
  publisher.publish(topic, 'early', 1)
  cluster.run(promptMs)
  const consumer = cluster.client('a', 'consumer')
  consumer.subscribe(filter, 1, topic === 's/a' ? { 'stream-offset': 'earliest' } : undefined)
  for (let count = 1; count <= 5; count++) {
    cluster.run(promptMs)
    expect(consumer.received).toHaveLength(count)
    publisher.publish(topic, 'later', 1)
  }
})

test('an acknowledgement that depends on a deferred record gets its sync at once', () => {
  const { cluster, machine, publisher } = setUp('fsync')
  const { store, broker } = machine
  const lsn = store.next
  publisher.publish('r', 'state', 0, { retain: true })
  cluster.run(promptMs)
  expect(store.durable).toBeLessThan(lsn)
  let durableAtAck = 0
  const client = { state: 'connected', heldAcks: 0, heldSyncs: 0 } as const
  machine.process.enter(() => broker.parts.gate.sendWhenDurable(client, lsn, () => (durableAtAck = store.durable)))
  cluster.run(promptMs)
  expect(durableAtAck).toBeGreaterThan(lsn)
})

test.each([0, 1, 2, 3, 4, 5, 6])('whenDurable gets its sync at once, %i events after the record', (steps) => {
  const { cluster, machine, publisher } = setUp('fsync')
  const { store } = machine
  const lsn = store.next
  publisher.publish('r', 'state', 0, { retain: true })
  for (let step = 0; step < steps; step++) cluster.time.step()
  let durableAtCall = 0
  machine.process.enter(() => store.whenDurable(lsn, () => (durableAtCall = store.durable)))
  cluster.run(promptMs)
  expect(durableAtCall).toBeGreaterThan(lsn)
})

test('the nodes of a cluster share the syncs of retained messages with QoS 0', () => {
  const { cluster, publisher } = setUp('fsync', ['a', 'b'])
  const { disk, broker } = cluster.machine('b')
  const before = disk.calls.sync
  for (let n = 0; n < 50; n++) {
    publisher.publish(`r/${n}`, 'state', 0, { retain: true })
    cluster.run(100)
  }
  expect(broker.parts.retained.get('r/49')).toBeDefined()
  expect(disk.calls.sync - before).toBeLessThan(10)
})
