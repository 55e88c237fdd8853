// @run slow
import { expect, test } from 'vitest'
import type { Credentials } from '../../../src/access/identity.ts'
import type { Chain, LogIn } from '../../../src/access/login/chain.ts'
import { CollectionSync } from '../../../src/cluster/collections/sync.ts'
import { TestCluster, type TestClusterOptions } from '../support/test-cluster.ts'

const ann = { clean: false, expirySeconds: 10_000, username: 'ann' }

/** Accepts each name as a user of a file. */
const chain = {
  authenticate: ({ username: user = '' }: Credentials) => ({
    then: (answer: (logIn: LogIn) => void) => answer({ identity: { user, source: 'users' } }),
  }),
} as unknown as Chain

const withBroker: TestClusterOptions['withBroker'] = ({ parts }, { cluster, process }) => {
  new CollectionSync(parts.collections, cluster, process)
  parts.access.logIns = { chain, scram: undefined, separate: false }
  parts.accounts.node = cluster.node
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
