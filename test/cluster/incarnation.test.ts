import { expect, test } from 'vitest'
import { TestCluster } from './support/test-cluster.ts'

test.each(['a', 'b'])('node %s returns after a power cut at its first link and a step of its clock back', (name) => {
  const cluster = new TestCluster(['a', 'b'])
  const machine = cluster.machine(name)
  const other = cluster.node(name === 'a' ? 'b' : 'a')
  const isLinked = () => [...other.links.linked()].includes(name)
  cluster.crash(name)
  cluster.run(1000)
  // A disk that is slower than the network.
  const later = machine['later'].bind(machine)
  const slowly =
    (now = later()) =>
    (run: () => void) =>
      void cluster.time.after(40, () => now(run))
  Object.assign(machine, { later: slowly })
  machine.crash('kill')
  cluster.restart(name)
  cluster.until(isLinked)
  cluster.crash(name, 'power')
  machine.stepClock(-3_600_000)
  cluster.run(1000)
  cluster.restart(name)
  cluster.run(10_000)
  expect(isLinked()).toBe(true)
})

test('a node that starts with its clock centuries ahead stores messages that it can read', () => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.persistentSubscriber('a', 'sleeper', 't').disconnect()
  cluster.crash('a')
  cluster.machine('a').stepClock(400 * 365 * 86_400_000)
  cluster.restart('a')
  cluster.run(5000)
  cluster.client('a', 'sender').publish('t', 'kept', 1)
  cluster.run(500)
  const reader = cluster.client('a', 'sleeper', { clean: false, expirySeconds: 1000 })
  cluster.run(500)
  expect(reader.texts).toEqual(['kept'])
})
