import { expect, onTestFinished, test, vi } from 'vitest'
import { forwardingFrames } from '../../../src/cluster/forwarding/frames.ts'
import { TestCluster } from '../support/test-cluster.ts'

const persistent = { clean: false, expirySeconds: 1000 }

test('sessions that move together share their barriers, and get each message once and in order', () => {
  const cluster = new TestCluster(['a', 'b', 'c'])
  const ids = Array.from({ length: 200 }, (_, at) => `device-${at}`)
  for (const id of ids) cluster.persistentSubscriber('a', id, 't').disconnect()
  const publisher = cluster.client('c', 'publisher')
  const barriers = vi.spyOn(forwardingFrames.barrier, 'send')
  onTestFinished(() => barriers.mockRestore())
  const clients = ids.map((id) => cluster.dial('b', id, persistent))
  const texts = Array.from({ length: 20 }, (_, at) => String(at))
  cluster.publish(publisher, 't', texts)
  cluster.run(500)
  expect(clients.map((client) => client.texts)).toEqual(ids.map(() => texts))
  // A session that moves alone needs six.
  expect(barriers.mock.calls.length).toBeLessThan(ids.length)
  cluster.audit()
})

test.for([true, false])('each request of a shared barrier gets one answer; the link stays: %s', (stays) => {
  const cluster = new TestCluster(['a', 'b'])
  const answers: boolean[] = []
  for (const extent of ['move', 'move', 'sent', 'move'] as const)
    cluster.node('a').forwarding.barrier('b', extent, (hasPassed) => answers.push(hasPassed))
  if (!stays) cluster.breakLinks('a', 'b')
  cluster.run(1000)
  expect(answers).toEqual([stays, stays, stays, stays])
})

test.for([1, 2, 3, 4, 5, 6])(
  'a node that has missed a retained message hands over soon after its link: seed %i',
  (seed) => {
    const cluster = new TestCluster(['a', 'b'], {}, seed)
    cluster.persistentSubscriber('b', 'device', 't').disconnect()
    cluster.run(1000)
    cluster.machine('b').crash('kill')
    cluster.client('a', 'publisher').publish('state', 'on', 1, { retain: true })
    cluster.run(500)
    cluster.machine('b').start()
    cluster.until(() => cluster.node('a').nodes.isReachable('b'))
    const client = cluster.dial('a', 'device', persistent)
    cluster.run(300)
    expect(client.state).toBe('connected')
  },
)

test.for(['t', '$share/workers/t'])(
  'a subscriber of %s gets its messages soon after its node has linked again',
  (filter) => {
    const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true })
    cluster.persistentSubscriber('c', 'device', filter)
    const publisher = cluster.client('b', 'publisher')
    cluster.run(3000)
    cluster.machine('c').crash('kill')
    publisher.publish('t', 'before')
    cluster.run(500)
    cluster.machine('c').start()
    cluster.until(() => ['a', 'c'].every((node) => cluster.node(node).nodes.reachable().length === 2))
    const client = cluster.dial('a', 'device', persistent)
    cluster.run(150)
    publisher.publish('t', 'after')
    cluster.run(150)
    expect(client.texts).toEqual(['before', 'after'])
  },
)
