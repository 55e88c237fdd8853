import { expect, test } from 'vitest'
import { TestCluster } from '../support/test-cluster.ts'

const persistent = { clean: false, expirySeconds: 3600 }
const texts = Array.from({ length: 30 }, (_, at) => `${at}`.padEnd(50_000))

test.each([
  { capacity: 1_000_000, reason: 0x97, home: 'a' },
  { capacity: 10_000_000, reason: 0, home: 'b' },
])('a long queue moves only to a disk with room for it: $capacity bytes', ({ capacity, reason, home }) => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.machine('b').disk.capacity = capacity
  cluster.run(2000)
  cluster.persistentSubscriber('a', 'long', 't', 1).disconnect()
  const other = cluster.persistentSubscriber('b', 'other', 'other', 1)
  const publisher = cluster.client('a', 'publisher')
  cluster.publish(publisher, 't', texts)
  const first = cluster.dial('b', 'long', { ...persistent, acks: false })
  cluster.run(2000)
  expect([first.reason, cluster.machine('b').store.full]).toEqual([reason, false])
  cluster.publish(publisher, 'other', ['served'])
  const again = cluster.client(home, 'long', persistent)
  cluster.run(2000)
  expect([other.texts, again.texts]).toEqual([['served'], texts])
  cluster.audit()
})
