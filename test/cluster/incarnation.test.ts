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

test.for([false, true])('a node whose clock was once ahead joins with an empty disk; evicted: %s', (evicts) => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const machine = cluster.machine('c')
  const restart = (meanwhile = (): void => {}): void => {
    cluster.crash('c')
    meanwhile()
    cluster.restart('c')
    cluster.run(8000)
  }
  for (const ms of [86_400_000, -86_400_000]) restart(() => machine.stepClock(ms))
  restart(() => {
    machine.replaceDisk()
    cluster.run(8000)
    if (evicts) cluster.node('a').evict('c')
    cluster.run(1000)
  })
  restart()
  expect(['a', 'b'].map((node) => cluster.node(node).membership.state('c'))).toEqual(['alive', 'alive'])
  expect(machine.log.filter(({ message }) => message.includes('restart it to rejoin'))).toHaveLength(1)
  const subscriber = cluster.persistentSubscriber('c', 's', 't')
  cluster.publish(cluster.client('a', 'p'), 't', ['joined'], 2)
  cluster.audit()
  expect(subscriber.texts).toEqual(['joined'])
})
