import { expect, test } from 'vitest'
import type { Credentials } from '../../../src/clients/access/identity.ts'
import type { Chain, LogIn } from '../../../src/clients/access/login/chain.ts'
import { TestCluster, type TestClusterOptions } from '../support/test-cluster.ts'

const ann = { clean: false, expirySeconds: 10_000, username: 'ann' }

/** Accepts each name as a user of a file. */
const chain = {
  authenticate: ({ username: user = '' }: Credentials): LogIn => ({ identity: { user, source: 'users' } }),
} as unknown as Chain

const withBroker: TestClusterOptions['withBroker'] = ({ parts }) => {
  parts.access.logIns = { chain, scram: undefined, separate: false }
}

test.each([
  ['a b c', ['a', 'b']],
  ['c b a', ['a', 'b']],
  ['a b c a b c', ['a', 'b']],
  // The user that side b has added was removed again on side a.
  ['a b c a', ['a']],
])('after removals on %s during a partition, the new sessions of %j remain', (removals, kept) => {
  const cluster = new TestCluster(['a', 'b', 'c'], { joinsAll: true, withBroker, settings: { absentOwner: 'fresh' } })
  const remove = (node: string): void => {
    cluster.machine(node).broker.parts.accounts.remove('ann')
    cluster.run(1000)
  }
  const leave = (node: string, id: string): void => {
    const client = cluster.client(node, id, ann)
    cluster.subscribe(client, `${id}/${node}`)
    client.disconnect()
    cluster.publish(cluster.client(node, `p${node}`, { username: 'app' }), `${id}/${node}`, [node])
  }
  const read = (id: string): string[] => {
    const client = cluster.client('c', id, ann)
    cluster.run(1000)
    return client.texts.toSorted()
  }
  leave('a', 'old')
  cluster.partition(['a'], ['b', 'c'])
  cluster.run(30_000)
  for (const node of removals.split(' ')) remove(node)
  for (const node of ['a', 'b']) for (const id of [node, 'both', `idle-${node}`]) leave(node, id)
  cluster.heal()
  cluster.run(30_000)
  expect([read('old'), ['a', 'b'].flatMap(read), read('both')]).toEqual([[], kept, kept])
  remove('c')
  expect(['idle-a', 'idle-b'].flatMap(read)).toEqual([])
})

test.each([
  ['a b', 1],
  ['b a', 1],
  // The user of side a was removed again on side b.
  ['a b b', 2],
])(
  'after removals on %s during a partition, what is sent before and after the repair arrives %i times',
  (removals, times) => {
    const cluster = new TestCluster(['a', 'b'], { joinsAll: true, withBroker, limits: { deduplicationSeconds: 600 } })
    const reader = cluster.persistentSubscriber('a', 'reader', 't')
    const send = (node: string, id: string): void => {
      const client = cluster.client(node, id, { username: 'ann', userProperties: { 'producer-offset': '1' } })
      client.publish('t', 'id', 1, { userProperties: { 'producer-id': 'p', 'message-id': '1' } })
      client.publish('t', 'offset', 1, { userProperties: { 'producer-offset': '1 1 p' } })
      client.publish('$tx/1/t', 'transaction')
      client.publish('$tx/1/$commit', '1')
      cluster.run(1000)
    }
    cluster.partition(['a'], ['b'])
    cluster.run(30_000)
    for (const node of removals.split(' ')) {
      cluster.machine(node).broker.parts.accounts.remove('ann')
      cluster.run(1000)
    }
    send('a', 'first')
    cluster.heal()
    cluster.run(30_000)
    send('b', 'second')
    expect(reader.texts).toEqual(Array.from({ length: times }, () => ['id', 'offset', 'transaction']).flat())
  },
)

test.each([-5000, 5000])(
  'a stored user keeps its generation if another side has added and deleted one; skew %i',
  (skewMs) => {
    const cluster = new TestCluster(['a', 'b'], { joinsAll: true, withBroker })
    const parts = (node: string) => cluster.machine(node).broker.parts
    const users = (node: string) => parts(node).collections.of('stored-users')
    const replace = (node: string): void => {
      users(node).delete('ann')
      users(node).set('ann', { password: node })
    }
    replace('a')
    cluster.run(1000)
    cluster.partition(['a'], ['b'])
    cluster.run(10_000)
    cluster.machine('b').stepClock(skewMs)
    for (const node of ['a', 'b']) replace(node)
    users('b').delete('ann')
    const before = parts('a').accounts.generationOf('ann')
    cluster.heal()
    cluster.run(30_000)
    expect(['a', 'b'].map((node) => parts(node).accounts.generationOf('ann'))).toEqual([before, before])
    replace('a')
    expect(parts('a').accounts.generationOf('ann')).not.toBe(before)
  },
)
