import { expect, test } from 'vitest'
import { TestCluster } from '../support/test-cluster.ts'

const persistent = { clean: false, expirySeconds: 10_000 }

// The epoch of a session grows with each move. Claims need more than 31 bits after 64 moves, and more than 32 after 128.
test.each([70, 140])(
  'a session has moved %i times: a node that starts while its node is down knows its epoch',
  (moves) => {
    const cluster = new TestCluster(['a', 'b'])
    cluster.persistentSubscriber('a', 's', 'old').disconnect()
    for (let move = 1; move <= moves + 1; move++) cluster.client(move % 2 ? 'b' : 'a', 's', persistent).disconnect()
    cluster.run(1000)
    const { epoch } = cluster.machine('b').broker.sessions.get('s')!
    cluster.crash('b')
    cluster.crash('a')
    cluster.restart('a')
    cluster.run(15_000)
    const client = cluster.client('a', 's', { ...persistent, clean: true })
    cluster.subscribe(client, 'new')
    expect(cluster.machine('a').broker.sessions.get('s')!.epoch).toBeGreaterThan(epoch)
    cluster.restart('b')
    cluster.run(5000)
    expect(client.state).toBe('connected')
    expect(cluster.machine('b').broker.sessions.get('s')).toBeUndefined()
    expect([...cluster.machine('a').broker.sessions.get('s')!.subscriptions.keys()]).toEqual(['new'])
    cluster.audit()
  },
)

test('after a start, the older table that a third node has does not replace the stored one', () => {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true, temporaryRefusals: 'code' })
  cluster.partition(['a'], ['b', 'c'])
  cluster.run(10_000)
  cluster.persistentSubscriber('c', 's', 't').disconnect()
  cluster.run(1000)
  cluster.crash('c')
  cluster.crash('b')
  cluster.heal()
  cluster.restart('b')
  cluster.run(15_000)
  const early = cluster.dial('b', 's', persistent)
  cluster.until(() => early.state !== 'new')
  expect(early.reason).toBe(0x88)
  cluster.publish(cluster.client('b', 'p'), 't', ['kept'])
  cluster.restart('c')
  cluster.run(5000)
  const client = cluster.client('c', 's', persistent)
  cluster.run(100)
  expect(client.texts).toEqual(['kept'])
  cluster.audit()
})

test('after a start, the newer table that a third node has replaces the stored one', () => {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true })
  cluster.persistentSubscriber('c', 'first', 'other').disconnect()
  cluster.run(1000)
  cluster.crash('b')
  cluster.persistentSubscriber('c', 's', 't').disconnect()
  cluster.run(1000)
  cluster.crash('c')
  cluster.restart('b')
  cluster.run(15_000)
  cluster.publish(cluster.client('b', 'p'), 't', ['kept'])
  cluster.restart('c')
  cluster.run(5000)
  const client = cluster.client('c', 's', persistent)
  cluster.run(100)
  expect(client.texts).toEqual(['kept'])
})
