import { expect, test } from 'vitest'
import type { Chain, LogIn } from '../../../src/clients/access/login/chain.ts'
import type { Credentials } from '../../../src/clients/access/identity.ts'
import { TestCluster, type TestClusterOptions } from '../support/test-cluster.ts'

const ann = { clean: false, expirySeconds: 10_000, username: 'ann' }

/** Accepts each name as a stored user. */
const chain = {
  authenticate: ({ username: user = '' }: Credentials): LogIn => ({
    identity: { user, source: 'users', storedSecret: '' },
  }),
} as unknown as Chain

/** `ann` has a session on `b` with a subscription and a queued message. */
function siteOf() {
  const withBroker: TestClusterOptions['withBroker'] = ({ parts }) => {
    parts.access.logIns = { chain, scram: undefined, separate: false }
  }
  const cluster = new TestCluster(['a', 'b'], { joinsAll: true, withBroker, settings: { absentOwner: 'fresh' } })
  const users = (node: string) => cluster.machine(node).broker.parts.collections.of('stored-users')
  const replace = (): void => {
    users('a').delete('ann')
    users('a').set('ann', { password: 'new' })
  }
  users('a').set('ann', { password: 'first' })
  users('a').delete('ann')
  users('a').set('ann', { password: 'old' })
  cluster.until(() => users('b').has('ann'))
  const old = cluster.client('b', 's', ann)
  cluster.subscribe(old, 'old')
  old.disconnect()
  cluster.publish(cluster.client('b', 'p', { username: 'app' }), 'old', ['for the old user'])
  return { cluster, users, replace }
}

test('a session keeps its account when it moves, and ends with its user on any node', () => {
  const { cluster, users } = siteOf()
  const moved = cluster.client('a', 's', ann)
  cluster.until(() => moved.received.length === 1)
  moved.disconnect()
  cluster.run(100)
  users('b').delete('ann')
  cluster.until(() => cluster.machine('a').broker.sessions.get('s') === undefined)
})

test.each([0, 5])(
  'after a partition, a new user keeps its session and gets nothing of the old one (%d takeovers)',
  (count) => {
    const { cluster, users, replace } = siteOf()
    cluster.partition(['a'], ['b'])
    cluster.run(30_000)
    replace()
    for (let at = 0; at < count; at++) cluster.client('b', 's', { ...ann, clean: true }).disconnect()
    const last = cluster.client('b', 's', ann)
    cluster.subscribe(last, 'old')
    last.disconnect()
    cluster.publish(cluster.client('b', 'p', { username: 'app' }), 'old', ['also for the old user'])
    const fresh = cluster.client('a', 's', ann)
    cluster.subscribe(fresh, 'new')
    fresh.disconnect()
    cluster.publish(cluster.client('a', 'q', { username: 'app' }), 'new', ['for the new user'])
    // The sessions meet before the users do.
    const lagging = users('b').rows
    const missed: [string, string][] = []
    lagging.receive = (key, row) => {
      missed.push([key, row])
      return false
    }
    cluster.heal()
    cluster.run(30_000)
    Reflect.deleteProperty(lagging, 'receive')
    for (const [key, row] of missed) lagging.receive(key, row)
    cluster.run(5000)
    const back = cluster.client('a', 's', ann)
    cluster.run(1000)
    expect(back.texts).toEqual(['for the new user'])
    expect([...cluster.machine('a').broker.sessions.get('s')!.subscriptions.keys()]).toEqual(['new'])
  },
)

test('a deleted user cannot take the session of the new one through a node that has not learnt of it', () => {
  const { cluster, users, replace } = siteOf()
  cluster.client('b', 's', { username: 'ann' }).disconnect()
  users('b').rows.receive = () => false
  replace()
  const fresh = cluster.client('a', 's', ann)
  const old = cluster.dial('b', 's', ann)
  cluster.until(() => old.state !== 'new')
  expect([old.state, fresh.state]).toEqual(['closed', 'connected'])
})

test.each([
  ['is deleted', 'stored-users', []],
  ['is banned', 'bans', []],
  ['stays', undefined, ['delayed', 'will']],
] as const)('a node that returns publishes nothing before it knows whether the user %s', (_what, kind, texts) => {
  const { cluster, users } = siteOf()
  const watcher = cluster.client('a', 'w', { username: 'app' })
  cluster.subscribe(watcher, 'door')
  const client = cluster.client('b', 'c', { ...ann, will: { topic: 'door', payload: 'will' } })
  cluster.publish(client, '$delayed/5/door', ['delayed'])
  cluster.crash('b')
  const { bans } = cluster.machine('a').broker
  if (kind === 'stored-users') users('a').delete('ann')
  if (kind === 'bans') bans.stored.set('[null,"ann",null,null]', { user: 'ann', reason: '', createdMs: 0 })
  cluster.run(10_000)
  cluster.restart('b')
  const { collections } = cluster.machine('b').broker.parts
  cluster.until(() => collections.isCurrent)
  expect(watcher.texts).toEqual([])
  cluster.run(12_000)
  expect(watcher.texts.toSorted()).toEqual(texts)
})
