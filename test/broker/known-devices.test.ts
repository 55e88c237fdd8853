import { expect, test } from 'vitest'
import { KnownDevices, maxKnownDevices } from '../../src/broker/connect/known-devices.ts'
import { Collections } from '../../src/coordination/collections/collections.ts'
import { TimingWheel } from '../../src/sessions/wheel.ts'
import { MemoryStore } from '../../src/store/memory-store.ts'
import { bucketCount } from '../../src/base/util/bucket-map.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'

function start() {
  const time = { nowMs: 0, day: 0 }
  const clock = { now: () => time.nowMs, wall: () => time.day * 86_400_000, every: () => () => {}, endOfTurn() {} }
  const store = new MemoryStore()
  const collections = new Collections(store, clock)
  const wheel = new TimingWheel(0)
  const known = new KnownDevices({ collections, store, clock, wheel })
  const sweep = (): void => {
    for (let bucket = 0; bucket < bucketCount; bucket++) wheel.advance((time.nowMs += 1000))
  }
  return { time, known, sweep, stored: collections.of('known-devices') }
}

test('a device that logs in every day is written once a month', () => {
  const { time, known, stored } = start()
  for (; time.day < 90; time.day++) known.loggedIn('plug')
  expect(stored.version).toBe(3)
})

test('random client ids cause a limited number of writes, and displace no device', () => {
  const { known, stored } = start()
  known.loggedIn('plug')
  for (let at = 0; at < 3 * maxKnownDevices.unstored; at++) known.loggedIn(`random${at}`)
  expect([stored.version, known.has('plug'), known.has('random5000')]).toEqual([
    maxKnownDevices.atFirstLogIn,
    true,
    false,
  ])
  known.loggedIn('new plug')
  expect([known.has('new plug'), stored.has('new plug')]).toEqual([true, false])
  known.loggedIn('new plug')
  expect(stored.has('new plug')).toBe(true)
})

test('a fleet that is larger than the table causes no writes when it reconnects', () => {
  const { known, stored } = start()
  for (let at = 0; at < 1.1 * maxKnownDevices.stored; at++) for (const _ of [1, 2, 3]) known.loggedIn(`plug${at}`)
  expect(stored.version).toBe(maxKnownDevices.stored)
})

test('a device is forgotten after half a year, also if another node sends its row again', () => {
  const { time, known, stored, sweep } = start()
  for (const device of ['gone', 'plug']) known.loggedIn(device)
  const row = stored.rows.get('gone') ?? ''
  time.day = 179
  sweep()
  expect(known.has('gone')).toBe(true)
  known.loggedIn('plug')
  time.day = 180
  sweep()
  expect([known.has('gone'), known.has('plug'), stored.rows.size]).toEqual([false, true, 1])
  stored.rows.receive('gone', row)
  expect(stored.rows.size).toBe(1)
})

test('all nodes know a device, also after they were killed', () => {
  const cluster = new TestCluster(['a', 'b'], { logIns: true })
  cluster.run(3000)
  cluster.client('a', 'plug', { username: 'mqtt', password: 'right' }).disconnect()
  cluster.run(2000)
  const known = (node: string): number => cluster.machine(node).broker.parts.collections.of('known-devices').size
  expect([known('a'), known('b')]).toEqual([1, 1])
  for (const node of ['a', 'b']) cluster.crash(node)
  cluster.restart('b')
  expect(known('b')).toBe(1)
})
